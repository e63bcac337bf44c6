# shellcheck shell=bash
# A lab on loopback, built on ../hosts.bash. Host N has address 127.0.0.N and client port N.
# Hosts 1 and 2 are login hosts. Hosts 3 and up each have an sshd and stand-in AMD GPUs.
export PEERMON_CLIENT_PORT=1
NET=127.0.0
DAEMON_OPTIONS=()

# create_host HOST: network.bash replaces it.
create_host() { :; }

# on HOST COMMAND...
on() { PEERMON_CLIENT_PORT=$1 run_on "$@"; }

# exits CODE TEXT COMMAND...: checks the exit code and a part of stderr.
exits() {
    local code=0
    "${@:3}" 2>/tmp/lab/stderr.log || code=$?
    has_no_panic /tmp/lab/stderr.log || return 1
    [[ $code == "$1" && $(</tmp/lab/stderr.log) == *"$2"* ]] || { echo "exit $code from ${*:3}" >&2 && return 1; }
}

# gpu_values FIELD [HOST]: the distinct values of a field of `peermon gpus --json`, as host 2 sees them.
gpu_values() {
    on 2 peermon gpus --json "${@:2}" |
        python3 -c 'import json, sys; print(*sorted({str(gpu[sys.argv[1]]) for gpu in json.load(sys.stdin)["gpus"]}))' "$1"
}

# all_gpus FIELD VALUE [HOST]
all_gpus() { [ "$(gpu_values "$1" "${@:3}")" = "$2" ]; }

# The refusal is the same for reserved and busy GPUs, so `reserved` and `busy` also check the state of every GPU.
gpu_refused() { exits 125 'reserved or busy' on 2 peermon run --gpu 1 --no-wait -- true; }
reserved() { gpu_refused && eventually all_gpus state reserved; }
busy() { gpu_refused && eventually all_gpus state busy; }
available() { on 2 peermon run --gpu 1 --wait 20 -- true; }

# They are stopped first, so that neither can replace the other.
kill_holder_and_standby() {
    eventually pgrep -x peermon-standby >/dev/null
    pkill -STOP -x 'peermon-(hold|standby)'
    pkill -KILL -x 'peermon-(hold|standby)'
}

# share_connections PERSIST: the value of ControlPersist.
share_connections() { printf '%s\n' 'ControlMaster auto' 'ControlPath ~/.ssh/%C' "ControlPersist $1" >>~/.ssh/config; }

# has_hosts COUNT [OPTION...]: whether both login hosts see that many eligible hosts.
has_hosts() {
    local port
    for port in 1 2; do
        [ "$(on $port peermon query --fields name --output csv "${@:2}" 2>&1 | grep -c ^node)" = "$1" ] || return 1
    done
}

# free_gpus COUNT: whether both login hosts see that many.
free_gpus() {
    local port
    for port in 1 2; do
        [ "$(on $port peermon query --fields gpus_free --output csv 2>&1 | awk '{ n += $1 } END { print n }')" = "$1" ] || return 1
    done
}

# start_daemon HOST [PROGRAM]
start_daemon() {
    local role=()
    [ "$1" -gt 2 ] || role=(--collector)
    spawn_daemon "$1" "${2:-peermon}" --no-tcp --port $((2000 + 2 * $1)) --client-port "$1" --advertise "$NET.$1" \
        --name "node$1" "${role[@]}" "${DAEMON_OPTIONS[@]}"
}

# restart_daemon HOST [PROGRAM]
restart_daemon() {
    stop_daemon "$1" KILL
    sleep 1
    start_daemon "$@"
}

# add_host HOST GPUS
add_host() {
    local gpu
    create_proc "$1"
    create_host "$1"
    for ((gpu = 0; gpu < $2; gpu++)); do add_gpu "$1" $gpu; done
    if [ "$1" -gt 2 ]; then
        add_sshd "$1" "ListenAddress $NET.$1" "SetEnv HOST_NUMBER=$1" 'AuthorizedKeysFile .ssh/id_ed25519.pub' 'LogLevel INFO'
        echo "* $(host_key "$1")" >>~/.ssh/known_hosts
    fi
    start_daemon "$1"
}

# start_lab GPUS...: the number of GPUs on host 3, host 4 and so on.
start_lab() {
    local host=2 total=0 gpus
    set_up_root
    link_commands peermon smarterSSH
    write_seeds ~ "$NET.0/24" "$NET.1:2002" "$NET.2:2004"
    set_etc_hosts "$(seq 3 12 | sed "s/.*/$NET.& node&/")"
    mkdir -p '/tmp/my project'
    add_host 1 0
    add_host 2 0
    for gpus; do
        host=$((host + 1)) total=$((total + gpus))
        add_host $host "$gpus"
    done
    cd '/tmp/my project' || return
    # A job that occupies its GPU for $1 seconds and records any collision.
    cat >train <<END
#!/bin/bash
LAB_DIR=$LAB_DIR
$(declare -f use_gpu)
gpu=\$HOST_NUMBER.\$ROCR_VISIBLE_DEVICES start=\$EPOCHREALTIME
mkdir lock.\$gpu || echo \$gpu >>collisions
use_gpu \$HOST_NUMBER \$ROCR_VISIBLE_DEVICES 90
sleep \$1
use_gpu \$HOST_NUMBER \$ROCR_VISIBLE_DEVICES 0
rmdir lock.\$gpu
echo \$gpu \$start \$EPOCHREALTIME \$3 >>runs
END
    chmod +x train
    : >collisions
    eventually has_hosts $#
    eventually free_gpus $total
}
