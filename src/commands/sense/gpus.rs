//! The GPU sensor: a supervisor process and the reader process that it starts.
//!
//! A hung driver blocks its caller, and an open device prevents driver upgrades. So only the reader touches drivers,
//! and it exits while the GPUs are idle. It prints one JSON line per reading; a line on its stdin requests one at once.
//! A hung reader gets TERM and never KILL, because killing a process inside a GPU driver can freeze the machine.

use std::io::{self, BufRead, BufReader, Write};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use crossbeam::channel::{self, Receiver, Sender};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::{FactReporter, log};
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::client::notifications::spawn_sample_request_listener;
use crate::config::sense::Sense;
use crate::daemon::EXIT_ON_STDIN_EOF_VAR;
use crate::facts::{DriverFault, GpuState, Gpus, HostFacts};
use crate::model::Timestamp;
use crate::model::gpu_id::GpuId;
use crate::model::gpu_share::ShareableGpu;
use crate::os::{clock, threads};
use crate::sensors::LocalMachine;
use crate::sensors::gpu::{self, FreeGpuThresholds, GpuReader, KnownCards};

/// The time between readings while GPUs are in use or in demand.
const ACTIVE_READING_INTERVAL: Duration = Duration::from_secs(5);

/// The reader exits after this long without a busy GPU or a request.
const READER_IDLE_TIMEOUT: Duration = Duration::from_mins(10);

/// The time between readings after that.
const IDLE_READING_INTERVAL: Duration = Duration::from_secs(60);

/// The least time between readings, however many are requested.
const MIN_READING_INTERVAL: Duration = Duration::from_millis(50);

/// A driver that takes longer has hung.
const READING_TIMEOUT: Duration = Duration::from_secs(15);

/// The additional time for each NVIDIA card. Without nvidia-persistenced, initialising one takes up to 3 s, and a
/// reading through `nvidia-smi` does so three times.
const EXTRA_TIMEOUT_PER_GPU: Duration = Duration::from_secs(9);

/// The bounds of the exponential backoff after a reader has failed.
const RETRY_DELAY_MIN: Duration = Duration::from_secs(60);
const RETRY_DELAY_MAX: Duration = Duration::from_hours(1);

/// The reader: prints readings until the GPUs have been idle for [`READER_IDLE_TIMEOUT`]. With `exit_if_idle`, one idle
/// first reading is enough. The supervisor uses that to check idle GPUs once a minute.
pub(super) fn run_reader_loop(
    machine: &LocalMachine,
    settings: &Sense,
    exit_if_idle: bool,
    console: &Console,
) -> Result<Exit, Failure> {
    let default = FreeGpuThresholds::default();
    let free_thresholds = FreeGpuThresholds {
        memory_percent: settings.gpu_idle_memory.map_or(default.memory_percent, |percent| percent.min(100)),
        processes: settings.gpu_idle_processes.unwrap_or(default.processes),
    };

    // `sender` stays alive here, so that the end of stdin does not cut the waits short.
    let (sender, requests) = channel::unbounded();
    let request_sender = sender.clone();
    threads::spawn(move || io::stdin().lines().map_while(Result::ok).try_for_each(|_| request_sender.send(())));

    let mut idle_timer = IdleTimer { last_active: (!exit_if_idle).then(clock::now) };
    let mut is_reading_requested = false;
    let mut reader = GpuReader::default();
    loop {
        let gpus = reader.read_all(machine, free_thresholds, settings.gpu_integrated.unwrap_or(false));
        console.print(&(serde_json::to_string(&gpus).expect("plain data serialises") + "\n"))?;
        if idle_timer.has_expired(
            clock::now(),
            is_reading_requested || gpus.list.iter().any(|gpu| gpu.state() == GpuState::Busy),
        ) {
            return Ok(Exit::Success);
        }

        let finished_at = clock::now();
        is_reading_requested = requests.recv_timeout(ACTIVE_READING_INTERVAL).is_ok();
        thread::sleep(MIN_READING_INTERVAL.saturating_sub(clock::now().since(finished_at)));
        requests.try_iter().for_each(drop);
    }
}

#[derive(Clone, Copy, Debug)]
struct IdleTimer {
    last_active: Option<Timestamp>,
}

impl IdleTimer {
    fn has_expired(&mut self, now: Timestamp, is_active: bool) -> bool {
        if is_active {
            self.last_active = Some(now);
        }
        self.last_active.is_none_or(|last_active| now.since(last_active) >= READER_IDLE_TIMEOUT)
    }
}

/// The supervisor: reports readings to the daemon for as long as the machine has GPUs.
pub(super) fn supervise_gpu_reader(machine: &LocalMachine, proc_root: &Path, reporter: &FactReporter) {
    let includes_integrated_gpus = reporter.settings.files.sense.gpu_integrated.unwrap_or(false);
    let has_gpus = if includes_integrated_gpus { gpu::has_any_gpu } else { gpu::has_discrete_gpu };
    if !has_gpus(machine) {
        return;
    }

    let (sender, events) = channel::unbounded();
    let request_sender = sender.clone();
    spawn_sample_request_listener(reporter.daemon.clone(), reporter.settings.environment.clone(), move || {
        let _ = request_sender.send(SupervisorEvent::ReadingRequested);
    });

    let mut supervisor = GpuReaderSupervisor {
        machine,
        proc_root,
        reporter,
        sender,
        events,
        known_gpus: KnownCards::default(),
        last_gpus: Gpus::default(),
    };

    let mut retry_delay = RETRY_DELAY_MIN;
    let mut exit_if_idle = false;
    while has_gpus(machine) {
        let started = Instant::now();
        match supervisor.run_reader(exit_if_idle) {
            Ok(ReaderExit::RequestPending) => {
                retry_delay = RETRY_DELAY_MIN;
                exit_if_idle = false;
            }
            Ok(ReaderExit::Idle) => {
                retry_delay = RETRY_DELAY_MIN;
                // If no request ends the pause, the next reader exits as soon as it finds the GPUs idle.
                exit_if_idle = supervisor.events.recv_timeout(IDLE_READING_INTERVAL).is_err();
            }
            Err(error) => {
                retry_delay = delay_after_failure(retry_delay, started.elapsed());
                log(format_args!("cannot read the GPUs: {error}; retrying in {} s", retry_delay.as_secs()));
                supervisor.report_stuck_driver_for(retry_delay);
                retry_delay = (retry_delay * 2).min(RETRY_DELAY_MAX);
            }
        }
    }
}

/// Restarts the backoff if the reader ran for long. On a server that is never idle, no reader exits normally.
fn delay_after_failure(backoff: Duration, run_time: Duration) -> Duration {
    if run_time >= RETRY_DELAY_MAX { RETRY_DELAY_MIN } else { backoff }
}

enum SupervisorEvent {
    /// The daemon wants a fresh reading.
    ReadingRequested,
    Reading(Gpus),
    ReaderOutputClosed,
}

enum ReaderExit {
    Idle,
    /// A request arrived too late for the reader to see it.
    RequestPending,
}

struct GpuReaderSupervisor<'a> {
    machine: &'a LocalMachine,
    proc_root: &'a Path,
    reporter: &'a FactReporter,
    sender: Sender<SupervisorEvent>,
    events: Receiver<SupervisorEvent>,
    known_gpus: KnownCards,
    last_gpus: Gpus,
}

impl GpuReaderSupervisor<'_> {
    /// Starts a reader and relays requests and readings until it exits.
    fn run_reader(&mut self, exit_if_idle: bool) -> io::Result<ReaderExit> {
        let mut reader = self.start_reader(exit_if_idle)?;
        let mut input = reader.stdin.take().expect("stdin is piped");
        let gpu_count = u8::try_from(gpu::nvidia_card_count(self.machine)).unwrap_or(u8::MAX);
        let timeout = ACTIVE_READING_INTERVAL + READING_TIMEOUT + EXTRA_TIMEOUT_PER_GPU * u32::from(gpu_count);

        // Unlike the boot clock, `Instant` stops during a suspend, as the reader does.
        let mut last_reading_at = Instant::now();
        // Only the second reading after a request certainly answers it, because the first may have begun earlier.
        // `is_request_forwarded` is set until the first reading, and `was_requested` from then until the second.
        let mut was_requested = false;
        let mut is_request_forwarded = false;
        loop {
            let remaining = timeout.checked_sub(last_reading_at.elapsed());
            match remaining.and_then(|remaining| self.events.recv_timeout(remaining).ok()) {
                Some(SupervisorEvent::ReadingRequested) => {
                    // If the write fails, the reader is exiting and `ReaderOutputClosed` follows.
                    let _ = input.write_all(b"\n");
                    is_request_forwarded = true;
                }
                Some(SupervisorEvent::Reading(gpus)) => {
                    let had_processes = self.last_gpus.list.iter().any(|gpu| !gpu.compute_processes.is_empty());
                    self.last_gpus = self.known_gpus.fill_in_missing_cards(self.machine, gpus);
                    self.report_gpus(&self.last_gpus);

                    let processes = gpu::compute_processes(self.machine, &self.last_gpus);
                    if had_processes || !processes.is_empty() {
                        self.reporter.submit_gpu_processes(processes);
                    }

                    last_reading_at = Instant::now();
                    was_requested = is_request_forwarded;
                    is_request_forwarded = false;
                }
                Some(SupervisorEvent::ReaderOutputClosed) => {
                    return match reader.wait()? {
                        status if !status.success() => Err(io::Error::other(format!("the reader failed ({status})"))),
                        _ if was_requested || is_request_forwarded => Ok(ReaderExit::RequestPending),
                        _ => Ok(ReaderExit::Idle),
                    };
                }
                None => {
                    self.terminate_reader(&mut reader);
                    return Err(io::Error::other("the driver does not respond"));
                }
            }
        }
    }

    fn start_reader(&self, exit_if_idle: bool) -> io::Result<Child> {
        let mut command = Command::new("/proc/self/exe");
        command.arg0("peermon").args(["sense", "--read", "--proc-root"]).arg(self.proc_root);
        command.args(exit_if_idle.then_some("--glance")).env_remove(EXIT_ON_STDIN_EOF_VAR);
        let mut reader = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;

        let output = reader.stdout.take().map(BufReader::new).expect("stdout is piped");
        let sender = self.sender.clone();
        threads::spawn(move || {
            let readings = output.lines().map_while(Result::ok).filter_map(|line| serde_json::from_str(&line).ok());
            readings
                .map(SupervisorEvent::Reading)
                .chain([SupervisorEvent::ReaderOutputClosed])
                .try_for_each(|event| sender.send(event))
        });
        Ok(reader)
    }

    /// Waits without a limit, because a process blocked in a driver exits only when the call returns.
    fn terminate_reader(&self, reader: &mut Child) {
        if let Ok(pid) = i32::try_from(reader.id()) {
            let _ = kill(Pid::from_raw(pid), Signal::SIGTERM);
        }
        while reader.try_wait().is_ok_and(|status| status.is_none()) {
            self.report_stuck_driver_for(ACTIVE_READING_INTERVAL);
        }
    }

    /// Keeps reporting a stuck driver for `duration`, discarding requests and the failed reader's last output.
    fn report_stuck_driver_for(&self, duration: Duration) {
        let deadline = clock::now().after(duration);
        while clock::now() < deadline {
            self.report_gpus(&Gpus { trouble: Some(DriverFault::Stuck), ..self.last_gpus.clone() });
            thread::sleep(IDLE_READING_INTERVAL.min(deadline.since(clock::now())));
            self.events.try_iter().for_each(drop);
        }
    }

    fn report_gpus(&self, gpus: &Gpus) {
        let mut facts = HostFacts::default();
        gpus.add_to_facts(&mut facts);
        GpuId::add_to_sensor_facts(&gpu::gpu_ids(self.machine, &gpus.list), &mut facts.report_facts);
        ShareableGpu::add_to_sensor_facts(&gpu::shareable_gpus(gpus), &mut facts.report_facts);
        self.reporter.send_facts(&facts);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The second at which the reader exits if the GPUs are active until second `active_until`.
    fn seconds_until_reader_exits(active_until: u64, exit_if_idle: bool) -> u64 {
        let start = Timestamp::from_micros(1);
        let mut idle_timer = IdleTimer { last_active: (!exit_if_idle).then_some(start) };
        let has_expired =
            |second: &u64| idle_timer.has_expired(start.after(Duration::from_secs(*second)), *second < active_until);
        (0..10_000).step_by(5).find(has_expired).unwrap()
    }

    #[test]
    fn long_run_resets_the_backoff() {
        let backoff = 8 * RETRY_DELAY_MIN;
        assert_eq!(delay_after_failure(backoff, Duration::from_secs(3_599)), backoff);
        assert_eq!(delay_after_failure(backoff, Duration::from_secs(3_600)), RETRY_DELAY_MIN);
    }

    #[test]
    fn gpu_reader_exits_after_ten_idle_minutes() {
        assert_eq!(
            [0, 5, 1_000].map(|active_until| seconds_until_reader_exits(active_until, false)),
            [600, 600, 1_595]
        );
        assert_eq!([0, 5, 1_000].map(|active_until| seconds_until_reader_exits(active_until, true)), [0, 600, 1_595]);
    }
}
