//! Counts jobs that were just sent to a host, so that the next command does not take that host for idle. Clients report
//! these *placements* to their daemon, and ranking adds them to the load.
//!
//! After t seconds a job counts as e^(-t/60). This mirrors the rise of the kernel's 1-minute load average, so the load
//! plus this count stays constant while the job starts.
//!
//! Users can report jobs that they never start, so the effect of one user's placements on other users is capped.
//! docs/internals/threats.md lists the limits.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::facts::recent_load;
use crate::model::{HostView, NodeId, Timestamp};

/// The time constant of the kernel's 1-minute load average.
const DECAY_TIME_CONSTANT: Duration = Duration::from_secs(60);

/// How long a *parallel job* counts in full: a request with several jobs on one host, such as an MPI host file.
///
/// Such a job may run for seconds or never. This time lets it log in and start, and the host's run queue then shows it.
pub const PARALLEL_START_TIME: Duration = Duration::from_secs(12);

/// After `PARALLEL_START_TIME`, a parallel job counts as at most this many jobs on a host. The next job then prefers an
/// otherwise equal host, in case the parallel job starts late.
pub(super) const TRACE_JOB_COUNT: f64 = 0.1;

/// Cap on pending jobs per core as seen by the user who placed them, so that a mistake does not keep that user off a
/// host for long.
const OWN_JOBS_PER_CORE_MAX: f64 = 4.0;

/// Cap on pending jobs per core as seen by other users, both per user and in total. At the cap, a host ranks like a
/// fully loaded one and no worse.
const OTHER_USERS_JOBS_PER_CORE_MAX: f64 = 1.0;

/// Token bucket for the jobs of one user that count for others. The burst covers the logins of a busy quarter of an
/// hour.
const JOB_TOKEN_BUCKET_CAPACITY: f64 = 16.0;
const JOB_TOKEN_REFILL_PERIOD: Duration = Duration::from_secs(60);

/// A request for several jobs is *large* if it exceeds the token bucket. About this many per user and minute still
/// count in full. Further ones use up the limit too, so a continuing flood gets only the bucket.
const LARGE_JOBS_PER_MINUTE_MAX: f64 = 4.0;

/// Minimum time between two placement requests of one client.
const REQUEST_INTERVAL_MIN: Duration = Duration::from_secs(1);

/// Maximum clients per user whose last request is remembered, which is more than normally place jobs within a second.
/// Further clients of that user are refused until the second is over.
const CLIENTS_PER_USER_MAX: usize = 1_024;

/// Maximum users remembered. The least recently active is evicted, since one person can act as many users through
/// container sub-uids.
const TRACKED_USERS_MAX: usize = 256;

/// Maximum (user, host) pairs remembered, enough for two users to cover the largest table. Beyond this, the user with
/// the most entries is evicted.
const USER_HOST_PAIRS_MAX: usize = 32_768;

/// Values below half a hundredth are neither shown nor kept.
const NEGLIGIBLE_JOB_COUNT: f64 = 0.005;

/// The user that a client runs as.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct UserId(pub u32);

impl UserId {
    /// The placeholder for a user that the kernel does not identify.
    pub const UNKNOWN: Self = Self(u32::MAX);
}

/// A client, identified by its user and a per-process number such as its process id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClientProcess {
    /// The user that it runs as.
    pub user: UserId,
    /// Distinguishes that user's processes: a process id (below 2^32), 2^32 plus a TCP port, a number with the
    /// `UNIX_CONNECTION` bit, or 0 if nothing is known.
    pub process: u64,
}

impl ClientProcess {
    /// Marks a number that stands for a Unix connection. Process ids and the numbers of TCP clients are lower.
    const UNIX_CONNECTION: u64 = 1 << 33;

    /// A second identity with its own rate limit. The daemon records a host that it chose for the client under this
    /// identity, so that the client can still report another host at once.
    #[must_use]
    pub fn alias(self) -> Self {
        Self { process: !self.process, ..self }
    }

    /// A client on a Unix socket whose process the kernel does not report. `connection` distinguishes it from others.
    #[must_use]
    pub fn without_pid(user: UserId, connection: u64) -> Self {
        Self { user, process: Self::UNIX_CONNECTION | connection }
    }

    /// Whether the client uses a Unix socket, and is not known to run in another container.
    #[must_use]
    pub fn is_on_unix_socket(&self) -> bool {
        self.is_identified() || self.process >= Self::UNIX_CONNECTION
    }

    /// Whether the kernel identifies the process, which it does on a Unix socket but not over TCP.
    #[must_use]
    pub fn is_identified(&self) -> bool {
        (1..1 << 32).contains(&self.process)
    }
}

/// The client placed jobs less than a second ago, or too many clients of its user did.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("too many placement requests (the limit is one per second per client)")]
pub struct RateLimited;

/// Jobs placed on one host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PlacedJobs {
    /// The target host.
    pub id: NodeId,
    /// The number of jobs.
    pub count: u32,
    /// The host's core count. An unknown count is treated as one.
    pub cores: Option<u32>,
}

/// The part of one request that peers count.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AdvertisedJobs {
    /// The number of jobs on each host.
    pub jobs: Vec<(NodeId, u16)>,
    /// Whether they are the slots of a parallel job.
    pub is_parallel: bool,
}

/// A job count that decays as the jobs show in the load.
#[derive(Clone, Copy, Debug, Default)]
struct DecayingCount {
    amount: f64,
    updated_at: Timestamp,
    is_parallel: bool,
}

/// What is left of `jobs` after `elapsed`.
#[must_use]
pub fn decay(jobs: f64, elapsed: Duration) -> f64 {
    jobs * (-elapsed.div_duration_f64(DECAY_TIME_CONSTANT)).exp()
}

/// The placed work that the load average of `host` does not show yet: its pending load, or the excess of its run queue
/// over the load average if that is more. It is zero if nothing is pending.
#[must_use]
pub fn unseen_load_hundredths(host: &HostView) -> u32 {
    if host.pending_hundredths == 0 {
        return 0;
    }
    let running = recent_load::from_host(host).unwrap_or(0);
    running.saturating_sub(host.load1_hundredths.unwrap_or(0)).max(host.pending_hundredths)
}

impl DecayingCount {
    fn remaining(self, now: Timestamp) -> f64 {
        let age = now.since(self.updated_at);
        if self.is_parallel && age >= PARALLEL_START_TIME {
            return decay(self.amount.min(TRACE_JOB_COUNT), age);
        }
        decay(self.amount, age)
    }

    fn add(&mut self, now: Timestamp, jobs: f64, cap: f64) {
        *self = Self { amount: (self.remaining(now) + jobs).min(cap), updated_at: now, ..*self };
    }
}

/// One user's single or parallel jobs on one host.
#[derive(Clone, Copy, Debug)]
struct UserJobs {
    /// As seen by that user.
    count_seen_by_owner: DecayingCount,
    /// As seen by other users.
    count_seen_by_other_users: DecayingCount,
}

impl UserJobs {
    fn new(is_parallel: bool) -> Self {
        let none = DecayingCount { is_parallel, ..DecayingCount::default() };
        Self { count_seen_by_owner: none, count_seen_by_other_users: none }
    }
}

#[derive(Clone, Debug, Default)]
struct UserState {
    clients: BTreeMap<u64, Timestamp>,
    last_request_at: Timestamp,
    /// A token bucket: how many more jobs may count for other users, and when it was last updated.
    job_tokens: f64,
    refilled_at: Timestamp,
    large_jobs: DecayingCount,
}

impl UserState {
    fn new(now: Timestamp) -> Self {
        Self { job_tokens: JOB_TOKEN_BUCKET_CAPACITY, refilled_at: now, ..Self::default() }
    }

    /// Whether `placements`, which exceed the token bucket, still count in full for other users. They must be several
    /// jobs, plausible for their hosts' sizes, and the user must have made few large requests lately.
    fn admit_large_job(&mut self, now: Timestamp, placements: &[PlacedJobs]) -> bool {
        let is_parallel = placements.len() > 1 || placements.iter().any(|placed| placed.count > 1);
        let is_plausible = placements.iter().all(|placed| f64::from(placed.count) <= job_cap_for_owner(placed.cores));
        if !is_parallel || !is_plausible {
            return false;
        }

        // The count stops at twice the limit, so that a user recovers about a minute after a flood.
        self.large_jobs.add(now, 1.0, 2.0 * LARGE_JOBS_PER_MINUTE_MAX);
        self.large_jobs.remaining(now) <= LARGE_JOBS_PER_MINUTE_MAX
    }

    /// Takes a token for each of `jobs`, as far as they last. Returns the fraction of `jobs` that counts for other
    /// users.
    fn take_job_tokens(&mut self, now: Timestamp, jobs: f64) -> f64 {
        let refilled_tokens = now.since(self.refilled_at).as_secs_f64() / JOB_TOKEN_REFILL_PERIOD.as_secs_f64()
            * JOB_TOKEN_BUCKET_CAPACITY;
        self.job_tokens = (self.job_tokens + refilled_tokens).min(JOB_TOKEN_BUCKET_CAPACITY);
        self.refilled_at = now;
        let tokens_taken = jobs.min(self.job_tokens);
        self.job_tokens -= tokens_taken;
        if jobs > 0.0 { tokens_taken / jobs } else { 0.0 }
    }
}

/// The pending jobs of each host. Callers pass only hosts from the table, which bounds its size.
#[derive(Clone, Debug, Default)]
pub struct PendingJobs {
    /// By host, and then by user and whether the jobs are parallel.
    jobs: BTreeMap<NodeId, BTreeMap<(UserId, bool), UserJobs>>,
    users: BTreeMap<UserId, UserState>,
}

impl PendingJobs {
    /// Records the placements of `client`. Returns the part that may be advertised to peers.
    pub fn record_placements(
        &mut self,
        now: Timestamp,
        client: ClientProcess,
        placements: impl IntoIterator<Item = PlacedJobs>,
    ) -> Result<AdvertisedJobs, RateLimited> {
        let ClientProcess { user, process } = client;
        self.enforce_user_limit(user);
        let user_state = self.users.entry(user).or_insert_with(|| UserState::new(now));

        user_state.clients.retain(|_, last_request_at| now.since(*last_request_at) < REQUEST_INTERVAL_MIN);
        if user_state.clients.contains_key(&process) || user_state.clients.len() >= CLIENTS_PER_USER_MAX {
            return Err(RateLimited);
        }
        user_state.clients.insert(process, now);
        user_state.last_request_at = now;

        // Other users see at most one job per core. They see only the fraction of those jobs that this user's tokens
        // cover, unless `admit_large_job` makes an exception.
        let placements: Vec<PlacedJobs> = placements.into_iter().collect();
        let capped_count = |placed: &PlacedJobs| f64::from(placed.count).min(job_cap_for_other_users(placed.cores));
        let mut allowed_fraction = user_state.take_job_tokens(now, placements.iter().map(capped_count).sum());
        if allowed_fraction < 1.0 && user_state.admit_large_job(now, &placements) {
            allowed_fraction = 1.0;
        }

        self.prune_negligible_job_counts(now);
        let is_parallel = placements.iter().any(|placed| placed.count > 1);
        for placed in &placements {
            let jobs = self
                .jobs
                .entry(placed.id)
                .or_default()
                .entry((user, is_parallel))
                .or_insert(UserJobs::new(is_parallel));
            jobs.count_seen_by_owner.add(now, f64::from(placed.count), job_cap_for_owner(placed.cores));
            jobs.count_seen_by_other_users.add(
                now,
                capped_count(placed) * allowed_fraction,
                job_cap_for_other_users(placed.cores),
            );
        }
        self.enforce_entry_limit();

        let advertised_job_count =
            |placed: &PlacedJobs| (placed.id, (capped_count(placed) * allowed_fraction).round() as u16);
        let jobs = placements.iter().map(advertised_job_count).filter(|(_, jobs)| *jobs > 0).collect();
        Ok(AdvertisedJobs { jobs, is_parallel })
    }

    /// The pending load that `user` sees on host `id`, in hundredths of a job. `remote_jobs` is the load that other
    /// daemons report having placed there.
    #[must_use]
    pub fn pending_load_hundredths(
        &self,
        now: Timestamp,
        user: UserId,
        id: NodeId,
        cores: Option<u32>,
        remote_jobs: f64,
    ) -> u32 {
        let mut own_jobs = 0.0;
        let mut others = remote_jobs;
        for ((owner, _), jobs) in self.jobs.get(&id).into_iter().flatten() {
            if *owner == user {
                own_jobs += jobs.count_seen_by_owner.remaining(now);
            } else {
                others += jobs.count_seen_by_other_users.remaining(now);
            }
        }

        // At most 5 x 2^32 jobs; the cast saturates.
        ((own_jobs.min(job_cap_for_owner(cores)) + others.min(job_cap_for_other_users(cores))) * 100.0).round() as u32
    }

    /// Whether no job is pending, in which case all users see the same table.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.jobs.is_empty()
    }

    fn prune_negligible_job_counts(&mut self, now: Timestamp) {
        self.jobs.retain(|_, users| {
            users.retain(|_, jobs| jobs.count_seen_by_owner.remaining(now) >= NEGLIGIBLE_JOB_COUNT);
            !users.is_empty()
        });
    }

    /// Evicts the least recently active user if `user` is new and there is no room.
    fn enforce_user_limit(&mut self, user: UserId) {
        if self.users.len() < TRACKED_USERS_MAX || self.users.contains_key(&user) {
            return;
        }
        if let Some(oldest) =
            self.users.iter().min_by_key(|(_, user_state)| user_state.last_request_at).map(|(user, _)| *user)
        {
            self.users.remove(&oldest);
        }
    }

    /// Enforces the limit on entries by evicting the user that has the most.
    fn enforce_entry_limit(&mut self) {
        while self.jobs.values().map(BTreeMap::len).sum::<usize>() > USER_HOST_PAIRS_MAX {
            let mut entries: BTreeMap<UserId, usize> = BTreeMap::new();
            for (user, _) in self.jobs.values().flat_map(BTreeMap::keys) {
                *entries.entry(*user).or_default() += 1;
            }

            let Some((largest_user, _)) = entries.into_iter().max_by_key(|(_, count)| *count) else { return };
            self.jobs.retain(|_, users| {
                users.retain(|(user, _), _| *user != largest_user);
                !users.is_empty()
            });
        }
    }
}

fn job_cap_for_owner(cores: Option<u32>) -> f64 {
    OWN_JOBS_PER_CORE_MAX * f64::from(cores.unwrap_or(1))
}

fn job_cap_for_other_users(cores: Option<u32>) -> f64 {
    OTHER_USERS_JOBS_PER_CORE_MAX * f64::from(cores.unwrap_or(1))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const START: Timestamp = Timestamp::ZERO;
    const ADA: UserId = UserId(1_000);
    const BOB: UserId = UserId(1_001);
    const CLIENT: ClientProcess = ClientProcess { user: ADA, process: 1 };

    fn host(number: u16) -> NodeId {
        NodeId::derive([127, 0, 0, 1].into(), number, 0)
    }

    fn placed(count: u32, cores: u32) -> [PlacedJobs; 1] {
        [PlacedJobs { id: host(1), count, cores: Some(cores) }]
    }

    fn at_second(number: u64) -> Timestamp {
        START.after(Duration::from_secs(number))
    }

    /// The pending load that `user` sees on the first host, given its core count.
    #[track_caller]
    fn assert_pending_load(pending: &PendingJobs, now: Timestamp, user: UserId, cores: u32, hundredths: u32) {
        assert_eq!(
            pending.pending_load_hundredths(now, user, host(1), Some(cores), 0.0),
            hundredths,
            "by {user:?} at {now:?}"
        );
    }

    #[test]
    fn pending_job_load_decays_like_kernel_load_average() {
        let mut pending = PendingJobs::default();
        for process in 0..2 {
            pending.record_placements(START, ClientProcess { process, ..CLIENT }, placed(1, 4)).unwrap();
        }
        // 2 e^0 = 2; 2 e^-1 = 0.7358; 2 e^-2 = 0.2707; 2 e^-10 = 0.00009
        for (elapsed_seconds, hundredths) in [(0, 200), (60, 74), (120, 27), (600, 0)] {
            assert_pending_load(&pending, at_second(elapsed_seconds), ADA, 4, hundredths);
            assert_pending_load(&pending, at_second(elapsed_seconds), BOB, 4, hundredths);
        }
        assert_eq!(pending.pending_load_hundredths(START, ADA, host(2), Some(4), 0.0), 0);
    }

    #[test]
    fn slots_expire_but_logins_stay() {
        let mut pending = PendingJobs::default();
        pending.record_placements(START, CLIENT, placed(4, 8)).unwrap();
        pending.record_placements(START, ClientProcess { process: 2, ..CLIENT }, placed(1, 8)).unwrap();
        // 5 e^(-11/60) = 4.16; 1.1 e^(-12/60) = 0.90
        for user in [ADA, BOB] {
            assert_pending_load(&pending, at_second(11), user, 8, 416);
            assert_pending_load(&pending, at_second(12), user, 8, 90);
        }
    }

    #[test]
    fn pending_load_sums_placements_made_at_different_times() {
        let mut pending = PendingJobs::default();
        pending.record_placements(START, CLIENT, placed(1, 4)).unwrap();
        pending.record_placements(at_second(60), CLIENT, placed(1, 4)).unwrap();
        // e^-1 + 1 = 1.3679; a minute later e^-2 + e^-1 = 0.5032
        assert_pending_load(&pending, at_second(60), ADA, 4, 137);
        assert_pending_load(&pending, at_second(120), BOB, 4, 50);
    }

    #[test]
    fn pending_load_cap_is_higher_for_own_jobs() {
        let mut pending = PendingJobs::default();
        pending.record_placements(START, CLIENT, placed(u32::MAX, 2)).unwrap();
        assert_pending_load(&pending, START, ADA, 2, 800);
        assert_pending_load(&pending, START, BOB, 2, 200);
        pending.record_placements(START, ClientProcess { process: 2, ..CLIENT }, placed(1, 2)).unwrap();
        assert_pending_load(&pending, START, ADA, 2, 800);
        assert_pending_load(&pending, START, BOB, 2, 200);
    }

    #[test]
    fn other_users_pending_load_is_capped_per_core() {
        let mut pending = PendingJobs::default();
        for number in 0..50 {
            pending
                .record_placements(START, ClientProcess { user: UserId(2_000 + number), process: 1 }, placed(1, 8))
                .unwrap();
        }
        assert_pending_load(&pending, START, ADA, 8, 800);
        pending.record_placements(START, CLIENT, placed(3, 8)).unwrap();
        assert_pending_load(&pending, START, ADA, 8, 1_100);
    }

    #[test]
    fn pending_load_visible_to_other_users_is_rate_limited() {
        let mut pending = PendingJobs::default();
        let total_pending = |pending: &PendingJobs, now| -> u32 {
            (0..40).map(|number| pending.pending_load_hundredths(now, BOB, host(number), Some(64), 0.0)).sum()
        };
        let jobs_on_every_host =
            || (0..40).map(|number| PlacedJobs { id: host(number), count: u32::MAX, cores: Some(64) });
        pending.record_placements(START, CLIENT, jobs_on_every_host()).unwrap();
        assert_eq!(total_pending(&pending, START), 1_600);
        // With repeated placements, the bucket allows sixteen jobs a minute while the earlier ones decay.
        for second in 1..600 {
            pending.record_placements(at_second(second), CLIENT, jobs_on_every_host()).unwrap();
            assert!(
                total_pending(&pending, at_second(second)) <= 1_650,
                "after {second} s: {}",
                total_pending(&pending, at_second(second))
            );
        }
    }

    #[test]
    fn advertised_jobs_are_limited() {
        let advertised_in_flood = |placements: [PlacedJobs; 1]| {
            let mut pending = PendingJobs::default();
            let requests = (0..30)
                .map(|process| pending.record_placements(START, ClientProcess { process, ..CLIENT }, placements));
            requests.flat_map(|advertised| advertised.unwrap().jobs).map(|(_, count)| count).collect::<Vec<_>>()
        };
        assert_eq!(advertised_in_flood(placed(1, 64)), [1; 16]);
        assert_eq!(advertised_in_flood(placed(64, 64)), [64; 4]);
        assert_eq!(advertised_in_flood(placed(128, 64)), [64; 4]);
    }

    #[test]
    fn rate_limit_applies_per_client() {
        let mut pending = PendingJobs::default();
        pending.record_placements(START, CLIENT, placed(1, 8)).unwrap();
        let soon = START.after(Duration::from_millis(999));
        assert_eq!(pending.record_placements(soon, CLIENT, placed(1, 8)), Err(RateLimited));
        pending.record_placements(soon, ClientProcess { process: 2, ..CLIENT }, placed(1, 8)).unwrap();
        pending.record_placements(at_second(1), CLIENT, placed(1, 8)).unwrap();
    }

    #[test]
    fn client_flood_does_not_block_other_users() {
        let mut pending = PendingJobs::default();
        let accepted = (0..5_000)
            .filter(|process| {
                pending.record_placements(START, ClientProcess { user: BOB, process: *process }, placed(1, 8)).is_ok()
            })
            .count();
        assert_eq!(accepted, CLIENTS_PER_USER_MAX);
        pending.record_placements(START, CLIENT, placed(1, 8)).unwrap();
    }

    #[test]
    fn tracked_users_and_user_host_pairs_stay_bounded() {
        let mut pending = PendingJobs::default();
        for number in 0..10_000 {
            let user = UserId(number % 1_000);
            let _ = pending.record_placements(START, ClientProcess { user, process: u64::from(number) }, placed(1, 8));
        }
        assert_eq!(pending.users.len(), TRACKED_USERS_MAX);
        let many_hosts = || (0..20_000).map(|number| PlacedJobs { id: host(number), count: 1, cores: None });
        for user in [BOB, UserId(7), UserId(8)] {
            pending.record_placements(at_second(1), ClientProcess { user, process: 1 }, many_hosts()).unwrap();
            assert!(pending.jobs.values().map(BTreeMap::len).sum::<usize>() <= USER_HOST_PAIRS_MAX);
        }
        pending.record_placements(at_second(3600), CLIENT, placed(1, 1)).unwrap();
        assert_eq!(pending.jobs.len(), 1);
    }

    proptest! {
        #[test]
        fn pending_load_falls_as_measured_load_rises(elapsed_seconds in 0u64..600) {
            let mut pending = PendingJobs::default();
            pending.record_placements(START, CLIENT, placed(1, 1)).unwrap();
            let load = 1.0 - (-(elapsed_seconds as f64) / 60.0).exp(); // The kernel's average of one job that began at 0.
            let total = load * 100.0 + f64::from(pending.pending_load_hundredths(at_second(elapsed_seconds), BOB, host(1), Some(1), 0.0));
            prop_assert!((total - 100.0).abs() <= 0.51, "{total}");
        }

        #[test]
        fn other_users_pending_load_never_exceeds_core_count(
            requests in proptest::collection::vec((0u32..6, 0u16..4, any::<u32>(), 0u64..100), 0..60),
            cores in 1u32..65,
            remote_jobs in prop_oneof![Just(0.0), 0.0..1e6],
        ) {
            let mut pending = PendingJobs::default();
            let mut now = START;
            for (index, (user, target, count, pause)) in requests.into_iter().enumerate() {
                now = now.after(Duration::from_millis(pause * 50));
                let client = ClientProcess { user: UserId(user), process: index as u64 };
                let _ = pending.record_placements(now, client, [PlacedJobs { id: host(target), count, cores: Some(cores) }]);
                for number in 0..4 {
                    prop_assert!(pending.pending_load_hundredths(now, ADA, host(number), Some(cores), remote_jobs) <= cores * 100);
                }
            }
        }
    }
}
