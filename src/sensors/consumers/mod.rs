//! Finds the *consumers*: the programs that use most CPU time and memory.
//!
//! `attribution` compares two scans of `/proc` and ranks the programs. `service` lets a separate process measure for
//! the system daemon.
//!
//! A scan blocks while any process is stuck in exec, so it needs a thread that nothing waits for.

mod attribution;
mod memory;
mod scan;
pub mod service;
#[cfg(test)]
mod tests;

use std::time::Duration;
use std::{io, thread};

use serde::{Deserialize, Serialize};

use super::machine::LocalMachine;
use crate::facts::{Consumer, Consumers, Usage};
use crate::os::clock;
use scan::Scan;

/// The oldest scan that serves as a baseline. With an older one, the idle time since then would dilute the result.
const BASELINE_AGE_MAX: Duration = Duration::from_secs(45);

/// The time between two scans if there is no baseline and no user waits for the result.
pub const BACKGROUND_WINDOW: Duration = Duration::from_secs(3);

/// A user id and a command name.
type ProgramKey = (u32, String);

/// The consumers before their users' names are looked up.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Measurement {
    programs: Vec<(ProgramKey, Usage)>,
    remainder: Usage,
    are_processes_hidden: bool,
}

impl Measurement {
    /// Names the users. One without a name, as in many containers, appears as a number.
    pub fn into_consumers(self, user_name: impl Fn(u32) -> Option<String>) -> Consumers {
        let list = self.programs.into_iter().map(|((uid, program), usage)| Consumer {
            user: Some(user_name(uid).unwrap_or_else(|| uid.to_string())),
            program: Some(program),
            usage,
        });
        Consumers { list: list.collect(), remainder: self.remainder, are_processes_hidden: self.are_processes_hidden }
    }
}

/// Keeps the last scan as the baseline of the next.
#[derive(Debug)]
pub struct ConsumerFinder {
    machine: LocalMachine,
    baseline: Option<Scan>,
}

impl ConsumerFinder {
    /// Reads nothing until the first measurement.
    #[must_use]
    pub fn new(machine: LocalMachine) -> Self {
        Self { machine, baseline: None }
    }

    /// Measures the usage since the previous call, if that was recent, and otherwise during the next `window`.
    pub fn measure(&mut self, window: Duration) -> io::Result<Measurement> {
        let baseline = match self.baseline.take() {
            Some(scan) if clock::now().since(scan.taken_at) <= BASELINE_AGE_MAX => scan,
            outdated => Scan::take(&self.machine, outdated.as_ref())?,
        };
        thread::sleep(window.saturating_sub(clock::now().since(baseline.taken_at)));

        let current = Scan::take(&self.machine, Some(&baseline))?;
        let measurement = attribution::compare(&baseline, &current);
        self.baseline = Some(current);
        Ok(measurement)
    }
}
