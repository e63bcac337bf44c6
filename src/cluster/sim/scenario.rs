//! Runs one scenario with its faults and collects comparable results for peermon or another protocol's model.

use std::time::Duration;

use serde::Serialize;

use crate::cluster::gossip::group_bits;
use crate::model::Dice;

use super::fleet::Fleet;
use super::hybrid_fleet::Crowd;
use super::measure::Survey;
use super::network::{HostTraffic, Network};
use super::original::Choice;
use super::rivals::RivalLab;
use super::rivals::paper::{PaperHost, PaperPeers};
use super::rivals::scuttlebutt::ScuttlebuttHost;
use super::rivals::swim::SwimHost;

/// Up to this size every host is simulated in full. Above it, a hundred are, and the rest are traffic generators.
pub const WHOLE_MAX: usize = 1_000;
const WHOLE_OF_MANY: usize = 100;

/// The CPU cost of sending or receiving a datagram, including the kernel: 100 real daemons at T = 5 s each used 0.18 %
/// of a core for 15.6 a second (`cargo bench --bench lab`).
const DATAGRAM_SECONDS: f64 = 0.0018 / 15.6;

/// The approximate number of pairs in each sample.
const PAIRS: usize = 50_000;

/// The number of steps in a run, and the limits of the time between samples.
const STEPS: u32 = 120;
const STEP_MIN: Duration = Duration::from_secs(1);

/// The delay before a crashed host is restarted.
const AWAY: Duration = Duration::from_secs(60);

/// How often a slow host stalls for a one-second step.
const STANDS_STILL: usize = 10;

/// The polling interval for crash detection, and its timeout in addition to 6 T.
const GLANCE: Duration = Duration::from_millis(100);
const GLANCES_MAX: Duration = Duration::from_secs(60);

/// The simulated time between progress reports.
const PROGRESS_STEP: Duration = Duration::from_millis(250);

/// The usual time to detect a crash and a departure. Only used to estimate progress.
const DETECTION_ESTIMATE: Duration = Duration::from_secs(6);

/// The protocol that the hosts run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum SystemModel {
    /// This program's membership, encoding and encryption.
    Peermon,
    /// PeerMon 1.1 as it was measured.
    #[serde(rename = "peermon1.1")]
    Released,
    /// PeerMon as its paper describes it.
    Paper,
    /// SWIM with Lifeguard, as in Serf and Consul.
    Swim,
    /// Anti-entropy, as in Cassandra.
    Scuttlebutt,
}

/// A partition between the first `count` hosts and the others, from `from` until `to`.
#[derive(Clone, Copy, Debug, PartialEq)]
#[allow(missing_docs, reason = "said above")]
pub struct SplitLab {
    pub count: usize,
    pub from: Duration,
    pub to: Duration,
}

/// A cluster and its faults. Shares are fractions of one.
#[derive(Clone, Debug, PartialEq)]
pub struct Scenario {
    /// The protocol.
    pub system: SystemModel,
    /// The number of hosts.
    pub hosts: usize,
    /// The report interval T.
    pub interval: Duration,
    /// The measurement period after convergence.
    pub span: Duration,
    /// The packet loss in percent.
    pub loss: u32,
    /// The minimum and maximum network delay.
    pub delay: (Duration, Duration),
    /// The share of hosts that crash together at the end; at least one host does.
    pub kill: f64,
    /// A temporary partition.
    pub split: Option<SplitLab>,
    /// The share of host pairs whose traffic is blocked.
    pub cut: f64,
    /// Crashes per hour. Each host restarts after a minute.
    pub churn: f64,
    /// The share of hosts that occasionally stall for a second.
    pub slow: f64,
    /// The random seed.
    pub seed: u64,
}

impl SystemModel {
    /// The protocol's name.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Peermon => "peermon",
            Self::Released => "peermon1.1",
            Self::Paper => "paper",
            Self::Swim => "swim",
            Self::Scuttlebutt => "scuttlebutt",
        }
    }
}

/// The results of a run. Rates are per host and second.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Findings {
    /// The protocol.
    pub system: SystemModel,
    /// The number of hosts.
    pub hosts: usize,
    /// The number simulated in full. The others only generated traffic.
    pub whole_hosts: usize,
    /// The report interval T.
    pub interval_seconds: f64,
    /// The duration.
    pub seconds: f64,
    /// Bytes sent per host, including Ethernet framing.
    pub bytes_per_second: f64,
    /// Datagrams that a host sends.
    pub datagrams_per_second: f64,
    /// The share of a core, estimated from the datagrams.
    pub cpu_percent: f64,
    /// The mean age of the metrics that hosts have of each other; null if they have none.
    pub age_mean_seconds: Option<f64>,
    /// The 99th percentile of that age.
    pub age_p99_seconds: Option<f64>,
    /// The number of sampled pairs of live hosts, observer and subject.
    pub looks: u64,
    /// The pairs in which the subject was missing or unavailable.
    pub missing: u64,
    /// Hosts that crashed at once at the end.
    pub crashed: usize,
    /// The time until no host listed any of them as available; null if that took over a minute plus 6 T, or they never
    /// were listed.
    pub crash_seconds: Option<f64>,
    /// The time until no host listed a departed host as available; null if the protocol has no departure message.
    pub leave_seconds: Option<f64>,
    /// False suspicions per host and day; null if real crashes are mixed in.
    pub wrong_suspicions: Option<f64>,
    /// A hash of every datagram and its time. Identical runs have the same value.
    pub fingerprint: String,
    /// The distribution of metric ages, in buckets of T / 10.
    pub ages: Vec<f64>,
    /// Bytes sent per host in each step of the run.
    pub bytes: Vec<f64>,
    /// Seconds after the crash, and the share of pairs that still listed a crashed host as available.
    pub offered: Vec<(f64, f64)>,
}

/// The operations that a scenario needs from hosts of any protocol.
pub(super) trait Lab {
    /// Advances time by `span`.
    fn run(&mut self, span: Duration);
    /// The total traffic of the fully simulated hosts.
    fn traffic(&self) -> HostTraffic;
    /// Samples the tables of this many hosts.
    fn look(&self, survey: &mut Survey, watchers: usize);
    fn crash(&mut self, host: usize);
    /// Shuts a host down gracefully. Returns false if the protocol has no departure message.
    fn leave(&mut self, host: usize) -> bool;
    fn start(&mut self, host: usize);
    /// Stalls a host's process until it is resumed.
    fn stop(&mut self, host: usize);
    fn go_on(&mut self, host: usize);
    /// The pairs in which a live host lists one of these as available.
    fn offered(&self, gone: &[usize]) -> u64;
    fn network(&mut self) -> &mut Network;
    /// The count so far, or `None` if it is not tracked.
    fn wrong_suspicions(&self) -> Option<u64>;
    fn fingerprint(&self) -> u64;
}

impl Scenario {
    /// Whether every host is simulated in full.
    #[must_use]
    pub fn is_whole(&self) -> bool {
        self.hosts <= WHOLE_MAX
    }

    /// Whether the scenario has no faults.
    #[must_use]
    pub fn is_quiet(&self) -> bool {
        self.loss == 0
            && self.split.is_none()
            && [self.kill, self.cut, self.churn, self.slow].iter().all(|share| *share == 0.0)
    }

    /// The time allowed for recovering from faults before crash detection is measured.
    fn recovery(&self) -> Duration {
        (self.interval * 2).max(Duration::from_secs(10))
    }

    fn open(&self) -> Box<dyn Lab> {
        let Self { hosts, interval, delay: (least, most), .. } = *self;
        match self.system {
            SystemModel::Peermon if self.is_whole() => {
                let fleet = Fleet::new(self.seed).interval(interval).loss(self.loss).delay(least, most);
                Box::new(fleet.hosts(hosts))
            }
            SystemModel::Peermon => {
                let bits = group_bits(hosts);
                let mut crowd = Crowd::new(self.seed, WHOLE_OF_MANY, hosts - WHOLE_OF_MANY, interval, bits);
                crowd.network_between().delay = self.delay;
                Box::new(crowd)
            }
            SystemModel::Paper => Box::new(RivalLab::new(self, |me| {
                PaperHost::new(me, hosts, interval, PaperPeers::Chosen(Choice::ThreeWays))
            })),
            SystemModel::Released => {
                Box::new(RivalLab::new(self, |me| PaperHost::new(me, hosts, interval, PaperPeers::TheSame)))
            }
            SystemModel::Swim => Box::new(RivalLab::new(self, |me| SwimHost::new(me, hosts, interval))),
            SystemModel::Scuttlebutt => Box::new(RivalLab::new(self, |me| ScuttlebuttHost::new(me, hosts, interval))),
        }
    }

    /// Runs the scenario, reporting progress from 0 to 1 to `progress`.
    #[must_use]
    pub fn run(&self, mut progress: impl FnMut(f64)) -> Findings {
        let whole = if self.is_whole() { self.hosts } else { WHOLE_OF_MANY };
        let warm_up = (self.interval * 3).max(Duration::from_secs(30));
        let ending = if self.is_whole() { self.recovery() + DETECTION_ESTIMATE } else { Duration::ZERO };
        let (planned, mut simulated) = (warm_up + self.span + ending, Duration::ZERO);
        progress(0.0);
        let mut on_advance = |span: Duration| {
            simulated += span;
            progress(simulated.div_duration_f64(planned).min(0.99));
        };
        let mut course = SimulatedRun {
            lab: self.open(),
            dice: Dice::new(self.seed ^ 0x5eed),
            scenario: self,
            down: Vec::new(),
            on_advance: &mut on_advance,
        };
        course.advance(warm_up);
        course.cut_links();
        let slow = course.some(self.slow);
        let (before, suspected) = (course.lab.traffic(), course.lab.wrong_suspicions());
        let step = if slow.is_empty() && self.split.is_none() {
            (self.span / STEPS).clamp(STEP_MIN, self.interval.max(STEP_MIN))
        } else {
            STEP_MIN
        };
        let watchers = (PAIRS / self.hosts).clamp(1, self.hosts);
        let (mut survey, mut bytes, mut sent) = (Survey::default(), Vec::new(), before.sent_bytes);
        let (mut passed, mut looked) = (Duration::ZERO, Duration::ZERO);
        while passed < self.span {
            course.befall(passed, step, &slow);
            course.advance(step);
            passed += step;
            let now = course.lab.traffic().sent_bytes;
            bytes.push((now - sent) as f64 / whole as f64 / step.as_secs_f64());
            sent = now;
            if passed - looked >= self.interval / 4 {
                looked = passed;
                course.lab.look(&mut survey, watchers);
            }
        }
        let traffic = course.lab.traffic().since(&before);
        let seconds = passed.as_secs_f64();
        let ages = survey.shares(10);
        let age = |age: f64| (!ages.is_empty()).then_some(age * self.interval.as_secs_f64());
        let of_one = |number: u64| number as f64 / whole as f64 / seconds;
        let suspected = course.lab.wrong_suspicions().zip(suspected).filter(|_| self.churn == 0.0);
        let (crashed, crash_seconds, offered) =
            if self.is_whole() { course.crash_some() } else { (0, None, Vec::new()) };
        let leave_seconds = if self.is_whole() { course.leave_one() } else { None };
        let fingerprint = format!("{:016x}", course.lab.fingerprint());
        progress(1.0);
        Findings {
            system: self.system,
            hosts: self.hosts,
            whole_hosts: whole,
            interval_seconds: self.interval.as_secs_f64(),
            seconds,
            bytes_per_second: of_one(traffic.sent_bytes),
            datagrams_per_second: of_one(traffic.sent),
            cpu_percent: 2.0 * of_one(traffic.sent) * DATAGRAM_SECONDS * 100.0,
            age_mean_seconds: age(survey.mean_age()),
            age_p99_seconds: age(survey.age_percentile(99.0)),
            looks: survey.looks,
            missing: survey.missing,
            crashed,
            crash_seconds,
            leave_seconds,
            wrong_suspicions: suspected
                .map(|(after, before)| (after - before) as f64 / self.hosts as f64 / (seconds / 86_400.0)),
            fingerprint,
            ages: ages.clone(),
            bytes,
            offered,
        }
    }
}

/// A run in progress.
struct SimulatedRun<'a> {
    lab: Box<dyn Lab>,
    dice: Dice,
    scenario: &'a Scenario,
    /// The pending restarts and their times.
    down: Vec<(Duration, usize)>,
    /// Called with each span of simulated time.
    on_advance: &'a mut dyn FnMut(Duration),
}

impl SimulatedRun<'_> {
    fn advance(&mut self, mut span: Duration) {
        while !span.is_zero() {
            let step = span.min(PROGRESS_STEP);
            self.lab.run(step);
            (self.on_advance)(step);
            span -= step;
        }
    }

    /// Picks that share of all hosts.
    fn some(&mut self, share: f64) -> Vec<usize> {
        let mut all: Vec<usize> = (0..self.scenario.hosts).collect();
        self.dice.shuffle(&mut all);
        all.truncate((share * self.scenario.hosts as f64).round() as usize);
        all
    }

    fn cut_links(&mut self) {
        let hosts = self.scenario.hosts;
        let pairs = (self.scenario.cut * (hosts * hosts.saturating_sub(1) / 2) as f64).round() as usize;
        let blocked = |lab: &mut dyn Lab| lab.network().blocked.len() / 2;
        while blocked(&mut *self.lab) < pairs {
            let (one, other) = (self.dice.below(hosts), self.dice.below(hosts));
            if one != other {
                self.lab.network().blocked.extend([(one, other), (other, one)]);
            }
        }
    }

    /// Applies the faults that are due before the next step.
    fn befall(&mut self, passed: Duration, step: Duration, slow: &[usize]) {
        let Scenario { hosts, split, churn, .. } = *self.scenario;
        if let Some(SplitLab { count, from, to }) = split {
            let is_split = (from..to).contains(&passed);
            for (host, island) in self.lab.network().islands.iter_mut().enumerate() {
                *island = u32::from(is_split && host < count);
            }
        }
        let (again, down): (Vec<_>, Vec<_>) = self.down.iter().partition(|(due, _)| *due <= passed);
        self.down = down;
        again.into_iter().for_each(|(_, host)| self.lab.start(host));
        let crashes = churn * step.as_secs_f64() / 3_600.0;
        let chance = self.dice.below(1_000_000) as f64 / 1e6;
        for _ in 0..(crashes + chance) as usize {
            let host = self.dice.below(hosts);
            if self.down.iter().all(|(_, down)| *down != host) {
                self.lab.crash(host);
                self.down.push((passed + AWAY, host));
            }
        }
        for host in slow {
            self.lab.go_on(*host);
            if self.dice.below(STANDS_STILL) == 0 && self.down.iter().all(|(_, down)| down != host) {
                self.lab.stop(*host);
            }
        }
    }

    /// The time until no host lists `gone` as available, and the share that still did along the way.
    fn until_gone(&mut self, gone: &[usize]) -> (Option<f64>, Vec<(f64, f64)>) {
        let pairs = (gone.len() * (self.scenario.hosts - gone.len())).max(1) as f64;
        let (mut passed, mut offered) = (Duration::ZERO, Vec::new());
        if self.lab.offered(gone) == 0 {
            // No host ever knew them.
            return (None, offered);
        }
        while passed < GLANCES_MAX + self.scenario.interval * 6 {
            self.advance(GLANCE);
            passed += GLANCE;
            let left = self.lab.offered(gone);
            offered.push((passed.as_secs_f64(), left as f64 / pairs));
            if left == 0 {
                return (Some(passed.as_secs_f64()), offered);
            }
        }
        (None, offered)
    }

    fn crash_some(&mut self) -> (usize, Option<f64>, Vec<(f64, f64)>) {
        let all_up: Vec<usize> = std::mem::take(&mut self.down).into_iter().map(|(_, host)| host).collect();
        all_up.into_iter().for_each(|host| self.lab.start(host));
        self.lab.network().islands.fill(0);
        (0..self.scenario.hosts).for_each(|host| self.lab.go_on(host));
        self.advance(self.scenario.recovery());
        let mut gone = self.some(self.scenario.kill.max(1.0 / self.scenario.hosts as f64));
        // At least one host must remain to notice it.
        gone.truncate(self.scenario.hosts - 1);
        gone.iter().for_each(|host| self.lab.crash(*host));
        let (seconds, offered) = self.until_gone(&gone);
        self.down = gone.iter().map(|host| (Duration::MAX, *host)).collect();
        (gone.len(), seconds.filter(|_| !gone.is_empty()), offered)
    }

    fn leave_one(&mut self) -> Option<f64> {
        let there = (0..self.scenario.hosts).find(|host| self.down.iter().all(|(_, down)| down != host))?;
        if self.scenario.hosts - self.down.len() < 2 || !self.lab.leave(there) {
            return None;
        }
        self.until_gone(&[there]).0
    }
}

impl Lab for Fleet {
    fn run(&mut self, span: Duration) {
        Fleet::run(self, span);
    }

    fn traffic(&self) -> HostTraffic {
        self.total_traffic()
    }

    fn look(&self, survey: &mut Survey, watchers: usize) {
        survey.look_from(self, self.round(), watchers);
    }

    fn crash(&mut self, host: usize) {
        Fleet::crash(self, host);
    }

    fn leave(&mut self, host: usize) -> bool {
        Fleet::leave(self, host);
        true
    }

    fn start(&mut self, host: usize) {
        Fleet::start(self, host);
    }

    fn stop(&mut self, host: usize) {
        Fleet::stop(self, host);
    }

    fn go_on(&mut self, host: usize) {
        Fleet::go_on(self, host);
    }

    fn offered(&self, gone: &[usize]) -> u64 {
        gone.iter().map(|host| self.offered_by(self.id_at_start(*host)) as u64).sum()
    }

    fn network(&mut self) -> &mut Network {
        &mut self.world.network
    }

    fn wrong_suspicions(&self) -> Option<u64> {
        Some(self.suspicions_since(Duration::ZERO).count() as u64)
    }

    fn fingerprint(&self) -> u64 {
        Fleet::fingerprint(self)
    }
}

/// No faults are injected, because traffic generators would not react.
impl Lab for Crowd {
    fn run(&mut self, span: Duration) {
        Crowd::run(self, span);
    }

    fn traffic(&self) -> HostTraffic {
        Crowd::traffic(self)
    }

    fn look(&self, survey: &mut Survey, _: usize) {
        Crowd::look(self, survey);
    }

    fn crash(&mut self, _: usize) {}

    fn leave(&mut self, _: usize) -> bool {
        false
    }

    fn start(&mut self, _: usize) {}

    fn stop(&mut self, _: usize) {}

    fn go_on(&mut self, _: usize) {}

    fn offered(&self, _: &[usize]) -> u64 {
        0
    }

    fn network(&mut self) -> &mut Network {
        self.network_between()
    }

    fn wrong_suspicions(&self) -> Option<u64> {
        None
    }

    fn fingerprint(&self) -> u64 {
        self.fleet().fingerprint()
    }
}
