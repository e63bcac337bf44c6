//! `peermon run --mpi`, with scripts that call the agent as `mpirun` would. `tests/world` has the real MPI libraries.

use std::fs;
use std::process::Stdio;

use nix::sys::signal::Signal;

use super::fixture::{Caller, Cluster, wait_until_ended};
use crate::command::Outcome;
use crate::support::c_programs;

/// Defines `remote WORD...`, which runs a command on the job's second host.
const REMOTE: &str = r#"remote() { "$HYDRA_LAUNCHER_EXEC" "${PEERMON_HOSTS#*,}" "$@"; }"#;

/// In a double-quoted argument of `remote`, this is the pid of that host's supervisor.
const SUPERVISOR: &str = r"\$(cut -d ' ' -f 4 /proc/\$PPID/stat)";

#[track_caller]
fn run_on_two_hosts(cluster: &Cluster, options: &str, script: &str) -> Outcome {
    cluster.run(&format!("run --mpi -n 2 {options}"), &format!("{REMOTE}\n{script}"))
}

#[test]
fn command_runs_once_and_reaches_other_hosts() {
    let cluster = Cluster::start(&[0, 0]);
    let script = r#"echo "once $PEERMON_RANK"; export ADDED='a  b' CUDA_VISIBLE_DEVICES=7; unset REMOVED
        remote echo '"remote $PEERMON_RANK $ADDED ${REMOVED-unset} ${CUDA_VISIBLE_DEVICES-unset}"' '; exit 3'"#;
    let outcome = run_on_two_hosts(&cluster, "--env REMOVED=1", script);
    assert_eq!((outcome.code, outcome.stdout.as_str()), (Some(3), "once 0\n"), "{outcome:?}");
    assert!(outcome.stderr.lines().any(|line| line == "remote 1 a  b unset unset"), "{outcome:?}");
}

#[test]
fn slots_and_threads_follow_the_reservation() {
    let cluster = Cluster::start(&[2]);
    for (options, expected) in [
        ("", "localhost:1 1\n"),
        ("--gpu 2", "localhost:2 1\n"),
        ("--gpu 2 --cpus 1", "localhost:2 1\n"),
        ("--env OMP_NUM_THREADS=5", "localhost:1 5\n"),
        ("--cpus 2", "localhost:2 1\n"),
        ("--cpus 2 --env OMP_NUM_THREADS=2", "localhost:1 2\n"),
        ("--cpus 2 --env OMP_NUM_THREADS=5", "localhost:1 5\n"),
        ("--cpus 2 --env OMP_NUM_THREADS=0", "localhost:2 0\n"),
        ("--cpus 2 --env OMP_NUM_THREADS=2 --gpu 2", "localhost:2 2\n"),
    ] {
        let outcome =
            cluster.run(&format!("run --mpi {options}"), r#"echo $(cat "$HYDRA_HOST_FILE") $OMP_NUM_THREADS"#);
        assert_eq!(outcome.stdout, expected, "{options}: {outcome:?}");
    }
}

#[test]
fn end_of_command_ends_all_processes() {
    let cluster = Cluster::start(&[0, 0]);
    let script = r#"remote "echo \$\$ >'$PWD/remote'; exec sleep 120" >/dev/null 2>&1 &
        setsid sleep 120 >/dev/null 2>&1 & echo $! >local
        until [ -s remote ]; do sleep 0.1; done"#;
    assert_eq!(run_on_two_hosts(&cluster, "", script).code, Some(0));
    for name in ["local", "remote"] {
        wait_until_ended(fs::read_to_string(cluster.directory.path().join(name)).unwrap().trim());
    }
}

#[test]
fn foreign_host_or_unusable_mpi_fails_the_job() {
    let cluster = Cluster::start(&[0, 0]);
    for (call, message) in [
        (r#""$HYDRA_LAUNCHER_EXEC" node9 true"#, "MPI tried to use node9"),
        (r#""$HYDRA_LAUNCHER_EXEC" node9 echo node1"#, "MPI tried to use node9"),
        (r#""$HYDRA_LAUNCHER_EXEC" -p 22 node9 true"#, "MPI tried to use another host"),
        ("remote no-daemon", "MPI cannot start on"),
        ("remote /opt/intel/bin/hydra_bstrap_proxy", "Intel MPI"),
    ] {
        let outcome = run_on_two_hosts(&cluster, "", &format!("{call}; sleep 120"));
        assert!(outcome.code == Some(125) && outcome.stderr.contains(message), "{outcome:?}");
    }
}

#[test]
fn nested_job_inherits_only_the_users_variables() {
    let cluster = Cluster::start(&[0]);
    let inner = "~/bin/peermon run --no-probe -- env | grep -E '^(HYDRA|OMPI_MCA_(orte|plm)|PRTE_MCA_(prte|plm)|.*_NUM_THREADS)' | sort";
    let mut command = cluster.shell("run --mpi", &format!("export MKL_NUM_THREADS=4; {inner}"));
    command.env("OMPI_MCA_orte_tag_output", "1").stdin(Stdio::null());
    let outcome = Caller::spawn(&mut command).finish();
    assert_eq!(outcome.stdout, "MKL_NUM_THREADS=4\nOMPI_MCA_orte_tag_output=1\n", "{outcome:?}");
}

#[test]
fn detached_job_is_retried_and_logged_without_labels() {
    let cluster = Cluster::start(&[0, 0]);
    let script = r#"remote echo remote; echo "attempt $PEERMON_JOB_ATTEMPT"; test $PEERMON_JOB_ATTEMPT = 2"#;
    let id = run_on_two_hosts(&cluster, "--detach --retries 1 --log log", script).stdout;

    let outcome = Caller::spawn(&mut cluster.hosts[0].job_command(&format!("wait {}", id.trim()))).finish();
    assert_eq!(outcome.code, Some(0), "{outcome:?}");
    let log = fs::read_to_string(cluster.directory.path().join("log")).unwrap();
    let mut lines: Vec<&str> = log.lines().filter(|line| !line.starts_with("peermon")).collect();
    lines.sort_unstable();
    assert_eq!(lines, ["attempt 1", "attempt 2", "remote", "remote"], "{log}");
}

#[test]
fn copies_of_mpirun_are_refused() {
    let cluster = Cluster::start(&[0, 0]);
    for command in ["mpirun ./pi", "timeout 1h /opt/bin/mpiexec ./pi"] {
        let outcome = Caller::spawn(cluster.command("run -n 2").args(command.split(' '))).finish();
        assert!(outcome.code == Some(125) && outcome.stderr.contains("add --mpi"), "{outcome:?}");
    }
    assert_eq!(cluster.run("run -n 2", "[ $PEERMON_RANK = 9 ] && mpirun ./pi; true").code, Some(0));
}

/// The rank signals its own supervisor, and delays that host's report until the command has exited with 0.
#[test]
fn job_stopped_on_other_host_has_not_succeeded() {
    let cluster = Cluster::start(&[0, 0]);
    let rank = r#"trap 'touch stopped; sleep 2; exit' TERM; kill -s $1 $2; while :; do sleep 0.1; done"#;
    fs::write(cluster.directory.path().join("rank"), rank).unwrap();
    for (signal, code, message) in
        [("TERM", 143, "was stopped on"), ("USR1", 143, "cancelled"), ("ALRM", 124, "time limit")]
    {
        let script = format!(
            r#"trap '' TERM; rm -f stopped
            "$HYDRA_LAUNCHER_EXEC" "${{PEERMON_HOSTS#*,}}" "cd '$PWD'; PMIX_RANK=1 exec sh rank {signal} {SUPERVISOR}" &
            until [ -e stopped ]; do sleep 0.1; done; kill -s KILL $!"#
        );
        let outcome = run_on_two_hosts(&cluster, "--grace 30s", &script);
        assert!(outcome.code == Some(code) && outcome.stderr.contains(message), "{signal}: {outcome:?}");
    }
}

#[test]
fn job_needs_a_report_from_each_host() {
    let cluster = Cluster::start(&[0, 0]);
    let rank = r#"trap "kill -s KILL $1" TERM; touch ready; while :; do sleep 0.1; done"#;
    fs::write(cluster.directory.path().join("rank"), rank).unwrap();
    let script = format!(
        r#"remote "cd '$PWD'; exec sh rank {SUPERVISOR}" >/dev/null 2>&1 &
        until [ -e ready ]; do sleep 0.1; done"#
    );
    let outcome = run_on_two_hosts(&cluster, "--grace 1m", &script);
    assert!(outcome.code == Some(255) && outcome.stderr.contains("closed before the job ended"), "{outcome:?}");
}

#[test]
fn interrupted_job_has_not_succeeded() {
    let cluster = Cluster::start(&[0, 0]);
    let mut job = cluster.spawn("run --mpi -n 2", "trap 'exit 0' TERM; echo ready; while :; do sleep 0.1; done");
    job.first_line();
    job.process.signal(Signal::SIGTERM);
    assert_eq!(job.finish().code, Some(143));
}

/// Runs `script`, sends `TERM` to its caller after the first line of output, and returns the job's file `events`.
///
/// `./orterun` is a copy of the shell that stands in for `mpirun`, and `./orterun launcher` runs `launcher`. `sh rank N`
/// creates `ready.N`, and takes N seconds to save its state after `TERM`.
///
/// A child that may outlive `./orterun` needs `setsid`, as MPI also moves its children out of the script's process group.
/// gVisor would send `HUP` to the suspended script when an orphan of that group ends.
#[track_caller]
fn events_of_stopped_job(cluster: &Cluster, options: &str, script: &str, launcher: &str) -> String {
    let path = |name| cluster.directory.path().join(name);
    let rank = r#"trap 'sleep $1; echo "saved $1" >>events; exit' TERM; touch ready.$1; while :; do sleep 0.1; done"#;
    fs::write(path("rank"), rank).unwrap();
    fs::write(path("launcher"), format!("{REMOTE}\n{launcher}")).unwrap();

    let script = format!("cp /bin/sh orterun\n{REMOTE}\n{script}\necho next line >>events");
    let mut job = cluster.spawn(&format!("run --mpi {options}"), &script);
    job.first_line();
    job.process.signal(Signal::SIGTERM);

    let outcome = job.finish();
    assert_eq!(outcome.code, Some(143), "{outcome:?}");
    fs::read_to_string(path("events")).unwrap_or_default()
}

#[test]
fn ranks_stop_before_mpirun_and_the_script() {
    let cluster = Cluster::start(&[0, 0]);
    let launcher = r#"trap 'echo mpirun was signalled >>events; exit' TERM
        PMIX_RANK=0 sh rank 0 & remote "cd '$PWD'; PMIX_RANK=1 exec sh rank 3" &
        until [ -e ready.0 ] && [ -e ready.3 ]; do sleep 0.1; done; echo ready
        until grep -qs 'saved 3' events; do sleep 0.1; done; echo mpirun >>events"#;
    let script = "trap 'echo trap >>events; exit 0' TERM; ./orterun launcher";
    let events = events_of_stopped_job(&cluster, "-n 2 --grace 1h", script, launcher);
    assert_eq!(events, "saved 0\nsaved 3\nmpirun\ntrap\n");
}

#[test]
fn script_has_its_own_grace() {
    let cluster = Cluster::start(&[0]);
    let launcher = "PMIX_RANK=0 setsid sh rank 600 & until [ -e ready.600 ]; do sleep 0.1; done; echo ready; wait";
    let script = "trap 'sleep 1; echo trap >>events; exit 0' TERM; ./orterun launcher";
    assert_eq!(events_of_stopped_job(&cluster, "", script, launcher), "trap\n");
}

/// The job needs 31 seconds, which is more than one grace period and the caller's margins.
#[test]
#[cfg(feature = "full-tests")]
fn caller_waits_for_both_grace_periods() {
    let cluster = Cluster::start(&[0]);
    let launcher = "PMIX_RANK=0 setsid sh rank 600 & until [ -e ready.600 ]; do sleep 0.1; done; echo ready; wait";
    let script = "trap 'sleep 13; echo trap >>events; exit 0' TERM; ./orterun launcher";
    assert_eq!(events_of_stopped_job(&cluster, "--grace 18s", script, launcher), "trap\n");
}

/// Like MPICH's `mpirun`, this one waits for its agent. The other host never reports the end of that agent's command.
#[test]
fn stop_releases_waiting_agents() {
    let cluster = Cluster::start(&[0, 0]);
    let launcher = r#"PMIX_RANK=0 sh rank 0 & rank=$!
        remote "cd '$PWD'; trap '' TERM; touch started
            for _ in \$(seq 600); do grep -qs agent events && break; sleep 0.1; done" & agent=$!
        until [ -e ready.0 ] && [ -e started ]; do sleep 0.1; done; echo ready
        wait $rank; wait $agent; echo "agent $?" >>events"#;
    let events = events_of_stopped_job(&cluster, "-n 2 --grace 1h", "./orterun launcher", launcher);
    assert_eq!(events, "saved 0\nagent 0\n");
}

#[test]
fn mpirun_without_ranks_is_stopped_at_once() {
    let cluster = Cluster::start(&[0, 0]);
    let launcher = "trap 'echo mpirun >>events; exit' TERM; echo ready; while :; do sleep 0.1; done";
    let script = "trap 'echo trap >>events; exit 0' TERM; ./orterun launcher";
    assert_eq!(events_of_stopped_job(&cluster, "-n 2 --grace 1h", script, launcher), "mpirun\ntrap\n");
}

/// MPICH's `mpirun` waits forever if its ranks are stopped before all of its daemons have started.
#[test]
fn hung_mpirun_does_not_take_the_grace() {
    let cluster = Cluster::start(&[0, 0]);
    let launcher = "PMIX_RANK=0 sh rank 0 & until [ -e ready.0 ]; do sleep 0.1; done; echo ready
        setsid sleep 600; true";
    let script = "trap 'echo trap >>events; exit 0' TERM; ./orterun launcher";
    assert_eq!(events_of_stopped_job(&cluster, "-n 2 --grace 1h", script, launcher), "saved 0\ntrap\n");
}

/// Open MPI 4 sleeps for seconds after its ranks have died.
#[test]
fn sleeping_mpirun_is_woken() {
    let cluster = Cluster::start(&[0, 0]);
    fs::copy(c_programs::await_chld(), cluster.directory.path().join("await_chld")).unwrap();
    let script = r#"trap 'echo "mpirun $?" >>events; exit 0' TERM
        remote "cd '$PWD'; PMIX_RANK=1 exec sh rank 0" &
        until [ -e ready.0 ]; do sleep 0.1; done; cp await_chld prte; ./prte"#;
    let events = events_of_stopped_job(&cluster, "-n 2 --grace 1h", script, "");
    assert!(events.contains("mpirun 0\n"), "{events}");
}

#[test]
fn rank_that_starts_during_the_stop_is_signalled() {
    let cluster = Cluster::start(&[0, 0]);
    let launcher = r#"setsid "$HYDRA_LAUNCHER_EXEC" "${PEERMON_HOSTS#*,}" "cd '$PWD'; PMIX_RANK=1 exec sh rank 0" &
        until [ -e ready.0 ]; do sleep 0.1; done; echo ready
        until [ -e events ]; do sleep 0.1; done; PMIX_RANK=0 sleep 600; echo "late rank $?" >>events"#;
    let events = events_of_stopped_job(&cluster, "-n 2 --grace 1h", "./orterun launcher", launcher);
    assert_eq!(events, "saved 0\nlate rank 143\n");
}

#[test]
fn script_that_ends_before_mpirun_fails() {
    let cluster = Cluster::start(&[0, 0]);
    fs::write(cluster.directory.path().join("launcher"), "PMIX_RANK=0 sleep 600; true").unwrap();
    for (start, code) in [
        ("nohup ./orterun launcher >log 2>&1 &", 125),
        ("./orterun launcher &", 125),
        ("./orterun launcher & exit 3", 3),
        ("./orterun -c 'sleep 2' & wait", 0),
    ] {
        let outcome = run_on_two_hosts(&cluster, "", &format!("[ -e orterun ] || cp /bin/sh orterun; {start}"));
        assert_eq!(outcome.code, Some(code), "{start}: {outcome:?}");
        assert_eq!(outcome.stderr.contains("add 'wait'"), code == 125, "{start}: {outcome:?}");
    }
}

#[test]
fn ranks_get_the_umask_and_limits_of_mpirun() {
    let cluster = Cluster::start(&[0, 0]);
    let script = r#"umask 057; ulimit -s 3000; ulimit -n 300; ulimit -c 0
        remote 'echo settings $(umask) $(ulimit -s) $(ulimit -n) $(ulimit -c)'"#;
    let outcome = run_on_two_hosts(&cluster, "", script);
    assert!(outcome.stderr.contains("settings 0057 3000 300 0\n"), "{outcome:?}");
}

#[test]
fn agent_skips_ssh_options() {
    let cluster = Cluster::start(&[0, 0]);
    let script = r#"for host in ${PEERMON_HOSTS%,*} ${PEERMON_HOSTS#*,}; do
        "$HYDRA_LAUNCHER_EXEC" -x -p 22 $host echo '"rank  $PEERMON_RANK"' node1 '>&2'; done"#;
    let outcome = run_on_two_hosts(&cluster, "", script);
    assert_eq!(outcome.code, Some(0), "{outcome:?}");
    assert!(outcome.stderr.contains("rank  0 node1\n") && outcome.stderr.contains("rank  1 node1\n"), "{outcome:?}");
}

#[test]
fn hydra_env_is_set_only_for_several_hosts() {
    let cluster = Cluster::start(&[0, 0]);
    let script = "echo ${HYDRA_ENV-unset}";
    assert_eq!(cluster.run("run --mpi", script).stdout, "unset\n");
    assert_eq!(run_on_two_hosts(&cluster, "", script).stdout, "none\n");
}

#[test]
fn success_without_other_hosts_names_mpirun() {
    let cluster = Cluster::start(&[0, 0]);
    for (options, script, expected) in
        [("-n 2", "true", true), ("-n 2", "remote true", false), ("-n 2", "false", false), ("-n 1", "true", false)]
    {
        let outcome = cluster.run(&format!("run --mpi {options}"), &format!("{REMOTE}\n{script}"));
        assert_eq!(outcome.stderr.contains("mpirun"), expected, "{options} {script}: {outcome:?}");
    }
}
