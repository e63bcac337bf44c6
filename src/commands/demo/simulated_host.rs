//! Simulated machines: their hardware, changing load and `/proc` contents. No I/O.

use std::fmt::Write;
use std::time::Duration;

use super::jobs;
use super::workload::Workload;
use crate::facts::Gpus;
use crate::model::{HostCapacity, HostView, SeededRng};

/// A machine's hardware and location.
#[derive(Clone, Copy, Debug)]
struct HardwareModel {
    cores: u32,
    memory_gib: u32,
    room: &'static str,
    /// Each with 64 GiB.
    gpus: u32,
    /// Whether it is a workstation with a console user.
    is_workstation: bool,
}

/// A typical lab: assorted workstations and a few servers.
const HARDWARE_MODELS: [HardwareModel; 6] = [
    HardwareModel { cores: 4, memory_gib: 8, room: "lab1", gpus: 0, is_workstation: true },
    HardwareModel { cores: 8, memory_gib: 16, room: "lab1", gpus: 0, is_workstation: true },
    HardwareModel { cores: 32, memory_gib: 128, room: "rack", gpus: 4, is_workstation: false },
    HardwareModel { cores: 4, memory_gib: 16, room: "lab2", gpus: 0, is_workstation: true },
    HardwareModel { cores: 16, memory_gib: 32, room: "lab2", gpus: 0, is_workstation: true },
    HardwareModel { cores: 64, memory_gib: 512, room: "rack", gpus: 8, is_workstation: false },
];

/// The fraction of its memory that a host's jobs use at full load. Hosts take turns through this list.
const MEMORY_PER_LOAD: [f64; 11] = [0.2, 0.45, 0.37, 0.55, 0.65, 0.28, 0.33, 0.5, 0.6, 0.7, 0.24];

/// The memory of each GPU.
const GPU_MEMORY_BYTES: u64 = 64 << 30;

/// The number of the host that starts drained.
const DRAINED_HOST_INDEX: usize = 6;
const DRAIN_REASON: &str = "new fan on Monday";
pub(super) const DRAIN_AGE_SECONDS: u32 = 9_000;

/// The simulated process that uses the busy GPUs. Its owner is the owner of its directory.
const GPU_PROCESS_PID: u32 = 4242;

/// That process frees its GPUs when a job has waited this long, so that the user sees a job wait and then start.
const GPU_RELEASE_DELAY: Duration = Duration::from_secs(4);

const AMD_GPU_DRIVER_DIR: &str = "sysfs/class/kfd/kfd";

/// The time constant of the load average, shortened so that changes are visible.
const LOAD_TIME_CONSTANT: Duration = Duration::from_secs(8);

/// The range of job durations.
const MIN_JOB_DURATION: Duration = Duration::from_secs(10);
const MAX_JOB_DURATION: Duration = Duration::from_secs(40);

/// Once the daemons run, jobs last this many times longer. Consumers are measured twice a minute, and would otherwise
/// always lag behind the load.
const LIVE_JOB_DURATION_FACTOR: u32 = 20;

/// How full the disks are. Hosts take turns through this list.
const DISK_USED_PERCENT: [u32; 10] = [31, 48, 72, 23, 57, 84, 39, 18, 66, 44];

/// Warm-up steps of [`LOAD_TIME_CONSTANT`], so that loads do not start at zero.
const WARM_UP_STEPS: u32 = 8;

/// A simulated machine.
#[derive(Clone, Debug)]
pub struct DemoMachine {
    model: HardwareModel,
    index: usize,
    /// The number of runnable processes.
    runnable_processes: u32,
    /// The time until the jobs change.
    job_time_left: Duration,
    load: f64,
    stays_overloaded: bool,
    job_duration_factor: u32,
    /// The time since it booted.
    pub uptime: Duration,
    /// How long jobs have been waiting for its GPUs.
    gpu_wait: Duration,
    reserved_gpu_mask: u32,
    workload: Workload,
}

impl DemoMachine {
    /// Creates a machine. `index` determines its model.
    pub fn generate(index: usize, rng: &mut SeededRng) -> Self {
        let model = HARDWARE_MODELS[index % HARDWARE_MODELS.len()];
        let uptime_days = 1 + rng.number_below(90) as u64;
        let uptime = Duration::from_secs(uptime_days * 86_400 + rng.number_below(86_400) as u64);
        let mut machine = Self {
            model,
            index,
            runnable_processes: 0,
            job_time_left: Duration::ZERO,
            load: 0.0,
            stays_overloaded: false,
            job_duration_factor: 1,
            uptime,
            gpu_wait: Duration::ZERO,
            reserved_gpu_mask: 0,
            workload: Workload::default(),
        };

        for _ in 0..WARM_UP_STEPS {
            machine.advance(LOAD_TIME_CONSTANT, rng);
        }
        machine
    }

    /// Its cores, memory and GPUs.
    pub fn capacity(&self) -> HostCapacity {
        let HardwareModel { cores, memory_gib, gpus, .. } = self.model;
        HostCapacity {
            cores: Some(cores.into()),
            memory_total_bytes: Some(u64::from(memory_gib) << 30),
            gpus: (gpus > 0).then_some(gpus.into()),
        }
    }

    /// The value of its `room` label.
    pub fn room(&self) -> &'static str {
        self.model.room
    }

    /// The value of its `seat` label, if it is a workstation.
    pub fn seat_label(&self) -> Option<String> {
        if !self.model.is_workstation {
            return None;
        }

        let is_in_room = |index: &usize| HARDWARE_MODELS[index % HARDWARE_MODELS.len()].room == self.room();
        let seat_number = (0..=self.index).filter(is_in_room).count();
        Some(format!("{}-{seat_number:02}", self.room()))
    }

    /// Advances the simulation.
    pub fn advance(&mut self, elapsed: Duration, rng: &mut SeededRng) {
        self.uptime += elapsed;
        self.job_time_left = self.job_time_left.saturating_sub(elapsed);
        if self.job_time_left.is_zero() {
            self.start_jobs(rng);
        }

        let decay = 1.0 / (1.0 + elapsed.as_secs_f64() / LOAD_TIME_CONSTANT.as_secs_f64());
        // The load fluctuates by up to 5%, and even an idle system does a little.
        let activity = 0.95 + rng.number_below(11) as f64 / 100.0;
        let running = f64::from(self.runnable_processes) * activity + rng.number_below(10) as f64 / 100.0;
        self.load = self.load * decay + running * (1.0 - decay);
    }

    /// Ends the example history. The current load continues, and jobs last longer from now on.
    pub fn go_live(&mut self, rng: &mut SeededRng) {
        self.runnable_processes = self.load.round() as u32;
        self.load = self.runnable_processes.into();
        self.job_duration_factor = LIVE_JOB_DURATION_FACTOR;
        self.job_time_left = self.job_duration(rng);
    }

    fn job_duration(&self, rng: &mut SeededRng) -> Duration {
        (MIN_JOB_DURATION + rng.duration_below(MAX_JOB_DURATION - MIN_JOB_DURATION)) * self.job_duration_factor
    }

    /// Whether this workstation always has little load and no console user. The first two are hosts 3 and 7, one in
    /// each room.
    fn is_free_seat(&self) -> bool {
        self.model.is_workstation && self.index % 4 == 3
    }

    /// From now on, it has more runnable processes than cores.
    pub fn overload(&mut self) {
        self.stays_overloaded = true;
        self.job_time_left = Duration::ZERO;
    }

    /// Advances the kernel's counters, which start with the demo and not with its example history.
    pub fn advance_counters(&mut self, elapsed: Duration) {
        self.workload.advance(elapsed, self.load.min(self.model.cores.into()));
    }

    /// Lets the simulation react to the reservations and the queue that its daemon reports.
    pub fn observe_jobs(&mut self, host: &HostView, elapsed: Duration) {
        let gpus = Gpus::from_host(host).unwrap_or_default().list;
        self.reserved_gpu_mask = gpus.iter().filter(|gpu| gpu.reserved).map(|gpu| 1 << gpu.slot).sum();

        let has_queue = Gpus::queued_request_count(host).is_some_and(|count| count > 0);
        self.gpu_wait = if has_queue { self.gpu_wait + elapsed } else { Duration::ZERO };
    }

    /// The load average divided by the number of cores.
    pub fn load_per_core(&self) -> f64 {
        self.load / f64::from(self.model.cores)
    }

    /// The system uses 10% of the memory, and jobs use more as the load rises.
    pub fn used_memory_fraction(&self, load_per_core: f64) -> f64 {
        0.1 + MEMORY_PER_LOAD[self.index % MEMORY_PER_LOAD.len()] * load_per_core.min(1.2)
    }

    /// The fraction of its GPUs that were in use `age_seconds` before the demo started. `None` if it has none.
    pub fn busy_gpu_fraction(&self, age_seconds: u32) -> Option<f64> {
        let gpus = self.model.gpus;
        if gpus == 0 {
            return None;
        }
        let is_busy =
            |gpu: &u32| jobs::was_gpu_reserved(self.index, *gpu, age_seconds) || self.is_used_by_process(*gpu);
        Some((0..gpus).filter(is_busy).count() as f64 / f64::from(gpus))
    }

    /// Why it was drained `age_seconds` before the demo started, if it was.
    pub fn drain_reason(&self, age_seconds: u32) -> Option<&'static str> {
        (self.index == DRAINED_HOST_INDEX && age_seconds <= DRAIN_AGE_SECONDS).then_some(DRAIN_REASON)
    }

    /// Whether the simulated process without a reservation uses this GPU. It takes about the same fraction of the GPUs
    /// as of the cores, but leaves at most `FREE_GPUS_MAX` free.
    fn is_used_by_process(&self, gpu: u32) -> bool {
        let is_released = self.index == jobs::SPARE_GPU_HOST_INDEX && self.gpu_wait >= GPU_RELEASE_DELAY;
        if is_released || self.reserved_gpu_mask & (1 << gpu) != 0 {
            return false;
        }
        let HardwareModel { cores, gpus, .. } = self.model;
        gpu < (gpus * self.runnable_processes).div_ceil(cores).max(gpus.saturating_sub(jobs::FREE_GPUS_MAX))
    }

    /// Of five hosts, two are idle, two are up to half busy and one is fully loaded.
    fn start_jobs(&mut self, rng: &mut SeededRng) {
        let cores = self.model.cores as usize;
        let runnable_processes = match rng.number_below(5) {
            _ if self.stays_overloaded => cores + cores / 4 + rng.number_below(cores / 4),
            _ if self.is_free_seat() => rng.number_below(2),
            0 | 1 => 0,
            2 | 3 => 1 + rng.number_below(cores / 2),
            _ => cores,
        };
        self.runnable_processes = u32::try_from(runnable_processes).expect("a machine has few cores");
        self.job_time_left = self.job_duration(rng);
    }

    /// The static files, by path relative to the machine's `/proc`.
    pub fn static_proc_files(&self) -> Vec<(String, String)> {
        let mut cpuinfo_text = String::new();
        for core in 0..self.model.cores {
            write!(cpuinfo_text, "processor\t: {core}\nmodel name\t: simulated\n\n")
                .expect("writing to a String cannot fail");
        }
        let mut files =
            vec![("cpuinfo".to_owned(), cpuinfo_text), ("run/systemd/sessions/none".to_owned(), String::new())];
        for core in 0..self.model.cores {
            let path = format!("sysfs/devices/system/cpu/cpu{core}/topology/thread_siblings_list");
            files.push((path, format!("{core}\n")));
        }

        // A daemon asks the kernel for the size of a file system, except if its unit hides /home: it then reads that
        // size from a file. The demo therefore pretends that /home is hidden, and describes it as 100 blocks of 10 GiB.
        let free = 100 - DISK_USED_PERCENT[self.index % DISK_USED_PERCENT.len()];
        files.push(("self/mountinfo".to_owned(), "2 1 0:2 /inaccessible/dir /home ro - tmpfs tmpfs rw\n".to_owned()));
        files.push(("run/peermon-home/usage".to_owned(), format!("{} 100 {free} {free} 0 0\n", 10_u64 << 30)));

        files.extend(Workload::static_proc_files(self.index));
        if self.model.gpus > 0 {
            files.push((format!("{GPU_PROCESS_PID}/comm"), "train\n".to_owned()));
        }

        for gpu in 0..self.model.gpus {
            let file = |name: &str, text: &str| (gpu_file(gpu, name), format!("{text}\n"));
            let total_bytes_text = GPU_MEMORY_BYTES.to_string();
            files.extend([
                file("vendor", "0x1002"),
                file("product_name", "Instinct MI210"),
                file("mem_info_vram_total", &total_bytes_text),
                file(&format!("drm/renderD{gpu}/dev"), ""),
                (format!("{AMD_GPU_DRIVER_DIR}/topology/nodes/{gpu}/gpu_id"), format!("{}\n", gpu + 1)),
                (format!("{AMD_GPU_DRIVER_DIR}/topology/nodes/{gpu}/properties"), format!("drm_render_minor {gpu}\n")),
            ]);
        }
        files
    }

    /// The files that [`Self::advance_counters`] changes.
    pub fn counter_files(&self) -> Vec<(String, String)> {
        let used_kib = f64::from(self.model.memory_gib << 20) * self.used_memory_fraction(self.load_per_core());
        self.workload.dynamic_proc_files(self.index, self.model.cores, used_kib)
    }

    /// The changing files, by path relative to the machine's `/proc`.
    pub fn dynamic_proc_files(&self) -> Vec<(String, String)> {
        let Self {
            model: HardwareModel { memory_gib, gpus, is_workstation, .. },
            runnable_processes,
            load,
            uptime,
            ..
        } = *self;
        let total_kib = f64::from(memory_gib) * f64::from(1 << 20);
        let available_kib = total_kib * (1.0 - self.used_memory_fraction(self.load_per_core()));
        let mut files = vec![
            ("loadavg".to_owned(), format!("{load:.2} {load:.2} {load:.2} {}/200 1\n", runnable_processes + 1)),
            ("meminfo".to_owned(), format!("MemTotal: {total_kib:.0} kB\nMemAvailable: {available_kib:.0} kB\n")),
            ("uptime".to_owned(), format!("{:.2} 0.00\n", uptime.as_secs_f64())),
        ];
        files.extend(self.counter_files());

        for gpu in 0..gpus {
            let is_busy_with_job = jobs::is_gpu_busy(self.index, gpu);
            let is_busy = is_busy_with_job.unwrap_or_else(|| self.is_used_by_process(gpu));
            let (percent, bytes, celsius) = if is_busy { (93, GPU_MEMORY_BYTES / 10 * 7, 71) } else { (0, 0, 34) };
            // The process belongs to the real user, who must not appear on the GPUs of simulated ones.
            let process_bytes = if is_busy_with_job.is_some() { 0 } else { bytes };

            files.push((gpu_file(gpu, "hwmon/hwmon0/temp1_input"), format!("{}\n", (celsius + gpu % 3) * 1_000)));
            files.push((
                format!("{AMD_GPU_DRIVER_DIR}/proc/{GPU_PROCESS_PID}/vram_{}", gpu + 1),
                format!("{process_bytes}\n"),
            ));
            files.push((gpu_file(gpu, "gpu_busy_percent"), format!("{percent}\n")));
            files.push((gpu_file(gpu, "mem_info_vram_used"), format!("{bytes}\n")));
        }

        if self.index == 0 {
            // The login host always has a remote user, so that tables never lose their USERS column.
            let session = "UID=1000\nUSER=ada\nCLASS=user\nACTIVE=1\nSTATE=active\n";
            files.push(("run/systemd/sessions/1".to_owned(), session.to_owned()));
        } else if is_workstation {
            // A busy workstation has a console user.
            let is_in_use = runnable_processes > 0 && !self.is_free_seat();
            let state = if is_in_use { "ACTIVE=1\nSTATE=active" } else { "STATE=closing" };
            let session = format!("UID=1000\nUSER=ada\nCLASS=user\nSEAT=seat0\n{state}\n");
            files.push(("run/systemd/sessions/1".to_owned(), session));
        }
        files
    }
}

fn gpu_file(gpu: u32, name: &str) -> String {
    format!("sysfs/class/drm/card{gpu}/device/{name}")
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::facts::HostFacts;
    use crate::sensors::{SystemdSlice, sample};

    fn sample_facts(root: &tempfile::TempDir, machine: &DemoMachine) -> HostFacts {
        write_files(root, machine.dynamic_proc_files());
        sample(root.path(), SystemdSlice::User)
    }

    fn write_files(root: &tempfile::TempDir, files: Vec<(String, String)>) {
        for (name, text) in files {
            let path = root.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
    }

    #[test]
    fn simulated_metrics_are_always_readable() {
        let samples = if cfg!(feature = "full-tests") { 100 } else { 10 };
        let rng = &mut SeededRng::new(7);
        for index in 0..HARDWARE_MODELS.len() {
            let mut machine = DemoMachine::generate(index, rng);
            let root = tempfile::tempdir().unwrap();
            write_files(&root, machine.static_proc_files());
            for _ in 0..samples {
                let HostFacts { load, cores, memory_total_mib, uptime_seconds, .. } = sample_facts(&root, &machine);
                let cores = cores.unwrap();
                assert_eq!(cores, machine.model.cores);
                assert!(load.load1_hundredths.unwrap() <= 110 * cores, "{machine:?}");
                assert!((1..memory_total_mib.unwrap()).contains(&load.memory_available_mib.unwrap()), "{machine:?}");
                assert!(uptime_seconds.unwrap() >= 86_400, "{machine:?}");
                machine.advance(Duration::from_secs(3), rng);
            }
        }
    }

    #[test]
    fn each_room_keeps_a_free_seat() {
        let rng = &mut SeededRng::new(9);
        for (index, room) in [(7, "lab1"), (3, "lab2")] {
            let mut machine = DemoMachine::generate(index, rng);
            assert_eq!(machine.room(), room);
            for _ in 0..100 {
                machine.advance(MAX_JOB_DURATION, rng);
                assert!(machine.load_per_core() < 0.5);
                assert!(machine.dynamic_proc_files().iter().all(|(_, text)| !text.contains("STATE=active")));
            }
        }
    }

    #[test]
    fn simulated_load_changes_over_time() {
        let rng = &mut SeededRng::new(8);
        for index in 0..HARDWARE_MODELS.len() {
            let mut machine = DemoMachine::generate(index, rng);
            let before = machine.load;
            let mut max_change = 0.0_f64;
            for _ in 0..600 {
                machine.advance(Duration::from_secs(1), rng);
                max_change = max_change.max((machine.load - before).abs());
            }
            assert!(max_change > 0.5, "{machine:?}");
        }
    }
}
