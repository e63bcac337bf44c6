//! What `peermon run` passes to its command, and how the command ends.

use super::lab::run;

#[test]
fn job_receives_working_directory_environment_and_stdio() {
    run(r#"
start_lab 1
echo 'echo Welcome' >~/.bashrc
same "$(peermon run pwd)" '/tmp/my project'
rm ~/.bashrc
mkdir -p venv/bin
same "$(peermon run --chdir venv -- pwd)" '/tmp/my project/venv'
printf '#!/bin/sh\necho "$VIRTUAL_ENV $CONDA_PREFIX $A $B $C ${D:-unset} $*"; ps axww >processes' >venv/bin/tool
chmod +x venv/bin/tool
same "$(PATH=$PWD/venv/bin:$PATH VIRTUAL_ENV=v CONDA_PREFIX=c A=secret1 D=d \
    peermon run --export minimal --env A --env B=secret=2 --env=C=secret3 -- tool --env E=e)" 'v c secret1 secret=2 secret3 unset --env E=e'
grep -q 'peermon run --export minimal --env A' processes
exits 1 '' grep secret processes
same "$(peermon run -- printf %s $'\xff')" $'\xff'
head -c 5000000 /dev/urandom >data
peermon run -- cat <data | cmp - data
exits 7 oops peermon run -- sh -c 'echo oops >&2; exit 7' <data
exits 137 '' peermon run -- sh -c 'kill -9 $$'
same "$(peermon run -- yes | head -n 1)" y
exits 125 'No space left' peermon run -- echo lost >/dev/full
nohup peermon run -- cat 0>/dev/null
# A slow reader is not a lost connection.
peermon run --lost-after 5 -- cat data | { sleep 8; cmp - data; }
"#);
}

#[test]
fn run_command_explains_why_a_job_failed() {
    run(r#"
start_lab 1
exits 125 '/missing on node3' peermon run --gpu 1 --chdir /missing -- true
exits 127 'command not found on node3' peermon run --gpu 1 -- pyhton
exits 126 'cannot execute' peermon run -- /tmp
exits 255 'ssh to node3 failed' peermon run --gpu 1 -o PubkeyAuthentication=no -- true
available
exits 125 MI210 peermon run --gpu h100 -- true
exits 125 MI210 peermon run --gpu 2 -- true
exits 125 'on one host' peermon run --gpu 2 -- true
exits 125 '4 cores' peermon run --cores 64 -- true
exits 125 'timed out after 1s' peermon run --where 'load > 50' --wait 1 -- true
exits 125 'UNSET is not set' peermon run --env UNSET -- true
exits 125 'repeat --env' peermon run --env A,B -- true
exits 125 COMMAND peermon run --gpu 1
exits 125 --gpu peermon run --gpus 1 -- true
exits 125 'warning: no host can satisfy' smarterSSH --gpu h100 --wait 2 -- true
grep -q 'timed out' /tmp/lab/stderr.log
exits 125 '-o Port=2222' smarterSSH -p 2222
exits 125 'ssh alice@node3' smarterSSH alice@node3
"#);
}

const SIGNALS_SCRIPT: &str = r#"
set -m
for signal in INT TERM KILL; do
    rm -f child
    # The child ignores signals, and nothing reads the input.
    peermon run --gpu 1 --grace 2 -- sh -c \
        '(trap "" TERM; exec sleep 300) & trap "echo saved; exit 3" INT TERM; echo $! >child; wait' </dev/zero >output &
    eventually test -s child
    if [ $signal = KILL ]; then
        kill -KILL $!
    else
        kill -$signal -- -$!
        exits 3 '' wait $!
        same "$(<output)" saved
    fi
    eventually ended "$(<child)"
done
available
nohup peermon run -- sh -c 'touch started; until [ -e finish ]; do sleep 0.1; done' </dev/null >output 2>&1 &
eventually test -e started
kill -HUP -- -$!
sleep 1
touch finish
wait $!
"#;

#[test]
fn signals_end_the_process_group() {
    run(&format!("start_lab 1{SIGNALS_SCRIPT}"));
}

#[test]
fn signals_reach_job_over_multiplexed_ssh_connection() {
    run(&format!("start_lab 1; share_connections 60{SIGNALS_SCRIPT} ssh -O check node3"));
}

#[test]
fn finishing_job_does_not_disconnect_other_jobs() {
    run(r#"
start_lab 1
share_connections no
hold() { peermon run -- sh -c "touch started.$1; until [ -e finish.$1 ]; do sleep 0.1; done"; }
hold first &
first=$!
eventually test -e started.first
hold second &
eventually test -e started.second
touch finish.first
wait $first
touch finish.second
wait $!
"#);
}

#[test]
fn job_ends_with_its_supervisor() {
    run(r#"
start_lab 1
# The supervisor relays output only after it has started its watchdog.
peermon run --gpu 1 -- sh -c 'echo $$ $PPID; exec sleep 300' >pids &
eventually test -s pids
read -r job supervisor <pids
kill -9 $supervisor
exits 255 '' wait $!
eventually ended $job
available
"#);
}

#[test]
fn job_tries_other_hosts_after_failed_login() {
    run(r#"
start_lab 1 1 1 1
printf 'Host node4\n    PubkeyAuthentication no\n' >>~/.ssh/config
echo '50.00 50.00 50.00 51/200 1' >/tmp/lab/3/loadavg
is_loaded() { peermon query --where 'load > 9' | grep -q node3; }
eventually is_loaded
exits 0 'ssh to node4 failed; looking' peermon run --exclude node5,node6 -- printenv HOST_NUMBER >host
same "$(<host)" 3
exits 255 'failed' peermon run -o PubkeyAuthentication=no -- true
same "$(grep -c 'Permission denied' /tmp/lab/stderr.log)" 3
"#);
}

#[test]
fn run_command_waits_for_installed_daemon_to_start() {
    run(r#"
start_lab 1
stop_daemon 1 KILL
exits 125 'no daemon' peermon run --no-wait -- true
# Nothing shows that a daemon belongs at this socket, so the wait is short.
exits 125 'no daemon' timeout 60 peermon run --socket /tmp/missing.sock -- true
peermon run --gpu 1 -- touch done 2>errors &
job=$!
eventually grep -q 'waiting: no daemon' errors
sleep 12
start_daemon 1
wait $job
test -e done
"#);
}

#[test]
fn job_survives_only_short_network_outages() {
    run(r#"
start_lab 2
peermon run --gpu 1 -- sh -c 'echo $$ >short; until [ -e finish ]; do sleep 0.2; done' 2>short.err &
patient=$!
eventually test -s short
peermon run --gpu 1 --lost-after 8 -- sh -c 'echo $$ >long; exec sleep 300' 2>long.err &
eventually test -s long
ip link set lo down
exits 255 '' wait $!
grep -q 'lost contact with node3' long.err
eventually ended "$(<long)"
eventually grep -q 'no contact with node3' short.err
ip link set lo up
eventually grep -q restored short.err
eventually free_gpus 1
touch finish
wait $patient
"#);
}

#[test]
fn parallel_jobs_never_share_a_gpu() {
    run(r#"
start_lab 2 2
ln -s /usr/bin/python3 /mnt/stand-ins/python
echo 'import os, sys; os.execv("train", ["train", "0.1", *sys.argv[1:]])' >train.py
parallel -j8 peermon run --gpu 1 -- python train.py --seed {} ::: {1..24}
same "$(<collisions)" ''
same "$(cut -d' ' -f4 runs | sort -n)" "$(seq 24)"
same "$(cut -d' ' -f1 runs | sort -u | wc -l)" 4
eventually free_gpus 4
"#);
}
