//! The check of `peermon doctor` for the daemon's *helpers*: the separate processes that read the GPUs, and that run
//! the health checks and the custom metric scripts in `facts.d`.

use std::path::{Path, PathBuf};
use std::time::Duration;

use super::NO_DAEMON_MESSAGE;
use super::check::DoctorCheck;
use super::input::{DoctorInput, has_systemd};
use crate::cli::render::doctor::Finding;
use crate::config::paths::DaemonScope;
use crate::daemon::CHECKS_DIR;
use crate::facts::{DriverFault, GpuVendor, Gpus, has_program_helper};
use crate::os::process::{processes, tool};
use crate::os::shell;
use crate::sensors::programs::{self, FactProgram};
use crate::sensors::{LocalMachine, SystemdSlice, gpu, unreported_home_disk};

/// nvidia-persistenced, as the kernel truncates its process name.
const NVIDIA_PERSISTENCED_NAME: &str = "nvidia-persiste";

/// The time that a helper may need to start with the daemon and send its first report.
const HELPER_START_SECONDS: u64 = 15;

const SYSTEMCTL_TIMEOUT: Duration = Duration::from_secs(5);

/// The input of the check.
#[derive(Clone, Debug, Default)]
struct SensorState {
    /// This machine has GPUs.
    has_gpus: bool,
    /// The daemon has only just started.
    may_helper_be_starting: bool,
    /// The GPUs that the daemon advertises.
    advertised_gpus: Option<Gpus>,
    /// The number of cards that NVIDIA's driver lists.
    nvidia_driver_card_count: usize,
    /// NVIDIA's tools are installed, but a card has no driver.
    lacks_nvidia_driver: bool,
    /// The cards that have failed.
    gpu_failure_message: Option<String>,
    /// Everything that keeps GPUs out of use.
    gpu_problems: Vec<String>,
    /// NVIDIA's driver is loaded without the persistence daemon.
    lacks_nvidia_persistenced: bool,
    /// Scripts that are not run, with the reason.
    rejected_scripts: Vec<(PathBuf, String)>,
    /// The first problem that the daemon reports for the programs that do run.
    custom_metrics_error: Option<String>,
    /// Health checks or scripts are configured, but their helper does not report.
    lacks_program_helper: bool,
    /// A local file system that the daemon's unit hides from it.
    hidden_disk: Option<PathBuf>,
    /// The helpers run as systemd units.
    helpers_run_under_systemd: bool,
    /// The daemon starts its own helpers. A system daemon does not.
    is_user_daemon: bool,
}

pub(crate) fn check_sensors(input: &DoctorInput) -> Finding {
    let Ok(running_daemon) = &input.running_daemon else { return DoctorCheck::Sensors.skip(NO_DAEMON_MESSAGE) };
    let local_host = running_daemon.table.own_host();
    let machine = LocalMachine::new(Path::new("/proc"), SystemdSlice::Host);
    let dir = input.files.settings.with_file_name("facts.d");
    let check_script =
        |path: PathBuf| FactProgram::open(&path, input.uid).err().map(|reason| (path, reason.to_string()));

    // If the daemon reads a directory other than `/proc`, this machine's GPUs cannot be compared with its report.
    let is_custom_root =
        running_daemon.checkup.as_ref().is_some_and(|checkup| checkup.proc_root != b"/proc"[..].into());
    let needs_program_helper = input.settings.as_ref().is_ok_and(|settings| settings.has_health_checks)
        || [&dir, &dir.with_file_name(CHECKS_DIR)].iter().any(|dir| !programs::list_programs(dir).is_empty());
    let may_helper_be_starting = running_daemon.status.up_seconds < HELPER_START_SECONDS;

    let helpers_run_under_systemd = input.daemon_scope == DaemonScope::System && has_systemd();
    let watches_disks = input.settings.as_ref().is_ok_and(|settings| settings.disk_warning_percent.is_some());

    evaluate_sensors(&SensorState {
        hidden_disk: if helpers_run_under_systemd && watches_disks { find_hidden_disk(&machine) } else { None },
        lacks_program_helper: needs_program_helper
            && !may_helper_be_starting
            && local_host.is_some_and(|host| !has_program_helper(host)),
        has_gpus: gpu::has_discrete_gpu(&machine) && !is_custom_root,
        nvidia_driver_card_count: if is_custom_root { 0 } else { gpu::nvidia_driver_card_count(&machine) },
        lacks_nvidia_driver: gpu::lacks_nvidia_driver(&machine) && !is_custom_root,
        may_helper_be_starting,
        advertised_gpus: local_host.and_then(Gpus::from_host),
        gpu_failure_message: local_host.and_then(Gpus::failure_message),
        gpu_problems: local_host.map(Gpus::problems).unwrap_or_default(),
        lacks_nvidia_persistenced: Path::new("/proc/driver/nvidia/version").exists()
            && !processes::is_running(NVIDIA_PERSISTENCED_NAME),
        rejected_scripts: programs::list_programs(&dir).into_iter().filter_map(check_script).collect(),
        custom_metrics_error: local_host.and_then(crate::facts::custom_error_of),
        helpers_run_under_systemd,
        is_user_daemon: input.daemon_scope == DaemonScope::User,
    })
}

/// A local file system that the daemon cannot see, because its systemd unit sets `ProtectHome`.
fn find_hidden_disk(machine: &LocalMachine) -> Option<PathBuf> {
    let disk = unreported_home_disk(machine)?;
    let arguments = ["show", "--property=ProtectHome", "--value", "peermon.service"];
    let protection = tool::capture_output("systemctl", &arguments, SYSTEMCTL_TIMEOUT)?;
    matches!(protection.trim(), "yes" | "tmpfs").then_some(disk)
}

fn evaluate_sensors(state: &SensorState) -> Finding {
    let check = DoctorCheck::Sensors;
    let sudo = shell::sudo_prefix();
    let advertised_gpus = state.advertised_gpus.clone().unwrap_or_default();
    match advertised_gpus.trouble {
        Some(DriverFault::Stuck) => {
            return check.fail(
                "a GPU driver is not responding, so GPU availability is unknown",
                "identify the GPU with dmesg | tail; reboot if it has fallen off the bus",
            );
        }
        Some(DriverFault::NeedsReboot) => {
            return check.fail(
                "NVIDIA driver/library version mismatch: the old driver is still loaded after an upgrade",
                "reboot this host",
            );
        }
        None => {}
    }

    if let Some(gpu_failure_message) = &state.gpu_failure_message {
        return check.fail(gpu_failure_message.clone(), "look for Xid errors in dmesg, then reset the card or reboot");
    }
    if !state.gpu_problems.is_empty() {
        return check.warn(
            state.gpu_problems.join("; "),
            "list the MIG instances with nvidia-smi -L and change them with nvidia-smi mig",
        );
    }
    let lacks_gpu_report = state.has_gpus && advertised_gpus.list.is_empty();
    if lacks_gpu_report && !state.may_helper_be_starting {
        let fix = if state.helpers_run_under_systemd {
            format!("{sudo}systemctl restart peermon-sense; if it fails, see journalctl -u peermon-sense -n 20")
        } else if !state.is_user_daemon {
            format!(
                "{sudo}/etc/init.d/peermon restart, which starts peermon sense; if it fails, see /run/peermon-sensors.log"
            )
        } else {
            "check the permissions of /dev/nvidia* and /dev/dri and, for NVIDIA, that nvidia-smi works; then restart the daemon".to_owned()
        };
        return check.warn("this host has GPUs, but the daemon reports none", fix);
    }

    if let Some((path, reason)) = state.rejected_scripts.first() {
        let fix = format!("check the owner and permissions: ls -ld {}", shell::quote_path(path));
        return check.warn(format!("a script in facts.d is not run: {reason}"), fix);
    }
    if state.lacks_program_helper {
        let fix = if state.helpers_run_under_systemd {
            format!("{sudo}systemctl restart peermon-facts; if it fails, see journalctl -u peermon-facts -n 20")
        } else if state.is_user_daemon {
            "restart the daemon, which then starts the helper".to_owned()
        } else {
            format!("{sudo}/etc/init.d/peermon restart; if the helper fails, see /run/peermon-sensors.log")
        };
        return check.warn("health checks or custom metrics are configured, but their helper is not running", fix);
    }
    if let Some(error) = &state.custom_metrics_error {
        return check.warn(
            format!("facts.d/{error}"),
            "run the script and check its output; man peermon-daemon gives the format",
        );
    }

    if state.lacks_nvidia_persistenced {
        return check.warn(
            "nvidia-persistenced is not running, so each sample reinitialises the driver, which takes seconds",
            format!("{sudo}systemctl enable --now nvidia-persistenced"),
        );
    }
    if let Some(disk) = &state.hidden_disk {
        let fix = if disk == Path::new("/home") {
            format!("{sudo}systemctl restart peermon-home; if it does not run, see journalctl -u peermon-home -n 20")
        } else {
            format!(
                "run {sudo}systemctl edit peermon, add ProtectHome=read-only under [Service], and restart the daemon"
            )
        };
        return check
            .warn(format!("{} is hidden from the daemon, which cannot warn when it is full", disk.display()), fix);
    }

    if lacks_gpu_report {
        return check.skip("the daemon has just started, and has not read the GPUs yet");
    }
    if advertised_gpus.list.is_empty() && state.lacks_nvidia_driver {
        return check.warn(
            "an NVIDIA card has no driver, although nvidia-smi is installed",
            "if you want to use the card, install or rebuild NVIDIA's driver for this kernel, and reboot",
        );
    }
    check.ok(describe_gpus(&advertised_gpus, state.nvidia_driver_card_count))
}

fn describe_gpus(gpus: &Gpus, nvidia_driver_card_count: usize) -> String {
    if gpus.list.is_empty() {
        return "no GPUs detected".to_owned();
    }

    let free_count = gpus.free_count().map_or("an unknown number".to_owned(), |count| count.to_string());
    let mut text = format!("{free_count} of {} GPUs free", gpus.list.len());
    let suspended_count = gpus.list.iter().filter(|gpu| gpu.asleep).count();
    if suspended_count > 0 {
        text += &format!(", {suspended_count} suspended");
    }

    // This is no warning, because containers and Slurm jobs see only some of the cards.
    if nvidia_driver_card_count > gpus.list.iter().filter(|gpu| gpu.vendor == GpuVendor::Nvidia).count() {
        text += &format!("; the driver lists {nvidia_driver_card_count}");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::render::doctor::CheckVerdict;
    use crate::facts::Gpu;

    #[track_caller]
    fn assert_finding(state: SensorState, verdict: CheckVerdict, expected_text: &str) {
        let finding = evaluate_sensors(&state);
        assert!(finding.verdict == verdict && finding.message.contains(expected_text), "{finding:?}");
        assert_eq!(finding.fix.is_none(), verdict == CheckVerdict::Ok);
    }

    fn healthy_state() -> SensorState {
        let gpu = Gpu { free: Some(true), asleep: true, ..Gpu::default() };
        SensorState {
            has_gpus: true,
            advertised_gpus: Some(Gpus { trouble: None, list: vec![gpu] }),
            ..SensorState::default()
        }
    }

    #[test]
    fn only_system_daemon_gets_peermon_sense_hint() {
        let fix = |is_user_daemon| {
            evaluate_sensors(&SensorState { advertised_gpus: None, is_user_daemon, ..healthy_state() }).fix.unwrap()
        };
        assert!(fix(false).contains("peermon sense") && !fix(true).contains("peermon sense"));
    }

    #[test]
    fn starting_sensor_is_neither_faulty_nor_healthy() {
        let starting = SensorState { may_helper_be_starting: true, ..healthy_state() };
        assert_finding(starting.clone(), CheckVerdict::Ok, "1 of 1 GPUs free");
        assert_eq!(evaluate_sensors(&SensorState { advertised_gpus: None, ..starting }).verdict, CheckVerdict::Skip);
    }

    #[test]
    fn reports_each_sensor_problem() {
        use CheckVerdict::{Fail, Ok, Warn};
        assert_finding(SensorState::default(), Ok, "no GPUs detected");
        assert_finding(healthy_state(), Ok, "1 of 1 GPUs free, 1 suspended");
        assert_finding(SensorState { advertised_gpus: None, ..healthy_state() }, Warn, "reports none");
        let with_fault = |fault| SensorState {
            advertised_gpus: Some(Gpus { trouble: Some(fault), ..Gpus::default() }),
            ..healthy_state()
        };
        assert_finding(with_fault(DriverFault::Stuck), Fail, "not responding");
        assert_finding(with_fault(DriverFault::NeedsReboot), Fail, "version mismatch");
        assert_finding(
            SensorState { gpu_failure_message: Some("GPU 1: failed".to_owned()), ..healthy_state() },
            Fail,
            "GPU 1",
        );
        assert_finding(
            SensorState { gpu_problems: vec!["GPU 0: MIG enabled".to_owned()], ..healthy_state() },
            Warn,
            "MIG",
        );
        assert_finding(SensorState { lacks_nvidia_persistenced: true, ..healthy_state() }, Warn, "nvidia-persistenced");
        let rejected_scripts = vec![("/etc/peermon/facts.d/x".into(), "others may write it".to_owned())];
        assert_finding(SensorState { rejected_scripts, ..healthy_state() }, Warn, "others may write it");
    }
}
