//! Makes an alias such as `ssh lab` log in to the chosen host as `ssh HOST` would.
//!
//! ssh matches `Host` blocks against the alias, so it misses the user's settings for the chosen host. peermon therefore
//! compares the output of `ssh -G` for both names, and gives ssh the differences as extra lines. If `Host node3` sets
//! `Port 2222` and node3 is chosen, the lines set that port too.

use std::net::IpAddr;
use std::slice;

use super::caller::CallingSsh;
use crate::launch::ssh::effective::{EffectiveConfig, split_paths};
use crate::launch::ssh::known_hosts::{KeyRole, KnownHosts, lookup_names};
use crate::launch::ssh::route::{LOOKUP_TIMEOUT, address_in_family};
use crate::model::HostView;
use crate::os::net::addresses::is_local;
use crate::os::net::resolver::PendingNameLookups;

const LOGIN_KEYWORDS: [&str; 22] = [
    "user",
    "port",
    "addressfamily",
    "bindaddress",
    "bindinterface",
    "proxyjump",
    "proxycommand",
    "proxyusefdpass",
    "identityfile",
    "identitiesonly",
    "identityagent",
    "certificatefile",
    "pkcs11provider",
    "preferredauthentications",
    "gssapiauthentication",
    "hostbasedauthentication",
    "userknownhostsfile",
    "globalknownhostsfile",
    "knownhostscommand",
    "hostkeyalgorithms",
    "kexalgorithms",
    "pubkeyacceptedalgorithms",
];

/// The settings that extend trust. Any host can claim any name, so they are copied only if `verify_name` accepts it.
const TRUST_KEYWORDS: [&str; 5] =
    ["stricthostkeychecking", "verifyhostkeydns", "gssapidelegatecredentials", "gssapikeyexchange", "gssapitrustdns"];

/// A destination that matches no `Host` block but `*`.
pub(super) const UNCONFIGURED_NAME: &str = "0-unconfigured";

/// How the calling ssh reaches one host.
#[derive(Clone)]
pub(super) struct HostSettings {
    /// The extra lines, in the syntax of ssh_config.
    pub lines: Vec<String>,
    /// The addresses to probe.
    pub addresses: Vec<IpAddr>,
    pub config: EffectiveConfig,
}

impl HostSettings {
    pub fn resolve(ssh: &CallingSsh<'_>, host: &HostView) -> Self {
        let name = host.name.as_str();
        let by_name = ssh.config_for(name, &[]);
        let advertised = address_in_family(host, by_name.family);
        let verified = verify_name(host, &by_name);
        let is_verified = verified.is_some();
        let (hostname, mut addresses) =
            verified.unwrap_or_else(|| (advertised.unwrap_or(host.address).to_string(), Vec::new()));

        // The steps below rely on `HostName` being the first of these lines, and `HostKeyAlias` the last.
        let mut lines = vec![format!("HostName {}", hostname.replace('%', "%%")), format!("HostKeyAlias {name}")];
        let mut config = ssh.config_for(ssh.alias, &lines);

        // The host's own `RemoteCommand` would make ssh refuse any other command, such as rsync's. It can apply here
        // through `Match final`. Turn it off, unless it would also apply with the host's address.
        let address_line = format!("HostName {}", host.address);
        if !accepts_command(&config)
            && let by_address = ssh.config_for(ssh.alias, slice::from_ref(&address_line))
            && accepts_command(&by_address)
        {
            lines.insert(1, "RemoteCommand none".to_owned());
            // A terminal that was meant for that command would corrupt the output of others.
            if let Some(value) = by_address.values("requesttty").next() {
                lines.insert(1, format!("RequestTTY {value}"));
            }
            config = ssh.config_for(ssh.alias, &lines);
        }

        // If `ssh -G` failed, use the address. ssh refuses a destination that has the name of its own jump host, which
        // happens when the jump host is the best host.
        let is_name_refused = config.text.is_empty();
        if is_name_refused {
            lines[0] = address_line;
            config = ssh.config_for(ssh.alias, &lines);
        }

        // If no key is recorded under the host's name, look where `ssh HOST` would. That needs a verified name, or the
        // user's own `HostKeyAlias`.
        let is_key_recorded = has_host_key(name, &config);
        if !is_key_recorded && (is_verified || by_name.host_key_alias.is_some()) {
            let key_name = key_alias(name, &hostname, &by_name);
            if key_name.as_deref() != Some(name) {
                lines.pop();
                lines.extend(key_name.map(|alias| format!("HostKeyAlias {alias}")));
                config = ssh.config_for(ssh.alias, &lines);
            }
        }

        // Copy the settings that differ between the host and the alias. If the alias's known-hosts files have the key,
        // keep those files.
        let mut keywords = LOGIN_KEYWORDS.to_vec();
        if is_key_recorded {
            keywords.retain(|keyword| !keyword.ends_with("knownhostsfile"));
        }
        if is_verified {
            keywords.extend(TRUST_KEYWORDS);
        }
        keywords.retain(|keyword| by_name.values(keyword).ne(config.values(keyword)));
        if !keywords.is_empty() && !by_name.text.is_empty() {
            // Skip what the user has set for the alias itself: values that differ from the defaults, and keywords in
            // its `Host` blocks.
            let alias_keywords = ssh.alias_keywords();
            let defaults = ssh.config_for(UNCONFIGURED_NAME, &lines);
            keywords.retain(|keyword| defaults.values(keyword).eq(config.values(keyword)));
            keywords.retain(|keyword| !alias_keywords.iter().any(|own| own.as_str() == *keyword));
            // The proxy keywords work as a group. Copy none if the alias has any proxy setting of its own, or if the
            // host is reached through the alias.
            let sets_proxy = alias_keywords.iter().any(|own| own.starts_with("proxy"));
            if sets_proxy || proxy(&config) != proxy(&defaults) || is_reached_through(ssh.alias, &by_name) {
                keywords.retain(|keyword| !keyword.starts_with("proxy"));
            }
            lines.extend(keywords.into_iter().flat_map(|keyword| copy_setting(keyword, name, &by_name, &config)));
            config = ssh.config_for(ssh.alias, &lines);
        }

        addresses.retain(|address| config.family.contains(address));
        if addresses.is_empty() {
            addresses.extend(address_in_family(host, config.family));
        }

        // Use the address if the name is unverified or refused. Also use it if only the alias has a jump host, which
        // may not know the name. That case needs a `HostKeyAlias`, or ssh would look for the key under the address.
        let has_own_proxy = proxy(&config).is_some() && proxy(&by_name).is_none();
        let needs_address = !is_verified || is_name_refused || (has_own_proxy && config.host_key_alias.is_some());
        if needs_address && let Some(address) = addresses.first() {
            // The alias may have its own AddressFamily.
            lines[0] = format!("HostName {address}");
        }
        Self { lines, addresses, config }
    }
}

/// The name for `HostName` and its addresses, if ssh's configuration maps the host's name or it resolves to the host.
fn verify_name(host: &HostView, by_name: &EffectiveConfig) -> Option<(String, Vec<IpAddr>)> {
    let mapped = by_name.mapped_hostname(host.name.as_str());
    let hostname = mapped.unwrap_or(host.name.as_str());
    let mut addresses = PendingNameLookups::start([hostname]).addresses(LOOKUP_TIMEOUT);
    if mapped.is_some() {
        return Some((hostname.to_owned(), addresses));
    }

    // Otherwise the name must resolve to an address that the host advertises. For this machine, a loopback address is
    // enough, because Debian resolves a host's own name to 127.0.1.1.
    let is_own_name =
        addresses.iter().any(IpAddr::is_loopback) && !host.address.is_loopback() && is_local(host.address);
    addresses.retain(|address| host.addresses.contains(address));
    if addresses.is_empty() && !is_own_name {
        return None;
    }
    Some((hostname.to_owned(), addresses))
}

/// Whether the known-hosts files of `config` have a key for `name`.
fn has_host_key(name: &str, config: &EffectiveConfig) -> bool {
    let entries = KnownHosts::default().find(&[name.to_owned()], config);
    entries.is_ok_and(|entries| entries.iter().any(|entry| entry.role == KeyRole::Host))
}

/// The name under which ssh should look up the host's key. `None` lets ssh search with and without the port.
///
/// On port 2222, `ssh node3` looks up `[node3]:2222`, but earlier releases of peermon recorded the key under `node3`.
fn key_alias(name: &str, hostname: &str, by_name: &EffectiveConfig) -> Option<String> {
    let names = lookup_names(hostname, by_name);
    if names == [name] {
        return Some(name.to_owned());
    }

    // ssh also ignores a file that it cannot read.
    let mut known_hosts = KnownHosts::default();
    let plain_entries = known_hosts.find(&[name.to_owned()], by_name).unwrap_or_default();
    let usual_entries = known_hosts.find(&names, by_name).unwrap_or_default();
    // The plain name wins if it has a host key, or if only it has any entry, such as a certificate authority.
    if plain_entries.iter().any(|entry| entry.role == KeyRole::Host || usual_entries.is_empty()) {
        return Some(name.to_owned());
    }

    match &names[..] {
        [only] => Some(only.clone()),
        _ => None,
    }
}

/// Whether `ssh -G` succeeded and found no `RemoteCommand`.
fn accepts_command(config: &EffectiveConfig) -> bool {
    !config.text.is_empty() && config.values("remotecommand").next().is_none()
}

fn proxy(config: &EffectiveConfig) -> Option<&str> {
    config.values("proxyjump").chain(config.values("proxycommand")).next()
}

/// Whether the proxy is the alias itself, which would then call itself without end.
fn is_reached_through(alias: &str, config: &EffectiveConfig) -> bool {
    proxy(config).is_some_and(|proxy| proxy.split([' ', ',', '@', ':', '"', '\'']).any(|word| word == alias))
}

/// The lines that give `keyword` the value that it has for the host `name`. `ssh -G` prints values without quotes.
fn copy_setting(
    keyword: &'static str,
    name: &str,
    by_name: &EffectiveConfig,
    by_alias: &EffectiveConfig,
) -> Vec<String> {
    if matches!(keyword, "proxyjump" | "proxycommand") && proxy(by_name).is_none() {
        return vec![format!("{keyword} none")];
    }

    let mut values: Vec<&str> = by_name.values(keyword).collect();
    if keyword == "identityfile" {
        // Naming a key turns off the default ones.
        values.extend(by_alias.values(keyword).filter(|file| split_paths(file).iter().all(|path| path.exists())));
    }

    let lines = values.into_iter().map(|value| match keyword {
        "proxyjump" | "proxycommand" | "knownhostscommand" => format!("{keyword} {}", value.replace("%n", name)),
        "userknownhostsfile" | "globalknownhostsfile" => {
            let paths: Vec<_> = split_paths(value).iter().map(|path| format!("\"{}\"", path.display())).collect();
            format!("{keyword} {}", paths.join(" "))
        }
        _ => format!("{keyword} \"{}\"", value.replace("%n", name)),
    });
    lines.collect()
}
