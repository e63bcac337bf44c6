//! Checks the sensor helpers: GPU monitoring and the scripts in facts.d.

use std::path::{Path, PathBuf};

use super::NO_DAEMON;
use super::check::DoctorCheck;
use super::input::{CheckInput, has_systemd};
use crate::cli::render::doctor::Finding;
use crate::config::paths::Realm;
use crate::facts::{GpuTrouble, Gpus};
use crate::os::process::processes;
use crate::sensors::programs::{self, FactProgram};
use crate::sensors::{Slice, ThisMachine, gpu};

/// nvidia-persistenced, as the kernel truncates its process name.
const PERSISTENCED: &str = "nvidia-persiste";

/// The input of the check.
#[derive(Clone, Debug, Default)]
struct SensorState {
    /// This machine has GPUs.
    has_gpus: bool,
    /// The GPUs that the daemon advertises.
    told: Option<Gpus>,
    /// The cards that have failed.
    failure: Option<String>,
    /// Everything that keeps GPUs out of use.
    problems: Vec<String>,
    /// NVIDIA's driver is loaded without the persistence daemon.
    lacks_persistence: bool,
    /// Scripts that are not run, with the reason.
    refused: Vec<(PathBuf, String)>,
    /// The first problem that the daemon reports for the programs that do run.
    facts_error: Option<String>,
    /// The helpers run as systemd units.
    is_service: bool,
    /// The daemon starts its own helpers. A system daemon does not.
    is_private: bool,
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
        failure: own.and_then(Gpus::failure),
        problems: own.map(Gpus::problems).unwrap_or_default(),
        lacks_persistence: Path::new("/proc/driver/nvidia/version").exists() && !processes::is_running(PERSISTENCED),
        refused: programs::list(&folder).into_iter().filter_map(refused).collect(),
        facts_error: own.and_then(crate::facts::own_error_of),
        is_service: facts.realm == Realm::System && has_systemd(),
        is_private: facts.realm == Realm::User,
    })
}

fn judge_state(state: &SensorState) -> Finding {
    let check = DoctorCheck::Sensors;
    let told = state.told.clone().unwrap_or_default();
    match told.trouble {
        Some(GpuTrouble::Stuck) => {
            return check.fail(
                "a GPU driver is not responding, so GPU availability is unknown",
                "identify the GPU with dmesg | tail; reboot if it has fallen off the bus",
            );
        }
        Some(GpuTrouble::NeedsReboot) => {
            return check.fail(
                "NVIDIA driver/library version mismatch: the old driver is still loaded after an upgrade",
                "reboot this host",
            );
        }
        None => {}
    }
    if let Some(failure) = &state.failure {
        return check.fail(failure.clone(), "look for Xid errors in dmesg, then reset the card or reboot");
    }
    if !state.problems.is_empty() {
        return check.warn(
            state.problems.join("; "),
            "list the MIG instances with nvidia-smi -L and change them with nvidia-smi mig",
        );
    }
    if state.has_gpus && told.list.is_empty() {
        let fix = if state.is_service {
            "systemctl start peermon-sense; if it fails, see journalctl -u peermon-sense -n 20"
        } else if !state.is_private {
            "without systemd, start the GPU sensor at each boot: su -s /bin/sh peermon -c 'setsid -f peermon sense'"
        } else {
            "check the permissions of /dev/nvidia* and /dev/dri and, for NVIDIA, that nvidia-smi works; then restart the daemon"
        };
        return check.warn("this host has GPUs, but the daemon reports none", fix);
    }
    if let Some((path, why)) = state.refused.first() {
        let fix = format!("check the owner and permissions: ls -ld {}", crate::os::shell::path(path));
        return check.warn(format!("a script in facts.d is not run: {why}"), fix);
    }
    if let Some(error) = &state.facts_error {
        return check.warn(
            format!("facts.d/{error}"),
            "run the script and check its output; man peermon-daemon gives the format",
        );
    }
    if state.lacks_persistence {
        return check.warn(
            "nvidia-persistenced is not running, so each sample reinitialises the driver, which takes seconds",
            "systemctl enable --now nvidia-persistenced",
        );
    }
    if told.list.is_empty() {
        return check.ok("no GPUs detected");
    }
    let asleep = told.list.iter().filter(|gpu| gpu.asleep).count();
    let asleep = if asleep > 0 { format!(", {asleep} suspended") } else { String::new() };
    let free = told.free().map_or("an unknown number".to_owned(), |free| free.to_string());
    check.ok(format!("{free} of {} GPUs free{asleep}", told.list.len()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::render::doctor::CheckVerdict;
    use crate::facts::Gpu;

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
    fn fix_names_the_sensor_command_without_systemd() {
        let fix = |is_private| judge_state(&SensorState { told: None, is_private, ..well() }).fix.unwrap();
        assert!(fix(false).contains("peermon sense") && !fix(true).contains("peermon sense"));
    }

    #[test]
    fn each_thing_that_is_amiss_with_sensors_is_said_and_nothing_else() {
        use CheckVerdict::{Fail, Ok, Warn};
        check(SensorState::default(), Ok, "no GPUs detected");
        check(well(), Ok, "1 of 1 GPUs free, 1 suspended");
        check(SensorState { told: None, ..well() }, Warn, "reports none");
        let trouble =
            |trouble| SensorState { told: Some(Gpus { trouble: Some(trouble), ..Gpus::default() }), ..well() };
        check(trouble(GpuTrouble::Stuck), Fail, "not responding");
        check(trouble(GpuTrouble::NeedsReboot), Fail, "version mismatch");
        check(SensorState { failure: Some("GPU 1: failed".to_owned()), ..well() }, Fail, "GPU 1");
        check(SensorState { problems: vec!["GPU 0: MIG enabled".to_owned()], ..well() }, Warn, "MIG");
        check(SensorState { lacks_persistence: true, ..well() }, Warn, "nvidia-persistenced");
        let refused = vec![("/etc/peermon/facts.d/x".into(), "others may write it".to_owned())];
        check(SensorState { refused, ..well() }, Warn, "others may write it");
    }
}
