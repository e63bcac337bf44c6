//! Takes the same measurements of real daemons and of a simulated fleet.

use std::fs;
use std::thread;
use std::time::{Duration, Instant};

use peermon::facts::{FACTS, HostFacts, Kind, Load};
use peermon::model::HostView;
use peermon::sim::Fleet;
use peermon::sim::plot::PlottedRun;

use crate::resident_of;
use crate::world::{Host, Lab};

/// Ethernet's check sequence, which interfaces don't count.
const CHECK_SEQUENCE: u64 = 4;

/// The kernel's clock ticks in a second (`CONF_CLK_TCK`), the same on all architectures of today.
const TICKS: f64 = 100.0;

/// The hosts whose tables are read: a fifth of a hundred is enough, and spares the machine.
const WATCHERS: usize = 20;

/// Hosts that crash, one after the other, and how often it is looked who offers them.
const CRASHES: usize = 12;
const GLANCE: Duration = Duration::from_millis(50);

/// A table costs whoever tells it and whoever reads it: a glance at many hosts is so much later for each of them.
const TABLE: Duration = Duration::from_micros(500);

/// All start from the first few.
const SEEDS: usize = 3;

/// Each two hosts agree on a key when they meet. Where one machine does that for more hosts than this they start one after the other, and each has so
/// long for each that is there.
pub const AT_ONCE: usize = 100;
const MEETING: Duration = Duration::from_millis(3);

/// Nobody needs so long to know all, or to notice.
const ACQUAINTED: Duration = Duration::from_secs(400);
const UNNOTICED: Duration = Duration::from_secs(60);

/// What is measured of a fleet, real or not.
#[derive(Clone, Debug)]
pub struct Figures {
    pub known_seconds: f64,
    pub bytes: f64,
    pub most_bytes: f64,
    /// Of a core, in percent; resident memory in MiB. A simulator has neither.
    pub cpu_and_memory: Option<(f64, f64)>,
    /// In T.
    pub mean_age: f64,
    pub p99_age: f64,
    /// Until none of the watchers offers a host that crashed: the mean of all crashes.
    pub crash_seconds: f64,
    interval: Duration,
    seconds: f64,
    ages: Vec<f64>,
    bytes_in_time: Vec<f64>,
    offered: Vec<(f64, f64)>,
}

/// Hosts, wherever their time passes.
trait Hosts {
    fn pass(&mut self, span: Duration);
    /// Since the last one was started.
    fn elapsed(&self) -> Duration;
    /// Whether each of the first `watchers` offers all.
    fn is_whole(&self, watchers: usize) -> bool;
    /// Bytes of each host so far.
    fn sent(&self) -> Vec<u64>;
    /// Of the others that a host shows, in hundredths of a second.
    fn ages(&self, who: usize) -> Vec<u64>;
    fn crash(&mut self, place: usize);
    fn offers(&self, who: usize, place: usize) -> bool;
    /// Seconds on a processor, and MiB of memory, of all together.
    fn usage(&mut self) -> Option<(f64, f64)>;
}

struct Daemons {
    lab: Lab,
    started: Instant,
}

struct Simulated {
    fleet: Fleet,
    count: usize,
    /// When the last one was started.
    start: Duration,
}

/// A lab whose daemons are to tell their load each `interval`.
pub fn lab(count: usize, interval: Duration) -> Lab {
    let mut lab = Lab::seeded(count, SEEDS.min(count));
    for host in lab.hosts_mut() {
        host.take("-n");
        host.give(&["-n", &interval.as_secs().to_string()]);
    }
    lab
}

/// Starts all daemons. Says when the last one was started, and how long that took.
pub fn start(lab: &mut Lab) -> (Instant, Duration) {
    let begin = Instant::now();
    let meeting = if lab.hosts().len() > AT_ONCE { MEETING } else { Duration::ZERO };
    for (there, host) in (0..).zip(lab.hosts_mut()) {
        host.start();
        thread::sleep(meeting * there);
    }
    (Instant::now(), begin.elapsed())
}

/// The same in virtual time.
pub fn simulated(count: usize, interval: Duration, start: Duration) -> Fleet {
    let mut fleet = Fleet::new(1).interval(interval).seeds(SEEDS.min(count)).start_within(start).hosts(count);
    fleet.run(start);
    fleet
}

/// Of real daemons, and of the same fleet in virtual time: as long a start, and hosts that say the same of themselves.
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

/// What makes reports of the size that this daemon's have.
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

    // Nobody asks them anything meanwhile.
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

    // One of few is not missed by many.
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

/// After how many seconds each watcher no longer offers the host at `place`, which crashes.
fn noticed(hosts: &mut dyn Hosts, count: usize, watchers: usize, place: usize) -> Vec<f64> {
    // Not in step with anything.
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

/// The share of the ages in each tenth of T.
fn shares(ages: &[f64]) -> Vec<f64> {
    let mut shares = vec![0.0; ages.last().map_or(0, |oldest| (oldest * 10.0) as usize + 1)];
    ages.iter().for_each(|age| shares[(age * 10.0) as usize] += 1.0 / ages.len() as f64);
    shares
}

impl Figures {
    /// As it is drawn.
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

/// Seconds on a processor.
#[derive(Clone, Copy, Debug)]
pub struct Processor {
    pub own: f64,
    pub kernel: f64,
}

/// What all daemons have used so far.
pub fn processor(lab: &mut Lab) -> Processor {
    let used: Vec<[f64; 2]> = lab.hosts_mut().iter_mut().map(used).collect();
    let sum = |which: usize| used.iter().map(|used| used[which]).sum::<f64>() / TICKS;
    Processor { own: sum(0), kernel: sum(1) }
}

/// Ticks of its own and in the kernel.
fn used(host: &mut Host) -> [f64; 2] {
    let text = fs::read_to_string(format!("/proc/{}/stat", host.daemon().pid())).unwrap();
    let (_, fields) = text.rsplit_once(')').unwrap();
    // utime and stime: fields 14 and 15, where the name is the second (proc_pid_stat(5)).
    let mut fields = fields.split_whitespace().skip(11).map(|field| field.parse().unwrap());
    [fields.next().unwrap(), fields.next().unwrap()]
}
