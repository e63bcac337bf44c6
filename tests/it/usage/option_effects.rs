//! In every mode of the commands that choose hosts, an option that filters, counts or waits has an effect or causes a warning.

use std::fs;
use std::io::{BufRead, BufReader};
use std::net::Ipv4Addr;
use std::process::{Command, Stdio};

use peermon::cli::render::hostfile::HostfileFormat;
use peermon::commands::invocation::Program;
use peermon::model::HostView;

use crate::command::{Outcome, Sandbox, run_against};
use crate::fake_daemon::{Behavior, FakeDaemon, status, table};
use crate::rows::{host_with_load, with_all_facts};
use crate::support::process::Process;
use crate::support::wait::{ensure, eventually};

/// Each option, a value that must change the result in [`lab`], and the other options that it needs for that.
const CROSSED_OPTIONS: [(&str, &str, &str); 13] = [
    ("exclude", "here,other", ""),
    ("exclude-self", "", ""),
    ("max-age", "1", ""),
    ("where", "cores>99", ""),
    ("pool", "huge", ""),
    ("gpu", "1", ""),
    ("mem-free", "1T", ""),
    ("cores", "99", ""),
    ("min", "9", ""),
    ("num", "9", "--strict"),
    ("strict", "", "--num 9"),
    ("wait", "0.1", "--cores 99"),
    ("max-down", "1", ""),
];

/// Options that select a mode, a format, an order, the daemon or the details of a connection.
const OTHER_OPTIONS: &str = "all output json fields sort ip fold count self at watch write status health checks words check \
    check-limit cpu mem random policy cpu-delta mem-delta seed explain port socket help version info verbose print no-probe \
    no-pending sticky host back recent gpu-uuid ssh-arg slots quantify cpus exact format print-include zone name ttl server \
    key-file local-key family only-network hysteresis timeout cron dry-run";

/// This host is the best one. With loopback addresses, a DNS preview asks no server.
fn lab() -> FakeDaemon {
    let hosts = [("here", 0.0, 1), ("other", 6.0, 2)].map(|(name, load, number)| {
        let address = Ipv4Addr::new(127, 0, 0, number).into();
        HostView { address, addresses: vec![address], ..host_with_load(name, load, 8, 64) }
    });
    FakeDaemon::with_behavior(Behavior::OldDaemon(Box::new((table(hosts.into()), status()))))
}

/// Runs a command in a new home directory. What it writes to the file `out` is appended to its stdout.
fn run(daemon: &FakeDaemon, arguments: &str) -> Outcome {
    let sandbox = Sandbox::new().with_settings("[pool.huge]\nwhere = 'cores > 99'\n");
    let execute = |arguments: &str| {
        let mut command = sandbox.peermon(arguments);
        command.arg("--socket").arg(daemon.socket()).env("PEERMON_SSH", "/bin/echo");
        if arguments.contains("--watch") {
            return first_refresh(&mut command);
        }
        Outcome::from(command.output().unwrap())
    };
    if arguments.contains("--back") {
        execute("ssh --no-probe --host other").expect_success();
    }
    let file = sandbox.home.path().join("out");
    fs::write(&file, "old").unwrap();

    let mut outcome = execute(arguments);
    let written = fs::read_to_string(file).unwrap();
    let says_none = written == "0\n" || written.contains(r#""nodes":[]"#);
    assert!(outcome.code == Some(0) || written == "old" || says_none, "{arguments} failed, but wrote {written}");
    outcome.stdout += &written;
    outcome
}

/// Stops a command after its first line, which counts as success. Its diagnostics precede that line.
fn first_refresh(command: &mut Command) -> Outcome {
    let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut line = String::new();
    BufReader::new(child.stdout.as_mut().unwrap()).read_line(&mut line).unwrap();
    if line.is_empty() {
        return Outcome::from(child.wait_with_output().unwrap());
    }

    child.kill().unwrap();
    Outcome { code: Some(0), stdout: line, ..Outcome::from(child.wait_with_output().unwrap()) }
}

fn check_modes(command: &str, modes: &[impl AsRef<str>]) {
    let definition = Program::Peermon.command();
    let arguments = definition.find_subcommand(command).unwrap().get_arguments();
    let mut options: Vec<&str> = arguments.filter_map(|argument| argument.get_long()).collect();
    options.retain(|option| !OTHER_OPTIONS.split(' ').any(|other| other == *option));

    let daemon = lab();
    let mut ignored = Vec::new();
    for mode in modes {
        let mode = format!("{command} {}", mode.as_ref());
        let plain = run(&daemon, &mode).expect_success();
        assert_eq!(run(&daemon, &mode), plain, "{mode} must be repeatable");
        assert!(!plain.stderr.contains("no effect"), "{mode}: {plain:?}");

        for option in &options {
            let row = CROSSED_OPTIONS.iter().find(|(name, ..)| name == option);
            let (_, value, context) = row.unwrap_or_else(|| panic!("add --{option} to one of the lists"));
            let with_context = if context.is_empty() { None } else { Some(run(&daemon, &format!("{mode} {context}"))) };
            let (before, context) = match &with_context {
                Some(outcome) if !outcome.stderr.contains("cannot be used with") => (outcome, *context),
                _ => (&plain, ""),
            };

            let arguments = format!("{mode} {context} --{option} {value}");
            let after = run(&daemon, &arguments);
            if after.stderr.contains(&format!("--{option} has no effect")) {
                assert_eq!((&after.stdout, after.code), (&before.stdout, before.code), "{arguments}");
            } else if after == *before {
                ignored.push(arguments);
            }
        }
    }
    assert!(ignored.is_empty(), "the last option is ignored: {ignored:#?}");
}

#[test]
fn query_formats_ignore_no_option() {
    let definition = Program::Peermon.command();
    let mut arguments = definition.find_subcommand("query").unwrap().get_arguments();
    let formats = arguments.find(|argument| argument.get_id() == "output").unwrap().get_possible_values();
    let modes: Vec<String> = formats.iter().map(|format| format!("--output {}", format.get_name())).collect();
    check_modes("query", &modes);
}

#[test]
fn query_modes_ignore_no_option() {
    check_modes("query", &["--all", "--fold", "--count", "--self", "--write out", "--json --write out"]);
    check_modes("query", &["--status --json", "--health", "--check load<9", "--check-limit load<9"]);
}

#[test]
fn watch_ignores_no_option() {
    check_modes("query", &["--json --watch 600"]);
}

#[test]
fn past_table_refuses_every_option() {
    let daemon = lab();
    for (option, value, _) in CROSSED_OPTIONS {
        let outcome = run(&daemon, &format!("query --at 1h --{option} {value}"));
        assert_eq!(outcome.code, Some(2), "{outcome:?}");
        assert!(outcome.stderr.contains(&format!("--{option}")), "{outcome:?}");
    }
}

#[test]
fn ssh_ignores_no_option() {
    check_modes("ssh", &["--info", "--info -v", "--print", "--print --host other", "--recent"]);
    check_modes("ssh", &["", "--sticky", "--host other", "--back"].map(|mode| format!("--no-probe {mode}")));
}

#[test]
fn filters_that_refuse_a_reservation_cause_no_warning() {
    let daemon = FakeDaemon::with_hosts(vec![with_all_facts(host_with_load("here", 0.0, 8, 64))]);
    for option in ["--mem-free 1T", "--cores 99", "--where cores>99", "--pool huge", "@huge", "--exclude here"] {
        let outcome = run(&daemon, &format!("ssh --host here --gpu 1 {option}"));
        assert!(outcome.stderr.contains("no host can satisfy") && !outcome.stderr.contains("no effect"), "{outcome:?}");

        let printed = run(&daemon, &format!("ssh --host here --gpu 1 --print {option}")).expect_success();
        assert!(printed.stderr.contains("has no effect with --host"), "{printed:?}");
    }
}

#[test]
fn mpigen_ignores_no_option() {
    check_modes("mpigen", &["-I --info", "-I --info -v"]);
    check_modes("mpigen", &HostfileFormat::ALL.map(|format| format!("-I out --format {format}")));
}

#[test]
fn dns_update_ignores_no_option() {
    check_modes("dns-update", &["--zone lab.test --dry-run"]);
}

#[test]
fn exclude_adds_to_configured_list() {
    let daemon = FakeDaemon::with_hosts(["login", "node1", "node2"].map(crate::rows::host).into());
    let sandbox = Sandbox::new();
    fs::create_dir_all(sandbox.system_config_dir()).unwrap();
    fs::write(sandbox.system_config_dir().join("peermon.toml"), "[choose]\nexclude = ['login']\n").unwrap();
    assert_eq!(sandbox.run_against(&daemon, "query --exclude node2").stdout, "node1\n");
    sandbox.run_against(&daemon, "query --check load<9").expect_success();

    let sandbox = sandbox.with_settings("[choose]\nexclude = []\n");
    assert_eq!(sandbox.run_against(&daemon, "query --exclude node2 --sort name").stdout, "login\nnode1\n");
}

#[test]
fn check_honours_requirements() {
    let daemon = lab();
    for option in ["--gpu 1", "--mem-free 1T", "--cores 99", "--where cores>99", "--pool huge"] {
        assert_eq!(run(&daemon, &format!("query --check load<9 {option}")).code, Some(4), "{option}");
    }
    run(&daemon, "query --check load<9 --cores 8").expect_success();

    for option in ["--gpu 1", "--checks", "--max-down 1", "--pool none", "--wait", "--output nagios"] {
        assert_eq!(run(&daemon, &format!("query --check-limit load<9 {option}")).code, Some(1), "{option}");
    }
}

#[test]
fn check_waits_for_match() {
    let daemon = FakeDaemon::with_hosts(vec![host_with_load("here", 5.0, 8, 64)]);
    let sandbox = Sandbox::new();
    let mut command = sandbox.peermon("query --check load<1 --wait --socket");
    let mut process = Process(command.arg(daemon.socket()).spawn().unwrap());
    eventually(|| ensure(daemon.connections() > 1, "the check was not repeated"));

    daemon.set_behavior(Behavior::Table(Box::new(table(vec![host_with_load("here", 0.0, 8, 64)]))));
    assert_eq!(process.wait(), Some(0));
}

#[test]
fn self_waits_for_this_host() {
    let daemon = lab();
    let sandbox = Sandbox::new();
    let mut command = sandbox.peermon("query --self --where load>1 --wait 60");
    let mut query = Process(command.arg("--socket").arg(daemon.socket()).stderr(Stdio::piped()).spawn().unwrap());

    let mut lines = BufReader::new(query.0.stderr.take().unwrap()).lines();
    assert!(lines.any(|line| line.unwrap().contains("waiting: no host is eligible")));
}

#[test]
fn write_records_that_no_host_matches() {
    let daemon = lab();
    for (options, expected) in [
        ("--count", "0\n"),
        ("--count --self", "0\n"),
        ("--count -n 2", "0\n"),
        ("--json", r#""nodes":[]"#),
        ("--count --min 1", "old"),
        ("--json -n 2 --strict", "old"),
        ("--output names", "old"),
        ("--fold", "old"),
    ] {
        let outcome = run(&daemon, &format!("query --write out --cores 99 {options}"));
        assert!(outcome.code == Some(4) && outcome.stdout.contains(expected), "{options}: {outcome:?}");
    }
}

#[test]
fn write_keeps_explanation() {
    assert!(run(&lab(), "query --write out --explain").stderr.contains("COST"));
}

#[test]
fn torchrun_gets_requested_total() {
    for (cores, options, expected) in [
        ([16, 16, 16], "-n 20 --exact", Some((2, 10))),
        ([16, 16, 16], "-n 21 --exact", Some((3, 7))),
        ([16, 16, 16], "-n 5 --exact", Some((1, 5))),
        ([16, 16, 16], "-n 17 --exact", None),
        ([16, 16, 16], "-n 20", Some((2, 16))),
        ([16, 4, 16], "-n 20", Some((2, 16))),
        ([16, 4, 4], "-n 20", None),
    ] {
        let hosts = ["a", "b", "c"].into_iter().zip(cores).map(|(name, cores)| host_with_load(name, 0.0, cores, 64));
        let daemon = FakeDaemon::with_hosts(hosts.collect());
        for slots in ["-q", "-s cores"] {
            let outcome =
                run_against(&daemon, &format!("mpigen -i -I -x --strict --format torchrun {slots} {options}"));
            let is_right = match expected {
                Some((hosts, ranks)) => {
                    outcome.stdout.starts_with(&format!("--nnodes={hosts} --nproc-per-node={ranks} "))
                }
                None => outcome.code == Some(5),
            };
            assert!(is_right, "{cores:?} {slots} {options}: {outcome:?}");
        }
    }
}

#[test]
fn exact_total_needs_format_with_slots() {
    for format in ["hosts", "dask", "ray", "openmpi"] {
        let outcome = run(&lab(), &format!("mpigen -i -I -n 3 -q -x --exact --format {format}")).expect_success();
        assert_eq!(outcome.stderr.contains("--exact has no effect"), format != "openmpi", "{outcome:?}");
    }
}
