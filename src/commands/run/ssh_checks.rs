//! Finds the mistakes in ssh's options before anything is reserved.

use std::ffi::OsString;
use std::io::ErrorKind;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, TcpListener};
use std::process::Command;

use crate::cli::exit::{Exit, Failure};
use crate::launch::ssh::command::{LoginSettings, passthrough_args};
use crate::launch::ssh::options::SshOptions;
use crate::os::process::tool;

/// Fails if ssh rejects `-o`, `-F` or `-L`. With `-G` it makes no connection.
pub(crate) fn check_options(login: &LoginSettings, forwards: &[OsString]) -> Result<(), Failure> {
    let options = passthrough_args(&SshOptions { local_forwards: forwards.to_vec(), ..login.options.clone() });
    let rejection = |options: &[OsString]| {
        let mut ssh = Command::new(&login.program);
        let output = tool::run(ssh.arg("-G").args(options).args(["--", "127.0.0.1"]), tool::DEFAULT_TIMEOUT);
        output.ok().filter(|output| !output.status.success())
    };

    // A program that fails without the options too may not be OpenSSH.
    if !options.is_empty()
        && let Some(output) = rejection(&options)
        && rejection(&[]).is_none()
    {
        let reason = String::from_utf8_lossy(&output.stderr);
        let reason = reason.lines().next().unwrap_or_default().trim_start_matches("command-line");
        let reason = reason.trim_start_matches([':', ' ']).trim_start_matches("line 0: ");
        let hint = "-o, -F, -l and -L are passed to ssh; see ssh(1) and ssh_config(5)";
        return Err(Failure::new(Exit::Usage, format_args!("ssh rejects its options: {reason}"), hint));
    }
    Ok(())
}

/// Binds the local ports of `-L`, and fails if one is in use or forbidden. Unless an IP address is given, the port must
/// be free on both `127.0.0.1` and `::1`. This is stricter than ssh, which succeeds if it can bind either.
pub(super) fn bind_forwarded_ports(forwards: &[OsString]) -> Result<Vec<TcpListener>, Failure> {
    let mut listeners = Vec::new();
    for forward in forwards.iter().map(|forward| forward.to_string_lossy()) {
        let Some((address, port)) = local_end(&forward) else { continue };
        let loopback: [IpAddr; 2] = [Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()];
        for address in address.parse().map_or(loopback.to_vec(), |address| vec![address]) {
            match TcpListener::bind((address, port)) {
                Ok(listener) => listeners.push(listener),
                Err(error) if matches!(error.kind(), ErrorKind::AddrInUse | ErrorKind::PermissionDenied) => {
                    let message = format!("-L {forward}: cannot listen on port {port} of this host: {error}");
                    return Err(Failure::new(Exit::Failed, message, "choose another port"));
                }
                // The host may lack IPv6.
                Err(_) => {}
            }
        }
    }
    Ok(listeners)
}

/// The address and port at the start of `[ADDRESS:]PORT:...`, or `None` for a Unix socket.
fn local_end(forward: &str) -> Option<(&str, u16)> {
    let (first, rest) = forward.strip_prefix('[').map_or(forward.split_once(':'), |rest| rest.split_once("]:"))?;
    match first.parse() {
        Ok(port) => Some(("", port)),
        Err(_) => Some((first, rest.split(':').next()?.parse().ok()?)),
    }
}
