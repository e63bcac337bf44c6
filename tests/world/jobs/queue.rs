//! The queue that several users share: fair order, setting aside, the administrator's limits and deep queues.

/// `./job NAME` records its start and locks its GPUs until its entry in `running` is removed.
const HELPERS: &str = r#"
# use_accounts: a system daemon does not start its own GPU sensor.
use_accounts() {
    mkdir -p "$LAB_DIR"
    use_system_daemons
    create_host() {
        { eventually test -S "/run/peermon/$1.sock" && peermon sense --port "$1" --proc-root "$LAB_DIR/$1"; } &
        disown
    }
}

start_gpu_lab() {
    start_lab "$@"
    chmod 777 .
    mkdir -m 777 running
    install -m 666 /dev/null starts
    chmod 666 collisions
    cat >job <<'END'
#!/bin/bash
locks=$(for gpu in ${ROCR_VISIBLE_DEVICES//,/ }; do echo lock.$HOST_NUMBER.$gpu; done)
mkdir $locks || echo $1 >>collisions
: >running/$1.$$
echo $1 >>starts
while [ -e running/$1.$$ ]; do sleep 0.2; done
rmdir $locks
END
    chmod +x job
}

# queue NAME COMMAND...
queue() { "${@:2}" -- ./job "$1" 2>>"$LAB_DIR/$1.log" </dev/null & }
started() { [ "$(grep -c "^$1" starts)" -ge "${2:-1}" ]; }
waits() { grep -qs "waiting: .*${2:-}" "$LAB_DIR/$1.log"; }

# end_oldest NAME
end_oldest() { rm "$(ls -tr running/"$1"* | head -n 1)"; }

# set_limits HOST LINE...: reloads only that host, although all share the file.
set_limits() {
    printf '%s\n' '[host]' "${@:2}" >~/.config/peermon/peermon.toml
    kill -HUP "$(<"$LAB_DIR/$1/pid")"
}
"#;

#[track_caller]
fn run(script: &str) {
    super::lab::run(&format!("{}\n{HELPERS}\n{script}\ntest ! -s collisions", include_str!("amounts.bash")));
}

#[test]
fn new_users_are_not_starved_by_another_users_backlog() {
    run(r#"
use_accounts
start_gpu_lab 2 2
for _ in $(seq 28); do queue sweep as ada peermon run --gpu 1; done
eventually started sweep 4
eventually all_gpus host_waiting 24

# release_until NAME RELEASES: ends the sweep's jobs one by one, and replaces each, until NAME has started.
release_until() {
    local release starts
    eventually waits "$1" 'queue position'
    for ((release = 0; release < $2; release++)); do
        starts=$(wc -l <starts)
        end_oldest sweep
        queue sweep as ada peermon run --gpu 1
        # A GPU that is set aside starts nothing.
        eventually gpu_was_reassigned "$starts"
        ! started "$1" || return 0
    done
    eventually started "$1"
}
gpu_was_reassigned() { [ "$(wc -l <starts)" -gt "$1" ] || { sleep 1 && [[ $(gpu_values set_aside) == *True* ]] && sleep 2; }; }
is_sweep_alone() { [ "$(find running -name 'sweep.*' | wc -l)" = 4 ]; }

queue single as bob peermon run --gpu 1
release_until single 2
end_oldest single
eventually is_sweep_alone

queue pair as cy peermon run --gpu 2
release_until pair 6
end_oldest pair
eventually is_sweep_alone

queue ranks as bob peermon run -n 2 --gpu 1
release_until ranks 6
eventually started ranks 2
rm running/ranks.*
eventually is_sweep_alone
eventually all_gpus host_waiting 24
"#);
}

#[test]
fn queued_requests_keep_order_across_daemon_restart() {
    run(r#"
start_gpu_lab 1
queue job0 peermon run --gpu 1
eventually started job0
for n in 1 2 3 4 5 6; do
    queue job$n peermon run --gpu 1
    callers[n]=$!
    eventually waits job$n
done
waits job6 'behind your earlier requests (queue position 6)'
exits 125 'timed out after 2s: all matching GPUs are reserved' peermon run --gpu 1 --wait 2 -- true
# A request that dies passes its turn on.
kill -KILL "${callers[2]}"
restart_daemon 1
eventually all_gpus host_waiting 5
for n in 1 3 4 5 6; do
    end_oldest job
    eventually started job$n
done
same "$(xargs <starts)" 'job0 job1 job3 job4 job5 job6'
"#);
}

#[test]
fn stuck_requests_do_not_block_later_ones() {
    run(r#"
start_gpu_lab 1
for n in 1 2 3; do
    queue stuck$n peermon run --gpu 1 -o Port=9
    eventually waits stuck$n
done
peermon run --gpu 1 -- true 2>"$LAB_DIR/later.log" &
eventually ended $!
wait $!
waits later 'behind your earlier requests'
"#);
}

#[test]
fn per_user_gpu_limit_is_enforced_and_reloadable() {
    run(r#"
start_gpu_lab 4
set_limits 3 'max_gpus_per_user = 2'
eventually exits 125 'request: --gpu 3 exceeds max_gpus_per_user = 2 on node3' peermon run --gpu 3 --wait 1 -- true
exits 125 'max_gpus_per_user' smarterSSH --gpu 3 --wait -- true
for _ in 1 2 3; do queue job peermon run --gpu 1; done
eventually started job 2
eventually waits job max_gpus_per_user
same "$(wc -l <starts)" 2
set_limits 3
eventually started job 3
"#);
}

#[test]
fn job_blocked_by_gpu_quota_keeps_queue_position() {
    run(r#"
start_gpu_lab 4
set_limits 3 'max_gpus_per_user = 2'
eventually exits 125 'exceeds max_gpus_per_user' peermon run --gpu 3 --wait 1 -- true
for _ in 1 2; do queue small peermon run --gpu 1; done
eventually started small 2
queue pair peermon run --gpu 2
eventually waits pair max_gpus_per_user
queue later peermon run --gpu 1
eventually waits later max_gpus_per_user
sleep 2
end_oldest small
sleep 3
end_oldest small
eventually started pair
end_oldest pair
eventually started later
same "$(xargs <starts)" 'small small pair later'
"#);
}

#[test]
fn host_without_sshd_cannot_starve_multi_host_job() {
    run(r#"
start_gpu_lab 2 2 2
stop_sshd 5
queue first peermon run --gpu 1 --exclude node3,node5
eventually started first
queue ranks peermon run -n 2 --gpu 2
is_collecting() { [[ $(gpu_values set_aside node4) == *True* ]]; }
eventually is_collecting
exits 125 'timed out' peermon run --gpu 1 --exclude node3,node5 --wait 10 -- true
end_oldest first
eventually started ranks 2
"#);
}

#[test]
fn job_falls_back_beyond_16_best_hosts() {
    run(r#"
start_sized_lab $(yes 64 | head -n 17)
set_etc_hosts "$(seq 3 19 | sed "s/.*/$NET.& node&/")"
# Hosts that are tied for best are all asked anyway.
for host in $(seq 4 18); do set_load $host 30; done
set_load 19 60
is_loaded() { [ "$(peermon query --where 'load > 7' 2>/dev/null | wc -l)" = 16 ]; }
eventually is_loaded
submit 17 peermon run --mem-free 10G
eventually has_started 17
same "$(jobs_on 19)" 1
finish_jobs
"#);
}

#[test]
fn gpu_quota_applies_to_both_submitter_and_login_account() {
    run(r#"
use_accounts
mkdir -p "$LAB_DIR/etc"
printf '[host]\nmax_gpus_per_user = 1\n' >"$LAB_DIR/etc/peermon.toml"
start_gpu_lab 3
cat "$LAB_DIR/ada.pub" >>/home/bob/.ssh/id_ed25519.pub
queue job as ada peermon run --gpu 1 -l bob
eventually started job
exits 125 max_gpus_per_user as ada peermon run --gpu 1 --no-wait -- true
eventually exits 125 max_gpus_per_user as bob peermon run --gpu 1 --no-wait -- true
as cy peermon run --gpu 1 --no-wait -- true
"#);
}

#[test]
fn long_job_avoids_hosts_with_shorter_max_job_time() {
    run(r#"
start_gpu_lab 0 0
set_load 4 3
eventually has_hosts 1 --where 'load > 1'
set_limits 3 'max_job_time = "1h"'
eventually exits 125 'request: --time exceeds max_job_time = 1 h' peermon run --exclude node4 --time 2h --wait 1 -- true
same "$(peermon run --time 2h -- printenv HOST_NUMBER)" 4
peermon run --exclude node4 --time 1h -- true
exits 125 '--cpus 5 exceeds the number of cores (4) on node[3-4]' peermon run --cpus 5 -- true
exits 125 '--memory exceeds the total memory' peermon run --memory 17G -- true
"#);
}

#[test]
fn timing_thousand_queued_jobs_stay_within_rate_limit() {
    run(r#"
start_gpu_lab 1 1
for _ in $(seq 1002); do queue sweep peermon run --gpu 1; done
eventually started sweep 2
eventually all_gpus host_waiting 1000
for n in 3 4 5 6; do
    end_oldest sweep
    eventually started sweep $n
done
eventually all_gpus host_waiting 996
same "$(jobs -r | wc -l)" 998
kill $(jobs -pr)
eventually all_gpus host_waiting 0
for host in 1 3 4; do
    omits member_budget on $host peermon status --json
done
"#);
}
