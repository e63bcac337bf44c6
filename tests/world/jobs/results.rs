//! A job that was stopped or has lost output is no success, and the answers about a job concern that job.

use super::detached::run;

/// `stoppable` answers TERM with the status `$1`. `small` is a file system that `fill` fills.
const SETUP: &str = r#"
create_stoppable() {
    printf '#!/bin/sh\ntrap "exit $1" TERM\n./job &\nwait\n' >stoppable
    chmod +x stoppable
}
has_ranks() { [ "$(cat runs.$1 2>/dev/null | wc -l)" = 2 ]; }
mount_small_disk() { mkdir small && on 3 mount -t tmpfs -o size=64k,uid=2000 tmpfs "$PWD/small"; }
fill() { on 3 sh -c "cat /dev/zero >'$PWD/small/filler'" 2>/dev/null || true; }
job_count() { on 2 peermon jobs --json | grep -o '"id"' | wc -l; }
"#;

#[track_caller]
fn check(script: &str) {
    run(&format!("{SETUP}{script}"));
}

#[test]
fn lost_output_fails_job() {
    check(
        r#"
start_ada_network 0
mount_small_disk
id=$(submit --retries 1 --log small/log -- seq 100000)
exits 125 'failed: the log is incomplete: No space left' on 2 peermon wait --timeout 50 $id
has_state 2 $id failed
same "$(job_field 2 $id retry_pending)" False
eventually has_no 'hold runner'
same "$(job_count)" 1

on 3 mount -o remount,size=2m "$PWD/small"
ends_with 0 "$(on 2 peermon rerun $id)"
"#,
    );
}

#[test]
fn unwanted_or_complete_log_fails_nothing() {
    check(
        r#"
start_ada_network 0
mount_small_disk
ends_with 0 "$(submit --log /dev/null -- seq 100000)"

# The disk is full only while peermon reports that the output is held open.
id=$(submit --log small/log -- sh -c '(./job >/dev/null 2>&1; echo result) & until [ -e full ]; do sleep 0.1; done')
eventually has_started $id
fill
touch full
eventually test -e $RECORDS/notes/$id
on 3 rm "$PWD/small/filler"
touch finish
ends_with 0 $id
on 3 grep -qx result "$PWD/small/log"

rm finish
id=$(submit --log small/deleted -- sh -c './job; seq 100000')
eventually has_started $id
on 3 rm "$PWD/small/deleted"
touch finish
ends_with 0 $id
"#,
    );
}

#[test]
fn deleted_log_frees_full_disk() {
    check(
        r#"
start_ada_network 0
mount_small_disk
ends_with 0 "$(submit --log small/log -- sh -c 'rm small/log; seq 100000')"
eventually has_no 'hold supervise'
"#,
    );
}

#[test]
fn ranks_cancelled_without_record_are_cancelled() {
    check(
        r#"
PRIVATE_HOMES=3
start_ada_network 0 0
create_stoppable
for status in 0 1; do
    id=$(submit -n 2 --retries 1 -- ./stoppable $status)
    eventually has_ranks $id
    eventually has_state 3 $id running
    on 3 peermon cancel $id
    ends_with $((status ? status : 143)) $id
    has_state 2 $id cancelled
done
eventually has_no 'hold runner'
same "$(job_count)" 2
"#,
    );
}

#[test]
fn stopped_job_never_exits_with_zero() {
    check(
        r#"
start_ada_network 0 0
create_stoppable
# stop_with CODE COMMAND: COMMAND stops a foreground job, whose `run` must exit with CODE.
stop_with() {
    eventually has_no 'hold supervise'
    rm -f runs.*
    exits $1 '' on 2 peermon run -- ./stoppable 0 </dev/null &
    eventually compgen -G 'runs.*'
    eventually has_state 2 "$(echo runs.* | cut -d. -f2)" running
    eval "$2"
    wait $!
}
stop_with 0 'kill $(pid_of "peermon run -- ./stoppable")'
stop_with 143 'kill $(pid_of "hold supervise$")'
stop_with 143 'on 2 peermon cancel --all'

id=$(submit -n 2 -- ./stoppable 0)
eventually has_ranks $id
kill $(pids_of 'hold supervise$')
ends_with 143 $id
has_state 2 $id failed
"#,
    );
}

#[test]
fn reason_is_own_last_line() {
    check(
        r#"
start_ada_network 0 0
for hosts in 1 2; do
    ends_with 0 "$(submit --log shared -- echo earlier)"
    id=$(submit -n $hosts --log shared -- false)
    ends_with 1 $id
    same "$(job_field 2 $id last_line)" None
done

id=$(submit --log shared -- sh -c 'echo own; ./job 3 >/dev/null 2>&1')
eventually grep -qx own shared
ends_with 0 "$(submit --log shared -- echo later)"
touch finish
ends_with 3 $id
same "$(job_field 2 $id last_line)" own
"#,
    );
}

#[test]
fn older_file_is_not_the_log() {
    check(
        r#"
start_ada_network 0
mount_small_disk
echo unrelated >small/log
private=$(submit --log small/log -- echo private)
shared=$(submit --log log -- echo shared)
on 2 peermon wait $private $shared
same "$(on 2 peermon logs $private)" private

power_off 3
same "$(on 2 peermon logs $shared)" shared
exits 7 'cannot get the log from node3' on 2 peermon logs $private >output
same "$(<output)" ''
"#,
    );
}

#[test]
fn empty_shared_log_needs_no_login() {
    check(
        r#"
start_ada_network 0
mount_small_disk
silent=$(submit -- true)
private=$(submit --log 'small/%j' -- echo private)
on 2 peermon wait $silent $private
# What an earlier attempt to start the job on this host leaves.
touch -d '1 minute ago' small/$private
same "$(on 2 peermon logs $private)" private

on 2 env PEERMON_SSH=false peermon logs $silent >output
same "$(<output)" ''
"#,
    );
}
