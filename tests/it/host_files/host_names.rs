//! Host files lead the launcher to the chosen hosts, whatever their names. Covers every format, and runs Open MPI and
//! MPICH with an ssh stub that records its destinations.

use std::collections::BTreeSet;
use std::fs;

use nix::unistd::geteuid;
use peermon::model::HostView;

use crate::command::{Outcome, Sandbox, binary, check_failure, run_against};
use crate::fake_daemon::FakeDaemon;
use crate::rows::host_with_load;
use crate::skip;
use crate::support::kernel::{self, Feature};

/// How a host is written in a host file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum WrittenAs {
    ByName,
    ByAddress,
}
use WrittenAs::{ByAddress, ByName};

/// How a name resolves on the calling host, whose name is `desk`.
#[derive(Clone, Copy, Debug)]
enum Resolution {
    /// To the host's address.
    Correct,
    /// To the host's address, but only if fully qualified.
    FqdnOnly,
    /// To this other address.
    Wrong(&'static str),
    /// To the host's address and to this one.
    Ambiguous(&'static str),
    Unresolved,
}
use Resolution::{Ambiguous, Correct, FqdnOnly, Unresolved, Wrong};

/// Each host's name, how it resolves, and how it is written for Open MPI and for all other formats except Slurm.
const NAME_CASES: &[(&str, Resolution, WrittenAs, WrittenAs)] = &[
    ("plain", Correct, ByName, ByName),
    ("Upper", Correct, ByName, ByName),
    ("dash-", Correct, ByName, ByName),
    ("dotted.", Correct, ByName, ByName),
    ("short.cs.lab.test", Correct, ByName, ByName),
    ("whole.cs.lab.test", FqdnOnly, ByAddress, ByName),
    ("worker.a.lab", Correct, ByAddress, ByName),
    ("worker.b.lab", Correct, ByAddress, ByName),
    ("same", Correct, ByAddress, ByAddress),
    ("SAME", Unresolved, ByAddress, ByAddress),
    ("localhost.localdomain", Wrong("127.0.0.1"), ByAddress, ByAddress),
    ("localhost6", Correct, ByAddress, ByAddress),
    ("ip6-localhost", Unresolved, ByAddress, ByAddress),
    ("db.localhost", Correct, ByAddress, ByAddress),
    ("desk.other.lab", Correct, ByAddress, ByAddress),
    ("elsewhere", Wrong("10.9.9.9"), ByAddress, ByAddress),
    ("loopback", Wrong("127.0.1.1"), ByAddress, ByAddress),
    ("both", Ambiguous("127.0.1.1"), ByAddress, ByAddress),
    ("nowhere", Unresolved, ByAddress, ByAddress),
    ("nowhere.lab.test", Unresolved, ByAddress, ByAddress),
    ("under_score", Correct, ByAddress, ByName),
    ("slots", Correct, ByAddress, ByName),
    ("rank", Correct, ByAddress, ByName),
    ("12345", Unresolved, ByAddress, ByAddress),
    ("1.2", Unresolved, ByAddress, ByAddress),
    ("0x7f000001", Unresolved, ByAddress, ByAddress),
    ("10.0.0.300", Unresolved, ByAddress, ByAddress),
];

/// Sets up the calling host (host name, /etc/hosts, loopback only), writes each format and runs both launchers.
const LAUNCH_SCRIPT: &str = r#"
set -e
hostname desk
ip link set lo up
mount --bind names /etc/hosts
printf '#!/bin/sh\nwhile [ "${1#-}" != "$1" ]; do shift; done\necho "$1" >>went.$AGENT_OF\nshift\n%s' \
    '[ "$AGENT_OF" = mpich ] || . ./wait; exec sh -c "$*"' >agent
# Open MPI aborts as soon as one agent exits.
cat >wait <<'END'
for try in $(seq 200); do
    [ "$(wc -l <went.openmpi)" -lt "$COUNT" ] || exit 1
    sleep 0.1
done
exit 1
END
chmod +x agent
for format in openmpi mpich intel pbs hosts slurm; do
    "$PEERMON" mpigen -n "$COUNT" -s 1 --format $format --socket "$SOCKET" file.$format 2>said.$format
done
export OMPI_ALLOW_RUN_AS_ROOT=1 OMPI_ALLOW_RUN_AS_ROOT_CONFIRM=1 TMPDIR=$PWD
AGENT_OF=openmpi timeout 60 mpirun --hostfile file.openmpi --mca plm_rsh_agent "$PWD/agent" -np "$COUNT" true 2>&1 || true
# MPICH dies of SIGPIPE if it forwards the end of its input to a job that has just ended.
mkfifo input
AGENT_OF=mpich timeout 60 mpiexec.hydra -launcher ssh -launcher-exec "$PWD/agent" -f file.mpich -n "$COUNT" true <>input
"#;

fn lab() -> Vec<HostView> {
    NAME_CASES.iter().map(|(name, ..)| host_with_load(name, 0.0, 4, 8)).collect()
}

/// Returns the contents of /etc/hosts on the calling host.
fn etc_hosts(lab: &[HostView]) -> String {
    let mut lines = "127.0.0.1 localhost desk\n".to_owned();
    for (host, (name, resolution, ..)) in lab.iter().zip(NAME_CASES) {
        let name = name.trim_end_matches('.');
        let short = name.split('.').next().unwrap();
        let correct_entry = format!("{} {name}\n", host.address);
        match resolution {
            Correct => lines += &format!("{} {name} {short}\n", host.address),
            FqdnOnly => lines += &correct_entry,
            Wrong(address) => lines += &format!("{address} {name}\n"),
            Ambiguous(address) => lines += &format!("{correct_entry}{address} {name}\n"),
            Unresolved => {}
        }
    }
    lines
}

/// Resolves `name` in `hosts_file`, which has the format of /etc/hosts. An address resolves to itself.
fn resolve(name: &str, hosts_file: &str) -> String {
    let line = hosts_file.lines().find(|line| line.split(' ').skip(1).any(|alias| alias == name));
    line.map_or(name, |line| line.split(' ').next().unwrap()).to_owned()
}

/// Runs `script` in new mount, UTS and network namespaces. Returns `None` if they cannot be created.
fn run_in_namespaces(sandbox: &Sandbox, daemon: &FakeDaemon, script: &str) -> Option<Outcome> {
    let user_option = if geteuid().is_root() { "" } else { "--map-root-user" };
    let mut unshare = sandbox.program("unshare", &format!("--mount --uts --net {user_option} sh -c"));
    unshare
        .arg(script)
        .env("PEERMON", binary())
        .env("SOCKET", daemon.socket())
        .env("COUNT", NAME_CASES.len().to_string());
    let outcome: Outcome = unshare.output().unwrap().into();
    if outcome.stderr.contains("unshare:") || outcome.stderr.contains("mount:") || outcome.stderr.contains("not found")
    {
        skip::because(&format!("cannot create namespaces: {}", outcome.stderr));
        return None;
    }
    Some(outcome)
}

#[test]
fn mpi_launchers_reach_hosts_with_unusual_names() {
    let (sandbox, lab) = (Sandbox::new(), lab());
    let daemon = FakeDaemon::with_hosts(lab.clone());
    fs::write(sandbox.home.path().join("names"), etc_hosts(&lab)).unwrap();
    let Some(outcome) = run_in_namespaces(&sandbox, &daemon, LAUNCH_SCRIPT) else { return };
    let read =
        |name: &str| fs::read_to_string(sandbox.home.path().join(name)).unwrap_or_else(|_| panic!("{outcome:?}"));
    for (format, suffix, is_open_mpi) in [
        ("openmpi", " slots=1", true),
        ("mpich", ":1", false),
        ("intel", ":1", false),
        ("pbs", "", false),
        ("hosts", "", false),
    ] {
        let expected: BTreeSet<String> = lab
            .iter()
            .zip(NAME_CASES)
            .map(|(host, (name, _, open_mpi, other_formats))| {
                match if is_open_mpi { open_mpi } else { other_formats } {
                    ByName => format!("{}{suffix}", name.trim_end_matches('.')),
                    ByAddress => format!("{}{suffix}", host.address),
                }
            })
            .collect();
        let actual: BTreeSet<String> = read(&format!("file.{format}")).lines().map(str::to_owned).collect();
        let (missing, unexpected) = (expected.difference(&actual), actual.difference(&expected));
        assert_eq!(
            actual,
            expected,
            "{format}: {:?} for {:?}",
            unexpected.collect::<Vec<_>>(),
            missing.collect::<Vec<_>>()
        );
    }
    // Slurm identifies nodes only by NodeName, so names are kept and doubtful ones cause a warning.
    assert_eq!(read("file.slurm").lines().count(), NAME_CASES.len());
    let warnings = read("said.slurm");
    for (name, _, _, written_as) in NAME_CASES {
        let is_mentioned = warnings.split([' ', ',']).any(|word| word == *name) || warnings.contains(" more ");
        assert_eq!(*written_as == ByAddress, is_mentioned && *written_as == ByAddress, "{name}: {warnings}");
    }
    assert!(warnings.contains("NodeName") && warnings.contains("--exclude"), "{warnings}");
    if skip::unless_installed(&["/usr/bin/mpirun", "/usr/bin/mpiexec.hydra"]) {
        return;
    }
    // Open MPI does not start without it.
    if kernel::skip_without(Feature::CpuTopology) {
        return;
    }
    let chosen: BTreeSet<String> = lab.iter().map(|host| host.address.to_string()).collect();
    for launcher in ["openmpi", "mpich"] {
        let names = read(&format!("went.{launcher}"));
        let reached: BTreeSet<String> = names.lines().map(|name| resolve(name, &read("names"))).collect();
        assert_eq!(reached, chosen, "{launcher} went to {names}: {outcome:?}");
    }
}

#[test]
fn numeric_name_of_best_host_is_no_ssh_alias() {
    for name in ["12345", "1.2", "0X7f000001"] {
        let lab = vec![host_with_load(name, 0.0, 8, 8), host_with_load("nowhere", 6.0, 8, 8)];
        let daemon = FakeDaemon::with_hosts(lab.clone());
        let script = r#"ip link set lo up; "$PEERMON" mpigen -n 2 -s 1 --format mpich --socket "$SOCKET" -"#;
        let Some(outcome) = run_in_namespaces(&Sandbox::new(), &daemon, script) else { return };
        assert_eq!(outcome.stdout, format!("{}:1\n{}:1\n", lab[0].address, lab[1].address), "{outcome:?}");
    }
}

/// Runs `mpigen` with a name server that never replies.
const SILENT_DNS_SCRIPT: &str = r#"
set -e
ip link set lo up
printf 'nameserver 127.0.0.1\noptions timeout:30\n' >resolv.conf
printf 'hosts: files dns\n' >nsswitch.conf
mount --bind resolv.conf /etc/resolv.conf
mount --bind nsswitch.conf /etc/nsswitch.conf
python3 -c 'import socket, time
silent = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
silent.bind(("127.0.0.1", 53))
open("ready", "w").close()
time.sleep(20)' &
silent=$!
for try in $(seq 500); do [ -e ready ] && break; sleep 0.01; done
timeout 10 "$PEERMON" mpigen -n "$COUNT" --socket "$SOCKET" hosts
kill $silent
"#;

#[test]
fn hanging_resolver_falls_back_to_addresses() {
    let (sandbox, lab) = (Sandbox::new(), lab());
    let daemon = FakeDaemon::with_hosts(lab.clone());
    let Some(outcome) = run_in_namespaces(&sandbox, &daemon, SILENT_DNS_SCRIPT) else { return };
    assert_eq!(outcome.code, Some(0), "{outcome:?}");
    assert!(outcome.stderr.contains("warning: the name service does not answer within 300 ms"), "{outcome:?}");
    let actual = fs::read_to_string(sandbox.home.path().join("hosts")).unwrap();
    let (actual, chosen): (BTreeSet<&str>, BTreeSet<String>) =
        (actual.lines().collect(), lab.iter().map(|host| host.address.to_string()).collect());
    assert_eq!(actual, chosen.iter().map(String::as_str).collect());
}

#[test]
fn unsupported_ipv6_falls_back_to_ipv4_or_fails() {
    let ipv6: std::net::IpAddr = "fd77::1".parse().unwrap();
    let ipv6_only = HostView { address: ipv6, addresses: vec![ipv6], ..host_with_load("nowhere", 0.0, 4, 8) };
    let ipv4 = "10.7.7.7".parse().unwrap();
    let dual_stack = HostView { addresses: vec![ipv6, ipv4], ..ipv6_only.clone() };
    for format in ["mpich", "intel"] {
        let outcome =
            run_against(&FakeDaemon::with_hosts(vec![ipv6_only.clone()]), &format!("mpigen --format {format} -"));
        check_failure(
            &outcome,
            2,
            "cannot hold the IPv6 address of nowhere, and the name does not resolve",
            "/etc/hosts",
        );
        assert_eq!(
            run_against(&FakeDaemon::with_hosts(vec![dual_stack.clone()]), &format!("mpigen --format {format} -"))
                .stdout,
            "10.7.7.7\n"
        );
    }
    assert_eq!(run_against(&FakeDaemon::with_hosts(vec![dual_stack.clone()]), "mpigen -").stdout, "10.7.7.7\n");
    for format in ["pbs", "hosts"] {
        let outcome =
            run_against(&FakeDaemon::with_hosts(vec![dual_stack.clone()]), &format!("mpigen --format {format} -"));
        assert_eq!(outcome.stdout, "fd77::1\n");
    }
    // Open MPI's launch daemons reject colons in node names unless another regx component is selected.
    let outcome = run_against(&FakeDaemon::with_hosts(vec![ipv6_only]), "mpigen -");
    assert!(outcome.stdout == "fd77::1\n" && outcome.stderr.contains("--mca regx naive"), "{outcome:?}");
}

#[test]
fn warns_about_hosts_with_same_address() {
    let address = "10.0.2.15".parse().unwrap();
    let duplicates =
        ["a", "b"].map(|name| HostView { address, addresses: vec![address], ..host_with_load(name, 0.0, 4, 8) });
    let outcome = run_against(&FakeDaemon::with_hosts(duplicates.to_vec()), "mpigen -n 2 --seed 1 -");
    assert!(outcome.stderr.contains("are all written as 10.0.2.15"), "{outcome:?}");
}
