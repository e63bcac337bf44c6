//! A detached job's result and log while its host cannot write them.

use super::detached::run;

#[test]
fn result_survives_full_home() {
    run(r#"
PRIVATE_HOMES=3
start_ada_network 1
on 3 as_ada mkdir -p $RECORDS
on 3 mount -t tmpfs -o size=256k,uid=2000 tmpfs $RECORDS
fill() { on 3 sh -c "cat /dev/zero >$RECORDS/filler" 2>/dev/null || true; }
id=$(submit --gpu 1 --log $RECORDS/log -- sh -c './job; seq 9999; exit 3')
eventually on 3 test -e $RECORDS/$id
fill
touch finish
available
[[ $(job_field 2 $id state) == @(running|failed) ]]
on 3 rm $RECORDS/filler
ends_with 3 $id
job_field 2 $id reason | grep -q 'the log is incomplete: No space left'
eventually has_no ' hold '
on 3 grep -q '"exit_code": 3' $RECORDS/$id/end.json
on 3 grep -q '^peermon: the log is incomplete here: No space left' $RECORDS/log

# Here not even the record can be created.
fill
id=$(submit --gpu 1 -- ./job 4)
eventually grep -qs "cannot record the job's end" peermon-$id.out
available
[[ $(job_field 2 $id state) == @(running|failed) ]]
on 3 rm $RECORDS/filler
eventually on 3 grep -qs '"exit_code": 4' $RECORDS/$id/end.json
ends_with 4 $id
"#);
}

#[test]
fn result_survives_unwritable_home() {
    run(r#"
start_ada_network 1
id=$(submit --gpu 1 -- ./job 3)
eventually has_started $id
eventually has_no 'hold launch'
chmod 500 $RECORDS/$id
touch finish
available
chmod 700 $RECORDS/$id
eventually has_no ' hold '
ends_with 3 $id
"#);
}

#[test]
fn job_with_unreadable_record_is_not_lost() {
    run(r#"
PRIVATE_HOMES=3
start_ada_network 1
id=$(submit --gpu 1 -- ./job 3)
eventually has_started $id
eventually on 3 test -e $RECORDS/$id/start.json
on 3 chmod 0 $RECORDS/$id
touch finish
eventually has_state 2 $id failed
on 3 chmod 700 $RECORDS/$id
ends_with 3 $id
"#);
}

/// NFS sends output to the server, and reports a full quota, only when the log is synced.
#[test]
fn failed_log_sync_is_reported() {
    if crate::skip::unless_installed(&["/usr/bin/strace"]) {
        return;
    }
    run(r#"
start_ada_network 0 0
# check OWNER OPTION...
check() {
    rm -f finish trace
    id=$(submit "${@:2}" -- sh -c 'until [ -e finish ]; do echo step; sleep 0.1; done')
    eventually grep -qs step peermon-$id.out
    strace -f -o trace -P "$PWD/peermon-$id.out" -e trace=fdatasync -e inject=fdatasync:error=EDQUOT -p $(pids_of "$1") &
    eventually grep -qs EDQUOT trace
    kill $!
    touch finish
    ends_with 125 $id
    job_field 2 $id reason | grep -q 'the log is incomplete: .*uota exceeded'
    eventually has_no ' hold '
}
check 'hold supervise$'
check 'hold launch' -n 2
"#);
}
