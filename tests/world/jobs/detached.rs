//! `peermon run --detach`, and what happens to its jobs when hosts, logins and disks fail.

use super::lab::run_on_network;

/// Runs a script with the functions of `detached.bash`.
#[track_caller]
pub fn run(script: &str) {
    run_on_network(&format!("{}\n{script}", include_str!("detached.bash")));
}

#[test]
fn detached_jobs_survive_logout_and_daemon_restarts() {
    run(r#"
start_ada_network 1 0
log_in() { as_ada ssh -tt node4 "cd '$PWD'; /mnt/peermon run -p 4 --detach --gpu 1 -- ./job $1 >id" && cat id; }
first=$(log_in 0) second=$(log_in 3)
eventually has_started $first
eventually has_no '^ssh'
for host in 3 4; do restart_daemon $host; done
eventually reserved
has_state 1 $first running
eventually has_state 1 $second waiting
touch finish
ends_with 0 $first
ends_with 3 $second
ran_once $first $second
same "$(<peermon-$second.out)" $'started\nfinished'
eventually has_no ' hold '
"#);
}

#[test]
fn queued_jobs_keep_order_across_daemon_crash() {
    run(r#"
start_ada_network 1
blocker=$(submit --gpu 1 -- ./job)
eventually has_started $blocker
ids=$(for number in {1..12}; do submit --gpu 1 -- sh -c "echo $number >>order"; done)
eventually pids_of "hold launch ${ids%%$'\n'*}"
stop_daemon 2 KILL
kill -9 $(pids_of 'hold launch')
sleep 2
start_daemon 2
eventually has_hosts 1
# Launches that reach a free host together start in any order, so the GPU stays busy until each has claimed again.
has_claimed() { [ "$(job_field 2 $1 reason)" = 'no free GPUs' ]; }
for id in $(head -n 3 <<<"$ids"); do
    eventually has_claimed $id
done
touch finish
on 2 peermon wait --timeout 100 $ids
same "$(<order)" "$(seq 12)"
"#);
}

#[test]
fn queued_jobs_keep_order_if_launches_reconnect_first() {
    run(r#"
start_ada_network 1
eventually has_started "$(submit --gpu 1 -- ./job)"
earlier=$(for _ in 1 2 3; do submit --gpu 1 -- true; done)
ids=($(for number in 1 2 3 4; do submit --gpu 1 -- sh -c "echo $number >>order"; done))
# As in the middle of a sweep, each launch starts at another fraction of a second after its job's submission.
for id in $earlier; do
    sleep 0.6
    on 2 peermon cancel $id
done
eventually pids_of "hold launch ${ids[2]}"
eventually all_gpus host_waiting 4
runner=$(pid_of 'hold runner')
kill -STOP $runner
restart_daemon 2
eventually all_gpus host_waiting 3
kill -CONT $runner
eventually all_gpus host_waiting 4
touch finish
on 2 peermon wait --timeout 100 "${ids[@]}"
same "$(<order)" "$(seq 4)"
"#);
}

#[test]
fn queued_job_uses_current_script_and_saved_environment() {
    run(r#"
start_ada_network 1
blocker=$(submit --gpu 1 -- ./job)
eventually has_started $blocker
echo 'print("old")' >train.py
id=$(umask 027; TOKEN=hunter2 submit --gpu 1 --env KEY=swordfish --log 'my log' -- python3 train.py)
eventually pids_of "hold launch $id"
has_no swordfish
same "$(stat -c %a $RECORDS/queue/node2/$id)" 600
cat >train.py <<END
import os, time
print(os.environ["TOKEN"], os.environ["KEY"], oct(os.umask(0)))
time.sleep(300)
END
touch finish
eventually grep -qsx 'hunter2 swordfish 0o27' 'my log'
same "$(stat -c %a 'my log')" 640
# The exiting runner removes a directory, which would make find fail.
eventually has_no 'hold runner'
same "$(find $RECORDS/queue -name "$id*")" ''
on 2 peermon cancel $id
has_state 2 $id cancelled
available
"#);
}

#[test]
fn logs_command_prefers_running_job_if_name_is_reused() {
    run(r#"
start_ada_network 0
ends_with 0 "$(submit --name bert -- echo earlier)"
id=$(submit --name bert -- ./job)
eventually grep -qs started peermon-$id.out
same "$(on 2 peermon logs bert)" started
"#);
}

#[test]
fn queued_jobs_are_resumable_after_submitting_host_reboots() {
    run(r#"
start_ada_network 1
running=$(submit --gpu 1 -- ./job)
eventually has_started $running
first=$(submit --gpu 1 -- ./job) second=$(submit --gpu 1 -- ./job)
reboot 2
eventually has_hosts 1
has_state 1 $running running
eventually is_stalled $first
touch finish
eventually has_state 1 $running done
exits 1 '' has_started $first
has_state 2 $second stalled
grep -q 'resumed 2 stalled jobs' $LAB_DIR/jobs.log
for id in $first $second; do ends_with 0 $id; done
ran_once $running $first $second
"#);
}

#[test]
fn job_starting_during_listing_is_not_shown_as_stalled() {
    run(r#"
start_ada_network 1
blocker=$(submit --gpu 1 -- ./job) killed=$(submit -- ./job)
for id in $blocker $killed; do eventually has_started $id; done
last=$(submit --gpu 1 -- true)
kill -9 $(ps -o ppid= -p $(<pid.$killed))
# The login that asks about the killed job lasts until the queue is empty.
cat >slow_ssh <<'END'
#!/bin/sh
touch finish
while pgrep -f 'hold runner' >/dev/null; do sleep 0.1; done
exec ssh "$@"
END
chmod +x slow_ssh
lists_slowly() { PEERMON_SSH=$PWD/slow_ssh on 2 peermon jobs >listing && test -e finish; }
eventually lists_slowly
grep -Eq "$last .*(running|done)" listing
"#);
}

#[test]
fn job_is_lost_when_its_host_reboots() {
    run(r#"
start_ada_network 1
crashed=$(submit --gpu 1 -- ./job)
eventually has_started $crashed
reboot 3
eventually has_state 2 $crashed lost
ends_with 255 $crashed
# An orderly shutdown begins with TERM.
stopped=$(submit --gpu 1 -- ./job)
eventually has_started $stopped
kill $(pids_of 'hold supervise$')
ends_with 255 $stopped
has_state 2 $stopped lost
available
ran_once $crashed $stopped
"#);
}

#[test]
fn detached_job_works_without_shared_home() {
    run(r#"
PRIVATE_HOMES=3 start_ada_network 2
on 3 install -d -o ada $ADA/only-here
id=$(submit --gpu 1 --chdir $ADA/only-here -- sh -c 'pwd; exit 4')
ends_with 4 $id
same "$(on 2 peermon logs $id)" $ADA/only-here
cancelled=$(submit --gpu 1 -- ./job) killed=$(submit --gpu 1 -- ./job)
# A supervisor relays output only once it has started the watchdog that cleans up after it.
for id in $cancelled $killed; do eventually grep -qs started peermon-$id.out; done
on 2 peermon cancel $cancelled
has_state 2 $cancelled cancelled
kill -9 $(ps -o ppid= -p $(<pid.$killed))
ends_with 255 $killed
eventually all_ended pid.*
"#);
}

#[test]
fn host_without_working_directory_is_skipped() {
    run(r#"
PRIVATE_HOMES=4 start_ada_network 1 1
as_ada mkdir $ADA/kept $ADA/removed
blocker=$(submit --gpu 1 --exclude node4 -- ./job)
eventually has_started $blocker
kept=$(submit --gpu 1 --chdir $ADA/kept -- hostname) removed=$(submit --gpu 1 --chdir $ADA/removed -- true)
eventually grep -qs 'on node4.*looking for another host' $RECORDS/$kept/messages
rmdir $ADA/removed
touch finish
ends_with 0 $kept
same "$(on 2 peermon logs $kept)" node3
waits_for_directory() { job_field 2 $removed reason | grep -q 'cannot change to directory'; }
eventually waits_for_directory
has_state 2 $removed waiting
as_ada mkdir $ADA/removed
ends_with 0 $removed
"#);
}

#[test]
fn invalid_jobs_are_rejected_at_submission() {
    run(r#"
start_ada_network 1
exits 125 'no host can satisfy' submit --gpu 2 -- true
exits 125 'cannot change to directory /missing on node3' submit --chdir /missing -- true
exits 127 'command not found on node3' submit -- no-such-program
exits 126 'cannot execute' submit -- /etc/passwd
exits 125 'cannot write the log /etc/log' submit --log /etc/log -- true
omits '"id"' on 2 peermon jobs --json
ends_with 0 "$(submit --wait 0 -- true)"
# A loop logs in once, and a remembered login hides no mistake.
blocker=$(submit --gpu 1 -- ./job)
eventually has_started $blocker
logins=$(grep -c Accepted $LAB_DIR/sshd-3.log)
for program in true false ./job; do submit --gpu 1 -- $program; done
same "$(grep -c Accepted $LAB_DIR/sshd-3.log)" $logins
exits 127 'command not found' submit --gpu 1 -- no-such-program
exits 125 'reserved or busy' submit --gpu 1 --no-wait -- true
late=$(submit --gpu 1 --wait 1 -- true)
ends_with 125 $late
grep -q 'timed out' $LAB_DIR/stderr.log
"#);
}

#[test]
fn detach_waits_for_job_start_if_ssh_needs_password() {
    run(r#"
start_ada_network 1
log_in_for_each_job
blocker=$(submit --gpu 1 -- ./job)
eventually has_started $blocker
start_sshd 3 -o PubkeyAuthentication=no
rm -r $RECORDS/queue/node2/logins
type_password() { eventually grep -qs password: screen && echo secret && eventually test -s id; }
type_password | on 2 script -qefc 'peermon run --detach --gpu 1 -- sh -c "sleep 2; exit 5" >id' screen &
eventually grep -qs 'needs a password.*waits until the job has started' screen
eventually grep -q 'waiting:' screen
touch finish
wait $!
grep -q "Accepted password" $LAB_DIR/sshd-3.log
ends_with 5 "$(<id)"
"#);
}

#[test]
fn job_waiting_in_the_foreground_can_be_cancelled() {
    run(r#"
start_ada_network 1
blocker=$(submit --gpu 1 -- ./job)
eventually has_started $blocker
eventually has_no 'hold launch'
start_sshd 3 -o PubkeyAuthentication=no
rm -r $RECORDS/queue/node2/logins
exits 143 'needs a password' submit --gpu 1 --name second -- ./job &
is_listed() { on 2 peermon jobs | grep -q 'second *waiting'; }
eventually is_listed
on 2 peermon cancel second
wait $!
has_no 'hold launch'
has_state 2 $blocker running
"#);
}

#[test]
fn forwarded_agent_is_used_only_in_the_foreground() {
    run(r#"
start_ada_network 0 0
eval "$(as_ada ssh-agent)"
as_ada ssh-add -q
rm $ADA/.ssh/id_ed25519
# If node4 won a tie with node3, the job would need no login.
set_load 4 2
eventually on 4 peermon query --min 2 --where 'name == node3 || load > 1' >/dev/null
log_in() { as_ada ssh -A node4 "cd '$PWD'; /mnt/peermon run -p 4 --detach $1 -- ./job"; }
exits 0 'needs your forwarded ssh agent' log_in '' >single
exits 0 'needs your forwarded ssh agent' log_in '-n 2' >ranks
kill $SSH_AGENT_PID
for id in $(cat single ranks); do eventually has_state 2 $id running; done
touch finish
for id in $(cat single ranks); do ends_with 0 $id; done
"#);
}

#[test]
fn jobs_command_resumes_queue_stalled_by_refused_login() {
    run(r#"
start_ada_network 1
eval "$(as_ada ssh-agent)"
as_ada ssh-add -q
mv $ADA/.ssh/id_ed25519 $ADA/key
blocker=$(submit --gpu 1 -- ./job)
eventually has_started $blocker
ids=$(for _ in {1..6}; do submit --gpu 1 -- ./job; done)
kill $SSH_AGENT_PID
touch finish
for id in $ids; do eventually is_stalled $id; done
job_field 1 $id reason | grep -q 'ssh to node3 failed.*agent is gone'
eventually has_no ' hold '
same "$(grep -c 'closed by authenticating user' $LAB_DIR/sshd-3.log)" 1
eval "$(as_ada ssh-agent)"
as_ada ssh-add -q $ADA/key
exits 0 'resumed 6 stalled jobs' on 2 peermon jobs
for id in $ids; do ends_with 0 $id; done
ran_once $ids
"#);
}

#[test]
fn host_that_refused_login_is_reported_and_retried() {
    run(r#"
start_ada_network 1 1
blocker=$(submit --gpu 1 --exclude node4 -- ./job)
eventually has_started $blocker
start_sshd 4 -o PubkeyAuthentication=no
id=$(submit --gpu 1 -- ./job)
eventually grep -qs 'looking for another host' $RECORDS/$id/messages
start_sshd 4
exits 0 'avoiding a host: ssh to node4 failed' on 2 peermon jobs
grep -q 'not repeated for' $LAB_DIR/stderr.log
exits 1 '' has_started $id
on 2 script -qec 'peermon jobs' screen
grep -q 'will try again' screen
eventually has_started $id
same "$(<runs.$id)" node4
"#);
}

#[test]
fn detach_requires_lingering_if_logind_kills_user_processes() {
    run(r#"
mount -t tmpfs tmpfs /var/lib
mkdir -p /var/lib/systemd/linger
start_ada_network 0
kill_user_processes
in_session() { on 2 sh -c 'mount --bind /tmp/session_cgroup /proc/$$/cgroup; exec "$@"' sh "$@"; }
exits 125 "run 'loginctl enable-linger'" in_session peermon run --detach -- true
omits '"id"' on 2 peermon jobs --json
# On the target, root moves each login into the session.
cat >$ADA/.bashrc <<'END'
PATH=/tmp/bin:$PATH
echo $$ >/tmp/logins
until grep -q session /proc/$$/cgroup; do sleep 0.05; done
END
mkfifo -m 666 /tmp/logins
while read -r pid; do on 3 mount --bind /tmp/session_cgroup /proc/$pid/cgroup; done <>/tmp/logins &
rm -r $RECORDS/queue/node2/logins
exits 125 'ssh node3 loginctl enable-linger' submit -- true
touch /var/lib/systemd/linger/ada
id=$(in_session peermon run --detach -- sh -c 'exit 6')
ends_with 6 $id
grep -q '^node2 --user --scope .* hold runner' /tmp/scopes
grep -q '^node3 --user --scope .* hold supervise' /tmp/scopes
"#);
}

#[test]
fn target_with_older_peermon_is_avoided() {
    run(r#"
start_ada_network 0 0
set_load 4 8
eventually has_hosts 1 --where 'load > 1'
cat >/tmp/older <<'END'
#!/bin/sh
[ "$2" = protocol ] && echo peermon-hold-1. || touch /tmp/older-was-used
END
chmod +x /tmp/older
on 3 mount --bind /tmp/older /mnt/peermon
exits 125 'no current peermon on node3 that can keep a detached job' submit --exclude node4 -- true
is_node4_busy() { [ "$(on 2 peermon query --where 'load > 7')" = node4 ]; }
eventually is_node4_busy
exits 0 'no current peermon on node3' submit -- ./job >id
eventually has_started "$(<id)"
same "$(cat runs.*)" node4
test ! -e /tmp/older-was-used
"#);
}

#[test]
fn detached_multi_host_job_reports_each_final_state() {
    run(r#"
start_ada_network 1 1
# Each rank has its own files.
sed -i 's/pid.$PEERMON_JOB_ID/&.$PEERMON_RANK/' job
start_ranks() {
    id=$(submit -n 2 --gpu 1 --lost-after 6 "$@" -- ./job 7)
    has_both_ranks() { [ "$(grep -sc started peermon-$id.out)" = 2 ]; }
    eventually has_both_ranks
}
start_ranks
on 2 peermon cancel $id
has_state 2 $id cancelled
# A rank's time already runs while the other rank logs in.
start_ranks --time 10s
ends_with 124 $id
has_state 2 $id timeout
start_ranks
kill -9 $(pids_of "hold launch $id")
ends_with 255 $id
start_ranks
reboot 2
eventually all_ended pid.*
eventually has_hosts 2
has_state 2 $id lost
start_ranks
touch finish
ends_with 7 $id
grep -qx 'node4: started' peermon-$id.out
"#);
}

#[test]
fn submission_on_full_disk_leaves_no_job() {
    run(r#"
start_ada_network 0
as_ada mkdir -p $RECORDS
on 2 mount -t tmpfs -o size=256k,uid=2000 tmpfs $RECORDS
on 2 sh -c "cat /dev/zero >$RECORDS/filler" 2>/dev/null || true
exits 125 'No space left' submit --no-wait -- ./job
# Each attempt has one more page, so each write fails in turn.
until submit -- ./job >id 2>error; do
    grep -q 'No space left' error
    same "$(<id)$(on 2 find $RECORDS -type f ! -name filler ! -name 'checked-*' ! -name accepted ! -name worked)" ''
    on 2 truncate -s -4096 $RECORDS/filler
done
same "$(on 2 peermon jobs --json | grep -o '"id"' | wc -l)" 1
on 2 rm $RECORDS/filler
touch finish
eventually has_state 2 "$(<id)" done
same "$(cat runs.*)" node3
"#);
}

#[test]
fn full_log_disk_is_reported() {
    run(r#"
start_ada_network 0
id=$(submit --log /dev/full -- echo result)
ends_with 125 $id
job_field 2 $id reason | grep -q 'the log is incomplete: No space left'
"#);
}

#[test]
fn jobs_command_deletes_orphaned_environment_files() {
    run(r#"
start_ada_network 0
id=$(submit -- true)
ends_with 0 $id
eventually has_no 'hold runner'
# What a crash leaves just after a start, and just before a record is created.
cd $RECORDS/queue/node2
touch $id bbbbbbbb
touch -d '1 hour ago' aaaaaaaa
on 2 peermon jobs
same "$(echo ????????)" bbbbbbbb
"#);
}

#[test]
fn submission_is_refused_when_queue_is_full() {
    run(r#"
start_ada_network 1
blocker=$(submit --gpu 1 -- ./job)
eventually has_started $blocker
# The limit counts saved jobs. Real ones would take minutes to submit.
(cd $RECORDS/queue/node2 && printf '%s\n' aaaaa{a..z}{a..z}{a..z}.stalled | head -9999 | xargs touch)
last=$(submit --gpu 1 -- ./job)
exits 125 'already have 10000 jobs waiting' submit --gpu 1 -- ./job
on 2 peermon cancel $last
submit --gpu 1 -- ./job
"#);
}

#[test]
fn unreadable_job_records_are_skipped_and_not_modified() {
    run(r#"
start_ada_network 1
blocker=$(submit --gpu 1 -- ./job)
eventually has_started $blocker
newer=$(submit --gpu 1 -- ./job) damaged=$(submit --gpu 1 -- ./job) intact=$(submit --gpu 1 -- ./job)
kill -9 $(pids_of 'hold runner')
eventually has_no 'hold launch'
sed -i 's/"version": 1/"version": 99/' $RECORDS/$newer/job.json
cp $RECORDS/$newer/job.json before
truncate -s 100 $RECORDS/queue/node2/$damaged
touch finish
ends_with 0 $intact
job_field 1 $damaged reason | grep -q 'cannot read its saved command'
grep -q "$newer.*newer peermon" $LAB_DIR/jobs.log
cmp before $RECORDS/$newer/job.json
same "$(ls runs.* | wc -l)" 2
"#);
}
