//! Runs the programs in `facts.d`, one at a time and each at its own interval, and sends their output to the daemon.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use super::Speaker;
use super::checks::Checks;
use crate::facts::{HostFacts, OwnFact, tell_own, tell_own_error};
use crate::model::Timestamp;
use crate::os::clock;
use crate::os::process::privileges;
use crate::sensors::ThisMachine;
use crate::sensors::programs::{FactProgram, ProgramError, list};

/// How often the directory is rescanned and the facts are resent, so that they do not expire in the daemon.
const SCAN_INTERVAL: Duration = Duration::from_secs(60);

/// After this many consecutive failures a program's facts become unknown.
const FAILURES_MAX: u32 = 3;

/// Problems kept per program, so that one that prints prose cannot flood the log.
const PROBLEMS_MAX: usize = 8;

#[derive(Debug, Default)]
struct ProgramState {
    due: Timestamp,
    failures: u32,
    facts: Vec<OwnFact>,
    /// What went wrong in the last run.
    problems: Vec<String>,
}

/// Runs until the process is stopped, or for a single pass if `once` is set.
pub(super) fn run(folder: &Path, mut checks: Checks, machine: &ThisMachine, speaker: &Speaker, once: bool) {
    let mut programs: BTreeMap<PathBuf, ProgramState> = BTreeMap::new();
    let mut logged = Vec::new();
    loop {
        let found = list(folder);
        programs.retain(|path, _| found.contains(path));
        for path in found {
            programs.entry(path).or_default();
        }
        let due = programs.iter_mut().filter(|(_, state)| state.due <= clock::now());
        let finished: Vec<_> = due.map(|(path, state)| (state.run(path), state)).collect();
        // Counting from one instant lets programs with the same interval share a wake-up and a report.
        let now = clock::now();
        for (pause, state) in finished {
            state.due = now.after(pause);
        }
        let next_check = checks.run(machine, speaker);
        let (mut facts, problems) = merge(&programs);
        for problem in problems.iter().filter(|problem| !logged.contains(*problem)) {
            super::say(format_args!("{}/{problem}", folder.display()));
        }
        logged = problems;
        if programs.is_empty() && checks.is_empty() {
            return;
        }
        // Sent even when empty, so that there is always a message that clears earlier errors and failed checks.
        tell_own_error(logged.first().map_or("", String::as_str), &mut facts);
        checks.worst().iter().for_each(|found| found.tell(&mut facts));
        speaker.tell(&facts);
        if once {
            return;
        }
        let now = clock::now();
        let next = programs.values().map(|state| state.due).chain(next_check).min().map(|due| due.since(now));
        thread::sleep(next.unwrap_or(SCAN_INTERVAL).min(SCAN_INTERVAL));
    }
}

impl ProgramState {
    /// Returns the time until the next run.
    fn run(&mut self, path: &Path) -> Duration {
        let program = FactProgram::open(path, privileges::own_uid());
        let (pause, warning) =
            program.as_ref().map_or((SCAN_INTERVAL, None), |program| (program.pause, program.warning.clone()));
        let errors = match program.and_then(|program| program.run()) {
            Ok(output) => {
                (self.facts, self.failures) = (output.facts, 0);
                output.errors
            }
            Err(error) => {
                self.failures += 1;
                if self.failures >= FAILURES_MAX || matches!(error, ProgramError::Writable(_)) {
                    self.facts.iter_mut().for_each(|fact| fact.value = None);
                }
                vec![error]
            }
        };
        self.problems = errors.iter().take(PROBLEMS_MAX).map(ToString::to_string).chain(warning).collect();
        pause
    }
}

/// Combines the facts and the problems of all programs. If a key repeats, the first program by name wins.
fn merge(programs: &BTreeMap<PathBuf, ProgramState>) -> (HostFacts, Vec<String>) {
    let (mut own, mut sources, mut problems) = (Vec::<OwnFact>::new(), Vec::new(), Vec::new());
    for (path, state) in programs {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        problems.extend(state.problems.iter().map(|problem| format!("{name}: {problem}")));
        for fact in &state.facts {
            if own.iter().all(|known| known.key != fact.key) {
                own.push(fact.clone());
                sources.push(name.clone());
            }
        }
    }
    let mut facts = HostFacts::default();
    let published = tell_own(&own, &mut facts);
    for (fact, name) in own.iter().zip(sources).skip(published).take(PROBLEMS_MAX) {
        problems.push(format!("{name}: '{}' is dropped: only the first {published} facts fit", fact.key));
    }
    (facts, problems)
}
