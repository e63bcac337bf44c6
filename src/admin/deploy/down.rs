//! `peermon net down`: stops the daemons and removes their runtime files.

use std::collections::BTreeSet;

use super::fleet::{REQUEST_TIMEOUT, SshOptions, ask_all, failures, report_failure, summarise_failures};
use super::protocol::{AgentAnswer, AgentRequest};
use super::remote::{RemoteReply, RemoteRequest};
use super::store::DataDir;
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::config::ssh_hosts::SshHost;

/// Stops all daemons or, if `only` is not empty, stops those hosts and removes them from the network.
pub(crate) fn run(only: &[SshHost], purge: bool, ssh: &SshOptions, console: &Console) -> Result<Exit, Failure> {
    let folder = DataDir::of_user()?;
    if folder.network()?.hosts.is_empty() && only.is_empty() {
        console.say("no network to stop");
        return Ok(Exit::Done);
    }
    let turn = folder.lock()?;
    // Reload: the previous lock holder may have changed it.
    let mut network = folder.network()?;
    let access = ssh.transport(&network);
    let named = only.iter().map(|host| network.resolve(&host.clone().or_as(ssh.user.as_deref())));
    let mut seen = BTreeSet::new();
    let named = named.filter(|host| seen.insert(host.to_string()));
    let hosts: Vec<SshHost> = if only.is_empty() { network.hosts.clone() } else { named.collect() };
    for host in hosts.iter().filter(|host| !network.hosts.contains(host)) {
        console.say(format_args!("{host} is not in the network"));
    }
    let request = RemoteRequest::new(&AgentRequest::Down { client_port: network.client_port() }, REQUEST_TIMEOUT);
    let asked = ask_all(&hosts, &request, &access, "stopping", console)?;
    let failed = failures(&asked);
    for (host, error) in &failed {
        report_failure(console, host, error);
    }
    let has_failed = |host: &SshHost| failed.iter().any(|(other, _)| *other == host);
    if !only.is_empty() {
        network.hosts.retain(|host| !hosts.contains(host) || has_failed(host));
        folder.save(&network)?;
    }
    let has_ended = |said: &RemoteReply| said.answer == Some(AgentAnswer::Ended(true));
    let ended = asked.iter().filter(|(_, said)| said.as_ref().is_ok_and(has_ended)).count();
    let was = hosts.len() - failed.len() - ended;
    let before = if was == 0 {
        String::new()
    } else {
        format!(", {was} {} already down", if was == 1 { "was" } else { "were" })
    };
    console.say(format_args!("stopped {ended} {}{before}", if ended == 1 { "daemon" } else { "daemons" }));
    let hint = match failed.len() == hosts.len() {
        true => "fix the errors above and try again; nothing was stopped",
        false => "fix the errors above and try again; the other hosts are down",
    };
    if let Some(failure) = summarise_failures(&failed, hosts.len(), hint) {
        return Err(failure);
    }
    if purge {
        // Purge last: hosts may share the executable, which is needed to stop the daemons.
        let asked = ask_all(
            &hosts,
            &RemoteRequest::new(&AgentRequest::Purge, REQUEST_TIMEOUT),
            &access,
            "removing files",
            console,
        )?;
        let failed = failures(&asked);
        if let Some(failure) =
            summarise_failures(&failed, hosts.len(), "try again to remove the remaining files; the daemons are down")
        {
            failed.iter().for_each(|(host, error)| report_failure(console, host, error));
            return Err(failure);
        }
        folder.purge();
        console.say("removed the deployed program, the cluster key and the host list");
    }
    drop(turn);
    Ok(Exit::Done)
}
