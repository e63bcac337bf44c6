//! Separate networks that compete for the GPUs of one machine.

use crate::jobs::lab;

/// One machine, node3, with two GPUs and three networks: ada and bob each run a private daemon, and carol uses the system's.
/// Only the system daemon shares user names.
const THREE_NETWORKS: &str = r#"
declare -A uids=([ada]=4242 [bob]=4243 [carol]=4244 [peermon]=4245) ports=([ada]=3002 [bob]=3012 [carol]=3022)
as() {
    setpriv --reuid "${uids[$1]}" --regid "${uids[$1]}" --clear-groups \
        env HOME="/home/$1" PEERMON_CLIENT_PORT="${ports[$1]}" "${@:2}"
}
start_network() {
    local daemon=(peermon daemon -p $((ports[$1] - 2)) -l "${ports[$1]}" --advertise 127.0.0.3 --name node3 --proc-root $LAB_DIR/3)
    if [ "$1" = carol ]; then
        PEERMON_CONFIG_DIR=/tmp/etc "${daemon[@]}" &>>$LAB_DIR/daemon-carol.log &
        eventually as carol peermon status &>/dev/null
        peermon sense -p "${ports[$1]}" --proc-root $LAB_DIR/3 &>>$LAB_DIR/sense.log &
    else
        as "$1" "${daemon[@]}" --user --detach
    fi
    disown -a
}
# sees USER TEXT: whether the state and the users of each GPU are these.
sees() {
    [ "$(as "$1" peermon gpus --json | python3 -c 'import json, sys
print(*(":".join([gpu["state"], *gpu.get("user_names", [])]) for gpu in json.load(sys.stdin)["gpus"]))')" = "$2" ]
}
mkdir -p $LAB_DIR /tmp/etc
mkdir -m 1777 /tmp/work
cd /tmp/work
link_commands peermon smarterSSH
set_etc_hosts '127.0.0.3 node3'
mount -t tmpfs -o mode=755 tmpfs /home
create_proc 3
add_gpu 3 0
add_gpu 3 1
printf '[host]\nshare_users = true\n' >/tmp/etc/peermon.toml
for user in "${!uids[@]}"; do create_account "$user" "${uids[$user]}"; done
add_sshd 3 'ListenAddress 127.0.0.3'
for user in ada bob carol; do
    echo "* $(host_key 3)" >"/home/$user/.ssh/known_hosts"
    start_network $user
done
for user in ada bob carol; do eventually sees $user 'free free'; done
"#;

#[test]
fn jobs_from_different_networks_never_share_a_gpu() {
    // The jobs leave their GPUs idle, so only the locks keep them apart.
    let script = r#"
job='mkdir lock.$ROCR_VISIBLE_DEVICES || touch collision; sleep 0.3; rmdir lock.$ROCR_VISIBLE_DEVICES; touch done.$PEERMON_JOB_ID'
pids=()
for _ in 1 2 3 4; do
    for user in ada bob carol; do
        as $user peermon run --gpu 1 --wait 120 -- sh -c "$job" </dev/null 2>>$LAB_DIR/jobs.log &
        pids+=($!)
    done
done
for pid in "${pids[@]}"; do wait "$pid"; done
same "$(ls | cut -d. -f1 | uniq -c | xargs)" '12 done'
"#;
    lab::run(&format!("{THREE_NETWORKS}{script}"));
}

#[test]
fn gpu_of_running_job_is_unavailable_to_other_networks() {
    let script = r#"
start_job() {
    rm -f started stop
    as ada peermon run --gpu 1 -- sh -c 'touch started; until [ -e stop ]; do sleep 0.1; done' </dev/null &
    job=$!
    eventually test -e started
}
start_job
eventually sees carol 'reserved:ada free'
eventually sees bob 'reserved free'
same "$(as bob peermon run -- printenv ROCR_VISIBLE_DEVICES)" ''
same "$(as bob peermon run --gpu 1 -- printenv ROCR_VISIBLE_DEVICES)" 1

# Either of the job's holder and its daemon keeps the GPU locked.
eventually pgrep -u ada -x peermon-standby
pkill -STOP -u ada -x 'peermon-(hold|standby)'
pkill -KILL -u ada -x 'peermon-(hold|standby)'
exits 125 'timed out' as carol peermon run --gpu 2 --wait 1 -- true
touch stop
wait $job
start_job
as ada peermon daemon --user --stop -l "${ports[ada]}"
exits 125 'timed out' as bob peermon run --gpu 2 --wait 1 -- true

as bob peermon run --gpu 2 --wait 60 -- test -e stop </dev/null &
waiter=$!
touch stop
wait $job
wait $waiter
eventually sees carol 'free free'
"#;
    lab::run(&format!("{THREE_NETWORKS}{script}"));
}

#[test]
fn long_queue_does_not_starve_another_network() {
    let script = r#"
install -m 666 /dev/null order
submit() {
    as "$1" peermon run --gpu 2 --wait 120 -- sh -c 'id -un >>order; until [ -e stop ]; do sleep 0.1; done' </dev/null &
    pids+=($!)
}
pids=()
for _ in 1 2 3 4; do submit ada; done
eventually test -s order
submit carol
eventually grep -q '@peermon/gpu/.*/next' /proc/net/unix
touch stop
for pid in "${pids[@]}"; do wait "$pid"; done
same "$(xargs <order)" 'ada carol ada ada ada'
"#;
    lab::run(&format!("{THREE_NETWORKS}{script}"));
}

#[test]
fn job_is_requeued_after_losing_race_for_gpu() {
    // A name that is bound but not yet listening looks free to the daemon, as the lock of a holder that is just starting does.
    let script = r#"
# sshd's log counts the attempts.
export PEERMON_SSH=ssh
as ada peermon run --gpu 2 -- grep -o 'peermon/gpu/.*/job' /proc/net/unix | sort -u >/tmp/locks
same "$(wc -l </tmp/locks)" 2
# The holder releases the locks only after the job has ended.
eventually omits "$(head -n 1 /tmp/locks)" ss -Hlx
python3 -c 'import socket, time
lock = socket.socket(socket.AF_UNIX)
lock.bind("\0" + open("/tmp/locks").readline().strip())
open("bound", "w")
time.sleep(120)' &
rival=$!
eventually test -e bound
sessions() { grep -c 'Starting session: command for ada' $LAB_DIR/sshd-3.log; }
tried_again() { [ "$(sessions)" -ge $((before + 2)) ]; }
before=$(sessions)
as ada peermon run --gpu 2 --wait 60 -- touch ran </dev/null &
job=$!
eventually tried_again
test ! -e ran
kill $rival
wait $job
test -e ran
"#;
    lab::run(&format!("{THREE_NETWORKS}{script}"));
}
