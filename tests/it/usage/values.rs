//! Sizes, times, host lists and text files as users write them.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use peermon::facts::{Drain, HostFacts};
use peermon::model::{HostState, HostView, NodeId};

use crate::command::{Outcome, Sandbox, binary, check_failure};
use crate::fake_daemon::{Behavior, FakeDaemon, status, table};
use crate::rows::{host, host_with_load, without_metrics};

/// 2037-07-01T06:00Z.
const EXPIRY: u64 = 2_130_040_800;

fn drained_host(name: &str, reason: &str) -> HostView {
    let mut facts = HostFacts::default();
    Drain { until: Some(EXPIRY), ..Drain::new("ada", reason, 0, None) }.add_to_facts(&mut facts);
    HostView { further: facts.metadata_facts, not_offered: true, ..host(name) }
}

/// Runs a shell command line against a daemon that refuses drains, with exit code 6.
fn run_shell(sandbox: &Sandbox, line: &str) -> Outcome {
    let hosts = vec![
        host_with_load("node1", 0.0, 4, 8),
        host_with_load("node2", 1.0, 16, 64),
        host_with_load("node10", 2.0, 16, 32),
        drained_host("node3", "=1+1"),
        drained_host("node4", "Lüfter"),
        HostView { state: HostState::Dead, ..without_metrics(host("node5")) },
    ];
    let daemon = FakeDaemon::with_behavior(Behavior::OldDaemon(Box::new((table(hosts), status()))));
    let mut command = sandbox.program("/bin/sh", "-c");
    command.arg(format!("peermon() {{ \"$0\" \"$@\"; }}; {line}")).arg(binary());
    command.env("PEERMON_SOCKET", daemon.socket()).env("TZ", "CET-1CEST,M3.5.0,M10.5.0/3").output().unwrap().into()
}

fn run_peermon(arguments: &str) -> Outcome {
    run_shell(&Sandbox::new(), &format!("peermon {arguments}"))
}

#[track_caller]
fn normalized_stdout(arguments: &str) -> String {
    let outcome = run_peermon(arguments);
    assert_eq!(outcome.code, Some(0), "{arguments}: {outcome:?}");
    outcome.stdout.split_whitespace().collect::<Vec<_>>().join(" ")
}

#[test]
fn option_values_accept_alternative_spellings() {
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
        assert_eq!(normalized_stdout(&format!("query {options}")), expected, "{options}");
    }
    assert_eq!(normalized_stdout("mpigen -n 1 -I --format MPICH -").split(' ').count(), 1);
    check_failure(&run_peermon("query --mem-free 32"), 2, "did you mean 32G?", "");
    check_failure(&run_peermon("query --at '2999-01-01 08:00'"), 2, "in the future", "");
}

#[test]
fn query_sorts_by_fields() {
    assert_eq!(normalized_stdout("query --sort name"), "node1 node2 node10");
    assert_eq!(normalized_stdout("query --sort -cores,mem -n 2"), "node10 node2");
    for key in ["mem", "-mem"] {
        assert!(normalized_stdout(&format!("query --all --sort {key}")).ends_with("node5"), "unknown values come last");
    }
    check_failure(&run_peermon("query --sort speed"), 2, "not a field", "");
}

#[test]
fn csv_output_contains_no_spreadsheet_formulas() {
    let query = "query --where drained --sort name --fields drain_reason";
    assert_eq!(normalized_stdout(&format!("{query} --output csv")), "drain_reason '=1+1 Lüfter");
    assert!(normalized_stdout(&format!("{query} --json")).contains("\"=1+1\""));
}

#[test]
fn status_command_groups_hosts_by_state() {
    assert!(normalized_stdout("status").ends_with("dead 1 node5 drained 2 node[3-4] up 3 node[1-2,10]"));
    assert_eq!(normalized_stdout("status --json"), normalized_stdout("query --status --json"));
}

#[test]
fn drain_command_rejects_ambiguous_or_invalid_arguments() {
    for (arguments, message, hint) in [
        ("node1,node2", "reason is required", "--reason"),
        ("'node[1-3]'", "reason is required", "--reason"),
        ("\"$(peermon query)\"", "reason is required", "--reason"),
        ("--until tomorrow 08:00", "looks like a time", "quotes"),
        ("node2 --reason exam --until tomorrow 08:00", "looks like a time", "--until 'tomorrow 08:00'"),
        ("node2 --until tomorrow 08:00 exam", "looks like a time", "--until 'tomorrow 08:00'"),
        ("list", "command", "--list"),
        ("nod2 'new disk'", "unknown host 'nod2'", "did you mean 'node2'?"),
        ("node2 new disk", "unknown host 'new'", "--all"),
        ("node2 --reason new disk", "unknown host 'disk'", "quotes"),
        ("--reason swap with node2", "unknown host 'with'", "quotes"),
        ("'node[6-7]' --reason fan", "unknown host 'node6'", "--all"),
        ("'' --reason fan", "empty", ""),
        ("fan --until '2020-01-01 08:00'", "in the past", ""),
    ] {
        check_failure(&run_peermon(&format!("drain {arguments}")), 2, message, hint);
    }
    assert_eq!(run_peermon("drain --reason list").code, Some(6), "the request reaches the daemon");
    assert_eq!(run_peermon("drain fan --until 36500d").code, Some(6), "an expiry after 2106 is accepted");
    assert!(run_peermon(&format!("drain {}", "x".repeat(100))).stderr.contains("shortened"));
}

#[test]
fn unquoted_reason_drains_no_host_with_plain_name() {
    let daemon = FakeDaemon::with_hosts(vec![host("sage"), host("basil")]);
    let sandbox = Sandbox::new();
    sandbox.write_script("ssh", "cat >/dev/null");
    let path = format!("{}:/usr/bin:/bin", sandbox.home.path().display());

    for arguments in [
        "drain --reason swap with basil",
        "drain basil --reason new disk",
        "drain basil --reason exam cs31",
        "drain basil --reason exam cs-31",
        "drain basil --reason new disk.",
    ] {
        let mut command = sandbox.program(binary(), arguments);
        let outcome: Outcome =
            command.env("PATH", &path).env("PEERMON_SOCKET", daemon.socket()).output().unwrap().into();
        check_failure(&outcome, 2, "unknown host", "quotes");
    }
}

#[test]
fn stray_word_changes_no_host() {
    let sandbox = Sandbox::new();
    sandbox.write_script("ssh", "cat >/dev/null; echo contacted");
    for command in ["undrain", "drain --reason fan", "drain --reason 'new disk'"] {
        let outcome = run_shell(&sandbox, &format!("PATH=$HOME:$PATH; peermon {command} 'node[2-4]' except node3"));
        assert_eq!(outcome.stdout, "", "{command}");
        check_failure(&outcome, 2, "unknown host 'except'", "query --all");
    }

    let outcome = run_shell(&sandbox, "PATH=$HOME:$PATH; peermon undrain node2 gpu7");
    assert_eq!((outcome.code, &*outcome.stdout), (Some(1), "contacted\n"), "{outcome:?}");
}

#[test]
fn failed_host_lookup_changes_no_host() {
    let sandbox = Sandbox::new();
    sandbox.write_script("ssh", "cat >/dev/null; echo contacted");
    let path = format!("{}:/usr/bin:/bin", sandbox.home.path().display());
    let broken = FakeDaemon::with_behavior(Behavior::Bytes(Vec::new()));
    let absent = sandbox.home.path().join("absent.sock");

    for arguments in ["undrain node1", "drain node1 fan"] {
        let mut command = sandbox.program(binary(), arguments);
        command.env("PATH", &path);
        let outcome: Outcome = command.env("PEERMON_SOCKET", broken.socket()).output().unwrap().into();
        assert_eq!((outcome.code, &*outcome.stdout), (Some(3), ""), "{outcome:?}");

        let outcome: Outcome = command.env("PEERMON_SOCKET", &absent).output().unwrap().into();
        assert_eq!(outcome.expect_success().stdout, "contacted\n");
    }
}

#[test]
fn remote_drain_uses_sudo_on_every_listed_host() {
    let sandbox = Sandbox::new();
    sandbox.write_script("ssh", r#"[ "$2" != node10 ] || exit 255; HOST=$2 sh -c "$3""#);
    sandbox.write_script("id", "echo 1000");
    sandbox.write_script("sudo", r#"cat >/dev/null; shift 2; echo "$HOST $*""#);
    let outcome = run_shell(&sandbox, "PATH=$HOME:$PATH; peermon undrain 'node[1-2,10]'");
    assert!(outcome.stdout.contains("node1 undrain\n") && outcome.stdout.contains("node2 undrain\n"), "{outcome:?}");
    assert!(outcome.stderr.contains("returned node[1-2]") && outcome.stderr.contains("failed to undrain node10"));
    assert_eq!(outcome.code, Some(1));
    assert_eq!(
        run_shell(&sandbox, "PATH=$HOME:$PATH; peermon drain -p 9 node2 fan").stdout,
        "node2 drain --stdin -p 9\n"
    );
}

#[test]
fn sudo_hint_names_the_refused_command() {
    let sandbox = Sandbox::new();
    sandbox.write_script("ssh", r#"sh -c "$3""#);
    sandbox.write_script("id", "echo 1000");
    sandbox.write_script("sudo", r#"cat >/dev/null; shift 2; echo "'peermon $*'"; exit 1"#);
    for arguments in ["drain node2 fan", "drain -p 9 node2 fan", "undrain node2", "undrain -p 9 node2"] {
        let outcome = run_shell(&sandbox, &format!("PATH=$HOME:$PATH; peermon {arguments}"));
        assert!(outcome.stdout.contains("drain") && outcome.stderr.contains(outcome.stdout.trim()), "{outcome:?}");
    }
}

#[test]
fn drain_continues_past_absent_hosts() {
    let in_state = |name, state| HostView { state, ..host(name) };
    let daemon = FakeDaemon::with_hosts(vec![
        host("login"),
        // Its row from before a change of address.
        HostView { id: NodeId::from_u64(1), ..in_state("node1", HostState::Left) },
        host("node1"),
        in_state("node2", HostState::Left),
        in_state("node4", HostState::Dead),
    ]);
    let sandbox = Sandbox::new();
    sandbox.write_script("ssh", r#"cat >/dev/null; echo "$@" | grep -o '^.*node[0-9]'"#);
    let path = format!("{}:/usr/bin:/bin", sandbox.home.path().display());

    for arguments in [
        "drain node[1-4] exam",
        "drain node1 node2 node3 node4 exam",
        "drain node1 node2 node3 node4 --reason exam",
        "undrain node[1-4]",
    ] {
        let mut command = sandbox.program(binary(), arguments);
        let outcome: Outcome =
            command.env("PATH", &path).env("PEERMON_SOCKET", daemon.socket()).output().unwrap().into();

        assert_eq!(outcome.stdout, "-- node1\n-oConnectTimeout=5 -- node4\n", "{outcome:?}");
        assert!(outcome.stderr.contains("node[1,4]"), "{outcome:?}");
        assert!(outcome.stderr.contains("node2 (shut down); node3 (unknown host)"), "{outcome:?}");
        assert_eq!(outcome.code, Some(1));
    }
}

#[test]
fn show_command_displays_fresh_host_as_up() {
    assert!(normalized_stdout("show node2").contains("State up Last seen"));
}

#[test]
fn gpu_request_in_lab_without_gpus_is_explained() {
    assert!(run_peermon("query --gpu 1").stderr.contains("no available host reports a GPU"));
}

#[test]
fn drain_list_shows_expiry_in_local_time() {
    let listing = normalized_stdout("drain --list node4");
    assert!(listing.contains("NODELIST Lüfter ada") && listing.ends_with("2037-07-01T08:00 node4"), "{listing}");
}

#[test]
fn ambiguous_settings_load_with_warnings() {
    let text = "[host]\nmemory = 16\n[pool.big]\nwhere = 'mem > 32'\n[choose]\nexclude = ['node[1-2]']\n";
    let sandbox = Sandbox::new();
    let config_dir = sandbox.home.path().join(".config/peermon");
    fs::create_dir_all(&config_dir).unwrap();
    fs::write(config_dir.join("peermon.toml"), text).unwrap();
    for command in ["settings check -u", "daemon -u --check", "query --pool big"] {
        let Outcome { code, stderr, .. } = run_shell(&sandbox, &format!("peermon {command}"));
        assert_eq!(code, Some(0), "{command}: {stderr}");
        assert!(
            stderr.contains(":2: host.memory: '16' has no unit") && stderr.contains(":4: pool big"),
            "{command}: {stderr}"
        );
    }
    assert_eq!(run_shell(&sandbox, "peermon query").stdout, "node10\n");
    check_failure(&sandbox.run("settings set -u host.memory 32"), 2, "did you mean 32G?", "");
    assert_eq!(sandbox.run("settings set -u gossip.interval 5s").code, Some(0));
}

#[test]
fn errors_identify_invisible_characters() {
    let outcome = Sandbox::new().with_settings("log =\u{a0}'warn'\n").run("query");
    check_failure(&outcome, 2, "U+00A0", "");
}

#[test]
fn utf16_input_files_are_accepted() {
    let sandbox = Sandbox::new();
    assert_eq!(sandbox.run("keygen key").code, Some(0));
    let key = fs::read_to_string(sandbox.home.path().join("key")).unwrap();
    for (name, text) in [("key", &*key), ("seeds", "127.0.0.[2-3]\n"), ("toml", "# Büro\nlog = 'warn'\n")] {
        let (path, text) = (sandbox.home.path().join(name), format!("\u{feff}{}", text.replace('\n', "\r")));
        fs::write(&path, text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>()).unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).unwrap();
    }
    let outcome = sandbox.run("daemon -u --check --key-file key -f seeds");
    assert!(outcome.code == Some(0) && !outcome.stderr.contains("seeds"), "{outcome:?}");
    assert_eq!(sandbox.run("settings get -f toml log").stdout, "warn\n");
}

#[test]
fn undecodable_files_are_refused_by_name() {
    let sandbox = Sandbox::new();
    let utf16 = |text: &str| text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>();
    for (command, bytes) in [
        ("settings get -f input log", utf16("log = 'warn'\n")),
        ("settings set -f input log info", b"[ssh]\nprogram = '/opt/b\xfcro/ssh'\n".to_vec()),
        ("daemon -u --check -f input", utf16("# seeds\n127.0.0.2\n")),
        ("serve --listen unix:http --seats input", b"# H\xf6rsaal\nnode1 node2\n".to_vec()),
    ] {
        let path = sandbox.home.path().join("input");
        fs::write(&path, &bytes).unwrap();

        let outcome = sandbox.run(command);

        assert_eq!(outcome.code, Some(2), "{command}: {outcome:?}");
        assert!(outcome.stderr.contains("input") && outcome.stderr.contains("as UTF-8"), "{command}: {outcome:?}");
        assert_eq!(fs::read(&path).unwrap(), bytes);
    }
}

#[test]
fn settings_set_keeps_latin1_comments() {
    let sandbox = Sandbox::new();
    let path = sandbox.home.path().join("toml");
    fs::write(&path, b"# B\xfcro\r\nlog = \"warn\"\r\n").unwrap();

    sandbox.run("settings set -f toml log info").expect_success();

    assert_eq!(fs::read(&path).unwrap(), b"# B\xfcro\nlog = \"info\"\n");
}

#[test]
fn huge_input_files_produce_concise_errors() {
    let sandbox = Sandbox::new();
    let write = |name: &str, text: String| fs::write(sandbox.home.path().join(name), text).unwrap();
    write("keys", (0..50_000).map(|number| format!("k{number} = 1\n")).collect());
    write("value", format!("gossip = '{}'", "x".repeat(100_000)));
    write("names", (0..300_000).map(|number| format!("127.0.0.{}\n", number % 200)).collect());
    write("line", "x".repeat(3 << 20));
    for (command, message) in [
        ("settings check -f /dev/zero", "larger than 4 MiB"),
        ("settings check -f keys", "unknown key 'k0'"),
        ("settings check -f value", "invalid type"),
        ("net up -f names", "more than 1000 hosts"),
        ("net up -f line", "too long"),
        ("daemon -u --check -i line", "prefix"),
    ] {
        // The cap on CPU time catches quadratic work, however loaded the machine is.
        let outcome = run_shell(&sandbox, &format!("ulimit -d 1000000; ulimit -t 10; peermon {command}"));
        assert!(outcome.stderr.len() < 1000, "{command}: {} bytes", outcome.stderr.len());
        assert!(outcome.code == Some(2) && outcome.stderr.contains(message), "{command}: {outcome:?}");
    }
}

#[test]
fn mpigen_warns_about_numeric_file_name() {
    assert!(run_peermon("mpigen -I 3").stderr.contains("did you mean -n 3"));
    assert_eq!(run_peermon("mpigen -I --exclude node2,node10 ./3").expect_success().stderr, "");
    let refused = run_peermon("mpigen -x hosts");
    assert!(refused.code == Some(2) && !refused.stderr.contains("autoMPIgen"), "{refused:?}");
}
