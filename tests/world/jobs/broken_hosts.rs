//! Sweeps beside a host that cannot start their jobs or fails them, and through trouble that affects every host.

#[track_caller]
fn run(script: &str) {
    super::detached::run(&format!("{}\n{script}", include_str!("broken_hosts.bash")));
}

#[test]
fn sweep_skips_hosts_that_cannot_start_it() {
    run(r#"
start_ada_network 1 1 1 1 1
set_load 7 2
eventually has_hosts 1 --where 'load > 1'
as_ada mkdir bin interpreters logs
ln -s /bin/sh interpreters/sh
printf '#!/usr/bin/env lab-sh\nhostname >>runs; sleep 0.5\n' >bin/sim
chmod +x bin/sim
mv interpreters/sh interpreters/lab-sh
PATH=$PWD/interpreters:$PATH
on 3 mount -t tmpfs tmpfs bin
on 4 mount -t tmpfs tmpfs interpreters
on 5 mount -t tmpfs -o ro tmpfs logs
on 6 mount -t tmpfs -o size=4k,mode=777 tmpfs logs
on 6 cp /etc/hostname logs/filler
ids=$(for number in {1..8}; do submit --gpu 1 --log logs/$number -- bin/sim; done)
on 2 peermon wait --timeout 200 $ids
same "$(uniq -c runs | xargs)" '8 node7'
exits 0 'your jobs have been avoiding node' on 2 peermon jobs
# In the foreground, too, a busy host is better than none.
occupy 7
on 2 peermon run --gpu 1 --exclude node5,node6 -- bin/sim </dev/null 2>messages &
eventually grep -q 'node4: its interpreter lab-sh was not found' messages
touch finish
wait $!
"#);
}

#[test]
fn submission_looks_beyond_four_hosts_with_different_faults() {
    run(r#"
start_ada_network 1 1 1 1 1
# The second best host is checked last.
set_load 4 10
for host in 5 6 7; do set_load $host 50; done
eventually has_hosts 3 --where 'load > 30'
eventually has_hosts 1 --where 'load < 1'
as_ada mkdir bin logs
printf '#!/bin/sh\nhostname >>runs\n' >bin/sim
chmod +x bin/sim
for host in 3 5; do on $host mount -t tmpfs tmpfs bin; done
for host in 6 7; do on $host mount -t tmpfs -o ro tmpfs logs; done
ends_with 0 "$(submit --log logs/sim -- bin/sim)"
same "$(<runs)" node4
before=$(logins)
exits 127 'command not found' submit -- pyhton
[ $(($(logins) - before)) -le 4 ]
"#);
}

#[test]
fn typo_fails_although_other_hosts_are_busy() {
    run(r#"
start_ada_network 1 1 1
occupy 4 5
exits 127 'command not found on node3' on 2 timeout 50 peermon run --gpu 1 -- pyhton
exits 127 'command not found' on 2 timeout 50 peermon run -n 1 --gpu 1 -- pyhton
exits 125 'cannot change to directory' on 2 timeout 50 peermon run --gpu 1 --chdir /missing -- true
printf '#!/bin/sh\r\n' >dos
chmod +x dos
exits 127 CRLF submit -- ./dos
"#);
}

#[test]
fn ranks_replace_host_without_program() {
    run(r#"
start_ada_network 1 1 1
set_load 5 3
eventually has_hosts 1 --where 'load > 1'
as_ada mkdir bin
printf '#!/bin/sh\nhostname >>runs\n' >bin/sim
chmod +x bin/sim
on 3 mount -t tmpfs tmpfs bin
on 2 peermon run -n 2 --gpu 1 -- bin/sim
ends_with 0 "$(submit -n 2 --gpu 1 -- bin/sim)"
same "$(sort runs | xargs)" 'node4 node4 node5 node5'
"#);
}

#[test]
fn queue_outlasts_missing_program() {
    run(r#"
start_ada_network 1
create_sim 0
occupy 3
ids=$(submit_sweep 30 -- ./sim) last=${ids##*$'\n'}
limited=$(submit --gpu 1 --wait 15 -- ./sim)
other=$(submit --gpu 1 -- true)
mv sim rebuilding
before=$(logins)
touch finish
eventually waits_because $last './sim: command not found on node3'
job_field 1 $last reason | grep -q 'command not found'
# The delayed jobs hold up no other, and a few of them log in for all.
ends_with 0 $other
ends_with 125 $limited
test $(($(logins) - before)) -lt 15
mv rebuilding sim
on 2 peermon wait --timeout 200 $ids
same "$(wc -l <runs)" 30
"#);
}

#[test]
fn queue_resumes_by_itself_after_each_fault() {
    run(r#"
start_ada_network 1
as_ada mkdir -p logs $RECORDS
printf '#!/bin/sh\nexit 2\n' >/tmp/older
chmod +x /tmp/older
# survives FAULT REPAIR CAUSE: the user does not return before the jobs have run.
survives() {
    rm -f finish
    occupy 3
    ids=$(submit_sweep 4 --log logs/all -- sh -c 'hostname >>runs.$PEERMON_JOB_ID')
    eventually pids_of 'hold launch' >/dev/null
    eval "$1"
    # A launch that is already waiting has read its program and settings. One that has met the fault ends by itself.
    pkill -9 -u ada -f 'hold launch' || true
    touch finish
    has_cause() { job_field 1 ${ids##*$'\n'} reason | grep -q "$3"; }
    eventually has_cause "$@"
    has_state 1 ${ids##*$'\n'} waiting
    eval "$2"
    for id in $ids; do eventually has_started $id; done
    ran_once $ids
}
survives 'on 3 mount --bind /tmp/older /mnt/peermon' 'on 3 umount -l /mnt/peermon' 'no current peermon on node3'
survives 'on 2 mount --bind /tmp/older /mnt/peermon' 'on 2 umount -l /mnt/peermon' 'its launch keeps failing'
survives 'on 3 mount -t tmpfs -o nr_inodes=1,mode=777 tmpfs logs' 'on 3 umount -l logs' 'No space left'
echo '[ssh' >/tmp/typo
as_ada touch $ADA/.config/peermon/peermon.toml
survives 'on 2 mount --bind /tmp/typo $ADA/.config/peermon/peermon.toml' \
    'on 2 umount -l $ADA/.config/peermon/peermon.toml' peermon.toml
"#);
}

#[test]
fn queue_resumes_after_home_was_full() {
    run(r#"
start_ada_network 1
mount -o remount,size=2m /home
occupy 3
ids=$(submit_sweep 4 -- ./job) last=${ids##*$'\n'}
cat /dev/zero >/home/filler || true
touch finish
eventually waits_because $last 'No space left'
rm /home/filler
for id in $ids; do eventually has_started $id; done
on 2 peermon wait --timeout 100 $ids
ran_once $ids
"#);
}

#[test]
fn unanswered_check_is_not_remembered() {
    run(r#"
start_ada_network 1
stop_sshd 3
exits 0 'cannot check' submit --gpu 1 -- true >id
on 2 peermon cancel "$(<id)"
start_sshd 3
exits 127 'command not found' submit --gpu 1 -- pyhton
stop_sshd 3
rm -rf $RECORDS/queue/node2/logins
# One terminal session gets a warning only once.
for _ in 1 2; do exits 0 'cannot check' on 2 setsid --wait peermon run --detach --gpu 1 -- true; done
"#);
}

#[test]
fn sweep_avoids_host_that_fails_every_job() {
    run(r#"
start_ada_network 1 1 1
create_sim 5
unmount_data 3
await_all $(submit_sweep 40 -- ./sim)
same "$(wc -l <runs)" 40
test "$(count_state failed)" -le 5
same "$(count_state done)" $((40 - $(grep -c node3 runs)))
"#);
}

#[test]
fn failing_host_is_reported_and_cleared() {
    run(r#"
PRIVATE_HOMES='3 4' start_ada_network 1 1
create_sim 0
unmount_data 3
# A similar job runs on the other host.
install -D job long/sim
eventually has_started "$(submit --gpu 1 --exclude node3 -- long/sim)"
ids=$(submit_sweep 8 -- ./sim)
is_avoided() { exits 0 'avoiding node3: your last jobs on node3 all failed' on 2 peermon jobs >/dev/null; }
eventually is_avoided
grep -q './sim exited with status 1' $LAB_DIR/stderr.log
# These jobs still use the host. Their failures do not count.
on 2 script -qec 'timeout 50 peermon run --gpu 1 -- sh -c "hostname; exit 3"' screen || same $? 3
grep -q '^node3' screen
# After the first pause, a trial's failure confirms the suspicion.
is_confirmed() { is_avoided && grep -q 'to use it again now' $LAB_DIR/stderr.log; }
until is_confirmed; do [ $SECONDS -lt 400 ] && sleep 2 || false; done
test "$(count_state waiting)" -ge 3
# After the repair, the suggested command clears the host.
on 3 umount data
on 2 sh -c "$(sed -n 's/.*again now, run: //p' $LAB_DIR/stderr.log)"
await_all $ids
test "$(count_state failed)" -le 6
same "$(sort -u runs)" node3
omits avoiding on 2 peermon jobs
"#);
}

#[test]
fn parallel_avoids_host_that_fails_every_job() {
    run(r#"
PRIVATE_HOMES='3 4 5' start_ada_network 1 1 1
create_sim 2
unmount_data 3
on 2 parallel -j3 -N0 --joblog jobs.log peermon run --gpu 1 -- ./sim ::: {1..12} 2>messages || true
same "$(wc -l <runs)" 12
test "$(grep -c node3 runs)" -le 5
grep -q 'your last jobs on node3 all failed' messages
# A job that cannot wait does not avoid it.
occupy 4 5
is_used() { [ "$(on 2 peermon run --no-wait --gpu 1 -- sh -c 'hostname; exit 1' </dev/null)" = node3 ]; }
eventually is_used
"#);
}

#[test]
fn sweep_that_fails_everywhere_ends() {
    run(r#"
start_ada_network 1 1 1
await_all $(submit_sweep 20 -- false)
same "$(count_state failed)" 20
"#);
}

#[test]
fn check_gives_up_on_a_host_that_dies() {
    run(r#"
start_ada_network 0
start_sshd 3 -o 'ForceCommand touch /tmp/logged-in; sleep 600'
on 2 timeout 100 peermon run --detach -- true 2>submit.log &
submitter=$!
eventually test -e /tmp/logged-in
power_off 3
wait $submitter
grep -q 'cannot check' submit.log
"#);
}
