//! Serves local clients that ask for the jobs of all hosts. One such query is a *listing*.
//!
//! The client thread must not wait, so a client repeats its request, with the same *ticket* number, until the list is
//! ready. Each listing has a thread, which looks up the user's name, waits for the other hosts and merges their
//! answers.

use std::collections::BTreeMap;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use crossbeam::channel::{self, Receiver};

use super::snapshot::CoreThreadBusyError;
use crate::cluster::job_list::QUERY_TIMEOUT;
use crate::cluster::job_list::merge::JobListBuilder;
use crate::daemon::command::CoreCommand;
use crate::daemon::net::job_list::{CollectedJobs, JobListingRequest};
use crate::daemon::waker::WakingSender;
use crate::model::job::JobList;
use crate::model::job_list::{JobScope, Viewer};
use crate::os::process::privileges;
use crate::scheduler::placement::pending::UserId;
use crate::wire::client::{Reply, encode_reply};
use crate::wire::job_list::decode_snapshot;
use crate::wire::limits::REPLY_LEN_MAX;

/// Limits on concurrent listings. Further clients keep polling until there is room.
const CONCURRENT_LISTINGS_MAX: usize = 32;
const LISTINGS_PER_USER_MAX: usize = 8;

/// A result is dropped if its client has not fetched it within this time.
const JOB_LIST_FETCH_TIMEOUT: Duration = Duration::from_secs(2);

/// How much longer than a query the core thread may take.
const CORE_REPLY_GRACE_PERIOD: Duration = Duration::from_secs(1);

/// A listing's thread, and the receiver of its encoded reply.
type ListingTask = (JoinHandle<()>, Receiver<Vec<u8>>);

/// The listings in progress, by user and the client's ticket.
#[derive(Debug, Default)]
pub(super) struct JobListingTasks(BTreeMap<(UserId, u64), ListingTask>);

impl JobListingTasks {
    /// Starts the listing if it is new, and returns the encoded reply.
    pub fn poll(&mut self, user: UserId, ticket: u64, scope: JobScope, core: &WakingSender<CoreCommand>) -> Vec<u8> {
        self.0.retain(|_, (thread, _)| !thread.is_finished());
        let pending = || encode_reply(&Reply::Jobs(None));
        if let Some((_, result)) = self.0.get(&(user, ticket)) {
            return result.try_recv().unwrap_or_else(|_| pending());
        }

        let user_listing_count = self.0.keys().filter(|(other, _)| *other == user).count();
        if self.0.len() >= CONCURRENT_LISTINGS_MAX || user_listing_count >= LISTINGS_PER_USER_MAX {
            return pending();
        }

        // The channel has no buffer, so the thread, and with it the entry, lasts until the client fetches the reply or
        // the send times out.
        let (sender, result) = channel::bounded(0);
        let core = core.clone();
        let send_job_list = move || {
            // The client may have stopped polling.
            let _ = sender.send_timeout(list_jobs(user, scope, &core), JOB_LIST_FETCH_TIMEOUT);
        };
        match thread::Builder::new().name("jobs".to_owned()).spawn(send_job_list) {
            Ok(thread) => {
                self.0.insert((user, ticket), (thread, result));
                pending()
            }
            Err(error) => encode_reply(&Reply::Refused(format!("cannot start a thread: {error}"))),
        }
    }
}

fn list_jobs(user: UserId, scope: JobScope, core: &WakingSender<CoreCommand>) -> Vec<u8> {
    // The user is named in the query so that hosts can show that user's own jobs. A `Public` listing is anonymous.
    let identified_user = (scope != JobScope::Public && user != UserId::UNKNOWN).then_some(user);
    let viewer = Viewer { name: identified_user.and_then(|user| privileges::name_of_user(user.0)), scope };

    // Root's privilege applies only to the jobs of this host. Other hosts are not told of it.
    let is_root = user.0 == 0 && scope == JobScope::All;
    let (reply, replies) = channel::bounded(1);
    // The core thread ends only with the process.
    let _ = core.send(CoreCommand::ListJobs(JobListingRequest { viewer, user: identified_user, is_root, reply }));
    let Ok(collected_jobs) = replies.recv_timeout(QUERY_TIMEOUT + CORE_REPLY_GRACE_PERIOD) else {
        return encode_reply(&Reply::Refused(CoreThreadBusyError.to_string()));
    };

    let frame = encode_reply(&Reply::Jobs(Some(Box::new(merge(collected_jobs)))));
    if frame.len() <= REPLY_LEN_MAX {
        frame
    } else {
        encode_reply(&Reply::Refused("the job list is too long".to_owned()))
    }
}

fn merge(CollectedJobs { local, mut peers }: CollectedJobs) -> JobList {
    let mut builder = JobListBuilder::default();
    let mut answered_hosts = Vec::new();
    let mut silent_hosts = Vec::new();

    peers.sort();
    let peers = peers.into_iter().map(|(name, bytes)| (name, bytes.as_deref().and_then(decode_snapshot)));
    for (name, snapshot) in local.map(|(name, snapshot)| (name, Some(snapshot))).into_iter().chain(peers) {
        match snapshot {
            Some(snapshot) => {
                builder.add_host(&name, snapshot);
                answered_hosts.push(name);
            }
            None => silent_hosts.push(name),
        }
    }

    // A name is listed as silent only if no host of that name answered, because a host that changed its address is in
    // the table twice for a while.
    silent_hosts.retain(|name| !answered_hosts.contains(name));
    silent_hosts.dedup();
    JobList { silent_hosts, ..builder.finish() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::daemon::clients::tests::core_channel;

    /// Whether user 0 may start a listing while each of `busy_users` has one in progress.
    fn starts_listing(busy_users: impl Iterator<Item = UserId>) -> bool {
        // The threads run until this sender is dropped.
        let (_sender, receiver) = channel::bounded::<Vec<u8>>(0);
        let mut tasks = JobListingTasks::default();
        for (ticket, user) in (1..).zip(busy_users) {
            let waiting = receiver.clone();
            let thread = thread::spawn(move || drop(waiting.recv()));
            tasks.0.insert((user, ticket), (thread, receiver.clone()));
        }

        let (core, _) = core_channel();
        tasks.poll(UserId(0), 0, JobScope::Public, &core);
        tasks.0.contains_key(&(UserId(0), 0))
    }

    #[test]
    fn listings_of_one_user_are_limited() {
        let own_listings = |count| std::iter::repeat_n(UserId(0), count);
        assert!(starts_listing(own_listings(LISTINGS_PER_USER_MAX - 1)));
        assert!(!starts_listing(own_listings(LISTINGS_PER_USER_MAX)));
    }

    #[test]
    fn listings_of_all_users_are_limited() {
        let other_listings = |count| (1..).map(UserId).take(count);
        assert!(starts_listing(other_listings(CONCURRENT_LISTINGS_MAX - 1)));
        assert!(!starts_listing(other_listings(CONCURRENT_LISTINGS_MAX)));
    }
}
