//! Runs the programs in `facts.d`, one at a time and each at its own interval, and sends their output to the daemon.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use super::FactReporter;
use super::checks::HealthChecks;
use crate::facts::{CustomFact, HostFacts, add_custom_facts, add_fact_program_error};
use crate::model::Timestamp;
use crate::os::clock;
use crate::os::process::privileges;
use crate::sensors::LocalMachine;
use crate::sensors::programs::{FactProgram, ProgramError, list_programs};

/// How often the directory is rescanned and the facts are resent, so that they do not expire in the daemon.
const SCAN_INTERVAL: Duration = Duration::from_secs(60);

/// After this many consecutive failures a program's facts become unknown.
const MAX_CONSECUTIVE_FAILURES: u32 = 3;

/// Problems kept per program, so that one that prints prose cannot flood the log.
const MAX_PROBLEMS_PER_PROGRAM: usize = 8;

#[derive(Debug, Default)]
struct ProgramState {
    next_run_at: Timestamp,
    consecutive_failures: u32,
    facts: Vec<CustomFact>,
    /// What went wrong in the last run.
    problems: Vec<String>,
}

/// Runs until the process is stopped, or for a single pass if `once` is set.
pub(super) fn run(dir: &Path, mut checks: HealthChecks, machine: &LocalMachine, reporter: &FactReporter, once: bool) {
    let mut programs: BTreeMap<PathBuf, ProgramState> = BTreeMap::new();
    let mut logged_problems = Vec::new();
    loop {
        let paths = list_programs(dir);
        programs.retain(|path, _| paths.contains(path));
        for path in paths {
            programs.entry(path).or_default();
        }

        let due_programs = programs.iter_mut().filter(|(_, state)| state.next_run_at <= clock::now());
        let finished_programs: Vec<_> = due_programs.map(|(path, state)| (state.run(path), state)).collect();
        // Counting from one instant lets programs with the same interval share a wake-up and a report.
        let now = clock::now();
        for (interval, state) in finished_programs {
            state.next_run_at = now.after(interval);
        }
        let next_check_at = checks.run(machine, reporter);

        let (mut facts, problems) = merge_program_facts(&programs);
        for problem in problems.iter().filter(|problem| !logged_problems.contains(*problem)) {
            super::log(format_args!("{}/{problem}", dir.display()));
        }
        logged_problems = problems;
        if programs.is_empty() && checks.is_empty() {
            return;
        }

        // Sent even when empty, so that there is always a message that clears earlier errors and failed checks.
        add_fact_program_error(logged_problems.first().map_or("", String::as_str), &mut facts);
        checks.add_problems_to_facts(&mut facts);
        reporter.send_facts(&facts);
        if once {
            return;
        }

        let now = clock::now();
        let delay = programs
            .values()
            .map(|state| state.next_run_at)
            .chain(next_check_at)
            .min()
            .map(|next_run_at| next_run_at.since(now));
        thread::sleep(delay.unwrap_or(SCAN_INTERVAL).min(SCAN_INTERVAL));
    }
}

impl ProgramState {
    /// Returns the time until the next run.
    fn run(&mut self, path: &Path) -> Duration {
        let program = FactProgram::open(path, privileges::current_uid());
        let (interval, warning) =
            program.as_ref().map_or((SCAN_INTERVAL, None), |program| (program.interval, program.warning.clone()));

        let errors = match program.and_then(|program| program.run()) {
            Ok(output) => {
                self.facts = output.facts;
                self.consecutive_failures = 0;
                output.errors
            }
            Err(error) => {
                self.consecutive_failures += 1;
                if self.consecutive_failures >= MAX_CONSECUTIVE_FAILURES
                    || matches!(error, ProgramError::WritableByOthers(_))
                {
                    self.facts.iter_mut().for_each(|fact| fact.value = None);
                }
                vec![error]
            }
        };
        self.problems = errors.iter().take(MAX_PROBLEMS_PER_PROGRAM).map(ToString::to_string).chain(warning).collect();
        interval
    }
}

/// Combines the facts and the problems of all programs. If a key repeats, the first program by name wins.
fn merge_program_facts(programs: &BTreeMap<PathBuf, ProgramState>) -> (HostFacts, Vec<String>) {
    let mut custom_facts = Vec::<CustomFact>::new();
    let mut sources = Vec::new();
    let mut problems = Vec::new();
    for (path, state) in programs {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        problems.extend(state.problems.iter().map(|problem| format!("{name}: {problem}")));
        for fact in &state.facts {
            if custom_facts.iter().all(|existing| existing.key != fact.key) {
                custom_facts.push(fact.clone());
                sources.push(name.clone());
            }
        }
    }

    let mut facts = HostFacts::default();
    let published_count = add_custom_facts(&custom_facts, &mut facts);
    for (fact, name) in custom_facts.iter().zip(sources).skip(published_count).take(MAX_PROBLEMS_PER_PROGRAM) {
        problems.push(format!("{name}: '{}' is dropped: only the first {published_count} facts fit", fact.key));
    }
    (facts, problems)
}
