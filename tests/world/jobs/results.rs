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
fn ranks_outlast_full_log_disk() {
    check(
        r#"
start_ada_network 0 0
mkdir small && on 2 mount -t tmpfs -o size=64k,uid=2000 tmpfs "$PWD/small"
id=$(submit -n 2 --retries 1 --log small/log -- sh -c 'seq 100000; exec ./job')
eventually has_ranks $id
touch finish
exits 125 'failed: the log is incomplete: No space left' on 2 peermon wait --timeout 50 $id
same "$(job_field 2 $id exit_code)" 0
eventually has_no 'hold runner'
same "$(job_count)" 1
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

/// Starts the job `$id` on node3, whose name does not resolve. Then host 2's daemon has not heard of node3 for an hour.
const FORGOTTEN_HOST: &str = r#"
start_ada_network 0 0
echo '127.0.0.1 localhost' >$LAB_DIR/2/hosts
echo 'hosts: files' >/tmp/nsswitch.conf
on 2 mount --bind /tmp/nsswitch.conf /etc/nsswitch.conf
printf "[ssh]\nnames = ['node*']\n" >$ADA/.config/peermon/peermon.toml
echo "node3 $(host_key 3)" >$ADA/.ssh/known_hosts
id=$(submit --exclude node4 --log log -- ./job)
eventually has_started $id
eventually has_no 'hold launch|^ssh'

for host in 1 2 3 4; do stop_daemon $host; done
cc -shared -fPIC -o /tmp/shifted_clock.so /tmp/shifted_clock.c -ldl
LD_PRELOAD=/tmp/shifted_clock.so SUSPEND_MARKER=/tmp/hours start_daemon 2
eventually on 2 peermon jobs --all
echo >/tmp/hours
"#;

#[track_caller]
fn check_with_forgotten_host(script: &str) {
    let source = include_str!("../../support/shifted_clock.c");
    check(&format!("cat >/tmp/shifted_clock.c <<'END'\n{source}END\n{FORGOTTEN_HOST}{script}"));
}

#[test]
fn nameless_host_is_asked_by_address() {
    check_with_forgotten_host(
        r#"
same "$(job_field 2 $id state) $(job_field 2 $id reason)" 'running None'
exits 0 '' on 2 peermon logs $id >output
same "$(<output) $(<$LAB_DIR/stderr.log)" 'started '
exits 0 'cancelled 1 job' on 2 peermon cancel $id
has_state 2 $id cancelled
"#,
    );
}

#[test]
fn job_of_absent_nameless_host_is_lost() {
    check_with_forgotten_host(
        r#"
power_off 3
has_state 2 $id lost

add_address 4 eth4 $NET.3
start_sshd 4 -o ListenAddress=$NET.3
on 2 ip neighbour flush all
eventually on 2 ssh-keyscan $NET.3
has_state 2 $id lost

# The same if both hosts have one key.
echo "node3 $(host_key 4)" >$ADA/.ssh/known_hosts
has_state 2 $id lost
"#,
    );
}
