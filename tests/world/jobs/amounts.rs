//! How many jobs each host admits with `--cpus`, `--memory` and `--mem-free`, and where a burst of plain jobs lands.

#[track_caller]
fn run(script: &str) {
    super::lab::run(&format!("{}\n{script}", include_str!("amounts.bash")));
}

#[test]
fn mem_free_option_accounts_for_recently_started_jobs() {
    run(r#"
start_sized_lab 4 4 4
submit 12 peermon run --mem-free 10G
settle_at 3
same "$(jobs_on 3 4 5)" '1 1 1'
# These keep the plain filter.
peermon run --mem-free 10G --no-wait -- true
same "$(peermon query --mem-free 10G | wc -l)" 3
finish_jobs
same "$(peaks)" '1 1 1'
"#);
}

#[test]
fn mem_free_option_accounts_for_jobs_of_other_users() {
    run(r#"
use_system_daemons
start_sized_lab 4
for user in ada bob cy; do submit 2 as $user peermon run --mem-free 10G; done
settle_at 1
finish_jobs
same "$(peaks)" 1
"#);
}

#[test]
fn mem_free_option_spreads_simultaneous_jobs_across_hosts() {
    run(r#"
start_sized_lab 4 4 4
submit 3 peermon run --mem-free 10G
eventually has_started 3
same "$(jobs_on 3 4 5)" '1 1 1'
finish_jobs
"#);
}

#[test]
fn mem_free_option_queues_job_until_earlier_job_ends() {
    run(r#"
start_sized_lab 4 4 4
for _ in 1 2 3 4; do
    submit 1 peermon run --mem-free 10G
    sleep 2
done
settle_at 3
same "$(jobs_on 3 4 5)" '1 1 1'
rm running/4.*
eventually has_started 4
same "$(jobs_on 3 4 5)" '1 1 1'
finish_jobs
"#);
}

#[test]
fn cpus_option_limits_concurrent_jobs_per_host() {
    run(r#"
start_sized_lab 4 4 4
submit 24 peermon run --cpus 2
settle_at 6
finish_jobs
same "$(peaks)" '2 2 2'
"#);
}

#[test]
fn simultaneous_jobs_spread_evenly_over_identical_hosts() {
    run(r#"
start_sized_lab 4 4 4
submit 12 peermon run
eventually has_started 12
same "$(jobs_on 3 4 5)" '4 4 4'
finish_jobs
"#);
}

#[test]
fn single_cpu_jobs_are_limited_to_one_per_core() {
    run(r#"
start_sized_lab 2 4 8
submit 24 peermon run --cpus 1
settle_at 14
same "$(jobs_on 3 4 5)" '2 4 8'
rm running/3.*
settle_at 16
same "$(jobs_on 3 4 5)" '2 4 8'
finish_jobs
same "$(peaks)" '2 4 8'
"#);
}

#[test]
fn simultaneous_jobs_spread_over_hosts_by_core_count() {
    run(r#"
start_sized_lab 2 4 8
submit 24 peermon run
eventually has_started 24
# The exact shares are 3.4, 6.9 and 13.7.
read -r small medium large < <(jobs_on 3 4 5)
echo "$small $medium $large"
((small >= 3 && small <= 4 && medium >= 6 && medium <= 8 && large >= 13 && large <= 15))
finish_jobs
"#);
}

#[test]
fn unsatisfiable_cpu_or_memory_request_fails_immediately() {
    run(r#"
start_sized_lab 2 4
exits 125 '--cpus 5' timeout 30 peermon run --cpus 5 -- true
exits 125 '--memory' timeout 30 peermon run --memory 17G -- true
same "$(peermon run --cpus 3 --memory 12G -- printenv HOST_NUMBER)" 4
"#);
}

#[test]
fn cpu_and_memory_reservations_survive_daemon_restart() {
    run(r#"
start_sized_lab 4
submit 1 peermon run --cpus 3
submit 1 peermon run --memory 10G
eventually has_started 2
restart_daemon 3
# This starts only after the grace period, and so shows that the host grants amounts again.
peermon run --cpus 1 --memory 1G --wait 60 -- true
exits 125 'too few CPUs' peermon run --cpus 2 --no-wait -- true
exits 125 'too little memory' peermon run --memory 10G --no-wait -- true
submit 1 peermon run --cpus 2
restart_daemon 3
sleep 5
settle_at 2
finish_jobs
"#);
}

#[test]
fn cpus_stay_reserved_while_background_processes_run() {
    run(r#"
start_sized_lab 2
child=$(peermon run --cpus 2 -- sh -c 'nohup sleep 300 >log 2>&1 & echo $!')
sleep 1.5
exits 125 '' peermon run --cpus 1 --no-wait -- true
kill "$child"
peermon run --cpus 2 --wait 20 -- true
"#);
}

#[test]
fn workers_reserve_requested_cpus() {
    run(r#"
start_sized_lab 2 2
peermon workers -n 2 --cpus 2 -- ./job &
eventually has_started 2
exits 125 '' peermon run --cpus 1 --no-wait -- true
kill $!
peermon run -n 2 --cpus 2 --wait 20 -- true
"#);
}

/// The host soon becomes suspect, and a login to it is then given up after three seconds.
#[test]
fn timing_unreserved_job_starts_despite_hung_remote_daemon() {
    run(r#"
start_sized_lab 2
kill -STOP "$(<"$LAB_DIR/3/pid")"
peermon run -- sh -c 'touch started; exec ./job' 2>errors &
eventually test -e started
kill -CONT "$(<"$LAB_DIR/3/pid")"
is_listed() { peermon jobs --json | grep -q '"running"'; }
eventually is_listed
touch finish
wait $!
same "$(<errors)" ''
"#);
}
