//! Checks the sensor helpers: GPU monitoring and the scripts in facts.d.

use std::path::{Path, PathBuf};

use super::NO_DAEMON;
use super::check::DoctorCheck;
use super::input::{CheckInput, has_systemd};
use crate::config::paths::Realm;
use crate::facts::{GpuTrouble, Gpus};
use crate::os::processes;
use crate::render::doctor::Finding;
use crate::sense::programs::{self, FactProgram};
use crate::sense::{Slice, ThisMachine, gpu};

/// nvidia-persistenced, as the kernel truncates its process name.
const PERSISTENCED: &str = "nvidia-persiste";

/// The input of the check.
#[derive(Clone, Debug, Default)]
struct SensorState {
    /// This machine has GPUs.
    has_gpus: bool,
    /// The GPUs that the daemon advertises.
    told: Option<Gpus>,
    /// NVIDIA's driver is loaded without the persistence daemon.
    dozes: bool,
    /// Scripts that are not run, with the reason.
    refused: Vec<(PathBuf, String)>,
    /// The helpers run as systemd units.
    is_service: bool,
}

pub(crate) fn judge(facts: &CheckInput) -> Finding {
    let Ok(running) = &facts.running else { return DoctorCheck::Sensors.skip(NO_DAEMON) };
    let own = running.table.hosts.iter().find(|host| host.id == running.table.own);
    let machine = ThisMachine::at(Path::new("/proc"), Slice::Host);
    let folder = facts.files.settings.with_file_name("facts.d");
    let refused = |path: PathBuf| FactProgram::open(&path, facts.uid).err().map(|why| (path, why.to_string()));
    let is_elsewhere = running.checkup.as_ref().is_some_and(|checkup| checkup.proc_root != b"/proc"[..].into());
    judge_state(&SensorState {
        has_gpus: gpu::is_there(&machine) && !is_elsewhere,
        told: own.and_then(Gpus::of),
        dozes: Path::new("/proc/driver/nvidia/version").exists() && !processes::is_running(PERSISTENCED),
        refused: programs::list(&folder).into_iter().filter_map(refused).collect(),
        is_service: facts.realm == Realm::System && has_systemd(),
    })
}

fn judge_state(state: &SensorState) -> Finding {
    let check = DoctorCheck::Sensors;
    let told = state.told.clone().unwrap_or_default();
    match told.trouble {
        Some(GpuTrouble::Stuck) => {
            return check.fail(
                "the driver of a GPU does not answer, so nobody knows which GPUs are free",
                "dmesg | tail names the GPU; where it is lost, start the machine again",
            );
        }
        Some(GpuTrouble::NeedsReboot) => {
            return check.fail(
                "NVIDIA's driver and its library are of two versions: it was upgraded, and the old driver still runs",
                "start the machine again",
            );
        }
        None => {}
    }
    if state.has_gpus && told.list.is_empty() {
        let fix = if state.is_service {
            "systemctl start peermon-sense; journalctl -u peermon-sense -n 20 says why it ended; user peermon must be in groups video and render"
        } else {
            "may this user open them? ls -l /dev/nvidia* /dev/dri; then restart the daemon"
        };
        return check.warn("this machine has GPUs, and its daemon is told of none", fix);
    }
    if let Some((path, why)) = state.refused.first() {
        let fix = format!("ls -ld {}", crate::os::shell::path(path));
        return check.warn(format!("a program in facts.d does not run: {why}"), fix);
    }
    if state.dozes {
        return check.warn(
            "nvidia-persistenced does not run: the driver begins anew for each question, which takes seconds",
            "systemctl enable --now nvidia-persistenced",
        );
    }
    if told.list.is_empty() {
        return check.ok("no GPUs here");
    }
    let asleep = told.list.iter().filter(|gpu| gpu.asleep).count();
    let asleep = if asleep > 0 { format!(", {asleep} asleep and not woken") } else { String::new() };
    let free = told.free().map_or("unknown how many".to_owned(), |free| free.to_string());
    check.ok(format!("of {} GPUs {free} free{asleep}", told.list.len()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::facts::Gpu;
    use crate::render::doctor::CheckVerdict;

    #[track_caller]
    fn check(state: SensorState, verdict: CheckVerdict, says: &str) {
        let finding = judge_state(&state);
        assert!(finding.verdict == verdict && finding.says.contains(says), "{finding:?}");
        assert_eq!(finding.fix.is_none(), verdict == CheckVerdict::Ok);
    }

    fn well() -> SensorState {
        let gpu = Gpu { free: Some(true), asleep: true, ..Gpu::default() };
        SensorState { has_gpus: true, told: Some(Gpus { trouble: None, list: vec![gpu] }), ..SensorState::default() }
    }

    #[test]
    fn each_thing_that_is_amiss_with_sensors_is_said_and_nothing_else() {
        use CheckVerdict::{Fail, Ok, Warn};
        check(SensorState::default(), Ok, "no GPUs here");
        check(well(), Ok, "of 1 GPUs 1 free, 1 asleep");
        check(SensorState { told: None, ..well() }, Warn, "told of none");
        let trouble =
            |trouble| SensorState { told: Some(Gpus { trouble: Some(trouble), ..Gpus::default() }), ..well() };
        check(trouble(GpuTrouble::Stuck), Fail, "does not answer");
        check(trouble(GpuTrouble::NeedsReboot), Fail, "two versions");
        check(SensorState { dozes: true, ..well() }, Warn, "nvidia-persistenced");
        let refused = vec![("/etc/peermon/facts.d/x".into(), "others may write it".to_owned())];
        check(SensorState { refused, ..well() }, Warn, "others may write it");
    }
}
