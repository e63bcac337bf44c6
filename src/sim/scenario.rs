//! Runs one scenario with its faults and collects comparable results for peermon or another protocol's model.
//!
//! A run has four phases in virtual time. After a warm-up, traffic and the age of the data are measured while faults
//! are injected. Then some hosts crash, and finally one leaves; the run measures how long the others take to notice
//! each event. The last two phases need a fully simulated cluster.

use std::time::Duration;

use serde::Serialize;

use crate::cluster::gossip::prefix_bits_for_host_count;
use crate::model::SeededRng;

use super::fleet::Fleet;
use super::hybrid_fleet::HybridFleet;
use super::measure::HostTableStatistics;
use super::network::{HostTraffic, Network};
use super::rivals::BaselineSimulator;
use super::rivals::paper::{PaperModelHost, PaperModelPeerSelection};
use super::rivals::scuttlebutt::ScuttlebuttHost;
use super::rivals::swim::SwimHost;

/// Up to this size every host is simulated in full. Above it, a hundred are, and the rest are traffic generators.
pub const FULL_SIMULATION_HOSTS_MAX: usize = 1_000;
const HYBRID_FULLY_SIMULATED_HOSTS: usize = 100;

/// The CPU cost of sending or receiving a datagram, including the kernel: 100 real daemons at T = 5 s each used 0.18 %
/// of a core for 15.6 a second (`cargo bench --bench lab`).
const CPU_SECONDS_PER_DATAGRAM: f64 = 0.0018 / 15.6;

/// The approximate number of pairs in each sample.
const HOST_PAIRS_PER_SAMPLE: usize = 50_000;

/// Faults are injected and traffic is recorded once per *step*. The measurement has about this many steps, each of at
/// least `STEP_DURATION_MIN` and otherwise at most one report interval. With slow hosts or a partition, every step
/// lasts `STEP_DURATION_MIN`.
const STEPS_PER_RUN: u32 = 120;
const STEP_DURATION_MIN: Duration = Duration::from_secs(1);

/// The delay before a crashed host is restarted.
const RESTART_DELAY: Duration = Duration::from_secs(60);

/// On average, a slow host stalls once in this many one-second steps.
const MEAN_STEPS_PER_STALL: usize = 10;

/// The polling interval for crash detection, and its timeout in addition to 6 T.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const DETECTION_TIMEOUT: Duration = Duration::from_secs(60);

/// The simulated time between progress reports.
const PROGRESS_REPORT_INTERVAL: Duration = Duration::from_millis(250);

/// The usual time to detect a crash and a departure. Only used to estimate progress.
const DETECTION_TIME_ESTIMATE: Duration = Duration::from_secs(6);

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
#[allow(missing_docs, reason = "documented above")]
pub struct Partition {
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
    pub duration: Duration,
    /// The packet loss in percent.
    pub loss_percent: u32,
    /// The minimum and maximum network delay.
    pub delay: (Duration, Duration),
    /// The share of hosts that crash together at the end; at least one host does.
    pub crashed_host_fraction: f64,
    /// A temporary partition.
    pub partition: Option<Partition>,
    /// The share of host pairs whose traffic is blocked.
    pub cut_link_fraction: f64,
    /// Crashes per hour. Each host restarts after a minute.
    pub crashes_per_hour: f64,
    /// The share of hosts that occasionally stall for a second.
    pub slow_host_fraction: f64,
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
pub struct SimulationResults {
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
    /// The share of a core, estimated from twice the datagrams sent, because each is also received.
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
    /// Bytes sent per host and second in each step of the run.
    pub bytes: Vec<f64>,
    /// Seconds after the crash, and the share of pairs that still listed a crashed host as available.
    pub offered: Vec<(f64, f64)>,
}

/// The operations that a scenario needs from hosts of any protocol.
pub(super) trait SimulatedCluster {
    /// Advances time by `duration`.
    fn run(&mut self, duration: Duration);
    /// The total traffic of the fully simulated hosts.
    fn traffic(&self) -> HostTraffic;
    /// Samples the tables of this many hosts.
    fn sample_data_ages(&self, statistics: &mut HostTableStatistics, max_observers: usize);
    fn crash(&mut self, host: usize);
    /// Shuts a host down gracefully. Returns false if the protocol has no departure message.
    fn shut_down_host(&mut self, host: usize) -> bool;
    fn start(&mut self, host: usize);
    /// Stalls a host's process until it is resumed.
    fn stall_host(&mut self, host: usize);
    fn resume_host(&mut self, host: usize);
    /// The pairs in which a live host lists one of these as available.
    fn count_undetected_absences(&self, absent_hosts: &[usize]) -> u64;
    fn network(&mut self) -> &mut Network;
    /// The count so far, or `None` if it is not tracked.
    fn false_suspicion_count(&self) -> Option<u64>;
    fn fingerprint(&self) -> u64;
}

impl Scenario {
    /// Whether every host is simulated in full.
    #[must_use]
    pub fn is_fully_simulated(&self) -> bool {
        self.hosts <= FULL_SIMULATION_HOSTS_MAX
    }

    /// Whether the scenario has no faults.
    #[must_use]
    pub fn is_fault_free(&self) -> bool {
        self.loss_percent == 0
            && self.partition.is_none()
            && [self.crashed_host_fraction, self.cut_link_fraction, self.crashes_per_hour, self.slow_host_fraction]
                .iter()
                .all(|share| *share == 0.0)
    }

    /// The time allowed for recovering from faults before crash detection is measured.
    fn recovery_time(&self) -> Duration {
        (self.interval * 2).max(Duration::from_secs(10))
    }

    fn build_cluster(&self) -> Box<dyn SimulatedCluster> {
        let Self { hosts, interval, delay: (min, max), .. } = *self;
        match self.system {
            SystemModel::Peermon if self.is_fully_simulated() => {
                let fleet =
                    Fleet::new(self.seed).interval(interval).packet_loss_percent(self.loss_percent).delay(min, max);
                Box::new(fleet.hosts(hosts))
            }
            SystemModel::Peermon => {
                let prefix_bits = prefix_bits_for_host_count(hosts);
                let mut hybrid = HybridFleet::new(
                    self.seed,
                    HYBRID_FULLY_SIMULATED_HOSTS,
                    hosts - HYBRID_FULLY_SIMULATED_HOSTS,
                    interval,
                    prefix_bits,
                );
                hybrid.network_mut().delay_range = self.delay;
                Box::new(hybrid)
            }
            SystemModel::Paper => Box::new(BaselineSimulator::new(self, |index| {
                PaperModelHost::new(index, hosts, interval, PaperModelPeerSelection::AsPublished)
            })),
            SystemModel::Released => Box::new(BaselineSimulator::new(self, |index| {
                PaperModelHost::new(index, hosts, interval, PaperModelPeerSelection::SameTargetsForAllHosts)
            })),
            SystemModel::Swim => Box::new(BaselineSimulator::new(self, |index| SwimHost::new(index, hosts, interval))),
            SystemModel::Scuttlebutt => {
                Box::new(BaselineSimulator::new(self, |index| ScuttlebuttHost::new(index, hosts, interval)))
            }
        }
    }

    /// Runs the scenario, reporting progress from 0 to 1 to `progress`.
    #[must_use]
    pub fn run(&self, mut progress: impl FnMut(f64)) -> SimulationResults {
        let fully_simulated_count = if self.is_fully_simulated() { self.hosts } else { HYBRID_FULLY_SIMULATED_HOSTS };
        let warm_up_duration = (self.interval * 3).max(Duration::from_secs(30));
        let final_phase_duration =
            if self.is_fully_simulated() { self.recovery_time() + DETECTION_TIME_ESTIMATE } else { Duration::ZERO };
        let planned_duration = warm_up_duration + self.duration + final_phase_duration;

        progress(0.0);
        let mut simulated_duration = Duration::ZERO;
        let mut on_advance = |duration: Duration| {
            simulated_duration += duration;
            progress(simulated_duration.div_duration_f64(planned_duration).min(0.99));
        };

        let mut simulation = SimulatedRun {
            cluster: self.build_cluster(),
            rng: SeededRng::new(self.seed ^ 0x5eed),
            scenario: self,
            pending_restarts: Vec::new(),
            on_advance: &mut on_advance,
        };
        simulation.advance(warm_up_duration);
        simulation.cut_links();
        let slow_hosts = simulation.choose_random_hosts(self.slow_host_fraction);

        let before = simulation.cluster.traffic();
        let false_suspicion_counts = simulation.cluster.false_suspicion_count();
        let step = if slow_hosts.is_empty() && self.partition.is_none() {
            (self.duration / STEPS_PER_RUN).clamp(STEP_DURATION_MIN, self.interval.max(STEP_DURATION_MIN))
        } else {
            STEP_DURATION_MIN
        };
        let max_observers = (HOST_PAIRS_PER_SAMPLE / self.hosts).clamp(1, self.hosts);

        let mut statistics = HostTableStatistics::default();
        let mut bytes = Vec::new();
        let mut sent = before.sent_bytes;
        let mut elapsed = Duration::ZERO;
        let mut last_sampled = Duration::ZERO;
        while elapsed < self.duration {
            simulation.inject_faults(elapsed, step, &slow_hosts);
            simulation.advance(step);
            elapsed += step;

            let total_sent_bytes = simulation.cluster.traffic().sent_bytes;
            bytes.push((total_sent_bytes - sent) as f64 / fully_simulated_count as f64 / step.as_secs_f64());
            sent = total_sent_bytes;
            if elapsed - last_sampled >= self.interval / 4 {
                last_sampled = elapsed;
                simulation.cluster.sample_data_ages(&mut statistics, max_observers);
            }
        }

        let traffic = simulation.cluster.traffic().since(&before);
        let seconds = elapsed.as_secs_f64();
        let ages = statistics.age_distribution(10);
        let age = |age: f64| (!ages.is_empty()).then_some(age * self.interval.as_secs_f64());
        let to_rate_per_host = |number: u64| number as f64 / fully_simulated_count as f64 / seconds;
        // Every suspicion counts as false, unless hosts really crash.
        let false_suspicion_counts = if self.crashes_per_hour == 0.0 {
            simulation.cluster.false_suspicion_count().zip(false_suspicion_counts)
        } else {
            None
        };

        let (crashed, crash_seconds, detection_curve) =
            if self.is_fully_simulated() { simulation.measure_crash_detection() } else { (0, None, Vec::new()) };
        let leave_seconds = if self.is_fully_simulated() { simulation.measure_departure_detection() } else { None };
        let fingerprint = format!("{:016x}", simulation.cluster.fingerprint());
        progress(1.0);

        SimulationResults {
            system: self.system,
            hosts: self.hosts,
            whole_hosts: fully_simulated_count,
            interval_seconds: self.interval.as_secs_f64(),
            seconds,
            bytes_per_second: to_rate_per_host(traffic.sent_bytes),
            datagrams_per_second: to_rate_per_host(traffic.sent_datagrams),
            cpu_percent: 2.0 * to_rate_per_host(traffic.sent_datagrams) * CPU_SECONDS_PER_DATAGRAM * 100.0,
            age_mean_seconds: age(statistics.mean_age()),
            age_p99_seconds: age(statistics.age_percentile(99.0)),
            looks: statistics.sampled_pair_count,
            missing: statistics.unavailable_pair_count,
            crashed,
            crash_seconds,
            leave_seconds,
            wrong_suspicions: false_suspicion_counts
                .map(|(after, before)| (after - before) as f64 / self.hosts as f64 / (seconds / 86_400.0)),
            fingerprint,
            ages: ages.clone(),
            bytes,
            offered: detection_curve,
        }
    }
}

/// A run in progress.
struct SimulatedRun<'a> {
    cluster: Box<dyn SimulatedCluster>,
    rng: SeededRng,
    scenario: &'a Scenario,
    /// The pending restarts and their times.
    pending_restarts: Vec<(Duration, usize)>,
    /// Called with each span of simulated time.
    on_advance: &'a mut dyn FnMut(Duration),
}

impl SimulatedRun<'_> {
    fn advance(&mut self, mut duration: Duration) {
        while !duration.is_zero() {
            let step = duration.min(PROGRESS_REPORT_INTERVAL);
            self.cluster.run(step);
            (self.on_advance)(step);
            duration -= step;
        }
    }

    /// Picks that share of all hosts.
    fn choose_random_hosts(&mut self, share: f64) -> Vec<usize> {
        let mut hosts: Vec<usize> = (0..self.scenario.hosts).collect();
        self.rng.shuffle(&mut hosts);
        hosts.truncate((share * self.scenario.hosts as f64).round() as usize);
        hosts
    }

    fn cut_links(&mut self) {
        let hosts = self.scenario.hosts;
        let pairs = (self.scenario.cut_link_fraction * (hosts * hosts.saturating_sub(1) / 2) as f64).round() as usize;
        let count_blocked_links = |cluster: &mut dyn SimulatedCluster| cluster.network().blocked_links.len() / 2;
        while count_blocked_links(&mut *self.cluster) < pairs {
            let first = self.rng.number_below(hosts);
            let second = self.rng.number_below(hosts);
            if first != second {
                self.cluster.network().blocked_links.extend([(first, second), (second, first)]);
            }
        }
    }

    /// Applies the faults that are due before the next step.
    fn inject_faults(&mut self, elapsed: Duration, step: Duration, slow_hosts: &[usize]) {
        let Scenario { hosts, partition, crashes_per_hour, .. } = *self.scenario;
        if let Some(Partition { count, from, to }) = partition {
            let is_partitioned = (from..to).contains(&elapsed);
            for (host, partition_id) in self.cluster.network().partition_by_host.iter_mut().enumerate() {
                *partition_id = u32::from(is_partitioned && host < count);
            }
        }

        let (due_restarts, still_down): (Vec<_>, Vec<_>) =
            self.pending_restarts.iter().partition(|(deadline, _)| *deadline <= elapsed);
        self.pending_restarts = still_down;
        for (_, host) in due_restarts {
            self.cluster.start(host);
        }

        // Round at random, so that the mean is right: 0.3 expected crashes become one crash in 30% of the steps.
        let expected_crashes = crashes_per_hour * step.as_secs_f64() / 3_600.0;
        let random_fraction = self.rng.number_below(1_000_000) as f64 / 1e6;
        for _ in 0..(expected_crashes + random_fraction) as usize {
            let host = self.rng.number_below(hosts);
            if self.pending_restarts.iter().all(|(_, down_host)| *down_host != host) {
                self.cluster.crash(host);
                self.pending_restarts.push((elapsed + RESTART_DELAY, host));
            }
        }

        for host in slow_hosts {
            self.cluster.resume_host(*host);
            if self.rng.number_below(MEAN_STEPS_PER_STALL) == 0
                && self.pending_restarts.iter().all(|(_, down_host)| down_host != host)
            {
                self.cluster.stall_host(*host);
            }
        }
    }

    /// The time until no host lists `absent_hosts` as available, and the share that still did along the way.
    fn measure_detection_time(&mut self, absent_hosts: &[usize]) -> (Option<f64>, Vec<(f64, f64)>) {
        let pairs = (absent_hosts.len() * (self.scenario.hosts - absent_hosts.len())).max(1) as f64;
        let mut elapsed = Duration::ZERO;
        let mut detection_curve = Vec::new();
        if self.cluster.count_undetected_absences(absent_hosts) == 0 {
            // No host ever knew them.
            return (None, detection_curve);
        }

        while elapsed < DETECTION_TIMEOUT + self.scenario.interval * 6 {
            self.advance(POLL_INTERVAL);
            elapsed += POLL_INTERVAL;
            let remaining = self.cluster.count_undetected_absences(absent_hosts);
            detection_curve.push((elapsed.as_secs_f64(), remaining as f64 / pairs));
            if remaining == 0 {
                return (Some(elapsed.as_secs_f64()), detection_curve);
            }
        }
        (None, detection_curve)
    }

    /// Lets the cluster recover from crashes, partitions and stalls, and then crashes hosts. Returns their number,
    /// followed by the results of `measure_detection_time`.
    fn measure_crash_detection(&mut self) -> (usize, Option<f64>, Vec<(f64, f64)>) {
        for (_, host) in std::mem::take(&mut self.pending_restarts) {
            self.cluster.start(host);
        }
        self.cluster.network().partition_by_host.fill(0);
        for host in 0..self.scenario.hosts {
            self.cluster.resume_host(host);
        }
        self.advance(self.scenario.recovery_time());

        let mut absent_hosts =
            self.choose_random_hosts(self.scenario.crashed_host_fraction.max(1.0 / self.scenario.hosts as f64));
        // At least one host must remain to notice it.
        absent_hosts.truncate(self.scenario.hosts - 1);
        for host in &absent_hosts {
            self.cluster.crash(*host);
        }

        let (seconds, detection_curve) = self.measure_detection_time(&absent_hosts);
        // Mark the crashed hosts as down for good, so that none is chosen for the departure.
        self.pending_restarts = absent_hosts.iter().map(|host| (Duration::MAX, *host)).collect();
        let seconds = if absent_hosts.is_empty() { None } else { seconds };
        (absent_hosts.len(), seconds, detection_curve)
    }

    fn measure_departure_detection(&mut self) -> Option<f64> {
        let live_host = (0..self.scenario.hosts)
            .find(|host| self.pending_restarts.iter().all(|(_, down_host)| down_host != host))?;
        if self.scenario.hosts - self.pending_restarts.len() < 2 || !self.cluster.shut_down_host(live_host) {
            return None;
        }
        self.measure_detection_time(&[live_host]).0
    }
}

impl SimulatedCluster for Fleet {
    fn run(&mut self, duration: Duration) {
        Fleet::run(self, duration);
    }

    fn traffic(&self) -> HostTraffic {
        self.total_traffic()
    }

    fn sample_data_ages(&self, statistics: &mut HostTableStatistics, max_observers: usize) {
        statistics.sample_from_observers(self, self.round_length(), max_observers);
    }

    fn crash(&mut self, host: usize) {
        Fleet::crash(self, host);
    }

    fn shut_down_host(&mut self, host: usize) -> bool {
        Fleet::leave(self, host);
        true
    }

    fn start(&mut self, host: usize) {
        Fleet::start(self, host);
    }

    fn stall_host(&mut self, host: usize) {
        Fleet::stop_process(self, host);
    }

    fn resume_host(&mut self, host: usize) {
        Fleet::resume(self, host);
    }

    fn count_undetected_absences(&self, absent_hosts: &[usize]) -> u64 {
        absent_hosts.iter().map(|host| self.count_observers_seeing_available(self.initial_host_id(*host)) as u64).sum()
    }

    fn network(&mut self) -> &mut Network {
        &mut self.world.network
    }

    fn false_suspicion_count(&self) -> Option<u64> {
        Some(self.suspicions_since(Duration::ZERO).count() as u64)
    }

    fn fingerprint(&self) -> u64 {
        Fleet::simulation_fingerprint(self)
    }
}

/// No faults are injected, because traffic generators would not react.
impl SimulatedCluster for HybridFleet {
    fn run(&mut self, duration: Duration) {
        HybridFleet::run(self, duration);
    }

    fn traffic(&self) -> HostTraffic {
        HybridFleet::traffic(self)
    }

    fn sample_data_ages(&self, statistics: &mut HostTableStatistics, _: usize) {
        HybridFleet::sample_report_ages(self, statistics);
    }

    fn crash(&mut self, _: usize) {}

    fn shut_down_host(&mut self, _: usize) -> bool {
        false
    }

    fn start(&mut self, _: usize) {}

    fn stall_host(&mut self, _: usize) {}

    fn resume_host(&mut self, _: usize) {}

    fn count_undetected_absences(&self, _: &[usize]) -> u64 {
        0
    }

    fn network(&mut self) -> &mut Network {
        self.network_mut()
    }

    fn false_suspicion_count(&self) -> Option<u64> {
        None
    }

    fn fingerprint(&self) -> u64 {
        self.fleet().simulation_fingerprint()
    }
}
