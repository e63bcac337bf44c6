//! Recognises MPI's processes among those of a job.

use std::fs;

use procfs::process::Stat;

use super::processes::has_env_variable;

/// How the executables behind `mpirun` and `mpiexec` begin, in Open MPI 4, Open MPI 5 and MPICH.
const LAUNCHERS: [&str; 3] = ["orterun", "prte", "mpiexec.hydra"];

/// The same for the daemons, which start the ranks on each host.
const DAEMONS: [&str; 3] = ["orted", "prted", "hydra_pmi_proxy"];

/// Open MPI and MPICH give these to each rank.
const RANK_VARS: [&str; 2] = ["PMIX_RANK", "PMI_RANK"];

/// Whether the process is a rank, `mpirun` or a daemon.
pub(super) fn is_mpi(process: &Stat) -> bool {
    is_launcher(process) || runs_one_of(process, &DAEMONS) || is_rank(process)
}

pub(super) fn is_launcher(process: &Stat) -> bool {
    runs_one_of(process, &LAUNCHERS)
}

pub(super) fn is_rank(process: &Stat) -> bool {
    has_env_variable(process.pid, &RANK_VARS)
}

/// The executable decides, because a user's script may be named after `mpirun`.
fn runs_one_of(process: &Stat, programs: &[&str]) -> bool {
    let executable = fs::read_link(format!("/proc/{}/exe", process.pid)).unwrap_or_default();
    let name = executable.file_name().unwrap_or_default().to_string_lossy();
    programs.iter().any(|program| name.starts_with(program))
}
