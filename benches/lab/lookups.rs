//! Measures the ARP traffic (RFC 826) that a fleet causes.

use std::fs;
use std::process::ExitCode;
use std::thread;
use std::time::Duration;

use crate::fleets;
use crate::harness::Wiretap;

/// The warm-up time. Startup traffic ends within a minute, as in `gossip/network_load.rs`, but takes longer if one
/// machine runs more than 100 daemons.
const WARM_UP: Duration = Duration::from_secs(60);
const WARM_UP_LARGE: Duration = Duration::from_secs(240);
const MEASUREMENT_PERIOD: Duration = Duration::from_secs(40);

/// The default neighbour table thresholds. All network namespaces share one table, so the thresholds are multiplied by
/// the number of hosts to model separate machines.
const THRESHOLDS: [(&str, usize); 3] = [("gc_thresh1", 128), ("gc_thresh2", 512), ("gc_thresh3", 1_024)];

/// The EtherType of ARP.
const ARP_ETHERTYPE: [u8; 2] = [0x08, 0x06];

/// Prints the frame rates at one host and the largest neighbour table, compared with the simulator's results.
pub fn run(count: usize, interval: Duration) -> ExitCode {
    let _thresholds = RaisedThresholds::for_hosts(count);
    let warm_up = if count > fleets::SIMULTANEOUS_START_MAX { WARM_UP_LARGE } else { WARM_UP };
    let mut lab = fleets::build_lab(count, interval);
    for host in lab.hosts() {
        host.network.ip("neigh flush dev eth0 nud permanent\n");
    }
    let (_, start) = fleets::start_daemons(&mut lab);
    thread::sleep(warm_up);
    let (broadcasts, other_arp, datagrams) = frame_rates(&mut Wiretap::new(&lab[count - 1].network));
    let entries = lab.hosts().iter().map(|host| host.network.within(count_arp_entries)).max().unwrap_or(0);

    let mut fleet = fleets::simulated_fleet(count, interval, start);
    fleet.run(warm_up).reset_counters();
    fleet.run(MEASUREMENT_PERIOD);
    let simulated = (0..count).map(|host| fleet.arp_lookup_counts(host).broadcast_requests).sum::<u64>() as f64
        / MEASUREMENT_PERIOD.as_secs_f64();
    let simulated_entries = (0..count).map(|host| fleet.neighbour_count(host)).max().unwrap_or(0);
    println!(
        "N={count}, T={} s, frames per second at one host, {} s after the last start",
        interval.as_secs(),
        warm_up.as_secs()
    );
    println!("  ARP broadcasts from peers      {broadcasts:>7.1}   simulator {simulated:.1}");
    println!("  other ARP frames, in and out   {other_arp:>7.1}");
    println!("  IP frames, in and out          {datagrams:>7.1}");
    println!("  neighbour table entries        {entries:>7}   simulator {simulated_entries}");
    ExitCode::SUCCESS
}

/// Returns the ARP broadcasts, other ARP frames and IP frames per second.
fn frame_rates(tap: &mut Wiretap) -> (f64, f64, f64) {
    let mut counts = [0usize; 3];
    // An ARP request is retransmitted after a second (RETRANS_TIME). Capture in shorter windows so that each
    // retransmission counts as a separate frame.
    for _ in 0..MEASUREMENT_PERIOD.as_secs() * 2 {
        for frame in tap.frames(Duration::from_millis(500)) {
            let kind = match (frame[12..14] == ARP_ETHERTYPE, frame[..6] == [0xFF; 6]) {
                (true, true) => 0,
                (true, false) => 1,
                (false, _) => 2,
            };
            counts[kind] += 1;
        }
    }
    let [broadcasts, other_arp, datagrams] = counts.map(|count| count as f64 / MEASUREMENT_PERIOD.as_secs_f64());
    (broadcasts, other_arp, datagrams)
}

/// Counts the ARP entries in the calling thread's network namespace.
fn count_arp_entries() -> usize {
    fs::read_to_string("/proc/thread-self/net/arp").unwrap().lines().skip(1).count()
}

/// Raises the kernel's neighbour table thresholds, and restores them on drop.
struct RaisedThresholds([(&'static str, String); 3]);

impl RaisedThresholds {
    fn for_hosts(count: usize) -> Self {
        Self(THRESHOLDS.map(|(name, per_host)| {
            let original = fs::read_to_string(threshold_path(name)).unwrap();
            fs::write(threshold_path(name), (per_host * count).to_string()).unwrap();
            (name, original)
        }))
    }
}

impl Drop for RaisedThresholds {
    fn drop(&mut self) {
        for (name, original) in &self.0 {
            fs::write(threshold_path(name), original).ok();
        }
    }
}

fn threshold_path(threshold: &str) -> String {
    format!("/proc/sys/net/ipv4/neigh/default/{threshold}")
}
