//! Finds a job's `mpirun` calls. Without `--mpi`, they know neither the job's hosts nor its number of processes (*ranks*).

use std::ffi::OsString;

use crate::cli::exit::{Exit, Failure};
use crate::commands::run::args::RunArgs;
use crate::commands::run::to_strings;
use crate::config::values::Count;
use crate::launch::command_line::{CommandLine, Launcher, find_launcher};
use crate::launch::shell_text;

/// The options that determine the number of ranks, or start none.
const COUNT_OPTIONS: &str = "np n c N H f host hosts hostfile machinefile rankfile rf app ppn pernode npernode npersocket \
                             version V help h";

/// Fails if every host would start an MPI job of its own.
pub(crate) fn reject_copies(args: &RunArgs) -> Result<(), Failure> {
    let program = CommandLine::parse(&args.job.command).map_or("", |line| line.program_file_name());
    match args.num {
        Some(Count(hosts @ 2..)) if !args.mpi && find_launcher(program) == Some(Launcher::Mpi) => {
            let message = format!("-n {hosts} would start {program} on each host, as {hosts} separate MPI jobs");
            Err(Failure::new(Exit::Usage, message, "add --mpi for one job on all hosts"))
        }
        _ => Ok(()),
    }
}

/// The arguments of each call in `command` and in the text of its script.
pub(super) fn find_calls(command: &[OsString], script: &str) -> Vec<Vec<String>> {
    let mut commands = shell_text::commands(script);
    commands.push(command.to_vec());
    commands.iter().filter_map(|words| launcher_arguments(words)).collect()
}

fn launcher_arguments(words: &[OsString]) -> Option<Vec<String>> {
    let (_, command) = shell_text::split_prefix(words);
    let line = CommandLine::parse(command)?;
    (find_launcher(line.program) == Some(Launcher::Mpi)).then(|| to_strings(line.operands))
}

pub(super) fn lacks_rank_count(arguments: &[String]) -> bool {
    let is_count = |word: &String| {
        let name = word.trim_start_matches('-').split('=').next().unwrap_or_default();
        word.contains("ppr:") || word.starts_with('-') && COUNT_OPTIONS.split(' ').any(|option| option == name)
    };
    // A variable may hold the options.
    arguments.first().is_some_and(|word| !word.starts_with('$')) && !arguments.iter().any(is_count)
}
