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

/// What is left of a job after a hundredth of a second: e^(-0.01 s / 60 s), with the time constant of the kernel's
/// 1-minute load average. Whole powers of it need no mathematical library, which would be a sixteenth of a
/// daemon's resident memory.
const LEFT_AFTER_A_HUNDREDTH: f64 = 0.999_833_347_221_450_7;

/// For the user who placed them a host's pending jobs never exceed this many per core: what one says by mistake must
/// not keep oneself away from a host for long.
const OWN_JOBS_PER_CORE_MAX: f64 = 4.0;

/// For all others, one user's never exceed this many per core, nor do those of all users together: a host with
/// as many jobs as cores is as unattractive as one that is busy, and no more.
const OTHERS_JOBS_PER_CORE_MAX: f64 = 1.0;

/// Jobs of one user that count for others, at most, in this time: the logins of a busy quarter of an hour at once. An
/// MPI job that is larger shows in the load.
const TOLD_JOBS_MAX: f64 = 16.0;
const TOLD_TIME: Duration = Duration::from_secs(60);

/// One placement request in this time per client.
const PAUSE: Duration = Duration::from_secs(1);

/// Clients of one user whose last request is remembered, at most; more than a user has processes that place within a
/// second. Beyond it newcomers of that user are refused until the second is over.
const CLIENTS_PER_USER_MAX: usize = 1_024;

/// Users that are remembered, at most: who may act as many users (sub-uids of containers) makes room among those that
/// placed least recently.
const USERS_MAX: usize = 256;

/// Pairs of user and host that are remembered, at most: two users who fill the largest table. Beyond it, who has most is
/// forgotten.
const ENTRIES_MAX: usize = 32_768;

/// Below half a hundredth nothing is shown, and nothing kept.
const FORGOTTEN_BELOW: f64 = 0.005;

/// As whom a client runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct User(pub u32);

impl User {
    /// One whom the kernel does not tell: as `nobody` is told to those who may not know a user.
    pub const UNKNOWN: Self = Self(u32::MAX);
}

/// Who asks: its user, and one number per process of it, such as its process id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClientProcess {
    /// As whom it runs.
    pub user: User,
    /// Which of that user's processes it is.
    pub process: u64,
}

impl ClientProcess {
    /// Whether the kernel says which process it is: over the socket it does, over TCP not.
    #[must_use]
    pub fn is_seen(&self) -> bool {
        (1..1 << 32).contains(&self.process)
    }
}

/// The same client placed less than a second ago, or too many of the same user do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("too many placement requests (the limit is one per second per client)")]
pub struct TooOften;

/// So many jobs for one host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Placed {
    /// Where they go.
    pub id: NodeId,
    /// How many.
    pub count: u32,
    /// Of that host. Unknown counts as one.
    pub cores: Option<u32>,
}

/// Jobs that become fewer as they show in the load.
#[derive(Clone, Copy, Debug, Default)]
struct Fading {
    amount: f64,
    at: Timestamp,
}

/// What is left of so many jobs after that time.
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
    /// As the user itself sees them.
    own: Fading,
    /// As others do.
    told: Fading,
}

/// One user.
#[derive(Clone, Debug, Default)]
struct Placer {
    clients: BTreeMap<u64, Timestamp>,
    last: Timestamp,
    /// Jobs that count for others still, and since when that is so: a token bucket.
    budget: f64,
    filled: Timestamp,
}

impl Placer {
    fn new(now: Timestamp) -> Self {
        Self { budget: TOLD_JOBS_MAX, filled: now, ..Self::default() }
    }

    /// Of `jobs`, the share that counts for others.
    fn spend(&mut self, now: Timestamp, jobs: f64) -> f64 {
        let refilled = now.since(self.filled).as_secs_f64() / TOLD_TIME.as_secs_f64() * TOLD_JOBS_MAX;
        self.budget = (self.budget + refilled).min(TOLD_JOBS_MAX);
        self.filled = now;
        let spent = jobs.min(self.budget);
        self.budget -= spent;
        if jobs > 0.0 { spent / jobs } else { 0.0 }
    }
}

/// What is pending on each host. Give it only hosts of the table, and it stays as small as that.
#[derive(Clone, Debug, Default)]
pub struct Pending {
    jobs: BTreeMap<NodeId, BTreeMap<User, Jobs>>,
    users: BTreeMap<User, Placer>,
}

impl Pending {
    /// `client` sends jobs to hosts. What others may be told of it.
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
        // More than one per core would not count for others in any case.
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

    /// What is pending on `id`, a host with so many cores, for a choice of `user`, in hundredths of a job. `elsewhere`: what clients of other
    /// daemons are said to have sent there.
    #[must_use]
    pub fn hundredths(&self, now: Timestamp, user: User, id: NodeId, cores: Option<u32>, elsewhere: f64) -> u32 {
        let jobs = self.jobs.get(&id);
        let own = jobs.and_then(|jobs| jobs.get(&user)).map_or(0.0, |jobs| jobs.own.left(now));
        let here = jobs.into_iter().flatten().filter(|(other, _)| **other != user);
        let others: f64 = here.map(|(_, jobs)| jobs.told.left(now)).sum::<f64>() + elsewhere;
        // At most 5 x 2^32 jobs; the cast saturates.
        ((own + others.min(others_max(cores))) * 100.0).round() as u32
    }

    /// Whether nobody is on the way anywhere: then it is the same for all users.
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

    /// Keeps the number of users within its bound.
    fn make_room_for(&mut self, user: User) {
        if self.users.len() < USERS_MAX || self.users.contains_key(&user) {
            return;
        }
        if let Some(oldest) = self.users.iter().min_by_key(|(_, placer)| placer.last).map(|(user, _)| *user) {
            self.users.remove(&oldest);
        }
    }

    /// Keeps the number of entries within its bound, at the cost of who has most of them.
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

    /// What `user` sees on the first host, which has so many cores.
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
        // Again and again: the bucket gives sixteen a minute, and what was given fades meanwhile.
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
