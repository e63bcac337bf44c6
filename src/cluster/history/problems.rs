//! Logs when the problems of hosts begin and end.
//!
//! This log is separate from the state changes, so that a flapping check cannot evict them, and so that older versions
//! can skip it in a history file.

use std::collections::{BTreeMap, VecDeque};

use super::archive::Archive;
use super::{HostEvent, push_event};
use crate::facts::{Problem, Severity};
use crate::model::{HostName, HostView, LabEvent, NodeId};

/// Steps for which a problem must be absent to count as ended. A check reports nothing until its third run, so a quick
/// restart of a daemon would otherwise look like a recovery.
const RECOVERY_STEPS: u64 = 6;

/// The same after a known outage: three minutes, which covers checks that run once a minute.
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

/// The start of a problem, a change of its severity, or its end.
#[derive(Clone, Debug)]
pub(super) struct ProblemChange {
    pub step: u64,
    pub host: NodeId,
    pub name: HostName,
    /// `None` if the problem has ended.
    pub severity: Option<Severity>,
    /// The problem's name, followed by its message unless it has ended.
    pub reason: String,
}

impl HostEvent for ProblemChange {
    fn host(&self) -> NodeId {
        self.host
    }

    fn move_to(self, archive: &mut Archive) {
        archive.record_event(self.host, self.step, &self.to_lab_event(0));
    }
}

impl ProblemChange {
    pub fn to_lab_event(&self, ago_seconds: u64) -> LabEvent {
        let what = self.severity.map_or("recovered", Severity::as_str).to_owned();
        LabEvent { ago_seconds, name: self.name.clone(), what, reason: self.reason.clone() }
    }
}

/// Updates the `open` problems of the live `host`, by name, and logs the changes.
pub(super) fn record_problem_changes(
    step: u64,
    host: &HostView,
    problems: impl Iterator<Item = Problem>,
    open_problems: &mut BTreeMap<String, OpenProblem>,
    log: &mut VecDeque<ProblemChange>,
    archive: &mut Archive,
) {
    let mut log_change = |severity, reason| {
        push_event(log, archive, ProblemChange { step, host: host.id, name: host.name.clone(), severity, reason })
    };

    for problem in problems {
        let current = OpenProblem { severity: problem.severity, expiry_step: step + RECOVERY_STEPS };
        // A hostile host could otherwise fill the memory with new names.
        if open_problems.len() >= OPEN_PROBLEMS_MAX && !open_problems.contains_key(&problem.name) {
            continue;
        }
        let previous = open_problems.insert(problem.name.clone(), current);
        if previous.is_none_or(|previous| previous.severity != problem.severity) {
            log_change(Some(problem.severity), problem.to_string());
        }
    }

    open_problems.retain(|name, problem| {
        let has_ended = step >= problem.expiry_step;
        if has_ended {
            log_change(None, name.clone());
        }
        !has_ended
    });
}
