//! Runs the built-in checks enabled in `[sense.checks]` and the programs in `checks.d`, which use Nagios exit codes.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::FactReporter;
use crate::config::sense::CheckAction;
use crate::facts::{HealthCheckLevel, HealthCheckResult, HostFacts, disk_check_name};
use crate::model::Timestamp;
use crate::os::clock;
use crate::os::process::privileges;
use crate::sensors::LocalMachine;
use crate::sensors::checks::{BuiltInCheck, DirCheck};
use crate::sensors::programs::{FactProgram, ProgramError, list_programs};

/// How often the built-in checks run.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// A problem is reported after this many consecutive runs have found it.
const RUNS_TO_CONFIRM_PROBLEM: u32 = 3;

/// Nagios' plugin API: exit codes.
const EXIT_WARNING: i32 = 1;
const EXIT_CRITICAL: i32 = 2;

/// The implementation of a check.
#[derive(Clone, Debug, PartialEq, Eq)]
enum CheckSource {
    BuiltIn(BuiltInCheck, CheckAction),
    /// The disk check for an entry of `sense.paths`. It only warns, because many hosts may share the directory.
    Dir(String, PathBuf),
    Program(PathBuf),
}

#[derive(Debug)]
struct HealthCheckState {
    source: CheckSource,
    next_run_at: Timestamp,
    /// The latest problem. The last `runs_at_same_severity` runs have found one of this level.
    problem: Option<(HealthCheckLevel, String)>,
    runs_at_same_severity: u32,
    /// The last problem that was logged, so that it is not repeated on every run.
    last_logged_problem: Option<String>,
    /// The state that a [`CheckSource::Dir`] keeps between runs.
    dir_check: Option<DirCheck>,
}

/// All checks of this machine.
#[derive(Debug)]
pub(super) struct HealthChecks {
    dir: PathBuf,
    built_in_checks: Vec<CheckSource>,
    checks: Vec<HealthCheckState>,
    /// How many results did not fit in the last report.
    omitted_result_count: usize,
}

impl HealthChecks {
    pub fn new(dir: &Path, enabled: &[(BuiltInCheck, CheckAction)], paths: &BTreeMap<String, PathBuf>) -> Self {
        let mut built_in_checks: Vec<_> =
            enabled.iter().map(|(check, action)| CheckSource::BuiltIn(*check, *action)).collect();
        if enabled.iter().any(|(check, _)| *check == BuiltInCheck::Disk) {
            built_in_checks.extend(paths.iter().map(|(name, path)| CheckSource::Dir(name.clone(), path.clone())));
        }
        Self { dir: dir.to_owned(), built_in_checks, checks: Vec::new(), omitted_result_count: 0 }
    }

    /// Whether no check is configured.
    pub fn is_empty(&self) -> bool {
        self.built_in_checks.is_empty() && list_programs(&self.dir).is_empty()
    }

    /// Runs the checks that are due and returns when the next one is.
    pub fn run(&mut self, machine: &LocalMachine, reporter: &FactReporter) -> Option<Timestamp> {
        let built_in_checks = self.built_in_checks.iter().cloned();
        let sources: Vec<CheckSource> =
            built_in_checks.chain(list_programs(&self.dir).into_iter().map(CheckSource::Program)).collect();
        self.checks.retain(|check| sources.contains(&check.source));
        for source in sources {
            if self.checks.iter().all(|check| check.source != source) {
                self.checks.push(HealthCheckState {
                    source,
                    next_run_at: Timestamp::default(),
                    problem: None,
                    runs_at_same_severity: 0,
                    last_logged_problem: None,
                    dir_check: None,
                });
            }
        }

        let due_checks = self.checks.iter_mut().filter(|check| check.next_run_at <= clock::now());
        let finished_checks: Vec<_> = due_checks.map(|check| (check.run(machine, reporter), check)).collect();
        // Counting from one instant lets checks with the same interval share a wake-up and a report.
        let now = clock::now();
        for (interval, check) in finished_checks {
            check.next_run_at = now.after(interval);
        }
        self.checks.iter().map(|check| check.next_run_at).min()
    }

    /// Adds the confirmed problems to `facts`.
    pub fn add_problems_to_facts(&mut self, facts: &mut HostFacts) {
        let confirmed_checks =
            self.checks.iter().filter(|check| check.runs_at_same_severity >= RUNS_TO_CONFIRM_PROBLEM);
        let problems = confirmed_checks.filter_map(|check| Some((check.problem.as_ref()?, check.source.name())));
        let mut results: Vec<_> =
            problems.map(|((level, message), name)| HealthCheckResult::new(*level, &name, message)).collect();
        results.sort_by_key(|result| result.level);
        results.reverse();

        let omitted_result_count = HealthCheckResult::add_results_to_facts(&results, facts);
        if omitted_result_count > self.omitted_result_count {
            super::log(format_args!("too many checks fail; {omitted_result_count} of them cannot be reported"));
        }
        self.omitted_result_count = omitted_result_count;
    }
}

impl CheckSource {
    fn name(&self) -> String {
        match self {
            Self::BuiltIn(check, _) => check.as_str().to_owned(),
            Self::Dir(name, _) => disk_check_name(name),
            Self::Program(path) => path.file_name().unwrap_or_default().to_string_lossy().into_owned(),
        }
    }
}

impl HealthCheckState {
    /// Returns the time until the next run.
    fn run(&mut self, machine: &LocalMachine, reporter: &FactReporter) -> Duration {
        let mut warning = None;
        let (result, interval) = match &self.source {
            CheckSource::BuiltIn(check, action) => {
                let level =
                    if *action == CheckAction::Drain { HealthCheckLevel::Failing } else { HealthCheckLevel::Warning };
                let outcome =
                    if *check == BuiltInCheck::Gpu { reporter.check_gpu_driver() } else { check.run(machine) };
                (outcome.map(|message| message.map(|message| (level, message))), CHECK_INTERVAL)
            }
            CheckSource::Dir(_, path) => {
                let outcome = self.dir_check.get_or_insert_with(|| DirCheck::new(path.clone())).run(machine);
                (outcome.map(|message| message.map(|message| (HealthCheckLevel::Warning, message))), CHECK_INTERVAL)
            }
            CheckSource::Program(path) => run_program(path, &mut warning),
        };

        match result {
            // A check that cannot run keeps its previous result.
            Err(error) => warning = Some(error),
            Ok(problem) => {
                let is_same_severity =
                    self.problem.as_ref().map(|(level, _)| level) == problem.as_ref().map(|(level, _)| level);
                self.runs_at_same_severity =
                    if is_same_severity { self.runs_at_same_severity.saturating_add(1) } else { 1 };
                self.problem = problem;
            }
        }

        if let Some(problem) = &warning
            && warning != self.last_logged_problem
        {
            super::log(format_args!("check {}: {problem}", self.source.name()));
        }
        self.last_logged_problem = warning;
        interval
    }
}

/// Returns a program's result and the time until its next run. The result is `Ok(None)` if the check passes,
/// `Ok(Some(..))` for a problem of the host, and `Err` if the check itself has failed. `warning` is set if the
/// program's `# every:` line is invalid.
fn run_program(
    path: &Path,
    warning: &mut Option<String>,
) -> (Result<Option<(HealthCheckLevel, String)>, String>, Duration) {
    let program = match FactProgram::open(path, privileges::current_uid()) {
        Ok(program) => program,
        Err(error) => return (Err(error.to_string()), Duration::from_secs(60)),
    };
    warning.clone_from(&program.warning);

    let result = program.run_without_parsing().and_then(|(status, text)| {
        let message = text.lines().next().unwrap_or_default().trim().to_owned();
        match status.code() {
            Some(0) => Ok(None),
            Some(EXIT_WARNING) => Ok(Some((HealthCheckLevel::Warning, message))),
            Some(EXIT_CRITICAL) => Ok(Some((HealthCheckLevel::Failing, message))),
            _ => Err(ProgramError::Failed(status)),
        }
    });
    (result.map_err(|error| error.to_string()), program.interval)
}
