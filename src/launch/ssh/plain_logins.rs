//! Lets mpirun and similar programs, which run plain `ssh`, log in to the hosts of a host file.
//!
//! If a host's name does not resolve, the file lists another *destination*, such as its address. ssh may know the
//! host's key only under the name, so this module copies the key to the destination in `known_hosts`. It also warns if
//! the user's ssh settings apply only to the name.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use super::command::LoginSettings;
use super::config_groups::ConfigGroups;
use super::effective::EffectiveConfig;
use super::known_hosts::{self, KeyRole, KnownHosts};
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cli::render::fold::fold_with_domains;
use crate::model::HostView;

/// The settings that decide where a login leads.
const ROUTE_KEYWORDS: [&str; 4] = ["user", "port", "proxyjump", "proxycommand"];

/// The settings that supply credentials. A login to the destination must offer all that a login to the name does, and
/// may offer more.
const CREDENTIAL_KEYWORDS: [&str; 3] = ["identityfile", "certificatefile", "gssapiauthentication"];

const KEY_CHECK_KEYWORD: &str = "stricthostkeychecking";

/// A host that the other program passes to ssh as something other than its name.
pub(crate) struct Substitute<'a> {
    pub name: &'a str,
    pub destination: String,
}

pub(crate) struct PlainLogins<'a> {
    configs: ConfigGroups<'a>,
    known_hosts: KnownHosts,
    /// The hosts that pass the check of their key only under their names.
    unverifiable_hosts: BTreeSet<String>,
}

impl<'a> PlainLogins<'a> {
    pub fn new(login: &'a LoginSettings) -> Self {
        Self {
            configs: ConfigGroups::new(login),
            known_hosts: KnownHosts::default(),
            unverifiable_hosts: BTreeSet::new(),
        }
    }

    /// Whether ssh's configuration supplies the address of `name`.
    pub fn is_mapped(&mut self, name: &str) -> bool {
        self.configs.config_for(name).is_mapped
    }

    /// Those of `hosts` whose key ssh would ask about or reject, if it were given their names.
    pub fn hosts_with_unknown_keys<'h>(&mut self, mut hosts: Vec<&'h HostView>) -> Vec<&'h HostView> {
        hosts.sort_by_key(|host| &host.name);
        let Some(first) = hosts.first().copied() else { return hosts };

        let config = self.configs.config_for(first.name.as_str());
        remove_hosts_recorded_like(first, &config.effective, &mut self.known_hosts, &mut hosts);
        hosts.retain(|host| self.lacks_key(host.name.as_str()));
        hosts
    }

    /// Whether ssh would ask about the key of `destination`, or reject it as unknown.
    pub fn lacks_key(&mut self, destination: &str) -> bool {
        let group = self.configs.config_for(destination);
        if !needs_recorded_key(&group.effective) {
            return false;
        }

        let names = known_hosts::lookup_names(&self.configs.hostname_for(destination), &group.effective);
        !names.iter().any(|name| self.known_hosts.has_key(name, &group.effective))
    }

    /// Records the keys that ssh trusts for each name under its destination too. Changes only files below `directory`.
    pub fn share_keys(&mut self, hosts: &[Substitute<'_>], directory: &Path, console: &Console) -> Result<(), Failure> {
        let mut additions: BTreeMap<PathBuf, (String, Vec<&str>)> = BTreeMap::new();
        for host in hosts {
            let config = self.configs.config_for(&host.destination);
            let missing_lines = self.missing_lines(host, &config.effective, console)?;
            if missing_lines.is_empty() {
                continue;
            }

            let file = config.effective.user_known_hosts_file.as_ref();
            let Some(file) = file.filter(|file| *file != Path::new("/dev/null")) else {
                self.unverifiable_hosts.insert(host.name.to_owned());
                continue;
            };
            // A file outside `directory` must not be changed. That is an error only if ssh would reject the unknown
            // key.
            if file.starts_with(directory) || !accepts_unknown_keys(&config.effective) {
                let (lines, names) = additions.entry(file.clone()).or_default();
                lines.push_str(&missing_lines);
                names.push(host.name);
            }
        }

        for (file, (lines, names)) in additions {
            let names = fold_with_domains(names);
            let path = file.display();
            if !file.starts_with(directory) {
                let message = format!("{path} has the keys of {names} only under their full names");
                return Err(Failure::new(Exit::Failed, message, "run 'peermon ssh-config prepare'"));
            }

            known_hosts::append(&file, &lines).map_err(|error| {
                let message = format!("cannot change {path} ({error})");
                Failure::new(Exit::Failed, message, "check the permissions and the free disk space")
            })?;
            console.info(format_args!(
                "added the trusted keys of {names} to {path} under the names or addresses that mpirun uses"
            ));
        }
        Ok(())
    }

    /// The known-hosts lines that the destination needs to be trusted like the name. Also notes the host as
    /// unverifiable if there is no key to copy.
    fn missing_lines(
        &mut self,
        host: &Substitute<'_>,
        config: &EffectiveConfig,
        console: &Console,
    ) -> Result<String, Failure> {
        let by_name = self.configs.config_for(host.name);
        // `trusted` holds the entries that may be copied. There are none if either name has a `HostName` setting,
        // because ssh then looks the keys up under that.
        let trusted = if by_name.is_mapped || self.is_mapped(&host.destination) {
            BTreeSet::new()
        } else {
            self.known_hosts.find(&known_hosts::lookup_names(host.name, &by_name.effective), &by_name.effective)?
        };
        // With no key to copy and equally strict checks, the destination is no worse off than the name.
        if trusted.is_empty() && by_name.effective.values(KEY_CHECK_KEYWORD).eq(config.values(KEY_CHECK_KEYWORD)) {
            return Ok(String::new());
        }

        let names = known_hosts::lookup_names(&host.destination, config);
        let present = self.known_hosts.find(&names, config)?;
        // The destination has no entry and gets none. ssh may still accept the name, because of a certificate authority
        // or a laxer StrictHostKeyChecking.
        if present.is_empty() && trusted.iter().all(|entry| entry.role == KeyRole::Authority) {
            self.unverifiable_hosts.insert(host.name.to_owned());
        }
        // Never add a key to a destination that already has one. Hosts report their own addresses, so a host could
        // otherwise get its key trusted for another machine.
        if present.iter().any(|entry| entry.role == KeyRole::Host) {
            if present.is_disjoint(&trusted) && trusted.iter().any(|entry| entry.role == KeyRole::Host) {
                console.warn(format_args!(
                    "ssh knows {0} with another key than {1}; if that entry is outdated, run: ssh-keygen -R '{0}'",
                    names[0], host.name
                ));
            }
            return Ok(String::new());
        }

        let is_revoked = |key: &str| trusted.iter().any(|entry| entry.role == KeyRole::Revoked && entry.key == key);
        let keys = trusted.iter().filter(|entry| entry.role == KeyRole::Host && !is_revoked(&entry.key));
        Ok(keys.map(|entry| known_hosts::format_line(&names[0], &entry.key, config)).collect())
    }

    /// Warns about the hosts whose settings or certificates apply only to their names. Call [`Self::share_keys`] first.
    pub fn warn_about_differences(&mut self, hosts: &[Substitute<'_>], console: &Console) {
        let affected: Vec<_> = hosts.iter().filter(|host| self.needs_name(host)).collect();
        if let Some(Substitute { name, destination }) = affected.first() {
            console.warn(format_args!(
                "your ssh settings for {} will not apply, because the launcher reaches {name} as {destination}; in \
                 ~/.ssh/config, give each host a block with its short name, 'HostName ADDRESS' and 'HostKeyAlias NAME'",
                fold_with_domains(affected.iter().map(|host| host.name))
            ));
        }
    }

    fn needs_name(&mut self, host: &Substitute<'_>) -> bool {
        let by_name = self.configs.config_for(host.name);
        let by_destination = self.configs.config_for(&host.destination);
        if self.unverifiable_hosts.contains(host.name) && !accepts_unknown_keys(&by_destination.effective) {
            return true;
        }
        loses_settings(&by_name.effective, &by_destination.effective)
    }
}

/// Removes the hosts whose key is recorded in the same form as that of `first`, which has the settings `config`. If that
/// is `[node1.example.edu]:2222`, node2's is sought under `[node2.example.edu]:2222`. Asking ssh may take a process per host.
fn remove_hosts_recorded_like(
    first: &HostView,
    config: &EffectiveConfig,
    keys: &mut KnownHosts,
    hosts: &mut Vec<&HostView>,
) {
    let model = known_hosts::lookup_names(config.hostname.as_deref().unwrap_or_default(), config).remove(0);
    let first_name = first.name.as_str().to_ascii_lowercase();
    let first_address = first.address.to_string();

    hosts.retain(|host| {
        let guess = if model.contains(&first_address) {
            model.replacen(&first_address, &host.address.to_string(), 1)
        } else {
            model.replacen(&first_name, host.name.as_str(), 1)
        };
        guess == model || !keys.has_key(&guess, config)
    });
}

fn accepts_unknown_keys(config: &EffectiveConfig) -> bool {
    config.values(KEY_CHECK_KEYWORD).any(|value| matches!(value, "false" | "no" | "accept-new"))
}

/// Whether a login needs an entry in the known-hosts files. It may not if ssh has another way to verify the host.
fn needs_recorded_key(config: &EffectiveConfig) -> bool {
    let is_enabled = |keyword| config.values(keyword).any(|value| !matches!(value, "no" | "false" | "none" | "ask"));
    // FreeIPA's proxy records a key when ssh connects.
    let has_key_source = ["knownhostscommand", "verifyhostkeydns", "gssapikeyexchange"].into_iter().any(is_enabled)
        || config.values("proxycommand").any(|command| command.contains("knownhostsproxy"));
    !has_key_source && config.values(KEY_CHECK_KEYWORD).any(|value| matches!(value, "ask" | "true" | "yes"))
}

fn loses_settings(by_name: &EffectiveConfig, by_destination: &EffectiveConfig) -> bool {
    if ROUTE_KEYWORDS.into_iter().any(|keyword| by_name.values(keyword).ne(by_destination.values(keyword))) {
        return true;
    }
    CREDENTIAL_KEYWORDS.into_iter().any(|keyword| {
        let kept: Vec<&str> = by_destination.values(keyword).collect();
        by_name.values(keyword).any(|value| value != "no" && !kept.contains(&value))
    })
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn hosts_with_keys_under_a_domain_need_no_process() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("known_hosts");
        let lines = [1, 2, 3].map(|number| format!("[node{number}.lab.test]:2222 ssh-ed25519 AAAA\n"));
        fs::write(&file, lines.concat()).unwrap();
        let settings = format!("hostname node1.lab.test\nport 2222\nuserknownhostsfile {}\n", file.display());

        let host = |name: &str| HostView::without_metrics(name.parse().unwrap(), [192, 0, 2, 1].into(), 1);
        let lab = ["node1", "node2", "node3", "node4"].map(host);
        let mut hosts = lab.iter().collect();
        remove_hosts_recorded_like(&lab[0], &EffectiveConfig::parse(&settings), &mut KnownHosts::default(), &mut hosts);
        assert_eq!(hosts.iter().map(|host| host.name.as_str()).collect::<Vec<_>>(), ["node1", "node4"]);
    }
}
