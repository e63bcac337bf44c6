//! What `cancel`, `jobs` and `wait` report about detached jobs during partitions, on full disks and on cloned hosts.

use super::lab::run_on_network;

#[track_caller]
fn run(script: &str) {
    run_on_network(&format!("{}\n{HELPERS}\n{script}", include_str!("detached.bash")));
}

const HELPERS: &str = r#"
cut_off() { ip link set "cable$1" down; }
reconnect() { ip link set "cable$1" up; }

# start_job VARIABLE [OPTION...]
start_job() {
    local -n variable=$1
    variable=$(submit --gpu 1 "${@:2}" -- ./job)
    eventually has_started "$variable"
}

# cancel_on_full_disk MOUNT_OPTIONS FILL_FUNCTION: the disk fills up again after each command.
cancel_on_full_disk() {
    # Before the hosts exist, so that all of them see it.
    eval "real_$(declare -f start_network)"
    local options=$1
    start_network() {
        as_ada mkdir -p $RECORDS
        mount -t tmpfs -o "$options,uid=2000" tmpfs $RECORDS
        real_start_network "$@"
    }
    start_ada_network 2
    start_job first
    start_job second
    waiting=($(for _ in 1 2 3; do submit --gpu 1 -- ./job; done))
    $2
    exits 0 'cancelled 1 job' on 2 peermon cancel ${waiting[0]}
    $2
    exits 0 'cancelled 1 job' on 2 peermon cancel $first
    $2
    exits 0 'cancelled 3 jobs' on 2 peermon cancel --all
    $2
    all_ended pid.$first pid.$second
    are_cancelled() { for id in $first $second ${waiting[@]}; do has_state 2 $id cancelled || return 1; done; }
    eventually are_cancelled
    ends_with 143 $first
    ends_with 143 ${waiting[0]}
    rm $RECORDS/filler*
    eventually has_no ' hold '
    are_cancelled
    same "$(cat runs.* | wc -l)" 2
}
"#;

#[test]
fn cancellation_outlasts_partition() {
    run(r#"
PRIVATE_HOMES=3 start_ada_network 1
start_job id -o ConnectTimeout=1
cut_off 3
restart_daemon 2
eventually on 2 peermon jobs
has_state 2 $id running
exits 7 'when node3 answers' on 2 peermon cancel $id
[[ $(job_field 2 $id reason) == 'cancellation pending'* ]]
has_one_retrying_process() { [ "$(pids_of 'hold cancel' | wc -l)" = 1 ]; }
eventually has_one_retrying_process
reconnect 3
eventually all_ended pid.$id
eventually has_no 'hold cancel'
has_state 2 $id cancelled
"#);
}

#[test]
fn dismissed_job_reappears_with_its_host() {
    run(r#"
PRIVATE_HOMES=3 start_ada_network 1
start_job id -o ConnectTimeout=1
cut_off 3
exits 0 "dismissed job $id" on 2 peermon cancel --force $id
has_state 2 $id lost
ends_with 255 $id
has_no 'hold cancel'
reconnect 3
eventually has_state 2 $id cancelled
all_ended pid.$id
"#);
}

#[test]
fn refused_cancellation_uses_shared_home() {
    run(r#"
start_ada_network 1
log_in_for_each_job
start_job id
mv $ADA/.ssh/id_ed25519{,.removed}
exits 7 'cannot cancel' on 2 peermon cancel $id
has_no 'hold cancel'
eventually all_ended pid.$id
ends_with 143 $id
"#);
}

#[test]
fn cancel_needs_no_blocks() {
    run(r#"
fill() { cat /dev/zero >>$RECORDS/filler 2>/dev/null || true; }
cancel_on_full_disk size=1m fill
"#);
}

#[test]
fn cancel_needs_no_inodes() {
    run(r#"
fill() { while mktemp $RECORDS/fillerXXXXXX &>/dev/null; do :; done; }
cancel_on_full_disk nr_inodes=64 fill
"#);
}

#[test]
fn clone_is_not_taken_for_a_reboot() {
    run(r#"
eval "ada_$(declare -f create_host)"
create_host() { ada_create_host "$1" && on "$1" hostname clone; }
start_ada_network 1
start_job id
has_state 2 $id running
stop_daemon 2
has_state 2 $id running
test ! -e $RECORDS/$id/end.json
start_daemon 2
eventually has_hosts 1
exits 0 'cancelled 1 job' on 2 peermon cancel $id
all_ended pid.$id
"#);
}

#[test]
fn clones_run_waiting_jobs_once() {
    run(r#"
eval "ada_$(declare -f create_host)"
create_host() { ada_create_host "$1" && on "$1" hostname clone; }
start_ada_network 1
start_job id
ids=$(for _ in 1 2 3; do submit --gpu 1 -- ./job; done)
for waiting in $ids; do eventually pids_of "hold launch $waiting"; done
for host in 1 2 3 1 2; do has_state $host ${ids##*$'\n'} waiting; done
touch finish
on 1 peermon wait --timeout 100 $id $ids
ran_once $id $ids
eventually has_no 'hold (runner|launch)'
eventually all_gpus state free
"#);
}

#[test]
fn job_that_just_started_is_not_reported_cancelled() {
    run(r#"
start_ada_network 1
first=$(submit --gpu 1 -- ./job)
eventually has_started $first
on 2 peermon run --gpu 1 --name late -- sh -c 'touch started; sleep 600' 2>late.log </dev/null &
eventually grep -qs 'queue position' late.log
# The command reads the records after it has fetched the list, and stops there.
on 2 as_ada strace -qq -o trace -P $RECORDS -e trace=getdents64 -e inject=getdents64:signal=STOP:when=1 \
    /mnt/peermon cancel late 2>cancel.log &
canceller=$!
eventually grep -qs 'stopped by SIGSTOP' trace
touch finish
eventually test -e started
kill -CONT $(pids_of '^/mnt/peermon cancel')
exits 1 '' wait $canceller
grep -q 'just started' cancel.log
eventually on 2 peermon cancel late
eventually all_gpus state free
"#);
}

#[test]
fn job_that_is_logging_in_is_not_reported_ended() {
    run(r#"
start_ada_network 0 1
first=$(submit --gpu 1 -- ./job)
eventually has_started $first
echo '[ $(hostname) != node4 ] || { touch /tmp/logging-in; until [ -e /tmp/proceed ]; do sleep 0.1; done; }' >$ADA/.ssh/rc
on 3 peermon run --gpu 1 --name late -- sh -c 'touch started; sleep 600' 2>late.log </dev/null &
eventually grep -qs 'queue position' late.log
on 2 as_ada strace -qq -o trace -P $RECORDS -e trace=getdents64 -e inject=getdents64:signal=STOP:when=1 \
    /mnt/peermon cancel late 2>cancel.log &
canceller=$!
eventually grep -qs 'stopped by SIGSTOP' trace
touch finish
eventually test -e /tmp/logging-in
kill -CONT $(pids_of '^/mnt/peermon cancel')
exits 1 '' wait $canceller
grep -q 'on node3.*just started' cancel.log
touch /tmp/proceed
eventually test -e started
eventually on 2 peermon cancel late
eventually all_gpus state free
"#);
}
