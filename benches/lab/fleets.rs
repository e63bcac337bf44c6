//! Takes the same measurements of real daemons and of a simulated fleet.

use std::fs;
use std::thread;
use std::time::{Duration, Instant};

use peermon::cluster::sim::Fleet;
use peermon::cluster::sim::plot::PlottedRun;
use peermon::facts::{FACTS, HostFacts, Kind, Load};
use peermon::model::HostView;

use crate::harness::{Host, Lab};
use crate::resident_of;

/// The size of the Ethernet frame check sequence, which interface counters exclude.
const CHECK_SEQUENCE: u64 = 4;

/// Clock ticks per second (`_SC_CLK_TCK`), which is the same on all current architectures.
const TICKS: f64 = 100.0;

/// The number of hosts whose tables are sampled. Querying all of them would add load to the machine.
const WATCHERS: usize = 20;

/// The number of hosts that crash in sequence, and the minimum polling interval for detecting each crash.
const CRASHES: usize = 12;
const GLANCE: Duration = Duration::from_millis(50);

/// The polling interval per host in the fleet. Larger tables cost more to send and read, so they are polled less often.
const TABLE: Duration = Duration::from_micros(500);

/// The first `SEEDS` hosts are the seed hosts.
const SEEDS: usize = 3;

/// Each pair of hosts performs a key exchange on first contact. To spread that cost on one machine, fleets larger than
/// `AT_ONCE` pause after starting each daemon, for `MEETING` per daemon that was already running.
pub const AT_ONCE: usize = 100;
const MEETING: Duration = Duration::from_millis(3);

/// Timeouts for convergence and for crash detection.
const ACQUAINTED: Duration = Duration::from_secs(400);
const UNNOTICED: Duration = Duration::from_secs(60);

/// The measurements of a real or simulated fleet.
#[derive(Clone, Debug)]
pub struct Figures {
    pub known_seconds: f64,
    pub bytes: f64,
    pub most_bytes: f64,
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
    bytes_in_time: Vec<f64>,
    offered: Vec<(f64, f64)>,
}

/// A fleet that runs in real or virtual time.
trait Hosts {
    fn pass(&mut self, span: Duration);
    /// The time since the last host was started.
    fn elapsed(&self) -> Duration;
    /// Whether each of the first `watchers` hosts lists all hosts as available.
    fn is_whole(&self, watchers: usize) -> bool;
    /// The cumulative bytes sent by each host.
    fn sent(&self) -> Vec<u64>;
    /// The ages of the peers in the table of host `who`, in hundredths of a second.
    fn ages(&self, who: usize) -> Vec<u64>;
    fn crash(&mut self, place: usize);
    fn offers(&self, who: usize, place: usize) -> bool;
    /// The total CPU time in seconds and resident memory in MiB of all hosts.
    fn usage(&mut self) -> Option<(f64, f64)>;
}

struct Daemons {
    lab: Lab,
    started: Instant,
}

struct Simulated {
    fleet: Fleet,
    count: usize,
    /// The time at which the last host was started.
    start: Duration,
}

/// Creates a lab whose daemons report every `interval`, without starting them.
pub fn lab(count: usize, interval: Duration) -> Lab {
    let mut lab = Lab::seeded(count, SEEDS.min(count));
    for host in lab.hosts_mut() {
        host.take("-n");
        host.give(&["-n", &interval.as_secs().to_string()]);
    }
    lab
}

/// Starts all daemons. Returns the time at which the startup ended, and its duration.
pub fn start(lab: &mut Lab) -> (Instant, Duration) {
    let begin = Instant::now();
    let meeting = if lab.hosts().len() > AT_ONCE { MEETING } else { Duration::ZERO };
    for (there, host) in (0..).zip(lab.hosts_mut()) {
        host.start();
        thread::sleep(meeting * there);
    }
    (Instant::now(), begin.elapsed())
}

/// Creates a simulated fleet whose hosts start within `start`, and runs it for that long.
pub fn simulated(count: usize, interval: Duration, start: Duration) -> Fleet {
    let mut fleet = Fleet::new(1).interval(interval).seeds(SEEDS.min(count)).start_within(start).hosts(count);
    fleet.run(start);
    fleet
}

/// Measures real daemons, then a simulated fleet with the same startup duration and the same metrics.
pub fn of_both(count: usize, interval: Duration) -> [Figures; 2] {
    let mut lab = lab(count, interval);
    let (started, start) = self::start(&mut lab);
    let mut daemons = Daemons { lab, started };
    let real = look(&mut daemons, count, interval);
    let table = daemons.lab[0].table().unwrap();
    drop(daemons);
    let mut fleet = simulated(count, interval, start);
    for (host, view) in table.hosts.iter().enumerate() {
        fleet.set_facts(host, reported(view));
    }
    [real, look(&mut Simulated { fleet, count, start }, count, interval)]
}

/// Returns metrics that give a simulated host's reports the same size as this daemon's.
fn reported(view: &HostView) -> HostFacts {
    let HostView { load1_hundredths, memory_available_mib, cores, memory_total_mib, .. } = *view;
    let load = Load { load1_hundredths, memory_available_mib };
    let mut facts = HostFacts { load, cores, memory_total_mib, ..HostFacts::default() };
    for fact in FACTS.iter().filter(|fact| fact.kind == Kind::Quick) {
        view.further.get(fact.number).into_iter().for_each(|bytes| facts.more_quick.put(fact.number, bytes));
    }
    facts
}

fn look(hosts: &mut dyn Hosts, count: usize, interval: Duration) -> Figures {
    let watchers = WATCHERS.min(count);
    while !hosts.is_whole(watchers) || !hosts.is_whole(count) {
        assert!(hosts.elapsed() < ACQUAINTED, "the fleet did not converge");
        hosts.pass(if count > AT_ONCE { Duration::from_secs(1) } else { Duration::from_millis(10) });
    }
    let known_seconds = hosts.elapsed().as_secs_f64();
    hosts.pass(interval * 6);

    // Measure traffic and CPU time without any queries.
    let (begin, before, busy) = (hosts.elapsed(), hosts.sent(), hosts.usage());
    let steps = (30.0 / interval.as_secs_f64()).ceil().max(8.0) as usize;
    let mut totals = vec![before.iter().sum::<u64>()];
    for _ in 0..steps {
        hosts.pass(interval);
        totals.push(hosts.sent().iter().sum());
    }
    let (after, seconds) = (hosts.sent(), (hosts.elapsed() - begin).as_secs_f64());
    let rates: Vec<f64> = after.iter().zip(before).map(|(after, before)| (after - before) as f64 / seconds).collect();
    let of_one = seconds * count as f64;
    let cpu_and_memory = hosts
        .usage()
        .zip(busy)
        .map(|((seconds, memory), (before, _))| ((seconds - before) / of_one * 100.0, memory / count as f64));
    let bytes_in_time = totals.windows(2).map(|pair| (pair[1] - pair[0]) as f64 * steps as f64 / of_one).collect();

    let hundredth = interval.as_secs_f64() * 100.0;
    let mut ages: Vec<f64> = Vec::new();
    for _ in 0..28 {
        hosts.pass(interval / 7);
        ages.extend((0..watchers).flat_map(|who| hosts.ages(who)).map(|age| age as f64 / hundredth));
    }
    ages.sort_by(f64::total_cmp);

    // In a small fleet, crash fewer hosts so that enough remain to observe the crashes.
    let crashes = CRASHES.min(count.saturating_sub(watchers).max(1)).min(count - 1);
    let watchers = watchers.min(count - crashes);
    let noticed: Vec<Vec<f64>> = (0..crashes).map(|crash| noticed(hosts, count, watchers, count - 1 - crash)).collect();
    let last = noticed.iter().map(|times| times.iter().copied().fold(0.0, f64::max));
    let crash_seconds = last.sum::<f64>() / crashes as f64;
    let mut times = noticed.concat();
    times.sort_by(f64::total_cmp);
    let left = |place: usize| (times.len() - 1 - place) as f64 / times.len() as f64;

    Figures {
        known_seconds,
        bytes: rates.iter().sum::<f64>() / count as f64,
        most_bytes: rates.iter().copied().fold(0.0, f64::max),
        cpu_and_memory,
        mean_age: ages.iter().sum::<f64>() / ages.len() as f64,
        p99_age: ages[ages.len() * 99 / 100],
        crash_seconds,
        interval,
        seconds,
        ages: shares(&ages),
        bytes_in_time,
        offered: times.iter().enumerate().map(|(place, seconds)| (*seconds, left(place))).collect(),
    }
}

/// Crashes the host at `place` and returns the seconds that each watcher takes to exclude it.
fn noticed(hosts: &mut dyn Hosts, count: usize, watchers: usize, place: usize) -> Vec<f64> {
    // Vary the delay so that crashes are not synchronized with any timer.
    hosts.pass(Duration::from_millis(1_700 + 130 * (place as u64 % 10)));
    hosts.crash(place);
    let begin = hosts.elapsed();
    let mut noticed = vec![None; watchers];
    while noticed.contains(&None) {
        hosts.pass(GLANCE.max(TABLE * u32::try_from(count).unwrap()));
        let seconds = (hosts.elapsed() - begin).as_secs_f64();
        assert!(seconds < UNNOTICED.as_secs_f64(), "the crash of host {place} was not detected");
        for (who, noticed) in noticed.iter_mut().enumerate().filter(|(_, noticed)| noticed.is_none()) {
            *noticed = (!hosts.offers(who, place)).then_some(seconds);
        }
    }
    noticed.into_iter().flatten().collect()
}

/// Returns a normalized histogram of the sorted `ages`, with bins of T / 10.
fn shares(ages: &[f64]) -> Vec<f64> {
    let mut shares = vec![0.0; ages.last().map_or(0, |oldest| (oldest * 10.0) as usize + 1)];
    ages.iter().for_each(|age| shares[(age * 10.0) as usize] += 1.0 / ages.len() as f64);
    shares
}

impl Figures {
    /// Returns the chart data, with `name` as the legend label.
    pub fn plotted<'a>(&'a self, name: &'a str) -> PlottedRun<'a> {
        PlottedRun {
            name,
            interval_seconds: self.interval.as_secs_f64(),
            seconds: self.seconds,
            ages: &self.ages,
            bytes: &self.bytes_in_time,
            crash_seconds: self.offered.last().map(|(seconds, _)| *seconds),
            offered: &self.offered,
        }
    }
}

impl Hosts for Daemons {
    fn pass(&mut self, span: Duration) {
        thread::sleep(span);
    }

    fn elapsed(&self) -> Duration {
        self.started.elapsed()
    }

    fn is_whole(&self, watchers: usize) -> bool {
        self.lab.hosts()[..watchers]
            .iter()
            .all(|host| host.offers().is_ok_and(|all| all.len() == self.lab.hosts().len()))
    }

    fn sent(&self) -> Vec<u64> {
        self.lab.sent().iter().map(|sent| sent.bytes + CHECK_SEQUENCE * sent.packets).collect()
    }

    fn ages(&self, who: usize) -> Vec<u64> {
        let table = self.lab[who].table().unwrap();
        table.hosts.iter().filter(|view| view.id != table.own).map(|view| view.age_hundredths).collect()
    }

    fn crash(&mut self, place: usize) {
        self.lab[place].kill();
    }

    fn offers(&self, who: usize, place: usize) -> bool {
        self.lab[who].offers().unwrap().contains(&self.lab[place].name)
    }

    fn usage(&mut self) -> Option<(f64, f64)> {
        let Processor { own, kernel } = processor(&mut self.lab);
        Some((own + kernel, self.lab.hosts_mut().iter_mut().map(resident_of).sum()))
    }
}

impl Hosts for Simulated {
    fn pass(&mut self, span: Duration) {
        self.fleet.run(span);
    }

    fn elapsed(&self) -> Duration {
        self.fleet.elapsed().saturating_sub(self.start)
    }

    fn is_whole(&self, _: usize) -> bool {
        self.fleet.living().count() == self.count && self.fleet.everyone_knows_everyone()
    }

    fn sent(&self) -> Vec<u64> {
        (0..self.count).map(|host| self.fleet.traffic(host).sent_bytes).collect()
    }

    fn ages(&self, who: usize) -> Vec<u64> {
        let own = self.fleet.id(who);
        self.fleet.table(who).iter().filter(|view| view.id != own).map(|view| view.age_hundredths).collect()
    }

    fn crash(&mut self, place: usize) {
        self.fleet.kill(place);
    }

    fn offers(&self, who: usize, place: usize) -> bool {
        self.fleet.offers(who, self.fleet.id_at_start(place))
    }

    fn usage(&mut self) -> Option<(f64, f64)> {
        None
    }
}

/// User (`own`) and system (`kernel`) CPU time in seconds.
#[derive(Clone, Copy, Debug)]
pub struct Processor {
    pub own: f64,
    pub kernel: f64,
}

/// Returns the cumulative CPU time of all daemons.
pub fn processor(lab: &mut Lab) -> Processor {
    let used: Vec<[f64; 2]> = lab.hosts_mut().iter_mut().map(used).collect();
    let sum = |which: usize| used.iter().map(|used| used[which]).sum::<f64>() / TICKS;
    Processor { own: sum(0), kernel: sum(1) }
}

/// Returns the daemon's user and system CPU time in clock ticks.
fn used(host: &mut Host) -> [f64; 2] {
    let text = fs::read_to_string(format!("/proc/{}/stat", host.daemon().pid())).unwrap();
    let (_, fields) = text.rsplit_once(')').unwrap();
    // utime and stime are fields 14 and 15; the command name is field 2 (proc_pid_stat(5)).
    let mut fields = fields.split_whitespace().skip(11).map(|field| field.parse().unwrap());
    [fields.next().unwrap(), fields.next().unwrap()]
}
