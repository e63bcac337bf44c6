# shellcheck shell=bash
# A laptop, a gateway and three hosts, each with its own network namespace, host name and home. It extends ../jobs/lab.bash.
# The script itself is the laptop, which can reach only the gateway. peermon is not in the PATH that sshd provides.
unset PEERMON_CLIENT_PORT

# on MACHINE COMMAND...
on() { nsenter -t "$(<"/tmp/lab/$1/keeper")" -n -m -u "${@:2}"; }
# gate ARGUMENTS...: runs peermon as in a login shell on the gateway, whose daemon has a private port.
gate() { on gate env USER=root PEERMON_CLIENT_PORT=7 '/mnt/my tools/peermon' "$@"; }
ranked() { [ "$(gate query -c --cpu-delta 0 2>/dev/null | xargs)" = "$*" ]; }
matches() { gate query --all --where "$1" >/dev/null 2>&1; }
set_load() { echo "$2 $2 $2 $(($2 + 1))/900 1" >/tmp/lab/loadavg && mv /tmp/lab/loadavg "/tmp/lab/$1/loadavg"; }
pending() { gate query --fields pending --output csv | awk '{ n += $1 } END { printf "%d", n + 0.99 }'; }
key() { cut -d' ' -f1,2 "/tmp/lab/$1/key.pub"; }
signal_sshd() { kill "-$1" "$(<"/tmp/lab/$2/sshd")"; }
drain() { on "$1" /mnt/peermon drain -p 7 -r repair >&2 && eventually matches "name == $1 && state == drained"; }
undrain() { on "$1" /mnt/peermon undrain -p 7 >&2 && eventually matches "name == $1 && state != drained"; }

GATE_HOME=/tmp/lab/gate/home
STATE=$GATE_HOME/.local/state/peermon/sticky-hosts
all_closed() { for file in "$STATE"/*/open.*; do flock -n "$file" true || return 1; done; }
last_used() { touch -d "$1 hours ago" "$STATE"/*/open.*; }

# start_sshd MACHINE [OPTIONS...]: also stops a running one.
start_sshd() {
    local root=/tmp/lab/$1
    [ ! -e "$root/sshd" ] || { signal_sshd TERM "$1" && eventually test ! -e "$root/sshd"; }
    on "$1" /usr/sbin/sshd -f /dev/null -h "$root/key" -E "/tmp/lab/sshd-$1.log" -o "PidFile=$root/sshd" -o LogLevel=VERBOSE \
        -o AuthorizedKeysFile=/tmp/lab/authorized -o StrictModes=no -o MaxStartups=100 -o 'Subsystem=sftp internal-sftp' \
        -o KexAlgorithms=curve25519-sha256 "${@:2}"
    eventually test -s "$root/sshd"
}

# run_daemon MACHINE [OPTIONS...]
run_daemon() {
    nsenter -t "$(<"/tmp/lab/$1/keeper")" -n -m -u /mnt/peermon daemon --user --client-port 7 --interval 1 \
        --proc-root "/tmp/lab/$1" --log warn "${@:2}" >>"/tmp/lab/daemon-$1.log" 2>&1 &
    echo $! >"/tmp/lab/$1/pid"
    disown
}

stop_daemon() { kill "$(<"/tmp/lab/$1/pid")" && eventually ended "$(<"/tmp/lab/$1/pid")"; }

# add_machine NAME LOAD
add_machine() {
    local root=/tmp/lab/$1
    mkdir -p "$root"/home/{.ssh,.config/peermon}
    printf 'processor\t: %s\n\n' 0 1 2 3 >"$root/cpuinfo"
    printf 'MemTotal: 16777216 kB\nMemAvailable: 16000000 kB\n' >"$root/meminfo"
    echo '9000.00 0.00' >"$root/uptime"
    set_load "$1" "$2"
    printf '10.7.0.%s\n' 100 2 >"$root/home/.config/peermon/machines.txt"
    echo 10.7.0.0/24 >"$root/home/.config/peermon/valid_ips.txt"
    ssh-keygen -q -t ed25519 -N '' -f "$root/key"
    unshare -n -m -u sh -ec "hostname $1; mount --bind $root/home ~; ip link set lo up; echo \$\$ >$root/keeper; exec sleep 600" &
    disown
    eventually test -s "$root/keeper"
    start_sshd "$1"
}

# set_up_alias [OPTIONS...]: installs the printed configuration and runs the command in its comment.
set_up_alias() {
    gate ssh-config print --via "${via:-gate}" "$@" >/tmp/lab/stanza
    cat /tmp/lab/stanza >>~/.ssh/config
    sh -c "$(sed -n 's/^#   //p' /tmp/lab/stanza)"
}

# The hosts rank node1, node2, node3, whatever load is pending. Only node3 has a GPU.
start_campus() {
    local n device=/tmp/lab/node3/sysfs/class/drm/card0/device
    mount --bind "$HOME" ~root
    HOME=~root
    cd || return
    mkdir -p /run/sshd ~/.ssh '/mnt/my tools' $device
    ln -s /mnt/peermon '/mnt/my tools/peermon'
    echo 0x1002 >$device/vendor
    echo $((64 << 30)) >$device/mem_info_vram_total
    use_gpu node3 0 0
    echo '10.8.0.1 gate' >/tmp/lab/hosts
    mount --bind /tmp/lab/hosts /etc/hosts
    ssh-keygen -q -t ed25519 -N '' -f ~/.ssh/id_ed25519
    cp ~/.ssh/id_ed25519.pub /tmp/lab/authorized
    add_machine gate 0
    ip link add wan type veth peer name wan netns "$(</tmp/lab/gate/keeper)"
    ip address add 10.8.0.2/24 dev wan
    ip link set wan up
    on gate sh -ec 'ip address add 10.8.0.1/24 dev wan; ip link set wan up
        ip link add lan address 02:00:00:00:00:01 up type bridge; ip address add 10.7.0.100/24 dev lan'
    run_daemon gate --collector --advertise 10.7.0.100
    for n in 1 2 3; do
        add_machine node$n $((20 * (n - 1)))
        on gate ip link add port$n up master lan type veth peer name lan netns "$(</tmp/lab/node$n/keeper)"
        on node$n sh -ec "ip address add 10.7.0.$n/24 dev lan; ip link set lan up"
        run_daemon node$n --advertise 10.7.0.$n
        echo "node$n $(key node$n)" >>$GATE_HOME/.ssh/known_hosts
    done
    echo "gate $(key gate)" >~/.ssh/known_hosts
    echo 'BatchMode yes' >~/.ssh/config
    eventually ranked node1 node2 node3
}
