//! The variables through which the ranks of `peermon run -n` find each other. `--env` overrides all of them.
//!
//! They contain addresses and interfaces, because many hosts resolve their own name to 127.0.1.1.

use std::ffi::{OsStr, OsString};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, TcpListener};
use std::process::Command;
use std::{env, io};

use crate::model::HostView;
use crate::os::net::addresses;

const GLOO_INTERFACE_VAR: &str = "GLOO_SOCKET_IFNAME";

/// The variables that the caller knows. torchrun reads the default of each option from `PET_OPTION`.
pub(super) fn variables(hosts: &[HostView], rank: usize, gpus: Option<usize>) -> Vec<(OsString, OsString)> {
    let names: Vec<&str> = hosts.iter().map(|host| host.name.as_str()).collect();
    let mut variables = vec![
        ("PEERMON_RANK", rank.to_string()),
        ("PEERMON_HOSTS", names.join(",")),
        ("MASTER_ADDR", hosts[0].address.to_string()),
        ("PET_NNODES", hosts.len().to_string()),
        ("PET_NODE_RANK", rank.to_string()),
        ("PET_LOCAL_ADDR", hosts[rank].address.to_string()),
    ];
    variables.extend(gpus.map(|count| ("PET_NPROC_PER_NODE", count.to_string())));
    variables.extend(env::var(GLOO_INTERFACE_VAR).map(|name| (GLOO_INTERFACE_VAR, name)));
    variables.into_iter().map(|(name, value)| (name.into(), value.into())).collect()
}

/// Finds a free port in the family of `address`. The listener keeps it until the job starts.
pub(super) fn reserve_port(address: IpAddr) -> io::Result<(TcpListener, u16)> {
    let wildcard: IpAddr = if address.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let listener = TcpListener::bind((wildcard, 0))?;
    let port = listener.local_addr()?.port();
    Ok((listener, port))
}

/// Completes the address of rank 0, and copies it to torchrun's variables.
pub(super) fn set_port(command: &mut Command, port: u16) {
    if env_value(command, "MASTER_PORT").is_none() {
        command.env("MASTER_PORT", port.to_string());
    }
    for (name, torchrun_name) in [("MASTER_ADDR", "PET_MASTER_ADDR"), ("MASTER_PORT", "PET_MASTER_PORT")] {
        let value = env_value(command, torchrun_name).or_else(|| env_value(command, name));
        command.envs(value.map(|value| (torchrun_name, value)));
    }
}

/// Points gloo to the interface that has `address`, unless the caller or this host has chosen one.
pub(super) fn set_interface(command: &mut Command, address: IpAddr, warn: impl Fn(&str)) {
    if env_value(command, GLOO_INTERFACE_VAR).or_else(|| env::var_os(GLOO_INTERFACE_VAR)).is_some() {
        return;
    }
    let is_match = |local: IpAddr| local == address || local.is_loopback() && address.is_loopback();
    if let Some(local) = addresses::local_addresses().into_iter().find(|local| is_match(local.address)) {
        command.env(GLOO_INTERFACE_VAR, local.interface);
    } else {
        warn(&format!("{GLOO_INTERFACE_VAR} is not set, because no interface has the advertised address {address}"));
    }
}

fn env_value(command: &Command, name: &str) -> Option<OsString> {
    command.get_envs().find(|(key, _)| *key == name)?.1.map(OsStr::to_owned)
}
