//! Recognises MPI's processes among those of a job.

use std::{fs, iter};

use procfs::process::Stat;

use super::processes::{has_env_variable, read_stat_if_running};
use crate::os::process::background::JOB_ID_VAR;

/// How the executables behind `mpirun` and `mpiexec` begin, in Open MPI 4, Open MPI 5 and MPICH.
const LAUNCHERS: [&str; 3] = ["orterun", "prte", "mpiexec.hydra"];

/// The same for the daemons, which start the ranks on each host.
const DAEMONS: [&str; 3] = ["orted", "prted", "hydra_pmi_proxy"];

/// Open MPI and MPICH give these to each rank.
const RANK_VARS: [&str; 2] = ["PMIX_RANK", "PMI_RANK"];

/// Whether the process is a rank, `mpirun` or a daemon.
pub(super) fn is_mpi(process: &Stat) -> bool {
    starts_ranks(process) || is_rank(process)
}

pub(super) fn is_launcher(process: &Stat) -> bool {
    runs_one_of(process, &LAUNCHERS)
}

/// A program that sets its title overwrites its environment, so it counts as a rank if MPI has started it.
pub(super) fn is_rank(process: &Stat) -> bool {
    has_env_variable(process.pid, &RANK_VARS) || (has_set_title(process) && descends_from_mpi(process))
}

/// The environment reads as empty while a process executes another program, which must not count.
fn has_set_title(process: &Stat) -> bool {
    let variables = fs::read(format!("/proc/{}/environ", process.pid)).unwrap_or_default();
    !variables.is_empty() && !variables.split(|byte| *byte == 0).any(|entry| entry.starts_with(JOB_ID_VAR.as_bytes()))
}

fn descends_from_mpi(process: &Stat) -> bool {
    let parent_of = |child: &Stat| read_stat_if_running(child.ppid);
    let ancestors = iter::successors(parent_of(process), parent_of);

    let supervisor_pid = std::process::id().cast_signed();
    ancestors.take_while(|ancestor| ancestor.pid != supervisor_pid).any(|ancestor| starts_ranks(&ancestor))
}

fn starts_ranks(process: &Stat) -> bool {
    is_launcher(process) || runs_one_of(process, &DAEMONS)
}

/// The executable decides, because a user's script may be named after `mpirun`.
fn runs_one_of(process: &Stat, programs: &[&str]) -> bool {
    let executable = fs::read_link(format!("/proc/{}/exe", process.pid)).unwrap_or_default();
    let name = executable.file_name().unwrap_or_default().to_string_lossy();
    programs.iter().any(|program| name.starts_with(program))
}
