//! Host files of MPI launchers.

use std::fmt;
use std::str::FromStr;

use crate::scheduler::placement::HostSlots;

/// A launcher's host file format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum HostfileFormat {
    /// `name slots=N`, or the name alone, as PeerMon 1.1 wrote it.
    #[default]
    OpenMpi,
    /// `name:N` (the hydra launcher's).
    Mpich,
    /// `name:N` (a machine file).
    Intel,
    /// A line for each process, for `SLURM_HOSTFILE`.
    Slurm,
    /// A line for each process, as `PBS_NODEFILE`.
    Pbs,
    /// Only names.
    Hosts,
    /// `name slots=N`, always with a number.
    DeepSpeed,
    /// The torchrun options that all hosts share, on one line.
    Torchrun,
    /// The part of a Ray cluster configuration that lists its machines (`provider: type: local`).
    Ray,
    /// Only names, for `dask ssh --hostfile`.
    Dask,
    /// `N/name`, for `parallel --sshloginfile`.
    Parallel,
}

/// An unknown format name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("not a host file format (openmpi, mpich, intel, slurm, pbs, hosts, deepspeed, torchrun, ray, dask, parallel)")]
pub struct UnknownFormat;

impl HostfileFormat {
    /// All formats.
    pub const ALL: [Self; 11] = [
        Self::OpenMpi,
        Self::Mpich,
        Self::Intel,
        Self::Slurm,
        Self::Pbs,
        Self::Hosts,
        Self::DeepSpeed,
        Self::Torchrun,
        Self::Ray,
        Self::Dask,
        Self::Parallel,
    ];

    /// Whether the launcher only passes the names to ssh. Other launchers resolve them too, or do not run ssh.
    #[must_use]
    pub fn passes_names_to_ssh(self) -> bool {
        matches!(self, Self::OpenMpi | Self::Mpich | Self::Parallel)
    }

    /// Whether the file is for a launcher that logs in to its hosts.
    #[must_use]
    pub fn needs_logins(self) -> bool {
        !matches!(self, Self::Slurm | Self::Torchrun)
    }

    /// The name that users type.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::OpenMpi => "openmpi",
            Self::Mpich => "mpich",
            Self::Intel => "intel",
            Self::Slurm => "slurm",
            Self::Pbs => "pbs",
            Self::Hosts => "hosts",
            Self::DeepSpeed => "deepspeed",
            Self::Torchrun => "torchrun",
            Self::Ray => "ray",
            Self::Dask => "dask",
            Self::Parallel => "parallel",
        }
    }
}

impl FromStr for HostfileFormat {
    type Err = UnknownFormat;

    fn from_str(text: &str) -> Result<Self, UnknownFormat> {
        Self::ALL.into_iter().find(|format| format.as_str().eq_ignore_ascii_case(text.trim())).ok_or(UnknownFormat)
    }
}

impl fmt::Display for HostfileFormat {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// torchrun's default rendezvous port.
const TORCHRUN_PORT: u16 = 29_400;

/// Formats `slots_per_host` in `format`, using the given name for each host.
#[must_use]
pub fn format_hostfile(slots_per_host: &[HostSlots<'_>], host_names: &[String], format: HostfileFormat) -> String {
    match format {
        HostfileFormat::Torchrun => return torchrun_args(slots_per_host, host_names),
        HostfileFormat::Ray => return ray_config(host_names),
        _ => {}
    }

    let line = |(host_slots, host_name): (&HostSlots<'_>, &String)| match (format, host_slots.slots) {
        (HostfileFormat::OpenMpi, Some(slots)) => format!("{host_name} slots={slots}\n"),
        (HostfileFormat::DeepSpeed, slots) => format!("{host_name} slots={}\n", slots.unwrap_or(1)),
        (HostfileFormat::Mpich | HostfileFormat::Intel, Some(slots)) => format!("{host_name}:{slots}\n"),
        (HostfileFormat::Slurm | HostfileFormat::Pbs, Some(slots)) => format!("{host_name}\n").repeat(slots as usize),
        (HostfileFormat::Parallel, Some(slots)) => format!("{slots}/{host_name}\n"),
        _ => format!("{host_name}\n"),
    };
    slots_per_host.iter().zip(host_names).map(line).collect()
}

/// Every host runs the same command, and the first one hosts the rendezvous.
fn torchrun_args(slots_per_host: &[HostSlots<'_>], host_names: &[String]) -> String {
    let Some(first) = host_names.first() else { return String::new() };
    let first = if first.contains(':') { format!("[{first}]") } else { first.clone() };
    // torchrun needs the same number of processes on each host.
    let processes_per_node = slots_per_host.iter().map(|host_slots| host_slots.slots.unwrap_or(1)).min().unwrap_or(1);
    let count = host_names.len();

    format!(
        "--nnodes={count} --nproc-per-node={processes_per_node} --rdzv-backend=c10d --rdzv-endpoint={first}:{TORCHRUN_PORT}\n"
    )
}

/// The first host is the head node.
fn ray_config(host_names: &[String]) -> String {
    let Some((head, workers)) = host_names.split_first() else { return String::new() };
    let quoted: Vec<String> = workers.iter().map(|host_name| format!("\"{host_name}\"")).collect();
    format!("provider:\n    type: local\n    head_ip: \"{head}\"\n    worker_ips: [{}]\n", quoted.join(", "))
}
