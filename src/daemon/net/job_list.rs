//! The core thread's part in listing jobs: asks other hosts for local clients, and answers other hosts.
//!
//! A *listing* is one client's query. Each host answers with a *snapshot* of its running and waiting jobs. The snapshot
//! is made for a *viewer*, the user who asks, so that the answering host can withhold what that user may not see.

use std::collections::BTreeMap;
use std::num::NonZeroU32;

use crossbeam::channel::Sender;

use super::transport::Transport;
use crate::cluster::job_list::snapshot::{LocalJob, LocalJobs};
use crate::cluster::job_list::{EncodedSnapshotsByHost, JobListEndpoint};
use crate::cluster::membership::Membership;
use crate::config::daemon::UserSharingSettings;
use crate::daemon::gpu_locks::GpuLocks;
use crate::daemon::sensors::Sensors;
use crate::daemon::sensors::external::ExternalFacts;
use crate::facts::{Gpus, HostFacts, host_view_from_row};
use crate::model::job::Resources;
use crate::model::job_list::{HostJobs, JobGroupAttributes, JobListMessage, JobScope, Viewer};
use crate::model::{Destination, HostName, HostState, HostView, Message, NodeId, Timestamp};
use crate::os::{clock, entropy};
use crate::scheduler::placement::pending::UserId;
use crate::scheduler::reservation::ledger::RunningJob;
use crate::scheduler::reservation::local_queue::WaitingJob;

/// A client's listing on its way to the core thread.
#[derive(Debug)]
pub(crate) struct JobListingRequest {
    pub viewer: Viewer,
    /// Set if the viewer needs a user name. The core loop uses it to fill in a missing name before it calls `start`.
    pub user: Option<UserId>,
    /// Whether root asks. Other hosts are not told.
    pub is_root: bool,
    pub reply: Sender<CollectedJobs>,
}

/// What the hosts have answered.
#[derive(Debug)]
pub(crate) struct CollectedJobs {
    /// This host, unless it is not in its own table yet.
    pub local: Option<(HostName, HostJobs)>,
    /// The other hosts, and their encoded snapshots if they have answered.
    pub peers: Vec<(HostName, Option<Vec<u8>>)>,
}

/// What the core thread knows about this host's users besides the ledger.
#[derive(Debug)]
pub(in crate::daemon) struct LocalUserContext<'a> {
    pub sharing: UserSharingSettings,
    pub gpu_locks: &'a mut GpuLocks,
    pub helper_facts: &'a mut ExternalFacts,
    pub sensors: &'a Sensors,
}

impl LocalUserContext<'_> {
    /// The users of GPUs according to other networks' locks and the GPU sensor, each with a bit mask of the GPUs. Empty
    /// if the setting `share_presence` is off.
    fn unreserved_gpu_users(&mut self, now: Timestamp) -> Vec<(String, u32)> {
        if !self.sharing.publishes_user_count {
            return Vec::new();
        }
        let mut sensor_facts = HostFacts::default();
        self.helper_facts.add_to_facts(now, &mut sensor_facts);
        self.gpu_locks.other_network_gpu_users().chain(Gpus::gpu_masks_by_user(&sensor_facts)).collect()
    }

    /// The age of the viewer's oldest login session, if the viewer asks for their own jobs and `share_presence` is on.
    /// A network without a cluster key gets no answer, because anyone could join it and ask in any name.
    fn session_age_seconds(&self, viewer: &Viewer, has_cluster_key: bool) -> Option<NonZeroU32> {
        if viewer.scope != JobScope::Own || !self.sharing.publishes_user_count || !has_cluster_key {
            return None;
        }

        let start = self.sensors.oldest_session_start(viewer.name.as_deref()?)?;
        let age = u32::try_from(clock::wall_seconds().saturating_sub(start)).unwrap_or(u32::MAX);
        Some(NonZeroU32::new(age).unwrap_or(NonZeroU32::MIN))
    }
}

#[derive(Debug)]
struct PendingListing {
    reply: Sender<CollectedJobs>,
    collected_jobs: CollectedJobs,
    queried_hosts: Vec<(NodeId, HostName)>,
}

/// The protocol's state and the listings that wait for it.
#[derive(Debug)]
pub(in crate::daemon) struct JobListService {
    endpoint: JobListEndpoint,
    listings: BTreeMap<u64, PendingListing>,
}

impl JobListService {
    pub fn new(now: Timestamp) -> Self {
        Self { endpoint: JobListEndpoint::new(now), listings: BTreeMap::new() }
    }

    /// When [`JobListService::run`] is next due.
    pub fn deadline(&self) -> Option<Timestamp> {
        self.endpoint.deadline()
    }

    /// Starts a listing. The local snapshot is taken first, so that a job that starts meanwhile is not missed.
    pub fn start(
        &mut self,
        membership: &Membership,
        JobListingRequest { viewer, is_root, reply, .. }: JobListingRequest,
        users: &mut LocalUserContext<'_>,
    ) {
        let now = clock::now();
        let number = entropy::random_u64();
        let mut collected_jobs = CollectedJobs { local: None, peers: Vec::new() };
        let mut queried_hosts = Vec::new();

        for row in membership.node().host_table_rows(now, &[]) {
            let host = host_view_from_row(&row, now);
            if host.id == membership.node().id() {
                collected_jobs.local =
                    Some((host.name, snapshot_local_jobs(now, membership, &viewer, is_root, number, users).0));
            } else if viewer.scope == JobScope::OwnGpus && !Gpus::has_unidentified_user(&host) {
                // The peer's report already names all users of its GPUs.
                continue;
            } else if host.state.is_available() {
                queried_hosts.push((host.id, host.name));
            } else if !host.collector || host.state != HostState::Left {
                // Report a down host as not answering, because jobs outlive its daemon. The exception is a collector (a
                // host that only monitors) that has left, since no job runs there.
                collected_jobs.peers.push((host.name, None));
            }
        }

        self.endpoint.start_query(now, number, viewer, queried_hosts.iter().map(|(id, _)| *id).collect());
        self.listings.insert(number, PendingListing { reply, collected_jobs, queried_hosts });
    }

    /// Handles the messages that have arrived, and runs the timers.
    pub fn run(&mut self, transport: &mut Transport, users: &mut LocalUserContext<'_>) {
        let now = clock::now();
        if transport.job_list_messages.is_empty() && self.deadline().is_none_or(|deadline| deadline > now) {
            return;
        }

        let membership = &mut transport.membership;
        for (host, message) in std::mem::take(&mut transport.job_list_messages) {
            verify_peer_for_large_reply(now, membership, host, &message);
            let snapshot = |viewer: &Viewer, number| snapshot_local_jobs(now, membership, viewer, false, number, users);
            if let Some(reply) = self.endpoint.receive(now, host, message, snapshot) {
                verify_peer_for_large_reply(now, membership, host, &reply);
                membership.send(Destination::Member(host), Message::JobList(reply));
            }
        }

        let (requests, ended_queries) = self.endpoint.poll(clock::now());
        for (host, request) in requests {
            membership.send(Destination::Member(host), Message::JobList(request));
        }
        transport.run_membership_actions();

        for (number, snapshots) in ended_queries {
            if let Some(listing) = self.listings.remove(&number) {
                listing.finish(snapshots);
            }
        }
    }
}

impl PendingListing {
    fn finish(mut self, mut snapshots: EncodedSnapshotsByHost) {
        self.collected_jobs
            .peers
            .extend(self.queried_hosts.into_iter().map(|(id, name)| (name, snapshots.remove(&id))));
        // The listing's thread may have stopped waiting.
        let _ = self.reply.send(self.collected_jobs);
    }
}

/// Starts a handshake with `host` if `message` is the first of several chunks of a reply. Until a handshake is
/// complete, a peer is subject to the low rate limit for strangers, which a long transfer exceeds.
fn verify_peer_for_large_reply(now: Timestamp, membership: &mut Membership, host: NodeId, message: &JobListMessage) {
    if matches!(message, JobListMessage::Reply(chunk) if chunk.offset == 0 && chunk.total as usize > chunk.bytes.len())
    {
        membership.verify_member(now, host);
    }
}

/// This host's jobs as `viewer` may see them, and the number of jobs examined, by which remote queries are rate
/// limited.
fn snapshot_local_jobs(
    now: Timestamp,
    membership: &Membership,
    viewer: &Viewer,
    is_for_local_root: bool,
    query: u64,
    users: &mut LocalUserContext<'_>,
) -> (HostJobs, usize) {
    let node = membership.node();
    let reservations = membership.reservations();
    let ledger = &reservations.ledger;
    let mut jobs: Vec<LocalJob<'_>> =
        ledger.running_jobs().map(|running| running_to_local_job(now, running, viewer, is_for_local_root)).collect();
    let mut unreserved_gpu_users = Vec::new();
    if viewer.scope == JobScope::OwnGpus {
        unreserved_gpu_users = users.unreserved_gpu_users(now);
    } else {
        jobs.extend(reservations.queue.waiting_jobs(now).map(waiting_to_local_job));
    }

    let gpu_holders =
        ledger.running_jobs().filter_map(|running| Some((user_shown_to_viewer(&running, viewer)?, running.gpu_mask)));
    let job_count = jobs.len();
    let local_jobs = LocalJobs {
        capacity: node.row(now, node.id()).map(|row| capacity(&host_view_from_row(&row, now))).unwrap_or_default(),
        shares_user_names: users.sharing.publishes_user_count && users.sharing.publishes_user_names,
        is_for_local_root,
        jobs,
        gpu_users: gpu_holders.chain(unreserved_gpu_users.iter().map(|(name, mask)| (name.as_str(), *mask))).collect(),
        user_shares: ledger.user_shares().collect(),
    };
    let session_age_seconds = users.session_age_seconds(viewer, membership.session().uses_cluster_key());
    (HostJobs { session_age_seconds, ..local_jobs.into_snapshot(viewer, query) }, job_count)
}

fn capacity(host: &HostView) -> Resources {
    Resources {
        gpus: Gpus::from_host(host).map_or(0, |gpus| u8::try_from(gpus.list.len()).unwrap_or(u8::MAX)),
        cpus: host.cores.map_or(0, |cores| u16::try_from(cores).unwrap_or(u16::MAX)),
        memory_mib: host.memory_total_mib.unwrap_or(0),
        gpu_share_mib: 0,
    }
}

/// The user under whom a job is listed. A job that runs under another account (`-l`) belongs to both that account and
/// its submitter: the account sees its own name, and all other viewers see the submitter's.
fn user_shown_to_viewer<'a>(running: &RunningJob<'a>, viewer: &Viewer) -> Option<&'a str> {
    let owner_name = running.owner.name.as_deref();
    owner_name.filter(|owner_name| viewer.name.as_deref() == Some(owner_name)).or(running.submitter).or(owner_name)
}

fn running_to_local_job<'a>(
    now: Timestamp,
    running: RunningJob<'a>,
    viewer: &Viewer,
    is_for_local_root: bool,
) -> LocalJob<'a> {
    let mut user = user_shown_to_viewer(&running, viewer);
    if is_for_local_root && user != viewer.name.as_deref() {
        // Show root the account that runs the job. The kernel vouches for that account, whereas the submitter's name is
        // only another host's claim.
        user = running.owner.name.as_deref();
    }

    let attributes = JobGroupAttributes {
        is_running: true,
        resources: running.resources,
        host_count: running.job.hosts,
        time_limit_seconds: running.job.time_limit_seconds,
        gpu_idle_seconds: running.gpu_idle_seconds,
        pid: (running.job.leader_pid != 0).then_some(running.job.leader_pid),
        ..JobGroupAttributes::default()
    };
    LocalJob {
        id: running.job.id,
        user,
        label: &running.job.label,
        age_seconds: u32::try_from(now.since(running.started_at).as_secs()).unwrap_or(u32::MAX),
        attributes,
    }
}

fn waiting_to_local_job(waiting: WaitingJob<'_>) -> LocalJob<'_> {
    let WaitingJob { user, request, age_seconds, reason, pid, .. } = waiting;
    let attributes = JobGroupAttributes {
        resources: request.resources,
        host_count: request.hosts,
        time_limit_seconds: request.time_limit_seconds,
        reason,
        pid,
        ..JobGroupAttributes::default()
    };
    LocalJob {
        id: request.id,
        user: Some(user).filter(|user| !user.is_empty()),
        label: &request.label,
        age_seconds,
        attributes,
    }
}
