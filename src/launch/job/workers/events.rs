//! Prints changes in the set of workers, as text or JSON lines.

use std::net::IpAddr;

use serde::Serialize;

use crate::cli::console::Console;
use crate::cli::exit::Failure;
use crate::launch::job::frames::Withdrawal;
use crate::model::HostView;
use crate::os::clock;

#[derive(Clone, Copy, Debug)]
pub(super) enum Change {
    Joined,
    Leaving(Withdrawal),
    Left(Withdrawal),
    Lost(Loss),
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Loss {
    Down,
    Timeout,
    Disconnected,
    Exited(i32),
}

#[derive(Serialize)]
struct Record<'a> {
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

impl Change {
    pub fn print_json(self, worker: &str, host: &HostView, console: &Console) -> Result<(), Failure> {
        let (event, reason, status) = match self {
            Self::Joined => ("joined", None, None),
            Self::Leaving(reason) => ("leaving", Some(reason.name()), None),
            Self::Left(reason) => ("left", Some(reason.name()), None),
            Self::Lost(Loss::Down) => ("lost", Some("down"), None),
            Self::Lost(Loss::Timeout) => ("lost", Some("timeout"), None),
            Self::Lost(Loss::Disconnected) => ("lost", Some("disconnected"), None),
            Self::Lost(Loss::Exited(status)) => ("lost", Some("exited"), Some(status)),
        };
        let (host, address, time) = (host.name.as_str(), host.address, clock::wall_seconds());
        let record = Record { event, worker, host, address, time, reason, status };
        console.print(&(serde_json::to_string(&record).expect("only strings and numbers") + "\n"))
    }

    pub fn print_text(self, host: &HostView, console: &Console) {
        let host = &host.name;
        console.say(match self {
            Self::Joined => format!("started a worker on {host}"),
            Self::Leaving(Withdrawal::Shutdown) | Self::Left(_) => return,
            Self::Leaving(reason) => format!("withdrawing the worker on {host}: {}", reason.explanation()),
            Self::Lost(Loss::Down) => format!("lost the worker on {host}: the host is down"),
            Self::Lost(Loss::Timeout) => format!("lost the worker on {host}: the connection timed out"),
            Self::Lost(Loss::Disconnected) => format!("lost the worker on {host}: the connection closed"),
            Self::Lost(Loss::Exited(status)) => format!("the worker on {host} exited with status {status}"),
        });
    }
}
