//! Recognises a private daemon that has the ports of a new system installation.

use std::fs;

use crate::cli::exit::{Exit, Failure};
use crate::client::{Client, DaemonLocation, DaemonSelector, Port};
use crate::config::Environment;
use crate::config::seeds::HostAddress;
use crate::os::net::udp;
use crate::os::process::processes;
use crate::os::shell;

/// If a private daemon has these ports, returns an error that says how to replace it with the system's.
pub(super) fn find_conflict(port: Port, client_port: Port) -> Option<Failure> {
    let socket = udp::list_sockets().into_iter().find(|socket| socket.port == port.get())?;
    let pid = processes::find_socket_holder(socket.inode).filter(|process| process.name == "peermon")?.pid;

    // Ask the daemon itself, because the process name also matches PeerMon 1.1.
    let address = DaemonLocation::Tcp(HostAddress::Address(([127, 0, 0, 1], client_port.get()).into()));
    let mut client = Client::connect(&DaemonSelector::At(address), &Environment::of_process()).ok()?;
    if !client.checkup().ok()?.private {
        return None;
    }

    let executable = fs::read_link(format!("/proc/{pid}/exe")).ok()?;
    let executable = executable.to_string_lossy();
    let path = executable.trim_end_matches(" (deleted)");
    // Only a definite answer counts, because root may be unable to look into a home directory on NFS.
    let is_program_gone = matches!(fs::exists(path), Ok(false));

    let program = shell::quote(path);
    let wait = if is_program_gone { String::new() } else { format!("\n    {program} wait --all") };
    let remove = if program.contains("/.local/bin/") {
        "./install.sh --uninstall --user && hash -r".to_owned()
    } else if is_program_gone {
        format!("kill {pid}")
    } else {
        format!("{program} daemon --user --stop -l {client_port}")
    };

    let owner = processes::user_name(socket.uid);
    let message = format!(
        "a private daemon of {owner} (process {pid}) has port {port}; to replace it with one queue for all users, \
         run as {owner}:{wait}\n    {remove}"
    );
    let hint =
        "then repeat this command; job records, logs and the private key are kept, and other hosts join by invitation";
    Some(Failure::new(Exit::Usage, message, hint))
}
