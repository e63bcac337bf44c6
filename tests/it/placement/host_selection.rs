//! Sticky hosts, pools, checks for scripts, and launcher file formats.

use std::collections::BTreeSet;
use std::fs;

use peermon::facts::{Drain, HostFacts};
use peermon::model::{HostState, HostView};
use peermon::wire::client::{DRAIN_NOT_SAVED_MESSAGE, Reply};

use crate::command::{Outcome, Sandbox, check_failure, run_against};
use crate::fake_daemon::{Behavior, FakeDaemon};
use crate::rows::{host_with_load, with_all_facts};

/// Ten equally idle hosts and a busy one.
fn lab_with_ties() -> FakeDaemon {
    let idle = (0..10).map(|number| host_with_load(&format!("node{number}"), 0.0, 8, 64));
    FakeDaemon::with_hosts(idle.chain([host_with_load("busy", 8.0, 8, 64)]).collect())
}

/// Runs `peermon ssh` and returns the chosen destination as `stdout`.
fn ssh_destination(sandbox: &Sandbox, daemon: &FakeDaemon, arguments: &str) -> Outcome {
    let mut command = sandbox.peermon(&format!("ssh --no-probe {arguments}"));
    let outcome: Outcome =
        command.arg("--socket").arg(daemon.socket()).env("PEERMON_SSH", "/bin/echo").output().unwrap().into();
    let host = outcome.stdout.split_whitespace().last().unwrap_or_default().to_owned();
    Outcome { stdout: host, ..outcome }
}

#[test]
fn sticky_option_picks_same_host_for_any_random_seed() {
    let (sandbox, daemon) = (Sandbox::new(), lab_with_ties());
    let chosen_hosts = |options: &str| -> BTreeSet<String> {
        (0..10).map(|seed| ssh_destination(&sandbox, &daemon, &format!("--seed {seed} {options}")).stdout).collect()
    };
    assert!(chosen_hosts("").len() > 2);
    let sticky_hosts = chosen_hosts("--sticky");
    assert_eq!(sticky_hosts.len(), 1, "{sticky_hosts:?}");
    let usual_host = sticky_hosts.first().unwrap();
    let fallback_hosts = chosen_hosts(&format!("--sticky --exclude {usual_host}"));
    assert!(fallback_hosts.len() == 1 && !fallback_hosts.contains(usual_host), "{fallback_hosts:?}");
}

#[test]
fn back_option_reuses_previous_host_if_still_listed() {
    let (sandbox, daemon) = (Sandbox::new(), lab_with_ties());
    check_failure(&ssh_destination(&sandbox, &daemon, "--back"), 125, "no previous host is recorded", "best host");
    let first = ssh_destination(&sandbox, &daemon, "--exclude node0,node1").stdout;
    assert_eq!(ssh_destination(&sandbox, &daemon, "--back").stdout, first);
    let other_lab = FakeDaemon::with_hosts(vec![host_with_load("elsewhere", 0.0, 8, 64)]);
    let message = format!("{first}, your previous host, is no longer known");
    check_failure(&ssh_destination(&sandbox, &other_lab, "--back"), 125, &message, "best host");
}

#[test]
fn recent_logins_are_listed_and_chosen() {
    let sandbox = Sandbox::new();
    let daemon = lab_with_ties();
    let ssh = |arguments: &str| {
        let mut command = sandbox.peermon(&format!("ssh --no-probe {arguments}"));
        command.env("PEERMON_SOCKET", daemon.socket()).env("PEERMON_SSH", "/bin/echo");
        Outcome::from(command.output().unwrap())
    };
    assert!(ssh("--recent").stderr.contains("no logins"));

    let login = ssh("--host node1").stdout;
    ssh("--host busy -t -- tmux");
    ssh("--host node1");
    let command = ssh("--host node2 -- uptime").stdout;
    assert_eq!(ssh("--back -- uptime").stdout, command);
    assert_eq!(ssh("--back").stdout, login);

    let listing = ssh("--recent").stdout;
    let hosts: Vec<&str> = listing.lines().filter_map(|line| line.split(' ').next()).collect();
    assert_eq!(hosts, ["HOST", "node1", "busy"]);
    check_failure(&ssh("--host nod1"), 125, "unknown host 'nod1'", "did you mean 'node1'?");
    assert_eq!(ssh("--host NODE1").stdout, login);
}

#[test]
fn ssh_destination_accepts_pool_name_after_at_sign() {
    let sandbox = Sandbox::new();
    let settings = sandbox.home.path().join(".config/peermon");
    fs::create_dir_all(&settings).unwrap();
    fs::write(settings.join("peermon.toml"), "[pool.slow]\nwhere = \"load > 1\"\n").unwrap();
    assert_eq!(ssh_destination(&sandbox, &lab_with_ties(), "@slow").stdout, "busy");
    assert_eq!(ssh_destination(&sandbox, &lab_with_ties(), "ada@slow").stdout, "ada@busy");
    check_failure(
        &ssh_destination(&sandbox, &lab_with_ties(), "ada@slwo"),
        125,
        "unknown pool 'slwo'",
        "did you mean 'slow'?",
    );
    check_failure(&ssh_destination(&sandbox, &lab_with_ties(), "@"), 125, "expected a user name", "");
}

#[test]
fn query_check_exit_code_shows_whether_host_matches() {
    let daemon = FakeDaemon::with_hosts(vec![host_with_load("here", 3.0, 8, 64)]);
    let query = |option: &str| {
        let outcome = run_against(&daemon, &format!("query {option}"));
        (outcome.stdout.is_empty(), outcome.code)
    };
    assert_eq!(query("--check load<4"), (true, Some(0)));
    assert_eq!(query("--check load<2"), (true, Some(4)));
    assert_eq!(query("--check-limit load<4"), (true, Some(0)));
    assert_eq!(query("--check-limit load<2"), (true, Some(1)));
    // GNU parallel kills a job if the limit command exits with 2.
    assert_eq!(Sandbox::new().run("query --check-limit load<2 --socket /nowhere").code, Some(1));
    let mistyped = run_against(&daemon, "query --check-limit load<");
    assert!(mistyped.code == Some(1) && mistyped.stderr.contains("expected a value"), "{mistyped:?}");
    let misspelt = run_against(&daemon, "query --check-limit lod<2");
    assert!(misspelt.code == Some(1) && misspelt.stderr.contains("did you mean 'load'?"), "{misspelt:?}");
}

#[test]
fn all_option_applies_filters_to_ineligible_hosts() {
    let dead_host = HostView { state: HostState::Dead, ..host_with_load("gone", 0.0, 64, 512) };
    let collector = HostView { collector: true, ..host_with_load("server", 0.0, 4, 8) };
    let daemon = FakeDaemon::with_hosts(vec![
        dead_host,
        collector,
        host_with_load("small", 2.0, 8, 64),
        host_with_load("big", 2.0, 64, 64),
    ]);
    let query = |options: &str| run_against(&daemon, &format!("query --all {options}")).stdout;
    assert_eq!(query("--where state==dead"), "gone\n");
    assert_eq!(query("--where cores>=64"), "big\ngone\n");
    assert_eq!(query("--exclude gone,small"), "big\nserver\n");
    assert_eq!(query("--where cores>99 --count"), "0\n");
    assert_eq!(query("--count"), "4\n");
}

#[test]
fn drain_command_rejects_misspelt_host_name() {
    let daemon = FakeDaemon::with_hosts(["gamma", "alpha"].map(crate::rows::host).into());
    for arguments in ["alpah", "Alpah", "root@alpah", "alpah.example.edu", "alpah --until 2h"] {
        check_failure(&run_against(&daemon, &format!("drain {arguments}")), 2, "unknown host", "");
    }
    check_failure(&run_against(&daemon, "drain alpah"), 2, "use --reason", "did you mean 'alpha'?");
    for arguments in ["drain --reason alpah", "drain disk"] {
        assert_eq!(run_against(&daemon, arguments).code, Some(6), "the request reaches the daemon");
    }
}

#[test]
fn failure_to_save_drain_state_is_reported() {
    for (error, hint) in [
        ("No space left on device", "free some disk space"),
        ("Disk quota exceeded", "free some disk space"),
        ("Read-only file system", "read-write"),
        ("Permission denied", "write access"),
        ("timed out", "check the file system"),
    ] {
        let daemon =
            FakeDaemon::with_behavior(Behavior::Always(Reply::Refused(format!("{DRAIN_NOT_SAVED_MESSAGE}: {error}"))));
        check_failure(&run_against(&daemon, "undrain"), 1, &format!("could not be saved: {error}"), hint);
    }
}

#[test]
fn wait_option_explains_host_shortage_and_times_out() {
    let daemon = lab_with_ties();
    let outcome = run_against(&daemon, "query --where cores>=99 --wait 1");
    assert_eq!(outcome.code, Some(4));
    let stderr_lines: Vec<&str> = outcome.stderr.lines().collect();
    assert!(stderr_lines[0].starts_with("peermon query: waiting: no host is eligible"), "{outcome:?}");
    assert!(outcome.stderr.contains("timed out after 1s: no host is eligible"), "{outcome:?}");
    check_failure(&run_against(&daemon, "query --wait soon"), 2, "'soon' is not a duration", "");
}

#[test]
fn mpigen_writes_distributed_framework_formats() {
    let two_hosts = vec![host_with_load("a", 0.0, 4, 64), host_with_load("b", 2.0, 8, 64)];
    let daemon = FakeDaemon::with_hosts(two_hosts);
    for (format, expected) in [
        ("deepspeed", "10.0.0.1 slots=4\n10.0.0.2 slots=8\n"),
        ("torchrun", "--nnodes=2 --nproc-per-node=4 --rdzv-backend=c10d --rdzv-endpoint=10.0.0.1:29400\n"),
        ("ray", "provider:\n    type: local\n    head_ip: \"10.0.0.1\"\n    worker_ips: [\"10.0.0.2\"]\n"),
        ("dask", "10.0.0.1\n10.0.0.2\n"),
        ("parallel", "4/10.0.0.1\n8/10.0.0.2\n"),
    ] {
        let output = run_against(&daemon, &format!("mpigen -i -I -n 2 -q --cpu-delta 0 --format {format}")).stdout;
        let addresses =
            |host: &str| run_against(&daemon, &format!("query --where name=={host} -I")).stdout.trim().to_owned();
        let expected = expected.replace("10.0.0.1", &addresses("a")).replace("10.0.0.2", &addresses("b"));
        assert_eq!(output, expected, "{format}");
    }
}

#[test]
fn mpigen_writes_one_slot_per_free_gpu() {
    let gpu_host = HostView { load1_hundredths: Some(100), ..with_all_facts(host_with_load("gpus", 1.0, 8, 32)) };
    let free_gpus =
        run_against(&FakeDaemon::with_hosts(vec![gpu_host.clone()]), "query --fields gpus_free --output csv").stdout;
    let free_gpus = free_gpus.lines().nth(1).unwrap().to_owned();
    let daemon = FakeDaemon::with_hosts(vec![host_with_load("idle", 0.0, 8, 64), gpu_host]);
    let output = run_against(&daemon, "mpigen -i -I -n 2 -s gpus").stdout;
    assert!(output.lines().count() == 1 && output.trim().ends_with(&format!(" slots={free_gpus}")), "{output}");
}

#[test]
fn every_command_excludes_drained_host() {
    let mut facts = HostFacts::default();
    Drain::new("ada", "new disk", 60, Some(100)).add_to_facts(&mut facts);
    let drained = HostView { not_offered: true, further: facts.metadata_facts, ..host_with_load("best", 0.0, 64, 512) };
    let daemon = FakeDaemon::with_hosts(vec![drained, host_with_load("next", 2.0, 8, 64)]);
    for command in ["query", "mpigen -i --format hosts -I", "ssh -i"] {
        let output = run_against(&daemon, command);
        assert!(!output.stdout.contains("best") && output.stdout.lines().count() == 1, "{command}: {output:?}");
    }
    assert_eq!(ssh_destination(&Sandbox::new(), &daemon, "").stdout, "next");
    assert!(run_against(&daemon, "query --explain").stderr.contains("drained: new disk"));
}

#[test]
fn completion_words_include_fields_and_labels() {
    let labelled = HostView { labels: vec!["room=B12".parse().unwrap()], ..host_with_load("a", 0.2, 4, 8) };
    let output = run_against(&FakeDaemon::with_hosts(vec![labelled]), "query --words where").stdout;
    let completions: BTreeSet<&str> = output.lines().collect();
    assert!(["gpus_free", "load1", "label.room"].iter().all(|word| completions.contains(word)), "{output}");
}
