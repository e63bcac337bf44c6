//! The variables through which the processes of a distributed job find each other. `--env` overrides all of them.
//!
//! They contain addresses and interfaces, because many hosts resolve their own name to 127.0.1.1.

use std::ffi::{OsStr, OsString};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, TcpListener};
use std::path::PathBuf;
use std::process::Command;
use std::{env, fs, io};

use nix::unistd::{User, getuid};

use crate::model::HostView;
use crate::os::net::addresses;

const GLOO_INTERFACE_VAR: &str = "GLOO_SOCKET_IFNAME";
const NCCL_INTERFACE_VAR: &str = "NCCL_SOCKET_IFNAME";

/// The variables for `rank` that the caller can set before the job starts. torchrun reads the default of each option
/// from a `PET_` variable, such as `PET_NNODES` for `--nnodes`.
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
    for name in [GLOO_INTERFACE_VAR, NCCL_INTERFACE_VAR] {
        variables.extend(env::var(name).map(|interface| (name, interface)));
    }
    variables.into_iter().map(|(name, value)| (name.into(), value.into())).collect()
}

/// Finds a free port in the family of `address`. The listener keeps it until the job starts.
pub(super) fn reserve_port(address: IpAddr) -> io::Result<(TcpListener, u16)> {
    let wildcard: IpAddr = if address.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let listener = TcpListener::bind((wildcard, 0))?;
    let port = listener.local_addr()?.port();
    Ok((listener, port))
}

/// Sets `MASTER_PORT`, the port of rank 0, and copies it and `MASTER_ADDR` to torchrun's variables. Any of these that
/// `command` already sets keeps its value.
pub(super) fn set_master_port_env(command: &mut Command, port: u16) {
    if command_env_value(command, "MASTER_PORT").is_none() {
        command.env("MASTER_PORT", port.to_string());
    }
    for (name, torchrun_name) in [("MASTER_ADDR", "PET_MASTER_ADDR"), ("MASTER_PORT", "PET_MASTER_PORT")] {
        let value = command_env_value(command, torchrun_name).or_else(|| command_env_value(command, name));
        command.envs(value.map(|value| (torchrun_name, value)));
    }
}

/// Gives a job on one host a free port, because PyTorch's default of 29500 would collide with other jobs there.
pub(super) fn set_default_master_port(command: &mut Command) -> io::Result<()> {
    let port = match job_env_value(command, "PET_MASTER_PORT").or_else(|| job_env_value(command, "MASTER_PORT")) {
        Some(port) => port,
        // Ranks that were started as separate jobs meet at the default port.
        None if has_explicit_master_address(command) => return Ok(()),
        None => reserve_port(Ipv4Addr::UNSPECIFIED.into())?.1.to_string().into(),
    };

    for name in ["MASTER_PORT", "PET_MASTER_PORT"] {
        if job_env_value(command, name).is_none() {
            command.env(name, &port);
        }
    }
    Ok(())
}

/// Whether the job's variables or torchrun's options, which may be inside `sh -c`, give a master other than localhost.
fn has_explicit_master_address(command: &Command) -> bool {
    let arguments: Vec<_> = command.get_args().map(OsStr::to_string_lossy).collect();
    let words: Vec<&str> =
        arguments.iter().flat_map(|text| text.split([' ', '='])).filter(|word| !word.is_empty()).collect();
    let option = words.windows(2).find(|pair| ["--master-addr", "--master_addr"].contains(&pair[0]));
    let master_address_from_env =
        || job_env_value(command, "PET_MASTER_ADDR").or_else(|| job_env_value(command, "MASTER_ADDR"));
    let master = option.map(|pair| OsString::from(pair[1])).or_else(master_address_from_env);
    master.is_some_and(|host| !["localhost", "127.0.0.1", "::1"].iter().any(|local| host == *local))
}

/// Points gloo and NCCL to the interface that has `address`, unless the caller or this host has chosen one.
pub(super) fn set_network_interface_env(command: &mut Command, address: IpAddr, warn: impl Fn(&str)) {
    let is_match = |local: IpAddr| local == address || local.is_loopback() && address.is_loopback();
    let local = addresses::find_local_address(is_match);

    // Without the `=`, NCCL takes eth1 as a prefix that also matches eth10.
    for (name, prefix, is_chosen) in [
        (GLOO_INTERFACE_VAR, "", job_env_value(command, GLOO_INTERFACE_VAR).is_some()),
        (NCCL_INTERFACE_VAR, "=", is_nccl_interface_chosen(command)),
    ] {
        match &local {
            _ if is_chosen => {}
            Some(local) => {
                command.env(name, format!("{prefix}{}", local.interface));
            }
            None => warn(&format!("{name} is not set, because no interface has the advertised address {address}")),
        }
    }
}

/// NCCL and AMD's RCCL also read their variables from files, which the environment would override. With
/// `NCCL_COMM_ID`, they choose the interface in that address's subnet.
fn is_nccl_interface_chosen(command: &Command) -> bool {
    let mut files: Vec<PathBuf> = vec!["/etc/nccl.conf".into(), "/etc/rccl.conf".into()];
    if let Some(file) = job_env_value(command, "NCCL_CONF_FILE").filter(|file| !file.is_empty()) {
        files.push(file.into());
    } else if let Ok(Some(user)) = User::from_uid(getuid()) {
        files.extend([".nccl.conf", ".rccl.conf"].map(|name| user.dir.join(name)));
    }

    let texts: Vec<Vec<u8>> = files.iter().flat_map(fs::read).collect();
    [NCCL_INTERFACE_VAR, "NCCL_COMM_ID"].into_iter().any(|name| {
        let assignment = format!("{name}=");
        let mut lines = texts.iter().flat_map(|text| text.split(|byte| *byte == b'\n'));
        job_env_value(command, name).is_some() || lines.any(|line| line.starts_with(assignment.as_bytes()))
    })
}

/// The value that the job will see: its own, or else this host's.
fn job_env_value(command: &Command, name: &str) -> Option<OsString> {
    command_env_value(command, name).or_else(|| env::var_os(name))
}

fn command_env_value(command: &Command, name: &str) -> Option<OsString> {
    command.get_envs().find(|(key, _)| *key == name)?.1.map(OsStr::to_owned)
}
