# shellcheck shell=bash disable=SC2154 # expect sets $output
# Jobs for the scenarios. They are observed on the file server, because a login or `peermon jobs` could resume a stalled one.

# add_job_script USER: adds ./job, which notes each start and runs until `release_jobs`. Its argument is its exit status.
add_job_script() {
    on fs "install -o $1 /dev/stdin /export/home/$1/job" <<END
#!/bin/sh
echo started
uname -n >>runs.\$PEERMON_JOB_ID
until [ -e /tmp/released.$1 ]; do sleep 2; done
echo finished
exit \${1:-0}
END
}

release_jobs() { on_hosts "touch /tmp/released.$1"; }
block_jobs() { on_hosts "rm /tmp/released.$1"; }

# has_started USER ID
has_started() { on fs "test -s /export/home/$1/runs.$2"; }

# ends_as USER ID STATE: waits for the job's end in its record.
ends_as() {
    local record=/export/home/$1/.local/state/peermon/jobs/$2/end.json
    eventually on fs "test -e $record"
    expect 0 on fs "cat $record"
    printed "\"state\": ?\"$3\""
}

# ran_once USER COUNT: that many jobs have started, each once.
ran_once() {
    expect 0 on fs "cd /export/home/$1; echo \$(ls runs.* | wc -l) jobs, \$(cat runs.* | wc -l) starts"
    printed "^$2 jobs, $2 starts$"
}

# wait_for_logout USER HOST: until logind has closed all of the user's sessions.
wait_for_logout() {
    eventually on "$2" "! loginctl show-user -p State $1 | grep -E '=(active|online)'"
}

# submit_sweep USER: submits six jobs on gpu1, of which the last fails, and waits until two have started.
submit_sweep() {
    # shellcheck disable=SC2016 # The guest expands it.
    as "$1" gpu1 'for seed in {1..6}; do peermon run --detach --gpu 1 --name seed$seed -- ./job $((seed == 6 ? 3 : 0)); done'
    eventually on fs "[ \$(cat /export/home/$1/runs.* | wc -l) = 2 ]"
}

wait_for_sweep() {
    eventually on fs "[ \$(ls /export/home/$1/.local/state/peermon/jobs/*/end.json | wc -l) = 6 ]"
}

# review_sweep USER: the next morning's commands, on the host that did not submit the sweep.
review_sweep() {
    ran_once "$1" 6
    expect 0 as "$1" gpu2 'peermon jobs'
    [ "$(grep -cw 'done' <<<"$output")" = 5 ] || fail "five jobs should be done"
    printed 'seed6.* failed|failed .*seed6'
    expect 0 as "$1" gpu2 "peermon logs -n 1 'seed*' --failed"
    printed finished
}

# rerun_failure USER COUNT: the job fails again, and is the user's job number COUNT.
rerun_failure() {
    expect 3 as "$1" gpu2 "peermon rerun 'seed*' --failed; peermon wait 'seed*'"
    ran_once "$1" "$2"
}

# finish_walk_through BOB CAROL: Bob adds a job on gpu2 to Carol's sweep. They log out, and return when all jobs have ended.
finish_walk_through() {
    local bert
    step "a second user"
    as "$1" gpu2 'peermon ssh-config prepare'
    bert=$(as "$1" gpu2 'peermon run --detach --gpu 1 --time 8h --name bert -- ./job')
    eventually as "$1" gpu2 "[ \$(peermon jobs --all | grep -cE '$2.* (running|waiting)') = 6 ]"
    ran_once "$2" 2

    step "the night"
    wait_for_logout "$1" gpu2
    wait_for_logout "$2" gpu1
    release_jobs "$1"
    release_jobs "$2"
    ends_as "$1" "$bert" 'done'
    wait_for_sweep "$2"
    # Bob's job was submitted last, but has overtaken the sweep.
    on fs "ls -t /export/home/{$1,$2}/runs.* | sed -n 1p | grep /$2/"

    step "the next morning"
    review_sweep "$2"
    rerun_failure "$2" 7
    expect 0 as "$1" gpu1 'peermon wait bert; peermon logs bert; script -qec "peermon run --gpu 1 -t -- tty" /dev/null'
    printed finished
    printed /dev/pts
}
