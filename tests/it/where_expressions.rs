//! `--where` and its short forms, as they are typed.

use peermon::model::HostView;

use crate::command::{Place, ask};
use crate::fake_daemon::FakeDaemon;
use crate::rows::{busy, talkative, without_figures};

fn lab() -> FakeDaemon {
    let labelled = HostView { labels: vec!["room=B12".parse().unwrap()], ..busy("a", 0.2, 4, 8) };
    FakeDaemon::knowing(vec![labelled, busy("b", 3.0, 16, 64), talkative(busy("c", 1.0, 8, 32))])
}

#[track_caller]
fn check(arguments: &str, names: &str) {
    let outcome = ask(&lab(), &format!("query {arguments}"));
    assert_eq!(
        (outcome.stdout.split_whitespace().collect::<Vec<_>>().join(" "), outcome.code),
        (names.to_owned(), Some(0)),
        "{outcome:?}"
    );
}

#[test]
fn only_hosts_that_are_as_wanted_are_chosen_and_several_wishes_all_count() {
    check("--where cores>=8 --where load<2", "c");
    check("--where room==B12", "a");
    check("--where label.room==B12||cores>9", "b a");
    check("--where gpus_free>0", "c");
    check("--gpu 1", "c");
    check("--gpu 16G --cores 8 --mem-free 32G", "c");
    check("--mem-free 33G", "b");
}

#[test]
fn where_nobody_fits_it_is_said_which_part_keeps_how_many_out() {
    let outcome = ask(&lab(), "query --where gpus_free>=2&&cores>=8");
    assert_eq!(outcome.code, Some(4));
    let said: Vec<&str> = outcome.stderr.lines().collect();
    assert!(said[0].contains("no host is eligible (excluded: 3 not matching)"), "{outcome:?}");
    assert_eq!(
        said[1..3],
        [
            "    none of the 3 available hosts matches gpus_free >= 2 (not reported by 2)",
            "    2 of the 3 available hosts match cores >= 8"
        ]
    );
    let explained = ask(&lab(), "query --where cores>=8 --explain").stderr;
    assert!(explained.contains("does not match cores >= 8 (actual: 4)"), "{explained}");
}

#[test]
fn a_slip_is_shown_in_its_place_with_the_nearest_name() {
    let outcome = ask(&lab(), "query --where load<3&&gpus_fre>1");
    let said: Vec<&str> = outcome.stderr.lines().collect();
    assert_eq!((outcome.code, said.len()), (Some(2), 4), "{outcome:?}");
    assert!(said[0].ends_with("--where: unknown field or label 'gpus_fre'"));
    assert_eq!(said[1..], ["    load<3&&gpus_fre>1", "            ^", "hint: did you mean 'gpus_free'?"]);
    let outcome = Place::new().run("query --where (load<3");
    let said: Vec<&str> = outcome.stderr.lines().collect();
    assert_eq!(outcome.code, Some(2), "{outcome:?}");
    assert_eq!(said[1..3], ["    (load<3", "           ^"]);
}

#[test]
fn a_pool_of_the_settings_is_a_filter_with_a_name() {
    let settings = "[pool.large]\nwhere = \"cores >= 8\"\n";
    let run = |arguments: &str| Place::new().with_settings(settings).ask(&lab(), arguments);
    assert_eq!(run("query --pool large --count").stdout, "2\n");
    let outcome = run("query --pool lage");
    assert!(outcome.code == Some(2) && outcome.stderr.contains("did you mean 'large'?"), "{outcome:?}");
    let outcome = Place::new().with_settings("[pool.x]\nwhere = \"cores >=\"\n").run("query");
    assert!(outcome.code == Some(2) && outcome.stderr.contains("pool x: expected a value"), "{outcome:?}");
}

#[test]
fn what_a_host_does_not_say_keeps_it_out_either_way() {
    let daemon = FakeDaemon::knowing(vec![HostView {
        load1_hundredths: Some(0),
        cores: Some(4),
        ..without_figures(busy("a", 0.0, 4, 8))
    }]);
    for wish in ["memory_total>1B", "!(memory_total>1B)", "!has(memory_total)&&mem>1B"] {
        assert_eq!(ask(&daemon, &format!("query --where {wish}")).code, Some(4), "{wish}");
    }
    assert_eq!(ask(&daemon, "query --where !has(memory_total)").code, Some(0));
}
