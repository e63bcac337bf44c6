//! Real daemons under garbage traffic, stalled clients, forged hosts and restarts.

use std::io::Write;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket};
use std::os::unix::net::UnixStream;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use nix::sys::resource::{Resource, getrlimit, setrlimit};
use peermon::client::HostTable;
use peermon::cluster::session::{DATAGRAM_LEN_DEFAULT, DecryptedDatagram, Keyring, Session};
use peermon::model::{Destination, HostView, Member, Message, NetworkList, NodeId, SessionId, Timestamp};
use peermon::wire::client::{Request, encode_request};

use crate::forged;
use crate::harness::{Host, Lab, Namespace, Packet, Spoofer, flood};
use crate::rows::{Effort, Report};

const SECOND: Duration = Duration::from_secs(1);

/// The report interval of all hosts, in seconds.
const INTERVAL_SECONDS: f64 = 1.0;

/// Returns a lab in which three daemons have converged. The fourth host runs no daemon and acts as the attacker.
fn converged_lab() -> Option<Lab> {
    if let Err(error) = Namespace::check_privilege() {
        println!("skipped: {error}");
        return None;
    }
    let mut lab = Lab::new(4);
    lab.set_seeds(1);
    lab.hosts_mut()[..3].iter_mut().for_each(Host::start);
    lab.wait_until("the fleet converges", SECOND * 2, Instant::now(), |lab| lab.all_see_available(&[0, 1, 2]));
    thread::sleep(SECOND * 3);
    Some(lab)
}

fn ipv4_address(host: &Host) -> Ipv4Addr {
    match host.address {
        IpAddr::V4(address) => address,
        IpAddr::V6(_) => unreachable!("the lab uses IPv4"),
    }
}

/// The effects that clients and peers observe during an attack.
#[derive(Default)]
struct Observations {
    query_times: Vec<Duration>,
    /// The maximum age of the first host's report on its peers, in T.
    max_age: f64,
    samples: u64,
    /// Samples in which one of the three hosts was unavailable, or absent from the table.
    unavailable: u64,
    absent: u64,
}

impl Observations {
    fn sample(&mut self, lab: &Lab) {
        let query_start = Instant::now();
        let first_table = lab[0].table();
        self.query_times.push(query_start.elapsed());
        self.record_table(first_table.ok());
        for host in &lab.hosts()[1..3] {
            let age = host
                .view_of("host-1")
                .map_or(f64::INFINITY, |view| view.age_hundredths as f64 / 100.0 / INTERVAL_SECONDS);
            self.max_age = self.max_age.max(age);
            self.record_table(host.table().ok());
        }
    }

    fn record_table(&mut self, table: Option<HostTable>) {
        let all_hosts_match = |predicate: fn(&HostView) -> bool| {
            table.as_ref().is_some_and(|table| {
                ["host-1", "host-2", "host-3"]
                    .into_iter()
                    .all(|name| table.hosts.iter().any(|view| view.name.as_str() == name && predicate(view)))
            })
        };
        self.samples += 1;
        self.unavailable += u64::from(!all_hosts_match(HostView::is_available));
        self.absent += u64::from(!all_hosts_match(|_| true));
    }

    fn percentile_ms(&mut self, percent: usize) -> f64 {
        self.query_times.sort_unstable();
        let index = (self.query_times.len() * percent / 100).min(self.query_times.len().saturating_sub(1));
        self.query_times.get(index).map_or(f64::INFINITY, |time| time.as_secs_f64() * 1_000.0)
    }
}

/// Runs `work` in another thread and samples the hosts' tables until it finishes.
fn observe_during<W: Send>(lab: &Lab, work: impl FnOnce() -> W + Send) -> (W, Observations) {
    let done = AtomicBool::new(false);
    thread::scope(|scope| {
        let worker = scope.spawn(|| {
            let result = work();
            done.store(true, Ordering::Relaxed);
            result
        });
        let mut observations = Observations::default();
        while !done.load(Ordering::Relaxed) {
            observations.sample(lab);
            thread::sleep(Duration::from_millis(20));
        }
        (worker.join().expect("the worker thread panicked"), observations)
    })
}

/// Floods a daemon with 20,000 garbage datagrams a second.
pub fn garbage_flood(report: &mut Report, effort: Effort) {
    let Some(mut lab) = converged_lab() else { return };
    let socket = lab[3].network.within(|| UdpSocket::bind(("0.0.0.0", 4_000))).unwrap();
    let to = SocketAddr::new(lab[0].address, 1288);
    let key_id = Keyring::for_open_network("default").key_ids()[0];
    let duration = SECOND * effort.pick(5, 20);
    let ticks_before = cpu_ticks(&mut lab[0]);
    let (sent, mut observations) = observe_during(&lab, || {
        flood(&socket, to, 20, duration, |number| {
            let mut bytes: Vec<u8> = (0..40 + number % 400).map(|index| (index * 31 + number * 7) as u8).collect();
            if number % 3 > 0 {
                bytes[..4].copy_from_slice(&[0xb5, 2, 3, if number % 3 == 1 { key_id } else { !key_id }]);
            }
            bytes
        })
    });
    let cpu = (cpu_ticks(&mut lab[0]) - ticks_before) as f64 / duration.as_secs_f64();
    let rate = sent as f64 / duration.as_secs_f64();
    let case = format!("{rate:.0} garbage datagrams a second");
    report.row(&format!("{case}: query p99, ms"), Some(50.0), None, observations.percentile_ms(99));
    // A report is generated every T, with 5 % jitter, and may be delayed by another T.
    report.row(&format!("{case}: maximum age on peers, T"), Some(2.1), Some(1.6), observations.max_age);
    report.row(&format!("{case}: samples with a host missing"), Some(0.0), None, observations.unavailable as f64);
    let dropped_percent =
        lab[0].status().map_or(f64::INFINITY, |status| status.kernel_drops as f64 / sent as f64 * 100.0);
    report.row(&format!("{case}: dropped by the kernel, %"), None, None, dropped_percent);
    report.row(&format!("{case}: CPU, % of a core"), None, Some(50.0), cpu);
    thread::sleep(Duration::from_secs_f64(INTERVAL_SECONDS));
    let after =
        lab[1].view_of("host-1").map_or(f64::INFINITY, |view| view.age_hundredths as f64 / 100.0 / INTERVAL_SECONDS);
    report.row(&format!("{case}: age one interval later, T"), Some(1.6), None, after);
}

/// Connects 1,000 clients that send nothing, send a partial request, or never read the reply.
pub fn stalled_clients(report: &mut Report, effort: Effort) {
    let Some(lab) = converged_lab() else { return };
    let (_, hard) = getrlimit(Resource::RLIMIT_NOFILE).unwrap();
    let _ = setrlimit(Resource::RLIMIT_NOFILE, hard.min(4_000), hard);
    let request = encode_request(&Request::Hosts);
    let connect_clients = || -> Vec<UnixStream> {
        (0..1_000)
            .filter_map(|number| {
                let mut client = UnixStream::connect(lab[0].socket()).ok()?;
                let request_bytes = [&[][..], &request[..2], &request[..request.len() - 1], &request[..]][number % 4];
                client.write_all(request_bytes).ok()?;
                Some(client)
            })
            .collect()
    };
    let rounds = effort.pick(2, 5);
    let (client_count, mut observations) = observe_during(&lab, || {
        let mut client_count = 0;
        for _ in 0..rounds {
            let clients = connect_clients();
            client_count = clients.len();
            // Exceed the daemon's 2 s timeout for completing a request.
            thread::sleep(Duration::from_millis(2_500));
        }
        client_count
    });
    let case = format!("{client_count} stalled clients");
    report.row(&format!("{case}: slowest query, ms"), Some(100.0), Some(20.0), observations.percentile_ms(100));
    report.row(&format!("{case}: maximum age on peers, T"), Some(2.1), Some(1.6), observations.max_age);
    report.row(&format!("{case}: samples with a host missing"), Some(0.0), None, observations.unavailable as f64);
}

/// Simulates an attacker with the cluster key who advertises a million forged hosts from spoofed addresses.
pub fn forged_hosts(report: &mut Report, effort: Effort) {
    let Some(mut lab) = converged_lab() else { return };
    let (target, attacker) = (ipv4_address(&lab[0]), ipv4_address(&lab[3]));
    let to = SocketAddr::new(target.into(), 1288);
    let (keyring, id) = (Keyring::for_open_network("default"), SessionId::from_entropy(0xbad));
    let key_ids = keyring.key_ids();
    let mut session =
        Session::new(Timestamp::ZERO, "default", keyring, NetworkList::default(), DATAGRAM_LEN_DEFAULT, id);
    let socket = lab[3].network.within(|| UdpSocket::bind((attacker, 4_001))).unwrap();
    socket.set_read_timeout(Some(SECOND)).unwrap();
    socket.send_to(&session.hello(Timestamp::ZERO, to).datagrams[0], to).unwrap();
    let mut bytes = [0; 2_048];
    let (length, from) = socket.recv_from(&mut bytes).unwrap();
    let Ok(DecryptedDatagram::Welcome { session: daemon_session, .. }) =
        session.decrypt_incoming(Timestamp::ZERO, from, &bytes[..length])
    else {
        panic!("the daemon did not reply to the hello with a welcome");
    };
    let daemon_id = NodeId::derive(target.into(), 1288, 0);
    session.add_member(
        Timestamp::ZERO,
        Member { id: daemon_id, address: to, session: daemon_session, key_ids, key: None },
    );
    let spoofer = Spoofer::new(&lab[3].network);
    let hosts = effort.pick(100_000, 1_000_000u32);
    let before = resident_mib(&mut lab[0]);
    let ((), mut observations) = observe_during(&lab, || {
        let start_time = Instant::now();
        for number in 0..hosts / 4 {
            let message = Message::Bundle { records: forged::invented_records(number * 4, 4, 3, INTERVAL_SECONDS) };
            let sealed = session.seal(Timestamp::ZERO, &Destination::Member(daemon_id), &message);
            for datagram in sealed.map(|sealed| sealed.datagrams).unwrap_or_default() {
                let address_offset = number % 40_000;
                let from = Ipv4Addr::from(u32::from(Ipv4Addr::new(10, 77, 64, 0)) + address_offset);
                spoofer.send(&Packet::forged((from, 1289), (target, 1288), &datagram));
            }
            // Pace the datagrams so that the daemon keeps up and none are dropped.
            if number % 20 == 19 {
                thread::sleep((Duration::from_micros(200) * number).saturating_sub(start_time.elapsed()));
            }
        }
    });
    let resident = resident_mib(&mut lab[0]);
    let table = lab[0].table().map_or(0, |table| table.hosts.len());
    let case = format!("{hosts} forged hosts");
    report.row(&format!("{case}: resident MiB ({before:.1} before)"), Some(64.0), Some(32.0), resident);
    report.row(&format!("{case}: table rows"), Some(16_384.0), None, table as f64);
    report.row(&format!("{case}: samples with a real host missing"), Some(0.0), None, observations.absent as f64);
    let share = observations.unavailable as f64 / observations.samples as f64 * 100.0;
    report.row(&format!("{case}: samples with a real host unavailable, %"), None, Some(0.0), share);
    report.row(&format!("{case}: full-table query p99, ms"), None, Some(100.0), observations.percentile_ms(99));
}

/// Kills and restarts one of 50 daemons every 200 ms for a minute.
pub fn restarts(report: &mut Report, effort: Effort) {
    if let Err(error) = Namespace::check_privilege() {
        println!("skipped: {error}");
        return;
    }
    let (count, duration) = effort.pick((20, SECOND * 15), (50, SECOND * 60));
    let mut lab = Lab::new(count);
    lab.set_seeds(3);
    lab.start();
    let all_hosts: Vec<usize> = (0..count).collect();
    lab.wait_until("the fleet converges", SECOND * 4, Instant::now(), |lab| lab.all_see_available(&all_hosts));
    // The first four daemons are monitored and never restarted.
    const STABLE_HOSTS: usize = 4;
    let (start_time, mut restart_count, mut missing, mut early) = (Instant::now(), 0, 0u64, None);
    while start_time.elapsed() < duration {
        let index = STABLE_HOSTS + restart_count * 7 % (count - STABLE_HOSTS);
        lab[index].kill();
        lab[index].start();
        restart_count += 1;
        let available = lab[restart_count % STABLE_HOSTS].available_hosts().unwrap();
        missing += (0..STABLE_HOSTS).filter(|index| !available.contains(&lab[*index].name)).count() as u64;
        if early.is_none() && start_time.elapsed() > duration / 3 {
            early = Some([0, 1, 2, 3].map(|index| (resident_mib(&mut lab[index]), open_descriptors(&mut lab[index]))));
        }
        thread::sleep((SECOND / 5 * restart_count as u32).saturating_sub(start_time.elapsed()));
    }
    let early = early.expect("no sample was taken after the warm-up");
    let late = [0, 1, 2, 3].map(|index| (resident_mib(&mut lab[index]), open_descriptors(&mut lab[index])));
    let growth = late.iter().zip(&early).map(|(late, early)| late.0 / early.0).fold(0.0, f64::max);
    let descriptors_gained = late.iter().zip(&early).map(|(late, early)| late.1 - early.1).fold(f64::MIN, f64::max);
    let rows = lab[0].table().unwrap().hosts.len() as f64;
    let restarts_ended = Instant::now();
    let convergence_seconds = loop {
        match lab.all_see_available(&all_hosts) {
            Ok(()) => break restarts_ended.elapsed().as_secs_f64(),
            Err(_) if restarts_ended.elapsed() > SECOND * 30 => break f64::INFINITY,
            Err(_) => thread::sleep(Duration::from_millis(20)),
        }
    };
    let case = format!("{restart_count} restarts among {count} daemons");
    report.row(&format!("{case}: samples with a stable host missing"), Some(0.0), None, missing as f64);
    report.row(&format!("{case}: memory growth factor after warm-up"), Some(1.1), Some(1.02), growth);
    report.row(&format!("{case}: descriptors gained after warm-up"), Some(2.0), Some(0.0), descriptors_gained);
    report.row(&format!("{case}: table rows"), Some(count as f64), None, rows);
    report.row(&format!("{case}: convergence after the last restart, s"), Some(6.0), Some(2.0), convergence_seconds);
}

fn open_descriptors(host: &mut Host) -> f64 {
    std::fs::read_dir(format!("/proc/{}/fd", host.daemon().pid())).unwrap().count() as f64
}

/// Returns the daemon's cumulative CPU time in hundredths of a second.
fn cpu_ticks(host: &mut Host) -> u64 {
    let text = std::fs::read_to_string(format!("/proc/{}/stat", host.daemon().pid())).unwrap();
    let (_, fields) = text.rsplit_once(')').unwrap();
    // utime and stime are fields 14 and 15; the command name is field 2 (proc_pid_stat(5)).
    fields.split_whitespace().skip(11).take(2).map(|field| field.parse::<u64>().unwrap()).sum()
}

fn resident_mib(host: &mut Host) -> f64 {
    let text = std::fs::read_to_string(format!("/proc/{}/status", host.daemon().pid())).unwrap();
    let line = text.lines().find_map(|line| line.strip_prefix("VmRSS:")).unwrap();
    line.trim().trim_end_matches(" kB").parse::<f64>().unwrap() / 1024.0
}
