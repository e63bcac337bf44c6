//! Warns about a script whose `#SBATCH` or `#PBS` lines have no effect, and prints the equivalent command. Refuses
//! the script if it cannot work without the batch system's variables.

use std::collections::BTreeSet;
use std::ffi::OsString;

use super::options::{self, Equivalent, Request, Tasks};
use super::{is_valid, mpirun, run_arguments, variables};
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::commands::run::args::JobArgs;
use crate::commands::run::script::Script;
use crate::commands::run::to_strings;
use crate::config::export::Export;
use crate::jobs::caller::advice;
use crate::jobs::caller::environment::EnvInheritance;
use crate::jobs::caller::plan::JobPlan;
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

/// What the user must change.
#[derive(Default, Hash)]
struct Advice {
    /// Options for `peermon run`, each with its value.
    additions: Vec<Vec<String>>,
    notes: Vec<String>,
}

impl Advice {
    /// Adds the equivalents of the `requests` that the `given` arguments of `peermon run` do not cover.
    fn translate(&mut self, requests: &[Request], given: &[String], uses_mpirun: bool) {
        let given_options = options::parse_slurm(given);
        for request in requests.iter().filter(|request| !request.is_covered_by(&given_options)) {
            match request.translate(requests) {
                Equivalent::Options(words) if words[0] == "-n" && uses_mpirun => {
                    self.notes
                        .push(format!("{request} has no equivalent: give mpirun a host file from 'peermon mpigen'"));
                }
                Equivalent::Options(mut words) => {
                    // A translation to `--log` ends with `--detach`. Do not repeat that if the user gave it.
                    words.pop_if(|word| word == "--detach" && given.contains(word));
                    // The last of several lines counts.
                    self.additions.retain(|earlier| earlier[0] != words[0]);
                    if is_valid(&[given, &words].concat()) {
                        self.additions.push(words);
                    } else {
                        self.notes.push(format!("{request} does not apply to this kind of job"));
                    }
                }
                Equivalent::Default => {}
                Equivalent::Missing("") => self.notes.push(format!("{request} has no equivalent")),
                Equivalent::Missing(advice) => self.notes.push(format!("{request} has no equivalent: {advice}")),
            }
        }

        if self.adds("-n") {
            self.notes.push("-n runs the whole script on every host, not only on the first".to_owned());
        }
    }

    fn adds(&self, option: &str) -> bool {
        self.additions.iter().any(|words| words[0] == option)
    }
}

/// Warns about all that the job expects from a batch system, and fails as [`check_variables`] does.
pub(crate) fn advise(script: Option<&Script>, args: &JobArgs, plan: &JobPlan) -> Result<(), Failure> {
    let text = script.map_or("", |script| &script.text);
    let mpirun_calls = mpirun::find_calls(&to_strings(&args.command), text);
    let result = check_variables(script, args, plan);

    if let (Some(script), Some(directive)) = (script, first_directive(text)) {
        let advice = advice_for_directives(script, directive, &mpirun_calls, args, plan);
        // Do not repeat advice that this terminal session has recently had for the same script, unless it is refused.
        let is_empty = advice.notes.is_empty() && advice.additions.is_empty();
        if result.is_err() || !is_empty && advice::is_due((script.invocation(), &advice), plan.request.id) {
            print_advice(advice, script, directive, args, &plan.console);
        }
    } else if let Some(cpus) = args.cpus
        && mpirun_calls.iter().any(|call| mpirun::lacks_rank_count(call))
        && advice::is_due(("mpirun", text), plan.request.id)
    {
        plan.console.warn(format_args!(
            "mpirun ignores --cpus; for one rank per reserved CPU, use --env OMP_NUM_THREADS=1 and mpirun -np {cpus}"
        ));
    }
    result
}

/// Fails if a batch script would expand a variable of the batch system to nothing. `rm -rf scratch/$SLURM_JOB_ID` would
/// then delete the files of all jobs.
pub(crate) fn check_variables(script: Option<&Script>, args: &JobArgs, plan: &JobPlan) -> Result<(), Failure> {
    let Some(script) = script.filter(|script| script.is_shell_script() && first_directive(&script.text).is_some())
    else {
        return Ok(());
    };

    let arguments = (1..).zip(&args.command[script.invocation().len()..]).filter(|(_, word)| !word.is_empty());
    let arguments: Vec<OsString> = arguments.map(|(number, _)| format!("{number}").into()).collect();

    let unset = variables::find_required(&script.text, &job_variable_names(args, plan), &arguments);
    let unset: Vec<String> = unset.iter().map(|name| format!("${name}")).collect();
    if unset.is_empty() {
        return Ok(());
    }
    let message = format!("{} uses {}, which only a batch system sets", script.name(), unset.join(" and "));
    Err(Failure::new(Exit::Usage, message, "change the script, or give each a value with --env NAME=VALUE"))
}

fn job_variable_names(args: &JobArgs, plan: &JobPlan) -> Vec<OsString> {
    // `-l` usually names another account.
    let is_minimal = plan.export == Export::Minimal || plan.export == Export::Auto && args.login.is_some();
    let inheritance = if is_minimal { EnvInheritance::Minimal } else { EnvInheritance::All };
    plan.context.variables(inheritance, 0).into_iter().map(|(name, _)| name).collect()
}

/// The options of this `peermon run`.
fn given_arguments(args: &JobArgs) -> Vec<String> {
    let mut given = run_arguments();
    given.truncate(given.len() - args.command.len());
    given.pop_if(|word| word == "--");
    given
}

fn advice_for_directives(
    script: &Script,
    directive: &str,
    mpirun_calls: &[Vec<String>],
    args: &JobArgs,
    plan: &JobPlan,
) -> Advice {
    let (requests, notes) = read_directives(&script.text);
    let tasks = Tasks::requested_by(&requests);
    let mut advice = Advice { notes, ..Advice::default() };
    advice.translate(&requests, &given_arguments(args), !mpirun_calls.is_empty());
    if advice.adds("--cpus") && !args.env.iter().any(|variable| variable.name() == "OMP_NUM_THREADS") {
        advice.additions.extend(tasks.and_then(Tasks::thread_option));
    }

    advice.notes.extend(describe_dependencies(&script.text, &job_variable_names(args, plan), tasks));
    if mpirun_calls.iter().any(|call| mpirun::lacks_rank_count(call)) {
        // PBS has no tasks.
        let count = match tasks {
            Some(tasks) if directive == "#SBATCH" => tasks.total.to_string(),
            _ => "N".to_owned(),
        };
        advice.notes.push(format!("mpirun does not know the number of tasks: use mpirun -np {count}"));
    }
    advice
}

fn print_advice(mut advice: Advice, script: &Script, directive: &str, args: &JobArgs, console: &Console) {
    if !advice.additions.is_empty() {
        let command = script.runnable_command(advice.adds("--chdir"));
        let given_options = options::parse_slurm(&given_arguments(args));
        let options = given_options.iter().map(|option| restore_env_value(option, args, console));
        let options: Vec<String> = options.chain(advice.additions).flatten().collect();
        advice.notes.push("to apply the script's requests, submit it as:".to_owned());
        advice.notes.push(format!("peermon run {} -- {}", shell::join(&options), shell::join(&command)));
    }

    let notes = advice.notes.join("\n    ");
    console.warn(format_args!("the {directive} lines of {} have no effect\n    {notes}", script.name()));
}

fn first_directive(text: &str) -> Option<&str> {
    text.lines().find_map(|line| split_directive(line.trim_start())).map(|(directive, _)| directive)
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

/// Names `srun`, and the batch system's variables that are neither `given` to the job nor set by the script.
fn describe_dependencies(text: &str, given: &[OsString], tasks: Option<Tasks>) -> Vec<String> {
    let lines = text.lines().filter(|line| is_command(line));
    let words = lines.flat_map(|line| line.split(|char: char| !char.is_ascii_alphanumeric() && char != '_'));
    let describe = |word: &str| {
        if word == "srun" {
            return Some(format!("srun has no equivalent: {}", srun_replacement(tasks)));
        }

        if !variables::is_batch_variable(word) || given.contains(&word.into()) {
            return None;
        }

        let assignment = format!("{word}=");
        let is_assigned = |line: &str| line.trim_start_matches("export ").starts_with(&assignment);
        if text.lines().any(is_assigned) {
            return None;
        }

        let advice =
            variable_replacement(word, tasks).map_or_else(String::new, |replacement| format!(": use {replacement}"));
        Some(format!("${word} is not set{advice}"))
    };

    words.collect::<BTreeSet<_>>().into_iter().filter_map(describe).collect()
}

fn srun_replacement(tasks: Option<Tasks>) -> String {
    match tasks {
        None | Some(Tasks { total: 1, .. }) => "start the program directly".to_owned(),
        Some(Tasks { total, per_host, .. }) if total <= per_host => format!("use mpirun -np {total}"),
        Some(Tasks { total, .. }) => format!(
            "start the program directly or with torchrun; for MPI, omit -n and use mpirun -np {total} with a host file"
        ),
    }
}

fn variable_replacement(variable: &str, tasks: Option<Tasks>) -> Option<String> {
    match (variable, tasks) {
        ("SLURM_NTASKS" | "SLURM_NPROCS", Some(tasks)) => Some(tasks.total.to_string()),
        ("SLURM_NTASKS_PER_NODE", Some(tasks)) => Some(tasks.per_host.to_string()),
        ("SLURM_CPUS_PER_TASK", Some(tasks)) if tasks.per_host > 1 => Some(tasks.cpus_each.to_string()),
        _ => {
            let (_, replacement) = VARIABLES.iter().find(|(names, _)| names.split(' ').any(|name| name == variable))?;
            Some((*replacement).to_owned())
        }
    }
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
