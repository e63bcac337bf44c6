//! Measures the ARP traffic (RFC 826) that a fleet causes.

use std::fs;
use std::process::ExitCode;
use std::thread;
use std::time::Duration;

use crate::fleets;
use crate::harness::Wiretap;

/// The warm-up time. Startup traffic ends within a minute, as in `benches/gossip/network_load.rs`, but takes longer if one
/// machine runs more than 100 daemons.
const BEGIN: Duration = Duration::from_secs(60);
const BEGIN_OF_MANY: Duration = Duration::from_secs(240);
const SPAN: Duration = Duration::from_secs(40);

/// The default neighbour table thresholds. All network namespaces share one table, so the thresholds are multiplied by
/// the number of hosts to model separate machines.
const THRESHOLDS: [(&str, usize); 3] = [("gc_thresh1", 128), ("gc_thresh2", 512), ("gc_thresh3", 1_024)];

/// The EtherType of ARP.
const ARP: [u8; 2] = [0x08, 0x06];

/// Prints the frame rates at one host and the largest neighbour table, compared with the simulator's results.
pub fn run(count: usize, interval: Duration) -> ExitCode {
    let _room = Room::for_hosts(count);
    let begin = if count > fleets::AT_ONCE { BEGIN_OF_MANY } else { BEGIN };
    let mut lab = fleets::lab(count, interval);
    for host in lab.hosts() {
        host.network.ip("neigh flush dev eth0 nud permanent\n");
    }
    let (_, start) = fleets::start(&mut lab);
    thread::sleep(begin);
    let (broadcasts, others, datagrams) = heard(&mut Wiretap::new(&lab[count - 1].network));
    let entries = lab.hosts().iter().map(|host| host.network.within(neighbours)).max().unwrap_or(0);

    let mut fleet = fleets::simulated(count, interval, start);
    fleet.run(begin).count_anew();
    fleet.run(SPAN);
    let simulated = (0..count).map(|host| fleet.lookups(host).broadcasts).sum::<u64>() as f64 / SPAN.as_secs_f64();
    let known = (0..count).map(|host| fleet.neighbours(host)).max().unwrap_or(0);
    println!(
        "N={count}, T={} s, frames per second at one host, {} s after the last start",
        interval.as_secs(),
        begin.as_secs()
    );
    println!("  ARP broadcasts from peers      {broadcasts:>7.1}   simulator {simulated:.1}");
    println!("  other ARP frames, in and out   {others:>7.1}");
    println!("  IP frames, in and out          {datagrams:>7.1}");
    println!("  neighbour table entries        {entries:>7}   simulator {known}");
    ExitCode::SUCCESS
}

/// Returns the ARP broadcasts, other ARP frames and IP frames per second.
fn heard(tap: &mut Wiretap) -> (f64, f64, f64) {
    let mut counts = [0usize; 3];
    // An ARP request is retransmitted after a second (RETRANS_TIME). Capture in shorter windows so that each
    // retransmission counts as a separate frame.
    for _ in 0..SPAN.as_secs() * 2 {
        for frame in tap.frames(Duration::from_millis(500)) {
            let kind = match (frame[12..14] == ARP, frame[..6] == [0xFF; 6]) {
                (true, true) => 0,
                (true, false) => 1,
                (false, _) => 2,
            };
            counts[kind] += 1;
        }
    }
    let [broadcasts, others, datagrams] = counts.map(|count| count as f64 / SPAN.as_secs_f64());
    (broadcasts, others, datagrams)
}

/// Counts the ARP entries in the calling thread's network namespace.
fn neighbours() -> usize {
    fs::read_to_string("/proc/thread-self/net/arp").unwrap().lines().skip(1).count()
}

/// Raises the kernel's neighbour table thresholds, and restores them on drop.
struct Room([(&'static str, String); 3]);

impl Room {
    fn for_hosts(count: usize) -> Self {
        Self(THRESHOLDS.map(|(name, of_one)| {
            let before = fs::read_to_string(path(name)).unwrap();
            fs::write(path(name), (of_one * count).to_string()).unwrap();
            (name, before)
        }))
    }
}

impl Drop for Room {
    fn drop(&mut self) {
        for (name, before) in &self.0 {
            fs::write(path(name), before).ok();
        }
    }
}

fn path(threshold: &str) -> String {
    format!("/proc/sys/net/ipv4/neigh/default/{threshold}")
}
