use std::path::Path;
use std::sync::LazyLock;

use super::*;
use crate::config::FileSettings;
use crate::launch::reserve::attempts::Attempts;
use crate::launch::ssh::options::SshOptions;
use crate::model::HostState;

static CONSOLE: LazyLock<Console> = LazyLock::new(|| Console::new("test"));

fn launcher(settings: &str, options: LaunchOptions) -> Launcher<'static> {
    let (files, _) = FileSettings::parse(Path::new("peermon.toml"), settings).unwrap();
    let query = HostQuery::without_daemon(files, &CONSOLE);
    let login = LoginSettings::new(&query.settings, SshOptions::default());
    Launcher::new(query, login, options, &CONSOLE)
}

fn selecting(selection: HostSelectionMode) -> LaunchOptions {
    LaunchOptions { selection, may_use_daemon_placement: true, ..LaunchOptions::default() }
}

fn named(name: &str) -> LaunchOptions {
    selecting(HostSelectionMode::Named(name.parse().unwrap()))
}

/// Host `hN` has one core and a load of N.
fn hosts(count: u8) -> HostTable {
    let hosts = (0..count).map(|number| HostView {
        id: NodeId::from_u64(number.into()),
        load1_hundredths: Some(u32::from(number) * 100),
        cores: Some(1),
        memory_available_mib: Some(64_000),
        ..HostView::without_metrics(format!("h{number}").parse().unwrap(), [127, 0, 1, number].into(), 0)
    });
    HostTable {
        own: NodeId::from_u64(0),
        interval_hundredths: 100,
        isolated: false,
        up_seconds: 60,
        hosts: hosts.collect(),
        hanging: Vec::new(),
    }
}

fn names(hosts: &[&HostView]) -> String {
    hosts.iter().map(|host| host.name.as_str()).collect::<Vec<_>>().join(" ")
}

fn shortlist(launcher: &Launcher<'_>, table: &HostTable) -> Result<String, Exit> {
    let mut ranking = launcher.query.rank(table);
    launcher.adjust_ranking(&mut ranking, false, |_| {});
    launcher.demote_refusing_hosts(&mut ranking, false);
    launcher.shortlist(table, &ranking).map(|hosts| names(&hosts)).map_err(|failure| failure.exit)
}

#[test]
fn option_and_setting_limit_candidates() {
    for (settings, max_candidates, expected) in
        [("", None, "h0 h1 h2 h3 h4 h5"), ("ssh.tries = 3", None, "h0 h1 h2"), ("ssh.tries = 3", Some(Count(1)), "h0")]
    {
        let launcher = launcher(settings, LaunchOptions { max_candidates, ..LaunchOptions::default() });
        assert_eq!(shortlist(&launcher, &hosts(9)).unwrap(), expected);
    }
}

#[test]
fn unlisted_names_are_never_tried() {
    let launcher = launcher("ssh.names = ['h2']", LaunchOptions::default());
    assert_eq!(shortlist(&launcher, &hosts(3)).unwrap(), "h2");
    assert_eq!(shortlist(&launcher, &hosts(2)), Err(Exit::NoEligibleHost));
}

#[test]
fn named_host_has_no_substitute() {
    let launcher = launcher("", named("h2"));
    let mut table = hosts(3);
    assert_eq!(shortlist(&launcher, &table).unwrap(), "h2");

    table.hosts[2].state = HostState::Dead;
    assert_eq!(shortlist(&launcher, &table), Err(Exit::NoEligibleHost));
}

#[test]
fn sticky_host_survives_small_changes() {
    let launcher = launcher("ssh.tries = 1", selecting(HostSelectionMode::Sticky));
    let mut table = hosts(2);
    let choices = [[0, 10], [10, 0], [0, 900], [900, 0]].map(|loads| {
        table.hosts[0].load1_hundredths = Some(loads[0]);
        table.hosts[1].load1_hundredths = Some(loads[1]);
        shortlist(&launcher, &table).unwrap()
    });
    assert_eq!(choices[0], choices[1]);
    assert_eq!(choices[2..], ["h0", "h1"]);
}

#[test]
fn only_logins_demote_refusing_hosts() {
    let state = tempfile::tempdir().unwrap();
    let table = hosts(3);
    for (work, expected, uses_daemon) in [(Work::Login, "h1 h2 h0", false), (Work::Job, "h0 h1 h2", true)] {
        let mut launcher = launcher("", LaunchOptions { work, ..selecting(HostSelectionMode::Best) });
        launcher.query.settings.environment.state_folder = Some(state.path().into());
        refusals::record_login(&launcher.query.settings.environment, table.hosts[0].id, true);

        assert_eq!(shortlist(&launcher, &table).unwrap(), expected);
        assert_eq!(launcher.should_use_daemon_placement.get(), uses_daemon);
    }
}

#[test]
fn daemon_places_a_free_choice_once() {
    let uncounted = LaunchOptions { no_pending: true, ..selecting(HostSelectionMode::Best) };
    for options in [uncounted, named("h0"), selecting(HostSelectionMode::Sticky)] {
        assert!(!launcher("", options).should_use_daemon_placement.get());
    }

    let launcher = launcher("", selecting(HostSelectionMode::Best));
    assert!(launcher.should_use_daemon_placement.get());
    let table = hosts(1);
    launcher.spread_burst(&table, &mut launcher.query.rank(&table));
    assert!(!launcher.should_use_daemon_placement.get());
}

#[test]
fn earlier_attempts_reorder_hosts() {
    let launcher = launcher("", LaunchOptions::default());
    let table = hosts(4);
    let mut attempts = Attempts::default();
    attempts.policy.record_previous_attempt(table.hosts[0].id);
    attempts.preferred_host = Some(table.hosts[3].id);

    let mut ranking = launcher.query.rank(&table);
    launcher.adjust_ranking(&mut ranking, false, |ranking| attempts.reorder(ranking));
    assert_eq!(names(&ranking.best(4)), "h3 h1 h2 h0");
}

#[test]
fn busy_hosts_can_become_eligible() {
    let mut launcher = launcher("ssh.names = ['h0', 'h1', 'h2']", LaunchOptions::default());
    launcher.query.add_filter("load1 < 0.5");
    launcher.query.add_filter("cores == 1");
    let mut table = hosts(4);
    table.hosts[2].cores = Some(2);

    assert_eq!(names(&launcher.busy_hosts(&table, &launcher.query.rank(&table))), "h1");
}
