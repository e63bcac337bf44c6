# shellcheck shell=bash
# A laptop, a gateway and three hosts, each with its own network namespace, host name and home. It extends ../jobs/lab.bash.
# The script itself is the laptop, which can reach only the gateway. peermon is not in the PATH that sshd provides.
unset PEERMON_CLIENT_PORT

# on HOST COMMAND...
on() { run_on "$@"; }
# gate ARGUMENTS...: runs peermon as in a login shell on the gateway, whose daemon has a private port.
gate() { on gate env USER=root PEERMON_CLIENT_PORT=7 '/mnt/my tools/peermon' "$@"; }
ranked() { [ "$(gate query -c --cpu-delta 0 2>/dev/null | xargs)" = "$*" ]; }
matches() { gate query --all --where "$1" >/dev/null 2>&1; }
pending() { gate query --fields pending --output csv | awk '{ n += $1 } END { printf "%d", n + 0.99 }'; }
drain() { on "$1" /mnt/peermon drain -p 7 -r repair >&2 && eventually matches "name == $1 && state == drained"; }
undrain() { on "$1" /mnt/peermon undrain -p 7 >&2 && eventually matches "name == $1 && state != drained"; }

GATE_HOME=/tmp/lab/gate/home
STATE=$GATE_HOME/.local/state/peermon/sticky-hosts
all_closed() { for file in "$STATE"/*/open.*; do flock -n "$file" true || return 1; done; }
last_used() { touch -d "$1 hours ago" "$STATE"/*/open.*; }

# run_daemon HOST [OPTIONS...]
run_daemon() { spawn_daemon "$1" /mnt/peermon --client-port 7 --interval 1 "${@:2}"; }

# add_machine HOST LOAD
add_machine() {
    local home=/tmp/lab/$1/home
    mkdir -p "$home/.ssh"
    create_proc "$1"
    set_load "$1" "$2"
    write_seeds "$home" 10.7.0.0/24 10.7.0.100 10.7.0.2
    create_namespaces "$1" "$1"
    on "$1" mount --bind "$home" ~
    add_sshd "$1" 'Subsystem sftp internal-sftp' 'KexAlgorithms curve25519-sha256'
}

# set_up_alias [OPTIONS...]: installs the printed configuration and runs the command in its comment.
set_up_alias() {
    gate ssh-config print --via "${via:-gate}" "$@" >/tmp/lab/stanza
    cat /tmp/lab/stanza >>~/.ssh/config
    sh -c "$(sed -n 's/^#   //p' /tmp/lab/stanza)"
}

# The hosts rank node1, node2, node3, whatever load is pending. Only node3 has a GPU.
start_campus() {
    local n
    set_up_root
    cd || return
    mkdir '/mnt/my tools'
    ln -s /mnt/peermon '/mnt/my tools/peermon'
    add_gpu node3 0
    set_etc_hosts '10.8.0.1 gate'
    add_machine gate 0
    create_bridge laptop wan 10.8.0.2
    connect_host gate wan 10.8.0.1 laptop wan
    create_bridge gate lan 10.7.0.100
    run_daemon gate --collector --advertise 10.7.0.100
    for n in 1 2 3; do
        add_machine node$n $((20 * (n - 1)))
        connect_host node$n lan 10.7.0.$n gate lan
        run_daemon node$n --advertise 10.7.0.$n
        echo "node$n $(host_key node$n)" >>$GATE_HOME/.ssh/known_hosts
    done
    echo "gate $(host_key gate)" >~/.ssh/known_hosts
    eventually ranked node1 node2 node3
}
