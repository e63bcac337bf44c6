//! Advice for users of Slurm and PBS. Their `options` are never applied, only translated: in a warning about a batch
//! [`script`], and in the hint of a usage error.

mod log_names;
pub(super) mod mpirun;
mod needs;
mod options;
pub(super) mod script;

use std::env;

use super::{parse_saved_arguments, to_strings};
use crate::cli::exit::Failure;
use crate::os::shell;
use options::{Equivalent, Request, Tasks};

/// Replaces the hint of a usage error of `peermon run` if its command line has options of srun, sbatch or similar tools.
pub(crate) fn add_hint(failure: Failure) -> Failure {
    // A *request* is one option with its value, parsed as Slurm would.
    let mut requests = options::parse_slurm(&run_arguments());
    // In `-d python -c x`, the user means "detach", but `python` was parsed as the value of `-d`. The job's command
    // starts there, so ignore the rest.
    if let Some(index) = requests.iter().position(|request| means_detach(request) && request.words.len() > 1) {
        requests.truncate(index + 1);
    }
    let requests = requests.into_iter().take_while(|request| request.name.starts_with('-'));
    // `-n` is valid in both, but counts hosts here and tasks in Slurm. It is not translated, and only adds a reminder
    // to the other hints.
    let (host_counts, requests): (Vec<_>, Vec<_>) = requests.partition(|request| request.name == "-n");

    // An option is foreign if `peermon run` rejects it. `-o` and `-p` exist in both, so their values decide:
    // `-o out.log` and `-p gpu` are Slurm's, while `-o User=me` and `-p 2222` are not.
    let is_foreign = |request: &&Request| match request.name.as_str() {
        "-o" => !request.value.contains(['=', ' ']),
        "-p" => request.value.starts_with(char::is_alphabetic),
        _ => !is_valid(&request.words),
    };
    let describe = |request: &Request| match request.translate(&requests) {
        Equivalent::Options(mut words) => {
            // The translation to `--log` ends with `--detach`. Omit that if the user has already given it.
            words.pop_if(|word| word == "--detach" && run_arguments().contains(word));
            Some(format!("for Slurm's {request}, use {}", shell::join(&words)))
        }
        Equivalent::Default => Some(format!("omit Slurm's {request}")),
        Equivalent::Missing("") => None,
        Equivalent::Missing(advice) => Some(format!("Slurm's {request} has no equivalent: {advice}")),
    };

    let mut hints: Vec<String> = requests
        .iter()
        .filter(is_foreign)
        .filter_map(|request| suggest_own_option(request).or_else(|| describe(request)))
        .collect();
    if let Some(tasks) = Tasks::requested_by(&requests)
        && tasks.total > 1
    {
        let threads = tasks.thread_option(true).map_or_default(|words| format!(" {}", words.join(" ")));
        hints.push(format!("for MPI, add --mpi{threads}, and start the tasks with {}", tasks.mpirun_command()));
    }

    let reminder = if host_counts.is_empty() { "" } else { "; -n counts hosts, not tasks" };
    if hints.is_empty() { failure } else { Failure { hint: hints.join("; ") + reminder, ..failure } }
}

/// The hint for an option that users guess, or know from tools such as docker and mpirun.
fn suggest_own_option(request: &Request) -> Option<String> {
    if means_detach(request) {
        return Some("to run the job in the background, use --detach".to_owned());
    }
    if !request.is_one_of("--host --hosts --hostname --node --machine --on") {
        return None;
    }
    let hosts = if request.value.is_empty() { "HOST" } else { &request.value };
    Some(format!("to choose the host, use --where {}", shell::quote(&format!("name in ({hosts})"))))
}

/// `-d` is Slurm's option only if a dependency follows it, such as `afterok:12`, `singleton` or `12`.
fn means_detach(request: &Request) -> bool {
    let value = &request.value;
    let is_dependency =
        value.starts_with("after") && value.contains(':') || value == "singleton" || value.parse::<u64>().is_ok();
    request.is_one_of("-d --background --bg") && !is_dependency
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
