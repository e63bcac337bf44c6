//! Warns about a script whose `#SBATCH` or `#PBS` lines have no effect, and prints the equivalent command.

use std::collections::BTreeSet;

use super::options::{self, Equivalent, Request};
use super::{is_valid, run_arguments};
use crate::cli::console::Console;
use crate::commands::run::args::JobArgs;
use crate::commands::run::script::Script;
use crate::os::shell;

const DIRECTIVES: [&str; 2] = ["#SBATCH", "#PBS"];

/// Variables, and what a job can use instead.
const VARIABLES: [(&str, &str); 6] = [
    ("SLURM_JOB_ID SLURM_JOBID PBS_JOBID", "$PEERMON_JOB_ID"),
    ("SLURM_SUBMIT_DIR PBS_O_WORKDIR", "$PWD"),
    ("SLURM_CPUS_PER_TASK SLURM_CPUS_ON_NODE", "$PEERMON_CPUS"),
    ("SLURM_ARRAY_TASK_ID PBS_ARRAYID PBS_ARRAY_INDEX", "an argument or --env"),
    ("SLURM_NODEID", "$PEERMON_RANK, with -n"),
    ("SLURM_JOB_NODELIST SLURM_NODELIST", "$PEERMON_HOSTS, with -n"),
];

pub(crate) fn warn_about_directives(script: &Script, args: &JobArgs, console: &Console) {
    let Some(directive) = script.text.lines().find_map(|line| split_directive(line.trim_start())) else { return };
    let mut given = run_arguments();
    given.truncate(given.len() - args.command.len());
    given.pop_if(|word| word == "--");
    let given_options = options::parse_slurm(&given);
    let (requests, mut notes) = read_directives(&script.text);
    let mut additions: Vec<Vec<String>> = Vec::new();
    for request in requests.iter().filter(|request| !request.is_covered_by(&given_options)) {
        match request.translate(&requests) {
            Equivalent::Options(mut words) => {
                words.pop_if(|word| word == "--detach" && given.contains(word));
                // The last of several lines counts.
                additions.retain(|earlier| earlier[0] != words[0]);
                if is_valid(&[&given[..], &words].concat()) {
                    additions.push(words);
                } else {
                    notes.push(format!("{request} does not apply to this kind of job"));
                }
            }
            Equivalent::Default => {}
            Equivalent::Missing("") => notes.push(format!("{request} has no equivalent")),
            Equivalent::Missing(advice) => notes.push(format!("{request} has no equivalent: {advice}")),
        }
    }
    notes.extend(describe_dependencies(&script.text, args));
    if !additions.is_empty() {
        let command = script.runnable_command(additions.iter().any(|words| words[0] == "--chdir"));
        let options = given_options.iter().map(|option| restore_env_value(option, args, console)).chain(additions);
        let options: Vec<String> = options.flatten().collect();
        notes.push("to apply the script's requests, submit it as:".to_owned());
        notes.push(format!("peermon run {} -- {}", shell::join(&options), shell::join(&command)));
    }
    if !notes.is_empty() {
        let notes = notes.join("\n    ");
        console.warn(format_args!("the {} lines of {} have no effect\n    {notes}", directive.0, script.name()));
    }
}

fn split_directive(line: &str) -> Option<(&str, &str)> {
    line.split_once(char::is_whitespace).filter(|(word, _)| DIRECTIVES.contains(word))
}

fn is_command(line: &str) -> bool {
    !line.trim().is_empty() && !line.trim().starts_with('#')
}

/// Returns the options that the batch system would apply, and notes about the other directives.
fn read_directives(text: &str) -> (Vec<Request>, Vec<String>) {
    let mut requests = Vec::new();
    let mut notes = Vec::new();
    let mut is_header = true;
    for (number, line) in (1..).zip(text.lines()) {
        is_header &= !is_command(line);
        let Some((directive, rest)) = split_directive(line.trim_start()) else { continue };
        // Text from web pages has non-breaking spaces.
        match shlex::split(&rest.replace(char::is_whitespace, " ")) {
            _ if !is_header => notes.push(format!("line {number} follows a command, so batch systems ignore it too")),
            Some(words) if directive == "#PBS" => requests.extend(options::parse_pbs(&words)),
            Some(words) => requests.extend(options::parse_slurm(&words)),
            None => notes.push(format!("line {number} has an unclosed quote")),
        }
    }
    (requests, notes)
}

/// Names `srun`, and the batch system's variables that neither the script nor `--env` sets.
fn describe_dependencies(text: &str, args: &JobArgs) -> Vec<String> {
    let lines = text.lines().filter(|line| is_command(line));
    let words = lines.flat_map(|line| line.split(|char: char| !char.is_ascii_alphanumeric() && char != '_'));
    let describe = |word: &str| {
        if word == "srun" {
            return Some("srun has no equivalent: start the program directly, or with mpirun".to_owned());
        }
        let is_variable = word.starts_with("SLURM_") || word.starts_with("SLURMD_") || word.starts_with("PBS_");
        if !is_variable || args.env.iter().any(|variable| variable.name() == word) {
            return None;
        }
        let assignment = format!("{word}=");
        let is_assigned = |line: &str| line.trim_start_matches("export ").starts_with(&assignment);
        let replacement = VARIABLES.iter().find(|(names, _)| names.split(' ').any(|name| name == word));
        let advice = replacement.map_or_else(String::new, |(_, replacement)| format!(": use {replacement}"));
        (!text.lines().any(is_assigned)).then(|| format!("${word} is not set{advice}"))
    };
    words.collect::<BTreeSet<_>>().into_iter().filter_map(describe).collect()
}

/// The words of an option as the user typed them. This process has removed the values of `--env` from its arguments.
fn restore_env_value(option: &Request, args: &JobArgs, console: &Console) -> Vec<String> {
    let variable = args.env.iter().find(|variable| option.name == "--env" && variable.name() == option.value);
    match variable.and_then(|variable| std::env::var_os(variable.carrier_name())) {
        // The value may be a secret, which must stay out of logs and mail.
        Some(_) if !console.is_stderr_terminal() => vec!["--env".to_owned(), format!("{}=VALUE", option.value)],
        Some(value) => vec!["--env".to_owned(), format!("{}={}", option.value, value.display())],
        None => option.words.clone(),
    }
}
