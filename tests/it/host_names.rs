//! Whatever the chosen hosts are called, a host file leads there: names of all shapes, each format, Open MPI and MPICH with an
//! agent in place of ssh that writes down where it is sent to.

use std::collections::BTreeSet;
use std::fs;

use nix::unistd::geteuid;
use peermon::model::HostView;

use crate::command::{Outcome, Place, ask, binary, check_failure};
use crate::fake_daemon::FakeDaemon;
use crate::rows::busy;
use crate::skip;

/// How a host stands in a file: by its Name or its Address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stands {
    N,
    A,
}
use Stands::{A, N};

/// Where a name leads on the caller, which is called desk.
#[derive(Clone, Copy, Debug)]
enum Leads {
    /// To its host.
    There,
    /// Only the whole name leads there.
    ThereAsAWhole,
    /// To this address.
    To(&'static str),
    /// To its host and to this address.
    ThereAndTo(&'static str),
    Nowhere,
}
use Leads::{Nowhere, There, ThereAndTo, ThereAsAWhole, To};

/// The name of a host, where it leads, and how the host stands in files of Open MPI and of all others but Slurm.
const NAMES: &[(&str, Leads, Stands, Stands)] = &[
    ("plain", There, N, N),
    ("Upper", There, N, N),
    ("dash-", There, N, N),
    ("dotted.", There, N, N),
    ("short.cs.lab.test", There, N, N),
    ("whole.cs.lab.test", ThereAsAWhole, A, N),
    ("worker.a.lab", There, A, N),
    ("worker.b.lab", There, A, N),
    ("same", There, A, A),
    ("SAME", Nowhere, A, A),
    ("localhost.localdomain", To("127.0.0.1"), A, A),
    ("localhost6", There, A, A),
    ("ip6-localhost", Nowhere, A, A),
    ("db.localhost", There, A, A),
    ("desk.other.lab", There, A, A),
    ("elsewhere", To("10.9.9.9"), A, A),
    ("loopback", To("127.0.1.1"), A, A),
    ("both", ThereAndTo("127.0.1.1"), A, A),
    ("nowhere", Nowhere, A, A),
    ("nowhere.lab.test", Nowhere, A, A),
    ("under_score", There, A, N),
    ("slots", There, A, N),
    ("rank", There, A, N),
    ("12345", Nowhere, A, A),
    ("1.2", Nowhere, A, A),
    ("0x7f000001", Nowhere, A, A),
    ("10.0.0.300", Nowhere, A, A),
];

/// Another machine of the lab in a place of its own: a name, its names, and no network but loopback.
const DESK: &str = r#"
set -e
hostname desk
ip link set lo up
mount --bind names /etc/hosts
printf '#!/bin/sh\nwhile [ "${1#-}" != "$1" ]; do shift; done\necho "$1" >>went.$AGENT_OF\nshift\n%s' \
    '[ "$AGENT_OF" = mpich ] || . ./wait; exec sh -c "$*"' >agent
# Open MPI gives up at the first of them that ends.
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
AGENT_OF=mpich timeout 60 mpiexec.hydra -launcher ssh -launcher-exec "$PWD/agent" -f file.mpich -n "$COUNT" true
"#;

fn lab() -> Vec<HostView> {
    NAMES.iter().map(|(name, ..)| busy(name, 0.0, 4, 8)).collect()
}

/// What stands in /etc/hosts on the desk.
fn names_on_desk(lab: &[HostView]) -> String {
    let mut lines = "127.0.0.1 localhost desk\n".to_owned();
    for (host, (name, leads, ..)) in lab.iter().zip(NAMES) {
        let name = name.trim_end_matches('.');
        let short = name.split('.').next().unwrap();
        let there = format!("{} {name}\n", host.address);
        match leads {
            There => lines += &format!("{} {name} {short}\n", host.address),
            ThereAsAWhole => lines += &there,
            To(address) => lines += &format!("{address} {name}\n"),
            ThereAndTo(address) => lines += &format!("{there}{address} {name}\n"),
            Nowhere => {}
        }
    }
    lines
}

/// Where `name` leads by `names`, which stand as in /etc/hosts: an address to itself.
fn address_of(name: &str, names: &str) -> String {
    let line = names.lines().find(|line| line.split(' ').skip(1).any(|known| known == name));
    line.map_or(name, |line| line.split(' ').next().unwrap()).to_owned()
}

/// Runs `script` on a machine of its own in `place`; `None` where that cannot be.
fn on_desk(place: &Place, daemon: &FakeDaemon, script: &str) -> Option<Outcome> {
    let user = if geteuid().is_root() { "" } else { "--map-root-user" };
    let mut unshare = place.program("unshare", &format!("--mount --uts --net {user} sh -c"));
    unshare.arg(script).env("PEERMON", binary()).env("SOCKET", daemon.socket()).env("COUNT", NAMES.len().to_string());
    let outcome: Outcome = unshare.output().unwrap().into();
    if outcome.stderr.contains("unshare:") || outcome.stderr.contains("mount:") || outcome.stderr.contains("not found")
    {
        skip::because(&format!("no machine of its own: {}", outcome.stderr));
        return None;
    }
    Some(outcome)
}

#[test]
fn a_host_file_leads_the_launcher_to_the_chosen_hosts_whatever_they_are_called() {
    let (place, lab) = (Place::new(), lab());
    let daemon = FakeDaemon::knowing(lab.clone());
    fs::write(place.home.path().join("names"), names_on_desk(&lab)).unwrap();
    let Some(outcome) = on_desk(&place, &daemon, DESK) else { return };
    let read = |name: &str| fs::read_to_string(place.home.path().join(name)).unwrap_or_else(|_| panic!("{outcome:?}"));
    for (format, after, by_open_mpi) in [
        ("openmpi", " slots=1", true),
        ("mpich", ":1", false),
        ("intel", ":1", false),
        ("pbs", "", false),
        ("hosts", "", false),
    ] {
        let expected: BTreeSet<String> = lab
            .iter()
            .zip(NAMES)
            .map(|(host, (name, _, open_mpi, others))| match if by_open_mpi { open_mpi } else { others } {
                N => format!("{}{after}", name.trim_end_matches('.')),
                A => format!("{}{after}", host.address),
            })
            .collect();
        let found: BTreeSet<String> = read(&format!("file.{format}")).lines().map(str::to_owned).collect();
        let (missing, odd) = (expected.difference(&found), found.difference(&expected));
        assert_eq!(found, expected, "{format}: {:?} for {:?}", odd.collect::<Vec<_>>(), missing.collect::<Vec<_>>());
    }
    // Slurm knows its nodes by NodeName alone, so names stay, and what is doubtful is said.
    assert_eq!(read("file.slurm").lines().count(), NAMES.len());
    let said = read("said.slurm");
    for (name, _, _, stands) in NAMES {
        let is_named = said.split([' ', ',']).any(|word| word == *name) || said.contains(" more ");
        assert_eq!(*stands == A, is_named && *stands == A, "{name}: {said}");
    }
    assert!(said.contains("NodeName") && said.contains("--exclude"), "{said}");
    let chosen: BTreeSet<String> = lab.iter().map(|host| host.address.to_string()).collect();
    for launcher in ["openmpi", "mpich"] {
        let names = read(&format!("went.{launcher}"));
        let reached: BTreeSet<String> = names.lines().map(|name| address_of(name, &read("names"))).collect();
        assert_eq!(reached, chosen, "{launcher} went to {names}: {outcome:?}");
    }
}

/// A name service that takes every question and answers none.
const SILENT: &str = r#"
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
fn a_name_service_that_hangs_is_not_waited_for_and_addresses_are_written() {
    let (place, lab) = (Place::new(), lab());
    let daemon = FakeDaemon::knowing(lab.clone());
    let Some(outcome) = on_desk(&place, &daemon, SILENT) else { return };
    assert_eq!(outcome.code, Some(0), "{outcome:?}");
    assert!(outcome.stderr.contains("warning: the name service does not answer within 300 ms"), "{outcome:?}");
    let found = fs::read_to_string(place.home.path().join("hosts")).unwrap();
    let (found, chosen): (BTreeSet<&str>, BTreeSet<String>) =
        (found.lines().collect(), lab.iter().map(|host| host.address.to_string()).collect());
    assert_eq!(found, chosen.iter().map(String::as_str).collect());
}

#[test]
fn an_address_that_a_format_cannot_hold_gives_way_or_is_an_error_with_the_way_out() {
    let six: std::net::IpAddr = "fd77::1".parse().unwrap();
    let only_six = HostView { address: six, addresses: vec![six], ..busy("nowhere", 0.0, 4, 8) };
    let four = "10.7.7.7".parse().unwrap();
    let both = HostView { addresses: vec![six, four], ..only_six.clone() };
    for format in ["mpich", "intel"] {
        let outcome = ask(&FakeDaemon::knowing(vec![only_six.clone()]), &format!("mpigen --format {format} -"));
        check_failure(
            &outcome,
            2,
            "cannot hold the IPv6 address of nowhere, and the name does not resolve",
            "/etc/hosts",
        );
        assert_eq!(
            ask(&FakeDaemon::knowing(vec![both.clone()]), &format!("mpigen --format {format} -")).stdout,
            "10.7.7.7\n"
        );
    }
    assert_eq!(ask(&FakeDaemon::knowing(vec![both.clone()]), "mpigen -").stdout, "10.7.7.7\n");
    for format in ["pbs", "hosts"] {
        let outcome = ask(&FakeDaemon::knowing(vec![both.clone()]), &format!("mpigen --format {format} -"));
        assert_eq!(outcome.stdout, "fd77::1\n");
    }
    // Its launch daemons take no colon in a node's name, unless another component writes them down.
    let outcome = ask(&FakeDaemon::knowing(vec![only_six]), "mpigen -");
    assert!(outcome.stdout == "fd77::1\n" && outcome.stderr.contains("--mca regx naive"), "{outcome:?}");
}

#[test]
fn hosts_that_a_launcher_would_take_for_one_are_named() {
    let address = "10.0.2.15".parse().unwrap();
    let twins = ["a", "b"].map(|name| HostView { address, addresses: vec![address], ..busy(name, 0.0, 4, 8) });
    let outcome = ask(&FakeDaemon::knowing(twins.to_vec()), "mpigen -n 2 --seed 1 -");
    assert!(outcome.stderr.contains("are all written as 10.0.2.15"), "{outcome:?}");
}
