# shellcheck shell=bash disable=SC2016 # the jobs' shells expand the variables
# Extends detached.bash. Each function after the helpers is one test.

pm() { on 2 peermon "$@"; }
has_records() { [ "$(find "$RECORDS" -name job.json | wc -l)" = "$1" ]; }
has_runs() { [ "$(cat runs.* 2>/dev/null | wc -l)" = "$1" ]; }
host_of() { sed s/node// "runs.$1"; }
await_runner_exit() { eventually has_no 'hold runner'; }

# prepare ANSWER [OPTION]: answers on a terminal, and saves the screen.
prepare() { echo "$1" | on 2 script -qec "peermon ssh-config prepare ${2-}" /dev/null >screen; }

failed_job_moves_between_separate_homes() {
    local id
    PRIVATE_HOMES='3 4' start_ada_network 1 1
    id=$(submit --retries 5 --export minimal --gpu 1 -- \
        sh -c 'hostname >>hosts; echo "attempt $PEERMON_JOB_ATTEMPT"; [ $PEERMON_JOB_ATTEMPT = 3 ]')
    eventually has_records 3
    await_runner_exit
    same "$(uniq hosts | wc -l)" 3
    exits 0 'attempt 3 of 6' pm wait "$id"
    same "$(pm logs "$id" | xargs)" 'attempt 1 attempt 2 attempt 3'
    same "$(<"peermon-$id.out")" 'attempt 1'
    exits 0 'no selected job' pm rerun --failed
}

commands_follow_the_attempts() {
    local id
    start_ada_network 1
    id=$(submit --retries 2 --name fit -- sh -c 'echo $PEERMON_JOB_ATTEMPT; exit $PEERMON_JOB_ATTEMPT')
    exits 3 'attempt 3 of 3' pm wait fit &
    same "$(pm logs -f "$id" | xargs)" '1 2 3'
    wait $!
    same "$(pm logs fit)" 3

    # A rerun repeats the last attempt, and has all its retries again.
    ends_with 3 "$(pm rerun "$id")"
    has_records 6

    id=$(submit --retries 5 -- sh -c '[ $PEERMON_JOB_ATTEMPT != 1 ] && exec ./job')
    eventually has_runs 1
    exits 0 'cancelled 1 job' pm cancel "$id"
    ends_with 143 "$id"
    await_runner_exit
    has_records 8
}

intended_ends_are_final() {
    local id runner
    start_ada_network 1
    id=$(submit --retries 1 --gpu 1 --name fit -- ./job 1)
    eventually has_started "$id"
    ends_with 124 "$(submit --retries 1 --time 1s -- sleep 100)"
    ends_with 125 "$(submit --retries 1 --gpu 1 --wait 1 -- true)"

    # A new child of the runner briefly has the same command line.
    runner=$(pid_of 'hold runner')

    # The user cancels between two attempts.
    kill -STOP "$runner"
    touch finish
    eventually test -e "$RECORDS/$id/end.json"
    pm jobs >list
    grep -q 'retry pending' list
    test ! -e "$RECORDS/$id/shown"
    exits 124 'not been retried yet' pm wait --all --timeout 0
    exits 0 'cancelled 1 job' pm cancel --all
    kill -CONT "$runner"
    await_runner_exit
    has_records 3
}

impossible_retries_are_refused() {
    start_ada_network 1
    exits 125 --detach pm run --retries 1 -- true
    exits 125 'from 0 to 100' submit --retries -1 -- true
    exits 125 'may wait' submit --retries 1 --no-wait -- true
    rm "$ADA/.ssh/id_ed25519"
    exits 125 'needs unattended logins' submit --retries 1 -- true
    printf '[ssh]\nkeep_environment = false\n' >"$ADA/.config/peermon/peermon.toml"
    exits 125 keep_environment submit --retries 1 -- true
    has_records 0
}

silent_host_delays_the_retry() {
    local id host
    start_ada_network 1 1
    id=$(submit --retries 1 --gpu 1 -- ./job)
    eventually has_started "$id"
    host=$(host_of "$id")
    ip link set "cable$host" nomaster
    eventually has_hosts 1
    exits 124 'has not ended' pm wait --timeout 8 "$id"
    has_records 1

    reboot "$host"
    eventually has_runs 2
    same "$(sort runs.* | xargs)" 'node3 node4'
    touch finish
    exits 0 'has rebooted' pm wait "$id"
}

surviving_process_delays_the_retry() {
    local id
    start_ada_network 1 1
    id=$(submit --retries 1 --gpu 1 -- sh -c 'setsid ./job & wait')
    eventually has_started "$id"
    eventually pids_of 'hold standby'
    # The login's process also matches the pattern, and exits by itself.
    eventually has_no 'peermon hold supervise-detached'
    pids_of 'peermon hold (supervise|watch|standby)' >helpers
    xargs kill -STOP <helpers
    xargs kill -KILL <helpers
    eventually test -e "$RECORDS/$id/end.json"
    exits 124 'not been retried yet' pm wait --timeout 10 "$id"
    has_records 1

    touch finish
    ends_with 0 "$id"
    has_runs 2
}

failed_attempt_leaves_no_process() {
    local id
    start_ada_network 1 1
    id=$(submit --retries 1 --gpu 1 -- sh -c 'setsid ./job >/dev/null 2>&1 & until [ -s runs.$PEERMON_JOB_ID ]; do sleep 0.1; done; false')
    ends_with 1 "$id"
    has_runs 2

    # The last attempt keeps its helper, like a job without retries.
    test ! -e "/proc/$(<"pid.$id")"
    pids_of '^/bin/sh ./job'
}

crontab_line_resumes_retries() {
    local id
    start_ada_network 1
    prepare n
    grep -q @reboot screen
    grep -q "Only 'peermon run --detach' needs" screen
    prepare y --yes
    echo y | pm ssh-config prepare
    test ! -e "$ADA/crontab"

    printf '@daily backup' | install -o ada -m 200 /dev/stdin "$ADA/crontab"
    prepare y
    grep -q 'cannot read your crontab' screen
    chmod 600 "$ADA/crontab"
    prepare y
    prepare y
    same "$(cut -d' ' -f1 "$ADA/crontab" | xargs)" '@daily @reboot'

    id=$(submit --retries 1 --name fit -- ./job 1)
    eventually has_started "$id"
    reboot 2
    touch finish
    eventually test -e "$RECORDS/$id/end.json"
    eventually has_hosts 1
    on 2 as_ada sh -c "$(sed -n 's/^@reboot sleep 60; //p' "$ADA/crontab")"
    eventually has_runs 2
    test ! -e "$RECORDS/$id/shown"
}

crontab_line_follows_the_program() {
    local line program
    start_ada_network 1
    # shellcheck disable=SC2088 # cron's shell expands it
    for program in peermon '~/bin/peermon' '/home/$LOGNAME/bin/peermon' /mnt/peermon; do
        line="@reboot $program jobs"
        echo "$line" | install -o ada -m 600 /dev/stdin "$ADA/crontab"
        prepare y
        same "$(<"$ADA/crontab")" "$line"
    done

    for program in /gone/peermon "'/home of ada/peermon'"; do
        printf '%s\n' '# mine' "@reboot backup; $program jobs --json >/dev/null" '@daily /gone/peermon jobs' >"$ADA/crontab"
        prepare y
        grep -q 'whose program is gone' screen
        same "$(paste -sd'|' "$ADA/crontab")" '# mine|@reboot backup; /mnt/peermon jobs --json >/dev/null|@daily /gone/peermon jobs'
    done
}

long_queue_gets_one_hint() {
    start_ada_network 1
    for _ in {1..25}; do submit --gpu 1 -- ./job; done 2>errors
    same "$(grep -c crontab errors)" 1
}

log_by_id_ignores_other_jobs() {
    local id
    start_ada_network 1
    id=$(submit --gpu 1 -- ./job)
    eventually test -s "peermon-$id.out"
    for _ in {1..40}; do submit --gpu 1 -- ./job; done
    same "$(on 2 as_ada strace -fy -o calls -e getdents64 /mnt/peermon logs "$id")" started
    exits 1 '' grep "$RECORDS" calls
}

# Kills the submitting process at each call that makes a file durable or visible. Every round reruns the previous one's rerun.
interrupted_rerun_is_harmless() {
    local call count id
    start_ada_network 1
    # The runner stays, and so is not traced.
    submit --gpu 1 -- ./job
    submit --gpu 1 -- ./job
    ends_with 1 "$(submit --name fit -- false)"

    for call in fsync /^rename; do
        for ((count = 1; ; count++)); do
            id=$(on 2 as_ada strace -f -o calls -e "trace=$call" -e "inject=$call:signal=KILL:when=$count" \
                /mnt/peermon rerun fit) || pm rerun fit
            exits 1 'failed with exit code 1' pm wait --timeout 50 fit
            [ -z "$id" ] || break
        done
        ((count > 2))
    done
}
