//! Warns about a script whose `#SBATCH` or `#PBS` lines have no effect, and prints the equivalent command.

use super::needs::{JOB_ID_VARS, Needs, Srun};
use super::options::{self, Equivalent, Request, Tasks};
use super::{is_valid, mpirun, run_arguments};
use crate::cli::console::Console;
use crate::cli::exit::Failure;
use crate::commands::run::args::{JobArgs, RunArgs};
use crate::commands::run::script::Script;
use crate::config::values::Count;
use crate::jobs::caller::plan::JobPlan;
use crate::os::shell;

const DIRECTIVES: [&str; 2] = ["#SBATCH", "#PBS"];

/// Variables, and what a job can use instead.
const VARIABLES: [(&str, &str); 6] = [
    (JOB_ID_VARS, "$PEERMON_JOB_ID"),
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
    fn translate(&mut self, requests: &[Request], given: &[String]) {
        let given_options = options::parse_slurm(given);
        for request in requests.iter().filter(|request| !request.is_covered_by(&given_options)) {
            match request.translate(requests) {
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
    }

    fn adds(&self, option: &str) -> bool {
        self.additions.iter().any(|words| words[0] == option)
    }
}

/// Warns about all that the job expects from a batch system, and fails as [`check_needs`] does.
pub(crate) fn advise(script: Option<&Script>, args: &RunArgs, plan: &JobPlan) -> Result<(), Failure> {
    let text = script.map_or("", |script| &script.text);
    let mpirun_calls = mpirun::find_calls(&args.job.command, text);

    if let (Some(script), Some(directive)) = (script, first_directive(text)) {
        let (requests, notes) = read_directives(text);
        let needs = Needs::find(script, &requests, args, plan);
        let result = needs.check(script, &requests);

        let mut advice = Advice { notes, ..Advice::default() };
        add_advice(&mut advice, &requests, &needs, directive, &mpirun_calls, args);
        // Do not repeat advice that this terminal session has recently had for the same script, unless it is refused.
        let is_empty = advice.notes.is_empty() && advice.additions.is_empty();
        if result.is_err() || !is_empty && plan.advice_log().is_due((script.invocation(), &advice)) {
            print_advice(advice, script, directive, &args.job, &plan.console);
        }
        return result;
    }

    if args.job.cpus.is_some()
        && !args.mpi
        && mpirun_calls.iter().any(|call| mpirun::lacks_rank_count(call))
        && plan.advice_log().is_due(("mpirun", text))
    {
        plan.console.warn("mpirun ignores --cpus; add --mpi, so that it starts its ranks in the reserved slots");
    }
    Ok(())
}

/// Fails if a batch script has [`Needs`] that the job does not meet.
pub(crate) fn check_needs(script: &Script, args: &RunArgs, plan: &JobPlan) -> Result<(), Failure> {
    if first_directive(&script.text).is_none() {
        return Ok(());
    }
    let (requests, _) = read_directives(&script.text);
    Needs::find(script, &requests, args, plan).check(script, &requests)
}

/// The options of this `peermon run`.
fn given_arguments(args: &JobArgs) -> Vec<String> {
    let mut given = run_arguments();
    given.truncate(given.len() - args.command.len());
    given.pop_if(|word| word == "--");
    given
}

fn add_advice(
    advice: &mut Advice,
    requests: &[Request],
    needs: &Needs<'_>,
    directive: &str,
    mpirun_calls: &[Vec<String>],
    args: &RunArgs,
) {
    let tasks = Tasks::requested_by(requests);
    // PBS has no tasks.
    let slurm_tasks = if directive == "#SBATCH" { tasks } else { None };
    advice.translate(requests, &given_arguments(&args.job));

    let lacks_rank_count = mpirun_calls.iter().any(|call| mpirun::lacks_rank_count(call));
    let has_several_hosts = advice.adds("-n") || args.num.is_some_and(|Count(hosts)| hosts > 1);
    let needs_mpi = lacks_rank_count || has_several_hosts && !mpirun_calls.is_empty();
    if needs_mpi && !args.mpi {
        advice.additions.push(vec!["--mpi".to_owned()]);
    }
    let is_mpi = needs_mpi || args.mpi;
    if advice.adds("-n") && !is_mpi {
        advice.notes.push("-n runs the whole script on every host; with --mpi, only the first runs it".to_owned());
    }
    if advice.adds("--cpus") && !args.job.env.iter().any(|variable| variable.name() == "OMP_NUM_THREADS") {
        advice.additions.extend(slurm_tasks.and_then(|tasks| tasks.thread_option(is_mpi)));
    }

    for name in &needs.variables {
        let replacement = variable_replacement(name, tasks).map_or_default(|text| format!(": use {text}"));
        advice.notes.push(format!("${name} is not set{replacement}"));
    }
    match needs.srun {
        None => {}
        Some(Srun::OneTask) => advice.notes.push("srun has no equivalent: start the program directly".to_owned()),
        Some(Srun::SeveralTasks(tasks)) => {
            advice.notes.push(format!("srun has no equivalent: for MPI, add --mpi and use {}", tasks.mpirun_command()));
            // Print no line to paste, because its options would turn the tasks into separate runs.
            advice.additions.clear();
        }
    }
    // With spare slots, `-np` alone would put all ranks on the first hosts.
    let places_ranks = mpirun_calls.iter().flatten().any(|word| word == "-N" || word == "-ppn");
    if let Some(tasks) = slurm_tasks
        && needs_mpi
        && !places_ranks
        && !tasks.match_slots
    {
        advice
            .notes
            .push(format!("--mpi gives mpirun a slot per GPU or CPU, not per task: use {}", tasks.mpirun_command()));
    }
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
