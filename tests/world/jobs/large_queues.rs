//! The work that commands do for a long queue, counted in system calls.

use super::lab::run_on_network;

#[track_caller]
fn run(script: &str) {
    run_on_network(&format!("{}\n{HELPERS}\n{script}", include_str!("detached.bash")));
}

const HELPERS: &str = r#"
# start_sweep COUNT: one job runs, and COUNT wait.
start_sweep() {
    start_ada_network 1
    running=$(submit --gpu 1 -- ./job)
    eventually has_started $running
    waiting=($(for _ in $(seq $1); do submit --gpu 1 -- ./job; done))
}

# traced STRACE_OPTIONS ARGUMENT...
traced() { on 2 as_ada strace -qq -y -o trace $1 /mnt/peermon "${@:2}"; }

has_cancelled() { [ "$(on 1 peermon jobs --json | grep -o '"state": *"cancelled"' | wc -l)" = $1 ]; }
"#;

#[test]
fn cancel_syncs_once_for_all_jobs() {
    run(r#"
start_sweep 20
# The runner would share the work.
kill -9 $(pids_of 'hold runner')
eventually has_no 'hold launch'
exits 0 'cancelled 21 jobs' traced '-e trace=fsync,linkat,unlink,unlinkat' cancel --all
[ "$(grep -c ^fsync trace)" -le 10 ]
# The running job comes first, and the last removal from the queue is synced.
grep -m1 -E "^linkat.*/(cancel|start.json)\"" trace | grep -q "$running/cancel"
grep -E 'queue/node2(>|/[a-z2-7]{8}")' trace | tail -1 | grep -q ^fsync
has_cancelled 21
ends_with 0 "$(submit --gpu 1 -- true)"
same "$(echo runs.*)" runs.$running
"#);
}

#[test]
fn interrupted_cancel_starts_no_job() {
    run(r#"
start_sweep 3
# A launch replaces its input once the runner has sent it the job.
has_received_job() { [ "/proc/$(pids_of "hold launch $1")/fd/0" -ef /dev/null ]; }
for id in ${waiting[@]}; do eventually has_received_job $id; done
runner=$(pid_of 'hold runner')
kill -STOP $runner
# The first link announces the cancellation.
exits 137 '' traced '-e trace=linkat -e inject=linkat:signal=KILL:when=2' cancel --all
touch finish
eventually has_no 'hold launch'
eventually all_gpus state free
reboot 2
eventually has_hosts 1
ends_with 0 "$(submit --gpu 1 -- true)"
has_cancelled 3
same "$(echo runs.*)" runs.$running
"#);
}

#[test]
fn submission_does_not_list_a_long_queue() {
    run(r#"
start_sweep 40
submit_traced() { traced '-e trace=getdents64' run --detach --gpu 1 -- ./job; }
submit_traced
exits 1 '' grep 'queue/node2>' trace
kill -9 $(pids_of 'hold runner')
eventually has_no 'hold (runner|launch)'
exits 0 'resumed 41 stalled jobs' submit_traced
grep -q 'queue/node2>' trace
"#);
}

#[test]
fn slow_file_server_clock_drops_no_submission() {
    run(r#"
start_sweep 1
kill -9 $(pids_of 'hold runner')
eventually has_no 'hold (runner|launch)'
# Two submissions that have no record yet, of which one is still being written.
cd $RECORDS/queue/node2
mv $RECORDS/$waiting $RECORDS/.pending
as_ada touch aaaaaaaa
touch -d '20 minutes ago' $waiting aaaaaaaa .
on 2 peermon jobs
ls $waiting aaaaaaaa
"#);
}
