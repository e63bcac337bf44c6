//! Warns a job that uses a GPU outside its reservation, or that has another user's process on a GPU of its own.
//!
//! The driver's process list shows what a program really uses. The environment covers drivers that have no such list, and
//! the command line of a container engine covers processes that are not the job's descendants.

use std::fs;
use std::time::Duration;

use procfs::process::{Process, Stat, Status};

use super::containers;
use super::processes::JobProcesses;
use crate::jobs::ticket::ReservationTicket;
use crate::launch::gpu_env::VENDOR_SELECTOR_VARS;
use crate::model::Timestamp;
use crate::model::reservation::GpuProcess;
use crate::os::clock;
use crate::os::process::privileges;
use crate::os::process::processes::{is_alive, user_name};
use crate::os::process::status::read_status;

/// Programs choose their GPU early, so the pause between checks doubles from the first value to the second.
const CHECK_INTERVAL_MIN: Duration = Duration::from_secs(1);
const CHECK_INTERVAL_MAX: Duration = Duration::from_secs(20);

/// The start of `nvidia-cuda-mps-server`, which computes on behalf of its clients and may belong to root.
const MPS_SERVER_NAME: &str = "nvidia-cuda-mps";

/// A periodic check that gives each of its two warnings at most once.
#[derive(Debug)]
pub(super) struct WrongGpuCheck {
    /// The slot mask of the reservation.
    reserved_gpu_mask: u32,
    /// Other users' processes are expected on a shared GPU.
    is_share: bool,
    next_check_time: Timestamp,
    check_interval: Duration,
    has_reported_misuse: bool,
    has_reported_intruder: bool,
    has_run_container_engine: bool,
}

impl WrongGpuCheck {
    pub fn new(now: Timestamp, ticket: &ReservationTicket) -> Self {
        Self {
            reserved_gpu_mask: ticket.devices,
            is_share: ticket.is_gpu_share(),
            next_check_time: now,
            check_interval: CHECK_INTERVAL_MIN,
            has_reported_misuse: false,
            has_reported_intruder: false,
            has_run_container_engine: false,
        }
    }

    /// Returns the warning, if there is one.
    pub fn run_if_due(&mut self, job: &JobProcesses, gpu_processes: &[GpuProcess]) -> Option<String> {
        let now = clock::now();
        if now < self.next_check_time {
            return None;
        }
        self.next_check_time = now.after(self.check_interval);
        self.check_interval = (self.check_interval * 2).min(CHECK_INTERVAL_MAX);

        let (on_reserved_gpus, on_other_gpus): (Vec<GpuProcess>, Vec<GpuProcess>) =
            gpu_processes.iter().partition(|process| process.gpu & self.reserved_gpu_mask != 0);
        let members: Vec<Stat> = job.list_job_processes().collect();
        self.has_run_container_engine |= members.iter().any(|member| containers::is_engine(&member.comm));

        if !self.has_reported_misuse
            && let Some(misuse) = members.iter().find_map(|member| {
                check_container(member)
                    .or_else(|| check_apptainer(member, &members))
                    .or_else(|| check_member(member, &on_other_gpus))
            })
        {
            self.has_reported_misuse = true;
            return Some(format!("warning: {misuse}"));
        }

        if !self.has_reported_intruder
            && !self.is_share
            && let Some(intruder) =
                on_reserved_gpus.iter().find_map(|process| self.describe_intruder(process, &members))
        {
            self.has_reported_intruder = true;
            return Some(format!("warning: {intruder} computes on a GPU that this job has reserved"));
        }
        None
    }

    /// Returns `None` if the process is, or may be, the user's own.
    fn describe_intruder(&self, process: &GpuProcess, members: &[Stat]) -> Option<String> {
        let pid = process.pid.cast_signed();
        if process.uid == privileges::current_uid() || members.iter().any(|member| member.pid == pid) {
            return None;
        }

        // Ignore the MPS server, and a process that has ended: the list is some seconds old, and can still have the
        // GPU's previous job.
        let status = Process::new(pid).and_then(|process| read_status(&process)).ok();
        if !is_alive(process.pid) || status.as_ref().is_some_and(|status| status.name == MPS_SERVER_NAME) {
            return None;
        }
        if self.has_run_container_engine && status.as_ref().is_none_or(may_be_in_container) {
            return None;
        }

        Some(match status {
            Some(status) => {
                format!("process {pid} ({}) of {}", status.name.escape_debug(), user_name(status.ruid))
            }
            None => format!("process {pid} of another user"),
        })
    }
}

/// Whether the process may be in the job's own container. An engine's daemon starts containers, so nothing shows which
/// user asked for one.
fn may_be_in_container(status: &Status) -> bool {
    status.ruid == 0 || status.nspid.as_ref().is_some_and(|ids| ids.len() > 1)
}

fn check_container(member: &Stat) -> Option<String> {
    if !containers::is_engine(&member.comm) {
        return None;
    }
    let environment = read_process_file(member, "environ")?;
    if variable(&environment, containers::WARNED_VAR).is_some() {
        return None;
    }
    let (selector, gpus) = gpu_selection(&environment)?;
    containers::check_command_line(&read_process_file(member, "cmdline")?, selector, gpus)
}

/// Notices a process in a container that has dropped the job's variables, as with `--cleanenv`.
fn check_apptainer(member: &Stat, members: &[Stat]) -> Option<String> {
    let environment = read_process_file(member, "environ")?;
    let is_inside = |runtime: &&str| variable(&environment, &format!("{runtime}_CONTAINER")).is_some();
    let runtime = ["APPTAINER", "SINGULARITY"].into_iter().find(is_inside)?;
    if gpu_selection(&environment).is_some() {
        return None;
    }

    let selector = members.iter().find_map(|member| Some(gpu_selection(&read_process_file(member, "environ")?)?.0));
    let assignments = match selector.unwrap_or("CUDA_VISIBLE_DEVICES") {
        name @ "CUDA_VISIBLE_DEVICES" => {
            format!("{runtime}ENV_{name}=${name} {runtime}ENV_CUDA_DEVICE_ORDER=PCI_BUS_ID")
        }
        name => format!("{runtime}ENV_{name}=${name}"),
    };
    let runtime = runtime.to_lowercase();
    Some(format!("the {runtime} container does not follow this job's GPU reservation; start it with {assignments}"))
}

fn check_member(member: &Stat, on_other_gpus: &[GpuProcess]) -> Option<String> {
    let environment = read_process_file(member, "environ").unwrap_or_default();
    let selector = gpu_selection(&environment).map_or("CUDA_VISIBLE_DEVICES", |(name, _)| name);
    let misuse = if on_other_gpus.iter().any(|process| process.pid.cast_signed() == member.pid) {
        "computes on".to_owned()
    } else {
        format!("has {}, which selects", find_unreserved_gpu_setting(&environment)?)
    };
    Some(format!(
        "process {} ({}) {misuse} a GPU outside this job's reservation, which another job may be using. Remove the line \
         that sets {selector}: peermon has already selected the job's GPUs.",
        member.pid,
        member.comm.escape_debug(),
    ))
}

fn read_process_file(process: &Stat, name: &str) -> Option<String> {
    let bytes = fs::read(format!("/proc/{}/{name}", process.pid)).ok()?;
    Some(String::from_utf8_lossy_owned(bytes))
}

fn variable<'a>(environment: &'a str, name: &str) -> Option<&'a str> {
    environment.split('\0').find_map(|entry| entry.strip_prefix(name)?.strip_prefix('='))
}

fn gpu_selection(environment: &str) -> Option<(&'static str, &str)> {
    VENDOR_SELECTOR_VARS.into_iter().find_map(|name| Some((name, variable(environment, name)?)))
}

/// The assignment in a NUL-separated `environment` that selects a GPU number which `PEERMON_GPUS` does not list.
fn find_unreserved_gpu_setting(environment: &str) -> Option<String> {
    let parse_gpu_indices =
        |list: &str| list.split(',').filter_map(|item| item.trim().parse().ok()).collect::<Vec<u32>>();
    let reserved_gpus = parse_gpu_indices(variable(environment, "PEERMON_GPUS")?);
    let (name, selected) = gpu_selection(environment)?;

    if parse_gpu_indices(selected).iter().all(|gpu| reserved_gpus.contains(gpu)) {
        return None;
    }
    Some(format!("{name}={}", selected.escape_debug()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn detects_environment_variables_that_select_unreserved_gpus() {
        let check = |variables: &str| find_unreserved_gpu_setting(&format!("PEERMON_GPUS=1,3\0{variables}\0"));
        for value in ["1,3", "3", "", "-1", "GPU-5a"] {
            assert_eq!(check(&format!("CUDA_VISIBLE_DEVICES={value}")), None, "{value}");
        }
        assert_eq!(check("CUDA_VISIBLE_DEVICES=0\0ROCR_VISIBLE_DEVICES=1,3"), None);
        assert_eq!(check("CUDA_VISIBLE_DEVICES=0,1").as_deref(), Some("CUDA_VISIBLE_DEVICES=0,1"));
    }
}
