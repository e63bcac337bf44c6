//! Which processes end with a job, and what the user is told.

use super::lab::{run, run_on_network};

#[test]
fn stopping_a_job_ends_all_descendant_processes() {
    run(r#"
start_lab 1
job='(env -i setsid sh -c "trap \"\" TERM; echo \$\$ >child; exec sleep 300" >/dev/null 2>&1 &); sleep 300'
for hosts in '' '-n 1'; do
    rm -f child
    peermon run $hosts --gpu 1 --grace 1 -- sh -c "$job" 2>errors &
    eventually test -s child
    kill $!
    exits 143 '' wait $!
    ended "$(<child)"
    same "$(<errors)" 'peermon run: received SIGTERM; stopping the job on node3'
    available
done
exits 137 'killed by signal 9 (SIGKILL) on node3' peermon run -- sh -c 'kill -KILL $$'
"#);
}

#[test]
fn failed_job_kills_only_children_holding_output_pipes() {
    run(r#"
start_lab 1
exits 3 'ending sleep' timeout 60 peermon run --gpu 1 -- \
    sh -c 'sleep 300 & echo $! >writer; nohup sleep 300 >log 2>&1 & echo $! >background
        until [ "$(pgrep -cx -P $$ sleep)" = 2 ]; do sleep 0.1; done; exit 3'
ended "$(<writer)"
exits 1 '' ended "$(<background)"
kill "$(<background)"
available
same "$(peermon run -- sh -c '(sleep 2; echo late) & exit 0')" late
# A tee that only waits for a slow reader delivers the last lines.
{ peermon run -- bash -c 'exec > >(tee copy); head -c 9M /dev/zero; echo last; exit 1' || true; } |
    python3 -c 'import sys, time
for part in range(18): sys.stdin.buffer.read(1 << 19); time.sleep(1.3 * (part > 8))
print(sys.stdin.buffer.read().decode(), end="")' >output
same "$(<output)" last
"#);
}

#[test]
fn daemon_started_inside_job_outlives_the_job() {
    run(r#"
start_lab 1
mkdir /tmp/private
peermon run --gpu 1 -- sh -c 'XDG_CONFIG_HOME=/tmp/private peermon daemon --user --detach --no-tcp --port 2100 --client-port 50 \
    --advertise 127.0.0.50 && touch started && sleep 300' &
eventually test -e started
kill $!
exits 143 '' wait $!
available
peermon query --status -p 50 >/dev/null
"#);
}

#[test]
fn job_inherits_ignored_sigint_from_caller() {
    run(r#"
start_lab 0
(trap '' INT; exec peermon run -- sh -c 'touch started; until [ -e finish ]; do sleep 0.1; done') &
eventually test -e started
kill -INT $!
sleep 1
touch finish
wait $!
"#);
}

#[test]
fn cancelled_job_never_starts() {
    run(r#"
start_lab 1
# The daemon hangs after the grant, so the supervisor cannot take it over.
echo 'kill -STOP $(cat /tmp/lab/3/pid); touch /tmp/logged-in' >~/.bashrc
peermon run --gpu 1 -- touch started &
eventually test -e /tmp/logged-in
rm ~/.bashrc
sleep 1
kill $!
exits 143 '' wait $!
kill -CONT "$(</tmp/lab/3/pid)"
available
test ! -e started
"#);
}

#[test]
fn signal_ends_run_command_despite_blocked_output() {
    run(r#"
start_lab 0
mkfifo pipe
exec 9<>pipe
for errors in log pipe; do
    rm -f pid
    peermon run -- sh -c 'echo $$ >pid; yes >&2 & exec yes' >pipe 2>$errors &
    eventually test -s pid
    sleep 1
    kill $!
    eventually ended $!
    exits 143 '' wait $!
    eventually ended "$(<pid)"
done
"#);
}

#[test]
fn run_warns_if_host_dies_and_exits_on_reboot() {
    run_on_network(
        r#"
start_network 0
peermon run -- sh -c 'echo started; exec sleep 300' >output 2>errors &
job=$!
# Only output shows that the caller knows of the start.
eventually test -s output
# The job's connection stays silent, so only gossip can reveal the reboot.
on 3 nft 'add table inet lab; add chain inet lab in { type filter hook input priority 0; }; add rule inet lab in tcp dport 22 drop'
on 3 nft 'add chain inet lab out { type filter hook output priority 0; }; add rule inet lab out tcp sport 22 drop'
stop_daemon 3 KILL
eventually grep -q 'node3 is down or cut off' errors
exits 1 '' ended $job
sleep 3
echo '1.00 0.00' >/tmp/lab/3/uptime
start_daemon 3
exits 255 '' wait $job
grep -q 'node3 has rebooted' errors
"#,
    );
}
