//! Programs that users start on the lab's GPUs without peermon, and end again.

use std::num::NonZeroU32;
use std::time::Duration;

use peermon::model::reservation::GpuProcess;

use super::lab::{Lab, WorkloadEvent};
use super::scenario::Length;

/// Above the ids of all jobs and runners.
const FIRST_PID: u32 = 1 << 30;

/// Longer than a sample stays valid, and than all holders need to deny a process.
const DETECTION_TIME: Duration = Duration::from_secs(6);

pub struct Outsider {
    pub process: GpuProcess,
    /// Whether all grants from before its detection have started. From then on no job may start in its memory.
    pub is_established: bool,
}

impl Outsider {
    pub fn memory_mib(&self) -> u32 {
        self.process.memory_mib.map_or(0, NonZeroU32::get)
    }
}

impl Lab {
    pub fn plan_outsider(&mut self) {
        if let Some(mean) = self.scenario.outsider_interval {
            self.plan(Length::Exponential(mean), WorkloadEvent::Outsider);
        }
    }

    /// Ends the outsider on a random GPU. If there is none, a random user starts one, in memory that no job has reserved.
    pub fn start_or_end_outsider(&mut self) {
        self.note_change(DETECTION_TIME);
        let host = &mut self.hosts[self.rng.number_below(self.scenario.gpu_hosts)];
        let gpu = 1 << self.rng.number_below(self.scenario.gpus_per_host.into());
        if host.outsiders.extract_if(.., |outsider| outsider.process.gpu == gpu).count() > 0 {
            return;
        }

        let Some(memory_mib) = NonZeroU32::new(host.unreserved_mib(gpu)) else { return };
        let user = self.scenario.streams[self.rng.number_below(self.scenario.streams.len())].user;
        self.outcome.outsiders += 1;
        let pid = FIRST_PID + self.outcome.outsiders;
        let process = GpuProcess { pid, uid: user, gpu, memory_mib: Some(memory_mib), came_first: false };
        host.outsiders.push(Outsider { process, is_established: false });
    }
}
