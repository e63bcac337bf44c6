//! `peermon net down`: ends the daemons, and takes away what they leave.

use super::args::DownArgs;
use super::{ASK_MAX, ask_all, complain, failures, not_all, reach};
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::config::ssh_hosts::SshHost;
use crate::deploy::protocol::{AgentAnswer, AgentRequest};
use crate::deploy::remote::{RemoteReply, RemoteRequest};
use crate::deploy::store::NetFolder;

/// Ends the daemons of the network, or those of some hosts, which are no longer in it then.
pub(super) fn run(args: &DownArgs, console: &Console) -> Result<Exit, Failure> {
    let folder = NetFolder::of_user()?;
    if folder.network()?.hosts.is_empty() && args.hosts.is_empty() {
        console.say("there is no network");
        return Ok(Exit::Done);
    }
    let turn = folder.take_turn()?;
    // Whoever had the turn before may have changed it.
    let mut network = folder.network()?;
    let reach = reach(&args.reach, &network, console)?;
    let named = args.hosts.iter().map(|host| network.meant(&host.clone().or_as(args.reach.user.as_deref())));
    let hosts: Vec<SshHost> = if args.hosts.is_empty() { network.hosts.clone() } else { named.collect() };
    for host in hosts.iter().filter(|host| !network.hosts.contains(host)) {
        console.say(format_args!("{host} is not in the network"));
    }
    let request = RemoteRequest::new(&AgentRequest::Down { client_port: network.client_port() }, ASK_MAX);
    let asked = ask_all(&hosts, &request, &reach, "ending", console)?;
    let failed = failures(&asked);
    for (host, trouble) in &failed {
        complain(console, host, trouble);
    }
    let has_failed = |host: &SshHost| failed.iter().any(|(other, _)| *other == host);
    if !args.hosts.is_empty() {
        network.hosts.retain(|host| !hosts.contains(host) || has_failed(host));
        folder.keep(&network)?;
    }
    let has_ended = |said: &RemoteReply| said.answer == Some(AgentAnswer::Ended(true));
    let ended = asked.iter().filter(|(_, said)| said.as_ref().is_ok_and(has_ended)).count();
    let was = hosts.len() - failed.len() - ended;
    let before = if was == 0 {
        String::new()
    } else {
        format!(", {was} {} down already", if was == 1 { "was" } else { "were" })
    };
    console.say(format_args!("{ended} {} ended{before}", if ended == 1 { "daemon has" } else { "daemons have" }));
    let hint = match failed.len() == hosts.len() {
        true => "the same command again, once that is fixed; nothing was ended",
        false => "the same command again, once that is fixed; the others are down",
    };
    if let Some(failure) = not_all(&failed, hosts.len(), hint) {
        return Err(failure);
    }
    if args.purge {
        // Only now: hosts may share the program, and it ends the daemons.
        let asked = ask_all(&hosts, &RemoteRequest::new(&AgentRequest::Purge, ASK_MAX), &reach, "tidying", console)?;
        let failed = failures(&asked);
        if let Some(failure) = not_all(&failed, hosts.len(), "the same command again; the daemons are down") {
            failed.iter().for_each(|(host, trouble)| complain(console, host, trouble));
            return Err(failure);
        }
        folder.purge();
    }
    drop(turn);
    Ok(Exit::Done)
}
