//! Refuses a new alias whose name is in use. The alias takes over every connection to its name, including those of
//! rsync, of smarterSSH and of jobs.

use std::ffi::OsStr;

use super::host_settings::UNCONFIGURED_NAME;
use crate::cli::exit::{Exit, Failure};
use crate::cli::host_query::HostQuery;
use crate::launch::ssh::command;
use crate::launch::ssh::effective::EffectiveConfig;
use crate::launch::ssh::known_hosts::{KnownHosts, lookup_names};
use crate::model::{HostName, HostView};

/// Fails if `alias` names a member of the network, or if `ssh ALIAS` already reaches a host.
pub(super) fn require_unused_name(alias: &HostName, query: &HostQuery) -> Result<(), Failure> {
    // An alias can be installed while no daemon answers.
    let hosts = query.fetch_host_table().map(|reply| query.known_hosts(&reply.table).hosts).unwrap_or_default();
    let member = hosts.iter().find(|host| has_name(host, alias)).map(|host| host.name.to_string());
    let Some(host) = member.or_else(|| present_destination(alias, &command::program(&query.settings))) else {
        return Ok(());
    };

    let message = format!("an alias named '{alias}' would send the logins and jobs of {host} to other hosts");
    Err(Failure::new(Exit::Usage, message, "choose another alias with --name"))
}

fn has_name(host: &HostView, alias: &HostName) -> bool {
    [host.name.as_str(), host.name.short()].iter().any(|name| name.eq_ignore_ascii_case(alias.as_str()))
}

/// The host that `ssh ALIAS` reaches, if the configuration gives it another name or ssh knows its key. DNS is not asked,
/// because a wildcard record answers for every name.
fn present_destination(alias: &HostName, ssh: &OsStr) -> Option<String> {
    let mut config = EffectiveConfig::for_destination(ssh, &[], alias.as_str());
    let hostname = config.hostname.clone()?;
    // `HostName %h.example.edu` only adds a domain.
    if !hostname.split('.').next()?.eq_ignore_ascii_case(alias.short()) {
        return Some(hostname);
    }

    // A `HostKeyAlias` that applies to every name says nothing about this one.
    if config.host_key_alias == EffectiveConfig::for_destination(ssh, &[], UNCONFIGURED_NAME).host_key_alias {
        config.host_key_alias = None;
    }
    let mut known_hosts = KnownHosts::default();
    let is_known = lookup_names(&hostname, &config).iter().any(|name| known_hosts.has_own_key(name, &config));
    is_known.then(|| format!("the known host {hostname}"))
}
