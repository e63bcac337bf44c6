# shellcheck shell=bash
# Extends lab.bash: hosts 2 to 9 get their own network, host name and login sessions. Scripts run on host 1.
# Host N has address 10.77.0.N on interface ethN and, as on Debian, resolves its own name to 127.0.1.1.
# If $SEPARATE_PIDS is set, those hosts also get their own process ids.
NET=10.77.0

create_host() {
    local root=/tmp/lab/$1
    mkdir -p "$root/run/systemd/sessions" /run/systemd/sessions
    if [ "$1" = 1 ]; then
        ip link del lan0
        hostname node1
        ip link set lo up
        create_bridge 1 eth1 $NET.1
    else
        create_namespaces "$1" "node$1" ${SEPARATE_PIDS:+--pid}
        connect_host "$1" "eth$1" "$NET.$1" 1 eth1
    fi
    { printf '127.0.0.1 localhost\n127.0.1.1 node%s\n' "$1" && grep -v "node$1" /tmp/lab/hosts; } >"$root/hosts"
    on "$1" sh -ec "mount --bind $root/hosts /etc/hosts; mount --bind $root/run/systemd/sessions /run/systemd/sessions"
}

# start_network GPUS...: start_lab with these hosts.
start_network() { start_lab "$@"; }

# power_off HOST: disconnects the host, then kills its processes, so that peers get no notice.
power_off() {
    local process network
    ip link set "cable$1" nomaster
    exec {network}<"/proc/$(<"/tmp/lab/$1/holder")/ns/net"
    # Parents go first, or a supervisor could record the death of its job.
    for process in $(printf '%s\n' /proc/[0-9]* | sort -V); do
        if [ "$process/ns/net" -ef "/proc/self/fd/$network" ]; then kill -9 "${process#/proc/}" || true; fi
    done
}

# sit_down HOST, stand_up HOST: a user logs in or out at the console.
sit_down() {
    printf 'UID=1000\nACTIVE=1\nCLASS=user\nSEAT=seat0\n' >"/tmp/lab/$1/session"
    mv "/tmp/lab/$1/session" "/tmp/lab/$1/run/systemd/sessions/1"
}
stand_up() { rm "/tmp/lab/$1/run/systemd/sessions/1"; }

# all_ended FILE...: whether the processes listed in these files have ended.
all_ended() {
    local pid pids
    pids=$(cat "$@") && [ -n "$pids" ] || return 1
    for pid in $pids; do ended "$pid" || return 1; done
}
