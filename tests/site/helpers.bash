# shellcheck shell=bash disable=SC2154 # run sets $state
# What scenarios use to act on the guests.

readonly HOSTS=(gpu1 gpu2)
readonly GUESTS=(fs "${HOSTS[@]}")

# The seconds that one command or one wait may take.
PATIENCE=${PATIENCE:-600}

step() { echo "-- $((SECONDS / 60))m$((SECONDS % 60))s $*"; }

fail() {
    echo "FAILED: $*" >&2
    exit 1
}

# as USER GUEST SCRIPT: logs in, runs SCRIPT with `set -e`, and logs out.
as() {
    timeout --foreground "$PATIENCE" ssh -F "$state/ssh_config" "${login_options[@]}" -l "$1" "$2" "set -e; $3"
}

# Makes `as` keep its logins open, which saves much time in a scenario that is not about logout.
stay_logged_in() { login_options=(-o ControlMaster=auto -o ControlPersist=300 -S "$state/%r@%n"); }

# on GUEST SCRIPT: the same as root, over a shared connection.
on() { as root "$@"; }

# in_parallel 'GUEST...' FUNCTION [ARGUMENT...]: calls FUNCTION GUEST ARGUMENT... for each guest.
in_parallel() {
    local guest pid pids=() status=0
    for guest in $1; do
        "$2" "$guest" "${@:3}" &
        pids+=($!)
    done
    for pid in "${pids[@]}"; do wait "$pid" || status=$?; done
    return $status
}

on_hosts() { in_parallel "${HOSTS[*]}" on "$1"; }
on_guests() { in_parallel "${GUESTS[*]}" on "$1"; }

# eventually COMMAND...: repeats COMMAND until it succeeds.
eventually() {
    local output deadline=$((SECONDS + PATIENCE))
    until output=$("$@" 2>&1); do
        [ $SECONDS -lt $deadline ] || fail "timed out: $*"$'\n'"$output"
        sleep 2
    done
}

# expect STATUS COMMAND...: runs COMMAND, checks its exit status, and sets $output to its stdout and stderr.
expect() {
    local status=0
    output=$("${@:2}" 2>&1) || status=$?
    [ -z "$output" ] || tail -n 20 <<<"$output"
    [ $status = "$1" ] || fail "exit status $status instead of $1: ${*:2}"
}

# printed PATTERN, not_printed PATTERN: check $output.
printed() { grep -Eq -e "$1" <<<"$output" || fail "the output lacks '$1'"; }
not_printed() { ! grep -E -e "$1" <<<"$output" || fail "the output contains '$1'"; }

# at_exit COMMAND...: runs COMMAND when the scenario ends, even if it fails. The last one added runs first.
at_exit() {
    cleanup="(${*@Q}) || true; ${cleanup:-}"
    trap 'eval "$cleanup"' EXIT
}

wait_for_boot() {
    eventually on "$1" 'systemctl is-active multi-user.target'
}

reboot_guest() {
    local boot
    boot=$(on "$1" 'cat /proc/sys/kernel/random/boot_id')
    on "$1" 'systemd-run --quiet --on-active=2 --timer-property=AccuracySec=1 systemctl reboot'
    ssh -F "$state/ssh_config" -q -O exit "root@$1"
    eventually timeout 60 ssh -F "$state/ssh_config" -S none "root@$1" "grep -v $boot /proc/sys/kernel/random/boot_id"
    wait_for_boot "$1"
}

# new_user VARIABLE [MOUNT-OPTIONS]: creates an account with an NFS home and an ssh key, and stores its name in VARIABLE.
# The name is new, so no client has cached its files. Its processes are killed when the scenario ends.
new_user() {
    local uid name
    echo "$1" >>"$state/users"
    uid=$((2000 + $(wc -l <"$state/users")))
    name=$1$uid
    printf -v "$1" %s "$name"
    on_guests "echo '$name:x:$uid:$uid::/home/$name:/bin/bash' >>/etc/passwd
        echo '$name:*:::::::' >>/etc/shadow
        echo '$name:x:$uid:' >>/etc/group
        echo '$name -${2:-rw} fs:/export/home/$name' >>/etc/auto.home"
    on fs "cd /export/home; mkdir -m 750 $name; cp -r /root/.ssh $name; chown -R $name: $name"
    at_exit on_hosts "[ ! -e /var/lib/systemd/linger/$name ] || loginctl disable-linger $name; pkill -KILL -u $name"
}

# pack_release SOURCE PROGRAM DIRECTORY: lays out what install.sh needs, as a release archive does.
pack_release() {
    rm -rf "$3"
    mkdir -p "$3/bin"
    cp -r "$1"/{install.sh,packaging,completions} "$3"
    strip -o "$3/bin/peermon" "$2"
    chmod -R a+rX "$3"
}

# copy_to GUEST DIRECTORY DESTINATION
copy_to() {
    tar -c -C "$2" . | on "$1" "mkdir -p $3; tar -x --touch --no-overwrite-dir -C $3"
}

# Puts the release under test in /opt/peermon on each host.
copy_release() { in_parallel "${HOSTS[*]}" copy_to "$state/release" /opt/peermon; }

# Leaves the hosts without a system-wide installation.
remove_system_network() {
    rm -f "$state/installed"
    on_hosts '[ ! -e /usr/local/lib/systemd/system/peermon.service ] || systemctl --quiet disable --now peermon
        rm -rf /usr/local/*/* /etc/peermon /var/lib/peermon /etc/init.d/peermon /etc/rc?.d/???peermon'
}

# Gives the hosts system daemons of the release under test. Staging it outside the guests takes a fraction of install.sh's time.
use_system_network() {
    local checksum
    checksum=$(cat "$state"/release/{bin/peermon,packaging/systemd/*.service} | sha256sum)
    if ! grep -sqxF "$checksum" "$state/installed"; then
        remove_system_network
        rm -rf "$state/staged"
        env -u PEERMON_BINARY "$state/release/install.sh" --destdir "$state/staged" --new-key
        "$state/release/bin/peermon" settings set --file "$state/staged/etc/peermon/peermon.toml" host.share_users true
        printf '%s\n' "${HOSTS[@]}" >"$state/staged/etc/peermon/machines.txt"
        in_parallel "${HOSTS[*]}" copy_to "$state/staged" /
        on_hosts 'systemd-sysusers 2>/dev/null
            chgrp peermon /etc/peermon/gossip.key
            chmod 640 /etc/peermon/gossip.key
            systemctl --quiet enable --now peermon'
        echo "$checksum" >"$state/installed"
    fi
    wait_for_free_gpus
}

wait_for_free_gpus() {
    eventually on_hosts "[ \$(peermon gpus | grep -c '^gpu.* free') = ${#HOSTS[@]} ]"
}
