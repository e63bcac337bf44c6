# shellcheck shell=bash
# shellcheck disable=SC2317 # lab.bash calls the functions that are redefined here
# A lab for the job commands, built on network.bash and the accounts of amounts.bash.

# start_group GPUS...: hosts with their own names and system daemons. Every host has an sshd, and all share /home.
start_group() {
    mkdir -p "$LAB_DIR"
    use_system_daemons
    spawn_daemon() {
        local prefix
        set_prefix "$1"
        copy_system_config ~
        PEERMON_CONFIG_DIR=$LAB_DIR/etc "${prefix[@]}" "$2" daemon --proc-root "$LAB_DIR/$1" --log warn "${@:3}" \
            &>>"$LAB_DIR/daemon$1.log" &
        echo $! >"$LAB_DIR/$1/pid"
        disown
        [ "$1" -gt 2 ] || return 0
        eventually test -S "/run/peermon/$1.sock"
        on "$1" peermon sense --proc-root "$LAB_DIR/$1" &>>"$LAB_DIR/daemon$1.log" &
        disown
    }
    start_network "$@"
    local host
    for host in 1 2; do
        add_sshd $host "ListenAddress $NET.$host"
        echo "* $(host_key $host)" >>~/.ssh/known_hosts
    done
    cp ~/.ssh/known_hosts "$LAB_DIR"
    cd /
}

# separate_homes HOST...: gives each its own copy of /home.
separate_homes() {
    local host
    for host; do
        cp -a /home "$LAB_DIR/$host/home"
        on "$host" mount --bind "$LAB_DIR/$host/home" /home
    done
}

# login USER HOST COMMAND...: runs the command in the user's home directory there.
login() { on "$2" env --chdir "/home/$1" "HOME=/home/$1" setpriv --reuid "$1" --regid "$(id -g "$1")" --clear-groups "${@:3}"; }

# ada HOST ARGUMENT..., bob HOST ARGUMENT...: run peermon.
ada() { login ada "$1" peermon "${@:2}"; }
bob() { login bob "$1" peermon "${@:2}"; }

# fields FIELD,... COMMAND...: those fields of each job that the command lists, sorted.
fields() {
    "${@:2}" --json | python3 -c 'import json, sys
jobs = json.load(sys.stdin)["jobs"]
print(*sorted(":".join(str(job[field]) for field in sys.argv[1].split(",")) for job in jobs))' "$1"
}

# lists EXPECTED COMMAND...: whether the jobs have these names and states.
lists() { [ "$(fields name,state "${@:2}")" = "$1" ]; }

# log_has TEXT COMMAND...
log_has() { [[ $("${@:2}" 2>/dev/null) == *"$1"* ]]; }
