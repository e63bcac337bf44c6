# shellcheck shell=bash disable=SC2016,SC2317
# Two users' limited sweeps while things fail, built on job_commands.bash. Both submit on host 2.
JOBS=200
declare -A LIMITS=([ada]=3 [bob]=5)

eval "network_$(declare -f create_host)"
create_host() {
    network_create_host "$1"
    cat /proc/sys/kernel/random/uuid >"$LAB_DIR/$1/boot_id"
    on "$1" mount --bind "$LAB_DIR/$1/boot_id" /proc/sys/kernel/random/boot_id
}

reboot() {
    power_off "$1"
    echo "off node$1" >>/tmp/events
    ip link del "cable$1"
    rm -f "$LAB_DIR/$1"/{ready,nsenter,sshd}
    create_host "$1"
    start_sshd "$1"
    start_daemon "$1"
}

has_started() { [ "$(grep -c "^start $1 " /tmp/events)" -ge "$2" ]; }
await_starts() { eventually has_started ada "$1" && eventually has_started bob "$1"; }

# Prints each user's most jobs at once, and the numbers of starts and of different jobs that started.
summarise_events() {
    awk '$1 == "start" { hosts[$2, $3] = $4; starts[$2]++; jobs[$2] += !seen[$2, $3]++; if (++running[$2] > most[$2]) most[$2] = running[$2] }
        $1 == "end" && ($2, $3) in hosts { running[$2]--; delete hosts[$2, $3] }
        $1 == "off" { for (job in hosts) if (hosts[job] == $2) { split(job, parts, SUBSEP); running[parts[1]]--; delete hosts[job] } }
        END { for (user in most) print user, most[user], starts[user], jobs[user] }' /tmp/events | sort | xargs
}

limited_sweeps_survive_faults() {
    local user count
    start_group 0 0
    install -m 666 /dev/null /tmp/events
    # The jobs wait for the file `go`, so that the faults below meet full queues.
    printf '%s\n' '#!/bin/sh' 'echo "start $1 $2 $(hostname)" >>/tmp/events' 'until [ -e /tmp/go ]; do sleep 0.2; done' \
        'sleep 0.5' 'echo "end $1 $2" >>/tmp/events' | install /dev/stdin /tmp/job
    for user in ada bob; do
        seq $JOBS | login $user 2 xargs -n 1 peermon run --detach --name fit --max-running "${LIMITS[$user]}" -- /tmp/job $user >/dev/null
    done
    touch /tmp/go

    await_starts 20
    pkill -KILL -f 'peermon hold runner'
    for user in ada bob; do $user 2 jobs >/dev/null; done
    await_starts 45
    restart_daemon 2
    await_starts 70
    restart_daemon 4
    await_starts 95
    reboot 3
    await_starts 120
    reboot 2
    for user in ada bob; do eventually $user 2 jobs >/dev/null; done
    for count in 150 175 $JOBS; do await_starts "$count"; done

    same "$(summarise_events)" "ada ${LIMITS[ada]} $JOBS $JOBS bob ${LIMITS[bob]} $JOBS $JOBS"
    # Only the jobs that ran on host 3 at its reboot have no result.
    has_results() { [ "$($1 2 jobs fit --state 'done' | grep -c ' done ')" -ge $((JOBS - LIMITS[$1])) ]; }
    for user in ada bob; do eventually has_results $user; done
}
