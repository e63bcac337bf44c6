//! The checks of `peermon doctor` for the local host: dropped datagrams, metrics and sshd.
//!
//! Doctor compares its own sample of the metrics with what the daemon advertises. In a container, the two processes may
//! see different files under `/proc`.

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

use super::NO_DAEMON_MESSAGE;
use super::address;
use super::check::DoctorCheck;
use super::files::ConfigFiles;
use super::input::{DoctorInput, RunningDaemon, has_systemd};
use super::timeout::with_timeout;
use crate::cli::render::doctor::{CheckVerdict, Finding};
use crate::cli::render::units;
use crate::config::paths::DaemonScope;
use crate::facts::{HostFacts, OTHER_SSH_SERVER_HINT};
use crate::launch::ssh::effective::EffectiveConfig;
use crate::model::{ConfiguredProperties, HostView, Label};
use crate::os::net::listeners::{self, Listener};
use crate::os::net::udp::{self, UdpCounters};
use crate::os::process::processes::Process;
use crate::os::process::{privileges, processes};
use crate::os::{services, shell};
use crate::sensors::{self, SystemdSlice};

/// One loss in this many datagrams is tolerated, because gossip repairs losses.
const DATAGRAMS_PER_TOLERATED_LOSS: u64 = 1_000;

/// Fewer losses do not give a meaningful rate.
const SIGNIFICANT_LOSS_COUNT_MIN: u64 = 10;

/// A higher load per core suggests blocked processes.
const PLAUSIBLE_LOAD_PER_CORE_MAX: u64 = 100;

/// Less total memory is implausible.
const PLAUSIBLE_MEMORY_MIN_MIB: u32 = 32;

/// A healthy sshd empties its accept queue within this time.
const SSHD_ACCEPT_TIMEOUT: Duration = Duration::from_millis(250);

pub(crate) fn check_dropped_datagrams(input: &DoctorInput) -> Finding {
    let Ok(running_daemon) = &input.running_daemon else { return DoctorCheck::Drops.skip(NO_DAEMON_MESSAGE) };
    let port = running_daemon.status.port;
    let bound_address = running_daemon.checkup.as_ref().and_then(|checkup| checkup.bound);
    let is_gossip_socket = |socket: &udp::UdpSocket| {
        (socket.port == port || socket.port == port + 1)
            && bound_address.is_none_or(|bound_address| bound_address == socket.address)
    };

    let dropped_count: u64 = udp::list_sockets()
        .iter()
        .filter(|socket| is_gossip_socket(socket))
        .map(|socket| socket.dropped_datagrams)
        .sum();
    // `/proc` and the daemon count the same drops, so take the larger count. The daemon's can lag, because the kernel
    // delivers it with later datagrams.
    let dropped_count = dropped_count.max(running_daemon.status.kernel_drops);

    evaluate_dropped_datagrams(
        dropped_count,
        running_daemon.status.datagrams_in,
        running_daemon.status.send_errors,
        running_daemon.status.datagrams_out,
        udp::read_counters(),
    )
}

fn evaluate_dropped_datagrams(
    dropped_count: u64,
    received: u64,
    send_errors: u64,
    sent: u64,
    host: UdpCounters,
) -> Finding {
    let is_significant_loss =
        |lost: u64, total: u64| lost >= SIGNIFICANT_LOSS_COUNT_MIN && lost > total / DATAGRAMS_PER_TOLERATED_LOSS;
    if is_significant_loss(dropped_count, received) {
        return DoctorCheck::Drops.warn(
            format!(
                "the kernel dropped {dropped_count} datagrams because the daemon did not read in time ({received} \
             received): the host is overloaded or the port is being flooded"
            ),
            "sysctl -w net.core.rmem_max=1048576 and restart the daemon; check peermon status for \
             rejected traffic",
        );
    }

    // Some send errors are normal: neighbour discovery fails for hosts that are down.
    if send_errors >= SIGNIFICANT_LOSS_COUNT_MIN && send_errors > sent {
        return DoctorCheck::Drops.warn(
            format!(
                "failed to send {send_errors} datagrams ({sent} sent): a route is missing or a local firewall blocks \
             outgoing traffic"
            ),
            "check ip route and nft list ruleset",
        );
    }

    if is_significant_loss(host.checksum_errors, host.received) {
        return DoctorCheck::Drops.warn(
            format!(
                "{} of {} UDP datagrams arrived damaged: suspect a cable or checksum offloading",
                host.checksum_errors, host.received
            ),
            "check ethtool -S INTERFACE; disable offloading with ethtool -K INTERFACE rx off",
        );
    }

    let dropped_text = if dropped_count == 0 { "none".to_owned() } else { format!("only {dropped_count}") };
    let system_wide_text = match host.receive_buffer_drops {
        0 => String::new(),
        total => format!("; {total} system-wide since boot"),
    };
    DoctorCheck::Drops.ok(format!("{dropped_text} of {received} datagrams dropped by the kernel{system_wide_text}"))
}

/// Samples the metrics from the directory that the daemon reads, normally `/proc`. A daemon could name a harmful
/// directory, so any other is skipped if the daemon is untrusted or the directory is found to be unsafe.
pub(crate) fn check_metrics(input: &DoctorInput) -> Finding {
    let running_daemon = input.running_daemon.as_ref().ok();
    let checkup = running_daemon.and_then(|running_daemon| running_daemon.checkup.as_ref());
    let proc_dir =
        checkup.map_or_else(|| "/proc".into(), |checkup| PathBuf::from(OsStr::from_bytes(&checkup.proc_root)));
    let is_custom_proc_dir = proc_dir != Path::new("/proc");
    let skip = |reason: &str| {
        DoctorCheck::Metrics.skip(format!("the daemon reads metrics from {}, which {reason}", proc_dir.display()))
    };
    if is_custom_proc_dir && running_daemon.is_some_and(|running_daemon| !running_daemon.is_trusted) {
        return skip("is not checked because the daemon is untrusted");
    }

    // Check and read a custom directory through one handle, so that it cannot be swapped for one with FIFOs or devices.
    let open_proc_dir =
        || OpenOptions::new().read(true).custom_flags(libc::O_PATH | libc::O_DIRECTORY).open(&proc_dir).ok();
    let proc_dir_handle = if is_custom_proc_dir { open_proc_dir() } else { None };
    if let Some(reason) =
        proc_dir_handle.as_ref().and_then(|proc_dir_handle| unsafe_dir_reason(&proc_dir_handle.metadata().ok()?))
    {
        return skip(&reason);
    }

    let systemd_slice = match input.daemon_scope {
        DaemonScope::System => SystemdSlice::Host,
        DaemonScope::User => SystemdSlice::User,
    };
    let blocked_reads =
        running_daemon.and_then(|running_daemon| running_daemon.describe_blocked_reads_under(&proc_dir));
    let proc_dir_for_thread = proc_dir.clone();
    let take_sample = move || match &proc_dir_handle {
        Some(proc_dir_handle) => {
            sensors::sample(Path::new(&format!("/proc/self/fd/{}", proc_dir_handle.as_raw_fd())), systemd_slice)
        }
        None => sensors::sample(&proc_dir_for_thread, systemd_slice),
    };

    let result = if blocked_reads.is_some() { None } else { with_timeout(take_sample) };
    let Some(mut sample) = result else {
        let blocked_reads = blocked_reads.unwrap_or_else(|| format!("reading {} timed out", proc_dir.display()));
        return DoctorCheck::Metrics.fail(
            format!("{blocked_reads}: a host with unknown load or core count receives no work"),
            format!(
                "check grep {} /proc/self/mounts; if it shows lxcfs, restart lxcfs outside the container",
                shell::quote_path(&proc_dir)
            ),
        );
    };

    // In a container with a CPU limit, use the daemon's load. The daemon averages it over time, which doctor's single
    // sample cannot do.
    if !is_custom_proc_dir
        && let Some(load) = running_daemon.and_then(local_host_view).and_then(|host| host.load1_hundredths)
        && sensors::Container::find(&sensors::LocalMachine::new(&proc_dir, systemd_slice))
            .is_some_and(|container| container.has_cpu_limit)
    {
        sample.load.load1_hundredths = Some(load);
    }

    // Whether the cores and the memory are configured. Such values may differ from those in `/proc`.
    let configured_properties = checkup.map(|checkup| checkup.given).unwrap_or_default();
    let finding = evaluate_metrics(
        &sample,
        running_daemon.and_then(local_host_view).map(|host_view| (host_view, configured_properties)),
        &shell::quote_path(&proc_dir),
    );
    if finding.verdict == CheckVerdict::Ok { check_labels(input).unwrap_or(finding) } else { finding }
}

/// Warns about configured labels that the daemon does not publish.
fn check_labels(input: &DoctorInput) -> Option<Finding> {
    let running_daemon = input.running_daemon.as_ref().ok()?;
    // The settings that doctor has read must be the daemon's.
    if running_daemon.checkup.is_none() || input.files.settings != input.configured_files.settings {
        return None;
    }

    let published = &local_host_view(running_daemon)?.labels;
    let configured = &input.settings.as_ref().ok()?.labels;
    let missing: Vec<_> = configured.iter().filter(|label| !published.contains(label)).map(Label::to_string).collect();
    if missing.is_empty() {
        return None;
    }

    Some(DoctorCheck::Metrics.warn(
        format!("the daemon does not publish these labels: {}", missing.join(", ")),
        "if they are new, reload the daemon; otherwise they do not fit, so use fewer or shorter labels and reload it",
    ))
}

/// Why a directory named by the daemon is unsafe to read, if another user can write to it.
fn unsafe_dir_reason(dir: &Metadata) -> Option<String> {
    if ![0, privileges::current_uid()].contains(&dir.uid()) {
        return Some(format!("belongs to {}", processes::user_name(dir.uid())));
    }
    if dir.mode() & 0o002 != 0 {
        return Some("is world-writable".to_owned());
    }
    None
}

fn local_host_view(running_daemon: &RunningDaemon) -> Option<&HostView> {
    running_daemon.table.own_host()
}

fn evaluate_metrics(
    sample: &HostFacts,
    advertised: Option<(&HostView, ConfiguredProperties)>,
    proc_dir: &str,
) -> Finding {
    let mut sample = sample.clone();
    // Configured values need not be readable from /proc.
    if let Some((host_view, configured_properties)) = advertised {
        if configured_properties.cores {
            sample.cores = sample.cores.or(host_view.cores);
        }
        if configured_properties.memory {
            sample.memory_total_mib = sample.memory_total_mib.or(host_view.memory_total_mib);
        }
    }

    let host_view = advertised.map(|(host_view, _)| host_view);
    if let Some(finding) = check_metrics_readable(&sample, host_view, proc_dir) {
        return finding;
    }
    check_metrics_plausible(&sample, advertised, proc_dir)
}

struct RequiredMetric {
    name: &'static str,
    file: &'static str,
    /// What follows if it is missing.
    consequence: &'static str,
    /// Whether doctor can read it.
    is_readable: bool,
    /// `None` if the daemon's values are not available.
    is_advertised: Option<bool>,
}

/// The failure for the first metric that this process or the daemon cannot read.
fn check_metrics_readable(sample: &HostFacts, host_view: Option<&HostView>, proc_dir: &str) -> Option<Finding> {
    const HOST_GETS_NO_JOBS_MESSAGE: &str = "the host receives no work";
    const HOST_RANKS_LAST_MESSAGE: &str = "the host ranks last by memory";
    let metrics = [
        RequiredMetric {
            name: "load",
            file: "loadavg",
            consequence: HOST_GETS_NO_JOBS_MESSAGE,
            is_readable: sample.load.load1_hundredths.is_some(),
            is_advertised: host_view.map(|host_view| host_view.load1_hundredths.is_some()),
        },
        RequiredMetric {
            name: "cores",
            file: "cpuinfo",
            consequence: HOST_GETS_NO_JOBS_MESSAGE,
            is_readable: sample.cores.is_some(),
            is_advertised: host_view.map(|host_view| host_view.cores.is_some()),
        },
        RequiredMetric {
            name: "memory",
            file: "meminfo",
            consequence: HOST_RANKS_LAST_MESSAGE,
            is_readable: sample.memory_total_mib.is_some(),
            is_advertised: host_view.map(|host_view| host_view.memory_total_mib.is_some()),
        },
    ];

    for RequiredMetric { name, file, consequence, is_readable, is_advertised } in metrics {
        match (is_readable, is_advertised) {
            (false, _) => {
                return Some(DoctorCheck::Metrics.fail(
                    format!("{proc_dir}/{file} does not report this host's {name}: {consequence}"),
                    format!("cat {proc_dir}/{file} to inspect it; in a container, mount /proc or lxcfs"),
                ));
            }
            (true, Some(false)) => {
                return Some(DoctorCheck::Metrics.fail(
                    format!("the daemon cannot read this host's {name}, although you can: {consequence}"),
                    format!(
                        "give it access to {proc_dir}/{file}: check for hidepid on the /proc mount and ProcSubset=pid in \
                     its unit"
                    ),
                ));
            }
            (true, Some(true) | None) => {}
        }
    }
    None
}

/// Checks that `sample` agrees with the advertised metrics and has plausible values.
fn check_metrics_plausible(
    sample: &HostFacts,
    advertised: Option<(&HostView, ConfiguredProperties)>,
    proc_dir: &str,
) -> Finding {
    let (Some(load), Some(cores)) = (sample.load.load1_hundredths, sample.cores) else {
        return DoctorCheck::Metrics.skip("unknown");
    };
    let format_memory = |mib: Option<u32>| mib.map_or("unknown".to_owned(), units::format_mib);
    let available = sample.load.memory_available_mib;
    let total = sample.memory_total_mib;
    let summary = format!(
        "load {}, {cores} cores, {} of {} available",
        units::format_hundredths(load.into()),
        format_memory(available),
        format_memory(total)
    );

    if let Some(message) = advertised
        .and_then(|(host_view, configured_properties)| find_metric_mismatch(sample, host_view, configured_properties))
    {
        return DoctorCheck::Metrics.fail(
            format!("{message}: the daemon sees a different {proc_dir}, so this host may be ranked wrongly"),
            if has_systemd() {
                "with lxcfs, check that BindReadOnlyPaths in systemctl cat peermon lists its files; then restart \
                 the daemon"
            } else {
                "restart the daemon from inside this container"
            },
        );
    }

    // Unknown available memory is only a warning, because the host still receives work.
    if available.is_none() {
        return DoctorCheck::Metrics.warn(
            format!("{summary}: {proc_dir}/meminfo does not report available memory, so the host ranks last by memory"),
            format!("check {proc_dir}/meminfo, or set the size with memory = \"16G\" under [host] in peermon.toml"),
        );
    }

    let total = total.unwrap_or(0);
    if u64::from(load) > PLAUSIBLE_LOAD_PER_CORE_MAX * 100 * u64::from(cores) {
        return DoctorCheck::Metrics.warn(
            format!(
                "{summary}: extremely high load for {cores} cores; processes may be waiting for a hung disk or file \
             server"
            ),
            "ps -eo state,pid,user,wchan:20,cmd | grep '^D'",
        );
    }
    if total < PLAUSIBLE_MEMORY_MIN_MIB {
        return DoctorCheck::Metrics.warn(
            format!("{summary}: implausibly little memory; a cgroup limit may apply"),
            if has_systemd() {
                "cat /sys/fs/cgroup/memory.max; systemctl show peermon --property=MemoryMax"
            } else {
                "cat /sys/fs/cgroup/memory.max"
            },
        );
    }

    DoctorCheck::Metrics.ok(summary)
}

/// Tolerated relative difference in total memory, which can change at runtime.
const MEMORY_RELATIVE_TOLERANCE: f64 = 0.1;

/// Describes an advertised metric that is inconsistent with the local sample.
fn find_metric_mismatch(
    sample: &HostFacts,
    host_view: &HostView,
    configured_properties: ConfiguredProperties,
) -> Option<String> {
    if let (Some(advertised), Some(measured), false) = (host_view.cores, sample.cores, configured_properties.cores)
        && advertised != measured
    {
        return Some(format!("the daemon reports {advertised} cores, but doctor sees {measured}"));
    }

    if let (Some(advertised), Some(measured), false) =
        (host_view.memory_total_mib, sample.memory_total_mib, configured_properties.memory)
        && f64::from(advertised.abs_diff(measured)) > MEMORY_RELATIVE_TOLERANCE * f64::from(advertised.max(measured))
    {
        return Some(format!(
            "the daemon reports {} of memory, but doctor sees {}",
            units::format_mib(advertised),
            units::format_mib(measured)
        ));
    }

    let advertised = host_view.load1_hundredths?;
    let measured = sample.load.load1_hundredths?;
    // The load may have risen by any amount since the report, so only a fall that is too fast is a mismatch.
    let min_load = min_load_after_decay(advertised, host_view.age_hundredths);
    if f64::from(measured) < min_load {
        let advertised = units::format_hundredths(advertised.into());
        let measured = units::format_hundredths(measured.into());
        return Some(format!("the daemon recently reported a load of {advertised}, but doctor sees {measured}"));
    }
    None
}

/// The time constant of the 1-minute load average.
const LOAD_TIME_CONSTANT_SECONDS: f64 = 60.0;

/// The lowest load, in hundredths, that doctor may see if the daemon's report of this age was right.
///
/// The load average falls at most exponentially. The margins of 10 s, 20% and a load of 0.5 cover the kernel's 5 s
/// sampling period. For example, 20 s after a report of 4.0, the load must be at least 1.44.
fn min_load_after_decay(advertised_hundredths: u32, age_hundredths: u64) -> f64 {
    let seconds = (age_hundredths / 100 + 10) as f64;
    f64::from(advertised_hundredths) * (-seconds / LOAD_TIME_CONSTANT_SECONDS).exp() * 0.8 - 50.0
}

/// Looks for a listener on the advertised address and ssh's port for this host. It does not connect, because sshd
/// penalises sources that disconnect without logging in (PerSourcePenalties in sshd_config(5)).
pub(crate) fn check_sshd(input: &DoctorInput, config_files: &ConfigFiles) -> Finding {
    let running_daemon = input.running_daemon.as_ref().ok();
    if running_daemon.and_then(local_host_view).is_some_and(|host_view| host_view.collector) {
        return DoctorCheck::Sshd.ok("not required on a collector");
    }

    let address = address::advertised_address(input, config_files)
        .and_then(Result::ok)
        .filter(|address| !address.is_unspecified());
    let name =
        running_daemon.map_or_else(|| "localhost".to_owned(), |running_daemon| running_daemon.status.name.to_string());
    let port = EffectiveConfig::for_destination(OsStr::new("ssh"), &[], &name).port;
    let address = SocketAddr::new(address.unwrap_or(IpAddr::V4(Ipv4Addr::LOCALHOST)), port);

    let find_listener = || Some(listeners::find_listeners(address).ok()?.first().copied());
    let Some(mut listener) = find_listener() else {
        return DoctorCheck::Sshd.skip("cannot read /proc/net/tcp");
    };
    if listener.is_none() && running_daemon.is_some_and(RunningDaemon::is_single_machine) {
        return DoctorCheck::Sshd.ok("none is listening, and none is needed until there are other hosts");
    }

    let has_seeds = matches!(&config_files.seeds, Ok((Some(seeds), _)) if !seeds.is_empty());
    if listener.is_none() && running_daemon.is_none() && !has_seeds {
        return DoctorCheck::Sshd.skip("none is listening, which matters only if there are other hosts");
    }

    if listener.is_some_and(|listener| listener.pending_connections > 0) {
        // The queued connection may have only just arrived.
        thread::sleep(SSHD_ACCEPT_TIMEOUT);
        listener = find_listener().flatten();
    }

    let listening_process = listener.and_then(|listener| processes::find_socket_holder(listener.inode));
    evaluate_sshd(address, listener, listening_process)
}

fn evaluate_sshd(address: SocketAddr, listener: Option<Listener>, listening_process: Option<Process>) -> Finding {
    let Some(Listener { uid, pending_connections: queued, .. }) = listener else {
        let message = format!("sshd is not listening at {address}, so other hosts cannot send work here");
        return DoctorCheck::Sshd.fail(message, format!("{}; {}", suggest_sshd_fix(), OTHER_SSH_SERVER_HINT));
    };

    let user = processes::user_name(uid);
    let process_label = listening_process
        .map_or_else(|| "a process".to_owned(), |process| format!("{} (process {})", process.name, process.pid));
    if queued > 0 {
        let message =
            format!("{process_label} listens at {address} but is not accepting connections ({queued} queued)");
        return DoctorCheck::Sshd.fail(message, suggest_sshd_fix());
    }
    if uid != 0 {
        let message =
            format!("{process_label} listens at {address} as {user}, not as root, so other users cannot log in");
        return DoctorCheck::Sshd.warn(message, suggest_sshd_fix());
    }

    DoctorCheck::Sshd.ok(format!("{process_label} listens at {address}"))
}

/// The service is named ssh on Debian and sshd elsewhere.
fn suggest_sshd_fix() -> String {
    if !Path::new("/usr/sbin/sshd").exists() {
        return format!("{}apt-get install openssh-server (dnf on Red Hat)", shell::sudo_prefix());
    }
    let is_debian =
        ["/usr/lib/systemd/system/ssh.service", "/etc/init.d/ssh"].iter().any(|file| Path::new(file).exists());
    let start_command = services::root_service_command("start", if is_debian { "ssh" } else { "sshd" });
    format!("{start_command}; check its configuration with sshd -t")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::facts::Load;

    #[test]
    fn warns_only_about_significant_datagram_loss() {
        let evaluate = |dropped_count, received, send_errors, damaged| {
            let host = UdpCounters { received: 100_000, receive_buffer_drops: 3, checksum_errors: damaged };
            evaluate_dropped_datagrams(dropped_count, received, send_errors, 100_000, host)
        };
        assert_eq!(evaluate(0, 0, 0, 0).verdict, CheckVerdict::Ok);
        assert_eq!(evaluate(9, 10, 0, 0).verdict, CheckVerdict::Ok);
        assert_eq!(evaluate(99, 100_000, 99, 99).verdict, CheckVerdict::Ok);
        assert!(evaluate(500, 100_000, 0, 0).message.starts_with("the kernel dropped 500"));
        assert_eq!(evaluate(0, 100_000, 99_000, 0).verdict, CheckVerdict::Ok);
        assert!(evaluate(0, 100_000, 100_500, 0).message.starts_with("failed to send 100500"));
        assert!(evaluate(0, 100_000, 0, 500).message.starts_with("500 of 100000 UDP datagrams arrived damaged"));
    }

    #[test]
    fn sshd_check_reports_listener_state() {
        let address = "192.0.2.1:22".parse().unwrap();
        let listener = |uid, queued| Some(Listener { uid, pending_connections: queued, inode: 7 });
        let evaluate = |listener| evaluate_sshd(address, listener, None);
        assert_eq!(evaluate(listener(0, 0)).verdict, CheckVerdict::Ok);
        let sshd = Process { pid: 7, name: "sshd".to_owned() };
        assert_eq!(
            evaluate_sshd(address, listener(0, 0), Some(sshd)).message,
            "sshd (process 7) listens at 192.0.2.1:22"
        );
        for (sshd_listener, verdict, expected_text) in [
            (None, CheckVerdict::Fail, "sshd is not listening at 192.0.2.1:22"),
            (listener(0, 3), CheckVerdict::Fail, "not accepting connections (3 queued)"),
            (listener(4_000_000_000, 0), CheckVerdict::Warn, "as user 4000000000, not as root"),
        ] {
            let finding = evaluate(sshd_listener);
            assert_eq!(finding.verdict, verdict, "{finding:?}");
            assert!(finding.message.contains(expected_text) && finding.fix.is_some(), "{finding:?}");
        }
    }

    #[track_caller]
    fn assert_metrics_finding(change: impl FnOnce(&mut HostFacts), verdict: CheckVerdict, expected_text: &str) {
        let mut sample = HostFacts {
            load: Load { load1_hundredths: Some(150), memory_available_mib: Some(1_024) },
            cores: Some(4),
            memory_total_mib: Some(2_048),
            ..HostFacts::default()
        };
        change(&mut sample);
        let finding = evaluate_metrics(&sample, None, "/proc");
        assert_eq!(finding.verdict, verdict, "{finding:?}");
        assert!(finding.message.contains(expected_text), "{finding:?}");
    }

    #[test]
    fn missing_or_implausible_metrics_are_reported() {
        assert_metrics_finding(|_| {}, CheckVerdict::Ok, "load 1.50, 4 cores, 1.0 GiB of 2.0 GiB available");
        assert_metrics_finding(|sample| sample.load.load1_hundredths = None, CheckVerdict::Fail, "/proc/loadavg");
        assert_metrics_finding(|sample| sample.cores = None, CheckVerdict::Fail, "/proc/cpuinfo");
        assert_metrics_finding(
            |sample| sample.memory_total_mib = None,
            CheckVerdict::Fail,
            "/proc/meminfo does not report this host's memory",
        );
        assert_metrics_finding(
            |sample| sample.load.memory_available_mib = None,
            CheckVerdict::Warn,
            "/proc/meminfo does not report",
        );
        assert_metrics_finding(|sample| sample.load.load1_hundredths = Some(50_000), CheckVerdict::Warn, "wait");
        assert_metrics_finding(|sample| sample.memory_total_mib = Some(8), CheckVerdict::Warn, "little memory");
    }
    #[test]
    fn metrics_check_compares_daemon_values_with_local_sample() {
        let sample = HostFacts {
            load: Load { load1_hundredths: Some(725), memory_available_mib: Some(3_072) },
            cores: Some(4),
            memory_total_mib: Some(4_096),
            ..HostFacts::default()
        };
        let matching_host =
            HostView { load1_hundredths: Some(725), cores: Some(4), memory_total_mib: Some(4_096), ..host_view() };
        let configured_flags = |cores, memory| ConfiguredProperties { cores, memory, name: false };
        let unconfigured = ConfiguredProperties::default();
        let cases = [
            (matching_host.clone(), unconfigured, ""),
            (
                HostView { memory_total_mib: Some(24_105), ..matching_host.clone() },
                unconfigured,
                "reports 23.5 GiB of memory, but doctor sees 4.0 GiB",
            ),
            (HostView { memory_total_mib: Some(24_105), ..matching_host.clone() }, configured_flags(false, true), ""),
            (HostView { memory_total_mib: Some(4_200), ..matching_host.clone() }, unconfigured, ""),
            (
                HostView { cores: Some(64), ..matching_host.clone() },
                unconfigured,
                "reports 64 cores, but doctor sees 4",
            ),
            (HostView { cores: Some(64), ..matching_host.clone() }, configured_flags(true, false), ""),
            (
                HostView { load1_hundredths: Some(69_200), ..matching_host.clone() },
                unconfigured,
                "a load of 692.00, but doctor sees 7.25",
            ),
            // Load can rise at any rate but decays slowly.
            (HostView { load1_hundredths: Some(0), ..matching_host.clone() }, unconfigured, ""),
            (HostView { load1_hundredths: Some(1_000), ..matching_host.clone() }, unconfigured, ""),
            (
                HostView { load1_hundredths: Some(69_200), age_hundredths: 60_000, ..matching_host.clone() },
                unconfigured,
                "",
            ),
            (
                HostView { load1_hundredths: None, cores: None, memory_total_mib: None, ..matching_host },
                unconfigured,
                "",
            ),
        ];
        for (host_view, configured_properties, expected_text) in cases {
            let mismatch = find_metric_mismatch(&sample, &host_view, configured_properties).unwrap_or_default();
            assert!(
                mismatch.contains(expected_text) && mismatch.is_empty() == expected_text.is_empty(),
                "{expected_text:?}: {mismatch:?} of {host_view:?}"
            );
        }
    }

    fn host_view() -> HostView {
        HostView { age_hundredths: 100, ..HostView::without_metrics("a".parse().unwrap(), [192, 0, 2, 1].into(), 1) }
    }
}
