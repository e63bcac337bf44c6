//! Takes the same measurements of real daemons and of a simulated fleet.

use std::fs;
use std::thread;
use std::time::{Duration, Instant};

use peermon::facts::{FACTS, FactKind, HostFacts, Load};
use peermon::model::HostView;
use peermon::sim::Fleet;
use peermon::sim::plot::PlottedRun;

use crate::harness::{Host, Lab};
use crate::resident_mib;

/// The size of the Ethernet frame check sequence, which interface counters exclude.
const FRAME_CHECK_BYTES: u64 = 4;

/// Clock ticks per second (`_SC_CLK_TCK`), which is the same on all current architectures.
const TICKS_PER_SECOND: f64 = 100.0;

/// The number of hosts whose tables are sampled. Querying all of them would add load to the machine.
const OBSERVERS: usize = 20;

/// The number of hosts that crash in sequence, and the minimum polling interval for detecting each crash.
const CRASHES: usize = 12;
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(50);

/// The polling interval per host in the fleet. Larger tables cost more to send and read, so they are polled less often.
const POLL_INTERVAL_PER_HOST: Duration = Duration::from_micros(500);

/// The first `SEEDS` hosts are the seed hosts.
const SEEDS: usize = 3;

/// Each pair of hosts performs a key exchange on first contact. To spread that cost on one machine, fleets larger than
/// `SIMULTANEOUS_START_MAX` pause after starting each daemon, for `START_DELAY_PER_PEER` per daemon that was already running.
pub const SIMULTANEOUS_START_MAX: usize = 100;
const START_DELAY_PER_PEER: Duration = Duration::from_millis(3);

/// Timeouts for convergence and for crash detection.
const CONVERGENCE_TIMEOUT: Duration = Duration::from_secs(400);
const DETECTION_TIMEOUT: Duration = Duration::from_secs(60);

/// The measurements of a real or simulated fleet.
#[derive(Clone, Debug)]
pub struct FleetMetrics {
    pub convergence_seconds: f64,
    pub mean_bytes_per_second: f64,
    pub max_bytes_per_second: f64,
    /// CPU use in percent of a core and resident memory in MiB, per host. `None` for the simulator.
    pub cpu_and_memory: Option<(f64, f64)>,
    /// Ages are in units of the interval T.
    pub mean_age: f64,
    pub p99_age: f64,
    /// The mean time from a crash until no sampled host lists the crashed host as available.
    pub crash_seconds: f64,
    interval: Duration,
    seconds: f64,
    ages: Vec<f64>,
    traffic_series: Vec<f64>,
    detection_curve: Vec<(f64, f64)>,
}

/// A fleet that runs in real or virtual time.
trait MeasuredFleet {
    fn advance(&mut self, duration: Duration);
    /// The time since the last host was started.
    fn elapsed(&self) -> Duration;
    /// Whether each of the first `observers` hosts lists all hosts as available.
    fn is_converged(&self, observers: usize) -> bool;
    /// The cumulative bytes sent by each host.
    fn sent_bytes(&self) -> Vec<u64>;
    /// The ages of the peers in the table of host `observer`, in hundredths of a second.
    fn ages(&self, observer: usize) -> Vec<u64>;
    fn crash(&mut self, index: usize);
    fn lists_as_available(&self, observer: usize, index: usize) -> bool;
    /// The total CPU time in seconds and resident memory in MiB of all hosts.
    fn usage(&mut self) -> Option<(f64, f64)>;
}

struct DaemonFleet {
    lab: Lab,
    started: Instant,
}

struct SimulatedFleet {
    fleet: Fleet,
    count: usize,
    /// The time at which the last host was started.
    startup_duration: Duration,
}

/// Creates a lab whose daemons report every `interval`, without starting them.
pub fn build_lab(count: usize, interval: Duration) -> Lab {
    let mut lab = Lab::seeded(count, SEEDS.min(count));
    for host in lab.hosts_mut() {
        host.remove_option("-n");
        host.add_args(&["-n", &interval.as_secs().to_string()]);
    }
    lab
}

/// Starts all daemons. Returns the time at which the startup ended, and its duration.
pub fn start_daemons(lab: &mut Lab) -> (Instant, Duration) {
    let start_time = Instant::now();
    let delay_per_peer = if lab.hosts().len() > SIMULTANEOUS_START_MAX { START_DELAY_PER_PEER } else { Duration::ZERO };
    for (running_count, host) in (0..).zip(lab.hosts_mut()) {
        host.start();
        thread::sleep(delay_per_peer * running_count);
    }
    (Instant::now(), start_time.elapsed())
}

/// Creates a simulated fleet whose hosts start within `startup_duration`, and runs it for that long.
pub fn simulated_fleet(count: usize, interval: Duration, startup_duration: Duration) -> Fleet {
    let mut fleet =
        Fleet::new(1).interval(interval).seeds(SEEDS.min(count)).start_time_spread(startup_duration).hosts(count);
    fleet.run(startup_duration);
    fleet
}

/// Measures real daemons, then a simulated fleet with the same startup duration and the same metrics.
pub fn measure_real_and_simulated(count: usize, interval: Duration) -> [FleetMetrics; 2] {
    let mut lab = build_lab(count, interval);
    let (started, startup_duration) = self::start_daemons(&mut lab);
    let mut daemons = DaemonFleet { lab, started };
    let real = measure(&mut daemons, count, interval);
    let table = daemons.lab[0].table().unwrap();
    drop(daemons);
    let mut fleet = simulated_fleet(count, interval, startup_duration);
    for (host, view) in table.hosts.iter().enumerate() {
        fleet.set_facts(host, facts_matching(view));
    }
    [real, measure(&mut SimulatedFleet { fleet, count, startup_duration }, count, interval)]
}

/// Returns metrics that give a simulated host's reports the same size as this daemon's.
fn facts_matching(view: &HostView) -> HostFacts {
    let HostView { load1_hundredths, memory_available_mib, cores, memory_total_mib, .. } = *view;
    let load = Load { load1_hundredths, memory_available_mib };
    let mut facts = HostFacts { load, cores, memory_total_mib, ..HostFacts::default() };
    for fact in FACTS.iter().filter(|fact| fact.kind == FactKind::Report) {
        view.further.get(fact.number).into_iter().for_each(|bytes| facts.report_facts.put(fact.number, bytes));
    }
    facts
}

fn measure(hosts: &mut dyn MeasuredFleet, count: usize, interval: Duration) -> FleetMetrics {
    let observers = OBSERVERS.min(count);
    while !hosts.is_converged(observers) || !hosts.is_converged(count) {
        assert!(hosts.elapsed() < CONVERGENCE_TIMEOUT, "the fleet did not converge");
        hosts.advance(if count > SIMULTANEOUS_START_MAX { Duration::from_secs(1) } else { Duration::from_millis(10) });
    }
    let convergence_seconds = hosts.elapsed().as_secs_f64();
    hosts.advance(interval * 6);

    // Measure traffic and CPU time without any queries.
    let (start_time, before, usage_before) = (hosts.elapsed(), hosts.sent_bytes(), hosts.usage());
    let steps = (30.0 / interval.as_secs_f64()).ceil().max(8.0) as usize;
    let mut totals = vec![before.iter().sum::<u64>()];
    for _ in 0..steps {
        hosts.advance(interval);
        totals.push(hosts.sent_bytes().iter().sum());
    }
    let (after, seconds) = (hosts.sent_bytes(), (hosts.elapsed() - start_time).as_secs_f64());
    let rates: Vec<f64> = after.iter().zip(before).map(|(after, before)| (after - before) as f64 / seconds).collect();
    let host_seconds = seconds * count as f64;
    let cpu_and_memory = hosts
        .usage()
        .zip(usage_before)
        .map(|((seconds, memory), (before, _))| ((seconds - before) / host_seconds * 100.0, memory / count as f64));
    let traffic_series =
        totals.windows(2).map(|pair| (pair[1] - pair[0]) as f64 * steps as f64 / host_seconds).collect();

    let interval_hundredths = interval.as_secs_f64() * 100.0;
    let mut ages: Vec<f64> = Vec::new();
    for _ in 0..28 {
        hosts.advance(interval / 7);
        ages.extend(
            (0..observers).flat_map(|observer| hosts.ages(observer)).map(|age| age as f64 / interval_hundredths),
        );
    }
    ages.sort_by(f64::total_cmp);

    // In a small fleet, crash fewer hosts so that enough remain to observe the crashes.
    let crashes = CRASHES.min(count.saturating_sub(observers).max(1)).min(count - 1);
    let observers = observers.min(count - crashes);
    let times_per_crash: Vec<Vec<f64>> =
        (0..crashes).map(|crash| detection_times(hosts, count, observers, count - 1 - crash)).collect();
    let slowest = times_per_crash.iter().map(|times| times.iter().copied().fold(0.0, f64::max));
    let crash_seconds = slowest.sum::<f64>() / crashes as f64;
    let mut times = times_per_crash.concat();
    times.sort_by(f64::total_cmp);
    let remaining_share = |index: usize| (times.len() - 1 - index) as f64 / times.len() as f64;

    FleetMetrics {
        convergence_seconds,
        mean_bytes_per_second: rates.iter().sum::<f64>() / count as f64,
        max_bytes_per_second: rates.iter().copied().fold(0.0, f64::max),
        cpu_and_memory,
        mean_age: ages.iter().sum::<f64>() / ages.len() as f64,
        p99_age: ages[ages.len() * 99 / 100],
        crash_seconds,
        interval,
        seconds,
        ages: age_histogram(&ages),
        traffic_series,
        detection_curve: times.iter().enumerate().map(|(index, seconds)| (*seconds, remaining_share(index))).collect(),
    }
}

/// Crashes the host at `index` and returns the seconds that each watcher takes to exclude it.
fn detection_times(hosts: &mut dyn MeasuredFleet, count: usize, observers: usize, index: usize) -> Vec<f64> {
    // Vary the delay so that crashes are not synchronized with any timer.
    hosts.advance(Duration::from_millis(1_700 + 130 * (index as u64 % 10)));
    hosts.crash(index);
    let start_time = hosts.elapsed();
    let mut detected_after = vec![None; observers];
    while detected_after.contains(&None) {
        hosts.advance(POLL_INTERVAL_MIN.max(POLL_INTERVAL_PER_HOST * u32::try_from(count).unwrap()));
        let seconds = (hosts.elapsed() - start_time).as_secs_f64();
        assert!(seconds < DETECTION_TIMEOUT.as_secs_f64(), "the crash of host {index} was not detected");
        for (observer, detected) in detected_after.iter_mut().enumerate().filter(|(_, detected)| detected.is_none()) {
            *detected = (!hosts.lists_as_available(observer, index)).then_some(seconds);
        }
    }
    detected_after.into_iter().flatten().collect()
}

/// Returns a normalized histogram of the sorted `ages`, with bins of T / 10.
fn age_histogram(ages: &[f64]) -> Vec<f64> {
    let mut shares = vec![0.0; ages.last().map_or(0, |oldest| (oldest * 10.0) as usize + 1)];
    ages.iter().for_each(|age| shares[(age * 10.0) as usize] += 1.0 / ages.len() as f64);
    shares
}

impl FleetMetrics {
    /// Returns the chart data, with `name` as the legend label.
    pub fn to_plotted_run<'a>(&'a self, name: &'a str) -> PlottedRun<'a> {
        PlottedRun {
            name,
            interval_seconds: self.interval.as_secs_f64(),
            seconds: self.seconds,
            ages: &self.ages,
            bytes: &self.traffic_series,
            crash_detection_seconds: self.detection_curve.last().map(|(seconds, _)| *seconds),
            detection_curve: &self.detection_curve,
        }
    }
}

impl MeasuredFleet for DaemonFleet {
    fn advance(&mut self, duration: Duration) {
        thread::sleep(duration);
    }

    fn elapsed(&self) -> Duration {
        self.started.elapsed()
    }

    fn is_converged(&self, observers: usize) -> bool {
        self.lab.hosts()[..observers]
            .iter()
            .all(|host| host.available_hosts().is_ok_and(|available| available.len() == self.lab.hosts().len()))
    }

    fn sent_bytes(&self) -> Vec<u64> {
        self.lab.traffic().iter().map(|sent| sent.bytes + FRAME_CHECK_BYTES * sent.packets).collect()
    }

    fn ages(&self, observer: usize) -> Vec<u64> {
        let table = self.lab[observer].table().unwrap();
        table.hosts.iter().filter(|view| view.id != table.own).map(|view| view.age_hundredths).collect()
    }

    fn crash(&mut self, index: usize) {
        self.lab[index].kill();
    }

    fn lists_as_available(&self, observer: usize, index: usize) -> bool {
        self.lab[observer].available_hosts().unwrap().contains(&self.lab[index].name)
    }

    fn usage(&mut self) -> Option<(f64, f64)> {
        let CpuTime { user, system } = total_cpu_time(&mut self.lab);
        Some((user + system, self.lab.hosts_mut().iter_mut().map(resident_mib).sum()))
    }
}

impl MeasuredFleet for SimulatedFleet {
    fn advance(&mut self, duration: Duration) {
        self.fleet.run(duration);
    }

    fn elapsed(&self) -> Duration {
        self.fleet.elapsed().saturating_sub(self.startup_duration)
    }

    fn is_converged(&self, _: usize) -> bool {
        self.fleet.live_hosts().count() == self.count && self.fleet.is_converged()
    }

    fn sent_bytes(&self) -> Vec<u64> {
        (0..self.count).map(|host| self.fleet.traffic(host).sent_bytes).collect()
    }

    fn ages(&self, observer: usize) -> Vec<u64> {
        let local_id = self.fleet.id(observer);
        self.fleet.table(observer).iter().filter(|view| view.id != local_id).map(|view| view.age_hundredths).collect()
    }

    fn crash(&mut self, index: usize) {
        self.fleet.kill(index);
    }

    fn lists_as_available(&self, observer: usize, index: usize) -> bool {
        self.fleet.lists_as_available(observer, self.fleet.initial_host_id(index))
    }

    fn usage(&mut self) -> Option<(f64, f64)> {
        None
    }
}

/// User and system CPU time in seconds.
#[derive(Clone, Copy, Debug)]
pub struct CpuTime {
    pub user: f64,
    pub system: f64,
}

/// Returns the cumulative CPU time of all daemons.
pub fn total_cpu_time(lab: &mut Lab) -> CpuTime {
    let ticks: Vec<[f64; 2]> = lab.hosts_mut().iter_mut().map(cpu_ticks).collect();
    let sum = |column: usize| ticks.iter().map(|ticks| ticks[column]).sum::<f64>() / TICKS_PER_SECOND;
    CpuTime { user: sum(0), system: sum(1) }
}

/// Returns the daemon's user and system CPU time in clock ticks.
fn cpu_ticks(host: &mut Host) -> [f64; 2] {
    let text = fs::read_to_string(format!("/proc/{}/stat", host.daemon().pid())).unwrap();
    let (_, fields) = text.rsplit_once(')').unwrap();
    // utime and stime are fields 14 and 15; the command name is field 2 (proc_pid_stat(5)).
    let mut fields = fields.split_whitespace().skip(11).map(|field| field.parse().unwrap());
    [fields.next().unwrap(), fields.next().unwrap()]
}
