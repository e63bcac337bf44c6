//! `--where` and its shorthand options.

use peermon::model::HostView;

use crate::command::{Sandbox, run_against};
use crate::fake_daemon::FakeDaemon;
use crate::rows::{host_with_load, with_all_facts, without_metrics};

fn lab() -> FakeDaemon {
    let labelled = HostView { labels: vec!["room=B12".parse().unwrap()], ..host_with_load("a", 0.2, 4, 8) };
    FakeDaemon::with_hosts(vec![
        labelled,
        host_with_load("b", 3.0, 16, 64),
        with_all_facts(host_with_load("c", 1.0, 8, 32)),
    ])
}

#[track_caller]
fn check_matches(arguments: &str, names: &str) {
    let outcome = run_against(&lab(), &format!("query {arguments}"));
    assert_eq!(
        (outcome.stdout.split_whitespace().collect::<Vec<_>>().join(" "), outcome.code),
        (names.to_owned(), Some(0)),
        "{outcome:?}"
    );
}

#[test]
fn hosts_must_match_all_filters() {
    check_matches("--where cores>=8 --where load<2", "c");
    check_matches("--where room==B12", "a");
    check_matches("--where label.room==B12||cores>9", "b a");
    check_matches("--where gpus_free>0", "c");
    check_matches("--gpu 1", "c");
    check_matches("--gpu 16G --cores 8 --mem-free 32G", "c");
    check_matches("--mem-free 33G", "b");
}

#[test]
fn empty_result_shows_match_count_of_each_condition() {
    let outcome = run_against(&lab(), "query --where gpus_free>=2&&cores>=8");
    assert_eq!(outcome.code, Some(4));
    let stderr_lines: Vec<&str> = outcome.stderr.lines().collect();
    assert!(stderr_lines[0].contains("no host is eligible (excluded: 3 not matching)"), "{outcome:?}");
    assert_eq!(
        stderr_lines[1..3],
        [
            "    none of the 3 available hosts matches gpus_free >= 2 (not reported by 2)",
            "    2 of the 3 available hosts match cores >= 8"
        ]
    );
    let explained = run_against(&lab(), "query --where cores>=8 --explain").stderr;
    assert!(explained.contains("does not match cores >= 8 (actual: 4)"), "{explained}");
}

#[test]
fn expression_error_shows_position_and_suggestion() {
    let outcome = run_against(&lab(), "query --where load<3&&gpus_fre>1");
    let stderr_lines: Vec<&str> = outcome.stderr.lines().collect();
    assert_eq!((outcome.code, stderr_lines.len()), (Some(2), 4), "{outcome:?}");
    assert!(stderr_lines[0].ends_with("--where: unknown field or label 'gpus_fre'"));
    assert_eq!(stderr_lines[1..], ["    load<3&&gpus_fre>1", "            ^", "hint: did you mean 'gpus_free'?"]);
    let outcome = Sandbox::new().run("query --where (load<3");
    let stderr_lines: Vec<&str> = outcome.stderr.lines().collect();
    assert_eq!(outcome.code, Some(2), "{outcome:?}");
    assert_eq!(stderr_lines[1..3], ["    (load<3", "           ^"]);
}

#[test]
fn pool_acts_as_named_filter() {
    let settings = "[pool.large]\nwhere = \"cores >= 8\"\n";
    let run = |arguments: &str| Sandbox::new().with_settings(settings).run_against(&lab(), arguments);
    assert_eq!(run("query --pool large --count").stdout, "2\n");
    let outcome = run("query --pool lage");
    assert!(outcome.code == Some(2) && outcome.stderr.contains("did you mean 'large'?"), "{outcome:?}");
    let outcome = Sandbox::new().with_settings("[pool.x]\nwhere = \"cores >=\"\n").run("query");
    assert!(outcome.code == Some(2) && outcome.stderr.contains("pool x: expected a value"), "{outcome:?}");
}

#[test]
fn missing_metric_matches_neither_condition_nor_its_negation() {
    let daemon = FakeDaemon::with_hosts(vec![HostView {
        load1_hundredths: Some(0),
        cores: Some(4),
        ..without_metrics(host_with_load("a", 0.0, 4, 8))
    }]);
    for expression in ["memory_total>1B", "!(memory_total>1B)", "!has(memory_total)&&mem>1B"] {
        assert_eq!(run_against(&daemon, &format!("query --where {expression}")).code, Some(4), "{expression}");
    }
    assert_eq!(run_against(&daemon, "query --where !has(memory_total)").code, Some(0));
}

#[test]
fn column_free_leads_to_field_mem() {
    let without_directories = FakeDaemon::with_hosts(vec![host_with_load("a", 0.2, 4, 8)]);
    for (arguments, code) in [("--sort -free", 0), ("--sort FREE", 0), ("--where free>8", 4), ("--where free>8G", 2)] {
        let outcome = run_against(&without_directories, &format!("query {arguments}"));
        assert!(outcome.code == Some(code) && outcome.stderr.contains("column FREE is the field"), "{outcome:?}");
    }

    for arguments in ["--sort -mem", "--sort free.tmp"] {
        assert_eq!(run_against(&without_directories, &format!("query {arguments}")).stderr, "");
    }
    assert_eq!(run_against(&lab(), "query --sort -free --where free>0").expect_success().stderr, "");
}

#[test]
fn cpus_leads_to_cores() {
    for (arguments, suggestion) in [
        ("query --where cpus>1", "'cores'"),
        ("query --check CPUS>1", "'cores'"),
        ("query --where physical_cpus>1", "'physical_cores'"),
        ("query --sort -cpus", "'cores'"),
        ("query --fields name,cpus", "'cores'"),
        ("query --cpus 4", "'--cores'"),
        ("ssh --cpus 4", "'--cores'"),
        ("query --where gpuss>1", "'gpus'"),
    ] {
        let outcome = run_against(&lab(), arguments);
        assert!(outcome.stderr.contains(&format!("did you mean {suggestion}?")), "{arguments}: {outcome:?}");
    }
    assert!(Sandbox::new().run("settings get host.cpus").stderr.contains("did you mean 'host.cores'?"));
}
