//! Asks a running job's hosts for what only they know: its memory, and which processes keep it open.

use crate::jobs::control::LiveDetails;
use crate::jobs::control::concurrency::ask_all;
use crate::jobs::control::remote::RemoteHost;
use crate::jobs::execution::usage::published::MemoryUse;
use crate::jobs::lookup::session::{JobSession, JobSnapshot};
use crate::jobs::lookup::survey::Job;

/// The memory is known only if every host reports it.
pub(super) fn fetch_details(session: &JobSession, snapshot: &JobSnapshot, job: &Job) -> LiveDetails {
    let id = job.summary.id;
    let ssh = job.stored.as_ref().map(|stored| stored.record.ssh.clone()).unwrap_or_default();

    let mut memories = Vec::new();
    let mut remote_hosts = Vec::new();
    for (name, pid) in &job.summary.pids {
        if snapshot.local_host_view().is_some_and(|own| own.name == *name) {
            memories.extend(MemoryUse::read(id, *pid));
        } else if job.summary.is_own && session.may_log_in_to(name) {
            let view = snapshot.host(name.as_str());
            let host = RemoteHost::new(&session.settings, &session.daemon, name.as_str(), view, &ssh, false);
            remote_hosts.push((name, host, *pid));
        }
    }

    let mut note = None;
    // One host is asked first, so that a refused login is not repeated on all.
    let (first, others) = remote_hosts.split_at(remote_hosts.len().min(1));
    for hosts in [first, others] {
        let replies = ask_all(hosts, |(_, host, pid)| host.clone().fetch_details(id, *pid));
        for ((name, ..), reply) in hosts.iter().zip(replies) {
            match reply {
                Ok(details) => {
                    note = note.or(details.note);
                    memories.extend(details.memory);
                }
                Err(error) => {
                    session.console.warn(format_args!("cannot ask {name} about the job's processes: {error}"));
                    return LiveDetails { note, memory: None };
                }
            }
        }
    }

    if memories.len() < job.summary.hosts.len() {
        return LiveDetails { note, memory: None };
    }
    LiveDetails { note, memory: memories.into_iter().reduce(MemoryUse::combine) }
}
