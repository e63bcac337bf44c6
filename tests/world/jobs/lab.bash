# shellcheck shell=bash
# A lab on loopback, for use inside a test's private namespaces. Host N has address 127.0.0.N and client port N.
# Hosts 1 and 2 are login hosts. Hosts 3 and up each have an sshd and stand-in AMD GPUs.
set -eEu
trap 'echo "failed: $BASH_COMMAND" >&2; tail -n 20 /tmp/lab/*.log >&2' ERR
umask 022
export PEERMON_CLIENT_PORT=1
NET=127.0.0

# entry HOST: sets `enter` to the command prefix for that host. network.bash replaces both functions.
entry() { enter=(); }
create_host() { :; }

# on HOST COMMAND...
on() {
    local enter
    entry "$1"
    PEERMON_CLIENT_PORT=$1 "${enter[@]}" "${@:2}"
}

# eventually COMMAND...: retries for up to a minute.
eventually() {
    local deadline=$((SECONDS + 60))
    until "$@"; do
        [ $SECONDS -lt $deadline ] || { echo "timed out: $*" >&2 && return 1; }
        sleep 0.1
    done
}

# exits CODE TEXT COMMAND...: checks the exit code and a part of stderr.
exits() {
    local code=0
    "${@:3}" 2>/tmp/lab/stderr.log || code=$?
    [[ $code == "$1" && $(</tmp/lab/stderr.log) == *"$2"* ]] || { echo "exit $code from ${*:3}" >&2 && return 1; }
}

same() { [ "$1" = "$2" ] || { echo "got '$1', expected '$2'" >&2 && return 1; }; }
ended() { ! grep -qs '^State:.[^Z]' "/proc/$1/status"; }
reserved() { exits 125 'reserved or busy' on 2 peermon run --gpu 1 --no-wait -- true; }
available() { on 2 peermon run --gpu 1 --wait 20 -- true; }

# share_connections PERSIST: the value of ControlPersist.
share_connections() { printf '%s\n' 'ControlMaster auto' 'ControlPath ~/.ssh/%C' "ControlPersist $1" >>~/.ssh/config; }

# free_gpus COUNT: whether both login hosts see that many.
free_gpus() {
    local port
    for port in 1 2; do
        [ "$(on $port peermon query --fields gpus_free --output csv 2>&1 | awk '{ n += $1 } END { print n }')" = "$1" ] || return 1
    done
}

# use_gpu HOST INDEX PERCENT
use_gpu() {
    local device=/tmp/lab/$1/sysfs/class/drm/card$2/device
    echo "$3" >"$device/gpu_busy_percent"
    echo $(($3 << 29)) >"$device/mem_info_vram_used"
}

# start_daemon HOST [PROGRAM]
start_daemon() {
    local role=() enter
    entry "$1"
    [ "$1" -gt 2 ] || role=(--collector)
    "${enter[@]}" "${2:-peermon}" daemon --user --no-tcp --port $((2000 + 2 * $1)) --client-port "$1" \
        --advertise "$NET.$1" --name "node$1" --proc-root "/tmp/lab/$1" --log warn "${role[@]}" >>"/tmp/lab/daemon$1.log" 2>&1 &
    echo $! >"/tmp/lab/$1/pid"
    disown
}

# restart_daemon HOST [PROGRAM]
restart_daemon() {
    kill -9 "$(<"/tmp/lab/$1/pid")"
    eventually ended "$(<"/tmp/lab/$1/pid")"
    sleep 1
    start_daemon "$@"
}

start_sshd() {
    local enter
    entry "$1"
    "${enter[@]}" /usr/sbin/sshd -f /dev/null -h /tmp/lab/key -o "ListenAddress=$NET.$1" -o "SetEnv=HOST_NUMBER=$1" \
        -o AuthorizedKeysFile=.ssh/id_ed25519.pub -o StrictModes=no -o MaxStartups=100 -o "PidFile=/tmp/lab/$1/sshd"
}

# add_host HOST GPUS
add_host() {
    local root=/tmp/lab/$1 gpu device
    mkdir -p "$root"
    create_host "$1"
    printf 'processor\t: %s\n\n' 0 1 2 3 >"$root/cpuinfo"
    printf 'MemTotal: 16777216 kB\nMemAvailable: 16000000 kB\n' >"$root/meminfo"
    echo '0.00 0.00 0.00 1/200 1' >"$root/loadavg"
    echo '9000.00 0.00' >"$root/uptime"
    for ((gpu = 0; gpu < $2; gpu++)); do
        device=$root/sysfs/class/drm/card$gpu/device
        mkdir -p "$device"
        echo 0x1002 >"$device/vendor"
        echo 'Instinct MI210' >"$device/product_name"
        echo $((64 << 30)) >"$device/mem_info_vram_total"
        use_gpu "$1" $gpu 0
    done
    start_daemon "$1"
    [ "$1" -le 2 ] || start_sshd "$1"
}

# start_lab GPUS...: the number of GPUs on host 3, host 4 and so on.
start_lab() {
    local host=2 total=0 gpus
    mount --bind "$HOME" ~root
    HOME=~root
    mkdir -p /run/sshd /tmp/lab '/tmp/my project' ~/.ssh ~/.config/peermon
    ln -s /mnt/peermon /mnt/stand-ins/peermon
    ln -s /mnt/peermon /mnt/stand-ins/smarterSSH
    ssh-keygen -q -t ed25519 -N '' -f ~/.ssh/id_ed25519
    ssh-keygen -q -t ed25519 -N '' -f /tmp/lab/key
    echo "* $(</tmp/lab/key.pub)" >~/.ssh/known_hosts
    echo 'BatchMode yes' >~/.ssh/config
    printf '%s\n' "$NET.1:2002" "$NET.2:2004" >~/.config/peermon/machines.txt
    echo "$NET.0/24" >~/.config/peermon/valid_ips.txt
    seq 3 9 | sed "s/.*/$NET.& node&/" >/tmp/lab/hosts
    mount --bind /tmp/lab/hosts /etc/hosts
    add_host 1 0
    add_host 2 0
    for gpus; do
        host=$((host + 1)) total=$((total + gpus))
        add_host $host "$gpus"
    done
    cd '/tmp/my project'
    # A job that occupies its GPU for $1 seconds and records any collision.
    cat >train <<END
#!/bin/bash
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
    eventually free_gpus $total
}
