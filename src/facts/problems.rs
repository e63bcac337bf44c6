//! What needs an administrator on a host: failed checks, full disks, failed GPUs and isolation. Events, host tables
//! and the monitoring output all use this list.

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};

use super::checks::{HealthCheckLevel, HealthCheckResult, OMISSION_REASON};
use super::gpus::{DriverFault, GpuUnusableReason, Gpus};
use super::space::{self, TMP_DIR_NAME};
use super::{drain_of, is_isolated};
use crate::model::{HostState, HostView};

/// How serious a problem is. History files store the variant names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Severity {
    /// The host still works.
    Warning,
    /// A check or a GPU has failed.
    Failing,
}

impl Severity {
    /// The name in tables, events and metrics.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Warning => "warning",
            Self::Failing => "failing",
        }
    }

    /// The severity of the worst problem of `host`.
    #[must_use]
    pub fn worst_on_host(host: &HostView) -> Option<Self> {
        Problem::list(host).first().map(|problem| problem.severity)
    }
}

/// One problem of a host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// Identifies the problem on its host: a check's name, `disk.NAME`, `gpu` for the driver, `gpu.INDEX` or `isolated`.
    pub name: String,
    /// How serious it is.
    pub severity: Severity,
    /// What is wrong.
    pub message: String,
}

impl Problem {
    /// The problems of `host`, worst first, with distinct names. Empty if the host is down.
    #[must_use]
    pub fn list(host: &HostView) -> Vec<Self> {
        if !host.state.is_available() {
            return Vec::new();
        }
        Self::current_or_at_death(host)
    }

    /// Like [`Self::list`], but a host that has stopped responding keeps the problems of its last report.
    #[must_use]
    pub fn current_or_at_death(host: &HostView) -> Vec<Self> {
        if host.state == HostState::Left {
            return Vec::new();
        }

        let checks = Self::from_health_checks(host).into_iter().filter(|problem| !problem.is_built_in_gpu_check());
        let mut problems: Vec<Self> = checks
            .chain(gpu_failure_problems(host))
            .chain(full_disk_problems(host))
            .chain(isolation_problem(host))
            .collect();
        sort_and_deduplicate(&mut problems);
        problems
    }

    /// The health checks of `host` that do not pass, worst first, with distinct names.
    #[must_use]
    pub fn from_health_checks(host: &HostView) -> Vec<Self> {
        let to_problem = |result: HealthCheckResult| {
            let (name, message) = result.name_and_message();
            let severity =
                if result.level == HealthCheckLevel::Warning { Severity::Warning } else { Severity::Failing };
            Self { name: name.to_owned(), severity, message: message.to_owned() }
        };
        let mut problems = HealthCheckResult::all_reported_by_host(host).into_iter().map(to_problem).collect();
        sort_and_deduplicate(&mut problems);
        problems
    }

    /// Whether this stands for the check results and warnings that its host had no room to list.
    #[must_use]
    pub fn is_omission(&self) -> bool {
        OMISSION_REASON.split_once(": ") == Some((&self.name, &self.message))
    }

    /// Whether this is the result of the built-in GPU check, which only repeats the GPU facts half a minute later. The
    /// message is compared too, because a program in `checks.d` may have the same name.
    fn is_built_in_gpu_check(&self) -> bool {
        let is_gpu_failure_message =
            self.message.starts_with("GPU") && self.message.ends_with(GpuUnusableReason::Failed.as_str());
        let driver_faults = [DriverFault::Stuck, DriverFault::NeedsReboot].map(DriverFault::as_str);
        self.name == "gpu" && (is_gpu_failure_message || driver_faults.contains(&self.message.as_str()))
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}: {}", self.name, self.message)
    }
}

/// Keeps the worst problem of each name, and the first of equally bad ones.
fn sort_and_deduplicate(problems: &mut Vec<Problem>) {
    problems.sort_by(|a, b| b.severity.cmp(&a.severity).then(sort_name(a).cmp(sort_name(b))));
    let mut names = BTreeSet::new();
    for problem in std::mem::take(problems) {
        if names.insert(problem.name.clone()) {
            problems.push(problem);
        }
    }
}

/// The name to sort by. All `disk.NAME` problems compare as equal, and so stay in their host's order, which has quotas
/// last.
fn sort_name(problem: &Problem) -> &str {
    if problem.name.starts_with("disk.") { "disk." } else { &problem.name }
}

fn gpu_failure_problems(host: &HostView) -> Vec<Problem> {
    let Gpus { trouble, list, .. } = Gpus::from_host_including_unusable(host).unwrap_or_default();
    let driver_fault_message = trouble.map(|fault| ("gpu".to_owned(), format!("driver {}", fault.as_str())));
    let failed = list.iter().filter(|gpu| gpu.unusable == Some(GpuUnusableReason::Failed));
    let failed_gpu_messages = failed.map(|gpu| (format!("gpu.{}", gpu.index), format!("{} failed", gpu.model)));
    driver_fault_message
        .into_iter()
        .chain(failed_gpu_messages)
        .map(|(name, message)| Problem { name, severity: Severity::Failing, message })
        .collect()
}

/// The problem of a host that receives nothing from its peers, who therefore exclude it. In its own table the host
/// still accepts work, so the problem appears only in theirs.
fn isolation_problem(host: &HostView) -> Option<Problem> {
    if !host.not_offered || !is_isolated(host) || drain_of(host).is_some() {
        return None;
    }

    Some(Problem {
        name: "isolated".to_owned(),
        severity: Severity::Warning,
        message: "receives nothing from its peers; check its firewall".to_owned(),
    })
}

/// Directories with no space at all, which count even without the disk check. They get that check's names.
fn full_disk_problems(host: &HostView) -> impl Iterator<Item = Problem> {
    let dirs = space::from_host(host).unwrap_or_default().free;
    dirs.into_iter().filter(|(_, free)| *free == Some(0)).map(|(dir, _)| {
        let (name, dir) = if dir == TMP_DIR_NAME { ("disk".to_owned(), "/tmp") } else { (disk_check_name(dir), dir) };
        Problem { name, severity: Severity::Warning, message: format!("{dir} is full") }
    })
}

/// The name of the check for the entry `dir` of `sense.paths`.
#[must_use]
pub fn disk_check_name(dir: &str) -> String {
    format!("disk.{dir}")
}
