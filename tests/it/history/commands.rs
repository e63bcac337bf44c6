//! `history`, `events` and `query --at` with periods.

use std::sync::Arc;

use peermon::facts::{Gpu, GpuUnusableReason, Gpus, HostFacts, recent_load};
use peermon::history::History;
use peermon::model::HostView;
use serde_json::Value;

use super::{DAY, HOUR, LAB, LAB_SECONDS, lab_hosts, time};
use crate::command::{Outcome, Sandbox, check_failure, run_against};
use crate::fake_daemon::{Behavior, FakeDaemon, table};
use crate::rows::host_with_load;

fn daemon() -> FakeDaemon {
    let table = table(lab_hosts(LAB_SECONDS)[..3].to_vec());
    FakeDaemon::with_behavior(Behavior::WithHistory(Arc::new((table, LAB.clone(), time(LAB_SECONDS)))))
}

/// The output, with single spaces between its words.
#[track_caller]
fn words(arguments: &str) -> String {
    let outcome = run_against(&daemon(), arguments);
    assert_eq!(outcome.code, Some(0), "{outcome:?}");
    outcome.stdout.split_whitespace().collect::<Vec<_>>().join(" ")
}

fn json(arguments: &str) -> Value {
    serde_json::from_str(&words(&format!("{arguments} --json"))).unwrap()
}

#[track_caller]
fn check(arguments: &str, expected: &str) {
    let text = words(arguments);
    assert!(text.contains(expected), "{arguments}: {text}");
}

#[test]
fn hourly_history_keeps_gaps() {
    let history = json("history node3 --since 30d");
    let load = history["hosts"][0]["day"]["figures"][0]["mean"].as_array().unwrap();
    assert_eq!(load.len(), 240);
    for (hour, value) in load.iter().enumerate() {
        let expected = if [3, 4, 7].contains(&(hour / 24)) { None } else { Some(100) };
        assert_eq!(value.as_u64(), expected, "hour {hour}");
    }
}

#[test]
fn default_period_is_one_day() {
    let day = &json("history node3")["hosts"][0]["day"];
    assert_eq!(day["step_seconds"], 300);
    assert_eq!(day["figures"][0]["mean"].as_array().unwrap().len(), 288);
    assert_eq!(words("events"), "");
}

#[test]
fn csv_covers_period_with_times() {
    for (range, since, until, step) in [
        ("--since 9d --until 8d", 9 * DAY, 8 * DAY, HOUR),
        ("--until 8d", 9 * DAY, 8 * DAY, HOUR),
        ("--until 3h", DAY, 3 * HOUR, 300),
        ("--since 9m --until 2m", 540, 120, 5),
    ] {
        let text = words(&format!("history node3 --csv {range}"));
        let rows: Vec<Vec<&str>> = text.split(' ').skip(1).map(|line| line.split(',').collect()).collect();
        let ends = [&rows[0], &rows[rows.len() - 1]];
        let ages = ends.map(|row| row[0].parse::<u64>().unwrap());
        assert!(ages[0].abs_diff(since) <= step && (until..until + step).contains(&ages[1]), "{range}: {ages:?}");

        let time_column = if step == 5 { 3 } else { 5 };
        let times = ends.map(|row| row[time_column].parse::<jiff::Timestamp>().unwrap().as_second());
        assert_eq!(times[1] - times[0], (ages[0] - ages[1]) as i64);
    }
}

#[test]
fn past_table_reaches_archive() {
    check("query --at 9d", "big1 up 32.0");
    check("query --at 9d", "old4.example.edu up 2.0");
    check("query --at 160h", "node3 dead -");
    check("query --at 125h", "node3 dead -");
    check("query --at 60h", "node3 unknown");
    check("query --at 25h", "node3 up 8.0");
    check("query --at 23h", "node3 up 8.0");
}

#[test]
fn retired_host_remains_only_in_history() {
    for arguments in
        ["query --all --json", "query --at 1h", "query --at 4d", "history --all", "history --all --since 7d"]
    {
        assert!(!words(arguments).contains("old4"), "{arguments}");
    }
    check("history old4 --since 30d", "old4.example.edu: left");
    check_failure(&run_against(&daemon(), "history old4"), 4, "last 24 hours", "--since 30d");
}

#[test]
fn events_filter_by_host_and_period() {
    let kinds = |arguments| -> Vec<Value> {
        json(arguments)["events"].as_array().unwrap().iter().map(|event| event["what"].clone()).collect()
    };
    assert_eq!(kinds("events --since 30d"), ["left", "dead", "back"]);
    assert_eq!(kinds("events NODE3 --since 30d --until 6d"), ["dead"]);
    check_failure(&run_against(&daemon(), "events nod3"), 4, "unknown host", "node3");
}

#[test]
fn summary_weights_hosts_by_size() {
    let summary = json("history --all --since 10d");
    for (pointer, expected) in [
        ("/hosts/0/load_mean", 32.0 * 3.0 / 9.0),
        ("/hosts/0/load_max", 32.0),
        ("/hosts/0/gpus_busy_percent_mean", 100.0 * 3.0 / 9.0),
        ("/hosts/1/observed_percent", 90.0),
        ("/hosts/1/up_percent", 100.0 * 7.0 / 9.0),
        ("/hosts/1/up_seconds", 7.0 * DAY as f64),
        ("/total/gpus", 8.0),
        ("/total/gpus_busy_percent_mean", 100.0 * (6.0 * 3.0 + 2.0 * 9.0) / (8.0 * 9.0)),
        ("/total/gpus_all_busy_percent", 100.0 * 3.0 / 9.0),
        ("/total/load_mean", (32.0 * 3.0 + 4.0 * 9.0 + 8.0 * 7.0 + 2.0 * 2.0) / 9.0),
        ("/total/load_max", 46.0),
    ] {
        let value = summary.pointer(pointer).and_then(Value::as_f64).expect(pointer);
        assert!((value / expected - 1.0).abs() < 0.01, "{pointer}: {value}, expected {expected}");
    }
    check("history --all --since 20d", "node3 45 % 77 % 8 8.0 8.0");
}

#[test]
fn summary_csv_matches_json() {
    let total = &json("history --all --since 10d")["total"];
    let csv = words("history --all --since 10d --csv");
    let lines: Vec<Vec<&str>> = csv.split(' ').map(|line| line.split(',').collect()).collect();
    for (key, value) in total.as_object().unwrap() {
        let column = lines[0].iter().position(|name| name == key).expect(key);
        assert_eq!(lines.last().unwrap()[column].parse().ok(), value.as_f64(), "{key}");
    }
}

#[test]
fn impossible_periods_are_explained() {
    let daemon = daemon();
    check_failure(&run_against(&daemon, "history --since 2d --until 7d"), 2, "later than --until", "swap");
    for arguments in ["history node3 --until 20d", "history --all --until 20d", "query --at 20d"] {
        check_failure(&run_against(&daemon, arguments), 4, "no history for", "only the last 9 d");
    }
    assert!(run_against(&daemon, "history --since 31d").stderr.contains("at most 30 days"));
    for since in ["31d", "1M", "1month"] {
        let outcome = run_against(&daemon, &format!("history --since {since}"));
        assert!(outcome.code == Some(2) && outcome.stderr.contains("30d"), "{outcome:?}");
    }
}

#[test]
fn hint_for_overnight_range_works() {
    let daemon = daemon();
    let run = |since: &str, until: &str| -> Outcome {
        let sandbox = Sandbox::new();
        let mut command = sandbox.peermon(&format!("history --all --json --since {since} --until {until}"));
        command.env("TZ", "UTC").arg("--socket").arg(daemon.socket()).output().unwrap().into()
    };
    let now = jiff::Timestamp::now();
    let time = |hours, layout: &str| (now + jiff::SignedDuration::from_hours(hours)).strftime(layout).to_string();

    let until = time(6, "%H:%M");
    let earlier_start = time(-26, "%Y-%m-%dT%H:%M");
    check_failure(&run(&time(-2, "%H:%M"), &until), 2, "later than --until", &format!("--since {earlier_start}"));
    assert_eq!(run(&earlier_start, &until).code, Some(0));
}

#[test]
fn printed_time_is_accepted() {
    let events = words("events node3 --since 30d");
    let printed = events.split(" node3").next().unwrap();
    let now = jiff::ZonedDateTime::now();
    let parsed = peermon::model::parse::time::parse_past(printed, &now).unwrap();
    assert_eq!(((now.timestamp().as_second() - parsed.as_second()) as f64 / DAY as f64).round(), 7.0);
}

#[test]
fn events_name_unobserved_periods() {
    assert!(run_against(&daemon(), "events node3 --since 5d").stderr.contains("nothing is known about node3 from"));
    let gaps = &json("events node3 --since 5d")["unobserved"];
    assert_eq!(
        *gaps,
        serde_json::json!([{"name": "node3", "from_seconds": 3 * DAY - 5, "until_seconds": 2 * DAY - 5}])
    );
}

#[test]
fn summary_keeps_to_its_period() {
    assert_eq!(json("history --all --since 200h30m --until 190h30m")["hosts"][0]["up_seconds"], 10 * HOUR);
}

/// The words of the last 40 seconds' history and summary, if `host` has replaced an idle one for that time.
fn recent_tables(mut host: HostView, facts: &HostFacts) -> [String; 2] {
    for (number, bytes) in facts.metadata_facts.iter().chain(facts.report_facts.iter()) {
        host.further.put(number, bytes);
    }
    let mut history = History::new(time(0), 24, false);
    for second in (0..=200).step_by(5) {
        let sample = if second > 160 { host.clone() } else { host_with_load("n", 0.0, 2, 8) };
        history.record_host_samples(time(second), [sample].into_iter());
    }

    let daemon = FakeDaemon::with_behavior(Behavior::WithHistory(Arc::new((table(vec![host]), history, time(200)))));
    ["history n --since 40s", "history --all --since 40s"]
        .map(|arguments| run_against(&daemon, arguments).stdout.split_whitespace().collect::<Vec<_>>().join(" "))
}

#[test]
fn load_is_the_load_average() {
    for (load, running, cores) in [(60.0, 0, 8), (1.0, 100, 256), (106.0, 10_600, 2)] {
        let mut facts = HostFacts::default();
        recent_load::add_to_facts(&mut facts, running);
        let [host, all] = recent_tables(host_with_load("n", load, cores, 8), &facts);
        assert!(host.contains(&format!("mean {load:.1}, max {load:.1}")), "{host}");
        assert!(all.contains(&format!("n 100 % 100 % {cores} {load:.1} {load:.1}")), "{all}");
    }
}

#[test]
fn taken_gpus_are_usable_but_may_idle() {
    let idle = Gpu { model: "T4".to_owned(), free: Some(true), utilization_percent: Some(0), ..Gpu::default() };
    let prohibited = idle.clone().into_unusable(GpuUnusableReason::ComputeDisabled);
    let taken = Gpu { free: Some(false), ..idle.clone() };
    for (list, ending) in [(vec![idle, prohibited], " 1 0 % 0 % 0 % 0 %"), (vec![taken; 2], " 2 100 % 100 % 0 % 100 %")]
    {
        let mut facts = HostFacts::default();
        Gpus { trouble: None, list }.add_to_facts(&mut facts);
        let [_, all] = recent_tables(host_with_load("n", 0.0, 2, 8), &facts);
        assert!(all.contains("GPUS TAKEN MAX UTIL NONE FREE") && all.ends_with(ending), "{all}");
    }
}
