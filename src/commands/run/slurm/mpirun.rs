//! Finds a job's `mpirun` calls. Without `--mpi`, they know neither the job's hosts nor its number of processes (*ranks*).

use crate::cli::exit::{Exit, Failure};
use crate::commands::run::args::RunArgs;
use crate::config::values::Count;
use crate::launch::command_line::{CommandLine, is_listed};

const LAUNCHERS: &str = "mpirun mpiexec mpirun.openmpi mpiexec.openmpi mpirun.mpich mpiexec.mpich mpiexec.hydra";

/// The options that determine the number of ranks, or start none.
const COUNT_OPTIONS: &str = "np n c N H f host hosts hostfile machinefile rankfile rf app ppn pernode npernode npersocket \
                             version V help h";

/// Fails if every host would start an MPI job of its own.
pub(crate) fn reject_copies(args: &RunArgs) -> Result<(), Failure> {
    let program = CommandLine::parse(&args.job.command).map_or("", |line| line.program_file_name());
    match args.num {
        Some(Count(hosts @ 2..)) if !args.mpi && is_listed(LAUNCHERS, program) => {
            let message = format!("-n {hosts} would start {program} on each host, as {hosts} separate MPI jobs");
            Err(Failure::new(Exit::Usage, message, "add --mpi for one job on all hosts"))
        }
        _ => Ok(()),
    }
}

/// The arguments of each call in `command` and in the text of its script.
pub(super) fn find_calls(command: &[String], script: &str) -> Vec<Vec<String>> {
    let script = script.replace("\\\n", " ");
    let lines = script.lines().filter(|line| line.contains("mpi")).filter_map(shlex::split);
    lines.chain([command.to_vec()]).filter_map(|words| launcher_arguments(&words)).collect()
}

fn launcher_arguments(words: &[String]) -> Option<Vec<String>> {
    let assignment_count = words.iter().take_while(|word| word.contains('=')).count();
    let line = CommandLine::parse(&words[assignment_count..])?;
    is_listed(LAUNCHERS, line.program_file_name()).then(|| line.operands.to_vec())
}

pub(super) fn lacks_rank_count(arguments: &[String]) -> bool {
    let is_count = |word: &String| {
        let name = word.trim_start_matches('-').split('=').next().unwrap_or_default();
        word.contains("ppr:") || word.starts_with('-') && COUNT_OPTIONS.split(' ').any(|option| option == name)
    };
    // A variable may hold the options.
    arguments.first().is_some_and(|word| !word.starts_with('$')) && !arguments.iter().any(is_count)
}
