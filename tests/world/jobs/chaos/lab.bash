# shellcheck shell=bash
# Extends network.bash and the accounts of amounts.bash with the steps of a schedule, which write $LAB_DIR/history.
#
# Hosts 1 and 2 are login hosts. Hosts 3 to 5 run jobs. All share the homes and /mnt/project, except that the hosts in
# $PRIVATE_HOMES have their own homes. Each has its own /tmp, boot id and /mnt/local, and all but host 1 their own process ids.
# The login hosts resolve the other hosts through name_server.py, without a cache.
export SEPARATE_PIDS=1
USERS=(ada bob cy)
declare -A LOGIN_HOST=([ada]=1 [bob]=2 [cy]=2)
GPUS=([3]=2 [4]=2 [5]=1)
# How long nothing may happen. The grant of a caller that lost power lasts two minutes.
PATIENCE=150
DISK_LIMITS=size=4m,nr_inodes=600
commands=()
submissions=()

note() { echo "$EPOCHREALTIME $*" >>"$LAB_DIR/history"; }

eval "network_$(declare -f create_host)"
create_host() {
    local root=$LAB_DIR/$1 tmp=/tmp
    network_create_host "$1"
    [ "$1" -gt 2 ] || printf '127.0.0.1 localhost\n127.0.1.1 node%s\n' "$1" >"$root/hosts"
    cat /proc/sys/kernel/random/uuid >"$root/boot_id"
    if [ ! -e "$root/local" ]; then
        install -D /tmp/chaos/job.bash "$root/local/job"
        install /tmp/chaos/mpi_job.bash "$root/local/mpi_job"
        cp "$LAB_DIR/passwd" "$root/passwd"
        mkdir "$root/lib" "$root/tmp"
        chmod 1777 "$root/tmp"
        [[ " ${PRIVATE_HOMES-} " != *" $1 "* ]] || cp -a /home "$root/home"
    fi
    if [ "$1" != 1 ]; then
        tmp=$(mktemp -d /run/tmp.XXXXXX)
        chmod 1777 "$tmp"
        mkdir "$tmp/lab" "$tmp/my project"
    fi
    echo "$1 $(<"$root/boot_id")" >"$tmp/identity"
    on "$1" sh -ec "
        mount --bind $root/boot_id /proc/sys/kernel/random/boot_id
        mount --bind $root/passwd /etc/passwd
        mount --bind $root/local /mnt/local
        mount --bind $root/lib /var/lib
        mount --bind $root/tmp /var/tmp
        mount -t tmpfs -o mode=755,uid=$(id -u peermon) tmpfs /run/peermon
        mount -t tmpfs tmpfs /dev/shm
        [ ! -e $root/home ] || mount --bind $root/home /home
        [ $tmp = /tmp ] || { mount --bind $LAB_DIR $tmp/lab && mount --rbind $tmp /tmp; }"
}

# start_service HOST COMMAND...: restarts the command whenever it ends, as a service manager does.
start_service() {
    # shellcheck disable=SC2016 # the inner shell expands it
    PEERMON_CONFIG_DIR=$LAB_DIR/etc on "$1" sh -c 'while :; do "$@"; sleep 2; done' sh "${@:2}" \
        &>>"$LAB_DIR/daemon$1.log" </dev/null || : &
    disown
}

mount_small_disk() { mount -t tmpfs -o "$DISK_LIMITS,$2" tmpfs "$1"; }

configure_name_service() {
    echo "nameserver $NET.1" >"$LAB_DIR/resolv.conf"
    printf '%s\n' 'passwd: files' 'group: files' 'hosts: files dns' >"$LAB_DIR/nsswitch.conf"
    # It may be a link into /run, which is empty here.
    [ -e /etc/resolv.conf ] || install -D /dev/null "$(readlink -m /etc/resolv.conf)"
    mount --bind "$LAB_DIR/resolv.conf" /etc/resolv.conf
    mount --bind "$LAB_DIR/nsswitch.conf" /etc/nsswitch.conf
}

start_name_server() {
    python3 /tmp/chaos/name_server.py "$LAB_DIR" "$NET" &>"$LAB_DIR/name_server.log" &
    disown
    eventually getent hosts node3 >/dev/null
}

# These also work while host 1 does not know the users.
uid_of() { awk -F: -v name="$1" '$1 == name { print $3 }' "$LAB_DIR/passwd"; }
name_of() { awk -F: -v uid="$1" '$3 == uid { print $1; exit }' "$LAB_DIR/passwd"; }

# The users are the last lines of a host's passwd file, so they can come and go without disturbing the other accounts.
user_entries() { tail -n ${#USERS[@]} "$LAB_DIR/passwd"; }

start_chaos_lab() {
    local user
    use_system_daemons
    configure_name_service
    for user in "${USERS[@]}"; do
        mv "/home/$user" /home/moved
        mkdir "/home/$user"
        mount_small_disk "/home/$user" mode=700
        cp -a /home/moved/. "/home/$user"
        rm -r /home/moved
    done
    mkdir -p /mnt/project /mnt/local /mnt/services /run/peermon "$LAB_DIR"/{etc,output}
    mount_small_disk /mnt/project mode=1777
    # The services keep their executable when a host loses the users' one.
    ln /mnt/peermon /mnt/services/peermon
    install -m 666 /dev/null "$LAB_DIR/trace"
    install -m 666 /dev/null "$LAB_DIR/last_lines"
    mkfifo -m 666 "$LAB_DIR/silence"
    write_seeds "$LAB_DIR" "$NET.0/24" "$NET.1:2002" "$NET.2:2004"
    copy_system_config "$LAB_DIR"
    # shellcheck disable=SC2317 # start_daemon calls it
    spawn_daemon() {
        start_service "$1" /mnt/services/peermon daemon --proc-root "$LAB_DIR/$1" --log info "${@:3}"
        [ "$1" -le 2 ] || start_service "$1" /mnt/services/peermon sense --proc-root "$LAB_DIR/$1"
    }
    start_network "${GPUS[@]}"
    start_name_server
    cp ~/.ssh/known_hosts "$LAB_DIR"
    cd /mnt/project || return
    note begin
}

# run_as USER COMMAND...: runs the command on the user's login host.
run_as() {
    local uid
    uid=$(uid_of "$1")
    on "${LOGIN_HOST[$1]}" env "HOME=/home/$1" "USER=$1" setpriv --reuid "$uid" --regid "$uid" --clear-groups "${@:2}"
}

# peermon_as USER ARGUMENT...
peermon_as() { run_as "$1" peermon "${@:2}" </dev/null; }

# Waits for the detached submissions so far, so that a slow machine has a full queue too.
start_clock() {
    [ ${#submissions[@]} = 0 ] || wait "${submissions[@]}"
    began=${EPOCHREALTIME/./}
    note start_clock
}

# at MILLISECONDS COMMAND...: runs the command that long after start_clock, or as soon as possible.
at() {
    local delay=$(($1 - (${EPOCHREALTIME/./} - began) / 1000))
    ((delay <= 0)) || sleep "${delay}e-3"
    "${@:2}"
}

# submit_job NAME USER SECONDS STATUS OPTION...: with $SWEEP, the job is named as Hydra would name a run of that sweep.
submit_job() {
    local output=$LAB_DIR/output/$1 program=/mnt/local/job
    [[ $* != *--mpi* ]] || program=/mnt/local/mpi_job
    note submit "$1" "$2" "${LOGIN_HOST[$2]}" "${@:5}"
    {
        local code=0
        export SUBMITTED_AS=$1
        peermon_as "$2" run --name "${SWEEP:+$SWEEP job=}$1" "${@:5}" -- $program "$1" "$3" "$4" \
            >"$output.out" 2>"$output.err" || code=$?
        note returned "$1" $code
    } &
    commands+=($!)
    [[ $* != *--detach* ]] || submissions+=($!)
}

# cancel_job NAME USER
cancel_job() {
    note cancel "$1"
    {
        local code=0
        peermon_as "$2" cancel "$1" &>"$LAB_DIR/output/$1.cancel" || code=$?
        note cancel_returned "$1" $code
    } &
    commands+=($!)
}

# limit_sweep USER LIMIT
limit_sweep() {
    local code=0
    note limit "$1" "$2"
    peermon_as "$1" limit "$SWEEP" "$2" &>>"$LAB_DIR/limits.log" || code=$?
    note limit_returned "$1" $code
}

# resume_jobs USER: the command fails if the daemon is not back yet, but resumes the jobs nevertheless.
resume_jobs() { peermon_as "$1" jobs &>/dev/null || :; }

declare -A PROCESS_PATTERNS=(
    [daemon]='^[^ ]*peermon daemon' [sensor]='^/mnt/services/peermon sense --proc-root [^ ]*$' [reader]='^[^ ]* sense .*--read'
    [runner]='^[^ ]*peermon hold runner' [launch]='^[^ ]*peermon hold launch' [holder]='^[^ ]*peermon hold watch'
    [supervisor]='^[^ ]*peermon hold supervise' [caller]='^peermon run' [ssh]='^ssh[ :]'
)

# kill_process ROLE NUMBER SIGNAL: the number selects one of the processes in that role on any host, if there are any.
kill_process() {
    local pids pid identity inner_pid uid
    mapfile -t pids < <(pgrep -f "${PROCESS_PATTERNS[$1]}" || :)
    [ ${#pids[@]} != 0 ] || return 0
    pid=${pids[$2 % ${#pids[@]}]}
    # The process may end at any moment.
    {
        read -r identity <"/proc/$pid/root/tmp/identity" && inner_pid=$(awk '/^NSpid/ { print $NF }' "/proc/$pid/status") &&
            uid=$(ps -o uid:1= "$pid")
    } 2>/dev/null || return 0
    note kill "$1" "$identity" "$inner_pid" "$(name_of "$uid")" "$3"
    kill "-$3" "$pid" 2>/dev/null || :
}

# stop_jobs KIND HOST: stops all jobs on the host, with the signals of systemd, of a holder or of `peermon cancel`.
stop_jobs() {
    note stop "$@"
    case $1 in
        # ssh is spared, so that the jobs' last reports can arrive.
        shutdown) on "$2" sh -c "ps -o pid=,comm= -u '${USERS[*]}' | awk '\$2 !~ /^ssh/ { print \$1 }' | xargs kill" ;;
        limit) on "$2" pkill -ALRM -f "${PROCESS_PATTERNS[supervisor]}" ;;
        cancel) on "$2" pkill -USR1 -f "${PROCESS_PATTERNS[supervisor]}" ;;
    esac 2>>"$LAB_DIR/faults" || :
}

# fault KIND TARGET, repair KIND TARGET: the target is a host, or a disk's directory.
fault() {
    note fault "$@"
    case $1 in
        power)
            note power_off "$2" "$(<"$LAB_DIR/$2/boot_id")"
            ip link del "cable$2"
            # The end of its init kills all of the host's processes at once.
            kill -9 "$(<"$LAB_DIR/$2/holder")"
            ;;
        partition) ip link set "cable$2" nomaster ;;
        sshd) stop_sshd "$2" ;;
        commands_fail) touch "$LAB_DIR/$2/local/broken" ;;
        no_program) mv "$LAB_DIR/$2/local/job" "$LAB_DIR/$2/job" ;;
        no_peermon) on "$2" mount --bind /dev/null /mnt/peermon ;;
        dns_lost | dns_slow | dns_fails) touch "$LAB_DIR/$2/$1" ;;
        no_users) truncate --size "-$(user_entries | wc -c)" "$LAB_DIR/$2/passwd" ;;
        no_space) head -c 100M /dev/zero >"$2/filler" || : ;;
        no_inodes) touch "$2"/filler{1..600} || : ;;
    esac 2>>"$LAB_DIR/faults"
}

repair() {
    case $1 in
        power)
            rm -f "$LAB_DIR/$2"/{ready,nsenter,sshd}
            create_host "$2"
            [ "$2" -le 2 ] || start_sshd "$2"
            start_daemon "$2"
            ;;
        partition) ip link set "cable$2" master eth1 ;;
        sshd) start_sshd "$2" ;;
        commands_fail) rm "$LAB_DIR/$2/local/broken" ;;
        no_program) mv "$LAB_DIR/$2/job" "$LAB_DIR/$2/local/job" ;;
        no_peermon) on "$2" umount --lazy /mnt/peermon ;;
        dns_lost | dns_slow | dns_fails) rm "$LAB_DIR/$2/$1" ;;
        no_users) user_entries >>"$LAB_DIR/$2/passwd" ;;
        no_space | no_inodes) rm -f "$2"/filler* ;;
    esac
    note repair "$@"
}

# patiently COMMAND...: retries until no job has left a trace for $PATIENCE seconds.
patiently() {
    local deadline=$((SECONDS + PATIENCE)) checked=$LAB_DIR/checked.$BASHPID
    : >"$checked"
    until "$@"; do
        if [ "$LAB_DIR/trace" -nt "$checked" ]; then
            deadline=$((SECONDS + PATIENCE))
            : >"$checked"
        fi
        ((SECONDS < deadline)) || return 1
        sleep 1
    done
}

have_commands_returned() {
    local pid
    for pid in "${commands[@]}"; do [ ! -e "/proc/$pid" ] || return 1; done
}

# Sets `queued` to the ids of the jobs that have neither started nor ended. A job command would resume stalled jobs.
is_queue_empty() {
    local record
    queued=()
    for record in /home/*/.local/state/peermon/jobs/*/job.json; do
        record=${record%/*}
        [[ ! -d $record || -e $record/start.json ]] || queued+=("${record##*/}")
    done
    [ ${#queued[@]} = 0 ]
}

# A submitter that was killed can leave a mark without a record.
are_retries_decided() {
    local mark
    for mark in /home/*/.local/state/peermon/jobs/retries/*/*; do
        [ ! -e "${mark%/retries/*}/${mark##*/}" ] || return 1
    done
}

is_work_done() { is_queue_empty && are_retries_decided && have_commands_returned && ! pgrep -f '^/bin/bash /mnt/local/job' >/dev/null; }

# has_only_results USER: saves the user's list of jobs.
has_only_results() {
    peermon_as "$1" jobs --json >"$LAB_DIR/$1.json" 2>"$LAB_DIR/$1.log" &&
        ! grep -qE '"state":"(waiting|running|stalled)"' "$LAB_DIR/$1.json"
}

# Only a host without any reservation can grant all that it has. The request is refused while the host reports no GPUs.
is_free() {
    peermon run --where "name == \"node$1\"" --gpu "${GPUS[$1]}" --cpus 4 --wait $PATIENCE -- true </dev/null 2>"$LAB_DIR/probe$1.log"
}

# Every job has a holder. A supervisor without one has no job, and waits for a dead caller as long as sshd does.
has_no_helpers() { ! pgrep -af '^[^ ]*peermon hold (watch|runner|launch)' >"$LAB_DIR/helpers"; }

# Lets the jobs end, and collects what the users and the hosts say about them.
settle() {
    local user host probes=()
    note settle
    # The manual asks a user to return only after these two events.
    for user in "${USERS[@]}"; do
        if grep -qE "power_off ${LOGIN_HOST[$user]} |kill runner .* $user " "$LAB_DIR/history"; then
            peermon_as "$user" jobs &>"$LAB_DIR/$user.log" || :
        fi
    done
    if ! patiently is_work_done; then
        note still_queued "${queued[@]}"
        for user in "${USERS[@]}"; do peermon_as "$user" jobs 2>&1 | grep -E 'waiting|running|stalled' || :; done >"$LAB_DIR/unfinished.log"
    fi
    for user in "${USERS[@]}"; do patiently has_only_results "$user" || :; done
    for host in "${!GPUS[@]}"; do
        patiently is_free "$host" || note not_free "$host" &
        probes+=($!)
    done
    wait "${probes[@]}"
    patiently has_no_helpers || :
    note settled
}

check_history() { python3 /tmp/chaos/check.py "$LAB_DIR"; }

# run_seed SEED SCHEDULE
run_seed() {
    python3 "/tmp/chaos/$2" "$1" >/tmp/schedule
    # shellcheck disable=SC1091 # generated
    . /tmp/schedule
    settle
    check_history && return
    printf '\nThe schedule of seed %s:\n' "$1"
    cat /tmp/schedule
    peermon jobs --all || :
    tail -n 15 "$LAB_DIR"/*.log
    exit 1
}
