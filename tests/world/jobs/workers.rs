//! `peermon workers`, with a network namespace for each host.

use super::lab::run_on_network;

/// `worker` records its own process id and that of a child in another session, which only KILL ends.
const SHELL_HELPERS: &str = r#"
cat >/mnt/stand-ins/worker <<'END'
#!/bin/sh
trap 'echo TERM >>steps.$HOST_NUMBER; exit' TERM
setsid sh -c 'trap "" TERM; echo $PPID $$ >pids.$HOST_NUMBER; exec sleep 300' &
wait
END
chmod +x /mnt/stand-ins/worker
events=/tmp/lab/events.log errors=/tmp/lab/workers.log
start() {
    peermon workers --json --nice 0 --grace 2 "$@" <&0 >$events 2>$errors &
    pool=$!
}
stop() { kill $pool && wait $pool; }
# event NAME HOST [REASON]
event() { grep -q "^{\"event\":\"$1\".*\"host\":\"node$2\".*${3:-}" $events; }
count() { [ "$(grep -c "\"event\":\"$1" $events)" = "$2" ]; }
running() { for number; do eventually test -s pids.$number; eventually event joined $number; done; }
"#;

#[track_caller]
fn run(script: &str) {
    run_on_network(&format!("{SHELL_HELPERS}{script}"));
}

#[test]
fn workers_start_on_best_hosts_and_scale() {
    run(r#"
start_network 0 0 0
set_load 3 9
eventually has_hosts 2 --where 'load < 1'
mkfifo control
peermon workers -n 0 --control --json --grace 3 --env KEY=se\cret --retire 'echo retiring: $PEERMON_REASON' -- sh -c \
    'cat; echo $PEERMON_WORKER_HOST $PEERMON_WORKER_ADDRESS $(nice) $KEY $PWD $PEERMON_WORKER; exec worker' \
    <control >$events 2>$errors &
pool=$!
exec 7>control
printf 'scael 3\nscale -1\n\xff\n\nscale 2\n' >&7
running 4 5
count joined 2
same "$(grep -c "expected 'scale N'" $errors)" 3
id=$(python3 -c 'import json, sys
print(*(e["worker"] for e in map(json.loads, sys.stdin) if e["address"] == "10.77.0.4"))' <$events)
eventually grep -qx "node4: node4 10.77.0.4 $(nice nice) secret /tmp/my project $id" $errors
ps axww >processes
exits 1 '' grep secret processes
echo scale 9 >&7
running 3
add_host 6 0 7>&-
running 6
echo scale 3 >&7
eventually event left 6 scaled
all_ended pids.6
exec 7>&-
wait $pool
all_ended pids.*
same "$(grep retiring $errors)" 'node6: retiring: scaled'
for name in joined leaving left; do count $name 4; done
"#);
}

#[test]
fn workers_leave_hosts_on_console_login_or_drain() {
    run(r#"
start_network 0 0 0
sit_down 5
start -n 2 --retire 'kill -0 $PEERMON_WORKER_PID && echo $PEERMON_REASON >>steps.$HOST_NUMBER
    echo $$ >>pids.$HOST_NUMBER; [ $HOST_NUMBER = 3 ] && exit 9; exec sleep 300' -- worker
running 3 4
count joined 2
stand_up 5
# The user is noticed even without a daemon, and so without gossip.
kill -9 "$(</tmp/lab/3/pid)"
sit_down 3
eventually event left 3 console
same "$(<steps.3)" $'console\nTERM'
all_ended pids.3
grep -q 'node3: --retire exited with status 9' $errors
running 5
kill -STOP "$(</tmp/lab/1/pid)"
on 4 peermon drain --reason repair
eventually event left 4 drained
kill -CONT "$(</tmp/lab/1/pid)"
same "$(<steps.4)" $'drained\nTERM'
all_ended pids.4
grep -q 'node4: --retire did not finish' $errors
count leaving 2
on 4 peermon undrain
eventually count joined 4
stop
count lost 0
"#);
}

#[test]
fn worker_survives_high_load_and_daemon_restarts() {
    run(r#"
mkdir -p ~/.config/peermon
printf '[host]\nshare_presence = false\n' >~/.config/peermon/peermon.toml
start_network 1
start -n 2 --gpu 1 --mem-free 8G --where 'load < 2' -- sh -c 'echo GPU $ROCR_VISIBLE_DEVICES; exec worker'
running 3
eventually grep -qx 'node3: GPU 0' $errors
sit_down 3
set_load 3 50
use_gpu 3 0 90
sed -i s/16000000/100000/ /tmp/lab/3/meminfo
eventually has_hosts 1 --where 'load > 2 && mem < 1G'
kill "$(</tmp/lab/3/pid)"
eventually has_hosts 0
restart_daemon 1
start_daemon 3
add_host 4 1
running 4
eventually all_gpus utilization_percent 90 node3
use_gpu 3 0 0
eventually all_gpus utilization_percent 0 node3
reserved
count l 0
stop
eventually free_gpus 2
"#);
}

#[test]
fn worker_on_dead_host_is_replaced() {
    run(r#"
start_network 0 0
# Only gossip can report the loss in time.
start -n 2 --lost-after 5m -- worker
running 3 4
add_host 5 0
eventually has_hosts 3
power_off 3
eventually event lost 3 down
running 5
# A worker that is killed is restarted, without its old children.
mv pids.4 old
kill -9 "$(cut -d' ' -f1 old)"
eventually event lost 4 '"exited","status":137'
all_ended old
running 4
# A worker does not outlive the process that watches its host.
read -r leader _ <pids.5
kill -9 $(ps -o ppid= "$leader")
eventually event lost 5 disconnected
eventually ended "$leader"
stop
"#);
}

#[test]
fn workers_end_with_their_caller() {
    run(r#"
start_network 0 0
set -m
start -n 2 -- worker
running 3 4
kill -INT -- -$pool
set +m
exits 130 '' wait $pool
all_ended pids.*
rm pids.*
start -n 2 -- worker
running 3 4
kill -9 $pool
eventually all_ended pids.*
rm pids.*
on 2 peermon workers -n 2 --json --nice 0 -- worker >$events &
running 3 4
power_off 2
eventually all_ended pids.*
no_helpers() { ! ps ax -o args= | grep -E '^ssh |hold [s]upervise|kill -s [K]ILL'; }
eventually no_helpers
"#);
}

#[test]
fn slow_login_does_not_block_other_hosts() {
    run(r#"
start_network 1 1
echo '[ $HOST_NUMBER != 3 ] || { touch /tmp/lab/stuck; cat >/dev/null; }' >~/.bashrc
start -n 2 --gpu 1 -- worker
running 4
eventually test -e /tmp/lab/stuck
stop
count joined 1
eventually free_gpus 2
test ! -e pids.3
"#);
}

#[test]
fn hung_login_falls_back_to_another_host() {
    run(r#"
start_network 0 0
set_load 4 50
eventually has_hosts 1 --where 'load < 1'
echo '[ $HOST_NUMBER != 3 ] || cat >/dev/null' >~/.bashrc
start -n 1 --lost-after 8 -- worker
running 4
grep -q 'still logging in to node3' $errors
grep -q 'login to node3 timed out' $errors
stop
"#);
}

#[test]
fn worker_returns_to_best_host_after_console_logout() {
    run(r#"
start_network 0 0 0
set_load 4 4
set_load 5 50
eventually has_hosts 2 --where 'load > 1'
start -n 1 -- worker
running 3
sit_down 3
running 4
stand_up 3
eventually has_hosts 3 --where '!console'
# A host that withdrew its worker is left alone for ten seconds.
sleep 11
sit_down 4
eventually count joined 3
exits 1 '' event joined 5
stop
"#);
}

#[test]
fn worker_pool_survives_host_missing_working_directory() {
    run(r#"
start_network 0 0
mkdir -p local/data
on 4 mount -t tmpfs tmpfs local
start -n 2 --chdir local/data -- worker
eventually event joined 3
sit_down 3
eventually event left 3
failed_often() { [ "$(grep -c 'data on node4' $errors)" -ge 6 ]; }
eventually failed_often
stand_up 3
eventually count joined 2
stop
"#);
}

#[test]
fn pool_exits_only_if_all_workers_fail() {
    run(r#"
start_network 0 0
start -n 2 -- sh -c '[ $HOST_NUMBER = 3 ] && exec worker'
peermon workers -n 1 --nice 0 -- pyhton 2>typo &
began=$SECONDS
exits 3 $'    20000\n    no licence' peermon workers -n 2 --nice 0 -- sh -c 'seq 20000 >&2; printf "no licence" >&2; exit 3'
[ $((SECONDS - began)) -ge 15 ]
exits 127 '' wait $!
grep -q 'giving up.*pyhton: command not found' typo
failed_often() { [ "$(grep -c lost $events)" -ge 5 ]; }
eventually failed_often
count leaving 0
stop
"#);
}

#[test]
fn workers_report_usage_errors_and_survive_blocked_output() {
    run(r#"
start_network 0 0
exits 125 --num peermon workers -- worker
exits 125 '0 to 19' peermon workers -n 1 --nice -5 -- worker
exits 125 'at least 1' peermon workers -n 0 -- worker
exits 125 "'load'" peermon workers -n 1 --where 'laod < 1' -- worker
exits 125 '-o Port=22' peermon workers -n 1 -p 22 -- worker
exits 125 'No space left' peermon workers -n 1 --nice 0 -- yes >/dev/full
# An open connection would outlast its sshd's listener.
echo 'ControlMaster no' >>~/.ssh/config
kill "$(</tmp/lab/4/sshd)"
same "$(peermon workers -n 2 --nice 0 -- yes | head -n 1)" 'node3: y'
# The host is handed back even if nothing reads the output.
peermon workers -n 1 --nice 0 --grace 1 -- sh -c 'yes $(seq 999) & exec worker' | sleep 300 &
eventually test -s pids.3
sleep 2
sit_down 3
eventually all_ended pids.3
"#);
}
