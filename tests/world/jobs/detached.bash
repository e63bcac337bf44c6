# shellcheck shell=bash
# Extends network.bash for detached jobs. `peermon` runs as the account ada, and each host has its own boot id. Jobs are
# submitted on host 2. The hosts in $PRIVATE_HOMES have their own copy of the home directory.
ADA=/home/ada
export RECORDS=$ADA/.local/state/peermon/jobs

eval "network_$(declare -f create_host)"
create_host() {
    local root=$LAB_DIR/$1
    network_create_host "$1"
    cat /proc/sys/kernel/random/uuid >"$root/boot_id"
    on "$1" mount --bind "$root/boot_id" /proc/sys/kernel/random/boot_id
    if [[ " ${PRIVATE_HOMES-} " == *" $1 "* ]]; then
        [ -e "$root/home" ] || cp -a $ADA "$root/home"
        on "$1" mount --bind "$root/home" $ADA
    fi
}

# start_ada_network GPUS...: like start_network. Her password is "secret".
start_ada_network() {
    local host
    mount -t tmpfs -o mode=755 tmpfs /home
    mkdir -p "$LAB_DIR"
    create_account ada 2000
    sed "s|^ada:\*\(.*\)/bin/sh|ada:$(perl -e 'print crypt "secret", q($6$salt)')\1/bin/bash|" /etc/passwd >/tmp/passwd
    cat /tmp/passwd >/etc/passwd
    write_seeds $ADA "$NET.0/24" "$NET.1:2002" "$NET.2:2004"
    chown -R ada $ADA
    mkdir /tmp/bin
    cat >/tmp/bin/as_ada <<END
#!/bin/sh
HOME=$ADA USER=ada exec setpriv --reuid 2000 --regid 2000 --clear-groups "\$@"
END
    printf '#!/bin/sh\nexec as_ada /mnt/peermon "$@"\n' >/tmp/bin/peermon
    chmod +x /tmp/bin/*
    PATH=/tmp/bin:$PATH
    start_network "$@"
    for host in 1 ${PRIVATE_HOMES-}; do on "$host" install -o ada ~/.ssh/known_hosts $ADA/.ssh/; done
    # A job that notes its start in runs.ID and its process in pid.ID, and exits with $1 once the file `finish` exists.
    cat >job <<'END'
#!/bin/sh
echo $$ >"pid.$PEERMON_JOB_ID"
hostname >>"runs.$PEERMON_JOB_ID"
echo started
until [ -e finish ]; do sleep 0.1; done
echo finished >&2
exit "${1-0}"
END
    chmod +x job
    chown -R ada .
}

# log_in_for_each_job: turns the reuse of connections off.
log_in_for_each_job() { echo 'ControlMaster no' >>$ADA/.ssh/config; }

# submit OPTION... -- COMMAND...
submit() { on 2 peermon run --detach "$@"; }

# job_field HOST ID FIELD
job_field() {
    on "$1" peermon jobs --json 2>"$LAB_DIR/jobs.log" |
        python3 -c 'import json, sys; print(*[job[sys.argv[2]] for job in json.load(sys.stdin)["jobs"] if job["id"] == sys.argv[1]])' "$2" "$3"
}

# has_state HOST ID STATE
has_state() { [ "$(job_field "$1" "$2" state)" = "$3" ]; }

has_started() { test -s "runs.$1"; }

# ends_with CODE ID: waits for the job on the submitting host.
ends_with() { exits "$1" '' on 2 peermon wait --timeout 50 "$2"; }

# ran_once ID...
ran_once() {
    local id
    for id; do same "$id $(wc -l <"runs.$id")" "$id 1"; done
}

# pids_of PATTERN: the processes of ada whose command line matches.
pids_of() { pgrep -u ada -f "$1"; }

# pid_of PATTERN: the oldest of them. Between fork and exec, a child has the command line of its parent.
pid_of() { pgrep --oldest -u ada -f "$1"; }

# has_no PATTERN
has_no() { ! pids_of "$1" >/dev/null; }

# is_stalled ID: unlike a job command on host 2, this does not resume the job.
is_stalled() { has_state 1 "$1" stalled; }

# reboot HOST
reboot() {
    power_off "$1"
    ip link del "cable$1"
    rm -f "$LAB_DIR/$1"/{ready,nsenter,sshd}
    create_host "$1"
    [ "$1" -le 2 ] || start_sshd "$1"
    start_daemon "$1"
}

# kill_user_processes: logind's setting, for the processes that have run `$ENTER_SESSION`.
kill_user_processes() {
    echo 0::/user.slice/user-2000.slice/session-1.scope >/tmp/session_cgroup
    cat >/tmp/bin/busctl <<'END'
#!/bin/sh
case $5 in KillUserProcesses) echo 'b true' ;; *) echo 'as 0' ;; esac
END
    # Like the real one, it executes the program outside the session.
    cat >/tmp/bin/systemd-run <<'END'
#!/bin/sh
echo "$(hostname) $*" >>/tmp/scopes
while [ "$1" != -- ]; do shift; done
shift
"$@"
END
    chmod +x /tmp/bin/*
    install -o ada /dev/null /tmp/scopes
}
