//! Sizes, times, host lists and text files as users write them.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use peermon::facts::{Drain, HostFacts};
use peermon::model::{HostState, HostView};

use crate::command::{Outcome, Place, binary, check_failure};
use crate::fake_daemon::{Answer, FakeDaemon, status, table};
use crate::rows::{busy, host, without_figures};

/// 2037-07-01T06:00Z.
const EXPIRY: u64 = 2_130_040_800;

fn drained(name: &str, reason: &str) -> HostView {
    let mut facts = HostFacts::default();
    Drain { until: Some(EXPIRY), ..Drain::new("ada", reason, 0, None) }.tell(&mut facts);
    HostView { further: facts.more_slow, not_offered: true, ..host(name) }
}

/// Runs a shell command line against a daemon that refuses drains, with exit code 6.
fn shell(place: &Place, line: &str) -> Outcome {
    let hosts = vec![
        busy("node1", 0.0, 4, 8),
        busy("node2", 1.0, 16, 64),
        busy("node10", 2.0, 16, 32),
        drained("node3", "=1+1"),
        drained("node4", "Lüfter"),
        HostView { state: HostState::Dead, ..without_figures(host("node5")) },
    ];
    let daemon = FakeDaemon::answering(Answer::Old(Box::new((table(hosts), status()))));
    let mut command = place.program("/bin/sh", "-c");
    command.arg(format!("peermon() {{ \"$0\" \"$@\"; }}; {line}")).arg(binary());
    command.env("PEERMON_SOCKET", daemon.socket()).env("TZ", "CET-1CEST,M3.5.0,M10.5.0/3").output().unwrap().into()
}

fn peermon(arguments: &str) -> Outcome {
    shell(&Place::new(), &format!("peermon {arguments}"))
}

#[track_caller]
fn words(arguments: &str) -> String {
    let outcome = peermon(arguments);
    assert_eq!(outcome.code, Some(0), "{arguments}: {outcome:?}");
    outcome.stdout.split_whitespace().collect::<Vec<_>>().join(" ")
}

#[test]
fn options_accept_common_spellings() {
    for (options, expected) in [
        ("--mem-free '33 gb' --policy CPU --max-age 2m --output NAMES", "node2"),
        ("--exclude 'node[1-2], NODE3'", "node10"),
        ("--exclude \"$(peermon query --cores 16)\"", "node1"),
        ("--exclude \"$(peermon query --cores 16 --fold)\"", "node1"),
        ("--fold --where 'state == drained'", "node[3-4]"),
        ("--fold --where 'state == down'", "node5"),
        ("--fold --where 'state != dead'", "node[1-2,10]"),
        ("--fold --all --where 'state == UP'", "node[1-2,10]"),
    ] {
        assert_eq!(words(&format!("query {options}")), expected, "{options}");
    }
    assert_eq!(words("mpigen -n 1 -I --format MPICH -").split(' ').count(), 1);
    check_failure(&peermon("query --mem-free 32"), 2, "did you mean 32G?", "");
    check_failure(&peermon("query --at '2999-01-01 08:00'"), 2, "in the future", "");
}

#[test]
fn query_sorts() {
    assert_eq!(words("query --sort name"), "node1 node2 node10");
    assert_eq!(words("query --sort -cores,mem -n 2"), "node10 node2");
    for key in ["mem", "-mem"] {
        assert!(words(&format!("query --all --sort {key}")).ends_with("node5"), "unknown values come last");
    }
    check_failure(&peermon("query --sort speed"), 2, "not a field", "");
}

#[test]
fn csv_has_no_formulas() {
    let query = "query --where drained --sort name --fields drain_reason";
    assert_eq!(words(&format!("{query} --output csv")), "drain_reason '=1+1 Lüfter");
    assert!(words(&format!("{query} --json")).contains("\"=1+1\""));
}

#[test]
fn status_groups_hosts() {
    assert!(words("status").ends_with("dead 1 node5 drained 2 node[3-4] fresh 3 node[1-2,10]"));
    assert_eq!(words("status --json"), words("query --status --json"));
}

#[test]
fn drain_rejects_mistaken_reasons() {
    for (arguments, what, hint) in [
        ("node1,node2", "reason is required", "--reason"),
        ("'node[1-3]'", "reason is required", "--reason"),
        ("\"$(peermon query)\"", "reason is required", "--reason"),
        ("--until tomorrow 08:00", "looks like a time", "quotes"),
        ("node2 --reason exam --until tomorrow 08:00", "looks like a time", "--until 'tomorrow 08:00'"),
        ("node2 --until tomorrow 08:00 exam", "looks like a time", "--until 'tomorrow 08:00'"),
        ("list", "command", "--list"),
        ("nod2 'new disk'", "unknown host 'nod2'", "did you mean 'node2'?"),
        ("'node[4-6]' --reason fan", "unknown host 'node6'", "--all"),
        ("'' --reason fan", "empty", ""),
        ("fan --until '2020-01-01 08:00'", "in the past", ""),
    ] {
        check_failure(&peermon(&format!("drain {arguments}")), 2, what, hint);
    }
    assert_eq!(peermon("drain --reason list").code, Some(6), "the request reaches the daemon");
    assert_eq!(peermon("drain fan --until 36500d").code, Some(6), "11a464b accepts an expiry after 2106");
    assert!(peermon(&format!("drain {}", "x".repeat(100))).stderr.contains("shortened"));
}

#[test]
fn system_drain_uses_sudo_on_every_listed_host() {
    let place = Place::new();
    place.script("ssh", r#"[ "$2" != node10 ] || exit 255; HOST=$2 sh -c "$3""#);
    place.script("id", "echo 1000");
    place.script("sudo", r#"cat >/dev/null; shift 2; echo "$HOST $*""#);
    let outcome = shell(&place, "PATH=$HOME:$PATH; peermon undrain 'node[1-2,10]'");
    assert!(outcome.stdout.contains("node1 undrain\n") && outcome.stdout.contains("node2 undrain\n"), "{outcome:?}");
    assert!(outcome.stderr.contains("returned node[1-2]") && outcome.stderr.contains("failed to undrain node10"));
    assert_eq!(outcome.code, Some(1));
    assert_eq!(shell(&place, "PATH=$HOME:$PATH; peermon drain -p 9 node2 fan").stdout, "node2 drain --stdin -p 9\n");
}

#[test]
fn show_calls_a_fresh_host_up() {
    assert!(words("show node2").contains("State up Last seen"));
}

#[test]
fn gpu_request_without_any_gpus() {
    assert!(peermon("query --gpu 1").stderr.contains("no available host reports a GPU"));
}

#[test]
fn drain_list_shows_local_expiry() {
    let listed = words("drain --list node4");
    assert!(listed.contains("NODELIST Lüfter ada") && listed.ends_with("2037-07-01T08:00 node4"), "{listed}");
}

#[test]
fn doubtful_settings_load_with_warnings() {
    let text = "[host]\nmemory = 16\n[pool.big]\nwhere = 'mem > 32'\n[choose]\nexclude = ['node[1-2]']\n";
    let place = Place::new();
    let folder = place.home.path().join(".config/peermon");
    fs::create_dir_all(&folder).unwrap();
    fs::write(folder.join("peermon.toml"), text).unwrap();
    for command in ["settings check -u", "daemon -u --check", "query --pool big"] {
        let Outcome { code, stderr, .. } = shell(&place, &format!("peermon {command}"));
        assert_eq!(code, Some(0), "{command}: {stderr}");
        assert!(
            stderr.contains(":2: host.memory: '16' has no unit") && stderr.contains(":4: pool big"),
            "{command}: {stderr}"
        );
    }
    assert_eq!(shell(&place, "peermon query").stdout, "node10\n");
    check_failure(&place.run("settings set -u host.memory 32"), 2, "did you mean 32G?", "");
    assert_eq!(place.run("settings set -u gossip.interval 5s").code, Some(0));
}

#[test]
fn invisible_characters_are_named() {
    let outcome = Place::new().with_settings("log =\u{a0}'warn'\n").run("query");
    check_failure(&outcome, 2, "U+00A0", "");
}

#[test]
fn files_may_be_utf16() {
    let place = Place::new();
    assert_eq!(place.run("keygen key").code, Some(0));
    let key = fs::read_to_string(place.home.path().join("key")).unwrap();
    for (name, text) in [("key", &*key), ("seeds", "127.0.0.[2-3]\n"), ("toml", "# Büro\nlog = 'warn'\n")] {
        let (path, text) = (place.home.path().join(name), format!("\u{feff}{}", text.replace('\n', "\r")));
        fs::write(&path, text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>()).unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).unwrap();
    }
    let outcome = place.run("daemon -u --check --key-file key -f seeds");
    assert!(outcome.code == Some(0) && !outcome.stderr.contains("seeds"), "{outcome:?}");
    assert_eq!(place.run("settings get -f toml log").stdout, "warn\n");
}

#[test]
fn huge_files_get_a_short_error() {
    let place = Place::new();
    let write = |name: &str, text: String| fs::write(place.home.path().join(name), text).unwrap();
    write("keys", (0..50_000).map(|number| format!("k{number} = 1\n")).collect());
    write("value", format!("gossip = '{}'", "x".repeat(100_000)));
    write("names", (0..300_000).map(|number| format!("127.0.0.{}\n", number % 200)).collect());
    write("line", "x".repeat(3 << 20));
    for (command, what) in [
        ("settings check -f /dev/zero", "larger than 4 MiB"),
        ("settings check -f keys", "unknown key 'k0'"),
        ("settings check -f value", "invalid type"),
        ("net up -f names", "more than 1000 hosts"),
        ("net up -f line", "too long"),
        ("daemon -u --check -i line", "prefix"),
    ] {
        // The cap on CPU time catches quadratic work, however loaded the machine is.
        let outcome = shell(&place, &format!("ulimit -d 1000000; ulimit -t 10; peermon {command}"));
        assert!(outcome.stderr.len() < 1000, "{command}: {} bytes", outcome.stderr.len());
        assert!(outcome.code == Some(2) && outcome.stderr.contains(what), "{command}: {outcome:?}");
    }
}

#[test]
fn mpigen_warns_about_a_numeric_file_name() {
    assert!(peermon("mpigen -I 3").stderr.contains("did you mean -n 3"));
    assert_eq!(peermon("mpigen -I ./3").stderr, "");
    assert!(!peermon("mpigen -x hosts").stderr.contains("autoMPIgen"));
}
