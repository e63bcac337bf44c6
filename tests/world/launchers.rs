//! Passes the output of `autoMPIgen` and `query --fold` to Open MPI's mpirun, MPICH's mpiexec.hydra and ClusterShell's
//! nodeset. Formats whose launcher cannot be installed here are checked against their documented grammar.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::net::Ipv4Addr;
use std::process::Command;

use peermon::cli::render::fold::fold_host_names;
use peermon::model::HostView;
use proptest::prelude::*;

use crate::command::{Outcome, Sandbox};
use crate::fake_daemon::FakeDaemon;
use crate::rows::host_with_load;
use crate::skip;

/// Three fictitious hosts, best first, with 16, 8 and 4 cores.
fn lab() -> Vec<HostView> {
    vec![host_with_load("node1", 0.0, 16, 64), host_with_load("node2", 2.0, 8, 64), host_with_load("node3", 3.0, 4, 64)]
}

/// Returns a sandbox in which autoMPIgen has written the file `hosts`.
#[track_caller]
fn sandbox_with_host_file(lab: Vec<HostView>, arguments: &str) -> Sandbox {
    let (sandbox, daemon) = (Sandbox::new(), FakeDaemon::with_hosts(lab));
    let mut command = sandbox.peermon(&format!("mpigen {arguments} hosts --socket"));
    let outcome: Outcome = command.arg(daemon.socket()).output().unwrap().into();
    assert_eq!(outcome.code, Some(0), "{outcome:?}");
    sandbox
}

fn require_tool(tool: &str) -> bool {
    let is_installed = Command::new(tool).arg("--version").output().is_ok();
    if !is_installed {
        skip::because(&format!("{tool} is not installed"));
    }
    is_installed
}

/// Runs Open MPI's mpirun, with the variables that allow it to run as root.
fn run_mpirun(sandbox: &Sandbox, arguments: &str) -> Outcome {
    let mut mpirun = sandbox.program("mpirun", "--mca rmaps_base_oversubscribe 0 --hostfile hosts");
    mpirun.args(arguments.split(' ')).env("OMPI_ALLOW_RUN_AS_ROOT", "1").env("OMPI_ALLOW_RUN_AS_ROOT_CONFIRM", "1");
    mpirun.env("TMPDIR", sandbox.home.path()).output().unwrap().into()
}

/// Keeps stdin open: MPICH's launcher dies of SIGPIPE if it forwards the end of its input to a job that has just ended.
fn run_hydra(sandbox: &Sandbox, arguments: &str) -> Outcome {
    let (input, _writer) = std::io::pipe().unwrap();
    sandbox.program("mpiexec.hydra", arguments).stdin(input).output().unwrap().into()
}

/// Checks Open MPI's process map (name, slots, processes). Nothing is launched, so the hosts need not exist.
#[track_caller]
fn check_open_mpi(arguments: &str, processes: u32, expected: &[(&str, u32, u32)]) {
    let lab = lab();
    let sandbox = sandbox_with_host_file(lab.clone(), arguments);
    let dry_run_options = "--mca plm_rsh_agent /bin/false --do-not-launch --display-map -np";
    let outcome = run_mpirun(&sandbox, &format!("{dry_run_options} {processes} hostname"));
    let number_after = |text: &str, label: &str| -> u32 {
        let rest = text.split(label).nth(1).unwrap_or_default();
        rest.split_whitespace().next().and_then(|word| word.parse().ok()).unwrap_or_else(|| panic!("{text}"))
    };
    let nodes = outcome.stdout.split("Data for node: ").skip(1);
    let process_map: Vec<(&str, u32, u32)> = nodes
        .map(|node| {
            let address = node.split_whitespace().next().unwrap();
            // These names do not resolve, so the file has addresses.
            let host = lab.iter().find(|host| host.address.to_string() == address).unwrap_or_else(|| panic!("{node}"));
            (host.name.as_str(), number_after(node, "Num slots: "), number_after(node, "Num procs: "))
        })
        .collect();
    assert_eq!(process_map, expected, "{outcome:?}");
}

#[test]
fn open_mpi_maps_processes_to_slots() {
    if require_tool("mpirun") {
        check_open_mpi("-n 20 -q", 20, &[("node1", 16, 16), ("node2", 8, 4)]);
        check_open_mpi("-n 3 -s 2", 6, &[("node1", 2, 2), ("node2", 2, 2), ("node3", 2, 2)]);
        check_open_mpi("-n 20 -q -x --exact", 20, &[("node1", 16, 16), ("node2", 4, 4)]);
    }
}

const MPI_RANKS_SOURCE: &str = r#"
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

/// Compiles an MPI program that prints its rank. Returns false if `compiler` is missing or fails.
fn compile_mpi_program(sandbox: &Sandbox, compiler: &str) -> bool {
    fs::write(sandbox.home.path().join("ranks.c"), MPI_RANKS_SOURCE).unwrap();
    sandbox.program(compiler, "-o ranks ranks.c").output().is_ok_and(|output| output.status.success())
}

fn localhost_lab() -> Vec<HostView> {
    let address = Ipv4Addr::LOCALHOST.into();
    vec![HostView { address, addresses: vec![address], ..host_with_load("localhost", 0.0, 3, 8) }]
}

#[track_caller]
fn check_ranks(outcome: &Outcome) {
    let mut lines: Vec<&str> = outcome.stdout.lines().collect();
    lines.sort_unstable();
    assert_eq!((lines, outcome.code), (vec!["0 of 3", "1 of 3", "2 of 3"], Some(0)), "{outcome:?}");
}

#[test]
fn open_mpi_runs_job_within_slot_limit() {
    if !require_tool("mpirun") {
        return;
    }
    let sandbox = sandbox_with_host_file(localhost_lab(), "-q");
    let outcome = run_mpirun(&sandbox, "-np 3 echo here");
    assert_eq!((outcome.stdout.as_str(), outcome.code), ("here\nhere\nhere\n", Some(0)), "{outcome:?}");
    let outcome = run_mpirun(&sandbox, "-np 4 echo here");
    assert!(outcome.stderr.contains("not enough slots"), "{outcome:?}");
    if compile_mpi_program(&sandbox, "mpicc.openmpi") {
        check_ranks(&run_mpirun(&sandbox, "-np 3 ./ranks"));
    }
}

#[test]
fn mpich_runs_job_from_host_file() {
    if !require_tool("mpiexec.hydra") {
        return;
    }
    let sandbox = sandbox_with_host_file(lab(), "-n 20 -q --format mpich");
    // The hosts do not exist, so all processes are forked locally. Each prints the number of ranks on its host.
    let outcome = run_hydra(&sandbox, "-launcher fork -f hosts -n 20 printenv MPI_LOCALNRANKS");
    let mut sizes: BTreeMap<&str, u32> = BTreeMap::new();
    outcome.stdout.lines().for_each(|size| *sizes.entry(size).or_default() += 1);
    assert_eq!(sizes, BTreeMap::from([("16", 16), ("4", 4)]), "{outcome:?}");

    let sandbox = sandbox_with_host_file(localhost_lab(), "-q --format mpich");
    if compile_mpi_program(&sandbox, "mpicc.mpich") {
        check_ranks(&run_hydra(&sandbox, "-f hosts -n 3 ./ranks"));
    }
}

/// Expands `folded` with Slurm's scontrol and with ClusterShell's nodeset. Neither needs a server.
fn expand_host_list(sandbox: &Sandbox, folded: &str) -> [BTreeSet<String>; 2] {
    let settings = sandbox.home.path().join("slurm.conf");
    fs::write(&settings, "ClusterName=lab\nSlurmctldHost=localhost\nNodeName=none\n").unwrap();
    let mut scontrol = sandbox.program("scontrol", "show hostnames");
    scontrol.env("SLURM_CONF", settings);
    [scontrol, sandbox.program("nodeset", "-e")].map(|mut parser| {
        let outcome: Outcome = parser.arg(folded).output().unwrap().into();
        assert_eq!((outcome.stderr.as_str(), outcome.code), ("", Some(0)), "{folded}: {outcome:?}");
        outcome.stdout.split_whitespace().map(str::to_owned).collect()
    })
}

#[track_caller]
fn check_expansion(sandbox: &Sandbox, folded: &str, names: &BTreeSet<String>) {
    let [by_slurm, by_clustershell] = expand_host_list(sandbox, folded);
    assert_eq!((&by_slurm, &by_clustershell), (names, names), "{folded}");
}

#[test]
fn slurm_and_clustershell_expand_printed_host_ranges() {
    if !require_tool("nodeset") || !require_tool("scontrol") {
        return;
    }
    for names in [
        "node1 node2 node3 node7 gpu-09 gpu-10 login rack2-n1 rack2-n2",
        "node1.cs.lab.test node2.cs.lab.test",
        "node1.cs.lab.test node2.cs.lab.test node1 node2 rack1-n1-ib0 rack1-n2-ib0 rack2-n1-ib0",
        "a1b1 a2b1 a1b2 n_1 n_2 N1 12 13 x-1 x-2. 4a 5a",
    ] {
        let daemon = FakeDaemon::with_hosts(names.split(' ').map(|name| host_with_load(name, 0.0, 4, 8)).collect());
        let sandbox = Sandbox::new();
        let folded: Outcome = sandbox.peermon("query --fold --socket").arg(daemon.socket()).output().unwrap().into();
        check_expansion(&sandbox, folded.stdout.trim(), &names.split(' ').map(str::to_owned).collect());
    }
}

proptest! {
    // Each case starts two processes, one of them Python, so run only a few.
    #![proptest_config(ProptestConfig { cases: 12, max_shrink_iters: 20, ..ProptestConfig::default() })]

    #[test]
    fn host_ranges_round_trip_through_external_parsers(
        names in prop::collection::btree_set("[a-b]?[0-9]{1,3}([-_.]?[a-b]?[0-9]{0,2}){0,2}|n[0-9]{17,22}|fd77::[0-9a-f]", 1..60),
    ) {
        let names: BTreeSet<String> = names;
        if ["nodeset", "scontrol"].into_iter().all(require_tool) {
            check_expansion(&Sandbox::new(), &fold_host_names(names.iter().map(String::as_str)), &names);
        }
    }
}

#[test]
fn slurm_pbs_and_intel_formats_match_their_manuals() {
    let generate = |arguments: &str| {
        fs::read_to_string(sandbox_with_host_file(lab(), arguments).home.path().join("hosts")).unwrap()
    };
    // SLURM_HOSTFILE with --distribution=arbitrary (see srun(1)) and PBS_NODEFILE have one name per process.
    let repeated = "node1\nnode1\nnode2\nnode2\n";
    assert_eq!(generate("-n 2 -s 2 --format slurm"), repeated);
    assert_eq!(generate("-I -n 2 -s 2 --format pbs"), generate("-n 2 -s 2 --format pbs"));
    assert_eq!(generate("-n 2 -s 2 --format pbs").lines().count(), 4);
    // Intel MPI, -machinefile: host:processes.
    let [first, second] = [0, 1].map(|index| lab()[index].address);
    assert_eq!(generate("-n 2 -q --format intel"), format!("{first}:16\n{second}:8\n"));
}

/// Set `PEERMON_TESTS_MPIRUN` to test another Open MPI than the one in PATH.
#[test]
fn open_mpi_binds_core_slots_on_hyperthreaded_host() {
    let mpirun = std::env::var("PEERMON_TESTS_MPIRUN").unwrap_or_else(|_| "mpirun".to_owned());
    if !require_tool(&mpirun) {
        return;
    }
    let mut facts = peermon::facts::HostFacts::default();
    peermon::facts::physical_cores::add_to_facts(&mut facts, 4);
    let host = HostView { cores: Some(8), further: facts.metadata_facts, ..localhost_lab().remove(0) };
    let launch = |slots: &str, options: &[&str]| -> Outcome {
        let sandbox = sandbox_with_host_file(vec![host.clone()], slots);
        let mut command = sandbox.program(&mpirun, "--allow-run-as-root --hostfile hosts");
        command.env("HWLOC_SYNTHETIC", "pack:1 core:4 pu:2").env("TMPDIR", sandbox.home.path());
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
