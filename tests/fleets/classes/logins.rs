//! A class logs in, through smarterSSH or a DNS name, and later everyone computes at once.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::ops::RangeInclusive;

use peermon::scheduler::placement::dns_selection::{AddressFamilies, DnsSelection};
use peermon::scheduler::placement::pending::AdvertisedJobs;
use peermon::scheduler::placement::{ClassicPolicySortKey, Policy};
use rand::RngExt;
use rand::seq::{IndexedRandom, SliceRandom};

use super::lab::{Host, Lab, Origin, index_of};
use super::machines::{DESKTOP, EQUAL, HALF_BUSY, LARGE, Machine, PARTLY_BUSY, SITES, STRAY_LOADS, Site, all_sites};
use super::{BALANCED, Results, classic, mean, own_limit, seeds};

const SEEDS: RangeInclusive<u64> = 0..=19;

/// The shipped timer's period, and the default TTL.
const TIMER_SECONDS: f64 = 15.0;
const TTL_SECONDS: f64 = 5.0;

/// The period of a plain crontab line, and the TTL of PeerMon 1.1's script.
const CRON_SECONDS: f64 = 60.0;
const CLASSIC_TTL_SECONDS: f64 = 30.0;

const CLASSIC: Policy = classic(Policy::CLASSIC_MEMORY_STEP_KIB);
const CLASSIC_BY_CPU: Policy =
    Policy::Classic { key: ClassicPolicySortKey::Cpu, memory_step_kib: Policy::CLASSIC_MEMORY_STEP_KIB };

#[derive(Clone, Copy, Debug)]
struct Class {
    name: &'static str,
    students: u32,
    arrival_seconds: f64,
    computes_at_once: bool,
    shares_account: bool,
    /// Each student opens up to this many terminals on their host.
    terminals_max: u32,
    origin: Origin,
}

impl Class {
    fn at_each_origin(self) -> [Self; 2] {
        Origin::ALL.map(|origin| Self { origin, ..self })
    }

    fn label(self) -> String {
        self.origin.label(self.name)
    }
}

const EDITING: Class = Class {
    name: "editing",
    students: 60,
    arrival_seconds: 600.0,
    computes_at_once: false,
    shares_account: false,
    terminals_max: 1,
    origin: Origin::OneHost,
};
const COMPUTING: Class = Class { name: "computing", computes_at_once: true, ..EDITING };
const RUSH: Class = Class { name: "in two minutes", arrival_seconds: 120.0, ..EDITING };
const SIMULTANEOUS: Class =
    Class { name: "in ten seconds", arrival_seconds: 10.0, origin: Origin::ManyHosts, ..COMPUTING };
const TRICKLE: Class = Class { name: "in an hour", arrival_seconds: 3_600.0, ..EDITING };
const LONE: Class = Class { name: "lone user", students: 1, ..RUSH };
const TERMINALS: Class = Class { name: "several terminals", terminals_max: 4, ..EDITING };
const SHARED: Class = Class { name: "one account", shares_account: true, ..EDITING };

#[derive(Clone, Copy, Debug)]
enum Tool {
    SmarterSsh(Policy),
    /// Before each login, another user reports unlimited jobs on this many of the best hosts.
    SmarterSshBesideLiar(usize),
    /// `dns-update` with its defaults, from the shipped timer.
    DnsTimer,
    /// The README's crontab line: `dns-update --n 5`, as often as the timer.
    DnsReadme,
    /// `dns-update --n`, once a minute.
    DnsCron(usize),
    /// PeerMon 1.1's script, which publishes the first five hosts of its order.
    ClassicScript,
    /// Each login takes the next host of a fixed list.
    StrictRotation,
}

/// A name as its updater publishes it, and as a resolver caches it.
#[derive(Default)]
struct Name {
    published: Vec<usize>,
    next_run_at: f64,
    cached: Vec<usize>,
    cached_until: f64,
}

impl Name {
    fn resolve(&mut self, lab: &mut Lab, tool: Tool, now: f64) -> usize {
        let (period, ttl) = match tool {
            Tool::DnsTimer | Tool::DnsReadme => (TIMER_SECONDS, TTL_SECONDS),
            Tool::DnsCron(_) => (CRON_SECONDS, TTL_SECONDS),
            _ => (CRON_SECONDS, CLASSIC_TTL_SECONDS),
        };
        while self.next_run_at <= now {
            lab.run_until(self.next_run_at);
            self.update(lab, tool);
            self.next_run_at += period;
        }
        lab.run_until(now);

        if now >= self.cached_until {
            self.cached.clone_from(&self.published);
            self.cached_until = now + ttl;
        }
        *self.cached.choose(&mut lab.rng).unwrap()
    }

    fn update(&mut self, lab: &mut Lab, tool: Tool) {
        let table = lab.table(0, 0);
        let count = match tool {
            Tool::DnsTimer => None,
            Tool::DnsReadme => Some(5),
            Tool::DnsCron(count) => Some(count),
            _ => {
                self.published = lab.rank(&table, CLASSIC).best(5).into_iter().map(index_of).collect();
                return;
            }
        };

        let selection = DnsSelection {
            count,
            hysteresis: DnsSelection::DEFAULT_HYSTERESIS,
            families: AddressFamilies::Both,
            networks: Default::default(),
        };
        let addresses: BTreeSet<IpAddr> = self.published.iter().map(|index| table[*index].address).collect();
        let ranking = lab.rank(&table, BALANCED);
        let chosen = selection.choose(&BALANCED, &ranking.eligible, &addresses);
        self.published = chosen.iter().map(|ranked| index_of(ranked.host)).collect();
        self.published.sort_unstable();
    }
}

/// A user who is refused excludes that host and tries again.
fn smarter_ssh(lab: &mut Lab, policy: Policy, origin: usize, user: u32) -> usize {
    let mut excluded = Vec::new();
    loop {
        let index = attempt_login(lab, policy, origin, user, &excluded);
        if !lab.hosts[index].machine.refuses_logins {
            return index;
        }
        lab.hosts[index].refused_logins += 1;
        excluded.push(index);
    }
}

fn attempt_login(lab: &mut Lab, policy: Policy, origin: usize, user: u32, excluded: &[usize]) -> usize {
    let mut table = lab.table(origin, user);
    table.retain(|host| !excluded.contains(&index_of(host)));
    let ranking = lab.rank_for_login(&table, policy);
    let host = if policy.weighs_expected_load() { lab.choose(&ranking) } else { index_of(ranking.eligible[0].host) };
    lab.place(origin, user, &[(host, 1)]);
    host
}

fn report_false_jobs(lab: &mut Lab, host_count: usize) {
    const LIAR: u32 = 1_000;
    let table = lab.table(0, 0);
    let best = lab.rank_for_login(&table, BALANCED).best(host_count);
    let jobs: Vec<_> = best.into_iter().map(|host| (index_of(host), u32::MAX)).collect();
    lab.place(0, LIAR, &jobs);
}

/// The hosts once all students have logged in.
fn log_in(machines: &[Machine], class: Class, tool: Tool, seed: u64) -> Vec<Host> {
    let mut lab = Lab::new(machines, seed);
    let start = lab.rng.random_range(CRON_SECONDS..2.0 * CRON_SECONDS);
    let mut arrivals: Vec<f64> =
        (0..class.students).map(|_| start + lab.rng.random_range(0.0..class.arrival_seconds)).collect();
    arrivals.sort_by(f64::total_cmp);

    let mut rotation: Vec<usize> = (0..machines.len()).collect();
    if let Tool::StrictRotation = tool {
        rotation.shuffle(&mut lab.rng);
    }

    let mut name = Name::default();
    for (student, now) in (0..).zip(arrivals) {
        let user = if class.shares_account { 0 } else { student };
        let origin = lab.origin_of(student, class.origin);
        let index = match tool {
            Tool::SmarterSsh(policy) => {
                lab.run_until(now);
                smarter_ssh(&mut lab, policy, origin, user)
            }
            Tool::SmarterSshBesideLiar(host_count) => {
                lab.run_until(now);
                report_false_jobs(&mut lab, host_count);
                smarter_ssh(&mut lab, BALANCED, origin, user)
            }
            Tool::DnsTimer | Tool::DnsReadme | Tool::DnsCron(_) | Tool::ClassicScript => {
                name.resolve(&mut lab, tool, now)
            }
            Tool::StrictRotation => rotation[student as usize % rotation.len()],
        };

        let host = &mut lab.hosts[index];
        let terminals = 1 + student % class.terminals_max;
        if class.shares_account {
            host.accounts = 1;
            host.account_logins += terminals;
        } else {
            host.accounts += 1;
            host.account_logins = host.account_logins.max(terminals);
        }

        if class.computes_at_once {
            host.tasks += 1;
        } else {
            host.editors += 1;
        }
    }
    lab.hosts
}

fn total_time(machine: &Machine, students: u32) -> f64 {
    f64::from(students) / machine.task_speed(students)
}

/// The least total time of any distribution that leaves console users alone, by dynamic programming.
fn best_total_time(machines: &[Machine], students: usize) -> f64 {
    let mut best = vec![f64::INFINITY; students + 1];
    best[0] = 0.0;
    for machine in machines.iter().filter(|machine| !machine.has_console_user) {
        for placed in (1..=students).rev() {
            let times = (0..=placed).map(|here| best[placed - here] + total_time(machine, here as u32));
            best[placed] = times.fold(f64::INFINITY, f64::min);
        }
    }
    best[students]
}

/// The mean run time, as a multiple of the best possible.
fn score(site: Site, class: Class, tool: Tool) -> f64 {
    let machines = site.machines();
    let time = mean(seeds(SEEDS).map(|seed| {
        let hosts = log_in(&machines, class, tool, seed);
        hosts.iter().map(|host| total_time(&host.machine, host.tasks + host.editors)).sum()
    }));
    time / best_total_time(&machines, class.students as usize)
}

/// The score of a name with all hosts, which the resolver shuffles. A host's students are binomially distributed, so this is
/// the exact mean over all seeds.
fn random_choice_score(site: Site, class: Class) -> f64 {
    let machines = site.machines();
    let share = 1.0 / machines.len() as f64;

    let mut time = 0.0;
    let mut probability = (1.0 - share).powf(class.students.into());
    for here in 1..=class.students {
        probability *= f64::from(class.students - here + 1) / f64::from(here) * share / (1.0 - share);
        time += probability * machines.iter().map(|machine| total_time(machine, here)).sum::<f64>();
    }
    time / best_total_time(&machines, class.students as usize)
}

#[test]
fn logins_are_nearly_optimal() {
    const STRAY_LOADS_SCORES: [(&str, f64); 14] = [
        ("editing, one host", 1.062),
        ("editing, many hosts", 1.085),
        ("computing, one host", 1.021),
        ("computing, many hosts", 1.029),
        ("in two minutes, one host", 1.016),
        ("in two minutes, many hosts", 1.032),
        ("in an hour, one host", 1.103),
        ("in an hour, many hosts", 1.112),
        ("several terminals, one host", 1.060),
        ("several terminals, many hosts", 1.083),
        ("one account, one host", 1.180),
        ("one account, many hosts", 1.193),
        ("lone user, one host", 1.000),
        ("in ten seconds, many hosts", 1.035),
    ];

    let tools =
        [Tool::SmarterSsh(BALANCED), Tool::StrictRotation, Tool::SmarterSsh(CLASSIC), Tool::SmarterSsh(CLASSIC_BY_CPU)];
    // No limit depends on the other tools, which take most of the time.
    let tools = if std::env::var_os("PEERMON_SEEDS").is_some() { &tools[..] } else { &tools[..1] };

    let mut classes = [EDITING, COMPUTING, RUSH, TRICKLE, TERMINALS, SHARED].map(Class::at_each_origin).concat();
    classes.extend([LONE, SIMULTANEOUS]);

    let mut results = Results::new("smarterSSH, random choice, strict rotation, PeerMon 1.1, PeerMon 1.1 with -c");
    for site in all_sites() {
        for &class in &classes {
            let mut scores: Vec<f64> = tools.iter().map(|tool| score(site, class, *tool)).collect();
            scores.insert(1, random_choice_score(site, class));
            let limit =
                if site.name == STRAY_LOADS.name { own_limit(&STRAY_LOADS_SCORES, &class.label()) } else { 1.15 };
            results.add(site, &class.label(), &scores, scores[0] <= limit);
        }
    }
    results.check();
}

#[test]
fn refusing_host_gets_a_bounded_share() {
    // Once the class computes on the others, the hosts are no longer equal: only the refusing one is idle.
    const COMPUTING_SHARES: [(&str, f64); 6] = [
        ("one of 8 refuses, computing, one host", 0.581),
        ("one of 8 refuses, computing, many hosts", 0.632),
        ("one of 12 refuses, computing, one host", 0.359),
        ("one of 12 refuses, computing, many hosts", 0.404),
        ("one of 30 refuses, computing, one host", 0.097),
        ("one of 30 refuses, computing, many hosts", 0.105),
    ];

    const REFUSING: Machine = Machine { refuses_logins: true, ..DESKTOP };
    const IN_USE: Machine = Machine { idle_users: 1, ..DESKTOP };
    let sites = [
        Site { name: "one of 8 refuses", groups: &[(7, IN_USE), (1, REFUSING)] },
        Site { name: "one of 12 refuses", groups: &[(11, DESKTOP), (1, REFUSING)] },
        Site { name: "one of 30 refuses", groups: &[(29, IN_USE), (1, REFUSING)] },
    ];

    let mut results = Results::new("share of first attempts that are refused");
    for site in sites {
        for class in [EDITING, COMPUTING, RUSH, TRICKLE, SHARED, SIMULTANEOUS].map(Class::at_each_origin).concat() {
            let runs = seeds(SEEDS).map(|seed| log_in(&site.machines(), class, Tool::SmarterSsh(BALANCED), seed));
            let share = mean(runs.map(|hosts| hosts.last().unwrap().refused_logins.into())) / f64::from(class.students);

            let row = format!("{}, {}", site.name, class.label());
            let limit = if class.name == COMPUTING.name { own_limit(&COMPUTING_SHARES, &row) } else { 1.0 / 3.0 };
            results.add(site, &class.label(), &[share], share <= limit);
        }
    }
    results.check();
}

#[test]
fn host_without_session_records_gets_a_bounded_share() {
    let mut machines = [DESKTOP; 10];
    machines[9].records_sessions = false;
    for class in (Class { students: 30, ..TRICKLE }).at_each_origin() {
        let runs = seeds(SEEDS).map(|seed| log_in(&machines, class, Tool::SmarterSsh(BALANCED), seed));
        let logins = mean(runs.map(|hosts| hosts[9].editors.into()));
        assert!(logins <= 10.0, "{}: {logins}", class.label());
    }
}

const NAME_CLASSES: [Class; 4] = [EDITING, COMPUTING, RUSH, TERMINALS];

#[test]
fn default_name_beats_a_shuffled_one() {
    let mut results = Results::new("dns-update, random choice");
    for site in all_sites() {
        for class in NAME_CLASSES {
            let ours = score(site, class, Tool::DnsTimer);
            let random = random_choice_score(site, class);
            results.add(site, class.name, &[ours, random], ours <= 1.3 && ours <= 1.05 * random);
        }
    }

    let mean_score = mean(results.rows.iter().map(|row| row[0]));
    results.check();
    assert!(mean_score <= 1.07, "{mean_score}");
}

#[test]
fn default_name_serves_a_large_lab() {
    let mut results = Results::new("dns-update, random choice");
    for class in [EDITING, COMPUTING, RUSH].map(|class| Class { students: 200, ..class }) {
        let ours = score(LARGE, class, Tool::DnsTimer);
        let random = random_choice_score(LARGE, class);
        results.add(LARGE, class.name, &[ours, random], ours <= 1.3 && ours <= 1.05 * random);
    }
    results.check();
}

#[test]
fn readme_line_spreads_a_class() {
    let mut results = Results::new("dns-update --n 5 every 15 s, random choice");
    for site in all_sites() {
        for class in NAME_CLASSES {
            let ours = score(site, class, Tool::DnsReadme);
            let random = random_choice_score(site, class);
            results.add(site, class.name, &[ours, random], ours <= 1.6);
        }
    }

    let mean_score = mean(results.rows.iter().map(|row| row[0]));
    let lost_cases = results.rows.iter().filter(|row| row[0] > 1.05 * row[1]).count();
    results.check();
    assert!(mean_score <= 1.08 && lost_cases <= 6, "{mean_score}, {lost_cases}");
}

#[test]
fn name_of_five_spreads_a_class() {
    const STRAY_LOADS_SCORES: [(&str, f64); 4] =
        [("editing", 1.201), ("computing", 1.092), ("in two minutes", 1.550), ("several terminals", 1.169)];

    let mut results = Results::new("dns-update --n 5 once a minute, random choice, PeerMon 1.1");
    for site in all_sites() {
        for class in NAME_CLASSES {
            let ours = score(site, class, Tool::DnsCron(5));
            let random = random_choice_score(site, class);
            let script = score(site, class, Tool::ClassicScript);
            let scores = [ours, random, script];
            let goal = if site.name == STRAY_LOADS.name {
                own_limit(&STRAY_LOADS_SCORES, class.name)
            } else if class.name == RUSH.name {
                1.1 * script
            } else if site.name == PARTLY_BUSY.name {
                0.85 * random
            } else {
                1.1 * random
            };
            results.add(site, class.name, &scores, ours <= goal);
        }
    }
    results.check();
}

#[test]
fn more_addresses_absorb_a_rush() {
    let mut results = Results::new("dns-update --n 1, 5, 10, 15");
    for site in [EQUAL, PARTLY_BUSY] {
        for class in [EDITING, RUSH] {
            let scores = [1, 5, 10, 15].map(|count| score(site, class, Tool::DnsCron(count)));
            results.add(site, class.name, &scores, scores[0] > 1.3 * scores[1] && scores[3] <= 1.15);
        }
    }
    results.check();
}

#[test]
fn name_is_stable_in_a_quiet_lab() {
    for (seed, site) in (*seeds(SEEDS).start()..).zip(all_sites().chain([HALF_BUSY])) {
        for tool in [Tool::DnsTimer, Tool::DnsReadme, Tool::DnsCron(5)] {
            let mut lab = Lab::new(&site.machines(), seed);
            let mut name = Name::default();
            name.resolve(&mut lab, tool, 0.0);

            let first = name.published.clone();
            for now in (1..720).map(|run| f64::from(run) * TIMER_SECONDS) {
                name.resolve(&mut lab, tool, now);
                assert_eq!(name.published, first, "{}, {tool:?}, after {now} s", site.name);
            }
        }
    }
}

#[test]
fn shared_account_spreads() {
    // The scores of version 2.2.0 in this simulation, whose noise is about 3%.
    const RELEASED_SSH: [f64; SITES.len()] =
        [1.02, 1.03, 1.74, 1.04, 1.06, 1.03, 1.19, 1.00, 1.03, 1.02, 1.02, 1.17, 1.41, 2.55, 1.07, 1.50, 1.65];
    const RELEASED_DNS: [f64; SITES.len()] =
        [2.54, 2.59, 1.90, 1.43, 2.52, 2.59, 1.65, 1.59, 1.61, 2.54, 2.54, 1.46, 1.56, 2.45, 1.76, 2.37, 1.72];

    let mut results = Results::new("smarterSSH from one host and from many, dns-update --n 5");
    for (index, site) in SITES.into_iter().enumerate() {
        let [one, many] = SHARED.at_each_origin().map(|class| score(site, class, Tool::SmarterSsh(BALANCED)));
        let name = score(site, SHARED, Tool::DnsCron(5));
        let is_no_worse = one.max(many) <= 1.03 * RELEASED_SSH[index] && name <= 1.03 * RELEASED_DNS[index];
        results.add(site, SHARED.name, &[one, many, name], is_no_worse);
    }
    results.check();
}

#[test]
fn false_placements_have_little_effect() {
    for class in SIMULTANEOUS.at_each_origin() {
        let honest = SITES.map(|site| score(site, class, Tool::SmarterSsh(BALANCED)));
        for host_count in [1, 6] {
            let misled = SITES.map(|site| score(site, class, Tool::SmarterSshBesideLiar(host_count)));
            let ratios: Vec<f64> = misled.iter().zip(honest).map(|(misled, honest)| misled / honest).collect();
            assert!(
                ratios.iter().all(|ratio| *ratio <= 1.2) && mean(ratios.clone()) <= 1.1,
                "{}: {ratios:.2?}",
                class.label()
            );
        }
    }
}

#[test]
fn dishonest_peer_makes_hosts_look_at_most_fully_loaded() {
    for host_count in [1, 6, 30] {
        let mut lab = Lab::new(&EQUAL.machines(), 0);
        let jobs = lab.table(0, 0).iter().take(host_count).map(|host| (host.id, u16::MAX)).collect();
        lab.advertise(29, &AdvertisedJobs { jobs, is_parallel: false });
        lab.run_until(1.0);

        let table = lab.table(0, 0);
        let highest = table.iter().map(|host| host.pending_hundredths).max();
        assert_eq!(highest, Some(DESKTOP.threads * 100), "{host_count} hosts");
        assert_eq!(lab.rank(&table, BALANCED).eligible.len(), table.len());
    }
}

#[test]
fn overstated_host_gets_a_bounded_share() {
    // Its capped share is 64 of 304 CPUs, or 8.4 of 40 logins. From many hosts, no daemon learns of another's choice in time.
    let class = Class { students: 40, arrival_seconds: 0.1, ..COMPUTING };
    for (threads, free_mib) in [(65_536, DESKTOP.free_mib), (u32::MAX, 1 << 30)] {
        let mut machines = EQUAL.machines();
        machines.push(Machine { cores: threads, threads, free_mib, ..DESKTOP });
        for class in class.at_each_origin() {
            let runs = (0..200).map(|seed| log_in(&machines, class, Tool::SmarterSsh(BALANCED), seed));
            let logins = mean(runs.map(|hosts| hosts[30].tasks.into()));
            assert!(logins <= 9.0, "{threads} CPUs: {logins}");
        }
    }
}
