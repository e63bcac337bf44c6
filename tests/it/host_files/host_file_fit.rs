//! Host files put their slots on idle cores whenever the lab has room.

use std::collections::BTreeSet;

use peermon::facts::{Pressure, QueueState, UserPresence, physical_cores, recent_load};
use peermon::model::HostView;
use peermon::scheduler::placement::{Policy, SelectionCriteria, SlotRequest, SlotsPerHost, fit_slots, rank};
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use rand_pcg::Pcg64;

use crate::command::{Sandbox, run_against};
use crate::fake_daemon::FakeDaemon;
use crate::rows::{host_with_load, with_clock, with_facts};

/// A generated host, in the terms in which the tests judge a file.
#[derive(Clone, Copy, Debug)]
struct Machine {
    threads: u32,
    cores: u32,
    load: f64,
    pending: u32,
    reserved: u32,
    memory_gib: u32,
}

impl Machine {
    fn generate(index: usize, rng: &mut Pcg64) -> Self {
        let cores: u32 = *[4, 4, 6, 8, 16, 24].choose(rng).unwrap();
        let threads: u32 = cores * *[1, 2].choose(rng).unwrap();
        let load_limit = *[40, 40, 300, threads as usize * 130].choose(rng).unwrap();
        let load = rng.random_range(0..load_limit) as f64 / 100.0;
        let [pending, reserved] = [(); 2].map(|()| *[0, 0, 0, 0, 0, 0, 1, cores].choose(rng).unwrap());
        Self { threads, cores, load, pending, reserved, memory_gib: 4 << (index % 5) }
    }

    fn busy(self) -> u32 {
        (self.load.round() as u32 + self.pending).max(self.reserved)
    }

    fn slots(self, slots: SlotsPerHost) -> u32 {
        match slots {
            SlotsPerHost::Fixed(slots) => slots,
            SlotsPerHost::PerCpu => self.threads,
            _ => self.cores,
        }
    }

    /// 0 if each rank gets an idle core, 1 if it gets an idle thread, 2 if it lacks half a GiB, and 3 if the host is oversubscribed.
    fn grade(self, ranks: u32, slots: SlotsPerHost) -> u32 {
        let cores = if slots == SlotsPerHost::PerCpu { self.threads } else { self.cores };
        if self.busy() + ranks > self.threads {
            3
        } else if ranks > 2 * self.memory_gib {
            2
        } else {
            u32::from(self.busy() + ranks > cores)
        }
    }

    fn to_host(self, index: usize) -> HostView {
        let host = host_with_load(&format!("n{index}"), self.load, self.threads, self.memory_gib);
        with_facts(HostView { pending_hundredths: self.pending * 100, ..host }, |facts| {
            physical_cores::add_to_facts(facts, self.cores);
            QueueState { reserved_cpus: self.reserved, ..QueueState::default() }.add_to_facts(facts);
        })
    }
}

/// The lowest worst grade of all valid files. It tries every line for every host, and merges files of equal size.
fn best_possible_grade(lab: &[Machine], request: SlotRequest, slots: SlotsPerHost) -> Option<u32> {
    let (wanted, is_total, is_exact) = match request {
        SlotRequest::Hosts(count) => (count as u32, false, true),
        SlotRequest::Cpus(total) => (total, true, false),
        SlotRequest::CpusExactly(total) => (total, true, true),
    };
    let may_split_all = is_total && slots == SlotsPerHost::PerCore;

    // The size, the worst grade, and whether the one host with a remainder is taken.
    let mut files = BTreeSet::from([(0, 0, false)]);
    for machine in lab {
        let whole = machine.slots(slots);
        for (size, grade, has_remainder) in files.clone().into_iter().filter(|(size, ..)| *size < wanted) {
            let may_split = may_split_all || is_total && is_exact && !has_remainder;
            let fewest = if may_split { 1 } else { whole };
            for ranks in fewest..=whole {
                let size = size + if is_total { ranks } else { 1 };
                files.insert((
                    size,
                    grade.max(machine.grade(ranks, slots)),
                    !may_split_all && (has_remainder || ranks < whole),
                ));
            }
        }
    }
    files
        .into_iter()
        .filter(|(size, ..)| *size == wanted || *size > wanted && !is_exact)
        .map(|(_, grade, _)| grade)
        .min()
}

fn check_against_search(seed: u64, host_count: usize, total_max: usize) {
    let mut rng = Pcg64::seed_from_u64(seed);
    let lab: Vec<Machine> = (0..host_count).map(|index| Machine::generate(index, &mut rng)).collect();
    let hosts: Vec<HostView> = lab.iter().enumerate().map(|(index, machine)| machine.to_host(index)).collect();
    let ranking = rank(&hosts, &SelectionCriteria::unfiltered(Policy::Balanced { tie_tolerance: 0.1 }), seed);

    let count = SlotRequest::Hosts(1 + rng.random_range(0..host_count));
    let total = 1 + rng.random_range(0..total_max) as u32;
    let mut jobs = vec![(count, SlotsPerHost::Unspecified), (count, SlotsPerHost::Fixed(rng.random_range(1..=8)))];
    for request in [count, SlotRequest::Cpus(total), SlotRequest::CpusExactly(total)] {
        jobs.extend([(request, SlotsPerHost::PerCpu), (request, SlotsPerHost::PerCore)]);
    }

    for (request, slots) in jobs {
        let context = format!("seed {seed}, {request:?}, {slots:?}");
        let file = fit_slots(&ranking.eligible, request, slots, &[]);
        let Some(best_grade) = best_possible_grade(&lab, request, slots) else {
            assert!(file.shortfall > 0, "{context}");
            continue;
        };

        let machine_of = |host: &HostView| lab[host.name.as_str()[1..].parse::<usize>().unwrap()];
        let lines: Vec<_> = file.hosts.iter().map(|line| (machine_of(line.host), line.rank_count())).collect();
        let grade = lines.iter().map(|(machine, ranks)| machine.grade(*ranks, slots)).max();
        assert_eq!(grade, Some(best_grade), "{context}: {lines:?}");
        assert_eq!(file.hosts.iter().map(|line| line.host.id).collect::<BTreeSet<_>>().len(), lines.len());

        let sum: u32 = lines.iter().map(|(_, ranks)| ranks).sum();
        let split_count = lines.iter().filter(|(machine, ranks)| *ranks != machine.slots(slots)).count();
        let may_split = slots == SlotsPerHost::PerCore;
        let is_valid = match request {
            SlotRequest::Hosts(count) => lines.len() == count && split_count == 0,
            SlotRequest::Cpus(total) => sum >= total && (may_split || split_count == 0),
            SlotRequest::CpusExactly(total) => sum == total && (may_split || split_count <= 1),
        };
        assert!(is_valid, "{context}: {lines:?}");
    }
}

#[test]
fn choice_matches_exhaustive_search() {
    for seed in 0..400 {
        check_against_search(seed, 1 + seed as usize % 8, 64);
    }
}

#[test]
fn large_labs_are_not_crowded_needlessly() {
    for (seed, host_count) in [(1, 30), (2, 100), (3, 300)] {
        check_against_search(seed, host_count, 200);
    }
}

/// Hosts named a, b, c and so on, each with a load and a number of cores.
fn lab(hosts: &[(f64, u32)]) -> Vec<HostView> {
    hosts.iter().zip('a'..).map(|((load, cores), name)| host_with_load(&name.to_string(), *load, *cores, 64)).collect()
}

/// The distinct sets of hosts that are chosen for several seeds.
fn choices(hosts: &[HostView], arguments: &str) -> Vec<String> {
    let daemon = FakeDaemon::with_hosts(hosts.to_vec());
    let choose = |seed| {
        let file = run_against(&daemon, &format!("mpigen -i -I --format hosts --seed {seed} {arguments}")).stdout;
        let chosen = hosts.iter().filter(|host| file.lines().any(|line| line == host.address.to_string()));
        chosen.map(|host| host.name.as_str()).collect()
    };
    (0..16).map(choose).collect::<BTreeSet<String>>().into_iter().collect()
}

fn warnings(hosts: &[HostView], arguments: &str) -> String {
    let outcome = run_against(&FakeDaemon::with_hosts(hosts.to_vec()), &format!("mpigen -i -I {arguments}"));
    assert!(outcome.code == Some(0) && !outcome.stdout.is_empty(), "{outcome:?}");
    outcome.stderr
}

#[test]
fn large_idle_hosts_beat_nearly_idle_ones() {
    let hosts = lab(&[(3.0, 48), (0.0, 48), (0.1, 48), (4.0, 48), (0.3, 48), (0.0, 48)]);
    assert_eq!(choices(&hosts, "-n 4 -s cores"), ["bcef"]);
    assert_eq!(choices(&hosts, "-s cores"), ["b", "c", "e", "f"]);
    assert!(choices(&hosts, "-n 4 -s cores --policy classic").len() > 1);

    assert_eq!(warnings(&hosts, "-n 4 -q"), "");
    let warning = warnings(&hosts, "-n 6 -q");
    assert!(warning.contains("idle CPUs of a, d,") && !warning.contains("pending"), "{warning}");
}

#[test]
fn full_host_is_named_without_slots() {
    let hosts = lab(&[(0.0, 4), (3.0, 4), (12.0, 4), (4.0, 4)]);
    assert_eq!(warnings(&hosts, "-n 2"), "");
    let warning = warnings(&hosts, "-n 4");
    assert!(warning.contains("no CPU is idle on d, c,"), "{warning}");
    assert_eq!(choices(&hosts, "-n 4"), ["abcd"]);
}

#[test]
fn fixed_slots_skip_small_hosts() {
    assert_eq!(choices(&lab(&[(0.0, 2), (0.0, 2), (4.0, 8), (4.0, 8)]), "-n 2 -s 4"), ["cd"]);
}

#[test]
fn tiny_host_does_not_shrink_job() {
    let hosts = lab(&[(0.0, 2), (1.0, 16)]);
    assert_eq!(choices(&hosts, "-s cores"), ["b"]);
    assert_eq!(choices(&lab(&[(0.0, 2), (14.0, 16)]), "-s cores"), ["a"]);
}

#[test]
fn old_dual_core_is_left_out() {
    let with_threads = |host: HostView| {
        let cores = host.cores.unwrap() / 2;
        with_facts(host, |facts| physical_cores::add_to_facts(facts, cores))
    };
    let hosts: Vec<HostView> = lab(&[(0.0, 4), (0.6, 32), (0.6, 32)]).into_iter().map(with_threads).collect();
    assert_eq!(choices(&hosts, "-n 24 -s cores -x"), ["bc"]);
    assert_eq!(choices(&hosts, "-s cores"), ["b", "c"]);
}

#[test]
fn ranks_need_memory() {
    let mut hosts = lab(&[(0.0, 16), (0.6, 16), (0.6, 16)]);
    hosts[0].memory_available_mib = Some(2_150);
    assert_eq!(choices(&hosts, "-n 24 -s cores -x"), ["bc"]);
}

#[test]
fn one_server_beats_six_faster_desktops() {
    let mut hosts: Vec<HostView> = lab(&[(0.0, 4); 6]).into_iter().map(|host| with_clock(host, 4_600)).collect();
    hosts.push(with_clock(host_with_load("server", 0.0, 32, 64), 3_700));
    assert_eq!(choices(&hosts, "-n 24 -s cores -x"), ["server"]);
    assert!(!choices(&hosts, "-n 4 -s cores -x").contains(&"server".to_owned()));

    hosts[6] = with_clock(hosts[6].clone(), 2_000);
    assert_eq!(choices(&hosts, "-n 24 -s cores -x"), ["abcdef"]);
}

#[test]
fn excess_ranks_are_spread_evenly() {
    let file = run_against(&FakeDaemon::with_hosts(lab(&[(12.0, 16); 4])), "mpigen -i -I -n 28 -s cores -x").stdout;
    assert_eq!(file.matches(" slots=7\n").count(), 4, "{file}");
}

#[test]
fn run_queue_shows_starts_and_ends() {
    let host = |name, load, running: u32| {
        with_facts(host_with_load(name, load, 8, 64), |facts| recent_load::add_to_facts(facts, running * 100))
    };
    assert_eq!(choices(&[host("started", 1.0, 8), host("ended", 7.0, 0)], "-s cores"), ["ended"]);
    assert_eq!(choices(&[host("idle", 0.0, 0), host("blocked", 7.0, 0)], "-s cores"), ["idle"]);
}

#[test]
fn ended_job_frees_its_host_before_the_mean_does() {
    let host = |name, load, mean: u32, peak: u32| {
        with_facts(host_with_load(name, load, 8, 64), |facts| {
            recent_load::add_to_facts(facts, mean * 100);
            recent_load::add_peak_to_facts(facts, peak * 100);
        })
    };
    assert_eq!(choices(&[host("running", 1.0, 1, 1), host("ended", 1.0, 4, 0)], "-s cores"), ["ended"]);
    for load in [2.0, 7.0] {
        assert_eq!(choices(&[host("idle", 0.0, 0, 0), host("pausing", load, 4, 0)], "-s cores"), ["idle"]);
    }
}

#[test]
fn idle_lab_causes_no_warning() {
    assert_eq!(warnings(&lab(&[(0.9, 64); 3]), "-n 3"), "");

    let mut hosts = lab(&[(0.0, 8); 3]);
    hosts.iter_mut().for_each(|host| host.pending_hundredths = 1_600);
    for arguments in ["-n 3", "-n 3 -c", "-n 3 -s 4"] {
        assert_eq!(warnings(&hosts, arguments), "", "{arguments}");
    }
}

#[test]
fn reserved_cpus_are_busy() {
    let mut hosts = lab(&[(0.0, 8); 3]);
    let reserved = QueueState { reserved_cpus: 8, ..QueueState::default() };
    hosts[1] = with_facts(hosts[1].clone(), |facts| reserved.add_to_facts(facts));
    assert_eq!(choices(&hosts, "-n 2 -s cores"), ["ac"]);
}

#[test]
fn warning_blames_pending_work() {
    let mut hosts = lab(&[(0.0, 8), (0.0, 8), (6.0, 8), (6.0, 8)]);
    hosts[0].pending_hundredths = 790;
    hosts[1].pending_hundredths = 790;
    let warning = warnings(&hosts, "-n 2 -q");
    assert!(warning.contains("pending work") && warning.contains("--no-pending"), "{warning}");
}

#[test]
fn idle_cores_do_not_outweigh_trouble() {
    let [idle, loaded]: [HostView; 2] = lab(&[(0.0, 8), (2.0, 8)]).try_into().unwrap();
    let console_user = UserPresence { users: 1, console: true, should_avoid_host: true };
    for troubled in [
        HostView { memory_available_mib: Some(900), ..idle.clone() },
        with_facts(idle.clone(), |facts| Pressure { cpu: 0, memory: 60, io: 0 }.add_to_facts(facts)),
        with_facts(idle.clone(), |facts| console_user.add_to_facts(facts, &[])),
    ] {
        for arguments in ["-s cores", "-n 8 -s cores -x"] {
            assert_eq!(choices(&[troubled.clone(), loaded.clone()], arguments), ["b"], "{troubled:?}");
        }
    }
}

#[test]
fn bare_line_counts_physical_cores() {
    let host = with_facts(host_with_load("a", 0.0, 16, 64), |facts| physical_cores::add_to_facts(facts, 8));
    let daemon = FakeDaemon::with_hosts(vec![host]);
    run_against(&daemon, "mpigen -I -");
    assert_eq!(daemon.placements()[0].count, 8);
}

#[test]
fn host_file_follows_login_rules() {
    let hosts = lab(&[(0.0, 8), (0.0, 8), (3.0, 8)]);
    let sandbox = Sandbox::new().with_settings("[ssh]\nnames = [\"b\", \"c\"]\n");
    let refusals = sandbox.home.path().join(".local/state/peermon/refused");
    let now = std::time::UNIX_EPOCH.elapsed().unwrap().as_secs();
    std::fs::create_dir_all(&refusals).unwrap();
    std::fs::write(refusals.join(hosts[1].id.as_u64().to_string()), now.to_string()).unwrap();

    let outcome = sandbox.run_against(&FakeDaemon::with_hosts(hosts), "mpigen -n 3 --format slurm -");
    assert_eq!(outcome.stdout, "c\nb\n");
    assert!(outcome.stderr.contains("b (with a failed login)"), "{outcome:?}");
}
