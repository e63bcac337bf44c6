//! `--time`, the hosts' `max_job_time`, and ending a job through its holder.

/// Defines `limit_job_time TIME`, which applies to the daemons that start later.
const HELPERS: &str = r#"
limit_job_time() {
    mkdir -p ~/.config/peermon
    printf '[host]\nmax_job_time = "%s"\n' "$1" >~/.config/peermon/peermon.toml
}
# Starts a process that has left the job's session and environment, and ignores TERM.
ESCAPE="setsid env -i sh -c 'trap \"\" TERM; echo \$\$ >/tmp/escaped; exec sleep 300' >/dev/null 2>&1 &"
"#;

#[track_caller]
fn run(script: &str) {
    super::lab::run(&format!("{HELPERS}\n{script}"));
}

#[test]
fn time_limit_ends_job_and_frees_its_gpu() {
    run(r#"
start_lab 1
exits 124 'reached its time limit' peermon run --gpu 1 --time 5s --grace 1s -- sh -c "$ESCAPE exec sleep 300"
ended "$(</tmp/escaped)"
available
exits 3 '' peermon run --time 1h -- sh -c 'exit 3'
"#);
}

/// The supervisor waits only two seconds for the release.
#[test]
fn timing_gpus_are_released_before_time_limit_is_reported() {
    run(r#"
start_lab 1
for _ in 1 2 3; do
    exits 124 'reached its time limit' on 3 peermon run --gpu 1 --time 1s -- sleep 120
    omits '"running"' on 3 peermon jobs --json
done
"#);
}

#[test]
fn time_limit_ends_all_ranks() {
    run(r#"
start_lab 0 0
exits 124 'reached its time limit' peermon run -n 2 --time 3s -- sh -c 'echo $$ >>pids; exec sleep 300'
same "$(wc -l <pids)" 2
for pid in $(<pids); do ended "$pid"; done
"#);
}

#[test]
fn time_limit_excludes_time_spent_queued() {
    run(r#"
start_lab 1
peermon run --gpu 1 -- sh -c 'touch first; sleep 8' &
eventually test -e first
peermon run --gpu 1 --time 6s -- sleep 1
"#);
}

#[test]
fn time_limit_survives_a_killed_holder() {
    run(r#"
start_lab 0
peermon run --time 5s -- sleep 300 2>errors &
kill_holder_and_standby
exits 124 '' wait $!
grep -q 'reached its time limit' errors
"#);
}

#[test]
fn time_limit_defaults_to_max_job_time() {
    run(r#"
limit_job_time 3s
start_lab 1
exits 124 "ended after 3 s (this host's max_job_time)" peermon run -- sleep 300
exits 125 'max_job_time' timeout 30 peermon run --time 1h -- true
peermon run --time 2s -- true 2>errors
same "$(<errors)" ''
child=$(peermon run -- sh -c 'nohup sleep 300 >log 2>&1 & echo $!')
eventually ended "$child"
"#);
}

#[test]
fn gpu_session_ends_at_max_job_time() {
    run(r#"
limit_job_time 3s
start_lab 1
# The input stays open, so the shell does not exit by itself.
smarterSSH --gpu 1 -tt < <(echo "$ESCAPE"; sleep 300) &>session || true
grep -q 'max_job_time' session
grep -q 'time limit of 3 s has been reached' session
eventually ended "$(</tmp/escaped)"
available
"#);
}

#[test]
fn max_job_time_applies_after_idle_gpu_reservation_expires() {
    run(r#"
limit_job_time 12s
printf '[ssh]\ngpu_idle_timeout = "1s"\n' >>~/.config/peermon/peermon.toml
start_lab 1
smarterSSH --gpu 1 -tt < <(sleep 300) &>session &
eventually grep -q 'has lapsed' session
available
wait $! || true
grep -q 'time limit of 12 s has been reached' session
"#);
}

#[test]
fn worker_is_replaced_after_max_job_time() {
    run(r#"
limit_job_time 2s
start_lab 0
peermon workers -n 1 --json --retire 'echo $PEERMON_REASON >>retired' -- sleep 300 >events &
has_two_workers() { [ "$(grep -c '"joined"' events)" -ge 2 ]; }
eventually has_two_workers
grep -q '"left".*"reason":"time_limit"' events
same "$(head -n 1 retired)" time_limit
kill $!
wait $!
"#);
}

#[test]
fn sigterm_to_holder_process_ends_gpu_session() {
    run(r#"
start_lab 1
smarterSSH --gpu 1 -tt < <(echo "$ESCAPE"; sleep 300) &>session &
eventually test -s /tmp/escaped
# Until the standby has started, it has the holder's name too.
eventually pgrep -x peermon-standby
kill "$(pgrep -x peermon-hold)"
wait $! || true
grep -q 'the job was cancelled' session
eventually ended "$(</tmp/escaped)"
available
"#);
}

/// Root could inspect the agent, so these jobs are ada's.
#[test]
fn hidden_process_keeps_no_reservation() {
    super::detached::run(
        r#"
start_ada_network 1
for rest in true 'sleep 300'; do
    id=$(submit --gpu 1 --time 5s -- sh -c "eval \$(ssh-agent); touch \$PEERMON_JOB_ID; $rest")
    eventually test -e $id
    available
    omits background cat peermon-$id.out

    id=$(submit --gpu 1 -- sh -c "eval \$(ssh-agent); touch \$PEERMON_JOB_ID; $rest")
    eventually test -e $id
    [ "$rest" != true ] || ends_with 0 $id
    on 2 peermon cancel $id
    available
done
"#,
    );
}
