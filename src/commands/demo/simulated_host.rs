//! Simulated machines: their hardware, changing load and `/proc` contents. No I/O.

use std::fmt::Write;
use std::time::Duration;

use crate::model::Dice;

/// A machine's hardware and location.
#[derive(Clone, Copy, Debug)]
struct Model {
    cores: u32,
    memory_gib: u32,
    room: &'static str,
    /// Each with 64 GiB.
    gpus: u32,
    /// Whether it is a workstation with a console user.
    is_desk: bool,
}

/// A typical lab: assorted workstations and a few servers.
const MODELS: [Model; 6] = [
    Model { cores: 4, memory_gib: 8, room: "lab1", gpus: 0, is_desk: true },
    Model { cores: 8, memory_gib: 16, room: "lab1", gpus: 0, is_desk: true },
    Model { cores: 32, memory_gib: 128, room: "rack", gpus: 4, is_desk: false },
    Model { cores: 4, memory_gib: 16, room: "lab2", gpus: 0, is_desk: true },
    Model { cores: 16, memory_gib: 32, room: "lab2", gpus: 0, is_desk: true },
    Model { cores: 64, memory_gib: 512, room: "rack", gpus: 8, is_desk: false },
];

/// The memory of each GPU.
const GPU_BYTES: u64 = 64 << 30;

/// The number of the host that starts drained.
const DRAINED: usize = 6;
const DRAIN_REASON: &str = "new fan on Monday";

/// The time constant of the load average, shortened so that changes are visible.
const LOAD_FOLLOWS: Duration = Duration::from_secs(8);

/// The range of job durations.
const JOBS_MIN: Duration = Duration::from_secs(10);
const JOBS_MAX: Duration = Duration::from_secs(40);

/// Warm-up steps of [`LOAD_FOLLOWS`], so that loads do not start at zero.
const PAST_STEPS: u32 = 8;

/// A simulated machine.
#[derive(Clone, Debug)]
pub struct DemoMachine {
    model: Model,
    is_drained: bool,
    /// The number of runnable processes.
    running: u32,
    /// The time until the jobs change.
    left: Duration,
    load: f64,
    up: Duration,
}

impl DemoMachine {
    /// Creates a machine. `number` determines its model.
    pub fn invent(number: usize, dice: &mut Dice) -> Self {
        let model = MODELS[number % MODELS.len()];
        let days = 1 + dice.below(90) as u64;
        let up = Duration::from_secs(days * 86_400 + dice.below(86_400) as u64);
        let is_drained = number == DRAINED;
        let mut machine = Self { model, is_drained, running: 0, left: Duration::ZERO, load: 0.0, up };
        for _ in 0..PAST_STEPS {
            machine.pass(LOAD_FOLLOWS, dice);
        }
        machine
    }

    /// The value of its `room` label.
    pub fn room(&self) -> &'static str {
        self.model.room
    }

    /// Advances the simulation.
    pub fn pass(&mut self, span: Duration, dice: &mut Dice) {
        self.up += span;
        self.left = self.left.saturating_sub(span);
        if self.left.is_zero() {
            self.start_jobs(dice);
        }
        let kept = 1.0 / (1.0 + span.as_secs_f64() / LOAD_FOLLOWS.as_secs_f64());
        self.load = self.load * kept + f64::from(self.running) * (1.0 - kept);
    }

    /// Of five hosts, two are idle, two are up to half busy and one is overloaded.
    fn start_jobs(&mut self, dice: &mut Dice) {
        let cores = self.model.cores as usize;
        let running = match dice.below(5) {
            0 | 1 => 0,
            2 | 3 => 1 + dice.below(cores / 2),
            _ => cores + dice.below(cores / 4 + 1),
        };
        self.running = u32::try_from(running).expect("a machine has few cores");
        self.left = JOBS_MIN + dice.within(JOBS_MAX - JOBS_MIN);
    }

    /// The static files, by path relative to the machine's `/proc`.
    pub fn lasting_files(&self) -> Vec<(String, String)> {
        let mut processors = String::new();
        for core in 0..self.model.cores {
            write!(processors, "processor\t: {core}\nmodel name\t: invented\n\n")
                .expect("writing to a String cannot fail");
        }
        let mut files =
            vec![("cpuinfo".to_owned(), processors), ("run/systemd/sessions/none".to_owned(), String::new())];
        for core in 0..self.model.cores {
            let path = format!("sysfs/devices/system/cpu/cpu{core}/topology/thread_siblings_list");
            files.push((path, format!("{core}\n")));
        }
        if self.is_drained {
            files.push(("etc/peermon/drain".to_owned(), format!("{DRAIN_REASON}\n")));
        }
        for gpu in 0..self.model.gpus {
            let file = |name: &str, text: &str| (gpu_file(gpu, name), format!("{text}\n"));
            let total = GPU_BYTES.to_string();
            files.extend([
                file("vendor", "0x1002"),
                file("product_name", "Instinct MI210"),
                file("mem_info_vram_total", &total),
            ]);
        }
        files
    }

    /// The changing files, by path relative to the machine's `/proc`.
    pub fn moving_files(&self) -> Vec<(String, String)> {
        let Self { model: Model { cores, memory_gib, gpus, is_desk, .. }, running, load, up, .. } = *self;
        let total_kib = f64::from(memory_gib) * f64::from(1 << 20);
        // The system uses 10% of the memory, and jobs use another 70% at full load.
        let used = 0.1 + 0.7 * (load / f64::from(cores)).min(1.2);
        let available_kib = total_kib * (1.0 - used);
        let mut files = vec![
            ("loadavg".to_owned(), format!("{load:.2} {load:.2} {load:.2} {}/200 1\n", running + 1)),
            ("meminfo".to_owned(), format!("MemTotal: {total_kib:.0} kB\nMemAvailable: {available_kib:.0} kB\n")),
            ("uptime".to_owned(), format!("{:.2} 0.00\n", up.as_secs_f64())),
        ];
        // The fraction of busy GPUs equals the fraction of busy cores.
        let busy = (gpus * running).div_ceil(cores);
        for gpu in 0..gpus {
            let (percent, bytes) = if gpu < busy { (93, GPU_BYTES / 10 * 7) } else { (0, GPU_BYTES / 100) };
            files.push((gpu_file(gpu, "gpu_busy_percent"), format!("{percent}\n")));
            files.push((gpu_file(gpu, "mem_info_vram_used"), format!("{bytes}\n")));
        }
        if is_desk {
            // A busy workstation has a console user.
            let state = if running > 0 { "ACTIVE=1\nSTATE=active" } else { "STATE=closing" };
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
    use crate::sensors::{Slice, sample};

    fn measured(machine: &DemoMachine) -> HostFacts {
        let root = tempfile::tempdir().unwrap();
        for (name, text) in machine.lasting_files().into_iter().chain(machine.moving_files()) {
            let path = root.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        sample(root.path(), Slice::User)
    }

    #[test]
    fn all_figures_of_an_invented_machine_can_be_read_at_any_time() {
        let dice = &mut Dice::new(7);
        for number in 0..MODELS.len() {
            let mut machine = DemoMachine::invent(number, dice);
            for _ in 0..100 {
                let HostFacts { load, cores, memory_total_mib, uptime_seconds, .. } = measured(&machine);
                let cores = cores.unwrap();
                assert_eq!(cores, machine.model.cores);
                assert!(load.load1_hundredths.unwrap() <= 125 * cores, "{machine:?}");
                assert!((1..memory_total_mib.unwrap()).contains(&load.memory_available_mib.unwrap()), "{machine:?}");
                assert!(uptime_seconds.unwrap() >= 86_400, "{machine:?}");
                machine.pass(Duration::from_secs(3), dice);
            }
        }
    }

    #[test]
    fn every_load_moves_within_a_few_minutes() {
        let dice = &mut Dice::new(8);
        for number in 0..MODELS.len() {
            let mut machine = DemoMachine::invent(number, dice);
            let before = machine.load;
            let mut most = 0.0_f64;
            for _ in 0..600 {
                machine.pass(Duration::from_secs(1), dice);
                most = most.max((machine.load - before).abs());
            }
            assert!(most > 0.5, "{machine:?}");
        }
    }
}
