//! What daemons exchange to build the list of a network's jobs.
//!
//! Each host takes a *snapshot* of the jobs that the *viewer*, the user who wants the list, may see. The asking daemon
//! fetches it one *chunk* per datagram. Requests are padded so that no reply is longer, which prevents traffic
//! amplification.

use std::num::NonZeroU32;

use super::job::{JobId, Resources, WaitReason};

/// The most bytes of a snapshot in one reply. The request for them still fits the smallest datagram.
pub const CHUNK_BYTES_MAX: u16 = 920;

/// The most jobs in one snapshot: two users' full queues.
pub const SNAPSHOT_JOBS_MAX: usize = 2 * super::job::WAITING_JOBS_PER_USER_MAX;

/// Which jobs a client asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JobScope {
    /// All jobs, as the client's user may see them.
    All,
    /// The jobs of the client's user, and the age of that user's oldest login session.
    Own,
    /// No jobs, only the GPUs that the client's user has reserved or uses.
    OwnGpus,
    /// All jobs, as a stranger may see them.
    Public,
}

impl JobScope {
    /// All scopes. The position is the wire code.
    pub const ALL: [Self; 4] = [Self::All, Self::Own, Self::OwnGpus, Self::Public];
}

/// The user who requests a job list, and its scope.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Viewer {
    /// The user name, if the client has one.
    pub name: Option<String>,
    /// The jobs to list.
    pub scope: JobScope,
}

/// A message of the job list protocol.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum JobListMessage {
    /// Asks for a part of the receiver's snapshot.
    Request(ChunkRequest),
    /// The only reply to a request, and never longer than it.
    Reply(Chunk),
}

/// A request for a part of a snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChunkRequest {
    /// A random number that identifies the listing.
    pub query: u64,
    /// Present in the first request, for which the receiver takes the snapshot.
    pub viewer: Option<Viewer>,
    /// The position of the first byte.
    pub offset: u32,
    /// The most bytes to return, up to [`CHUNK_BYTES_MAX`]. The request is padded to this size.
    pub length: u16,
}

/// A part of an encoded [`HostJobs`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Chunk {
    /// The number from the request.
    pub query: u64,
    /// Distinguishes the snapshots that were taken for one query.
    pub serial: u32,
    /// The length of the whole snapshot.
    pub total: u32,
    /// The position of the first byte.
    pub offset: u32,
    /// The content.
    pub bytes: Vec<u8>,
}

/// A snapshot of the jobs that run or wait on one host, without what the viewer may not see.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HostJobs {
    /// What the host has in total.
    pub capacity: Resources,
    /// The slot mask of the GPUs that the viewer has reserved or uses.
    pub own_gpus: u32,
    /// The number of jobs beyond [`SNAPSHOT_JOBS_MAX`].
    pub omitted_jobs: u32,
    /// The users who have jobs here or had some recently.
    pub users: Vec<ListedUser>,
    /// The jobs, grouped by what they have in common. This keeps a long series of similar jobs small.
    pub groups: Vec<(JobGroupAttributes, Vec<ListedJob>)>,
    /// The age of the viewer's oldest login session, which may have ended and left a program running.
    pub session_age_seconds: Option<NonZeroU32>,
}

/// A user in a snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedUser {
    /// A hash of the query's number and the name, by which the asking daemon matches users across hosts.
    pub tag: u32,
    /// The name, unless it is hidden.
    pub name: Option<String>,
    /// Whether this is the viewer.
    pub is_viewer: bool,
    /// The user's current plus decayed past share of the host, in thousandths. Users with lower shares are served
    /// first.
    pub share_thousandths: u32,
}

/// What the jobs of a group have in common.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct JobGroupAttributes {
    /// An index into [`HostJobs::users`], or `None` if the user's name is unknown.
    pub user: Option<u32>,
    /// Whether they run on this host. Otherwise they were submitted here and wait.
    pub is_running: bool,
    /// The amounts per host.
    pub resources: Resources,
    /// The number of hosts.
    pub host_count: u16,
    /// The time limit.
    pub time_limit_seconds: Option<u32>,
    /// Why they wait.
    pub reason: Option<WaitReason>,
    /// Time since their GPUs were last seen in use.
    pub gpu_idle_seconds: Option<u32>,
    /// The leader or the waiting process. Only the viewer's own is listed.
    pub pid: Option<u32>,
}

/// What distinguishes a job within its group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedJob {
    /// The job.
    pub id: JobId,
    /// Time since it was submitted or, if it runs, since it started.
    pub age_seconds: u32,
    /// Empty if it has none or the label is hidden.
    pub label: String,
}
