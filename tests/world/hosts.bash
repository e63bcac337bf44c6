# shellcheck shell=bash
# Creates the hosts of a test lab: namespaces, bridges, accounts, sshds, fake metrics and daemons. It runs in its own
# namespaces (machine.rs, lab/harness), so nothing needs cleaning up. Each suite builds its topology from these functions.
#
# A host's files are in $LAB_DIR/HOST. A host without namespaces shares those of the script.
set -eEu
trap 'echo "failed: $BASH_COMMAND" >&2; tail -n 20 "$LAB_DIR"/*.log >&2' ERR
umask 022
export LAB_DIR=${LAB_DIR:-/tmp/lab}
SSHD=(/usr/sbin/sshd -o MaxStartups=100)

# eventually COMMAND...: retries for up to a minute.
eventually() {
    local deadline=$((SECONDS + 60))
    until "$@"; do
        [ $SECONDS -lt $deadline ] || { echo "timed out: $*" >&2 && return 1; }
        sleep 0.1
    done
}

# same ACTUAL EXPECTED: a command that crashes prints nothing and matches no line. If that is the expected result, the command
# substitution in ACTUAL must therefore succeed too.
same() {
    local status=$?
    if [ "$1" != "$2" ]; then
        echo "got '$1', expected '$2'" >&2
        return 1
    fi

    if [[ $status != 0 && ${2:-0} == 0 ]]; then
        echo "got '$1' as expected, but from a command that exited with $status" >&2
        return 1
    fi
}

# omits TEXT COMMAND...: the command succeeds, and prints the text on neither stream.
omits() {
    local output status=0
    output=$("${@:2}" 2>&1) || status=$?
    if [[ $status != 0 || $output == *"$1"* ]]; then
        echo "expected success without '$1', but got exit $status from ${*:2}: $output" >&2
        return 1
    fi
}

# has_no_panic [FILE...]: peermon exits with 1 after a panic, so only its output distinguishes that from an expected failure.
has_no_panic() { ! grep -a 'internal error:\s' "$@" >&2; }

ended() { ! grep -qs '^State:.[^Z]' "/proc/$1/status"; }

# create_namespaces HOST HOSTNAME [--pid]: gives the host its own network, mounts and name, and optionally processes.
create_namespaces() {
    local root=$LAB_DIR/$1
    mkdir -p "$root"
    # The waiting shell keeps the namespaces alive and, as init, reaps orphans.
    unshare --net --mount --uts ${3:+--pid --fork --kill-child --mount-proc} \
        sh -ec "hostname $2; ip link set lo up; touch $root/ready; sleep infinity & wait" &>>"$LAB_DIR/namespaces.log" </dev/null &
    echo $! >"$root/holder"
    echo "nsenter --target $! --net --mount --uts ${3:+--pid=/proc/$!/ns/pid_for_children}" >"$root/nsenter"
    disown
    eventually test -e "$root/ready"
}

# set_prefix HOST: sets the array `prefix` to the command prefix that enters the host.
set_prefix() {
    prefix=()
    [ -e "$LAB_DIR/$1/nsenter" ] || return 0
    read -ra prefix <"$LAB_DIR/$1/nsenter"
    prefix+=(env --chdir "$PWD")
}

# run_on HOST COMMAND...
run_on() {
    local prefix
    set_prefix "$1"
    "${prefix[@]}" "${@:2}"
}

# add_address HOST INTERFACE ADDRESS[/PREFIX]: the default prefix is 24 bits. An IPv6 address is usable at once.
add_address() {
    local address=("$3")
    [[ $3 == */* ]] || address=("$3/24")
    [[ $3 != *:* ]] || address+=(nodad)
    run_on "$1" ip address add dev "$2" "${address[@]}"
}

# create_bridge HOST BRIDGE [ADDRESS]: the fixed MAC address does not change when a port is added.
create_bridge() {
    run_on "$1" ip link add "$2" address 02:00:00:00:00:01 up type bridge mcast_snooping 0
    [ $# = 2 ] || add_address "$@"
}

# connect_host HOST INTERFACE ADDRESS BRIDGE_HOST BRIDGE [MAC]: the bridge's end of the link is named cableHOST.
connect_host() {
    run_on "$4" ip link add "cable$1" up master "$5" type veth \
        peer name "$2" ${6:+address "$6"} netns "$(<"$LAB_DIR/$1/holder")"
    add_address "$1" "$2" "$3"
    run_on "$1" ip link set "$2" up
}

# set_etc_hosts LINE...: replaces /etc/hosts, also for the hosts that are created later.
set_etc_hosts() {
    printf '%s\n' "$@" >"$LAB_DIR/hosts"
    mount --bind "$LAB_DIR/hosts" /etc/hosts
}

# Makes /etc writable, and keeps the changes private. Call it first, because it hides earlier mounts below /etc.
overlay_etc() {
    mkdir /tmp/etc /tmp/etc.work
    mount -t overlay -o lowerdir=/etc,upperdir=/tmp/etc,workdir=/tmp/etc.work overlay /etc
}

# link_commands NAME...: puts the executable in the PATH under these names.
link_commands() {
    local name
    for name; do ln -s /mnt/peermon "/mnt/stand-ins/$name"; done
}

# create_login_key USER HOME: every sshd accepts the key for that user.
create_login_key() {
    mkdir -p "$LAB_DIR"
    mkdir -m 700 "$2/.ssh"
    ssh-keygen -q -t ed25519 -N '' -C "$1" -f "$2/.ssh/id_ed25519"
    cp "$2/.ssh/id_ed25519.pub" "$LAB_DIR/$1.pub"
}

# set_up_root: ssh takes the home directory from the account, so the machine's home is mounted there.
set_up_root() {
    mount --bind "$HOME" ~root
    HOME=~root
    create_login_key root "$HOME"
    echo 'BatchMode yes' >~/.ssh/config
}

# create_account USER UID: /home must be private to the machine.
create_account() {
    if [ ! -e "$LAB_DIR/passwd" ]; then
        cp /etc/passwd "$LAB_DIR/passwd"
        mount --bind "$LAB_DIR/passwd" /etc/passwd
    fi
    echo "$1:*:$2:$2:$1:/home/$1:/bin/sh" >>"$LAB_DIR/passwd"
    mkdir -m 700 "/home/$1"
    create_login_key "$1" "/home/$1"
    chown -R "$2:$2" "/home/$1"
}

# add_sshd HOST [CONFIG_LINE...]: creates the host key and the configuration, and starts the sshd.
add_sshd() {
    local root=$LAB_DIR/$1
    mkdir -p /run/sshd "$root"
    ssh-keygen -q -t ed25519 -N '' -f "$root/key"
    printf '%s\n' "${@:2}" "HostKey $root/key" "PidFile $root/sshd" "AuthorizedKeysFile $LAB_DIR/%u.pub" \
        'StrictModes no' 'PrintMotd no' 'LogLevel VERBOSE' >"$root/sshd_config"
    start_sshd "$1"
}

# start_sshd HOST [OPTION...]: also stops a running one.
start_sshd() {
    [ ! -e "$LAB_DIR/$1/sshd" ] || stop_sshd "$1"
    run_on "$1" "${SSHD[@]}" -f "$LAB_DIR/$1/sshd_config" -E "$LAB_DIR/sshd-$1.log" "${@:2}"
    eventually test -s "$LAB_DIR/$1/sshd"
}

# signal_sshd SIGNAL HOST
signal_sshd() { run_on "$2" kill "-$1" "$(<"$LAB_DIR/$2/sshd")"; }
stop_sshd() { signal_sshd TERM "$1" && eventually test ! -e "$LAB_DIR/$1/sshd"; }
host_key() { cut -d' ' -f1,2 "$LAB_DIR/$1/key.pub"; }

# create_proc HOST: fake metrics of an idle host with four cores and 16 GiB.
create_proc() {
    local root=$LAB_DIR/$1
    mkdir -p "$root"
    printf 'processor\t: %s\n\n' 0 1 2 3 >"$root/cpuinfo"
    printf 'MemTotal: 16777216 kB\nMemAvailable: 16000000 kB\n' >"$root/meminfo"
    echo '9000.00 0.00' >"$root/uptime"
    set_load "$1" 0
}

# set_load HOST LOAD
set_load() {
    echo "$2.00 $2.00 $2.00 $(($2 + 1))/900 1" >"$LAB_DIR/$1/loadavg.new"
    mv "$LAB_DIR/$1/loadavg.new" "$LAB_DIR/$1/loadavg"
}

# add_gpu HOST INDEX: an idle, fake AMD GPU.
add_gpu() {
    local device=$LAB_DIR/$1/sysfs/class/drm/card$2/device
    mkdir -p "$device"
    echo 0x1002 >"$device/vendor"
    echo 'Instinct MI210' >"$device/product_name"
    echo $((64 << 30)) >"$device/mem_info_vram_total"
    use_gpu "$1" "$2" 0
}

# use_gpu HOST INDEX PERCENT
use_gpu() {
    local device=$LAB_DIR/$1/sysfs/class/drm/card$2/device
    echo "$3" >"$device/gpu_busy_percent"
    echo $(($3 << 29)) >"$device/mem_info_vram_used"
}

# write_seeds HOME NETWORK SEED...: also writes the key that all hosts share.
write_seeds() {
    mkdir -p "$1/.config/peermon"
    echo "$2" >"$1/.config/peermon/valid_ips.txt"
    printf '%s\n' "${@:3}" >"$1/.config/peermon/machines.txt"
    (umask 077 && echo lab | sha256sum | cut -c -64 >"$1/.config/peermon/gossip.key")
}

# copy_system_config HOME: makes the files of write_seeds those of the system daemons, in $LAB_DIR/etc.
copy_system_config() {
    mkdir -p "$LAB_DIR/etc"
    cp "$1"/.config/peermon/*.txt "$LAB_DIR/etc"
    [ -e "$LAB_DIR/etc/gossip.key" ] || install -o peermon -m 600 "$1/.config/peermon/gossip.key" "$LAB_DIR/etc"
}

# spawn_daemon HOST PROGRAM [OPTION...]: the daemon reports the host's fake metrics.
spawn_daemon() {
    local prefix
    set_prefix "$1"
    "${prefix[@]}" "$2" daemon --user --proc-root "$LAB_DIR/$1" --log warn "${@:3}" &>>"$LAB_DIR/daemon$1.log" &
    echo $! >"$LAB_DIR/$1/pid"
    disown
}

# stop_daemon HOST [SIGNAL]
stop_daemon() { kill "-${2:-TERM}" "$(<"$LAB_DIR/$1/pid")" && eventually ended "$(<"$LAB_DIR/$1/pid")"; }
