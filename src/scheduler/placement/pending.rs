//! Tracks jobs that were sent to a host but do not show in its load yet.
//!
//! After t seconds a placement counts as e^(-t/60). This mirrors the rise of the kernel's 1-minute load average, so
//! load + pending stays constant while the job starts.
//!
//! Users can report jobs that they never start, so the effect of one user's placements on other users is capped.
//! docs/security.md lists the limits.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::model::{NodeId, Timestamp};

/// The decay of a job per hundredth of a second: e^(-0.01 s / 60 s), using the time constant of the kernel's 1-minute
/// load average. Integer powers avoid linking libm, which would add a sixteenth to the daemon's resident memory.
const LEFT_AFTER_A_HUNDREDTH: f64 = 0.999_833_347_221_450_7;

/// Cap on pending jobs per core as seen by the user who placed them, so that a mistake does not keep that user off a
/// host for long.
const OWN_JOBS_PER_CORE_MAX: f64 = 4.0;

/// Cap on pending jobs per core as seen by other users, both per user and in total. At the cap, a host ranks like a
/// fully loaded one and no worse.
const OTHERS_JOBS_PER_CORE_MAX: f64 = 1.0;

/// Token bucket for the jobs of one user that count for others. The burst covers the logins of a busy quarter of an
/// hour. A larger MPI job shows in the load instead.
const TOLD_JOBS_MAX: f64 = 16.0;
const TOLD_TIME: Duration = Duration::from_secs(60);

/// Minimum time between two placement requests of one client.
const PAUSE: Duration = Duration::from_secs(1);

/// Maximum clients per user whose last request is remembered, which is more than normally place jobs within a second.
/// Further clients of that user are refused until the second is over.
const CLIENTS_PER_USER_MAX: usize = 1_024;

/// Maximum users remembered. The least recently active is evicted, since one person can act as many users through
/// container sub-uids.
const USERS_MAX: usize = 256;

/// Maximum (user, host) pairs remembered, enough for two users to cover the largest table. Beyond this, the user with
/// the most entries is evicted.
const ENTRIES_MAX: usize = 32_768;

/// Values below half a hundredth are neither shown nor kept.
const FORGOTTEN_BELOW: f64 = 0.005;

/// The user that a client runs as.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct User(pub u32);

impl User {
    /// The placeholder for a user that the kernel does not identify.
    pub const UNKNOWN: Self = Self(u32::MAX);
}

/// A client, identified by its user and a per-process number such as its process id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClientProcess {
    /// The user that it runs as.
    pub user: User,
    /// Distinguishes that user's processes.
    pub process: u64,
}

impl ClientProcess {
    /// Whether the kernel identifies the process, which it does on a Unix socket but not over TCP.
    #[must_use]
    pub fn is_seen(&self) -> bool {
        (1..1 << 32).contains(&self.process)
    }
}

/// The client placed jobs less than a second ago, or too many clients of its user did.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("too many placement requests (the limit is one per second per client)")]
pub struct TooOften;

/// Jobs placed on one host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Placed {
    /// The target host.
    pub id: NodeId,
    /// The number of jobs.
    pub count: u32,
    /// The host's core count. An unknown count is treated as one.
    pub cores: Option<u32>,
}

/// A job count that decays as the jobs show in the load.
#[derive(Clone, Copy, Debug, Default)]
struct Fading {
    amount: f64,
    at: Timestamp,
}

/// Applies the decay for the elapsed time.
#[must_use]
pub fn fading(jobs: f64, span: Duration) -> f64 {
    let hundredths = i32::try_from(span.as_millis() / 10).unwrap_or(i32::MAX);
    jobs * LEFT_AFTER_A_HUNDREDTH.powi(hundredths)
}

impl Fading {
    fn left(self, now: Timestamp) -> f64 {
        fading(self.amount, now.since(self.at))
    }

    fn add(&mut self, now: Timestamp, jobs: f64, most: f64) {
        *self = Self { amount: (self.left(now) + jobs).min(most), at: now };
    }
}

/// One user's jobs on one host.
#[derive(Clone, Copy, Debug, Default)]
struct Jobs {
    /// As seen by that user.
    own: Fading,
    /// As seen by other users.
    told: Fading,
}

/// One user.
#[derive(Clone, Debug, Default)]
struct Placer {
    clients: BTreeMap<u64, Timestamp>,
    last: Timestamp,
    /// A token bucket: how many more jobs may count for other users, and when it was last updated.
    budget: f64,
    filled: Timestamp,
}

impl Placer {
    fn new(now: Timestamp) -> Self {
        Self { budget: TOLD_JOBS_MAX, filled: now, ..Self::default() }
    }

    /// The part of `jobs` that counts for other users.
    fn spend(&mut self, now: Timestamp, jobs: f64) -> f64 {
        let refilled = now.since(self.filled).as_secs_f64() / TOLD_TIME.as_secs_f64() * TOLD_JOBS_MAX;
        self.budget = (self.budget + refilled).min(TOLD_JOBS_MAX);
        self.filled = now;
        let spent = jobs.min(self.budget);
        self.budget -= spent;
        if jobs > 0.0 { spent / jobs } else { 0.0 }
    }
}

/// The pending jobs of each host. Callers pass only hosts from the table, which bounds its size.
#[derive(Clone, Debug, Default)]
pub struct Pending {
    jobs: BTreeMap<NodeId, BTreeMap<User, Jobs>>,
    users: BTreeMap<User, Placer>,
}

impl Pending {
    /// Records the placements of `client`. Returns the part that may be advertised to peers.
    pub fn place(
        &mut self,
        now: Timestamp,
        client: ClientProcess,
        placements: impl IntoIterator<Item = Placed>,
    ) -> Result<Vec<(NodeId, u8)>, TooOften> {
        let ClientProcess { user, process } = client;
        self.make_room_for(user);
        let placer = self.users.entry(user).or_insert_with(|| Placer::new(now));
        placer.clients.retain(|_, last| now.since(*last) < PAUSE);
        if placer.clients.contains_key(&process) || placer.clients.len() >= CLIENTS_PER_USER_MAX {
            return Err(TooOften);
        }
        placer.clients.insert(process, now);
        placer.last = now;
        // Other users never see more than one job per core.
        let placements: Vec<Placed> = placements.into_iter().collect();
        let counting = |placed: &Placed| f64::from(placed.count).min(others_max(placed.cores));
        let share = placer.spend(now, placements.iter().map(counting).sum());
        self.forget_the_faded(now);
        for placed in &placements {
            let jobs = self.jobs.entry(placed.id).or_default().entry(user).or_default();
            let own_max = OWN_JOBS_PER_CORE_MAX * f64::from(placed.cores.unwrap_or(1));
            jobs.own.add(now, f64::from(placed.count), own_max);
            jobs.told.add(now, counting(placed) * share, others_max(placed.cores));
        }
        self.forget_the_most();
        let told = |placed: &Placed| (placed.id, (counting(placed) * share).round() as u8);
        Ok(placements.iter().map(told).filter(|(_, jobs)| *jobs > 0).collect())
    }

    /// The pending load that `user` sees on host `id`, in hundredths of a job. `elsewhere` is the load that other
    /// daemons report having placed there.
    #[must_use]
    pub fn hundredths(&self, now: Timestamp, user: User, id: NodeId, cores: Option<u32>, elsewhere: f64) -> u32 {
        let jobs = self.jobs.get(&id);
        let own = jobs.and_then(|jobs| jobs.get(&user)).map_or(0.0, |jobs| jobs.own.left(now));
        let here = jobs.into_iter().flatten().filter(|(other, _)| **other != user);
        let others: f64 = here.map(|(_, jobs)| jobs.told.left(now)).sum::<f64>() + elsewhere;
        // At most 5 x 2^32 jobs; the cast saturates.
        ((own + others.min(others_max(cores))) * 100.0).round() as u32
    }

    /// Whether no job is pending, in which case all users see the same table.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.jobs.is_empty()
    }

    fn forget_the_faded(&mut self, now: Timestamp) {
        self.jobs.retain(|_, users| {
            users.retain(|_, jobs| jobs.own.left(now) >= FORGOTTEN_BELOW);
            !users.is_empty()
        });
    }

    /// Enforces the limit on users.
    fn make_room_for(&mut self, user: User) {
        if self.users.len() < USERS_MAX || self.users.contains_key(&user) {
            return;
        }
        if let Some(oldest) = self.users.iter().min_by_key(|(_, placer)| placer.last).map(|(user, _)| *user) {
            self.users.remove(&oldest);
        }
    }

    /// Enforces the limit on entries by evicting the user that has the most.
    fn forget_the_most(&mut self) {
        while self.jobs.values().map(BTreeMap::len).sum::<usize>() > ENTRIES_MAX {
            let mut entries: BTreeMap<User, usize> = BTreeMap::new();
            for user in self.jobs.values().flat_map(BTreeMap::keys) {
                *entries.entry(*user).or_default() += 1;
            }
            let Some((most, _)) = entries.into_iter().max_by_key(|(_, count)| *count) else { return };
            self.jobs.retain(|_, users| {
                users.remove(&most);
                !users.is_empty()
            });
        }
    }
}

fn others_max(cores: Option<u32>) -> f64 {
    OTHERS_JOBS_PER_CORE_MAX * f64::from(cores.unwrap_or(1))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const START: Timestamp = Timestamp::ZERO;
    const ADA: User = User(1_000);
    const BOB: User = User(1_001);
    const CLIENT: ClientProcess = ClientProcess { user: ADA, process: 1 };

    fn host(number: u16) -> NodeId {
        NodeId::derive([127, 0, 0, 1].into(), number, 0)
    }

    fn placed(count: u32, cores: u32) -> [Placed; 1] {
        [Placed { id: host(1), count, cores: Some(cores) }]
    }

    fn seconds(number: u64) -> Timestamp {
        START.after(Duration::from_secs(number))
    }

    /// The pending load that `user` sees on the first host, given its core count.
    #[track_caller]
    fn check_seen(pending: &Pending, now: Timestamp, user: User, cores: u32, hundredths: u32) {
        assert_eq!(pending.hundredths(now, user, host(1), Some(cores), 0.0), hundredths, "by {user:?} at {now:?}");
    }

    #[test]
    fn a_placement_fades_as_the_kernels_load_average_rises() {
        let mut pending = Pending::default();
        pending.place(START, CLIENT, placed(2, 4)).unwrap();
        // 2 e^0 = 2; 2 e^-1 = 0.7358; 2 e^-2 = 0.2707; 2 e^-10 = 0.00009
        for (after, hundredths) in [(0, 200), (60, 74), (120, 27), (600, 0)] {
            check_seen(&pending, seconds(after), ADA, 4, hundredths);
            check_seen(&pending, seconds(after), BOB, 4, hundredths);
        }
        assert_eq!(pending.hundredths(START, ADA, host(2), Some(4), 0.0), 0);
    }

    #[test]
    fn placements_of_different_times_add_up() {
        let mut pending = Pending::default();
        pending.place(START, CLIENT, placed(1, 4)).unwrap();
        pending.place(seconds(60), CLIENT, placed(1, 4)).unwrap();
        // e^-1 + 1 = 1.3679; a minute later e^-2 + e^-1 = 0.5032
        check_seen(&pending, seconds(60), ADA, 4, 137);
        check_seen(&pending, seconds(120), BOB, 4, 50);
    }

    #[test]
    fn a_users_own_count_in_full_up_to_four_jobs_per_core_and_for_others_up_to_one() {
        let mut pending = Pending::default();
        pending.place(START, CLIENT, placed(u32::MAX, 2)).unwrap();
        check_seen(&pending, START, ADA, 2, 800);
        check_seen(&pending, START, BOB, 2, 200);
        pending.place(START, ClientProcess { process: 2, ..CLIENT }, placed(1, 2)).unwrap();
        check_seen(&pending, START, ADA, 2, 800);
        check_seen(&pending, START, BOB, 2, 200);
    }

    #[test]
    fn those_of_all_others_together_count_up_to_one_job_per_core_beside_ones_own() {
        let mut pending = Pending::default();
        for number in 0..50 {
            pending.place(START, ClientProcess { user: User(2_000 + number), process: 1 }, placed(1, 8)).unwrap();
        }
        check_seen(&pending, START, ADA, 8, 800);
        pending.place(START, CLIENT, placed(3, 8)).unwrap();
        check_seen(&pending, START, ADA, 8, 1_100);
    }

    #[test]
    fn of_one_users_jobs_sixteen_a_minute_count_for_others_wherever_they_are_said_to_go() {
        let mut pending = Pending::default();
        let seen = |pending: &Pending, now| -> u32 {
            (0..40).map(|number| pending.hundredths(now, BOB, host(number), Some(64), 0.0)).sum()
        };
        let everywhere = || (0..40).map(|number| Placed { id: host(number), count: u32::MAX, cores: Some(64) });
        pending.place(START, CLIENT, everywhere()).unwrap();
        assert_eq!(seen(&pending, START), 1_600);
        // With repeated placements, the bucket allows sixteen jobs a minute while the earlier ones decay.
        for second in 1..600 {
            pending.place(seconds(second), CLIENT, everywhere()).unwrap();
            assert!(seen(&pending, seconds(second)) <= 1_650, "after {second} s: {}", seen(&pending, seconds(second)));
        }
    }

    #[test]
    fn a_client_places_once_a_second_and_others_are_not_held_up_by_it() {
        let mut pending = Pending::default();
        pending.place(START, CLIENT, placed(1, 8)).unwrap();
        let soon = START.after(Duration::from_millis(999));
        assert_eq!(pending.place(soon, CLIENT, placed(1, 8)), Err(TooOften));
        pending.place(soon, ClientProcess { process: 2, ..CLIENT }, placed(1, 8)).unwrap();
        pending.place(seconds(1), CLIENT, placed(1, 8)).unwrap();
    }

    #[test]
    fn whoever_places_with_thousands_of_processes_uses_up_nobody_elses_turn() {
        let mut pending = Pending::default();
        let accepted = (0..5_000)
            .filter(|process| {
                pending.place(START, ClientProcess { user: BOB, process: *process }, placed(1, 8)).is_ok()
            })
            .count();
        assert_eq!(accepted, CLIENTS_PER_USER_MAX);
        pending.place(START, CLIENT, placed(1, 8)).unwrap();
    }

    #[test]
    fn memory_stays_bounded_whatever_users_and_clients_do() {
        let mut pending = Pending::default();
        for number in 0..10_000 {
            let user = User(number % 1_000);
            let _ = pending.place(START, ClientProcess { user, process: u64::from(number) }, placed(1, 8));
        }
        assert_eq!(pending.users.len(), USERS_MAX);
        let all = || (0..20_000).map(|number| Placed { id: host(number), count: 1, cores: None });
        for user in [BOB, User(7), User(8)] {
            pending.place(seconds(1), ClientProcess { user, process: 1 }, all()).unwrap();
            assert!(pending.jobs.values().map(BTreeMap::len).sum::<usize>() <= ENTRIES_MAX);
        }
        pending.place(seconds(3600), CLIENT, placed(1, 1)).unwrap();
        assert_eq!(pending.jobs.len(), 1);
    }

    proptest! {
        #[test]
        fn load_and_pending_stay_level_while_a_job_starts_to_show(after in 0u64..600) {
            let mut pending = Pending::default();
            pending.place(START, CLIENT, placed(1, 1)).unwrap();
            let shown = 1.0 - (-(after as f64) / 60.0).exp(); // The kernel's average of one job that began at 0.
            let both = shown * 100.0 + f64::from(pending.hundredths(seconds(after), BOB, host(1), Some(1), 0.0));
            prop_assert!((both - 100.0).abs() <= 0.51, "{both}");
        }

        #[test]
        fn no_user_sees_more_of_others_than_one_job_per_core(
            said in proptest::collection::vec((0u32..6, 0u16..4, any::<u32>(), 0u64..100), 0..60),
            cores in 1u32..65,
        ) {
            let mut pending = Pending::default();
            let mut now = START;
            for (turn, (user, to, count, pause)) in said.into_iter().enumerate() {
                now = now.after(Duration::from_millis(pause * 50));
                let client = ClientProcess { user: User(user), process: turn as u64 };
                let _ = pending.place(now, client, [Placed { id: host(to), count, cores: Some(cores) }]);
                for number in 0..4 {
                    prop_assert!(pending.hundredths(now, ADA, host(number), Some(cores), 0.0) <= cores * 100);
                }
            }
        }
    }
}
