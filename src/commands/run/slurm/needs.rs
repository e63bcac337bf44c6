//! Refuses a batch script that needs something of a batch system that its job would not get.
//!
//! Such a job could succeed with the wrong result: `rm -rf scratch/$SLURM_JOB_ID` would delete the files of all jobs.
//! The script is searched as text, without parsing the shell's syntax, so that a user can predict the verdict.

use std::collections::BTreeSet;
use std::ffi::{OsStr, OsString};
use std::fs;
use std::path::Path;

use super::options::{self, Equivalent, Request, Tasks};
use crate::cli::exit::{Exit, Failure};
use crate::commands::run::args::RunArgs;
use crate::commands::run::script::Script;
use crate::commands::run::to_strings;
use crate::config::export::Export;
use crate::jobs::caller::environment::EnvInheritance;
use crate::jobs::caller::plan::JobPlan;
use crate::launch::command_line::is_listed;
use crate::launch::shell_text;
use crate::os::shell;

const BATCH_VAR_PREFIXES: [&str; 3] = ["SLURM_", "SLURMD_", "PBS_"];

/// A script that tests one of these is written to run anywhere.
pub(super) const JOB_ID_VARS: &str = "SLURM_JOB_ID SLURM_JOBID PBS_JOBID";

/// Each option that requests an array, and the variable in which a task gets its index.
const ARRAY_OPTIONS: [(&str, &str); 3] =
    [("--array -a", "SLURM_ARRAY_TASK_ID"), ("pbs:-J", "PBS_ARRAY_INDEX"), ("pbs:-t", "PBS_ARRAYID")];

/// What the script needs and the job lacks.
pub(super) struct Needs<'a> {
    pub variables: BTreeSet<&'a str>,
    pub srun: Option<Srun>,
    /// The directive, and the variable for the index.
    array: Option<(&'a Request, &'static str)>,
    directory: Option<&'a Request>,
    gpus: Option<&'a Request>,
}

/// What a script's `srun` starts.
#[derive(Clone, Copy)]
pub(super) enum Srun {
    OneTask,
    SeveralTasks(Tasks),
}

impl<'a> Needs<'a> {
    /// `requests` are the directives before the script's first command.
    pub fn find(script: &'a Script, requests: &'a [Request], args: &RunArgs, plan: &JobPlan) -> Self {
        let given_names = job_variable_names(args, plan);
        let is_given = |name: &str| given_names.contains(OsStr::new(name));

        let code = if script.is_shell_script() { code_for_batch_system(&script.text) } else { Vec::new() };
        let mut variables = find_needed_variables(&code);
        variables.retain(|name| !is_given(name));
        let has_srun = code.iter().flat_map(|line| shell_text::words(line)).any(|word| is_srun(&word));
        let srun = match Tasks::requested_by(requests) {
            Some(tasks) if tasks.total > 1 => Srun::SeveralTasks(tasks),
            Some(_) | None => Srun::OneTask,
        };

        let array = ARRAY_OPTIONS.iter().find_map(|(names, variable)| {
            Some((requests.iter().rfind(|request| request.is_one_of(names))?, *variable))
        });
        let has_index = ARRAY_OPTIONS.iter().any(|(_, variable)| is_given(variable));

        let job_directory = Path::new(&plan.spec.directory);
        let directory = options::last_equivalent_of(requests, "--chdir").filter(|request| {
            fs::canonicalize(job_directory.join(&request.value)).ok() != fs::canonicalize(job_directory).ok()
        });
        let gpus = options::last_equivalent_of(requests, "--gpu")
            .filter(|request| request.value.rsplit(':').next() != Some("0"));
        let has_gpu_option = args.job.choose.gpu.is_some() || args.declines_gpus;

        Self {
            variables,
            srun: has_srun.then_some(srun),
            array: if has_index { None } else { array },
            directory: if args.job.chdir.is_some() { None } else { directory },
            gpus: if has_gpu_option { None } else { gpus },
        }
    }

    /// Fails if anything is missing. The error and its hint name only that.
    pub fn check(&self, script: &Script, requests: &[Request]) -> Result<(), Failure> {
        let mut missing: Vec<String> = self.variables.iter().map(|name| format!("${name}")).collect();
        let mut steps = Vec::new();
        if self.variables.iter().any(|name| self.array.is_none_or(|(_, index)| index != *name)) {
            steps.push("change the script, or give each variable a value with --env NAME=VALUE".to_owned());
        }
        if let Some(srun) = self.srun {
            missing.push("srun".to_owned());
            steps.push(match srun {
                Srun::OneTask => "start the script's programs without srun".to_owned(),
                Srun::SeveralTasks(_) => {
                    "replace srun with mpirun and add --mpi, as 'Several tasks' in docs/slurm.md describes".to_owned()
                }
            });
        }
        if let Some((request, index)) = self.array {
            missing.push(request.to_string());
            steps.push(format!("submit one job per index, with --env {index}=INDEX"));
        }
        if let Some(request) = self.directory {
            missing.push(request.to_string());
            // With `--chdir`, a relative name would be looked for in that directory.
            let path = shell::quote_path(&script.path);
            steps.push(format!("add --chdir {}, and give the script as {path}", shell::quote(&request.value)));
        }
        if let Some(request) = self.gpus {
            missing.push(request.to_string());
            let option = match request.translate(requests) {
                Equivalent::Options(words) => shell::join(&words),
                Equivalent::Default | Equivalent::Missing(_) => "--gpu N".to_owned(),
            };
            steps.push(format!("add {option}, or --gpu 0 to reserve none"));
        }

        if missing.is_empty() {
            return Ok(());
        }
        let message = format!("{} uses {}, which only a batch system provides", script.name(), missing.join(" and "));
        Err(Failure::new(Exit::Usage, message, steps.join("; ")))
    }
}

fn job_variable_names(args: &RunArgs, plan: &JobPlan) -> BTreeSet<OsString> {
    // `-l` usually names another account.
    let is_minimal = plan.export == Export::Minimal || plan.export == Export::Auto && args.job.login.is_some();
    let inheritance = if is_minimal { EnvInheritance::Minimal } else { EnvInheritance::All };
    plan.context.variables(inheritance, 0).into_iter().map(|(name, _)| name).collect()
}

/// The lines of `script` that are no comments, or none if the script is written to run anywhere.
fn code_for_batch_system(script: &str) -> Vec<&str> {
    let code: Vec<&str> = script.lines().map(str::trim).filter(|line| !line.starts_with('#')).collect();
    let tests_job_id = find_tested_variables(&code).iter().any(|name| is_listed(JOB_ID_VARS, name));
    if tests_job_id { Vec::new() } else { code }
}

/// The batch variables in tests such as `[ -n "$SLURM_JOB_ID" ]`.
fn find_tested_variables(code: &[&str]) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for words in code.iter().flat_map(shell_text::commands) {
        let words = to_strings(shell_text::split_prefix(&words).1);
        let words: Vec<&str> = words.iter().map(String::as_str).filter(|word| *word != "!").collect();
        if let ["[" | "[[" | "test", "-n" | "-z" | "-v", operand, ..] = words[..] {
            // A variable that is only another's default, as in `${1:-$SLURM_JOB_ID}`, is not the one being tested.
            let tested = batch_variables(operand).find(|(before, ..)| matches!(*before, "" | "$" | "${"));
            names.extend(tested.map(|(_, name, _)| name.to_owned()));
        }
    }
    names
}

/// Whether `word` is the program, or an assignment of it.
fn is_srun(word: &str) -> bool {
    word.rsplit(['/', '=']).next() == Some("srun")
}

/// The batch variables that the lines of `code` expand without a default, and neither assign nor test.
fn find_needed_variables<'a>(code: &[&'a str]) -> BTreeSet<&'a str> {
    let mut expanded = BTreeSet::new();
    let mut assigned = BTreeSet::new();
    for line in code {
        let is_arithmetic = line.contains("((");
        for (before, name, after) in batch_variables(line) {
            let is_braced = before.ends_with("${");
            let operator = after.trim_prefix(':');
            let has_default = is_braced && operator.starts_with(['-', '+', '?']);
            let starts_line = matches!(before, "" | "export ");

            if operator.starts_with('=') && (is_braced || starts_line && !is_copy_of(name, &operator[1..])) {
                assigned.insert(name);
            } else if !has_default && (is_braced || before.ends_with('$') || is_arithmetic) {
                expanded.insert(name);
            }
        }
    }

    let tested = find_tested_variables(code);
    expanded.retain(|name| !assigned.contains(name) && !tested.contains(*name));
    expanded
}

/// Whether the assigned `value` is only the variable itself, as in `A="$A"`.
fn is_copy_of(name: &str, value: &str) -> bool {
    shell_text::words(value).first().is_some_and(|word| word.trim_matches(['$', '{', '}']) == name)
}

/// Each name of a batch variable in `line`, between the text before and after it.
fn batch_variables(line: &str) -> impl Iterator<Item = (&str, &str, &str)> {
    let is_in_name = |char: char| char.is_ascii_alphanumeric() || char == '_';
    line.match_indices(['S', 'P']).filter_map(move |(index, _)| {
        let (before, rest) = line.split_at(index);
        if before.ends_with(is_in_name) || !is_batch_variable(rest) {
            return None;
        }
        let (name, after) = rest.split_at(rest.find(|char| !is_in_name(char)).unwrap_or(rest.len()));
        Some((before, name, after))
    })
}

fn is_batch_variable(name: &str) -> bool {
    BATCH_VAR_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn needed(script: &str) -> Vec<&str> {
        find_needed_variables(&code_for_batch_system(script)).into_iter().collect()
    }

    #[test]
    fn plain_expansions_are_needed() {
        for script in [
            "rm -rf ~/scratch/$SLURM_A",
            "sed -n \"$SLURM_A\"p",
            "echo ${SLURM_A%.*} ${SLURM_B:-1}",
            "echo $((SLURM_A - ${SLURM_B:-1}))",
            "echo $SLURM_A-1 $SLURM_A=1 SLURM_B",
            "trap 'rm -rf /tmp/$SLURM_A' EXIT",
            "[ -d data ] && head -n $SLURM_A list",
            "[ $SLURM_A = 1 ] || [ -d $SLURM_A ]",
            "export SLURM_A=\"${SLURM_A}\"\nrm -rf scratch/$SLURM_A",
            "fit --mode test -n $SLURM_A",
            "suffix=${SLURM_B:+x}\ncd $SLURM_A",
            "if [ -n \"$SLURM_B\" ]; then echo $SLURM_B; fi\ncd $SLURM_A",
        ] {
            assert_eq!(needed(script), ["SLURM_A"], "{script}");
        }
    }

    #[test]
    fn guarded_expansions_are_not_needed() {
        for script in [
            "if [ -n \"$SLURM_JOB_ID\" ]; then\ncd $SLURM_A\nfi",
            "[ ! -z \"$SLURM_JOBID\" ] && cd $SLURM_A",
            "[[ -z ${PBS_JOBID-} ]] || cd $PBS_O_WORKDIR",
            "[[ -v SLURM_A ]] && cd $SLURM_A",
            "(test -n \"$SLURM_A\") && cd $SLURM_A",
            "SLURM_A=${SLURM_A:-1}\ncd $SLURM_A",
            ": ${SLURM_A:=1}\necho $SLURM_A ${SLURM_B-2} ${SLURM_C:?}",
            "export SLURM_A=$1; echo $SLURM_A",
            "echo $MY_SLURM_A",
        ] {
            assert!(needed(script).is_empty(), "{script}");
        }
    }
}
