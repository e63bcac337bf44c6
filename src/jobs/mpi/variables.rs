//! The variables that `--mpi` sets. Each MPI ignores those of the others, so nothing needs to detect which is in use.

use std::ffi::{OsStr, OsString};
use std::fs;
use std::net::IpAddr;
use std::path::Path;

use super::MpiLayout;
use crate::launch::mpi::{MpiSettings, covering_subnets};
use crate::os::net::addresses::{find_local_address, local_addresses};

/// Has an entry for each RDMA device, of InfiniBand or Ethernet.
const RDMA_DEVICES_DIR: &str = "/sys/class/infiniband";

/// The files through which MPI uses the job's hosts.
pub(super) struct LauncherFiles<'a> {
    pub agent: &'a Path,
    pub open_mpi_hosts: &'a Path,
    pub mpich_hosts: &'a Path,
}

/// The variables that make `mpirun` start its ranks in the job's slots. They override the user's.
pub(super) fn for_launcher(layout: &MpiLayout, files: &LauncherFiles<'_>) -> Vec<(OsString, OsString)> {
    // Open MPI 4 hangs if the agent's first word is missing on another host, which the link is.
    let mut open_mpi_agent = OsString::from("/usr/bin/env ");
    open_mpi_agent.push(files.agent);

    let mut variables: Vec<(&str, &OsStr)> = vec![
        // Open MPI 4. Only the first host has an agent, so daemons must not start each other in a tree.
        ("OMPI_MCA_orte_default_hostfile", files.open_mpi_hosts.as_ref()),
        ("OMPI_MCA_plm_rsh_agent", &open_mpi_agent),
        ("OMPI_MCA_plm_rsh_no_tree_spawn", "1".as_ref()),
        // Without this, a daemon that cannot reach `mpirun` reports no error.
        ("OMPI_MCA_orte_leave_session_attached", "1".as_ref()),
        // Open MPI 5
        ("PRTE_MCA_prte_default_hostfile", files.open_mpi_hosts.as_ref()),
        ("PRTE_MCA_plm_ssh_agent", &open_mpi_agent),
        ("PRTE_MCA_plm_ssh_no_tree_spawn", "1".as_ref()),
        // MPICH
        ("HYDRA_HOST_FILE", files.mpich_hosts.as_ref()),
        ("HYDRA_LAUNCHER", "rsh".as_ref()),
        ("HYDRA_LAUNCHER_EXEC", files.agent.as_ref()),
    ];
    // Without this, every rank would get the first host's variables, which select that host's GPUs. One host does
    // without it, because it makes `MPI_Comm_spawn` crash in MPICH 5.
    if layout.hosts.len() > 1 {
        variables.push(("HYDRA_ENV", "none".as_ref()));
    }
    variables.iter().map(|(name, value)| (name.into(), value.into())).collect()
}

/// Keeps MPI off bridges such as docker0, unless the user or the site has chosen the interfaces. Every host sets these
/// variables for its own `address`.
pub(crate) fn for_network(layout: &MpiLayout, address: IpAddr, settings: &MpiSettings) -> Vec<(OsString, OsString)> {
    let addresses: Vec<IpAddr> = layout.hosts.iter().map(|host| host.address).collect();
    let mut variables = Vec::new();
    if addresses.len() == 1 || addresses.iter().any(|address| address.is_ipv6() || address.is_loopback()) {
        return variables;
    }

    // Open MPI gets subnets, because `mpirun` passes the value to all hosts, whose interfaces may have other names.
    if !settings.mentions(&["btl_tcp_if_"]) {
        let others: Vec<IpAddr> =
            local_addresses().iter().map(|local| local.address).filter(|other| *other != address).collect();
        let subnets = OsString::from(covering_subnets(&addresses, &others));
        variables.push(("OMPI_MCA_btl_tcp_if_include".into(), subnets.clone()));

        // The daemons would otherwise try each interface in turn, and wait minutes for one that a firewall blocks.
        if !settings.mentions(&["oob_tcp_if_", "prte_if_"]) {
            variables.push(("OMPI_MCA_oob_tcp_if_include".into(), subnets.clone()));
            variables.push(("PRTE_MCA_prte_if_include".into(), subnets));
        }
    }

    // MPICH uses UCX. Naming an interface would also turn RDMA off, so a host that has it is left alone.
    let has_rdma = fs::read_dir(RDMA_DEVICES_DIR).is_ok_and(|mut devices| devices.next().is_some());
    if !has_rdma
        && !settings.mentions(&["ucx_net_devices="])
        && let Some(local) = find_local_address(|local| local == address)
    {
        variables.push(("UCX_NET_DEVICES".into(), local.interface.into()));
    }
    variables
}
