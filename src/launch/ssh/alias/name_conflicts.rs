//! Finds the host that a new alias would hide. The alias takes over every connection to its name, including those of
//! smarterSSH and of jobs.

use crate::cli::exit::{Exit, Failure};
use crate::cli::host_query::HostQuery;
use crate::launch::ssh::command;
use crate::launch::ssh::effective::EffectiveConfig;
use crate::model::{HostName, HostView};

/// Fails if `alias` names a host that accepts work. Returns any other host that `ssh ALIAS` reaches now: a collector, or
/// the `HostName` in the user's ssh configuration.
pub(super) fn find_hidden_host(alias: &HostName, query: &HostQuery) -> Result<Option<String>, Failure> {
    // An alias can be installed while no daemon answers.
    let hosts = query.fetch_host_table().map(|reply| query.known_hosts(&reply.table).hosts).unwrap_or_default();
    let (collectors, workers): (Vec<_>, Vec<_>) =
        hosts.iter().filter(|host| has_name(host, alias)).partition(|host| host.collector);
    if let Some(host) = workers.first() {
        let message =
            format!("an alias named '{alias}' would send the logins and jobs of {} to other hosts", host.name);
        return Err(Failure::new(Exit::Usage, message, "choose another alias with --name"));
    }
    if let Some(host) = collectors.first() {
        return Ok(Some(host.name.to_string()));
    }

    // `HostName %h.example.edu` only adds a domain.
    let config = EffectiveConfig::for_destination(&command::program(&query.settings), &[], alias.as_str());
    let has_same_label =
        |name: &str| name.split('.').next().is_some_and(|label| label.eq_ignore_ascii_case(alias.short()));
    Ok(config.hostname.filter(|name| !has_same_label(name)))
}

fn has_name(host: &HostView, alias: &HostName) -> bool {
    [host.name.as_str(), host.name.short()].iter().any(|name| name.eq_ignore_ascii_case(alias.as_str()))
}
