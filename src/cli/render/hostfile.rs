//! Host files of MPI launchers.

use std::fmt;
use std::str::FromStr;

use crate::scheduler::placement::HostSlots;

/// A launcher's host file format. Other modules ask for its [`FormatTraits`] instead of comparing formats.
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

/// What a format can express, and what its launcher needs.
#[derive(Clone, Copy, Debug)]
pub struct FormatTraits {
    /// The MPI launcher that reads the file, if peermon knows its options and limits.
    pub mpi_launcher: Option<MpiLauncher>,
    /// The file states a number of processes.
    pub has_slots: bool,
    /// Unless the user specifies slots, they stand for GPUs instead of CPUs.
    pub defaults_to_gpu_slots: bool,
    /// All hosts get the same number of processes.
    pub needs_equal_slots: bool,
    /// The launcher takes a host's first GPUs, unless DeepSpeed's `--include` names others.
    pub needs_gpu_selection: bool,
    /// Hosts must have their names in slurm.conf, so an address is no substitute.
    pub needs_node_names: bool,
    /// A colon separates the host from its slots, which rules out IPv6 addresses.
    pub uses_colon_separator: bool,
    /// The launcher logs in to its hosts.
    pub needs_logins: bool,
    /// The launcher also logs in to the host on which it runs.
    pub needs_local_login: bool,
    /// The launcher only passes the names to ssh. Other launchers resolve them too, or do not run ssh.
    pub passes_names_to_ssh: bool,
}

/// An MPI launcher that mpigen gives advice for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MpiLauncher {
    /// Open MPI's mpirun.
    OpenMpi,
    /// MPICH's mpiexec.
    Mpich,
}

/// An unknown format name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("not a host file format ({})", HostfileFormat::ALL.map(HostfileFormat::as_str).join(", "))]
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

    /// Everything but the syntax in which this format differs from others.
    #[must_use]
    pub fn traits(self) -> FormatTraits {
        let usual = FormatTraits {
            mpi_launcher: None,
            has_slots: true,
            defaults_to_gpu_slots: false,
            needs_equal_slots: false,
            needs_gpu_selection: false,
            needs_node_names: false,
            uses_colon_separator: false,
            needs_logins: true,
            needs_local_login: false,
            passes_names_to_ssh: false,
        };
        match self {
            Self::OpenMpi => {
                FormatTraits { mpi_launcher: Some(MpiLauncher::OpenMpi), passes_names_to_ssh: true, ..usual }
            }
            Self::Mpich => FormatTraits {
                mpi_launcher: Some(MpiLauncher::Mpich),
                uses_colon_separator: true,
                passes_names_to_ssh: true,
                ..usual
            },
            Self::Intel => FormatTraits { uses_colon_separator: true, ..usual },
            Self::Slurm => FormatTraits { needs_node_names: true, needs_logins: false, ..usual },
            Self::Pbs => usual,
            Self::Hosts => FormatTraits { has_slots: false, ..usual },
            Self::Ray | Self::Dask => FormatTraits { has_slots: false, needs_local_login: true, ..usual },
            Self::DeepSpeed => FormatTraits {
                defaults_to_gpu_slots: true,
                needs_gpu_selection: true,
                needs_local_login: true,
                ..usual
            },
            Self::Torchrun => {
                FormatTraits { defaults_to_gpu_slots: true, needs_equal_slots: true, needs_logins: false, ..usual }
            }
            Self::Parallel => FormatTraits { needs_local_login: true, passes_names_to_ssh: true, ..usual },
        }
    }

    /// Whether Open MPI's limits on names, addresses and slots apply.
    #[must_use]
    pub fn is_for_open_mpi(self) -> bool {
        self.traits().mpi_launcher == Some(MpiLauncher::OpenMpi)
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
    let line: fn(&str, u32) -> String = match format {
        HostfileFormat::OpenMpi | HostfileFormat::DeepSpeed => |name, slots| format!("{name} slots={slots}\n"),
        HostfileFormat::Mpich | HostfileFormat::Intel => |name, slots| format!("{name}:{slots}\n"),
        HostfileFormat::Slurm | HostfileFormat::Pbs => |name, slots| format!("{name}\n").repeat(slots as usize),
        HostfileFormat::Parallel => |name, slots| format!("{slots}/{name}\n"),
        HostfileFormat::Hosts | HostfileFormat::Dask => |name, _| format!("{name}\n"),
        HostfileFormat::Torchrun => return torchrun_args(slots_per_host, host_names),
        HostfileFormat::Ray => return ray_config(host_names),
    };

    let lines = slots_per_host.iter().zip(host_names).map(|(host, name)| match host.slots {
        Some(slots) => line(name, slots),
        None if format.traits().defaults_to_gpu_slots => line(name, 1),
        None => format!("{name}\n"),
    });
    lines.collect()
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
