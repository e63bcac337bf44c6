//! Keeps one broken host from failing a user's whole *sweep* (a series of jobs).
//!
//! - [`RecentJobs`] counts the failures on that host, which then declines the user's jobs for a while.
//! - [`AvoidedHosts`] remembers that answer on the submitting host.
//! - [`Placements`] logs where jobs were sent, to show whether similar ones work on other hosts.
//!
//! `scheduler::dispatch` has the rules.

mod avoided_hosts;
mod placements;
mod recent_jobs;

use std::io;
use std::path::PathBuf;

pub(crate) use avoided_hosts::AvoidedHosts;
pub(super) use placements::{Placements, Stage};
pub(super) use recent_jobs::{RecentJob, RecentJobs};

use crate::model::Timestamp;
use crate::os::clock;
use crate::os::fs::runtime::{self, SocketAccess};
use crate::os::process::privileges;

/// This user's private directory on this host. It outlasts a logout, and does not depend on the home directory.
pub(crate) fn local_directory() -> io::Result<PathBuf> {
    let ensure = |parent: &str| {
        let directory = PathBuf::from(format!("{parent}/peermon-jobs-{}", privileges::current_uid()));
        runtime::ensure_dir(&directory, SocketAccess::Private, None).map(|()| directory)
    };
    // A full /tmp is a common reason for a host to fail its jobs.
    ensure("/tmp").or_else(|error| ensure("/dev/shm").map_err(|_| io::Error::other(error)))
}

/// Unlike the monotonic clock, Unix time is comparable across reboots.
pub(super) fn wall_clock() -> Timestamp {
    Timestamp::from_micros(clock::unix_micros().cast_signed())
}
