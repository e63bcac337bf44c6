//! Drains other hosts over ssh. Gossip cannot do this: all hosts share the cluster key, so it does not identify an administrator.

use std::io::Write;
use std::process::{Command, ExitStatus, Stdio};

use crate::cli::exit::{Exit, Failure};
use crate::client::DrainOrder;
use crate::config::ssh_hosts::SshHost;
use crate::render::fold::fold;

/// The exit code of ssh when it cannot connect or log in.
const SSH_FAILED: i32 = 255;

/// Drains each host, or undrains it if `order` is `None`. Hosts are contacted one at a time, so that ssh can prompt.
pub(super) fn send(hosts: &[&SshHost], order: Option<&DrainOrder>) -> Result<(), Failure> {
    let command = if order.is_some() { "peermon drain --stdin" } else { "peermon undrain" };
    let command = format!("if [ \"$(id -u)\" = 0 ]; then {command}; else sudo -n {command}; fi");
    let text = order.map(|order| serde_json::to_string(order).expect("texts and a number")).unwrap_or_default();
    let (mut failed, mut is_unreached) = (Vec::new(), false);
    for host in hosts {
        let child = Command::new("ssh").args(["--", &host.to_string(), &command]).stdin(Stdio::piped()).spawn();
        let done = child.and_then(|mut child| {
            let sent = child.stdin.take().map_or(Ok(()), |mut stdin| stdin.write_all(text.as_bytes()));
            child.wait().and_then(|status| if status.success() { sent.map(|()| status) } else { Ok(status) })
        });
        if !done.as_ref().is_ok_and(ExitStatus::success) {
            is_unreached |= done.map_or(true, |status| status.code() == Some(SSH_FAILED));
            failed.push(host.to_string());
        }
    }
    if failed.is_empty() {
        return Ok(());
    }
    let hint = if is_unreached {
        "check that 'ssh HOST true' works"
    } else {
        "allow 'sudo peermon' without a password on those hosts, or give them as root@HOST"
    };
    let verb = if order.is_some() { "drain" } else { "undrain" };
    Err(Failure::new(Exit::Failed, format_args!("failed to {verb} {}", fold(failed.iter().map(String::as_str))), hint))
}
