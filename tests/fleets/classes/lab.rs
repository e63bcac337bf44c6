//! Hosts in virtual time. Facts, pending work and ranking are real; the kernel's averages and gossip's delays are modelled.

use std::collections::VecDeque;
use std::time::Duration;

use peermon::facts::{HostFacts, HostFlags, Processor, UserPresence, physical_cores, recent_load};
use peermon::model::{HostView, PlacementCandidate, Timestamp};
use peermon::scheduler::placement::advertised::{PeerPlacements, RecentPlacements, remote_pending_jobs};
use peermon::scheduler::placement::pending::{AdvertisedJobs, ClientProcess, PendingJobs, PlacedJobs, UserId};
use peermon::scheduler::placement::{Policy, Ranking, SelectionCriteria, burst, rank};
use rand::{Rng, RngExt, SeedableRng};
use rand_pcg::Pcg64;

use super::machines::{Machine, TASK_MIB};
use crate::rows;

/// The default interval, and the daemon's rate of sampling and limit on early reports.
const REPORT_SECONDS: f64 = 20.0;
const SAMPLE_SECONDS: u32 = 2;
const RUN_QUEUE_SAMPLES: usize = 6;
const PEAK_SAMPLES: usize = 3;
const EARLY_REPORTS_MAX: f64 = 3.0;

/// The seconds until peers have a report. The tests in `ages` and `placement` measure them with real gossip.
const ROUTINE_DELAY: f64 = 3.0;
const EARLY_DELAY: f64 = 0.25;

/// How often the kernel updates its load average, and the daemon reads the sessions.
const LOAD_AVERAGE_SECONDS: u32 = 5;

/// The share of the time in which a student's editor runs.
const EDITING_LOAD: f64 = 0.05;

/// Where the users run their commands. A daemon knows its own placements at once, and those of peers a little later.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    OneHost,
    ManyHosts,
}

impl Origin {
    pub const ALL: [Self; 2] = [Self::OneHost, Self::ManyHosts];

    pub fn label(self, users: &str) -> String {
        match self {
            Self::OneHost => format!("{users}, one host"),
            Self::ManyHosts => format!("{users}, many hosts"),
        }
    }
}

struct Report {
    made_at: f64,
    arrives_at: f64,
    view: HostView,
    placements: Option<PeerPlacements>,
}

pub struct Host {
    pub machine: Machine,
    /// The class's accounts, editing sessions and computing tasks on this host.
    pub accounts: u32,
    pub editors: u32,
    pub tasks: u32,
    /// The most logins that one of those accounts has.
    pub account_logins: u32,
    pub refused_logins: u32,
    load1: f64,
    sampled_accounts: u32,
    sampled_account_logins: u32,
    run_queue: VecDeque<u32>,
    pending: PendingJobs,
    advertised: RecentPlacements,
    published: HostFacts,
    next_report_at: f64,
    early_reports: f64,
    identity: HostView,
    /// The report that peers have, and then those on their way.
    reports: VecDeque<Report>,
}

impl Host {
    fn new(index: usize, machine: Machine, rng: &mut Pcg64) -> Self {
        let mut host = Self {
            machine,
            accounts: 0,
            editors: 0,
            tasks: 0,
            account_logins: 0,
            refused_logins: 0,
            sampled_accounts: 0,
            sampled_account_logins: 0,
            load1: machine.busy.into(),
            run_queue: [machine.busy; RUN_QUEUE_SAMPLES].into(),
            pending: PendingJobs::default(),
            advertised: RecentPlacements::default(),
            published: HostFacts::default(),
            next_report_at: rng.random_range(0.0..REPORT_SECONDS),
            early_reports: EARLY_REPORTS_MAX,
            identity: rows::host(&format!("n{index}")),
            reports: VecDeque::new(),
        };
        host.report(0.0, 0.0);
        host
    }

    /// Includes the system's own occasional task.
    fn runnable_tasks(&self, rng: &mut Pcg64) -> u32 {
        let editors = (0..self.editors).filter(|_| rng.random_bool(EDITING_LOAD)).count() as u32;
        self.machine.busy + self.tasks + editors + u32::from(rng.random_bool(0.01))
    }

    fn users(&self) -> u32 {
        self.sampled_accounts + self.machine.idle_users + u32::from(self.machine.has_console_user)
    }

    fn recent_load(&self) -> u32 {
        self.run_queue.iter().sum::<u32>() * 100 / RUN_QUEUE_SAMPLES as u32
    }

    fn sample(&self, now: f64) -> HostFacts {
        let machine = self.machine;
        let mut facts = HostFacts { cores: Some(machine.threads), ..HostFacts::default() };
        physical_cores::add_to_facts(&mut facts, machine.cores);
        Processor { max_mhz: Some(machine.mhz), ..Processor::default() }.add_to_facts(&mut facts);
        recent_load::add_to_facts(&mut facts, self.recent_load());
        let peak = self.run_queue.iter().rev().take(PEAK_SAMPLES).max().unwrap();
        recent_load::add_peak_to_facts(&mut facts, peak * 100);

        if machine.counts_users {
            let console = machine.has_console_user;
            HostFlags { reports_users: true, ..HostFlags::default() }.add_to_facts(&mut facts);
            let presence = UserPresence { users: self.users(), console, should_avoid_host: true };
            presence.add_to_facts(&mut facts, &[]);
            presence.add_shared_account_to_facts(&mut facts, self.sampled_account_logins);
        }
        self.advertised.add_to_facts(timestamp(now), &mut facts);
        facts
    }

    fn report(&mut self, now: f64, delay: f64) {
        self.published = self.sample(now);
        let view = HostView {
            cores: Some(self.machine.threads),
            load1_hundredths: Some((self.load1 * 100.0).round() as u32),
            memory_available_mib: Some(self.machine.free_mib.saturating_sub((self.editors + self.tasks) * TASK_MIB)),
            memory_total_mib: Some(self.machine.free_mib.max(16_000)),
            ..self.identity.clone()
        };
        self.reports.push_back(Report {
            made_at: now,
            arrives_at: now + delay,
            view: rows::with_facts(view, |facts| facts.clone_from(&self.published)),
            placements: PeerPlacements::from_report(&self.published.encode_report()),
        });
    }

    /// `local_second` differs between hosts, so that they do not sample together.
    fn tick(&mut self, now: f64, local_second: u32, rng: &mut Pcg64) {
        if local_second.is_multiple_of(LOAD_AVERAGE_SECONDS) {
            if self.machine.records_sessions {
                self.sampled_accounts = self.accounts;
                self.sampled_account_logins = self.account_logins;
            }
            let kept = (-f64::from(LOAD_AVERAGE_SECONDS) / 60.0).exp();
            self.load1 = self.load1 * kept + f64::from(self.runnable_tasks(rng)) * (1.0 - kept);
        }

        self.early_reports = (self.early_reports + 1.0 / REPORT_SECONDS).min(EARLY_REPORTS_MAX);
        if local_second.is_multiple_of(SAMPLE_SECONDS) {
            self.run_queue.pop_front();
            self.run_queue.push_back(self.runnable_tasks(rng));
            if self.early_reports >= 1.0 && self.has_urgent_change(now) {
                self.early_reports -= 1.0;
                self.next_report_at = (now + REPORT_SECONDS + self.next_report_at) / 2.0;
                self.report(now, EARLY_DELAY);
            }
        }

        if self.advertised.expire(timestamp(now)) {
            self.report(now, EARLY_DELAY);
        }
        if now >= self.next_report_at {
            self.next_report_at += REPORT_SECONDS;
            self.report(now, ROUTINE_DELAY);
        }
    }

    fn has_urgent_change(&self, now: f64) -> bool {
        // Most samples equal the last report, and encoding them would dominate the run time.
        let reported = &self.reports.back().unwrap().view;
        let has_other_users = UserPresence::from_host(reported).is_some_and(|presence| presence.users != self.users());
        (has_other_users || recent_load::from_host(reported) != Some(self.recent_load()))
            && self.sample(now).to_sample(&self.published).is_urgent
    }
}

pub struct Lab {
    pub hosts: Vec<Host>,
    pub rng: Pcg64,
    now: f64,
    second: u32,
}

impl Lab {
    pub fn new(machines: &[Machine], seed: u64) -> Self {
        let mut rng = Pcg64::seed_from_u64(seed);
        let hosts = machines.iter().enumerate().map(|(index, machine)| Host::new(index, *machine, &mut rng)).collect();
        Self { hosts, rng, now: 0.0, second: 0 }
    }

    pub fn run_until(&mut self, now: f64) {
        self.now = now;
        while f64::from(self.second + 1) <= now {
            self.second += 1;
            for (offset, host) in (0..).zip(&mut self.hosts) {
                host.tick(self.second.into(), self.second + offset, &mut self.rng);
            }
        }

        for host in &mut self.hosts {
            let newest = host.reports.iter().rposition(|report| report.arrives_at <= now).unwrap();
            host.reports.drain(..newest);
        }
    }

    /// The placements that `origin` has received, with the ages of their reports.
    fn peer_placements(&self, origin: usize) -> impl Iterator<Item = (&PeerPlacements, Duration)> {
        let peers = self.hosts.iter().enumerate().filter(move |(index, _)| *index != origin);
        peers.filter_map(|(_, host)| {
            let report = &host.reports[0];
            Some((report.placements.as_ref()?, Duration::from_secs_f64(self.now - report.made_at)))
        })
    }

    /// The table that the daemon of host `origin` gives to `user`.
    pub fn table(&self, origin: usize, user: u32) -> Vec<HostView> {
        let reports = self.hosts.iter().map(|host| &host.reports[0]);
        let remote = remote_pending_jobs(self.peer_placements(origin), reports.clone().map(|report| report.view.id));

        let mut table: Vec<HostView> = reports.map(|report| report.view.clone()).collect();
        for host in &mut table {
            let remote_jobs = remote.get(&host.id).copied().unwrap_or(0.0);
            let pending = &self.hosts[origin].pending;
            host.pending_hundredths =
                pending.pending_load_hundredths(timestamp(self.now), UserId(user), host.id, host.cores, remote_jobs);
        }
        table
    }

    pub fn rank<'a>(&mut self, table: &'a [HostView], policy: Policy) -> Ranking<'a> {
        rank(table, &SelectionCriteria::unfiltered(policy), self.rng.next_u64())
    }

    pub fn rank_for_login<'a>(&mut self, table: &'a [HostView], policy: Policy) -> Ranking<'a> {
        let criteria = SelectionCriteria { counts_stray_load: true, ..SelectionCriteria::unfiltered(policy) };
        rank(table, &criteria, self.rng.next_u64())
    }

    /// The daemon's final choice.
    pub fn choose(&self, ranking: &Ranking<'_>) -> usize {
        let pending = |candidate: &PlacementCandidate| candidate.pending_hundredths;
        let id = burst::choose(&ranking.candidates(), pending).unwrap();
        self.hosts.iter().position(|host| host.identity.id == id).unwrap()
    }

    /// Reports a number of jobs for each host to the daemon of `origin`.
    pub fn place(&mut self, origin: usize, user: u32, jobs: &[(usize, u32)]) {
        let mut placed = Vec::new();
        for &(index, count) in jobs {
            let host = &self.hosts[index];
            placed.push(PlacedJobs { id: host.identity.id, count, cores: Some(host.machine.threads) });
        }

        let now = timestamp(self.now);
        let client = ClientProcess { user: UserId(user), process: self.rng.next_u64() };
        let advertised = self.hosts[origin].pending.record_placements(now, client, placed).unwrap();
        self.advertise(origin, &advertised);
    }

    /// Puts `jobs` into the reports of host `origin`.
    pub fn advertise(&mut self, origin: usize, jobs: &AdvertisedJobs) {
        let host = &mut self.hosts[origin];
        if host.advertised.record(timestamp(self.now), jobs) {
            host.report(self.now, EARLY_DELAY);
        }
    }

    pub fn origin_of(&self, user: u32, origin: Origin) -> usize {
        match origin {
            Origin::OneHost => 0,
            Origin::ManyHosts => user as usize % self.hosts.len(),
        }
    }
}

pub fn index_of(host: &HostView) -> usize {
    host.name.as_str()[1..].parse().unwrap()
}

fn timestamp(seconds: f64) -> Timestamp {
    Timestamp::ZERO.after(Duration::from_secs_f64(seconds))
}
