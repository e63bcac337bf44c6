//! The same host again, pools behind an @, questions of scripts, and files for launchers of many kinds.

use std::collections::BTreeSet;
use std::fs;

use peermon::facts::{Drain, HostFacts};
use peermon::model::{HostState, HostView};
use peermon::wire::client::{NOT_REMEMBERED, Reply};

use crate::command::{Outcome, Place, ask, check_failure};
use crate::fake_daemon::{Answer, FakeDaemon};
use crate::rows::{busy, talkative};

/// Ten that are as good as each other, and one that is busy.
fn equals() -> FakeDaemon {
    let idle = (0..10).map(|number| busy(&format!("node{number}"), 0.0, 8, 64));
    FakeDaemon::knowing(idle.chain([busy("busy", 8.0, 8, 64)]).collect())
}

/// Where `arguments` lead; `place` is the user's home.
fn goes(place: &Place, daemon: &FakeDaemon, arguments: &str) -> Outcome {
    let mut command = place.peermon(&format!("ssh --no-probe {arguments}"));
    let outcome: Outcome =
        command.arg("--socket").arg(daemon.socket()).env("PEERMON_SSH", "/bin/echo").output().unwrap().into();
    let host = outcome.stdout.split_whitespace().last().unwrap_or_default().to_owned();
    Outcome { stdout: host, ..outcome }
}

#[test]
fn a_sticky_user_gets_the_same_host_whatever_is_drawn_as_long_as_it_is_good() {
    let (place, daemon) = (Place::new(), equals());
    let drawn = |options: &str| -> BTreeSet<String> {
        (0..10).map(|seed| goes(&place, &daemon, &format!("--seed {seed} {options}")).stdout).collect()
    };
    assert!(drawn("").len() > 2);
    let always = drawn("--sticky");
    assert_eq!(always.len(), 1, "{always:?}");
    let usual = always.first().unwrap();
    let without = drawn(&format!("--sticky --exclude {usual}"));
    assert!(without.len() == 1 && !without.contains(usual), "{without:?}");
}

#[test]
fn back_leads_where_one_was_last_as_long_as_that_host_lives() {
    let (place, daemon) = (Place::new(), equals());
    check_failure(&goes(&place, &daemon, "--back"), 125, "no previous host is recorded", "best host");
    let first = goes(&place, &daemon, "--exclude node0,node1").stdout;
    assert_eq!(goes(&place, &daemon, "--back").stdout, first);
    let others = FakeDaemon::knowing(vec![busy("elsewhere", 0.0, 8, 64)]);
    let what = format!("{first}, your previous host, is no longer known");
    check_failure(&goes(&place, &others, "--back"), 125, &what, "best host");
}

#[test]
fn a_pool_may_stand_behind_the_at_sign() {
    let place = Place::new();
    let settings = place.home.path().join(".config/peermon");
    fs::create_dir_all(&settings).unwrap();
    fs::write(settings.join("peermon.toml"), "[pool.slow]\nwhere = \"load > 1\"\n").unwrap();
    assert_eq!(goes(&place, &equals(), "@slow").stdout, "busy");
    assert_eq!(goes(&place, &equals(), "ada@slow").stdout, "ada@busy");
    check_failure(&goes(&place, &equals(), "ada@slwo"), 125, "unknown pool 'slwo'", "did you mean 'slow'?");
    check_failure(&goes(&place, &equals(), "@"), 125, "expected a user name", "");
}

#[test]
fn a_script_can_ask_whether_something_is_so_here() {
    let daemon = FakeDaemon::knowing(vec![busy("here", 3.0, 8, 64)]);
    let asked = |option: &str| {
        let outcome = ask(&daemon, &format!("query {option}"));
        (outcome.stdout.is_empty(), outcome.code)
    };
    assert_eq!(asked("--check load<4"), (true, Some(0)));
    assert_eq!(asked("--check load<2"), (true, Some(4)));
    assert_eq!(asked("--check-limit load<4"), (true, Some(0)));
    assert_eq!(asked("--check-limit load<2"), (true, Some(1)));
    // GNU parallel kills a job where a limit ends with 2.
    assert_eq!(Place::new().run("query --check-limit load<2 --socket /nowhere").code, Some(1));
    let mistyped = ask(&daemon, "query --check-limit load<");
    assert!(mistyped.code == Some(1) && mistyped.stderr.contains("expected a value"), "{mistyped:?}");
    let misspelt = ask(&daemon, "query --check-limit lod<2");
    assert!(misspelt.code == Some(1) && misspelt.stderr.contains("did you mean 'load'?"), "{misspelt:?}");
}

#[test]
fn whoever_wants_to_see_all_hosts_of_a_kind_sees_those_that_are_not_offered_too() {
    let gone = HostView { state: HostState::Dead, ..busy("gone", 0.0, 64, 512) };
    let collector = HostView { collector: true, ..busy("server", 0.0, 4, 8) };
    let daemon = FakeDaemon::knowing(vec![gone, collector, busy("small", 2.0, 8, 64), busy("big", 2.0, 64, 64)]);
    let asked = |options: &str| ask(&daemon, &format!("query --all {options}")).stdout;
    assert_eq!(asked("--where state==dead"), "gone\n");
    assert_eq!(asked("--where cores>=64"), "big\ngone\n");
    assert_eq!(asked("--exclude gone,small"), "big\nserver\n");
    assert_eq!(asked("--where cores>99 --count"), "0\n");
    assert_eq!(asked("--count"), "4\n");
}

#[test]
fn a_drain_that_a_full_disk_forgets_is_no_refusal() {
    let said = format!("{NOT_REMEMBERED}: No space left on device");
    let daemon = FakeDaemon::answering(Answer::Always(Reply::Refused(said)));
    let outcome = ask(&daemon, "undrain");
    check_failure(&outcome, 1, "could not be saved: No space left", "free some disk space");
}

#[test]
fn who_waits_is_told_what_is_missing_and_ends_when_the_time_is_over() {
    let daemon = equals();
    let outcome = ask(&daemon, "query --where cores>=99 --wait 1");
    assert_eq!(outcome.code, Some(4));
    let said: Vec<&str> = outcome.stderr.lines().collect();
    assert!(said[0].starts_with("peermon query: waiting: no host is eligible"), "{outcome:?}");
    assert!(outcome.stderr.contains("timed out after 1s: no host is eligible"), "{outcome:?}");
    check_failure(&ask(&daemon, "query --wait soon"), 2, "'soon' is not a duration", "");
}

#[test]
fn each_launcher_gets_its_own_kind_of_file() {
    let two = vec![busy("a", 0.0, 4, 64), busy("b", 2.0, 8, 64)];
    let daemon = FakeDaemon::knowing(two);
    for (format, expected) in [
        ("deepspeed", "10.0.0.1 slots=4\n10.0.0.2 slots=8\n"),
        ("torchrun", "--nnodes=2 --nproc-per-node=4 --rdzv-backend=c10d --rdzv-endpoint=10.0.0.1:29400\n"),
        ("ray", "provider:\n    type: local\n    head_ip: \"10.0.0.1\"\n    worker_ips: [\"10.0.0.2\"]\n"),
        ("dask", "10.0.0.1\n10.0.0.2\n"),
        ("parallel", "4/10.0.0.1\n8/10.0.0.2\n"),
    ] {
        let said = ask(&daemon, &format!("mpigen -i -I -n 2 -q --cpu-delta 0 --format {format}")).stdout;
        let addresses = |host: &str| ask(&daemon, &format!("query --where name=={host} -I")).stdout.trim().to_owned();
        let expected = expected.replace("10.0.0.1", &addresses("a")).replace("10.0.0.2", &addresses("b"));
        assert_eq!(said, expected, "{format}");
    }
}

#[test]
fn as_many_slots_as_free_gpus_are_written_and_hosts_without_any_are_left_out() {
    let gpus = HostView { load1_hundredths: Some(100), ..talkative(busy("gpus", 1.0, 8, 32)) };
    let free = ask(&FakeDaemon::knowing(vec![gpus.clone()]), "query --fields gpus_free --output csv").stdout;
    let free = free.lines().nth(1).unwrap().to_owned();
    let daemon = FakeDaemon::knowing(vec![busy("idle", 0.0, 8, 64), gpus]);
    let said = ask(&daemon, "mpigen -i -I -n 2 -s gpus").stdout;
    assert!(said.lines().count() == 1 && said.trim().ends_with(&format!(" slots={free}")), "{said}");
}

#[test]
fn a_drained_host_is_left_out_by_every_command_at_once() {
    let mut facts = HostFacts::default();
    Drain::new("ada", "new disk", 60, Some(100)).tell(&mut facts);
    let drained = HostView { not_offered: true, further: facts.more_slow, ..busy("best", 0.0, 64, 512) };
    let daemon = FakeDaemon::knowing(vec![drained, busy("next", 2.0, 8, 64)]);
    for command in ["query", "mpigen -i --format hosts -I", "ssh -i"] {
        let said = ask(&daemon, command);
        assert!(!said.stdout.contains("best") && said.stdout.lines().count() == 1, "{command}: {said:?}");
    }
    assert_eq!(goes(&Place::new(), &daemon, "").stdout, "next");
    assert!(ask(&daemon, "query --explain").stderr.contains("drained: new disk"));
}

#[test]
fn shells_are_told_what_an_expression_may_begin_with() {
    let labelled = HostView { labels: vec!["room=B12".parse().unwrap()], ..busy("a", 0.2, 4, 8) };
    let said = ask(&FakeDaemon::knowing(vec![labelled]), "query --words where").stdout;
    let words: BTreeSet<&str> = said.lines().collect();
    assert!(["gpus_free", "load1", "label.room"].iter().all(|word| words.contains(word)), "{said}");
}
