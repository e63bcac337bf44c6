//! Suggests the `mpirun` options that a lab's network needs, because a host file cannot hold them.
//!
//! MPI libraries assume that every interface leads to every host. A bridge such as docker0 has the same address on all
//! hosts, so a process that uses it connects to its own host.

use std::net::IpAddr;

use nix::unistd::gethostname;

use super::LOOKUP_TIMEOUT;
use crate::cli::console::Console;
use crate::cli::render::hostfile::MpiLauncher;
use crate::client::HostTable;
use crate::launch::mpi::{MpiSettings, covering_subnets};
use crate::launch::ssh::command::LoginSettings;
use crate::model::HostView;
use crate::os::net::addresses::{LocalAddress, is_local, local_addresses};
use crate::os::net::resolver::PendingNameLookups;

/// Prints the options for a job on `hosts` that is launched from this host, unless they are configured already.
pub(super) fn print_options(hosts: &[&HostView], table: &HostTable, launcher: MpiLauncher, console: &Console) {
    let own_address = table.own_host().map(|host| host.address);
    let Some(own_address) = own_address.filter(|address| is_routable_ipv4(*address) && is_local(*address)) else {
        return;
    };

    // The keywords are searched for in the lower-cased environment and MPI parameter files. For example, `btl_tcp_if_`
    // matches both `OMPI_MCA_btl_tcp_if_include` and `OMPI_MCA_btl_tcp_if_exclude`.
    let is_unset = |keywords: &[&str]| !MpiSettings::read(&[], &[]).mentions(keywords);
    let interfaces = local_addresses();
    let risk = if hosts.len() > 1 { describe_risk(hosts, own_address, &interfaces) } else { None };

    match launcher {
        MpiLauncher::OpenMpi => {
            if let Some(risk) = risk
                && is_unset(&["btl_tcp_if_"])
            {
                let subnets = covering_subnets(&hosts.iter().map(|host| host.address).collect::<Vec<_>>(), &[]);
                console.info(format_args!("{risk}; if the job hangs, use mpirun --mca btl_tcp_if_include {subnets}"));
            }
        }
        MpiLauncher::Mpich => {
            if let Some(risk) = risk
                && is_unset(&["ucx_net_devices="])
                && let Some(LocalAddress { interface, .. }) =
                    interfaces.iter().find(|local| local.address == own_address)
            {
                console.info(format_args!(
                    "{risk}; if the job cannot connect, list the hosts' lab interfaces as in mpiexec -genv UCX_NET_DEVICES {interface}"
                ));
            }

            // The other hosts connect back to mpiexec by this host's name.
            let name = gethostname().unwrap_or_default().display().to_string();
            if hosts.iter().any(|host| host.id != table.own)
                && is_unset(&["hydra_iface="])
                && !PendingNameLookups::start([&name]).addresses(LOOKUP_TIMEOUT).contains(&own_address)
            {
                console
                    .info(format_args!("if other hosts cannot resolve {name}, use mpiexec -localhost {own_address}"));
            }
        }
    }
}

/// Prints the option with which the launcher uses the same ssh client as peermon, if that is not the default one.
pub(super) fn print_ssh_option(hosts: &[&HostView], login: &LoginSettings, launcher: MpiLauncher, console: &Console) {
    let option = match launcher {
        MpiLauncher::OpenMpi => "mpirun --mca plm_rsh_agent",
        MpiLauncher::Mpich => "mpiexec -launcher-exec",
    };
    if login.program != "ssh"
        && hosts.iter().any(|host| !host.address.is_loopback())
        && !MpiSettings::read(&[], &[]).mentions(&["plm_rsh_agent", "plm_ssh_agent", "hydra_launcher_exec="])
    {
        console.info(format_args!("to log in as smarterSSH does, use {option} {}", login.program.display()));
    }
}

fn is_routable_ipv4(address: IpAddr) -> bool {
    address.is_ipv4() && !address.is_loopback()
}

/// Names an extra address of a chosen host, or else of this host, which probably runs the same software.
fn describe_risk(hosts: &[&HostView], own_address: IpAddr, interfaces: &[LocalAddress]) -> Option<String> {
    let advertised = hosts.iter().find_map(|host| {
        let extra = host.addresses.iter().find(|address| **address != host.address && is_routable_ipv4(**address))?;
        Some(format!("{} also has the address {extra}", host.name))
    });
    let local = interfaces.iter().find(|local| local.address != own_address && is_routable_ipv4(local.address));
    advertised.or_else(|| Some(format!("this host also has the interface {}", local?.interface)))
}
