//! `peermon ssh-config keys`: lists the host keys that the gateway trusts under the laptop's alias.
//!
//! The *gateway* is the lab host through which a laptop logs in. The laptop uses one *alias* for whichever host is
//! best, so it must accept the keys of all of them under that name. The keys come from the gateway's known-hosts files;
//! gossip supplies only the names to look up.
//!
//! An alias with a dot is taken for the DNS name of `dns-update`. Users append its lines to their own `known_hosts`.

use std::collections::{BTreeMap, BTreeSet};

use super::GatewayOptions;
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cli::host_query::HostQuery;
use crate::cli::render::fold::{fold_host_names, fold_with_domains};
use crate::client::HostTable;
use crate::launch::ssh::effective::{EffectiveConfig, SSH_PORT};
use crate::launch::ssh::known_hosts::{self, KeyRole, KnownHosts, KnownHostsEntry};
use crate::model::{HostName, HostView};

/// Prints the known-hosts lines, then fails if a host has none.
pub(crate) fn print_known_hosts_lines(
    alias: &HostName,
    options: &GatewayOptions,
    console: &Console,
) -> Result<Exit, Failure> {
    let query = options.host_query(console)?;
    let table = query.fetch_known_hosts(console).map_err(|failure| options.add_port_hint(failure))?.table;
    let hosts = selectable_hosts(options, &query, &table)?;
    let mut known_hosts = KnownHosts::default();
    let all_revoked_keys = collect_revoked_keys(&hosts, &mut known_hosts, console)?;

    let mut hosts_by_key: BTreeMap<KnownHostsEntry, Vec<&str>> = BTreeMap::new();
    let mut hosts_without_keys = Vec::new();
    let mut certificate_only_hosts = Vec::new();
    for (name, effective) in &hosts {
        let mut entries = known_hosts.find(&key_names(name, effective), effective)?;
        entries.retain(|entry| !all_revoked_keys.contains(&entry.key));
        if entries.is_empty() {
            hosts_without_keys.push(*name);
        } else if entries.iter().all(|entry| entry.role == KeyRole::Authority) {
            certificate_only_hosts.push(*name);
        }
        for entry in entries {
            hosts_by_key.entry(entry).or_default().push(name);
        }
    }

    // This exit code applies only if a host lacks a key. It is decided before the revoked keys are added.
    let exit = if hosts_by_key.is_empty() { Exit::Failed } else { Exit::Partial };
    hosts_by_key
        .extend(all_revoked_keys.into_iter().map(|key| (KnownHostsEntry { role: KeyRole::Revoked, key }, Vec::new())));

    let dns_name = dns_name(alias);
    let patterns = dns_name.map_or_else(|| alias.to_string(), patterns_of_dns_name);
    let line = |(KnownHostsEntry { role, key }, names): (KnownHostsEntry, Vec<&str>)| match role {
        KeyRole::Host => format!("{patterns} {key} {}\n", fold_host_names(names)),
        KeyRole::Authority => format!("@cert-authority {patterns} {key}\n"),
        KeyRole::Revoked => format!("@revoked * {key}\n"),
    };
    if dns_name.is_some() {
        // The file that this is appended to may lack a final newline.
        console.print("\n")?;
    }
    console.print(&hosts_by_key.into_iter().map(line).collect::<String>())?;

    if !certificate_only_hosts.is_empty() {
        console.info(format_args!(
            "the host certificates of {} must list '{alias}' as a principal",
            fold_with_domains(certificate_only_hosts)
        ));
    }

    if hosts_without_keys.is_empty() {
        return Ok(Exit::Success);
    }
    let hint = if dns_name.is_some() {
        "while each host is on, run 'ssh-keyscan HOST >>~/.ssh/known_hosts', or add --exclude here and to 'dns-update'"
    } else {
        "verify each key by running 'ssh HOST' on the gateway, or add --exclude here and to 'ssh-config print'"
    };
    Err(Failure::new(exit, format_args!("no trusted host key for {}", fold_with_domains(hosts_without_keys)), hint))
}

/// The alias without a final dot, if it is a full DNS name.
fn dns_name(alias: &HostName) -> Option<&str> {
    let name = alias.as_str().trim_end_matches('.');
    name.contains('.').then_some(name)
}

/// Three spellings of one name, none of which can mean another machine. After a login, ssh's `UpdateHostKeys` would
/// delete the other hosts' keys as outdated, but it leaves a name alone if its lines have more than two patterns.
fn patterns_of_dns_name(name: &str) -> String {
    format!("{name},{name}.,[{name}]:{SSH_PORT}")
}

/// The hosts that `connect` could choose now or later, with their ssh configuration.
fn selectable_hosts<'t>(
    options: &GatewayOptions,
    query: &HostQuery,
    table: &'t HostTable,
) -> Result<BTreeMap<&'t str, EffectiveConfig>, Failure> {
    let is_trusted = |host: &HostView| query.settings.files.ssh.allows_name(&host.name);

    let mut hosts = BTreeMap::new();
    for host in table
        .hosts
        .iter()
        .filter(|host| !host.collector && is_trusted(host) && query.could_become_eligible(host, table))
    {
        // Skip a host that has been down for over a day if a filter needs its size or labels, which are unknown.
        if host.is_long_gone() && query.needs_host_properties() {
            continue;
        }

        let effective = options.effective_config(query, host);
        if effective.hostname.is_none() {
            let hint = format!("run 'ssh -G {}' to see the error", host.name);
            return Err(Failure::new(Exit::Failed, "cannot read the gateway's ssh configuration", hint));
        }
        hosts.insert(host.name.as_str(), effective);
    }

    if hosts.is_empty() {
        return Err(Failure::new(
            Exit::NoEligibleHost,
            "no host matches",
            "run 'peermon query --all' to list the hosts",
        ));
    }
    Ok(hosts)
}

/// All revoked keys. The alias stands for every host, so a revocation for any name applies to it.
fn collect_revoked_keys(
    hosts: &BTreeMap<&str, EffectiveConfig>,
    known_hosts: &mut KnownHosts,
    console: &Console,
) -> Result<BTreeSet<String>, Failure> {
    for list in hosts.values().flat_map(|host| &host.revoked_keys_file).collect::<BTreeSet<_>>() {
        console.warn(format_args!("{list} is not applied; copy it to the laptop and set RevokedHostKeys there"));
    }

    let files: BTreeSet<_> = hosts.values().flat_map(|host| &host.known_hosts_files).collect();
    let mut all_revoked_keys = BTreeSet::new();
    for file in files {
        all_revoked_keys.extend(known_hosts.revoked_keys(file)?);
    }
    Ok(all_revoked_keys)
}

/// The names that ssh looks up, and then the advertised name, which peermon's own commands use as `HostKeyAlias`.
fn key_names(name: &str, effective: &EffectiveConfig) -> Vec<String> {
    let mut names = known_hosts::lookup_names(effective.hostname.as_deref().unwrap_or(name), effective);
    if effective.host_key_alias.is_none() {
        names.push(name.to_owned());
    }
    names
}
