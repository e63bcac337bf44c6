//! Prints changes in the set of workers, as text or JSON lines.

use std::net::IpAddr;

use serde::Serialize;

use crate::cli::console::Console;
use crate::cli::exit::Failure;
use crate::jobs::frames::WorkerStopReason;
use crate::model::HostView;
use crate::os::clock;

#[derive(Clone, Copy, Debug)]
pub(super) enum WorkerChange {
    Joined,
    Leaving(WorkerStopReason),
    Left(WorkerStopReason),
    Lost(LossReason),
}

#[derive(Clone, Copy, Debug)]
pub(super) enum LossReason {
    Down,
    Timeout,
    Disconnected,
    Exited(i32),
}

#[derive(Serialize)]
struct EventRecord<'a> {
    event: &'a str,
    worker: &'a str,
    host: &'a str,
    address: IpAddr,
    time: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    status: Option<i32>,
}

impl WorkerChange {
    pub fn print_json(self, worker: &str, host: &HostView, console: &Console) -> Result<(), Failure> {
        let (event, reason, status) = match self {
            Self::Joined => ("joined", None, None),
            Self::Leaving(reason) => ("leaving", Some(reason.name()), None),
            Self::Left(reason) => ("left", Some(reason.name()), None),
            Self::Lost(LossReason::Down) => ("lost", Some("down"), None),
            Self::Lost(LossReason::Timeout) => ("lost", Some("timeout"), None),
            Self::Lost(LossReason::Disconnected) => ("lost", Some("disconnected"), None),
            Self::Lost(LossReason::Exited(status)) => ("lost", Some("exited"), Some(status)),
        };

        let time = clock::wall_seconds();
        let record =
            EventRecord { event, worker, host: host.name.as_str(), address: host.address, time, reason, status };
        console.print(&(serde_json::to_string(&record).expect("only strings and numbers") + "\n"))
    }

    pub fn print_text(self, host: &HostView, console: &Console) {
        let host = &host.name;
        console.info(match self {
            Self::Joined => format!("started a worker on {host}"),
            Self::Leaving(WorkerStopReason::Shutdown) | Self::Left(_) => return,
            Self::Leaving(reason) => format!("withdrawing the worker on {host}: {}", reason.explanation()),
            Self::Lost(LossReason::Down) => format!("lost the worker on {host}: the host is down"),
            Self::Lost(LossReason::Timeout) => format!("lost the worker on {host}: the connection timed out"),
            Self::Lost(LossReason::Disconnected) => format!("lost the worker on {host}: the connection closed"),
            Self::Lost(LossReason::Exited(status)) => format!("the worker on {host} exited with status {status}"),
        });
    }
}
