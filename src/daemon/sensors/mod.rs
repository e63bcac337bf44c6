//! Samples this host's metrics for the core thread, which must never hang on a read.
//!
//! A sampler thread reads the metrics that are due, one by one. If a read takes a second, it has *stalled*: that metric
//! becomes unknown, and a replacement thread reads the rest. If none of the due reads can hang, the core does them
//! itself and wakes no thread.
//!
//! The submodules add the metrics of helper processes, the heaviest programs, warnings and health checks to the sample.

pub(super) mod consumers;
pub(super) mod external;
pub(super) mod health;
pub(super) mod helper;
pub(super) mod sshd;
pub(super) mod warnings;

use std::borrow::Cow;
use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::thread;
use std::time::Duration;

use nix::sys::resource::{Resource, getrlimit};
use tracing::warn;

use super::stalls::{STALL_THRESHOLD, StallTracker};
use super::waker::Waker;
use crate::facts::HostFacts;
use crate::model::Timestamp;
use crate::os::clock;
use crate::sensors::{LocalMachine, Metric, MetricProbe, OpenFileLimit, ReadContext, Readings, SshdReading, Symptoms};

const FIRST_SAMPLE_POLL_INTERVAL: Duration = Duration::from_millis(1);

const REPLACEMENT_SAMPLER_TIMEOUT: Duration = Duration::from_millis(250);

/// The most files that stay open between samples.
const CACHED_OPEN_FILES_MAX: usize = 32;

/// Under a lower limit on open files, none stay open.
const FILE_CACHING_RLIMIT_MIN: u64 = 256;

/// The core's handle to the sampling threads.
#[derive(Debug)]
pub(super) struct Sensors {
    shared: Arc<SharedSamplerContext>,
    pending_sample: Option<PendingSample>,
    /// The sample taken at startup.
    initial_sample: Option<HostFacts>,
    /// All periods count from this time, so that metrics fall due together.
    started_at: Timestamp,
    previous_request_time: Timestamp,
}

/// A sample that was requested and not yet taken.
#[derive(Clone, Copy, Debug)]
struct PendingSample {
    deadline: Timestamp,
    has_replacement_thread: bool,
}

#[derive(Debug)]
struct SharedSamplerContext {
    machine: LocalMachine,
    metrics: Vec<Metric>,
    open_file_limit: OpenFileLimit,
    stalls: StallTracker,
    /// Woken when a sample is complete.
    sample_ready_waker: Arc<Waker>,
    state: Mutex<SamplingState>,
    work_available: Condvar,
}

#[derive(Debug, Default)]
struct SamplingState {
    /// One per metric, in reading order.
    slots: Vec<MetricSlot>,
    metric_readings: Readings,
    sampler_thread_count: usize,
    is_core_awaiting_sample: bool,
}

/// The progress of one metric.
#[derive(Debug)]
struct MetricSlot {
    state: MetricReadState,
    /// `None` while a thread is reading the metric.
    probe: Option<MetricProbe>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum MetricReadState {
    Idle,
    Requested,
    /// Being read since this time.
    Running(Timestamp),
}

impl SharedSamplerContext {
    fn lock_state(&self) -> MutexGuard<'_, SamplingState> {
        self.state.lock().expect("a panic ends the process")
    }
}

impl SamplingState {
    /// Requests each metric that is due, or whose last read preceded a change of the mount table. Metrics that are
    /// being read are skipped.
    fn request_due_metrics(&mut self, is_due: impl Fn(&MetricProbe) -> bool) {
        for slot in &mut self.slots {
            if slot
                .probe
                .as_ref()
                .is_some_and(|probe| is_due(probe) || !probe.is_valid_for_mounts(self.metric_readings.mounts()))
            {
                slot.state = MetricReadState::Requested;
            }
        }
    }

    fn request_metrics_with_outdated_mounts(&mut self) {
        self.request_due_metrics(|_| false);
    }

    /// Requests a new read of the mount table, which a sampler does first because `Metric::all` lists it first. The
    /// table must be current before any path is opened, because a FUSE file system may have been mounted there.
    fn request_mount_table_read(&mut self) {
        self.request_due_metrics(|probe| *probe.metric() == Metric::Mounts);
    }

    /// Reads the requested metrics if none of them can hang. Returns whether it did.
    fn read_nonblocking_probes(&mut self, shared: &SharedSamplerContext, now: Timestamp) -> bool {
        let mounts = self.metric_readings.mounts().clone();
        let is_nonblocking_slot = |slot: &MetricSlot| {
            slot.probe.as_ref().is_some_and(|probe| probe.is_nonblocking() && probe.is_valid_for_mounts(&mounts))
        };
        if !self.slots.iter().filter(|slot| slot.state == MetricReadState::Requested).all(is_nonblocking_slot) {
            return false;
        }

        let cx = ReadContext { now, mounts: &mounts, open_file_limit: &shared.open_file_limit, may_block: false };
        for slot in &mut self.slots {
            if let (MetricReadState::Requested, Some(probe)) = (slot.state, &mut slot.probe) {
                self.metric_readings.update(now, probe.read(&shared.machine, &cx));
                slot.state = MetricReadState::Idle;
            }
        }
        true
    }

    fn all_reads_done_or_stalled(&self, now: Timestamp) -> bool {
        self.slots.iter().all(|slot| match slot.state {
            MetricReadState::Idle => true,
            MetricReadState::Requested => false,
            MetricReadState::Running(since) => now.since(since) >= STALL_THRESHOLD,
        })
    }
}

impl Sensors {
    /// Starts sampling and waits for the first result.
    pub fn start(
        machine: LocalMachine,
        metrics: Vec<Metric>,
        stalls: StallTracker,
        sample_ready_waker: Arc<Waker>,
    ) -> std::io::Result<Self> {
        let new_slot = |metric: &Metric| MetricSlot {
            state: MetricReadState::Requested,
            probe: Some(MetricProbe::new(metric.clone(), &machine)),
        };
        let state = SamplingState {
            slots: metrics.iter().map(new_slot).collect(),
            sampler_thread_count: 1,
            ..SamplingState::default()
        };
        let state = Mutex::new(state);
        let work_available = Condvar::new();

        let can_keep_files_open =
            getrlimit(Resource::RLIMIT_NOFILE).is_ok_and(|(soft, _)| soft >= FILE_CACHING_RLIMIT_MIN);
        let open_file_limit = OpenFileLimit::new(if can_keep_files_open { CACHED_OPEN_FILES_MAX } else { 0 });
        let shared = Arc::new(SharedSamplerContext {
            machine,
            metrics,
            open_file_limit,
            stalls,
            sample_ready_waker,
            state,
            work_available,
        });

        let now = clock::now();
        let mut sensors =
            Self { shared, pending_sample: None, initial_sample: None, started_at: now, previous_request_time: now };
        sensors.request_sample();
        spawn_sampler_thread(&sensors.shared)?;
        while sensors.initial_sample.is_none() {
            thread::sleep(FIRST_SAMPLE_POLL_INTERVAL);
            sensors.initial_sample = sensors.take_sample(clock::now());
        }
        Ok(sensors)
    }

    /// Returns the startup sample once, so that the daemon has metrics as soon as it is ready.
    pub fn take_initial_sample(&mut self) -> Option<HostFacts> {
        self.initial_sample.take()
    }

    pub fn holds_initial_sample(&self) -> bool {
        self.initial_sample.is_some()
    }

    /// Requests every metric that is due. Call [`Self::take_sample`] next, because the sample may be complete at once.
    pub fn request_sample(&mut self) {
        let mut state = self.shared.lock_state();
        let now = clock::now();
        let previous_request_time = std::mem::replace(&mut self.previous_request_time, now);
        let [previous_elapsed, elapsed] =
            [previous_request_time, now].map(|time| time.since(self.started_at).as_secs());
        // A metric is due if the time since startup has crossed a multiple of its period since the previous request.
        // With a period of 5 s, a request at 11 s reads it if the previous one was at 9 s, but not if that was at 10 s.
        state.request_due_metrics(|probe| match probe.period().as_secs() {
            0 => true,
            period => previous_elapsed / period != elapsed / period,
        });

        if state.read_nonblocking_probes(&self.shared, now) && state.all_reads_done_or_stalled(now) {
            self.pending_sample = Some(PendingSample { deadline: now, has_replacement_thread: false });
            return;
        }

        state.request_mount_table_read();
        state.is_core_awaiting_sample = true;
        drop(state);
        self.pending_sample =
            Some(PendingSample { deadline: now.after(STALL_THRESHOLD), has_replacement_thread: false });
        self.shared.work_available.notify_one();
    }

    /// The latest reading of sshd's listeners.
    pub fn sshd(&self) -> Option<SshdReading> {
        self.shared.lock_state().metric_readings.sshd().cloned()
    }

    pub fn busy_cpu_hundredths(&self) -> Option<u32> {
        self.shared.lock_state().metric_readings.busy_cpu_hundredths()
    }

    /// The Unix time at which the oldest session of `user` began.
    pub fn oldest_session_start(&self, user: &str) -> Option<u64> {
        self.shared.lock_state().metric_readings.oldest_session_start(user)
    }

    /// The latest readings that can announce trouble.
    pub fn symptoms(&self, now: Timestamp) -> Symptoms {
        self.shared.lock_state().metric_readings.symptoms(now)
    }

    /// Time until the deadline of the requested sample.
    pub fn next_timeout(&self, now: Timestamp) -> Option<Duration> {
        self.pending_sample.map(|pending| pending.deadline.since(now))
    }

    /// Returns the requested sample once it is complete or overdue. Stalled metrics are unknown.
    ///
    /// For example, the first read hangs. After 1 s, a replacement thread starts on the other metrics. The sample is
    /// returned when that thread has finished, or after another 250 ms.
    pub fn take_sample(&mut self, now: Timestamp) -> Option<HostFacts> {
        let PendingSample { deadline, has_replacement_thread } = self.pending_sample?;
        let mut state = self.shared.lock_state();
        if !state.all_reads_done_or_stalled(now) && deadline > now {
            return None;
        }

        // The first deadline has passed with metrics unread, so the sampler is probably stuck.
        if !state.all_reads_done_or_stalled(now) && !has_replacement_thread {
            self.pending_sample =
                Some(PendingSample { deadline: now.after(REPLACEMENT_SAMPLER_TIMEOUT), has_replacement_thread: true });
            state.request_mount_table_read();
            // At most one thread per stalled metric, plus one for the rest.
            if state.sampler_thread_count <= self.shared.metrics.len() && spawn_sampler_thread(&self.shared).is_ok() {
                state.sampler_thread_count += 1;
            }
            return None;
        }

        self.pending_sample = None;
        let mut metric_readings = Cow::Borrowed(&state.metric_readings);
        for (slot, metric) in state.slots.iter().zip(&self.shared.metrics) {
            if matches!(slot.state, MetricReadState::Running(since) if now.since(since) >= STALL_THRESHOLD) {
                metric_readings.to_mut().mark_unknown(metric);
            }
        }
        Some(metric_readings.to_facts(now))
    }
}

fn spawn_sampler_thread(shared: &Arc<SharedSamplerContext>) -> std::io::Result<()> {
    let shared = Arc::clone(shared);
    thread::Builder::new().name("sensors".to_owned()).spawn(move || sampler_loop(&shared)).map(drop)
}

/// Reads requested metrics. Exits if another thread took over during a stall.
fn sampler_loop(shared: &SharedSamplerContext) {
    let describe = |metric: &Metric| -> Arc<str> { format!("reading {}", metric.source_name(&shared.machine)).into() };
    let descriptions: Vec<Arc<str>> = shared.metrics.iter().map(describe).collect();

    let mut state = shared.lock_state();
    loop {
        let Some(index) = state.slots.iter().position(|slot| slot.state == MetricReadState::Requested) else {
            state = shared.work_available.wait(state).expect("a panic ends the process");
            continue;
        };

        let start = clock::now();
        state.slots[index].state = MetricReadState::Running(start);
        let mut probe = state.slots[index].probe.take().expect("a requested metric is not being read");
        let mounts = state.metric_readings.mounts().clone();
        drop(state);

        let stall_guard = shared.stalls.track_call(&descriptions[index]);
        let cx = ReadContext { now: start, mounts: &mounts, open_file_limit: &shared.open_file_limit, may_block: true };
        let value = probe.read(&shared.machine, &cx);
        drop(stall_guard);

        let now = clock::now();
        let has_stalled = now.since(start) >= STALL_THRESHOLD;
        if has_stalled {
            warn!("{} took {:.1} s", descriptions[index], now.since(start).as_secs_f64());
        }

        state = shared.lock_state();
        state.metric_readings.update(now, value);
        state.slots[index] = MetricSlot { state: MetricReadState::Idle, probe: Some(probe) };
        // If the mount table has changed, read the other metrics again, because their paths may lead elsewhere.
        if !has_stalled && *state.metric_readings.mounts() != mounts {
            state.request_metrics_with_outdated_mounts();
        }

        if state.all_reads_done_or_stalled(now) && std::mem::take(&mut state.is_core_awaiting_sample) {
            // The core takes the lock as soon as it wakes.
            drop(state);
            shared.sample_ready_waker.wake();
            state = shared.lock_state();
        }
        if has_stalled && state.sampler_thread_count > 1 {
            state.sampler_thread_count -= 1;
            return;
        }
    }
}
