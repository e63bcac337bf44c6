//! Runs the built-in checks enabled in `[sense.checks]` and the programs in `checks.d`, which use Nagios exit codes.

use std::path::{Path, PathBuf};
use std::time::Duration;

use super::Speaker;
use crate::config::sense::CheckWish;
use crate::facts::{CheckLevel, CheckResult};
use crate::model::Timestamp;
use crate::os::clock;
use crate::os::process::privileges;
use crate::sensors::ThisMachine;
use crate::sensors::checks::BuiltInCheck;
use crate::sensors::programs::{FactProgram, ProgramError, list};

/// How often the built-in checks run.
const PAUSE: Duration = Duration::from_secs(10);

/// A problem is reported after this many consecutive runs have found it.
const TIMES: u32 = 3;

/// Nagios' plugin API: exit codes.
const WARNING: i32 = 1;
const CRITICAL: i32 = 2;

/// The implementation of a check.
#[derive(Clone, Debug, PartialEq, Eq)]
enum CheckSource {
    BuiltIn(BuiltInCheck, CheckWish),
    Program(PathBuf),
}

#[derive(Debug)]
struct HostCheck {
    source: CheckSource,
    due: Timestamp,
    /// The latest problem, found in `times` consecutive runs.
    found: Option<(CheckLevel, String)>,
    times: u32,
    /// The last problem that was logged, so that it is not repeated on every run.
    logged: Option<String>,
}

/// All checks of this machine.
#[derive(Debug)]
pub(super) struct Checks {
    folder: PathBuf,
    wishes: Vec<(BuiltInCheck, CheckWish)>,
    checks: Vec<HostCheck>,
}

impl Checks {
    pub fn new(folder: &Path, wishes: Vec<(BuiltInCheck, CheckWish)>) -> Self {
        Self { folder: folder.to_owned(), wishes, checks: Vec::new() }
    }

    /// Whether no check is configured.
    pub fn is_empty(&self) -> bool {
        self.wishes.is_empty() && list(&self.folder).is_empty()
    }

    /// Runs the checks that are due and returns when the next one is.
    pub fn run(&mut self, machine: &ThisMachine, speaker: &Speaker) -> Option<Timestamp> {
        let built_in = self.wishes.iter().map(|(check, wish)| CheckSource::BuiltIn(*check, *wish));
        let sources: Vec<CheckSource> =
            built_in.chain(list(&self.folder).into_iter().map(CheckSource::Program)).collect();
        self.checks.retain(|check| sources.contains(&check.source));
        for source in sources {
            if self.checks.iter().all(|check| check.source != source) {
                self.checks.push(HostCheck { source, due: Timestamp::default(), found: None, times: 0, logged: None });
            }
        }
        let due = self.checks.iter_mut().filter(|check| check.due <= clock::now());
        let finished: Vec<_> = due.map(|check| (check.run(machine, speaker), check)).collect();
        // Counting from one instant lets checks with the same interval share a wake-up and a report.
        let now = clock::now();
        for (pause, check) in finished {
            check.due = now.after(pause);
        }
        self.checks.iter().map(|check| check.due).min()
    }

    /// The most severe confirmed problem.
    pub fn worst(&self) -> Option<CheckResult> {
        let certain = self.checks.iter().filter(|check| check.times >= TIMES);
        let found = certain.filter_map(|check| Some((check.found.as_ref()?, check.source.name())));
        let worst = found.max_by_key(|((level, _), _)| *level);
        worst.map(|((level, said), name)| CheckResult::new(*level, &name, said))
    }
}

impl CheckSource {
    fn name(&self) -> String {
        match self {
            Self::BuiltIn(check, _) => check.as_str().to_owned(),
            Self::Program(path) => path.file_name().unwrap_or_default().to_string_lossy().into_owned(),
        }
    }
}

impl HostCheck {
    /// Returns the time until the next run.
    fn run(&mut self, machine: &ThisMachine, speaker: &Speaker) -> Duration {
        let mut warning = None;
        let (found, pause) = match &self.source {
            CheckSource::BuiltIn(check, wish) => {
                let level = if *wish == CheckWish::Drain { CheckLevel::Failing } else { CheckLevel::Warning };
                let outcome = if *check == BuiltInCheck::Gpu { speaker.hung_driver() } else { check.run(machine) };
                (outcome.map(|wrong| wrong.map(|wrong| (level, wrong))), PAUSE)
            }
            CheckSource::Program(path) => run_program(path, &mut warning),
        };
        match found {
            // A check that cannot run keeps its previous result.
            Err(why) => warning = Some(why),
            Ok(found) => {
                let is_same = self.found.as_ref().map(|(level, _)| level) == found.as_ref().map(|(level, _)| level);
                self.times = if is_same { self.times.saturating_add(1) } else { 1 };
                self.found = found;
            }
        }
        if let Some(problem) = warning.as_ref().filter(|_| warning != self.logged) {
            super::say(format_args!("check {}: {problem}", self.source.name()));
        }
        self.logged = warning;
        pause
    }
}

/// Returns a program's result and the time until its next run.
fn run_program(path: &Path, warning: &mut Option<String>) -> (Result<Option<(CheckLevel, String)>, String>, Duration) {
    let program = match FactProgram::open(path, privileges::own_uid()) {
        Ok(program) => program,
        Err(why) => return (Err(why.to_string()), Duration::from_secs(60)),
    };
    warning.clone_from(&program.warning);
    let found = program.run_whole().and_then(|(status, text)| {
        let said = text.lines().next().unwrap_or_default().trim().to_owned();
        match status.code() {
            Some(0) => Ok(None),
            Some(WARNING) => Ok(Some((CheckLevel::Warning, said))),
            Some(CRITICAL) => Ok(Some((CheckLevel::Failing, said))),
            _ => Err(ProgramError::Failed(status)),
        }
    });
    (found.map_err(|why| why.to_string()), program.pause)
}
