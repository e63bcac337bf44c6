//! What `autoMPIgen` and `query --fold` write, taken by those it is for: Open MPI's mpirun, MPICH's mpiexec.hydra and
//! ClusterShell's nodeset. What cannot be installed here is checked against its documented grammar.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::net::Ipv4Addr;
use std::process::Command;

use peermon::cli::render::fold::fold;
use peermon::model::HostView;
use proptest::prelude::*;

use crate::command::{Outcome, Place};
use crate::fake_daemon::FakeDaemon;
use crate::rows::busy;
use crate::skip;

/// Best first, with 16, 8 and 4 cores; no such hosts exist.
fn lab() -> Vec<HostView> {
    vec![busy("node1", 0.0, 16, 64), busy("node2", 2.0, 8, 64), busy("node3", 3.0, 4, 64)]
}

/// A place where `hosts` is what autoMPIgen wrote.
#[track_caller]
fn with_host_file(lab: Vec<HostView>, arguments: &str) -> Place {
    let (place, daemon) = (Place::new(), FakeDaemon::knowing(lab));
    let mut command = place.peermon(&format!("mpigen {arguments} hosts --socket"));
    let outcome: Outcome = command.arg(daemon.socket()).output().unwrap().into();
    assert_eq!(outcome.code, Some(0), "{outcome:?}");
    place
}

fn has(tool: &str) -> bool {
    let has = Command::new(tool).arg("--version").output().is_ok();
    if !has {
        skip::because(&format!("no {tool} here"));
    }
    has
}

/// Open MPI, which refuses to be root unless it is told that this is meant.
fn mpirun(place: &Place, arguments: &str) -> Outcome {
    let mut mpirun = place.program("mpirun", "--mca rmaps_base_oversubscribe 0 --hostfile hosts");
    mpirun.args(arguments.split(' ')).env("OMPI_ALLOW_RUN_AS_ROOT", "1").env("OMPI_ALLOW_RUN_AS_ROOT_CONFIRM", "1");
    mpirun.env("TMPDIR", place.home.path()).output().unwrap().into()
}

/// Where Open MPI would put processes: name, slots, processes. Nothing is started, so the hosts need not exist.
#[track_caller]
fn check_open_mpi(arguments: &str, processes: u32, expected: &[(&str, u32, u32)]) {
    let lab = lab();
    let place = with_host_file(lab.clone(), arguments);
    let nowhere = "--mca plm_rsh_agent /bin/false --do-not-launch --display-map -np";
    let outcome = mpirun(&place, &format!("{nowhere} {processes} hostname"));
    let number = |text: &str, label: &str| -> u32 {
        let rest = text.split(label).nth(1).unwrap_or_default();
        rest.split_whitespace().next().and_then(|word| word.parse().ok()).unwrap_or_else(|| panic!("{text}"))
    };
    let nodes = outcome.stdout.split("Data for node: ").skip(1);
    let map: Vec<(&str, u32, u32)> = nodes
        .map(|node| {
            let address = node.split_whitespace().next().unwrap();
            // No such name leads anywhere here, so the file has addresses.
            let host = lab.iter().find(|host| host.address.to_string() == address).unwrap_or_else(|| panic!("{node}"));
            (host.name.as_str(), number(node, "Num slots: "), number(node, "Num procs: "))
        })
        .collect();
    assert_eq!(map, expected, "{outcome:?}");
}

#[test]
fn open_mpi_takes_a_host_file_with_its_slots() {
    if has("mpirun") {
        check_open_mpi("-n 20 -q", 20, &[("node1", 16, 16), ("node2", 8, 4)]);
        check_open_mpi("-n 3 -s 2", 6, &[("node1", 2, 2), ("node2", 2, 2), ("node3", 2, 2)]);
        check_open_mpi("-n 20 -q -x --exact", 20, &[("node1", 16, 16), ("node2", 4, 4)]);
    }
}

const PROGRAM: &str = r#"
#include <mpi.h>
#include <stdio.h>
int main(int count, char **words) {
    int rank, size;
    MPI_Init(&count, &words);
    MPI_Comm_rank(MPI_COMM_WORLD, &rank);
    MPI_Comm_size(MPI_COMM_WORLD, &size);
    printf("%d of %d\n", rank, size);
    return MPI_Finalize();
}
"#;

/// With `compiler`, where it is at hand, a program that says its rank; else one that says `0 of 1` in each process.
fn program(place: &Place, compiler: &str) -> bool {
    fs::write(place.home.path().join("ranks.c"), PROGRAM).unwrap();
    place.program(compiler, "-o ranks ranks.c").output().is_ok_and(|output| output.status.success())
}

fn here() -> Vec<HostView> {
    let address = Ipv4Addr::LOCALHOST.into();
    vec![HostView { address, addresses: vec![address], ..busy("localhost", 0.0, 3, 8) }]
}

#[track_caller]
fn check_ranks(outcome: &Outcome) {
    let mut lines: Vec<&str> = outcome.stdout.lines().collect();
    lines.sort_unstable();
    assert_eq!((lines, outcome.code), (vec!["0 of 3", "1 of 3", "2 of 3"], Some(0)), "{outcome:?}");
}

#[test]
fn open_mpi_runs_a_job_by_it_and_not_more_processes_than_slots() {
    if !has("mpirun") {
        return;
    }
    let place = with_host_file(here(), "-q");
    let outcome = mpirun(&place, "-np 3 echo here");
    assert_eq!((outcome.stdout.as_str(), outcome.code), ("here\nhere\nhere\n", Some(0)), "{outcome:?}");
    let outcome = mpirun(&place, "-np 4 echo here");
    assert!(outcome.stderr.contains("not enough slots"), "{outcome:?}");
    if program(&place, "mpicc.openmpi") {
        check_ranks(&mpirun(&place, "-np 3 ./ranks"));
    }
}

#[test]
fn mpich_takes_a_host_file_and_runs_a_job_by_it() {
    if !has("mpiexec.hydra") {
        return;
    }
    let place = with_host_file(lab(), "-n 20 -q --format mpich");
    // The hosts do not exist: all processes are started here, each with the rank and the size of its host.
    let mut hydra = place.program("mpiexec.hydra", "-launcher fork -f hosts -n 20 sh -c");
    let outcome: Outcome = hydra.arg("echo $MPI_LOCALNRANKS").output().unwrap().into();
    let mut sizes: BTreeMap<&str, u32> = BTreeMap::new();
    outcome.stdout.lines().for_each(|size| *sizes.entry(size).or_default() += 1);
    assert_eq!(sizes, BTreeMap::from([("16", 16), ("4", 4)]), "{outcome:?}");

    let place = with_host_file(here(), "-q --format mpich");
    if program(&place, "mpicc.mpich") {
        check_ranks(&place.program("mpiexec.hydra", "-f hosts -n 3 ./ranks").output().unwrap().into());
    }
}

/// What Slurm's scontrol and ClusterShell's nodeset make of `folded`. Neither asks anybody.
fn unfolded(place: &Place, folded: &str) -> [BTreeSet<String>; 2] {
    let settings = place.home.path().join("slurm.conf");
    fs::write(&settings, "ClusterName=lab\nSlurmctldHost=localhost\nNodeName=none\n").unwrap();
    let mut scontrol = place.program("scontrol", "show hostnames");
    scontrol.env("SLURM_CONF", settings);
    [scontrol, place.program("nodeset", "-e")].map(|mut parser| {
        let outcome: Outcome = parser.arg(folded).output().unwrap().into();
        assert_eq!((outcome.stderr.as_str(), outcome.code), ("", Some(0)), "{folded}: {outcome:?}");
        outcome.stdout.split_whitespace().map(str::to_owned).collect()
    })
}

#[track_caller]
fn check_unfolded(place: &Place, folded: &str, names: &BTreeSet<String>) {
    let [by_slurm, by_clustershell] = unfolded(place, folded);
    assert_eq!((&by_slurm, &by_clustershell), (names, names), "{folded}");
}

#[test]
fn slurm_and_clustershell_unfold_what_query_folds() {
    if !has("nodeset") || !has("scontrol") {
        return;
    }
    for names in [
        "node1 node2 node3 node7 gpu-09 gpu-10 login rack2-n1 rack2-n2",
        "node1.cs.lab.test node2.cs.lab.test",
        "node1.cs.lab.test node2.cs.lab.test node1 node2 rack1-n1-ib0 rack1-n2-ib0 rack2-n1-ib0",
        "a1b1 a2b1 a1b2 n_1 n_2 N1 12 13 x-1 x-2. 4a 5a",
    ] {
        let daemon = FakeDaemon::knowing(names.split(' ').map(|name| busy(name, 0.0, 4, 8)).collect());
        let place = Place::new();
        let folded: Outcome = place.peermon("query --fold --socket").arg(daemon.socket()).output().unwrap().into();
        check_unfolded(&place, folded.stdout.trim(), &names.split(' ').map(str::to_owned).collect());
    }
}

proptest! {
    // Two processes each time, one of them Python.
    #![proptest_config(ProptestConfig { cases: 12, max_shrink_iters: 20, ..ProptestConfig::default() })]

    #[test]
    fn slurm_and_clustershell_give_any_folded_names_again(
        names in prop::collection::btree_set("[a-b]?[0-9]{1,3}([-_.]?[a-b]?[0-9]{0,2}){0,2}|n[0-9]{17,22}|fd77::[0-9a-f]", 1..60),
    ) {
        let names: BTreeSet<String> = names;
        if ["nodeset", "scontrol"].into_iter().all(has) {
            check_unfolded(&Place::new(), &fold(names.iter().map(String::as_str)), &names);
        }
    }
}

#[test]
fn what_no_launcher_here_reads_is_as_its_manual_says() {
    let read =
        |arguments: &str| fs::read_to_string(with_host_file(lab(), arguments).home.path().join("hosts")).unwrap();
    // srun(1), SLURM_HOSTFILE with --distribution=arbitrary, and PBS_NODEFILE: a name for each process.
    let repeated = "node1\nnode1\nnode2\nnode2\n";
    assert_eq!(read("-n 2 -s 2 --format slurm"), repeated);
    assert_eq!(read("-I -n 2 -s 2 --format pbs"), read("-n 2 -s 2 --format pbs"));
    assert_eq!(read("-n 2 -s 2 --format pbs").lines().count(), 4);
    // Intel MPI, -machinefile: host:processes.
    let [first, second] = [0, 1].map(|place| lab()[place].address);
    assert_eq!(read("-n 2 -q --format intel"), format!("{first}:16\n{second}:8\n"));
}

/// Set `PEERMON_TESTS_MPIRUN` to test another Open MPI than the one in PATH.
#[test]
fn open_mpi_binds_core_slots_on_a_hyperthreaded_host() {
    let mpirun = std::env::var("PEERMON_TESTS_MPIRUN").unwrap_or_else(|_| "mpirun".to_owned());
    if !has(&mpirun) {
        return;
    }
    let mut facts = peermon::facts::HostFacts::default();
    peermon::facts::physical_cores::tell(&mut facts, 4);
    let host = HostView { cores: Some(8), further: facts.more_slow, ..here().remove(0) };
    let launch = |slots: &str, options: &[&str]| -> Outcome {
        let place = with_host_file(vec![host.clone()], slots);
        let mut command = place.program(&mpirun, "--allow-run-as-root --hostfile hosts");
        command.env("HWLOC_SYNTHETIC", "pack:1 core:4 pu:2").env("TMPDIR", place.home.path());
        command.args(options).args(["echo", "started"]).output().unwrap().into()
    };
    for (outcome, ranks) in [(launch("-s cores", &[]), 4), (launch("-q", &["--use-hwthread-cpus"]), 8)] {
        assert_eq!(outcome.stdout.matches("started").count(), ranks, "{outcome:?}");
    }
    // The failure that -q warns about. Open MPI 4 does not bind to cores by default.
    if Outcome::from(Command::new(&mpirun).arg("--version").output().unwrap()).stdout.contains("(Open MPI) 5.") {
        assert_ne!(launch("-q", &[]).code, Some(0));
    }
}
