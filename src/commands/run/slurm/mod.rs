//! Advice for users of Slurm and PBS. Their `options` are never applied, only translated: in a warning about a batch
//! [`script`], and in the hint of a usage error.

mod log_names;
mod mpirun;
mod options;
pub(super) mod script;

use std::env;

use super::{parse_saved_arguments, to_strings};
use crate::cli::exit::Failure;
use crate::os::shell;
use options::{Equivalent, Request, Tasks};

/// Replaces the hint of a usage error of `peermon run` if its command line has options of srun or sbatch.
pub(crate) fn add_hint(failure: Failure) -> Failure {
    let requests = options::parse_slurm(&run_arguments()).into_iter();
    let requests = requests.take_while(|request| request.name.starts_with('-'));
    let (host_counts, requests): (Vec<_>, Vec<_>) = requests.partition(|request| request.name == "-n");

    let is_foreign = |request: &&Request| match request.name.as_str() {
        "-o" => !request.value.contains(['=', ' ']),
        "-p" => request.value.starts_with(char::is_alphabetic),
        _ => !is_valid(&request.words),
    };
    let describe = |request: &Request| match request.translate(&requests) {
        Equivalent::Options(mut words) => {
            words.pop_if(|word| word == "--detach" && run_arguments().contains(word));
            Some(format!("for Slurm's {request}, use {}", shell::join(&words)))
        }
        Equivalent::Default => Some(format!("omit Slurm's {request}")),
        Equivalent::Missing("") => None,
        Equivalent::Missing(advice) => Some(format!("Slurm's {request} has no equivalent: {advice}")),
    };

    let mut hints: Vec<String> = requests.iter().filter(is_foreign).filter_map(describe).collect();
    if let Some(tasks) = Tasks::requested_by(&requests)
        && let Some(option) = tasks.thread_option()
    {
        hints.push(format!("add {}, and start the tasks with mpirun -np {}", option.join(" "), tasks.total));
    }

    let reminder = if host_counts.is_empty() { "" } else { "; -n counts hosts, not tasks" };
    if hints.is_empty() { failure } else { Failure { hint: hints.join("; ") + reminder, ..failure } }
}

/// The words after `peermon run`.
fn run_arguments() -> Vec<String> {
    to_strings(&env::args_os().skip(2).collect::<Vec<_>>())
}

/// Whether `peermon run` takes all of `words` as options.
fn is_valid(words: &[String]) -> bool {
    let arguments = ["peermon", "run"].into_iter().chain(words.iter().map(String::as_str)).chain(["--", "true"]);
    parse_saved_arguments(&arguments.map(Into::into).collect::<Vec<_>>()).is_ok_and(|args| args.job.command.len() == 1)
}
