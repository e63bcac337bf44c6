//! Checks of the local host: dropped datagrams, metrics and sshd.

use std::ffi::OsStr;
use std::fs::{Metadata, OpenOptions};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::os::fd::AsRawFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use nix::libc;

use super::NO_DAEMON;
use super::address;
use super::check::DoctorCheck;
use super::files::ConfigFiles;
use super::input::{CheckInput, RunningDaemon, has_systemd};
use super::timeout::with_timeout;
use crate::cli::render::doctor::Finding;
use crate::cli::render::units;
use crate::config::paths::Realm;
use crate::facts::HostFacts;
use crate::launch::ssh::effective::Effective;
use crate::model::{Given, HostView};
use crate::os::net::listeners::{self, Listener};
use crate::os::net::udp::{self, UdpCounters};
use crate::os::process::processes::Process;
use crate::os::process::{privileges, processes};
use crate::os::{services, shell};
use crate::sensors::{self, Slice};

/// One loss in this many datagrams is tolerated, because gossip repairs losses.
const LOSS_RATIO: u64 = 1_000;

/// Fewer losses do not give a meaningful rate.
const LOSSES_MIN: u64 = 10;

/// A higher load per core suggests blocked processes.
const LOAD_PER_CORE_MAX: u64 = 100;

/// Less total memory is implausible.
const MEMORY_MIN_MIB: u32 = 32;

/// A healthy sshd empties its accept queue within this time.
const ACCEPTS_WITHIN: Duration = Duration::from_millis(250);

pub(crate) fn drops(facts: &CheckInput) -> Finding {
    let Ok(running) = &facts.running else { return DoctorCheck::Drops.skip(NO_DAEMON) };
    let port = running.status.port;
    let bound = running.checkup.as_ref().and_then(|checkup| checkup.bound);
    let is_ours = |socket: &udp::UdpSocket| {
        (socket.port == port || socket.port == port + 1) && bound.is_none_or(|bound| bound == socket.address)
    };
    let dropped: u64 = udp::sockets().iter().filter(|socket| is_ours(socket)).map(|socket| socket.drops).sum();
    let dropped = dropped.max(running.status.kernel_drops);
    judge_drops(
        dropped,
        running.status.datagrams_in,
        running.status.send_errors,
        running.status.datagrams_out,
        udp::counters(),
    )
}

fn judge_drops(dropped: u64, received: u64, unsent: u64, sent: u64, host: UdpCounters) -> Finding {
    let is_much = |lost: u64, of: u64| lost >= LOSSES_MIN && lost > of / LOSS_RATIO;
    if is_much(dropped, received) {
        return DoctorCheck::Drops.warn(
            format!(
                "the kernel dropped {dropped} datagrams because the daemon did not read in time ({received} \
             received): the host is overloaded or the port is being flooded"
            ),
            "sysctl -w net.core.rmem_max=1048576 and restart the daemon; check peermon query --status for \
             rejected traffic",
        );
    }
    // Some send errors are normal: neighbour discovery fails for hosts that are down.
    if unsent >= LOSSES_MIN && unsent > sent {
        return DoctorCheck::Drops.warn(
            format!(
                "failed to send {unsent} datagrams ({sent} sent): a route is missing or a local firewall blocks \
             outgoing traffic"
            ),
            "check ip route and nft list ruleset",
        );
    }
    if is_much(host.damaged, host.received) {
        return DoctorCheck::Drops.warn(
            format!(
                "{} of {} UDP datagrams arrived damaged: suspect a cable or checksum offloading",
                host.damaged, host.received
            ),
            "check ethtool -S INTERFACE; disable offloading with ethtool -K INTERFACE rx off",
        );
    }
    let few = if dropped == 0 { "none".to_owned() } else { format!("only {dropped}") };
    let others = match host.overflowed {
        0 => String::new(),
        all => format!("; {all} system-wide since boot"),
    };
    DoctorCheck::Drops.ok(format!("{few} of {received} datagrams dropped by the kernel{others}"))
}

pub(crate) fn judge(facts: &CheckInput) -> Finding {
    let running = facts.running.as_ref().ok();
    let checkup = running.and_then(|running| running.checkup.as_ref());
    let root = checkup.map_or_else(|| "/proc".into(), |checkup| PathBuf::from(OsStr::from_bytes(&checkup.proc_root)));
    let is_elsewhere = root != Path::new("/proc");
    let elsewhere =
        |why: &str| DoctorCheck::Figures.skip(format!("the daemon reads metrics from {}, which {why}", root.display()));
    if is_elsewhere && running.is_some_and(|running| !running.is_trusted) {
        return elsewhere("is not checked because the daemon is untrusted");
    }
    // Hold the directory open so that it cannot be swapped for one that contains FIFOs or devices.
    let hold = || OpenOptions::new().read(true).custom_flags(libc::O_PATH | libc::O_DIRECTORY).open(&root).ok();
    let held = if is_elsewhere { hold() } else { None };
    if let Some(why) = held.as_ref().and_then(|held| why_not_read(&held.metadata().ok()?)) {
        return elsewhere(&why);
    }
    let slice = match facts.realm {
        Realm::System => Slice::Host,
        Realm::User => Slice::User,
    };
    let hangs = running.and_then(|running| running.hangs_at(&root));
    let from = root.clone();
    let sample = move || match &held {
        Some(held) => sensors::sample(Path::new(&format!("/proc/self/fd/{}", held.as_raw_fd())), slice),
        None => sensors::sample(&from, slice),
    };
    let read = if hangs.is_some() { None } else { with_timeout(sample) };
    let Some(sample) = read else {
        let hangs = hangs.unwrap_or_else(|| format!("reading {} timed out", root.display()));
        return DoctorCheck::Figures.fail(
            format!("{hangs}: a host with unknown load or core count receives no work"),
            format!(
                "check grep {} /proc/self/mounts; if it shows lxcfs, restart lxcfs outside the container",
                shell::path(&root)
            ),
        );
    };
    let given = checkup.map(|checkup| checkup.given).unwrap_or_default();
    judge_metrics(&sample, running.and_then(own_row).map(|row| (row, given)), &shell::path(&root))
}

/// Why a directory named by the daemon is unsafe to read, if another user can write to it.
fn why_not_read(folder: &Metadata) -> Option<String> {
    if ![0, privileges::own_uid()].contains(&folder.uid()) {
        return Some(format!("belongs to {}", processes::user_name(folder.uid())));
    }
    (folder.mode() & 0o002 != 0).then(|| "is world-writable".to_owned())
}

fn own_row(running: &RunningDaemon) -> Option<&HostView> {
    running.table.hosts.iter().find(|host| host.id == running.table.own)
}

/// Compares this process's `sample` with the metrics that the daemon advertises.
fn judge_metrics(sample: &HostFacts, told: Option<(&HostView, Given)>, root: &str) -> Finding {
    let row = told.map(|(row, _)| row);
    // Configured values need not be readable from /proc.
    let given = told.map(|(_, given)| given).unwrap_or_default();
    let sample = &HostFacts {
        cores: sample.cores.or(row.filter(|_| given.cores).and_then(|row| row.cores)),
        memory_total_mib: sample.memory_total_mib.or(row.filter(|_| given.memory).and_then(|row| row.memory_total_mib)),
        ..sample.clone()
    };
    const NO_WORK: &str = "the host receives no work";
    const LAST: &str = "the host ranks last by memory";
    let figures = [
        (
            "load",
            "loadavg",
            NO_WORK,
            sample.load.load1_hundredths.is_some(),
            row.map(|row| row.load1_hundredths.is_some()),
        ),
        ("cores", "cpuinfo", NO_WORK, sample.cores.is_some(), row.map(|row| row.cores.is_some())),
        ("memory", "meminfo", LAST, sample.memory_total_mib.is_some(), row.map(|row| row.memory_total_mib.is_some())),
    ];
    for (figure, file, follows, is_read, is_told) in figures {
        match (is_read, is_told) {
            (false, _) => {
                return DoctorCheck::Figures.fail(
                    format!("{root}/{file} does not report this host's {figure}: {follows}"),
                    format!("cat {root}/{file} to inspect it; in a container, mount /proc or lxcfs"),
                );
            }
            (true, Some(false)) => {
                return DoctorCheck::Figures.fail(
                    format!("the daemon cannot read this host's {figure}, although you can: {follows}"),
                    format!(
                        "give it access to {root}/{file}: check for hidepid on the /proc mount and ProcSubset=pid in \
                     its unit"
                    ),
                );
            }
            (true, Some(true) | None) => {}
        }
    }
    let (Some(load), Some(cores)) = (sample.load.load1_hundredths, sample.cores) else {
        return DoctorCheck::Figures.skip("unknown");
    };
    let memory = |mib: Option<u32>| mib.map_or("unknown".to_owned(), units::memory);
    let (available, total) = (sample.load.memory_available_mib, sample.memory_total_mib);
    let seen = format!(
        "load {}, {cores} cores, {} of {} available",
        units::hundredths(load.into()),
        memory(available),
        memory(total)
    );
    if let Some(says) = told.and_then(|(row, given)| contradiction(sample, row, given)) {
        return DoctorCheck::Figures.fail(
            format!("{says}: the daemon sees a different {root}, so this host may be ranked wrongly"),
            if has_systemd() {
                "with lxcfs, check that BindReadOnlyPaths in systemctl cat peermon lists its files; then restart \
                 the daemon"
            } else {
                "restart the daemon from inside this container"
            },
        );
    }
    // Such a host is still eligible.
    if available.is_none() {
        return DoctorCheck::Figures.warn(
            format!("{seen}: {root}/meminfo does not report available memory, so the host ranks last by memory"),
            format!("check {root}/meminfo, or set the size with memory = \"16G\" under [host] in peermon.toml"),
        );
    }
    let total = total.unwrap_or(0);
    if u64::from(load) > LOAD_PER_CORE_MAX * 100 * u64::from(cores) {
        return DoctorCheck::Figures.warn(
            format!(
                "{seen}: extremely high load for {cores} cores; processes may be waiting for a hung disk or file \
             server"
            ),
            "ps -eo state,pid,user,wchan:20,cmd | grep '^D'",
        );
    }
    if total < MEMORY_MIN_MIB {
        return DoctorCheck::Figures.warn(
            format!("{seen}: implausibly little memory; a cgroup limit may apply"),
            if has_systemd() {
                "cat /sys/fs/cgroup/memory.max; systemctl show peermon --property=MemoryMax"
            } else {
                "cat /sys/fs/cgroup/memory.max"
            },
        );
    }
    DoctorCheck::Figures.ok(seen)
}

/// Tolerated relative difference in total memory, which can change at runtime.
const MEMORY_DIFFERS: f64 = 0.1;

/// Describes an advertised metric that is inconsistent with the local sample.
fn contradiction(sample: &HostFacts, row: &HostView, given: Given) -> Option<String> {
    if let (Some(told), Some(read), false) = (row.cores, sample.cores, given.cores)
        && told != read
    {
        return Some(format!("the daemon reports {told} cores, but doctor sees {read}"));
    }
    if let (Some(told), Some(read), false) = (row.memory_total_mib, sample.memory_total_mib, given.memory)
        && f64::from(told.abs_diff(read)) > MEMORY_DIFFERS * f64::from(told.max(read))
    {
        return Some(format!(
            "the daemon reports {} of memory, but doctor sees {}",
            units::memory(told),
            units::memory(read)
        ));
    }
    let (told, read) = (row.load1_hundredths?, sample.load.load1_hundredths?);
    let least = least_load_after(told, row.age_hundredths);
    (f64::from(read) < least).then(|| {
        let (told, read) = (units::hundredths(told.into()), units::hundredths(read.into()));
        format!("the daemon recently reported a load of {told}, but doctor sees {read}")
    })
}

/// Per-second decay of the load average, e^(-1/60). Integer powers avoid linking libm, which would add about a
/// sixteenth to the daemon's resident memory.
const LEFT_AFTER_A_SECOND: f64 = 0.983_471_453_821_617_4;

/// The lowest value, in hundredths, to which the load average can decay in the given time. The margin covers the
/// kernel's 5 s sampling period.
fn least_load_after(told_hundredths: u32, age_hundredths: u64) -> f64 {
    let seconds = i32::try_from(age_hundredths / 100 + 10).unwrap_or(i32::MAX);
    f64::from(told_hundredths) * LEFT_AFTER_A_SECOND.powi(seconds) * 0.8 - 50.0
}

/// Looks for a listener on the advertised address and ssh's port for this host. It does not connect, because sshd
/// penalises sources that disconnect without logging in (PerSourcePenalties in sshd_config(5)).
pub(crate) fn sshd(facts: &CheckInput, read: &ConfigFiles) -> Finding {
    let running = facts.running.as_ref().ok();
    if running.and_then(own_row).is_some_and(|row| row.collector) {
        return DoctorCheck::Sshd.ok("not required on a collector");
    }
    let address = address::own(facts, read).and_then(Result::ok).filter(|address| !address.is_unspecified());
    let name = running.map_or_else(|| "localhost".to_owned(), |running| running.status.name.to_string());
    let port = Effective::ask(OsStr::new("ssh"), &[], &name).port;
    let address = SocketAddr::new(address.unwrap_or(IpAddr::V4(Ipv4Addr::LOCALHOST)), port);
    let look = || Some(listeners::at(address).ok()?.first().copied());
    let Some(mut listener) = look() else {
        return DoctorCheck::Sshd.skip("cannot read /proc/net/tcp");
    };
    if listener.is_some_and(|listener| listener.waiting > 0) {
        // The queued connection may have only just arrived.
        thread::sleep(ACCEPTS_WITHIN);
        listener = look().flatten();
    }
    let holder = listener.and_then(|listener| processes::holder_of_socket(listener.inode));
    judge_sshd(address, listener, holder)
}

fn judge_sshd(address: SocketAddr, listener: Option<Listener>, holder: Option<Process>) -> Finding {
    let Some(Listener { uid, waiting, .. }) = listener else {
        let says = format!("sshd is not listening at {address}, so smarterSSH skips this host");
        return DoctorCheck::Sshd.fail(says, start_sshd());
    };
    let user = processes::user_name(uid);
    let who =
        holder.map_or_else(|| "a process".to_owned(), |process| format!("{} (process {})", process.name, process.pid));
    if waiting > 0 {
        let says = format!("{who} listens at {address} but is not accepting connections ({waiting} queued)");
        return DoctorCheck::Sshd.fail(says, start_sshd());
    }
    if uid != 0 {
        let says = format!("{who} listens at {address} as {user}, not as root, so other users cannot log in");
        return DoctorCheck::Sshd.warn(says, start_sshd());
    }
    DoctorCheck::Sshd.ok(format!("{who} listens at {address}"))
}

/// The service is named ssh on Debian and sshd elsewhere.
fn start_sshd() -> String {
    if !Path::new("/usr/sbin/sshd").exists() {
        return "apt-get install openssh-server (dnf on Red Hat)".to_owned();
    }
    let is_debian =
        ["/usr/lib/systemd/system/ssh.service", "/etc/init.d/ssh"].iter().any(|file| Path::new(file).exists());
    let start = services::typed("start", if is_debian { "ssh" } else { "sshd" });
    format!("{start}; check its configuration with sshd -t")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::render::doctor::CheckVerdict;
    use crate::facts::Load;

    #[test]
    fn a_few_lost_datagrams_are_no_trouble_and_many_are() {
        let judge = |dropped, received, unsent, damaged| {
            let host = UdpCounters { received: 100_000, overflowed: 3, damaged };
            judge_drops(dropped, received, unsent, 100_000, host)
        };
        assert_eq!(judge(0, 0, 0, 0).verdict, CheckVerdict::Ok);
        assert_eq!(judge(9, 10, 0, 0).verdict, CheckVerdict::Ok);
        assert_eq!(judge(99, 100_000, 99, 99).verdict, CheckVerdict::Ok);
        assert!(judge(500, 100_000, 0, 0).says.starts_with("the kernel dropped 500"));
        assert_eq!(judge(0, 100_000, 99_000, 0).verdict, CheckVerdict::Ok);
        assert!(judge(0, 100_000, 100_500, 0).says.starts_with("failed to send 100500"));
        assert!(judge(0, 100_000, 0, 500).says.starts_with("500 of 100000 UDP datagrams arrived damaged"));
    }

    #[test]
    fn who_listens_where_sshd_should_is_told_and_nobody_is_a_failure() {
        let address = "192.0.2.1:22".parse().unwrap();
        let listener = |uid, waiting| Some(Listener { uid, waiting, inode: 7 });
        let judge = |listener| judge_sshd(address, listener, None);
        assert_eq!(judge(listener(0, 0)).verdict, CheckVerdict::Ok);
        let sshd = Process { pid: 7, name: "sshd".to_owned() };
        assert_eq!(judge_sshd(address, listener(0, 0), Some(sshd)).says, "sshd (process 7) listens at 192.0.2.1:22");
        for (found, verdict, says) in [
            (None, CheckVerdict::Fail, "sshd is not listening at 192.0.2.1:22"),
            (listener(0, 3), CheckVerdict::Fail, "not accepting connections (3 queued)"),
            (listener(4_000_000_000, 0), CheckVerdict::Warn, "as user 4000000000, not as root"),
        ] {
            let found = judge(found);
            assert_eq!(found.verdict, verdict, "{found:?}");
            assert!(found.says.contains(says) && found.fix.is_some(), "{found:?}");
        }
    }

    #[track_caller]
    fn check_figures(change: impl FnOnce(&mut HostFacts), verdict: CheckVerdict, says: &str) {
        let mut sample = HostFacts {
            load: Load { load1_hundredths: Some(150), memory_available_mib: Some(1_024) },
            cores: Some(4),
            memory_total_mib: Some(2_048),
            ..HostFacts::default()
        };
        change(&mut sample);
        let found = judge_metrics(&sample, None, "/proc");
        assert_eq!(found.verdict, verdict, "{found:?}");
        assert!(found.says.contains(says), "{found:?}");
    }

    #[test]
    fn figures_are_there_and_plausible() {
        check_figures(|_| {}, CheckVerdict::Ok, "load 1.50, 4 cores, 1.0 GiB of 2.0 GiB available");
        check_figures(|sample| sample.load.load1_hundredths = None, CheckVerdict::Fail, "/proc/loadavg");
        check_figures(|sample| sample.cores = None, CheckVerdict::Fail, "/proc/cpuinfo");
        check_figures(
            |sample| sample.memory_total_mib = None,
            CheckVerdict::Fail,
            "/proc/meminfo does not report this host's memory",
        );
        check_figures(
            |sample| sample.load.memory_available_mib = None,
            CheckVerdict::Warn,
            "/proc/meminfo does not report",
        );
        check_figures(|sample| sample.load.load1_hundredths = Some(50_000), CheckVerdict::Warn, "wait");
        check_figures(|sample| sample.memory_total_mib = Some(8), CheckVerdict::Warn, "little memory");
    }
    #[test]
    fn a_daemon_that_tells_other_figures_than_are_seen_is_found_out_and_one_that_was_given_them_is_not() {
        let seen = HostFacts {
            load: Load { load1_hundredths: Some(725), memory_available_mib: Some(3_072) },
            cores: Some(4),
            memory_total_mib: Some(4_096),
            ..HostFacts::default()
        };
        let same = HostView { load1_hundredths: Some(725), cores: Some(4), memory_total_mib: Some(4_096), ..row() };
        let given = |cores, memory| Given { cores, memory, name: false };
        let none = Given::default();
        let rows = [
            (same.clone(), none, ""),
            (
                HostView { memory_total_mib: Some(24_105), ..same.clone() },
                none,
                "reports 23.5 GiB of memory, but doctor sees 4.0 GiB",
            ),
            (HostView { memory_total_mib: Some(24_105), ..same.clone() }, given(false, true), ""),
            (HostView { memory_total_mib: Some(4_200), ..same.clone() }, none, ""),
            (HostView { cores: Some(64), ..same.clone() }, none, "reports 64 cores, but doctor sees 4"),
            (HostView { cores: Some(64), ..same.clone() }, given(true, false), ""),
            (
                HostView { load1_hundredths: Some(69_200), ..same.clone() },
                none,
                "a load of 692.00, but doctor sees 7.25",
            ),
            // Load can rise at any rate but decays slowly.
            (HostView { load1_hundredths: Some(0), ..same.clone() }, none, ""),
            (HostView { load1_hundredths: Some(1_000), ..same.clone() }, none, ""),
            (HostView { load1_hundredths: Some(69_200), age_hundredths: 60_000, ..same.clone() }, none, ""),
            (HostView { load1_hundredths: None, cores: None, memory_total_mib: None, ..same }, none, ""),
        ];
        for (row, given, says) in rows {
            let found = contradiction(&seen, &row, given).unwrap_or_default();
            assert!(found.contains(says) && found.is_empty() == says.is_empty(), "{says:?}: {found:?} of {row:?}");
        }
    }

    fn row() -> HostView {
        HostView {
            id: crate::model::Endpoint { address: [192, 0, 2, 1].into(), port: 1, salt: 0 }.id(),
            name: "a".parse().unwrap(),
            address: [192, 0, 2, 1].into(),
            addresses: vec![[192, 0, 2, 1].into()],
            port: 1,
            state: crate::model::HostState::Fresh,
            age_hundredths: 100,
            load1_hundredths: None,
            pending_hundredths: 0,
            cores: None,
            memory_available_mib: None,
            memory_total_mib: None,
            uptime_seconds: None,
            collector: false,
            labels: Vec::new(),
            software: "2".into(),
            not_offered: false,
            further: Default::default(),
        }
    }
}
