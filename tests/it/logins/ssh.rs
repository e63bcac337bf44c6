//! `smarterSSH`: the real executable, a fake daemon, and an ssh stub that prints its arguments.

use std::collections::BTreeSet;
use std::fs::{self};
use std::io::{Read, Write};
use std::net::TcpListener;
use std::os::unix::fs::symlink;
use std::path::PathBuf;
use std::process::Command;

use peermon::model::{HostState, HostView};
use peermon::wire::client::{HostTable, Placement, Reply, encode_reply};

use crate::command::{Outcome, Sandbox, binary, check_failure, run_against};
use crate::fake_daemon::{Behavior, FakeDaemon, table};
use crate::rows::{host, host_with_load, stray_load_lab};
use crate::skip;
use crate::support::ports::free_port;

/// Three hosts, best first: idle, half busy and overloaded.
fn lab() -> Vec<HostView> {
    vec![loopback_host("node1", 1, 0.0), loopback_host("node2", 2, 4.0), loopback_host("node3", 3, 16.0)]
}

/// A host on the loopback network, with 8 cores.
fn loopback_host(name: &str, last_octet: u8, load: f64) -> HostView {
    let address = [127, 0, 0, last_octet].into();
    HostView { address, addresses: vec![address], ..host_with_load(name, load, 8, 64) }
}

/// Creates an ssh stub that prints `port` for `-G`, and otherwise prints its arguments, one per line.
fn ssh_stub(sandbox: &Sandbox, port: u16) -> PathBuf {
    sandbox.write_script("ssh", &format!("if [ \"$1\" = -G ]; then echo port {port}; else printf '%s\\n' \"$@\"; fi"))
}

/// Runs `smarterSSH` against `daemon` with the ssh stub.
fn run_smarter_ssh(daemon: &FakeDaemon, port: u16, arguments: &[&str]) -> Outcome {
    let sandbox = Sandbox::new();
    let ssh = ssh_stub(&sandbox, port);
    let mut command = smarter_ssh_command(&sandbox);
    command.arg("--socket").arg(daemon.socket()).args(arguments).env("PEERMON_SSH", ssh);
    command.output().unwrap().into()
}

/// Returns a command that runs the executable under the name `smarterSSH`.
fn smarter_ssh_command(sandbox: &Sandbox) -> Command {
    let link = sandbox.home.path().join("smarterSSH");
    symlink(binary(), &link).unwrap();
    sandbox.program(link, "")
}

/// Runs with `--no-probe` and checks the arguments that ssh receives.
#[track_caller]
fn check_ssh_args(arguments: &[&str], expected: &str) {
    let daemon = FakeDaemon::with_hosts(lab());
    let outcome = run_smarter_ssh(&daemon, 22, &[&["--no-probe"], arguments].concat());
    let ssh_args: Vec<&str> = outcome.stdout.lines().collect();
    assert_eq!((ssh_args.join(" ").as_str(), outcome.code), (expected, Some(0)), "{arguments:?}: {outcome:?}");
}

/// The host names do not resolve, so ssh receives the address and a host key alias.
const NODE1_SSH_ARGS: &str = "-o HostName=127.0.0.1 -o HostKeyAlias=node1 -- node1";

#[test]
fn connects_to_best_host_by_default() {
    check_ssh_args(&[], NODE1_SSH_ARGS);
}

#[test]
fn only_logins_count_stray_load_as_users() {
    let daemon = FakeDaemon::with_hosts(stray_load_lab());
    let login = run_smarter_ssh(&daemon, 22, &["--no-probe", "--no-pending"]);
    assert_eq!(login.stdout.lines().last(), Some("stray"), "{login:?}");

    let listing = run_against(&daemon, "ssh -i --explain").expect_success();
    assert_eq!(listing.stdout.trim(), "stray");
    assert!(listing.stderr.contains("; stray tasks 1"), "{listing:?}");

    let query = run_against(&daemon, "query -n 1").expect_success();
    assert_eq!(query.stdout.trim(), "crowded");
}

#[test]
fn user_and_command_are_passed_to_ssh() {
    check_ssh_args(
        &["alice@", "--", "make", "-j8", "all targets"],
        "-o HostName=127.0.0.1 -o HostKeyAlias=node1 -- alice@node1 make -j8 all targets",
    );
    check_ssh_args(&["--", "-n"], &format!("{NODE1_SSH_ARGS} -n"));
}

#[test]
fn ssh_options_are_passed_through() {
    check_ssh_args(
        &["-X", "-l", "ada", "-o", "BatchMode=yes", "-tt"],
        &format!("-X -t -t -l ada -o BatchMode=yes {NODE1_SSH_ARGS}"),
    );
    check_ssh_args(&["-4", "-A", "-C", "-N", "-f", "-T", "-Y"], &format!("-A -Y -T -N -f -C -4 {NODE1_SSH_ARGS}"));
    let forwards = ["-L", "1:h:2", "-R", "3:h:4", "-D", "5", "-J", "gate", "-F", "config", "-E", "log", "-6"];
    check_ssh_args(&forwards, &format!("-6 -J gate -F config -E log -L 1:h:2 -R 3:h:4 -D 5 {NODE1_SSH_ARGS}"));
    check_ssh_args(&["--ssh-arg", "-v", "--ssh-arg=-q"], &format!("-v -q {NODE1_SSH_ARGS}"));
}

#[test]
fn smarter_ssh_manual_examples_work() {
    let daemon = FakeDaemon::with_hosts(lab());
    let listing = run_smarter_ssh(&daemon, 22, &["-v", "-i", "-n", "20"]);
    let names: Vec<&str> = listing.stdout.lines().filter_map(|line| line.split_whitespace().next()).collect();
    assert_eq!((names, listing.code), (vec!["NAME", "node1", "node2", "node3"], Some(0)), "{listing:?}");
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    let connected = run_smarter_ssh(&daemon, port, &["-c"]);
    assert_eq!((connected.stdout.lines().last(), connected.code), (Some("node1"), Some(0)), "{connected:?}");
}

#[test]
fn option_i_lists_best_host_without_connecting() {
    let daemon = FakeDaemon::with_hosts(lab());
    let outcome = run_smarter_ssh(&daemon, 22, &["-i"]);
    assert_eq!((outcome.stdout.as_str(), outcome.code), ("node1\n", Some(0)));
    assert_eq!(daemon.placements(), []);
}

#[test]
fn option_n_limits_hosts_listed_and_tried() {
    let daemon = FakeDaemon::with_hosts(lab());
    assert_eq!(run_smarter_ssh(&daemon, 22, &["-i", "-n", "2"]).stdout, "node1\nnode2\n");
    assert_eq!(run_smarter_ssh(&daemon, 22, &["-i", "--n", "20"]).stdout, "node1\nnode2\nnode3\n");
    let port = free_port();
    let outcome = run_smarter_ssh(&daemon, port, &["-n", "2"]);
    assert!(outcome.stderr.contains("none of the 2 best hosts accepts ssh connections"), "{outcome:?}");
}

#[test]
fn option_v_shows_table() {
    let daemon = FakeDaemon::with_hosts(lab());
    let listing = run_smarter_ssh(&daemon, 22, &["-v", "-i", "-n", "20"]);
    assert!(listing.stdout.starts_with("NAME") && listing.stdout.lines().count() == 4, "{listing:?}");
    let connected = run_smarter_ssh(&daemon, 22, &["-v", "--no-probe"]);
    assert!(connected.stderr.starts_with("NAME"), "{connected:?}");
    assert!(connected.stderr.ends_with("smarterSSH: connecting to node1\n"), "{connected:?}");
}

#[test]
fn option_capital_i_uses_address_with_host_key_alias() {
    let daemon = FakeDaemon::with_hosts(lab());
    assert_eq!(run_smarter_ssh(&daemon, 22, &["-i", "-I"]).stdout, "127.0.0.1\n");
    assert_eq!(run_smarter_ssh(&daemon, 22, &["-ips", "-n", "2"]).stdout, "127.0.0.1\n127.0.0.2\n");
    check_ssh_args(&["-I"], "-o HostKeyAlias=node1 -- 127.0.0.1");
}

/// Returns which host `-i` lists with these options: the idle one or the one with more memory.
fn listed_host(options: &[&str]) -> String {
    let hosts = vec![
        HostView { memory_available_mib: Some(1 << 10), ..loopback_host("idle", 1, 0.0) },
        HostView { memory_available_mib: Some(64 << 10), ..loopback_host("roomy", 2, 8.0) },
    ];
    run_smarter_ssh(&FakeDaemon::with_hosts(hosts), 22, &[&["-i"], options].concat()).stdout
}

#[test]
fn option_c_chooses_by_load() {
    assert_eq!(listed_host(&["-c"]), "idle\n");
}

#[test]
fn option_m_chooses_by_memory() {
    assert_eq!(listed_host(&["-m"]), "roomy\n");
}

#[test]
fn option_r_chooses_randomly() {
    let chosen: BTreeSet<String> = (0..16).map(|seed| listed_host(&["-r", "--seed", &seed.to_string()])).collect();
    assert_eq!(chosen.into_iter().collect::<Vec<_>>(), ["idle\n", "roomy\n"]);
}

#[test]
fn option_p_sets_client_port() {
    let sandbox = Sandbox::new();
    let outcome: Outcome = smarter_ssh_command(&sandbox).args(["-i", "-p", "1"]).output().unwrap().into();
    check_failure(&outcome, 3, "127.0.0.1:1", "-l");
}

#[test]
fn option_h_prints_help() {
    let sandbox = Sandbox::new();
    let outcome: Outcome = smarter_ssh_command(&sandbox).arg("-h").output().unwrap().into();
    assert!(outcome.stdout.contains("smarterSSH") && outcome.code == Some(0), "{outcome:?}");
}

#[test]
fn print_option_quotes_command_without_recording_pending_job() {
    let daemon = FakeDaemon::with_hosts(lab());
    let outcome = run_smarter_ssh(&daemon, 22, &["--no-probe", "--print", "--", "echo", "it's", "$HOME"]);
    assert!(outcome.stdout.ends_with(&format!("ssh {NODE1_SSH_ARGS} echo 'it'\\''s' '$HOME'\n")), "{outcome:?}");
    assert_eq!((outcome.code, daemon.placements()), (Some(0), vec![]));
}

#[test]
fn connection_records_pending_job_unless_disabled() {
    let hosts = lab();
    let best = hosts[0].id;
    let daemon = FakeDaemon::with_hosts(hosts);
    run_smarter_ssh(&daemon, 22, &["--no-probe"]);
    assert_eq!(daemon.placements(), [Placement { id: best, count: 1 }]);
    let daemon = FakeDaemon::with_hosts(lab());
    run_smarter_ssh(&daemon, 22, &["--no-probe", "--no-pending"]);
    assert_eq!(daemon.placements(), []);
}

#[test]
fn host_with_closed_ssh_port_is_reported_and_skipped() {
    let listener = TcpListener::bind("127.0.0.2:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    let outcome = run_smarter_ssh(&FakeDaemon::with_hosts(lab()), port, &[]);
    assert!(outcome.stderr.contains(&format!("skipped node1: connection refused on port {port}")), "{outcome:?}");
    assert!(outcome.stdout.ends_with("--\nnode2\n"), "{outcome:?}");
}

#[test]
fn without_terminal_only_shells_name_their_host() {
    let daemon = FakeDaemon::with_hosts(lab());
    let outcome = run_smarter_ssh(&daemon, 22, &["--no-probe", "--", "true"]);
    assert_eq!(outcome.expect_success().stderr, "");
    let outcome = run_smarter_ssh(&daemon, 22, &["--no-probe", "-T"]);
    assert_eq!(outcome.expect_success().stderr, "");
    let outcome = run_smarter_ssh(&daemon, 22, &["--no-probe"]);
    assert_eq!(outcome.expect_success().stderr, "smarterSSH: connecting to node1\n");
}

#[test]
fn terminal_shows_one_connecting_line() {
    if skip::unless_in_path("script") {
        return;
    }
    let sandbox = Sandbox::new();
    let (ssh, daemon) = (ssh_stub(&sandbox, 22), FakeDaemon::with_hosts(lab()));
    let line = format!("'{}' ssh --no-probe --socket '{}'", binary().display(), daemon.socket().display());
    let outcome: Outcome =
        sandbox.program("script", "-qec").args([&line, "/dev/null"]).env("PEERMON_SSH", ssh).output().unwrap().into();
    let lines: Vec<&str> = outcome.stdout.lines().map(str::trim_end).collect();
    assert_eq!(lines.first(), Some(&"peermon ssh: connecting to node1"), "{outcome:?}");
    assert_eq!(lines.iter().filter(|line| line.contains("connecting")).count(), 1);
}

/// Creates an ssh stub that prints per-destination settings for `-G`, and otherwise prints its arguments.
fn ssh_stub_with_config(sandbox: &Sandbox, settings: &[(&str, String)]) -> PathBuf {
    let cases: String = settings
        .iter()
        .map(|(destination, ssh_config)| format!("    {destination}) printf '{ssh_config}\\n' ;;\n"))
        .collect();
    let text = format!(
        "if [ \"$1\" = -G ]; then\n    for last; do :; done\n    case $last in\n{cases}    esac\nelse\n    printf '%s\\n' \"$@\"\nfi"
    );
    sandbox.write_script("ssh", &text)
}

/// Sends an ssh banner to every client of this loopback address. Returns the port.
fn start_fake_sshd(last_octet: u8) -> u16 {
    let listener = TcpListener::bind((std::net::Ipv4Addr::new(127, 0, 0, last_octet), 0)).unwrap();
    let port = listener.local_addr().unwrap().port();
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let _ = stream.write_all(b"SSH-2.0-test\r\n");
            std::thread::spawn(move || stream.read(&mut [0]));
        }
    });
    port
}

#[test]
fn sshd_probe_honors_per_host_ssh_config() {
    let daemon = FakeDaemon::with_hosts(lab());
    let (refusing_port, open_port) = (free_port(), start_fake_sshd(2));
    let run = |settings: &[(&str, String)], arguments: &[&str]| -> Outcome {
        let sandbox = Sandbox::new();
        let ssh = ssh_stub_with_config(&sandbox, settings);
        let mut command = smarter_ssh_command(&sandbox);
        command.arg("--socket").arg(daemon.socket()).args(arguments).env("PEERMON_SSH", ssh);
        command.output().unwrap().into()
    };
    let port_setting = |number: u16| format!("port {number}");
    // node1 has its own port, which is closed.
    let outcome = run(&[("node1", port_setting(refusing_port)), ("node2", port_setting(open_port))], &[]);
    assert!(outcome.stdout.ends_with("--\nnode2\n"), "{outcome:?}");
    assert!(
        outcome.stderr.contains(&format!("skipped node1: connection refused on port {refusing_port}\n")),
        "{outcome:?}"
    );
    // The settings apply only to this user.
    let settings =
        [("ada@node1", port_setting(refusing_port)), ("ada@node2", port_setting(open_port)), ("*", port_setting(1))];
    let outcome = run(&settings, &["ada@"]);
    assert!(outcome.stdout.ends_with("--\nada@node2\n"), "{outcome:?}");
    // The next host is behind a jump host, so it is not probed.
    let outcome = run(&[("node1", port_setting(refusing_port)), ("node2", "proxyjump gate".into())], &["-v"]);
    assert!(outcome.stdout.ends_with("--\nnode2\n"), "{outcome:?}");
    assert!(outcome.stderr.contains("no probe: the connection uses ProxyJump\n"), "{outcome:?}");
    // A HostName in the user's ssh configuration takes precedence.
    let hostname_override = format!("hostname 127.0.0.2\\nport {open_port}");
    let outcome = run(&[("node1", hostname_override.clone())], &[]);
    assert!(outcome.stdout.ends_with("ProxyUseFdpass=yes\n--\nnode1\n"), "{outcome:?}");
    assert!(!outcome.stdout.contains("HostName") && !outcome.stdout.contains("HostKeyAlias"), "{outcome:?}");
    let outcome = run(&[("node1", hostname_override)], &["--no-probe"]);
    assert_eq!(outcome.stdout, "--\nnode1\n");
}

/// Runs `smarterSSH` with `ssh_config` as ssh's settings for `vm-7`, the best host. No host name resolves.
fn run_with_untrusted_host(settings: &str, ssh_config: &str, arguments: &[&str]) -> Outcome {
    let daemon = FakeDaemon::with_hosts(vec![loopback_host("vm-7", 1, 0.0), loopback_host("node2", 2, 4.0)]);
    let sandbox = Sandbox::new().with_settings(settings);
    let ssh = ssh_stub_with_config(&sandbox, &[("vm-7", ssh_config.to_owned()), ("*", "port 22".to_owned())]);
    let mut command = smarter_ssh_command(&sandbox);
    command.arg("--socket").arg(daemon.socket()).args(arguments).env("PEERMON_SSH", ssh);
    command.output().unwrap().into()
}

#[test]
fn host_not_in_ssh_allowlist_is_reported_and_skipped() {
    let allowed_names = "[ssh]\nnames = [\"node*\", \"*.lab.test\"]\n";
    let outcome = run_with_untrusted_host(allowed_names, "port 22", &["--no-probe"]);
    assert!(outcome.stdout.ends_with("--\nnode2\n"), "{outcome:?}");
    assert_eq!(
        outcome.stderr,
        "smarterSSH: skipped vm-7: not listed in [ssh] names\nsmarterSSH: connecting to node2\n"
    );
    assert_eq!(run_with_untrusted_host(allowed_names, "port 22", &["-i"]).stdout, "node2\n");
    let explained = run_with_untrusted_host(allowed_names, "port 22", &["-i", "--explain"]).stderr;
    assert!(explained.contains("its name does not match [ssh] names"), "{explained}");
    let outcome = run_with_untrusted_host("[ssh]\nnames = [\"other?\"]\n", "port 22", &[]);
    assert_eq!(outcome.code, Some(125), "{outcome:?}");
    assert!(outcome.stderr.contains("no host is eligible (excluded: 2 not in [ssh] names)"), "{outcome:?}");
}

#[test]
fn forwarding_is_disabled_for_unverified_host_name() {
    let ssh_config = "forwardagent yes\\nforwardx11 yes\\nport 22";
    let forwarding_disabled = "-o\nForwardAgent=no\n-o\nForwardX11=no\n--\nvm-7\n";
    let outcome = run_with_untrusted_host("", ssh_config, &["--no-probe"]);
    assert!(outcome.stdout.ends_with(forwarding_disabled), "{outcome:?}");
    // The reason depends on whether this machine reaches a name server.
    let (_, reason) = outcome.stderr.split_once("disabled ForwardAgent and ForwardX11 because ").unwrap_or_default();
    assert!(reason.starts_with("the name vm-7") || reason.starts_with("the lookup of vm-7"), "{outcome:?}");
    // An explicit option wins, because ssh uses the first value that it sees.
    let outcome = run_with_untrusted_host("", ssh_config, &["--no-probe", "-A"]);
    assert!(outcome.stdout.starts_with("-A\n") && outcome.stdout.ends_with(forwarding_disabled), "{outcome:?}");
    assert!(outcome.stderr.contains("disabled ForwardX11 because"), "{outcome:?}");
    let outcome = run_with_untrusted_host("", ssh_config, &["--no-probe", "-Y", "-o", "forwardagent=yes"]);
    let notice = "smarterSSH: connecting to vm-7\n";
    assert_eq!(outcome.expect_success().stderr, notice);
    // Forwarding also stays enabled for names listed in peermon's or ssh's settings.
    let outcome = run_with_untrusted_host("[ssh]\nnames = [\"vm-*\"]\n", ssh_config, &["--no-probe"]).expect_success();
    assert!(!outcome.stdout.contains("Forward") && outcome.stderr == notice, "{outcome:?}");
    let outcome = run_with_untrusted_host("", &format!("hostname 127.0.0.1\\n{ssh_config}"), &["--no-probe"]);
    assert_eq!((&*outcome.stdout, &*outcome.stderr), ("--\nvm-7\n", notice), "{outcome:?}");
}

#[test]
fn name_of_another_machine_is_unverified() {
    // The name resolves, but to 127.0.0.1.
    let daemon = FakeDaemon::with_hosts(vec![loopback_host("localhost", 9, 0.0)]);
    let sandbox = Sandbox::new();
    let ssh = ssh_stub_with_config(&sandbox, &[("*", "forwardagent yes\\nport 22".to_owned())]);
    let mut command = smarter_ssh_command(&sandbox);
    command.arg("--socket").arg(daemon.socket()).arg("--no-probe").env("PEERMON_SSH", ssh);

    let outcome: Outcome = command.output().unwrap().into();
    assert!(outcome.stdout.ends_with("ForwardAgent=no\n--\nlocalhost\n"), "{outcome:?}");
}

#[test]
fn ssh_config_is_queried_once_per_tried_host() {
    let sandbox = Sandbox::new();
    let port = start_fake_sshd(2);
    let ssh = ssh_stub(&sandbox, port);
    let logging_stub = fs::read_to_string(&ssh).unwrap().replace("= -G ]; then", "= -G ]; then echo \"$@\" >>asked;");
    fs::write(&ssh, logging_stub).unwrap();
    let daemon = FakeDaemon::with_hosts(lab());
    let mut command = smarter_ssh_command(&sandbox);
    command.arg("--socket").arg(daemon.socket()).env("PEERMON_SSH", &ssh);
    assert_eq!(command.output().unwrap().status.code(), Some(0));
    assert_eq!(fs::read_to_string(sandbox.home.path().join("asked")).unwrap(), "-G -- node1\n-G -- node2\n");
}

#[test]
fn domain_user_names_are_accepted() {
    for user in ["ada@ad.example.com", "AD\\\\ada", "AD+ada", "ada"] {
        check_ssh_args(&[&format!("{user}@")], &format!("-o HostName=127.0.0.1 -o HostKeyAlias=node1 -- {user}@node1"));
    }
}

#[test]
fn host_without_ssh_banner_is_skipped_quickly() {
    let sandbox = Sandbox::new();
    let (closing_listener, silent_listener) =
        (TcpListener::bind("127.0.0.1:0").unwrap(), TcpListener::bind("127.0.0.1:0").unwrap());
    let [closing_port, silent_port] =
        [&closing_listener, &silent_listener].map(|listener| listener.local_addr().unwrap().port());
    std::thread::spawn(move || closing_listener.incoming().for_each(drop));
    let good_port = start_fake_sshd(2);
    let daemon = FakeDaemon::with_hosts(lab());
    for (port, reason) in [(closing_port, "connection closed"), (silent_port, "no ssh banner")] {
        let settings = [("node1", format!("port {port}")), ("node2", format!("port {good_port}"))];
        let ssh = ssh_stub_with_config(&sandbox, &settings);
        let mut command = sandbox.peermon("ssh --socket");
        let start = std::time::Instant::now();
        let outcome: Outcome = command.arg(daemon.socket()).env("PEERMON_SSH", ssh).output().unwrap().into();
        assert!(outcome.stdout.ends_with("--\nnode2\n"), "{outcome:?}");
        assert!(outcome.stderr.contains(&format!("skipped node1: {reason} on port {port}")), "{outcome:?}");
        // Waiting for the banner would never end, and retrying the host would take 20 s.
        assert!(start.elapsed().as_secs() < 15, "{:?}", start.elapsed());
    }
}

#[test]
fn proxied_connections_are_not_probed() {
    let sandbox = Sandbox::new();
    let daemon = FakeDaemon::with_hosts(lab());
    for (ssh_config, proxy_option) in [("proxyjump gate", "ProxyJump"), ("proxycommand nc %h 22", "ProxyCommand")] {
        let ssh = sandbox.write_script("ssh", &format!("[ \"$1\" = -G ] && echo '{ssh_config}' || echo went"));
        let mut command = sandbox.peermon("ssh -v --socket");
        let outcome: Outcome = command.arg(daemon.socket()).env("PEERMON_SSH", &ssh).output().unwrap().into();
        assert!(outcome.stderr.contains(&format!("no probe: the connection uses {proxy_option}\n")), "{outcome:?}");
        assert_eq!(outcome.stdout, "went\n");
    }
}

/// Malicious names with the same length as `node1-abc`, which they replace in the reply.
const MALICIOUS_NAMES: [&[u8; 9]; 6] =
    [b"-oProxy=x", b"$(reboot)", b"a\x1b[31mabc", b"a\nHost *x", b"a\xff\xfe bcdef", b"a\xe2\x80\xaebcdef"];

#[test]
fn reply_with_malicious_host_name_is_rejected() {
    let host = HostView { name: "node1-abc".parse().unwrap(), ..loopback_host("node1", 1, 0.0) };
    let valid_reply = encode_reply(&Reply::Hosts(table(vec![host])));
    for name in MALICIOUS_NAMES {
        let offset = valid_reply.windows(9).position(|window| window == b"node1-abc").unwrap();
        let mut bytes = valid_reply.clone();
        bytes[offset..offset + name.len()].copy_from_slice(name);
        let daemon = FakeDaemon::with_behavior(Behavior::Bytes(bytes));
        check_failure(&run_smarter_ssh(&daemon, 22, &["--no-probe"]), 125, "invalid reply", "");
        check_failure(&run_smarter_ssh(&daemon, 22, &["-i"]), 3, "invalid reply", "");
        check_failure(&run_against(&daemon, "mpigen -"), 3, "invalid reply", "");
    }
}

#[test]
fn ssh_exit_code_is_passed_through() {
    let sandbox = Sandbox::new();
    let ssh = sandbox.write_script("ssh", "exit 42");
    let daemon = FakeDaemon::with_hosts(lab());
    let mut command = smarter_ssh_command(&sandbox);
    command.arg("--no-probe").arg("--socket").arg(daemon.socket()).env("PEERMON_SSH", &ssh);
    assert_eq!(command.status().unwrap().code(), Some(42));
}

#[test]
fn ssh_program_is_read_from_settings() {
    let sandbox = Sandbox::new().with_settings("[ssh]\nprogram = \"/bin/echo\"\nprobe = false\n");
    let daemon = FakeDaemon::with_hosts(lab());
    let outcome: Outcome = smarter_ssh_command(&sandbox).arg("--socket").arg(daemon.socket()).output().unwrap().into();
    assert_eq!(outcome.stdout, format!("{NODE1_SSH_ARGS}\n"));
}

#[test]
fn missing_daemon_exit_code_depends_on_mode() {
    let sandbox = Sandbox::new();
    let outcome: Outcome = smarter_ssh_command(&sandbox).output().unwrap().into();
    check_failure(&outcome, 125, "no daemon answers", "daemon is running");
    check_failure(&Sandbox::new().run("ssh -i"), 3, "no daemon answers", "daemon is running");
    check_failure(&Sandbox::new().run("ssh --print"), 3, "no daemon answers", "daemon is running");
}

#[test]
fn no_eligible_host_error_lists_reasons() {
    let hosts =
        vec![HostView { collector: true, ..host("watcher") }, HostView { state: HostState::Dead, ..host("gone") }];
    let daemon = FakeDaemon::with_hosts(hosts);
    check_failure(&run_smarter_ssh(&daemon, 22, &[]), 125, "no host is eligible (excluded: ", "--explain");
    check_failure(&run_smarter_ssh(&daemon, 22, &["-i"]), 4, "no host is eligible (excluded: ", "--explain");
}

#[test]
fn error_lists_every_host_that_refused_connection() {
    let port = free_port();
    let outcome = run_smarter_ssh(&FakeDaemon::with_hosts(lab()), port, &[]);
    let lines: Vec<&str> = outcome.stderr.lines().collect();
    assert_eq!(lines.len(), 5, "{outcome:?}");
    assert!(lines[3].contains("none of the 3 best hosts accepts ssh connections"), "{outcome:?}");
    assert_eq!(outcome.code, Some(125));
}

#[test]
fn falls_back_past_seven_hosts_that_refuse_connections() {
    // Seven hosts claim to be idle, and one is half busy.
    let mut hosts: Vec<HostView> =
        (1..=7).map(|last_octet| loopback_host(&format!("liar{last_octet}"), last_octet, 0.0)).collect();
    hosts.push(loopback_host("honest", 8, 4.0));
    let outcome = run_smarter_ssh(&FakeDaemon::with_hosts(hosts), start_fake_sshd(8), &[]);
    assert!(outcome.stdout.ends_with("--\nhonest\n"), "{outcome:?}");
    assert_eq!(outcome.stderr.matches("skipped liar").count(), 7, "{outcome:?}");
}

#[test]
fn tries_at_most_64_hosts_and_lists_eight_failures() {
    let hosts = (1..=80).map(|last_octet| loopback_host(&format!("node{last_octet}"), last_octet, 0.0)).collect();
    let outcome = run_smarter_ssh(&FakeDaemon::with_hosts(hosts), free_port(), &[]);
    assert!(outcome.stderr.contains("none of the 64 best hosts accepts ssh connections"), "{outcome:?}");
    assert!(outcome.stderr.contains("smarterSSH: skipped 56 more\n"), "{outcome:?}");
    assert_eq!(outcome.stderr.lines().count(), 11, "{outcome:?}");
}

#[test]
fn no_eligible_host_error_mentions_recent_daemon_start() {
    let local_host = HostView { load1_hundredths: None, ..host("node1") };
    let just_started = HostTable { up_seconds: 1, ..table(vec![local_host]) };
    let daemon = FakeDaemon::with_behavior(Behavior::Table(Box::new(just_started)));
    check_failure(&run_smarter_ssh(&daemon, 22, &[]), 125, "no host is eligible", "the daemon started 1 s ago");
}

#[test]
fn unrunnable_ssh_client_exits_126_or_127() {
    let sandbox = Sandbox::new();
    let daemon = FakeDaemon::with_hosts(lab());
    let run = |ssh: &str| -> Outcome {
        let mut command = sandbox.peermon("ssh --no-probe --socket");
        command.arg(daemon.socket()).args(["--", "true"]).env("PEERMON_SSH", ssh).output().unwrap().into()
    };
    check_failure(&run("/no/such/ssh"), 127, "ssh client not found (tried /no/such/ssh)", "openssh-client");
    check_failure(&run("/etc/passwd"), 126, "cannot run /etc/passwd", "PEERMON_SSH");
}

#[test]
fn usage_error_exits_125_except_in_list_mode() {
    for (arguments, code, message) in [
        ("ssh -n 0", 125, "positive integer"),
        ("ssh -n -3", 125, "positive integer"),
        ("ssh -n x", 125, "positive integer"),
        ("ssh -i -n 0", 2, "positive integer"),
        ("ssh --policy cpu -m", 125, "--policy"),
        ("ssh --nope", 125, "unknown option"),
        ("ssh make", 125, "USER@"),
    ] {
        check_failure(&Sandbox::new().run(arguments), code, message, "");
    }
}

#[test]
fn too_few_hosts_fails_only_with_strict() {
    let daemon = FakeDaemon::with_hosts(lab());
    assert_eq!(run_against(&daemon, "ssh -i -n 9").code, Some(0));
    check_failure(&run_against(&daemon, "ssh -i -n 9 --strict"), 5, "3 hosts, fewer than -n 9", "--strict");
}

#[test]
fn repeated_login_suggests_another_host() {
    for (arguments, expects_hint) in [
        (&[][..], true),
        (&["--where", "load1 < 1"], true),
        (&["--exclude", "node2,node3"], false),
        (&["--host", "node1"], false),
    ] {
        let daemon = FakeDaemon::with_hosts(lab());
        let sandbox = Sandbox::new();
        let mut command = smarter_ssh_command(&sandbox);
        command.arg("--socket").arg(daemon.socket()).args(["-v", "--no-probe", "--no-pending"]).args(arguments);
        command.env("PEERMON_SSH", ssh_stub(&sandbox, 22));

        for expected in [false, expects_hint] {
            let outcome: Outcome = command.output().unwrap().into();
            assert_eq!(outcome.code, Some(0), "{arguments:?}: {outcome:?}");
            assert_eq!(outcome.stderr.contains("add --exclude node1"), expected, "{arguments:?}: {outcome:?}");
        }
    }
}

#[test]
fn repeated_login_moves_within_its_tie() {
    let hosts = vec![loopback_host("node1", 1, 0.0), loopback_host("node3", 3, 16.0), loopback_host("node4", 4, 0.0)];
    let daemon = FakeDaemon::with_hosts(hosts);
    for (arguments, should_move) in [("", true), ("-t -- top", true), ("--sticky", false), ("-- make", false)] {
        let sandbox = Sandbox::new();
        let mut command = sandbox.peermon(&format!("ssh -v --no-probe --no-pending --seed 1 {arguments}"));
        command.env("PEERMON_SOCKET", daemon.socket()).env("PEERMON_SSH", ssh_stub(&sandbox, 22));
        let [first, second, third] = [(); 3].map(|()| Outcome::from(command.output().unwrap()).expect_success());

        assert_eq!(second.stdout != first.stdout, should_move, "{arguments}: {second:?}");
        assert_eq!(second.stderr.contains("just tried"), should_move, "{arguments}: {second:?}");
        assert!(second.stdout.contains("node1") || second.stdout.contains("node4"), "{arguments}: {second:?}");
        assert_eq!(third.stderr.contains("add --exclude"), arguments != "-- make", "{arguments}: {third:?}");
    }
}

#[test]
fn debug_log_shows_each_step() {
    let daemon = FakeDaemon::with_hosts(lab());
    let sandbox = Sandbox::new();
    let ssh = ssh_stub(&sandbox, start_fake_sshd(2));
    let login_steps = ["probing node1", "node1: Refused", "probing node2", "cannot save the last host", "-- node2"];

    for (arguments, steps) in [("ssh -o SetEnv=A=secret", &login_steps[..]), ("mpigen -", &["chose node1"])] {
        let mut command = sandbox.peermon(arguments);
        command.env("PEERMON_LOG", "debug").env("PEERMON_SOCKET", daemon.socket()).env("PEERMON_SSH", &ssh);
        command.env("XDG_STATE_HOME", ssh.join("not-a-directory"));
        let outcome = Outcome::from(command.output().unwrap()).expect_success();

        assert!(outcome.stderr.contains(daemon.socket().to_str().unwrap()), "{outcome:?}");
        assert!(steps.iter().all(|step| outcome.stderr.contains(step)), "{outcome:?}");
        assert!(!outcome.stderr.contains("secret") && !outcome.stdout.contains("DEBUG"), "{outcome:?}");
    }
}
