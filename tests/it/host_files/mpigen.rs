//! `autoMPIgen`: the real executable, a fake daemon, and the resulting host file.

use std::collections::BTreeSet;
use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};
use std::path::Path;

use peermon::facts::{DiskSpace, HostFacts, TMP_DIR_NAME};
use peermon::model::HostView;
use peermon::wire::client::{HostTable, Placement};

use crate::command::{Outcome, Sandbox, binary, check_failure, run_against};
use crate::fake_daemon::{Behavior, FakeDaemon, table};
use crate::rows::host_with_load;
use crate::skip;
use crate::support::kernel::{self, Feature};

/// Three hosts, best first, with 16, 8 and 4 cores.
fn lab() -> Vec<HostView> {
    vec![host_with_load("node1", 0.0, 16, 64), host_with_load("node2", 2.0, 8, 64), host_with_load("node3", 3.0, 4, 64)]
}

/// Replaces each host name with its address, as `mpigen` does because these names do not resolve.
/// tests/it/host_files/host_names.rs covers names that resolve.
fn with_addresses(text: &str) -> String {
    lab().iter().fold(text.to_owned(), |text, host| text.replace(host.name.as_str(), &host.address.to_string()))
}

/// Runs `mpigen` with `-` as the file and checks the output.
#[track_caller]
fn check_host_file(arguments: &str, expected: &str) {
    let outcome = run_against(&FakeDaemon::with_hosts(lab()), &format!("mpigen {arguments} -"));
    assert_eq!((outcome.stdout, outcome.code), (with_addresses(expected), Some(0)), "{arguments}: {}", outcome.stderr);
}

#[test]
fn mpigen_manual_examples_work() {
    let sandbox = Sandbox::new();
    let daemon = FakeDaemon::with_hosts(lab());
    symlink(binary(), sandbox.home.path().join("autoMPIgen")).unwrap();
    let run = |arguments: &str| {
        let mut command = sandbox.program(sandbox.home.path().join("autoMPIgen"), arguments);
        let outcome: Outcome = command.env("PEERMON_SOCKET", daemon.socket()).output().unwrap().into();
        assert_eq!((outcome.stdout.as_str(), outcome.code), ("", Some(0)), "{arguments}: {outcome:?}");
        fs::read_to_string(sandbox.home.path().join(arguments.rsplit(' ').next().unwrap())).unwrap()
    };
    assert_eq!(run("-n 20 myhostfile"), with_addresses("node1\nnode2\nnode3\n"));
    assert_eq!(run("-n 20 -c myhostfile"), with_addresses("node1\nnode2\nnode3\n"));
    let addresses: String = lab().iter().map(|host| format!("{} slots=4\n", host.address)).collect();
    assert_eq!(run("-n 20 -I -s 4 mhostfile"), addresses);
}

#[test]
fn option_n_sets_host_count_and_defaults_to_1() {
    check_host_file("", "node1\n");
    check_host_file("-n 2", "node1\nnode2\n");
    check_host_file("--num 2", "node1\nnode2\n");
}

#[test]
fn slots_are_capped_at_8_times_median_core_count() {
    let mut hosts: Vec<HostView> = (0..30).map(|number| host_with_load(&format!("node{number}"), 0.0, 8, 64)).collect();
    hosts.push(host_with_load("liar", 0.0, 65_536, 64));
    let daemon = FakeDaemon::with_hosts(hosts);
    for (arguments, processors) in [("-n 31 -q", 30 * 8 + 64), ("-n 304 -q -x", 304)] {
        let host_file = run_against(&daemon, &format!("mpigen {arguments} -")).stdout;
        let mut slots: Vec<u32> =
            host_file.lines().map(|line| line.split_once("slots=").unwrap().1.parse().unwrap()).collect();
        slots.sort_unstable();
        assert_eq!(
            (slots.len(), slots[29], slots[30], slots.iter().sum::<u32>()),
            (31, 8, 64, processors),
            "{host_file}"
        );
    }
}

#[test]
fn option_capital_i_writes_addresses() {
    check_host_file("-I -n 2", &lab()[..2].iter().map(|host| format!("{}\n", host.address)).collect::<String>());
    let ipv6_host = HostView { address: "fd77::1".parse().unwrap(), ..host_with_load("six", 0.0, 4, 8) };
    let daemon = FakeDaemon::with_hosts(vec![ipv6_host]);
    assert_eq!(run_against(&daemon, "mpigen -I -q -").stdout, "fd77::1 slots=4\n");
    check_failure(
        &run_against(&daemon, "mpigen -I -q --format mpich -"),
        2,
        "cannot hold the IPv6 address",
        "--format",
    );
}

#[test]
fn option_p_sets_client_port() {
    check_failure(&Sandbox::new().run("mpigen -p 1 -"), 3, "127.0.0.1:1", "-l");
}

#[test]
fn option_h_prints_help() {
    let outcome = Sandbox::new().run("mpigen -h");
    assert!(outcome.stdout.contains("HOSTFILE") && outcome.code == Some(0), "{outcome:?}");
}

#[test]
fn lone_collector_is_told_to_join() {
    let daemon = FakeDaemon::with_hosts(vec![HostView { collector: true, ..host_with_load("watcher", 0.0, 4, 8) }]);
    let stderr = run_against(&daemon, "mpigen -i").stderr;
    let hint = stderr.split_once("hint: ").unwrap().1;

    let (advice, command) = hint.split_once("to add a worker on this machine: ").unwrap();
    let (first_remedy, second_remedy) = advice.split_once(", or ").unwrap();
    assert!(
        first_remedy.contains("'peermon join HOST' here") && second_remedy.contains("-c or host.collector"),
        "{hint}"
    );
    assert!(advice.len() < 165 && command.contains("-f seeds --detach"), "{hint}");
}

#[test]
fn open_mpi_omits_host_with_full_tmp() {
    // node1 does not report its space.
    let mut hosts = lab();
    for (host, free_mib) in hosts[1..].iter_mut().zip([10, 9]) {
        let mut facts = HostFacts::default();
        DiskSpace { swap_used: None, free: vec![(TMP_DIR_NAME, Some(free_mib << 20))] }.add_to_facts(&mut facts);
        host.further = facts.metadata_facts;
    }
    let daemon = FakeDaemon::with_hosts(hosts);

    let outcome = run_against(&daemon, "mpigen -n 3 -").expect_success();
    assert_eq!(outcome.stdout, with_addresses("node1\nnode2\n"));
    assert!(outcome.stderr.contains("omitted node3 (with a full /tmp)"), "{outcome:?}");
    assert!(!run_against(&daemon, "mpigen -n 2 -").expect_success().stderr.contains("/tmp"));
    assert_eq!(run_against(&daemon, "mpigen -n 3 --strict -").code, Some(5));

    let mpich = run_against(&daemon, "mpigen -n 3 --format mpich -").expect_success();
    assert!(mpich.stdout.lines().count() == 3 && !mpich.stderr.contains("/tmp"), "{mpich:?}");
    let last = run_against(&daemon, "mpigen --exclude node1,node2 -").expect_success();
    assert!(last.stdout == with_addresses("node3\n") && last.stderr.contains("/tmp"), "{last:?}");
}

#[test]
fn exact_total_fails_without_enough_cores() {
    let outcome = run_against(&FakeDaemon::with_hosts(lab()), "mpigen -n 640 -s cores -x --exact -");
    check_failure(&outcome, 5, "of 640 CPUs are available", "lower -n");
}

#[test]
fn file_is_unchanged_if_no_host_is_eligible() {
    let sandbox = Sandbox::new();
    let file = sandbox.home.path().join("hosts");
    fs::write(&file, "old").unwrap();
    let run = |daemon: &FakeDaemon| -> Outcome {
        sandbox.peermon("mpigen hosts --socket").arg(daemon.socket()).output().unwrap().into()
    };
    let collector_only =
        FakeDaemon::with_hosts(vec![HostView { collector: true, ..host_with_load("watcher", 0.0, 4, 8) }]);
    check_failure(&run(&collector_only), 4, "no host is eligible (excluded: 1 ", "restart this daemon without -c");
    let local_host = HostView { load1_hundredths: None, ..host_with_load("node1", 0.0, 4, 8) };
    let just_started = HostTable { up_seconds: 1, ..table(vec![local_host]) };
    let daemon = FakeDaemon::with_behavior(Behavior::Table(Box::new(just_started)));
    check_failure(&run(&daemon), 4, "no host is eligible", "the daemon started 1 s ago and has not found any peers");
    assert_eq!(fs::read_to_string(&file).unwrap(), "old");
}

#[test]
fn option_s_sets_slot_count() {
    check_host_file("-n 2 -s 3", "node1 slots=3\nnode2 slots=3\n");
}

#[test]
fn option_q_writes_one_slot_per_core() {
    check_host_file("-n 2 -q", "node1 slots=16\nnode2 slots=8\n");
}

#[test]
fn option_x_selects_hosts_by_total_slot_count() {
    check_host_file("-n 20 -q -x", "node1 slots=16\nnode2 slots=8\n");
    check_host_file("-n 20 -q -x --exact", "node1 slots=16\nnode2 slots=4\n");
    check_host_file("-n 16 -q -x", "node1 slots=16\n");
}

/// Returns which host these options choose: the idle one or the one with more memory.
fn chosen_host(options: &str) -> &'static str {
    let [idle, high_memory] = [host_with_load("idle", 0.0, 8, 2), host_with_load("roomy", 7.0, 8, 64)];
    let address = idle.address.to_string();
    let host_file =
        run_against(&FakeDaemon::with_hosts(vec![idle, high_memory]), &format!("mpigen {options} -")).stdout;
    if host_file.trim() == address { "idle" } else { "roomy" }
}

#[test]
fn option_c_chooses_by_load() {
    assert_eq!(chosen_host("-c"), "idle");
}

#[test]
fn option_m_chooses_by_memory() {
    assert_eq!(chosen_host("-m"), "roomy");
}

#[test]
fn option_r_chooses_randomly() {
    let chosen: BTreeSet<&str> = (0..16).map(|seed| chosen_host(&format!("-r --seed {seed}"))).collect();
    assert_eq!(chosen, ["idle", "roomy"].into());
}

#[test]
fn writes_every_launcher_format() {
    check_host_file("-n 2 -q --format openmpi", "node1 slots=16\nnode2 slots=8\n");
    check_host_file("-n 2 -q --format mpich", "node1:16\nnode2:8\n");
    check_host_file("-n 2 -q --format intel", "node1:16\nnode2:8\n");
    check_host_file("-n 2 -s 2 --format pbs", "node1\nnode1\nnode2\nnode2\n");
    check_host_file("-n 2 -s 2 --format hosts", "node1\nnode2\n");
    check_host_file("-n 2 --format mpich", "node1\nnode2\n");
}

#[test]
fn host_file_format_is_read_from_settings() {
    let sandbox = Sandbox::new().with_settings("[mpigen]\nformat = \"mpich\"\n");
    let daemon = FakeDaemon::with_hosts(lab());
    let run = |sandbox: &Sandbox| sandbox.run_against(&daemon, "mpigen -q -");
    assert_eq!(run(&sandbox).stdout, with_addresses("node1:16\n"));
    let sandbox = Sandbox::new().with_settings("[mpigen]\nformat = \"lam\"\n");
    check_failure(&run(&sandbox), 2, "'lam' is not a host file format", "--format");
}

#[test]
fn option_i_prints_without_writing_file() {
    let sandbox = Sandbox::new();
    let daemon = FakeDaemon::with_hosts(lab());
    let run = |arguments: &str| sandbox.run_against(&daemon, arguments);
    assert_eq!(run("mpigen -i -q -n 2").stdout, with_addresses("node1 slots=16\nnode2 slots=8\n"));
    assert!(run("mpigen -i -v -n 2 hosts").stdout.starts_with("NAME"));
    assert!(!sandbox.home.path().join("hosts").exists());
    assert_eq!(daemon.placements(), []);
}

#[test]
fn option_v_prints_table_and_writes_file() {
    let outcome = run_against(&FakeDaemon::with_hosts(lab()), "mpigen -v -n 2 -");
    assert!(outcome.stderr.starts_with("NAME"), "{outcome:?}");
    assert!(outcome.stderr.contains("using addresses"), "it must explain why the file has no names: {outcome:?}");
    assert_eq!(outcome.stdout, with_addresses("node1\nnode2\n"));
}

#[test]
fn option_capital_i_shows_addresses_in_table() {
    let address = lab()[0].address.to_string();
    for arguments in ["mpigen -i -v -I", "ssh -i -v -I", "query --output table -n 1 -I"] {
        let outcome = run_against(&FakeDaemon::with_hosts(lab()), arguments);
        let first_row = outcome.stdout.lines().nth(1).unwrap_or_default();
        assert!(first_row.starts_with(&format!("{address} ")), "{arguments}: {outcome:?}");
    }
    let outcome = run_against(&FakeDaemon::with_hosts(lab()), "mpigen -v -I -");
    assert!(outcome.stderr.contains(&format!("\n{address} ")), "{outcome:?}");
}

#[test]
fn explain_option_writes_only_to_stderr() {
    let expected = with_addresses("node1\n");
    for (arguments, stdout) in [
        ("mpigen --explain -", expected.as_str()),
        ("ssh -i --explain", "node1\n"),
        ("query -n 1 --explain", "node1\n"),
        ("query -n 1 --explain --output csv --fields name", "name\nnode1\n"),
        ("query --explain --count", "3\n"),
    ] {
        let outcome = run_against(&FakeDaemon::with_hosts(lab()), arguments);
        assert_eq!((outcome.stdout.as_str(), outcome.code), (stdout, Some(0)), "{arguments}: {outcome:?}");
        let crowding = "1  node1  0.078  crowding 0.062 = (0.00 + 0.00 + 1) / 16; memory 0.016 = 1 / 64.00";
        assert!(outcome.stderr.contains(crowding), "{arguments}: {outcome:?}");
    }
    let command = run_against(&FakeDaemon::with_hosts(lab()), "ssh --explain --print --no-probe");
    assert!(command.stdout.starts_with("ssh ") && command.stderr.contains("crowding"), "{command:?}");
}

#[test]
fn ineffective_options_cause_warning() {
    for (arguments, warning) in [
        ("mpigen --exclude node1,nod2,10.1.1.1 -", "warning: --exclude: unknown host 10.1.1.1,nod2; "),
        ("ssh -i --exclude nod2", "warning: --exclude: unknown host nod2; "),
        ("query --exclude nod2.lab.test.", "warning: --exclude: unknown host nod2.lab.test; "),
        ("query --mem-delta 2G", "warning: --mem-delta has no effect "),
        ("mpigen -c --mem-delta 2G -", "warning: --mem-delta has no effect "),
    ] {
        let outcome = run_against(&FakeDaemon::with_hosts(lab()), arguments);
        assert!(outcome.stderr.contains(warning) && outcome.code == Some(0), "{arguments}: {outcome:?}");
    }
    for arguments in ["query --exclude node1.lab.test.,NODE2", "query -m --mem-delta 2G"] {
        assert_eq!(run_against(&FakeDaemon::with_hosts(lab()), arguments).expect_success().stderr, "", "{arguments}");
    }
    // Hosts excluded in the settings may be absent without causing a warning.
    let sandbox = Sandbox::new().with_settings("[choose]\nexclude = [\"away\"]\n");
    let daemon = FakeDaemon::with_hosts(lab());
    let outcome: Outcome = sandbox.peermon("query --socket").arg(daemon.socket()).output().unwrap().into();
    assert_eq!(outcome.expect_success().stderr, "");
}

#[test]
fn mpigen_records_pending_jobs_on_selected_hosts() {
    let ids = lab().into_iter().map(|host| host.id).collect::<Vec<_>>();
    let placements_for = |arguments: &str| {
        let daemon = FakeDaemon::with_hosts(lab());
        run_against(&daemon, arguments);
        daemon.placements()
    };
    let expected_placements = |expected_placements: &[u32]| {
        ids.iter().zip(expected_placements).map(|(id, count)| Placement { id: *id, count: *count }).collect::<Vec<_>>()
    };
    assert_eq!(placements_for("mpigen -n 2 -s 3 -"), expected_placements(&[3, 3]));
    assert_eq!(placements_for("mpigen -n 2 -"), expected_placements(&[16, 8]));
    assert_eq!(placements_for("mpigen -n 2 --no-pending -"), []);
}

#[test]
fn host_shortage_warns_by_default_and_fails_if_strict() {
    let sandbox = Sandbox::new();
    let daemon = FakeDaemon::with_hosts(lab());
    let run = |arguments: &str| sandbox.run_against(&daemon, arguments);
    let file = sandbox.home.path().join("hosts");
    let outcome = run("mpigen -n 9 hosts");
    assert!(outcome.stderr.contains("warning: only 3 of 9 hosts are available"), "{outcome:?}");
    assert_eq!(fs::read_to_string(&file).unwrap(), with_addresses("node1\nnode2\nnode3\n"));
    fs::write(&file, "old").unwrap();
    check_failure(&run("mpigen -n 9 --strict hosts"), 5, "only 3 of 9 hosts", "--strict");
    check_failure(&run("mpigen -n 90 -q -x --strict hosts"), 5, "only 28 of 90 CPUs", "--strict");
    assert_eq!(fs::read_to_string(&file).unwrap(), "old");
}

#[test]
fn usage_error_leaves_file_unchanged() {
    let sandbox = Sandbox::new();
    let file = sandbox.home.path().join("hosts");
    fs::write(&file, "old").unwrap();
    for (arguments, message) in [
        ("mpigen", "HOSTFILE"),
        ("mpigen -n 0 hosts", "positive integer"),
        ("mpigen -n -3 hosts", "positive integer"),
        ("mpigen -n x hosts", "positive integer"),
        ("mpigen -s 0 hosts", "positive integer"),
        ("mpigen -s 100000 hosts", "more than 65536"),
        ("mpigen -q -s 2 hosts", "cannot be used with"),
        ("mpigen -x hosts", "-x requires -n"),
        ("mpigen -x -n 4 hosts", "-x requires -n"),
        ("mpigen --exact hosts", "missing"),
        ("mpigen --format lam hosts", "'lam'"),
        ("mpigen --policy cpu -m hosts", "--policy"),
    ] {
        check_failure(&sandbox.run(arguments), 2, message, "");
        assert_eq!(fs::read_to_string(&file).unwrap(), "old", "{arguments}");
    }
    check_failure(&sandbox.run("mpigen hosts"), 3, "no daemon answers", "");
    assert_eq!(fs::read_to_string(&file).unwrap(), "old");
}

#[test]
fn replacing_file_keeps_mode_and_symlink() {
    let sandbox = Sandbox::new();
    let daemon = FakeDaemon::with_hosts(lab());
    let run = |file: &Path| -> Outcome {
        sandbox.peermon("mpigen -I --socket").arg(daemon.socket()).arg(file).output().unwrap().into()
    };
    let (file, link) = (sandbox.home.path().join("hosts"), sandbox.home.path().join("link"));
    fs::write(&file, "old").unwrap();
    fs::set_permissions(&file, Permissions::from_mode(0o664)).unwrap();
    symlink(&file, &link).unwrap();
    assert_eq!(run(&link).code, Some(0));
    assert_eq!(fs::read_to_string(&file).unwrap(), with_addresses("node1\n"));
    assert_eq!(fs::metadata(&file).unwrap().mode() & 0o7777, 0o664);
    assert!(fs::symlink_metadata(&link).unwrap().is_symlink());
    check_failure(&run(sandbox.home.path()), 1, "cannot write", "specify a file");
    check_failure(&run(&sandbox.home.path().join("no/such")), 1, "cannot write", "mkdir -p");
    check_failure(&run(Path::new("/dev/full")), 1, "cannot write /dev/full", "");
}

#[test]
fn host_file_can_be_written_to_fifo() {
    let sandbox = Sandbox::new();
    let daemon = FakeDaemon::with_hosts(lab());
    let pipe = sandbox.home.path().join("pipe");
    nix::unistd::mkfifo(&pipe, nix::sys::stat::Mode::S_IRWXU).unwrap();
    let mut writer = sandbox.peermon("mpigen --socket").arg(daemon.socket()).arg(&pipe).spawn().unwrap();
    assert_eq!(fs::read_to_string(&pipe).unwrap(), with_addresses("node1\n"));
    assert!(writer.wait().unwrap().success());
}

#[test]
fn host_file_can_be_written_to_inherited_descriptor() {
    let sandbox = Sandbox::new();
    let daemon = FakeDaemon::with_hosts(lab());
    let mpigen = format!("{} mpigen -I --socket {}", binary().display(), daemon.socket().display());
    let line = with_addresses("node1\n");
    for (script, expected) in [
        ("MPIGEN /dev/stdout", line.clone()),
        ("MPIGEN /proc/self/fd/1 | cat", line.clone()),
        ("MPIGEN /dev/fd/1 | cat", line.clone()),
        ("MPIGEN >(cat >seen); for try in {1..500}; do [ -s seen ] && break; sleep 0.01; done; cat seen", line.clone()),
        ("MPIGEN /dev/fd/3 3>seen; cat seen", line.clone()),
        // With -I no name is resolved, so a slow resolver adds no warning.
        ("MPIGEN /dev/stderr 2>&1", line.clone()),
        ("{ echo before; MPIGEN /dev/stdout; echo after; } >seen; cat seen", format!("before\n{line}after\n")),
        ("ln -s /dev/stdout link; MPIGEN link >seen; cat seen; readlink link", format!("{line}/dev/stdout\n")),
        ("script -qec 'MPIGEN /dev/stdout' /dev/null </dev/null | tr -d '\\r'", line.clone()),
        ("script -qec 'MPIGEN /dev/tty' /dev/null </dev/null | tr -d '\\r'", line.clone()),
    ] {
        if script.starts_with("script ") && skip::unless_in_path("script") {
            continue;
        }
        if script.contains("/dev/tty") && kernel::skip_without(Feature::ControllingTerminal) {
            continue;
        }
        fs::write(sandbox.home.path().join("seen"), "").unwrap();
        let script = script.replace("MPIGEN", &mpigen);
        let mut bash = sandbox.program("bash", "-c");
        sandbox.accept_unknown_host_keys(&mut bash);
        let outcome: Outcome = bash.arg(&script).output().unwrap().into();
        assert_eq!((outcome.stdout, outcome.code), (expected, Some(0)), "{script}: {}", outcome.stderr);
    }
}

#[test]
fn program_is_not_replaced() {
    let daemon = FakeDaemon::with_hosts(lab());
    let sandbox = Sandbox::new();
    let path = |name: &str| sandbox.home.path().join(name);
    symlink("job", path("link")).unwrap();
    let programs = [("job", "#!/bin/sh\n"), ("link", "#!/bin/sh\n"), ("a.out", "\x7fELF")];
    let sources = ["sim.py", "a.cc", "a.cxx", "a.cu", "a.f", "a.F90", "a.R"].map(|name| (name, "source\n"));
    for (name, text) in programs.into_iter().chain(sources) {
        fs::write(path(name), text).unwrap();
        check_failure(
            &sandbox.run_against(&daemon, &format!("mpigen -n 2 {name}")),
            2,
            "looks like a program",
            "'hosts'",
        );
        assert_eq!(fs::read_to_string(path(name)).unwrap(), text);
    }

    for (name, text) in [("hosts", "# old\nnode9\n"), ("empty", "")] {
        fs::write(path(name), text).unwrap();
        fs::set_permissions(path(name), Permissions::from_mode(0o755)).unwrap();
    }
    for name in ["hosts", "empty", "new.py"] {
        sandbox.run_against(&daemon, &format!("mpigen {name}")).expect_success();
        assert_eq!(fs::read_to_string(path(name)).unwrap(), with_addresses("node1\n"));
    }
}
