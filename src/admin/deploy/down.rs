//! `peermon net down`: stops the daemons and removes their runtime files.

use std::collections::BTreeSet;

use super::fleet::{
    REQUEST_TIMEOUT, SshOptions, failed_hosts_with_errors, report_failure, send_to_all_hosts, summarise_failures,
};
use super::protocol::{AgentReply, AgentRequest};
use super::remote::{RemoteReply, RemoteRequest, SshTransport};
use super::store::DataDir;
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::config::ssh_hosts::SshHost;

/// Stops all daemons or, if `selected_hosts` is not empty, stops those hosts and removes them from the network.
pub(crate) fn run(
    selected_hosts: &[SshHost],
    purge: bool,
    ssh: &SshOptions,
    console: &Console,
) -> Result<Exit, Failure> {
    let data_dir = DataDir::for_current_user()?;
    if data_dir.load_network()?.hosts.is_empty() && selected_hosts.is_empty() {
        console.info("no network to stop");
        return Ok(Exit::Success);
    }

    let lock = data_dir.lock()?;
    // Reload: the previous lock holder may have changed it.
    let mut network = data_dir.load_network()?;
    let transport = ssh.transport(&network);

    let resolved_hosts = selected_hosts
        .iter()
        .map(|host| network.resolve_saved_host(&host.clone().with_default_user(ssh.user.as_deref())));
    let mut seen_hosts = BTreeSet::new();
    let resolved_hosts = resolved_hosts.filter(|host| seen_hosts.insert(host.to_string()));
    let hosts: Vec<SshHost> = if selected_hosts.is_empty() { network.hosts.clone() } else { resolved_hosts.collect() };
    for host in hosts.iter().filter(|host| !network.hosts.contains(host)) {
        console.info(format_args!("{host} is not in the network"));
    }

    let down = AgentRequest::Down { client_port: network.client_port(), should_delete_state: purge };
    let request = RemoteRequest::new(&down, REQUEST_TIMEOUT);
    let outcomes = send_to_all_hosts(&hosts, &request, &transport, "stopping", console)?;
    let failed_hosts = failed_hosts_with_errors(&outcomes);
    for (host, error) in &failed_hosts {
        report_failure(console, host, error);
    }

    let has_failed = |host: &SshHost| failed_hosts.iter().any(|(other, _)| *other == host);
    // Named hosts leave the network once they have stopped. If none is named, the list stays for the next `net up`,
    // unless it is purged below.
    if !selected_hosts.is_empty() {
        network.hosts.retain(|host| !hosts.contains(host) || has_failed(host));
        data_dir.save_network(&network)?;
    }

    let was_stopped = |reply: &RemoteReply| reply.agent_reply == Some(AgentReply::Ended(true));
    let stopped_count = outcomes.iter().filter(|(_, reply)| reply.as_ref().is_ok_and(was_stopped)).count();
    let already_down_count = hosts.len() - failed_hosts.len() - stopped_count;
    let already_down_text = if already_down_count == 0 {
        String::new()
    } else {
        format!(", {already_down_count} {} already down", if already_down_count == 1 { "was" } else { "were" })
    };
    console.info(format_args!(
        "stopped {stopped_count} {}{already_down_text}",
        if stopped_count == 1 { "daemon" } else { "daemons" }
    ));

    let result = if failed_hosts.len() == hosts.len() { "nothing was stopped" } else { "the other hosts are down" };
    let mut hint = format!("fix the errors above and try again; {result}");
    // An unreachable host stays in the list, because it may only be asleep and still have its daemon and the key.
    if failed_hosts.iter().any(|(host, error)| error.is_unreachable() && network.hosts.contains(host)) {
        let file = data_dir.network_file();
        hint = format!("{hint}. If a host is retired, remove it from the JSON list \"hosts\" in {}", file.display());
    }
    if let Some(failure) = summarise_failures(&failed_hosts, hosts.len(), &hint) {
        return Err(failure);
    }

    if purge {
        // Purge last: hosts may share the executable, which is needed to stop the daemons.
        purge_hosts(&hosts, &transport, console)?;
        data_dir.remove_network_and_key();
        console.info("removed the deployed program, the cluster key, the host list and the history");
    }

    drop(lock);
    Ok(Exit::Success)
}

/// Removes the deployed files from `hosts`, whose daemons must be stopped.
fn purge_hosts(hosts: &[SshHost], transport: &SshTransport, console: &Console) -> Result<(), Failure> {
    let request = RemoteRequest::new(&AgentRequest::Purge, REQUEST_TIMEOUT);
    let outcomes = send_to_all_hosts(hosts, &request, transport, "removing files", console)?;

    // Try the failed hosts once more. In an NFS home, the first host to delete the executable crashes it on the others,
    // which find nothing left to do on the second attempt.
    let unfinished: Vec<SshHost> =
        failed_hosts_with_errors(&outcomes).into_iter().map(|(host, _)| host.clone()).collect();
    if unfinished.is_empty() {
        return Ok(());
    }
    let outcomes = send_to_all_hosts(&unfinished, &request, transport, "removing files", console)?;

    let failed_hosts = failed_hosts_with_errors(&outcomes);
    let hint = "try again to remove the remaining files; the daemons are down";
    if let Some(failure) = summarise_failures(&failed_hosts, hosts.len(), hint) {
        for (host, error) in &failed_hosts {
            report_failure(console, host, error);
        }
        return Err(failure);
    }
    Ok(())
}
