//! Finds a job's `mpirun` calls, so that `run` can warn if they do not say how many processes (*ranks*) to start.
//!
//! A batch system gives `mpirun` that number. peermon does not, because `mpirun` would then reject a larger `-np`.

use crate::launch::script_position;

const LAUNCHERS: [&str; 4] = ["mpirun", "mpiexec", "mpirun.openmpi", "mpiexec.openmpi"];

/// The options that determine the number of ranks, or start none.
const COUNT_OPTIONS: &str = "np n c N H f host hosts hostfile machinefile rankfile rf app ppn pernode npernode npersocket \
                             version V help h";

/// The arguments of each call in `command` and in the text of its script.
pub(super) fn find_calls(command: &[String], script: &str) -> Vec<Vec<String>> {
    let script = script.replace("\\\n", " ");
    let lines = script.lines().filter(|line| line.contains("mpi")).filter_map(shlex::split);
    lines.chain([command.to_vec()]).filter_map(|words| launcher_arguments(&words)).collect()
}

fn launcher_arguments(words: &[String]) -> Option<Vec<String>> {
    let assignment_count = words.iter().take_while(|word| word.contains('=')).count();
    let words = &words[assignment_count..];
    let (program, arguments) = words[script_position::find(words)?..].split_first()?;
    LAUNCHERS.contains(&program.rsplit('/').next()?).then(|| arguments.to_vec())
}

pub(super) fn lacks_rank_count(arguments: &[String]) -> bool {
    let is_count = |word: &String| {
        let name = word.trim_start_matches('-').split('=').next().unwrap_or_default();
        word.contains("ppr:") || word.starts_with('-') && COUNT_OPTIONS.split(' ').any(|option| option == name)
    };
    // A variable may hold the options.
    arguments.first().is_some_and(|word| !word.starts_with('$')) && !arguments.iter().any(is_count)
}
