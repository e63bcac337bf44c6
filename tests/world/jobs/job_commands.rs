//! A user's way from submission to result with `peermon jobs`, `logs`, `cancel` and `wait`, on several hosts.

use super::lab::run_on_network;

#[track_caller]
fn run(script: &str) {
    run_on_network(&format!("{}\n{}\n{script}", include_str!("amounts.bash"), include_str!("job_commands.bash")));
}

#[test]
fn job_commands_work_from_another_login_host() {
    run(r#"
start_group 1
id=$(ada 1 run --detach --gpu 1 --time 8h --name bert -- python3 -c 'import os, time
print("epoch 1")
while not os.path.exists("morning"): time.sleep(0.1)
print("loss 0.1")')
eventually lists bert:running ada 2 jobs
ada 1 run --detach --gpu 1 --name broken --log broken.txt -- sh -c 'echo no data >&2; exit 3'
ada 1 run --detach --gpu 1 --name mistake -- touch ran
other=$(bob 2 run --detach --gpu 1 --name private -- echo secret)
eventually lists 'None:waiting bert:running broken:waiting mistake:waiting' ada 2 jobs --all
exits 0 'names are hidden' ada 2 jobs --all
eventually log_has 'epoch 1' ada 2 logs bert
logins=$(grep -c 'Accepted.* ada ' "$LAB_DIR/sshd-3.log")
ada 2 jobs
ada 2 logs bert
same "$(grep -c 'Accepted.* ada ' "$LAB_DIR/sshd-3.log")" "$logins"

exits 6 'belongs to another user' ada 2 cancel "$other"
exits 6 'belongs to another user' bob 1 logs "$id"
exits 1 "did you mean 'bert'" ada 2 cancel bret
exits 125 "did you mean '$id'" ada 2 wait "${id:0:7}1"
exits 124 'has not ended' ada 2 wait --timeout 1s bert
exits 0 'cancelled 1 job' ada 2 cancel mistake
exits 0 'is waiting' ada 2 logs broken

ada 2 logs -f "${id:0:4}" >/tmp/followed &
follower=$!
touch /home/ada/morning
exits 3 'failed with exit code 3' ada 2 wait bert broken mistake
wait $follower
same "$(</tmp/followed)" $'epoch 1\nloss 0.1'
same "$(fields name,state,exit_code,user ada 2 jobs)" 'bert:done:0:ada broken:failed:3:ada mistake:cancelled:None:ada'
log_has 'no data' ada 2 logs broken
bob 1 wait private
test ! -e /home/ada/ran
# The host releases a job's reservation just after it records the result.
eventually lists '' ada 1 jobs --all

# A shared log does not need the job's host.
stop_sshd 3
log_has 'loss 0.1' ada 2 logs bert
exits 0 'reading /home/ada/broken.txt on this host' ada 2 logs broken
ada 2 jobs
"#);
}

#[test]
fn waiting_reason_is_listed_after_first_refusal() {
    run(r#"
start_group 1
ada 1 run --detach --gpu 1 --name first -- sleep 600
eventually lists first:running ada 1 jobs
ada 1 run --gpu 1 --name second -- true 2>&1 | cat >/tmp/messages &
timeout 60 sh -c 'until grep -qs "waiting: all matching GPUs" /tmp/messages; do sleep 0.01; done'
same "$(fields name,reason ada 1 jobs)" 'first:None second:no free GPUs'
"#);
}

#[test]
fn submitting_host_needs_no_shared_home() {
    run(r#"
start_group 1
separate_homes 2 3
remote=$LAB_DIR/3/home/ada
echo unrelated | login ada 1 tee long.txt
ada 1 run --detach --gpu 1 --name long --log long.txt -- sh -c 'seq 500000; until [ -e go ]; do sleep 0.1; done; echo last; exit 4'
eventually log_has 500000 ada 1 logs long
same "$(ada 1 logs long | head -n 1)" 1
exits 1 'has no record here' ada 2 logs long
ada 1 logs -f long >/tmp/followed 2>/tmp/errors &
follower=$!
eventually grep -q 500000 /tmp/followed
touch "$remote/go"
wait $follower
cmp /tmp/followed "$remote/long.txt"
grep 'failed with exit code 4' /tmp/errors

ada 1 run --detach --gpu 1 --name stubborn --grace 1 -- sh -c 'trap "" TERM; setsid sleep 300 & echo $$ $! >pids; wait'
eventually test -s "$remote/pids"
ada 1 run --detach --gpu 1 --name queued -- touch ran
eventually lists 'queued:waiting stubborn:running' ada 2 jobs
exits 0 'cancelled 1 job' ada 2 cancel queued
exits 0 'cancelled 1 job' ada 1 cancel stubborn
all_ended "$remote/pids"
ada 1 run --detach --gpu 1 --name short -- sh -c 'nohup sleep 300 >/dev/null 2>&1 & echo $! >pids'
ada 1 wait --timeout 1m short
eventually log_has 'left processes running' ada 1 jobs
exits 0 'cancelled 1 job' ada 1 cancel short
all_ended "$remote/pids"
test ! -e "$remote/ran"

# Results are fetched once.
stop_sshd 3
same "$(fields name,state,exit_code ada 1 jobs)" 'long:failed:4 queued:cancelled:None short:done:0 stubborn:cancelled:137'
exits 7 'cannot get the log from node3' ada 1 logs short
"#);
}

#[test]
fn cancel_ends_foreground_jobs_and_ssh_sessions() {
    run(r#"
start_group 1 1 1
ada 1 run --gpu 1 --name foreground -- sh -c 'echo $$ >foreground; exec sleep 300' &
login ada 1 smarterSSH --gpu 1 --wait 60 -- 'setsid sleep 300 & echo $$ $! >session; wait' &
bob 1 run --detach --gpu 1 --name spared -- sleep 300
eventually lists 'None:running foreground:running' ada 2 jobs
eventually lists spared:running bob 2 jobs
ada 1 run --gpu 1 --name late -- touch ran &
ada 1 run --detach --name ranks -n 2 -- sh -c 'echo $$ >>ranks; exec sleep 300'
eventually lists 'None:running foreground:running late:waiting ranks:running' ada 2 jobs
eventually test -s /home/ada/session -a -s /home/ada/foreground -a -s /home/ada/ranks
# From now on, every login needs a passphrase.
login ada 2 ssh-keygen -q -p -N secret -f .ssh/id_ed25519
sed -i /BatchMode/d /home/ada/.ssh/config
printf '#!/bin/sh\necho secret\n' | install /dev/stdin /tmp/askpass
SSH_ASKPASS=/tmp/askpass SSH_ASKPASS_REQUIRE=force exits 0 'cancelled 4 jobs' ada 2 cancel --all
all_ended /home/ada/{foreground,session,ranks}
eventually lists ranks:cancelled ada 2 jobs
test ! -e /home/ada/ran
lists spared:running bob 2 jobs
exits 0 'no waiting or running jobs' ada 2 cancel --all
eventually free_gpus 2
"#);
}

#[test]
fn wait_command_survives_outages_and_slow_logins() {
    run(r#"
start_group 1
separate_homes 3
ada 1 run --detach --gpu 1 --name slow -- sh -c 'until [ -e go ]; do sleep 0.1; done; exit 5'
eventually lists slow:running ada 2 jobs
eventually test -e "$LAB_DIR"/3/home/ada/.local/state/peermon/jobs
ada 2 wait slow &
waiter=$!
stop_daemon 3 KILL
same "$(fields state,reason ada 2 jobs)" running:None
stop_sshd 3
same "$(fields state,reason ada 2 jobs)" 'running:no contact with node3'
exits 7 'cannot cancel' ada 2 cancel slow
echo 'sleep 2; echo Welcome' >"$LAB_DIR/3/home/ada/.ssh/rc"
touch "$LAB_DIR/3/home/ada/go"
start_sshd 3
exits 5 '' wait $waiter
"#);
}
