//! Decides when the history logs the start and the end of a host's problems, such as a failing check.
//!
//! A *step* is one sample, taken every 5 s.

use std::collections::BTreeMap;

use super::event::EventKind;
use crate::facts::{Problem, Severity};

/// A problem counts as ended once it has been absent for 30 s. After a daemon restarts, a check reports nothing until
/// its third run, and that pause must not look like a recovery.
const RECOVERY_STEPS: u64 = 6;

/// The longer wait after a time in which the host was down or not observed: three minutes, which covers checks that run
/// once a minute.
const RECOVERY_STEPS_AFTER_OUTAGE: u64 = 36;

/// More than the checks, disks and GPUs that one host can report.
const OPEN_PROBLEMS_MAX: usize = 32;

/// A problem that has been logged and has not ended.
#[derive(Clone, Debug)]
pub(super) struct OpenProblem {
    pub severity: Severity,
    /// The step at which it ends unless it is reported again.
    expiry_step: u64,
}

impl OpenProblem {
    /// A problem whose state has been unknown until `step`.
    pub fn after_outage(severity: Severity, step: u64) -> Self {
        Self { severity, expiry_step: step.saturating_add(RECOVERY_STEPS_AFTER_OUTAGE) }
    }
}

/// Updates the open problems of a live host, by name. Returns the kind and the reason of each event.
pub(super) fn update(
    step: u64,
    problems: impl Iterator<Item = Problem>,
    open_problems: &mut BTreeMap<String, OpenProblem>,
) -> Vec<(EventKind<'static>, String)> {
    let mut events = Vec::new();
    let mut is_list_incomplete = false;
    for problem in problems {
        is_list_incomplete |= problem.is_omission();
        let current = OpenProblem { severity: problem.severity, expiry_step: step + RECOVERY_STEPS };
        // A hostile host could otherwise fill the memory with new names.
        if open_problems.len() >= OPEN_PROBLEMS_MAX && !open_problems.contains_key(&problem.name) {
            continue;
        }
        let previous = open_problems.insert(problem.name.clone(), current);
        if previous.is_none_or(|previous| previous.severity != problem.severity) {
            events.push((EventKind::Problem(problem.severity), problem.to_string()));
        }
    }

    open_problems.retain(|name, problem| {
        // If the host's report had no room for all its problems, an absent one may not have ended.
        if is_list_incomplete && can_be_omitted(name) {
            problem.expiry_step = problem.expiry_step.max(step + RECOVERY_STEPS);
        }

        let has_ended = step >= problem.expiry_step;
        if has_ended {
            events.push((EventKind::Recovered, name.clone()));
        }
        !has_ended
    });
    events
}

/// Whether the problem is sent in a host's list of check results, which has limited room.
fn can_be_omitted(name: &str) -> bool {
    name != "isolated" && !name.starts_with("gpu.")
}
