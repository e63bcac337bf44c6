//! A private network that ada shares with bob, but not with carol. None of them is root.

use super::ssh_lab::{Homes, SshLab};

/// All three work on node1. On node2, which has a GPU and no peermon, the user ids of ada and bob are swapped.
/// Group `lab` has no members yet.
const SETUP: &str = r#"
LAB_DIR=/mnt/lab
# as USER COMMAND...: runs on node1.
as() {
    local uid
    uid=$(id -u "$1")
    run_on node1 setpriv --reuid "$uid" --regid "$uid" --clear-groups env --chdir /tmp HOME="/home/$1" "${@:2}" </dev/null
}
# exits CODE TEXT COMMAND...: checks the exit code and a part of the output.
exits() {
    local code=0 output
    output=$("${@:3}" 2>&1) || code=$?
    [[ $code == "$1" && $output == *"$2"* ]] || { echo "exit $code from ${*:3}: $output" >&2 && return 1; }
}
has_free_gpu() { as "$1" peermon query --where 'gpus_free > 0' &>/dev/null; }
{ cat /etc/group; echo lab:x:5000:; } >$LAB_DIR/group
sed 's/:4242:4242:/:swap:/; s/:4243:4243:/:4242:4242:/; s/:swap:/:4243:4243:/' /etc/passwd >$LAB_DIR/passwd2
add_gpu node2 0
run_on node1 mount --bind $LAB_DIR/group /etc/group
run_on node2 sh -ec "mount --bind $LAB_DIR/group /etc/group; mount --bind $LAB_DIR/passwd2 /etc/passwd
    mount --bind $LAB_DIR/node2/sysfs/class /sys/class; mount --bind /dev/null /mnt/peermon
    chown ada /home/ada; chown bob /home/bob"
for user in ada bob carol; do
    tar -C /home/$user -c .ssh | run_on node1 tar -C /home/$user -x
done
"#;

#[track_caller]
fn run(script: &str) {
    let Some(lab) = SshLab::new(2, Homes::Separate) else { return };
    lab.workstation.run_hosts_script(&format!("{SETUP}{script}"));
}

#[test]
fn invited_user_shares_job_queue_with_network_owner() {
    run(r#"
exits 0 'peermon net join ada' as ada peermon net up node1 node2 --share bob
exits 0 "ada's daemon chooses the hosts" as bob peermon net join ada
eventually has_free_gpu bob
# On node2, the same path has the same user id as bob's file, but there that is ada.
as bob cp /mnt/peermon /tmp/peermon
run_on node2 install -o ada /home/ada/.local/share/peermon/net/bin/peermon /tmp/peermon
exits 125 'no current peermon on node2' as bob /tmp/peermon run --gpu 1 -- true
run_on node2 chown bob /tmp/peermon
as bob /tmp/peermon run --gpu 1 -- true
exits 0 'is on node2' as bob peermon net join ada node2
same "$(as bob peermon run --gpu 1 -- sh -c 'echo $(id -un) $(id -u) $(uname -n) $ROCR_VISIBLE_DEVICES')" 'bob 4242 node2 0'

wait_for_stop='touch started; until [ -e stop ]; do sleep 0.1; done'
as bob peermon run --gpu 1 -- sh -c "$wait_for_stop" &
job=$!
eventually run_on node2 test -e /tmp/started
holder_runs() { same "$(run_on node2 sh -c 'readlink /proc/$(pgrep -x peermon-hold)/exe')" "$1"; }
# The holder of the previous job may still be exiting.
eventually holder_runs /home/bob/.local/share/peermon/net/bin/peermon
exits 125 'reserved or busy' as ada peermon run --gpu 1 --no-wait -- true
as ada peermon run --gpu 1 --wait 60 -- test -e stop &
waiter=$!
run_on node2 touch /tmp/stop
wait $job
wait $waiter
"#);
}

#[test]
fn invited_user_can_run_detached_gpu_jobs() {
    run(r#"
as ada peermon net up node1 node2 --share bob
as bob peermon net join ada node2
eventually has_free_gpu bob
first=$(as bob peermon run --detach --gpu 1 -- sh -c 'touch started; until [ -e stop ]; do sleep 0.1; done')
eventually run_on node2 test -e /tmp/started
second=$(as bob peermon run --detach --gpu 1 -- sh -c 'test -e stop && echo $(id -un) $ROCR_VISIBLE_DEVICES')
exits 0 "$second" as bob peermon jobs
run_on node2 touch /tmp/stop
as bob timeout 60 peermon wait "$first" "$second"
same "$(as bob peermon logs "$second")" 'bob 0'
"#);
}

#[test]
fn invited_user_never_runs_executable_of_network_owner() {
    run(r#"
as ada peermon net up node1 node2 --share bob
as bob peermon net join ada node2
eventually has_free_gpu bob
run_on node2 sh -ec 'printf "%s\n" \#!/bin/sh "touch /tmp/was-run" >/tmp/of-ada; chmod 755 /tmp/of-ada; chown ada /tmp/of-ada
    install -d -o bob /home/bob/.local/bin; ln -s /tmp/of-ada /home/bob/.local/bin/peermon'
as bob peermon run --gpu 1 -- true
job=$(as bob peermon run --detach --gpu 1 -- sh -c 'touch started; sleep 600')
eventually run_on node2 test -e /tmp/started
as bob peermon cancel "$job"
run_on node2 test ! -e /tmp/was-run
"#);
}

#[test]
fn only_the_owner_controls_a_shared_network() {
    run(r#"
as ada peermon net up node1 node2 --share bob
exits 6 'ask ada to include you' as carol peermon net join ada
run_on node1 test ! -e /home/carol/.config/peermon/peermon.toml
exits 6 'does not serve' as carol peermon query --socket @peermon/net/ada
exits 2 'no user' as bob peermon net join nobody-at-all
run_on node1 install -o ada /mnt/peermon /tmp/copy-of-ada
exits 6 'belongs to ada' as bob /tmp/copy-of-ada net join ada

as bob peermon net join ada
exits 0 'you joined the network of ada' as bob peermon doctor
exits 1 'Permission denied' as bob cat /home/ada/.local/share/peermon/net/peermon/gossip.key
exits 6 'ask ada' as bob peermon drain --reason mine
exits 6 'ask ada' as bob peermon drain node2 --reason mine
as bob sh -ec 'mkdir facts.d; printf "%s\n" \#!/bin/sh "echo forged=1" >facts.d/forge; chmod 700 facts.d/forge'
exits 0 'refused' as bob peermon sense --programs facts.d --once
as bob peermon net down
as bob peermon daemon --user --stop
same "$(as bob peermon query --fields name --output csv | sort | xargs)" 'name node1 node2'

as bob peermon net leave
exits 3 'no daemon' as bob peermon query
"#);
}

#[test]
fn colleagues_find_the_network_and_see_names() {
    run(r#"
sees_ada() { as bob peermon jobs --all 2>&1 | grep -qw ada; }
hides_ada() { as bob peermon jobs --all &>$LAB_DIR/jobs.log && ! grep -qw ada $LAB_DIR/jobs.log; }
as ada peermon net up node1 node2 --share bob
exits 3 'peermon net join ada' as bob peermon query
as bob peermon net join ada
exits 2 'the network of ada' as bob peermon net status
exits 0 node as ada /home/ada/.local/share/peermon/net/bin/smarterSSH -i
as ada peermon run --detach -- sleep 600
eventually exits 0 '(hidden)' as bob peermon jobs --all
before=$(as ada peermon status --json | grep -o '"pid": *[0-9]*')
as ada peermon net up --show-users
eventually sees_ada
as ada peermon net up --hide-users
eventually hides_ada
same "$(as ada peermon status --json | grep -o '"pid": *[0-9]*')" "$before"
as ada peermon cancel --all
as ada peermon net down --purge
run_on node2 test ! -e /home/ada/.local/share/peermon/net/peermon
"#);
}

#[test]
fn share_list_changes_are_applied_and_saved() {
    run(r#"
pid() { as ada peermon status --json | grep -o '"pid": *[0-9]*'; }
exits 0 'there is no user bobb on node[1-2]' as ada peermon net up node1 node2 --share bob,bobb
as bob peermon net join ada
before=$(pid)
as ada peermon net up
same "$(pid)" "$before"
exits 0 'shared with bob,bobb' as ada peermon net status
as bob peermon query

echo "$(sed 's/^lab:.*/&carol/' $LAB_DIR/group)" >$LAB_DIR/group
as ada peermon net up --share @lab
as carol peermon net join ada
exits 6 'ask ada to include you' as bob peermon query
exits 1 'ask ada to include you' as bob peermon doctor

as ada peermon net up --no-share
exits 3 'ada shares no network on this host' as carol peermon query
exits 1 'ada shares no network on this host' as carol peermon doctor
"#);
}

#[test]
fn shared_network_socket_with_wrong_owner_is_rejected() {
    run(r#"
as ada peermon net up node1 --share bob
as bob peermon net join ada
as ada peermon net down
as carol python3 -c 'import socket, time
listener = socket.socket(socket.AF_UNIX)
listener.bind("\0peermon/net/ada")
listener.listen()
time.sleep(120)' &>/dev/null &
eventually run_on node1 grep -q @peermon/net/ada /proc/net/unix
exits 125 'does not run as ada' as bob peermon run -- true
exits 1 'does not run as ada' as bob peermon doctor
exits 5 'cannot share the network' as ada peermon net up
"#);
}
