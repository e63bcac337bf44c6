//! Finds the addresses at which sshd listens. It does not connect, because sshd logs and penalises connections that end
//! without a login.

use std::fs;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;

use nix::errno::Errno;
use nix::sys::signal::kill;
use nix::unistd::Pid;

use super::checks::SSH_PORT;
use super::machine::{LocalMachine, read};
use super::source::ReadContext;
use crate::model::Timestamp;
use crate::os::net::sock_diag::SockDiag;

/// The files below `/etc` that can name other ports.
const CONFIG_FILES: [&str; 3] = ["ssh/sshd_config", "systemd/system/ssh.socket", "systemd/system/sshd.socket"];

/// Where sshd listened at one time.
#[derive(Clone, Debug)]
pub struct SshdReading {
    /// That time.
    pub read_at: Timestamp,
    /// The addresses of the listeners on ssh ports, or why they are unknown.
    pub listeners: Result<Vec<IpAddr>, String>,
}

/// Keeps its socket and its last result between samples.
#[derive(Debug, Default)]
pub(super) struct SshdReader {
    /// The socket and its permit to stay open.
    socket: Option<(SockDiag, Arc<()>)>,
    /// All listeners, and the addresses of those on ssh ports. The configuration is read again if the former change.
    previous: (Vec<SocketAddr>, Vec<IpAddr>),
}

impl SshdReader {
    /// The listeners, or why they are unknown.
    pub fn read(&mut self, machine: &LocalMachine, cx: &ReadContext<'_>) -> Result<Vec<IpAddr>, String> {
        let socket = self.socket.take().map_or_else(SockDiag::open, |(socket, _)| Ok(socket));
        let socket = socket.map_err(|error| error.to_string())?;
        let listeners = socket.tcp_listeners().map_err(|error| error.to_string())?;
        self.socket = cx.open_file_limit.permit().map(|permit| (socket, permit));

        if listeners != self.previous.0 {
            let ports = configured_ports(machine);
            let on_ssh_ports = listeners.iter().filter(|listener| ports.contains(&listener.port()));
            let addresses = on_ssh_ports.map(SocketAddr::ip).collect();
            self.previous = (listeners, addresses);
        }

        let addresses = self.previous.1.clone();
        if addresses.is_empty() && is_sshd_running(machine) {
            // sshd runs, but on no known port, so assume that it listens everywhere. Its port may be on its command
            // line, or in a file that only root can read.
            return Ok(vec![Ipv4Addr::UNSPECIFIED.into(), Ipv6Addr::UNSPECIFIED.into()]);
        }
        Ok(addresses)
    }
}

/// Port 22, and the ports in the readable configuration files and their drop-ins.
fn configured_ports(machine: &LocalMachine) -> Vec<u16> {
    let files = CONFIG_FILES.iter().flat_map(|file| {
        let drop_ins = fs::read_dir(machine.etc.join(format!("{file}.d"))).into_iter().flatten().flatten();
        drop_ins.map(|entry| entry.path()).chain([machine.etc.join(file)])
    });
    let mut ports = vec![SSH_PORT];
    for text in files.filter_map(|file| read(&file)) {
        ports.extend(text.lines().filter_map(parse_port));
    }
    ports
}

/// The port in one line of sshd_config(5) or systemd.socket(5).
fn parse_port(line: &str) -> Option<u16> {
    let mut words = line.split([' ', '\t', '=', '"']).filter(|word| !word.is_empty());
    let keyword = words.next()?;
    let value = words.next()?;
    let is_relevant = ["Port", "ListenAddress", "ListenStream"].iter().any(|name| name.eq_ignore_ascii_case(keyword));
    // A bare address names no port, although `::1` seems to end in one.
    if !is_relevant || value.parse::<IpAddr>().is_ok() {
        return None;
    }
    value.rsplit(':').next()?.parse().ok()
}

fn is_sshd_running(machine: &LocalMachine) -> bool {
    let pid = read(&machine.run.join("sshd.pid")).and_then(|text| text.trim().parse().ok()).filter(|pid| *pid > 0);
    pid.is_some_and(|pid| kill(Pid::from_raw(pid), None) != Err(Errno::ESRCH))
}
