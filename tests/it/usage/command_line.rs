//! Usage errors, output streams, and dispatch on the executable's name.

use std::fs::{self, OpenOptions};
use std::os::unix::fs::{DirBuilderExt, symlink};
use std::process::Stdio;

use crate::command::{Outcome, Sandbox, binary, check_failure, run_against};
use crate::fake_daemon::{Behavior, FakeDaemon, table};
use crate::rows::{host, host_with_load};
use crate::support::ports::free_port;

/// Runs `peermon` without a daemon and checks that it fails as specified.
#[track_caller]
fn check_rejected(arguments: &str, code: i32, message: &str, hint: &str) {
    check_failure(&Sandbox::new().run(arguments), code, message, hint);
}

#[test]
fn missing_daemon_exits_3_and_lists_sockets_tried() {
    let sandbox = Sandbox::new();
    let unused_port = free_port();
    let outcome = sandbox.run(&format!("query -p {unused_port}"));
    let home = sandbox.home.path().display();
    let expected_start = format!("peermon query: no daemon answers (tried {home}/run/peermon/{unused_port}.sock, ");
    let uid = nix::unistd::getuid();
    let expected_end =
        format!("/tmp/peermon-{uid}/{unused_port}.sock, /run/peermon/{unused_port}.sock, 127.0.0.1:{unused_port})");
    assert!(outcome.stderr.starts_with(&expected_start) && outcome.stderr.contains(&expected_end), "{outcome:?}");
    check_failure(&outcome, 3, "no daemon answers", &format!("{unused_port} is its client port"));
    check_rejected("query --socket no/such.sock", 3, "no daemon answers (tried no/such.sock)", "remove --socket");
    check_rejected("query --status --socket ./none", 3, "no daemon answers (tried ./none)", "remove --socket");
}

#[test]
fn unknown_option_suggests_closest_match() {
    check_rejected(
        "query --polcy cpu",
        2,
        "peermon query: unknown option or argument '--polcy'",
        "did you mean '--policy'?",
    );
    check_rejected("query --frobnicate", 2, "unknown option or argument '--frobnicate'", "peermon query --help");
    check_rejected("query -z", 2, "unknown option or argument '-z'", "peermon query --help");
    check_rejected("query node1", 2, "unknown option or argument 'node1'", "peermon query --help");
    check_rejected("keygen a b", 2, "unknown option or argument 'b'", "peermon keygen --help");
}

#[test]
fn remote_command_needs_two_dashes() {
    for arguments in ["ssh python3 train.py", "ssh node3 uptime", "ssh ada@ uptime"] {
        check_rejected(arguments, 125, "unknown option or argument", "put a command after --");
    }
    check_rejected("ssh --stiky", 125, "unknown option or argument", "did you mean '--sticky'?");
    check_rejected("ssh --frobnicate", 125, "unknown option or argument", "peermon ssh --help");
}

#[test]
fn unknown_command_suggests_closest_match() {
    check_rejected("quer", 2, "peermon: unknown command 'quer'", "did you mean 'query'?");
    check_rejected("qeury -n 5", 2, "unknown command 'qeury'", "did you mean 'query'?");
    check_rejected("xyzzy", 2, "unknown command 'xyzzy'", "peermon --help");
}

#[test]
fn familiar_commands_name_their_equivalents() {
    for (command_line, equivalent) in [
        ("stop", "'peermon daemon --user --stop'"),
        ("dashboard", "'peermon serve'"),
        ("submit job.sh", "'peermon run "),
        ("Queue", "'peermon jobs'"),
        ("kill 7", "'peermon cancel'"),
        ("help kill", "'peermon cancel'"),
        ("net kill", "'peermon net --help'"),
    ] {
        check_rejected(command_line, 2, "unknown command", equivalent);
    }
}

#[test]
fn hidden_or_unrelated_names_are_not_suggested() {
    for command_line in ["setu", "sens", "stop", "kill", "net agen", "doctor --sort"] {
        let outcome = Sandbox::new().run(command_line);
        assert!(outcome.code == Some(2) && !outcome.stderr.contains("did you mean"), "{command_line}: {outcome:?}");
    }
    check_rejected("dns", 2, "unknown command", "did you mean 'dns-update'?");
    check_rejected("net stauts", 2, "unknown command", "did you mean 'status'?");
    assert_eq!(run_against(&FakeDaemon::with_hosts(vec![host("a")]), "list").stdout, "a\n");
}

#[test]
fn help_lists_each_visible_command_once() {
    let help = Sandbox::new().run("--help").stdout;
    for command in peermon::commands::invocation::Program::Peermon.command().get_subcommands() {
        let occurrences = help.matches(&format!("\n  {} ", command.get_name())).count();
        assert_eq!(occurrences, usize::from(!command.is_hide_set()), "{}", command.get_name());
    }
    let order = [
        "  demo ",
        "Everyday use:",
        "smarterSSH",
        "autoMPIgen",
        "  dns-update ",
        "  top ",
        "Running work:",
        "  run ",
        "Administration:",
        "  drain ",
        "Examples:",
    ];
    assert!(order.map(|text| help.find(text).unwrap()).is_sorted(), "{help}");
}

#[test]
fn short_help_lists_original_options() {
    for command in ["ssh", "mpigen"] {
        let help = Sandbox::new().run(&format!("{command} -h")).stdout;
        for option in ["-c", "-m", "-i", "-n", "-v", "-I", "-r", "-p"] {
            assert!(help.contains(&format!("\n  {option}, ")), "{command} {option}: {help}");
        }
    }
}

#[test]
fn invalid_port_error_shows_valid_range() {
    for port in ["0", "65535", "70000", "x", "-1", "1.5"] {
        check_rejected(
            &format!("query -p {port}"),
            2,
            &format!("'{port}' is not a port (1 to 65534) (--port)"),
            "--help",
        );
    }
}

#[test]
fn host_count_must_be_positive_integer() {
    for number in ["abc", "-5", "0", "1.5", "4294967296"] {
        let message = format!("'{number}' is not a positive integer (--num)");
        check_rejected(&format!("query -n {number}"), 2, &message, "--help");
    }
    check_rejected("query -n", 2, "a value is missing after --num", "--help");
}

#[test]
fn invalid_values_are_quoted_in_errors() {
    for (arguments, message) in [
        ("query --policy best", "invalid value 'best' for --policy"),
        ("query --output xml", "invalid value 'xml' for --output"),
        ("query --cpu-delta -1", "'-1' is not a non-negative number"),
        ("query --mem-delta 5X", "'5X' is not a size"),
        ("query --max-age soon", "'soon' is not a duration"),
        ("query --min none", "'none' is not a positive integer"),
        ("query --seed x", "'x' is not a seed"),
        ("query --exclude -oProxyCommand=x", "'-oProxyCommand=x': a host name may contain only"),
        ("query --watch 0", "--watch interval must be at least 0.1s"),
        ("query --watch soon", "'soon' is not a duration"),
        ("query --socket :", "'' is not a port"),
        ("drain disk --until yesterday", "'yesterday' is in the past"),
    ] {
        check_rejected(arguments, 2, message, "");
    }
    let without_reason = Sandbox::new().peermon("drain").arg(" ").output().unwrap();
    check_failure(&without_reason.into(), 2, "a reason is required", "--reason");
}

#[test]
fn conflicting_options_are_rejected() {
    for (arguments, message) in [
        ("query -c --policy mem", "--policy mem cannot be used with -c, -m or -r"),
        ("query --json --output csv", "--json cannot be used with --output"),
        ("query --fold --json", "--fold"),
        ("query --status --all", "--status cannot be used with --all"),
        ("query --status -c", "--status cannot be used with --cpu"),
        ("query -p 5 --socket x", "--socket"),
        ("query --all --all", "--all cannot be used more than once"),
    ] {
        check_rejected(arguments, 2, message, "");
    }
}

#[test]
fn unknown_settings_key_only_warns() {
    let daemon = FakeDaemon::with_hosts(vec![host("a")]);
    let sandbox = Sandbox::new().with_settings("[client]\nprot = 1990\n\n[choose]\npolicy = \"cpu\"\n");
    let mut command = sandbox.peermon("query");
    let outcome = Outcome::from(command.arg("--socket").arg(daemon.socket()).output().unwrap());
    let file = sandbox.home.path().join(".config/peermon/peermon.toml");
    assert_eq!(
        outcome.stderr,
        format!(
            "peermon query: warning: {}:2: unknown key 'prot' in [client] (did you mean 'port'?)\n",
            file.display()
        )
    );
    assert_eq!((&*outcome.stdout, outcome.code), ("a\n", Some(0)));
}

#[test]
fn invalid_setting_error_shows_file_and_line() {
    let sandbox = Sandbox::new().with_settings("[client]\n\nport = 70000\n");
    check_failure(&sandbox.run("query"), 2, "/peermon.toml:3: '70000' is not a port (1 to 65534)", "");
}

#[test]
fn socket_precedence_is_flag_then_env_then_file() {
    let [flag_daemon, env_daemon, file_daemon] =
        ["flag", "environment", "file"].map(|name| FakeDaemon::with_hosts(vec![host(name)]));
    let sandbox = Sandbox::new().with_settings(&format!("[client]\nsocket = \"{}\"\n", file_daemon.socket().display()));
    let mut command = sandbox.peermon("query");
    assert_eq!(Outcome::from(command.output().unwrap()).stdout, "file\n");
    command.env("PEERMON_SOCKET", env_daemon.socket());
    assert_eq!(Outcome::from(command.output().unwrap()).stdout, "environment\n");
    command.arg("--socket").arg(flag_daemon.socket());
    assert_eq!(Outcome::from(command.output().unwrap()).stdout, "flag\n");
    let outcome = sandbox.peermon("query").env("PEERMON_CLIENT_PORT", "x").output().unwrap().into();
    check_failure(&outcome, 2, "'x' is not a port (1 to 65534) (PEERMON_CLIENT_PORT)", "unset PEERMON_CLIENT_PORT");
}

#[test]
fn policy_precedence_is_flag_then_env_then_file() {
    let hosts = vec![crate::rows::host_with_load("cpu", 0.0, 1, 1), crate::rows::host_with_load("mem", 9.0, 1, 99)];
    let daemon = FakeDaemon::with_hosts(hosts);
    let sandbox = Sandbox::new().with_settings("[choose]\npolicy = \"mem\"\n");
    let best_host = |command: &mut std::process::Command| {
        Outcome::from(command.arg("--socket").arg(daemon.socket()).output().unwrap()).stdout
    };
    assert_eq!(best_host(&mut sandbox.peermon("query -n 1")), "mem\n");
    assert_eq!(best_host(sandbox.peermon("query -n 1").env("PEERMON_POLICY", "cpu")), "cpu\n");
    assert_eq!(best_host(sandbox.peermon("query -n 1 -m").env("PEERMON_POLICY", "cpu")), "mem\n");
    let outcome = sandbox.peermon("query").env("PEERMON_POLICY", "best").output().unwrap().into();
    check_failure(&outcome, 2, "'best' is not a policy", "unset PEERMON_POLICY");
}

#[test]
fn query_works_over_tcp() {
    let daemon = FakeDaemon::on_tcp(Behavior::Table(Box::new(table(vec![host("a")]))));
    let port = daemon.tcp_address().port();
    // Discovery checks who owns the listener. Here it is the current user.
    let discovered = Sandbox::new().run(&format!("query -p {port}"));
    assert_eq!(discovered, Outcome { stdout: "a\n".to_owned(), stderr: String::new(), code: Some(0) });
    for address in [format!("127.0.0.1:{port}"), format!("localhost:{port}")] {
        assert_eq!(Sandbox::new().run(&format!("query --socket {address}")).stdout, "a\n", "{address}");
    }
}

#[test]
fn user_socket_is_preferred_to_tcp() {
    let daemon = FakeDaemon::with_hosts(vec![host("mine")]);
    let sandbox = Sandbox::new();
    let socket_dir = sandbox.home.path().join("run/peermon");
    fs::create_dir_all(&socket_dir).unwrap();
    symlink(daemon.socket(), socket_dir.join("1981.sock")).unwrap();
    let mut command = sandbox.peermon("query");
    command.env_remove("PEERMON_CLIENT_PORT");
    assert_eq!(Outcome::from(command.output().unwrap()).stdout, "mine\n");
}

#[test]
fn output_to_full_disk_fails() {
    let daemon = FakeDaemon::with_hosts(vec![host("a")]);
    let socket = daemon.socket();
    for arguments in [
        &format!("query --socket {}", socket.display()),
        &format!("query --json --socket {}", socket.display()),
        "--help",
        "-v",
        "query --help",
        "query --fields help",
    ] {
        let dev_full = OpenOptions::new().write(true).open("/dev/full").unwrap();
        let output = Sandbox::new().peermon(arguments).stdout(dev_full).output().unwrap();
        check_failure(&output.into(), 1, "cannot write the output (No space left on device", "disk space");
    }
}

#[test]
fn closed_output_pipe_exits_silently() {
    let hosts = (0..2000).map(|number| host(&format!("a-rather-long-name-of-a-node-{number}"))).collect();
    let daemon = FakeDaemon::with_hosts(hosts);
    let socket = daemon.socket();
    let socket = socket.display();
    for arguments in [format!("query --output csv --socket {socket}"), "query --help".to_owned(), "-v".to_owned()] {
        let mut child =
            Sandbox::new().peermon(&arguments).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        drop(child.stdout.take());
        let output = child.wait_with_output().unwrap();
        assert_eq!((output.status.code(), &*output.stderr), (Some(0), &b""[..]), "{arguments}");
    }
    let script = format!("{} query --output csv --socket {socket} | head -n 1", binary().display());
    let output = Sandbox::new().program("sh", "-c").arg(script).output().unwrap();
    let outcome = Outcome::from(output);
    assert!(outcome.stdout.starts_with("name,address,") && outcome.stderr.is_empty(), "{outcome:?}");
}

#[test]
fn no_arguments_prints_usage_and_exits_2() {
    let outcome = Sandbox::new().run("");
    assert!(outcome.stderr.contains("Usage: peermon <COMMAND>") && outcome.stderr.contains("query"), "{outcome:?}");
    assert_eq!((&*outcome.stdout, outcome.code), ("", Some(2)));
}

#[test]
fn help_and_version_go_to_stdout() {
    let version = format!("peermon {}\n", env!("CARGO_PKG_VERSION"));
    for arguments in ["-v", "-V", "daemon -v", "-v -c"] {
        let outcome = Sandbox::new().run(arguments);
        assert_eq!(outcome, Outcome { stdout: version.clone(), stderr: String::new(), code: Some(0) }, "{arguments}");
    }
    for arguments in ["-h", "--help", "query -h", "query --help", "daemon --help", "keygen -h", "-c -h"] {
        let outcome = Sandbox::new().run(arguments);
        assert!(outcome.stdout.contains("Usage: peermon") && outcome.stderr.is_empty(), "{arguments}: {outcome:?}");
        assert!(!outcome.stdout.contains('\x1b'), "{arguments}: colour in a pipe");
        assert_eq!(outcome.code, Some(0), "{arguments}");
    }
    assert!(Sandbox::new().run("-c -h").stdout.contains("Usage: peermon daemon"), "options without a command");
}

#[test]
fn executable_name_selects_command() {
    let sandbox = Sandbox::new();
    for name in ["smarterSSH", "smarterssh", "SMARTERSSH", "autoMPIgen", "AutoMpiGen"] {
        let link = sandbox.home.path().join(name);
        symlink(binary(), &link).unwrap();
        let outcome = Outcome::from(sandbox.program(&link, "-i -v -n 3").output().unwrap());
        let program = if name.to_lowercase() == "smarterssh" { "smarterSSH" } else { "autoMPIgen" };
        check_failure(&outcome, 3, &format!("{program}: no daemon answers"), "");
    }
    for name in ["smarterSSH.py", "autoMPIgen.py", "AUTOMPIGEN.PY"] {
        let link = sandbox.home.path().join(name);
        symlink(binary(), &link).unwrap();
        let outcome = Outcome::from(sandbox.program(&link, "-i -v -n 3").output().unwrap());
        check_failure(&outcome, 3, ": no daemon answers", "");
    }
    let link = sandbox.home.path().join("peermon-test");
    symlink(binary(), &link).unwrap();
    assert_eq!(Outcome::from(sandbox.program(&link, "-v").output().unwrap()).code, Some(0));
}

#[test]
fn unknown_executable_name_does_not_start_daemon() {
    let sandbox = Sandbox::new();
    for name in ["peermon-old", "smarterssh2", "foo", "peermon.bak"] {
        let link = sandbox.home.path().join(name);
        symlink(binary(), &link).unwrap();
        for command_line in ["-ips -n 5", "-c", "-p 1288 -u", "--detach"] {
            let outcome = Outcome::from(
                sandbox.program("timeout", "10").arg(&link).args(command_line.split(' ')).output().unwrap(),
            );
            check_failure(&outcome, 2, &format!("unknown program name '{name}'"), "smarterSSH");
        }
        let outcome = Outcome::from(sandbox.program(&link, "query").output().unwrap());
        check_failure(&outcome, 3, "peermon query: no daemon answers", "");
    }
}

#[test]
fn all_commands_support_version_and_help() {
    let sandbox = Sandbox::new();
    for name in ["smarterSSH", "autoMPIgen"] {
        symlink(binary(), sandbox.home.path().join(name)).unwrap();
    }
    let long_version = sandbox.run("--version").stdout.strip_prefix("peermon ").unwrap().to_owned();
    let commit = long_version.strip_prefix(env!("CARGO_PKG_VERSION")).unwrap();
    assert!(commit == "\n" || commit.starts_with(" (") && commit.ends_with(")\n"), "{long_version}");
    let run = |command_line: &str| {
        let (name, arguments) = command_line.split_once(' ').unwrap();
        let program = if name == "peermon" { binary() } else { sandbox.home.path().join(name) };
        Outcome::from(sandbox.program(program, arguments).output().unwrap())
    };
    for (command_line, name) in [
        ("smarterSSH --version", "smarterSSH"),
        ("autoMPIgen --version", "autoMPIgen"),
        ("peermon ssh --version", "peermon"),
        ("peermon query --version", "peermon"),
        ("peermon mpigen --version", "peermon"),
        ("peermon dns-update --version", "peermon"),
        ("peermon net --version", "peermon"),
        ("peermon net up --version", "peermon"),
        ("peermon ssh-config install --version", "peermon"),
        ("peermon keygen --version", "peermon"),
        ("peermon doctor --version", "peermon"),
        ("peermon demo --version", "peermon"),
    ] {
        let expected = Outcome { stdout: format!("{name} {long_version}"), stderr: String::new(), code: Some(0) };
        assert_eq!(run(command_line), expected, "{command_line}");
    }
    for (command_line, usage) in [
        ("peermon help", "Usage: peermon <COMMAND>"),
        ("peermon help query", "Usage: peermon query"),
        ("peermon help net up", "Usage: peermon net up"),
        ("peermon help smarterSSH", "Usage: smarterSSH"),
        ("peermon help autompigen", "Usage: autoMPIgen"),
        ("smarterSSH help", "Usage: smarterSSH"),
        ("autoMPIgen help", "Usage: autoMPIgen"),
    ] {
        let outcome = run(command_line);
        assert!(outcome.stdout.contains(usage) && outcome.code == Some(0), "{command_line}: {outcome:?}");
    }
    check_failure(&run("peermon help nonsense"), 2, "unknown command 'nonsense'", "--help");
}

#[test]
fn control_characters_in_arguments_are_escaped() {
    let outcome = Outcome::from(Sandbox::new().peermon("query").arg("--\x1b[31mred\nline\u{9b}").output().unwrap());
    check_failure(&outcome, 2, "unknown option or argument '--\\u{1b}[31mred\\nline\\u{9b}'", "--help");
    let outcome = run_against(&FakeDaemon::with_hosts(vec![host("a")]), "query -n \u{7}");
    check_failure(&outcome, 2, "is not a positive integer", "--help");
}

#[test]
fn non_utf8_argument_is_usage_error() {
    use std::os::unix::ffi::OsStrExt;
    let argument = std::ffi::OsStr::from_bytes(b"--\xff\xfe");
    let outcome = Outcome::from(Sandbox::new().peermon("query").arg(argument).output().unwrap());
    check_failure(&outcome, 2, "peermon query: ", "--help");
    let outcome = Outcome::from(Sandbox::new().peermon("query -n").arg(argument).output().unwrap());
    check_failure(&outcome, 2, "peermon query: ", "--help");
}

/// Set when the test below re-executes itself in order to panic.
const PANIC_PROBE_VAR: &str = "PEERMON_TESTS_PROBE_PANIC";

#[test]
fn panic_prints_two_lines_and_exits_1() {
    if std::env::var_os(PANIC_PROBE_VAR).is_some() {
        peermon::commands::install_panic_hook();
        std::thread::spawn(|| panic!("the reason\nof it")).join().unwrap_err();
        return;
    }
    let name = std::thread::current().name().unwrap().to_owned();
    let output = std::process::Command::new(std::env::current_exe().unwrap())
        .args(["--exact", &name])
        .env(PANIC_PROBE_VAR, "1")
        .output()
        .unwrap();
    assert!(std::panic::catch_unwind(|| Outcome::from(output.clone())).is_err(), "other tests must notice a panic");

    let stderr = String::from_utf8(output.stderr).unwrap();
    let outcome = Outcome { stdout: String::new(), stderr, code: output.status.code() };
    check_failure(&outcome, 1, "peermon: internal error: the reason\\nof it (", "report this line");
}

#[test]
fn ended_demo_is_named_in_hint() {
    for command in ["query", "top", "mpigen -i", "dns-update --zone lab.test --dry-run", "ssh -i", "gpus", "status"] {
        let run = |socket| -> Outcome {
            Sandbox::new().peermon(command).env("PEERMON_SOCKET", socket).output().unwrap().into()
        };
        check_failure(&run("/nonexistent/peermon-demo-1/peermon/1.sock"), 3, "no daemon", "the demo has ended");
        check_failure(&run("/nonexistent/run/peermon/1.sock"), 3, "no daemon", "check that the daemon is running");
    }

    // A running demo may have lost this one daemon.
    let sandbox = Sandbox::new();
    let demo = sandbox.home.path().join("peermon-demo-1");
    fs::DirBuilder::new().recursive(true).mode(0o700).create(demo.join("peermon")).unwrap();
    fs::write(demo.join("simulated-hosts"), "").unwrap();
    let outcome = sandbox.run("query --socket ./peermon-demo-1/peermon/1.sock");
    check_failure(&outcome, 3, "no daemon", "check that the daemon is running");

    let report = Sandbox::new().run("doctor --socket /nonexistent/peermon-demo-1/peermon/1.sock").stdout;
    assert!(report.contains("fix: the demo has ended"), "{report}");
}

#[test]
fn link_names_work_as_commands() {
    let daemon = FakeDaemon::with_hosts(vec![host_with_load("node1", 0.0, 4, 8)]);
    assert_eq!(run_against(&daemon, "smarterSSH -i").stdout, "node1\n");
    assert_eq!(run_against(&daemon, "autoMPIgen -i -I").stdout, run_against(&daemon, "mpigen -i -I").stdout);
    check_rejected("smarterSSH --unknown", 125, "smarterSSH: ", "smarterSSH --help");
}
