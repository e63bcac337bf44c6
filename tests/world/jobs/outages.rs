//! Failures of ssh, the network and the daemons before a job has started.

use super::lab::{run, run_on_network};

/// `sweep_during COMMAND...` runs the command while GPU jobs start and wait, and checks that each job ran exactly once.
const SWEEP_SCRIPT: &str = r#"
sweep_during() {
    : >runs
    parallel --will-cite -j8 peermon run --gpu 1 -- ./train 0.2 --seed {} ::: {1..16} 2>/tmp/lab/sweep.log &
    local sweep=$!
    eventually test -s runs
    "$@"
    wait $sweep
    same "$(cut -d' ' -f4 runs | sort -n)" "$(seq 16)"
    same "$(<collisions)" ''
}
"#;

#[test]
fn job_batch_survives_sshd_outage() {
    sweep_during_sshd_outage("echo 'ControlMaster no' >>~/.ssh/config");
}

#[test]
fn reused_connections_survive_sshd_outage() {
    sweep_during_sshd_outage("");
}

#[track_caller]
fn sweep_during_sshd_outage(setup: &str) {
    run(&format!(
        "start_lab 1 1{SWEEP_SCRIPT}{setup}{}",
        r#"
has_no_connection() { [ -z "$(ss -Htn state established 'sport = 22')" ]; }
outage() {
    stop_sshd 3
    stop_sshd 4
    # An open connection outlasts its listener, and carries jobs until it is idle.
    eventually has_no_connection
    peermon run -- touch plain 2>plain.log &
    peermon run -n 2 -- sh -c 'touch rank$PEERMON_RANK' &
    peermon workers -n 1 --nice 0 -- sh -c 'touch worker; sleep 300' &
    exits 125 'ssh connections' peermon run --no-wait -- true
    exits 125 'timed out after 2s' peermon run --wait 2 -- true
    sleep 8
    start_sshd 3
    start_sshd 4
}
sweep_during outage
for file in plain rank0 rank1 worker; do eventually test -e $file; done
grep -q 'waiting: .*ssh connections' plain.log
"#
    ));
}

#[test]
fn ranks_and_workers_avoid_dead_reused_connection() {
    run_on_network(
        r#"
start_network 1 1 1
same "$(peermon run -n 3 -- hostname | wc -l)" 3
pgrep -f '^ssh: ' >/dev/null
stop_sshd 5
# The master on this host learns only later that its connection has ended.
ip link set cable5 nomaster
pkill -KILL --ns "$(</tmp/lab/5/holder)" --nslist net sshd || :
ip link set cable5 master eth1
eventually has_hosts 3
exits 125 'node5 does not accept ssh' peermon run -n 3 --gpu 1 --wait 10 -- touch started
test ! -e started
same "$(peermon run -n 2 --gpu 1 --wait 30 -- hostname | sort)" $'node3: node3\nnode4: node4'
peermon workers -n 3 --nice 0 -- sh -c 'touch worker$HOST_NUMBER; sleep 300' &
for host in 3 4; do eventually test -e worker$host; done
test ! -e worker5
start_sshd 5
eventually test -e worker5
"#,
    );
}

#[test]
fn job_batch_survives_packet_loss() {
    run_on_network(&format!(
        "start_network 2{SWEEP_SCRIPT}{}",
        r#"
lose_packets() {
    on 3 nft 'add table inet lab; add chain inet lab in { type filter hook input priority 0; }'
    on 3 nft 'add rule inet lab in iifname eth3 numgen random mod 100 < 30 drop'
    sleep 20
    on 3 nft delete table inet lab
}
sweep_during lose_packets
"#
    ));
}

#[test]
fn job_batch_survives_hung_local_daemon() {
    run(&format!(
        "start_lab 2{SWEEP_SCRIPT}{}",
        r#"
hang() {
    kill -STOP "$(</tmp/lab/1/pid)"
    sleep 20
    kill -CONT "$(</tmp/lab/1/pid)"
}
sweep_during hang
"#
    ));
}

#[test]
fn job_is_requeued_if_remote_daemon_is_down() {
    run(r#"
start_lab 1
echo 'rm ~/.bashrc; kill -9 $(cat /tmp/lab/3/pid)' >~/.bashrc
peermon run --gpu 1 -- sh -c 'echo once >>runs' 2>errors &
job=$!
eventually grep -q 'cannot hold the reservation' errors
start_daemon 3
wait $job
same "$(<runs)" once
"#);
}

#[test]
fn dropped_login_is_retried_only_before_command_starts() {
    run(r#"
start_lab 1
echo 'rm ~/.bashrc; kill -9 $PPID; exit' >~/.bashrc
exits 0 'trying again' peermon run --gpu 1 -- sh -c 'echo once >>runs'
same "$(<runs)" once
exits 255 'closed before the job ended' peermon run --gpu 1 -- sh -c 'echo started >>runs; kill -9 $PPID'
same "$(<runs)" $'once\nstarted'
"#);
}

#[test]
fn job_keeps_its_queue_position_during_an_outage() {
    run(r#"
start_lab 1
peermon run --gpu 1 -- sh -c 'touch blocking; until [ -e finish ]; do sleep 0.1; done; echo blocker >>order' &
eventually test -e blocking
# Only the first waiter's logins fail.
printf '#!/bin/sh\n[ ! -e /tmp/broken ] || { echo "Connection timed out" >&2; exit 255; }\nexec ssh "$@"\n' >flaky
chmod +x flaky
touch /tmp/broken
PEERMON_SSH=$PWD/flaky peermon run --gpu 1 -- sh -c 'echo first >>order' 2>first.log &
eventually grep -q 'position 1' first.log
peermon run --gpu 1 -- sh -c 'touch second; until [ -e resume ]; do sleep 0.1; done; echo second >>order' 2>second.log &
eventually grep -q 'position 2' second.log
peermon run --gpu 1 -- sh -c 'echo third >>order' 2>third.log &
eventually grep -q 'position 3' third.log
touch finish
eventually test -e second
rm /tmp/broken
sleep 4
touch resume
wait
same "$(xargs <order)" 'blocker second first third'
"#);
}

#[test]
fn jobs_start_despite_sshd_connection_limits() {
    run(r#"
start_lab 0
SSHD=(/usr/sbin/sshd -o MaxStartups=2 -o MaxSessions=2)
start_sshd 3
burst() { parallel --will-cite -j8 peermon run "$@" -- sh -c "'sleep 0.5; echo {}'" ::: {1..8} 2>errors | sort -n; }
same "$(burst --no-probe)" "$(seq 8)"
share_connections 60
peermon run -- true
same "$(burst)" "$(seq 8)"
exits 1 '' grep 'Session open refused' errors
"#);
}

#[test]
fn refused_login_is_not_retried() {
    run(r#"
start_lab 0 0
printf 'Host node4\n    PubkeyAuthentication no\n' >>~/.ssh/config
peermon workers -n 2 --nice 0 -- sleep 300 2>errors &
eventually grep -q 'ssh to node4 failed' errors
sleep 5
same "$(grep -c 'Permission denied' errors)" 1
SSH_AUTH_SOCK=/tmp/gone exits 255 'agent is gone' peermon run --exclude node3 -- true
"#);
}

#[test]
fn job_fails_over_if_host_dies_during_login() {
    run_on_network(
        r#"
start_network 0 0
echo '[ -e /tmp/first ] || { echo $HOST_NUMBER >/tmp/first; sleep 300; }' >~/.bashrc
timeout 100 peermon run -- printenv HOST_NUMBER >host &
eventually test -s /tmp/first
power_off "$(</tmp/first)"
wait $!
[ "$(<host)" != "$(</tmp/first)" ]
"#,
    );
}

#[test]
fn gives_up_after_three_hosts_refuse_login() {
    run(r#"
start_lab 0 0 0 0 0 0 0
printf '%s\n' 'PubkeyAuthentication no' 'LogLevel QUIET' >>~/.ssh/config
for command in 'workers -n 2' 'run -n 2'; do
    exits 255 'ssh-config prepare' peermon $command -- true
    # One more login can be under way when the third fails.
    [ "$(grep -c 'ssh to .* failed' /tmp/lab/stderr.log)" -le 5 ]
done
"#);
}
