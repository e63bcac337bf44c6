//! Gets ssh's settings for many hosts quickly. `ssh -G` prints them for one host, and takes several milliseconds.
//!
//! Hosts to which the same lines of ssh_config apply form a group, and share one run.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::rc::Rc;

use super::command::{LoginSettings, passthrough_args};
use super::config_cache::{ConfigFile, content_lines, split_keyword};
use super::effective::EffectiveConfig;
use super::known_hosts::matches_patterns;

/// In the key of a group, stands for a `HostName` without `%h`.
const LITERAL_HOSTNAME: &str = "mapped\n";

pub(super) struct GroupConfig {
    /// Whether ssh_config gives each destination a `HostName`. The one in `effective` is only the first destination's.
    pub is_mapped: bool,
    pub effective: EffectiveConfig,
    /// The `HostName`, with `%h` for the destination. `None` if each destination has its own.
    hostname_template: Option<String>,
}

pub(super) struct ConfigGroups<'a> {
    login: &'a LoginSettings,
    /// The keywords and values of each file. `None` if they are unknown, in which case no run is shared.
    files: Option<Vec<Vec<(String, String)>>>,
    groups: BTreeMap<String, Rc<GroupConfig>>,
}

impl<'a> ConfigGroups<'a> {
    pub fn new(login: &'a LoginSettings) -> Self {
        let texts = ConfigFile::read_with_includes(&login.options);
        let files = texts.map(|texts| texts.iter().map(|text| content_lines(text).map(parse_line).collect()).collect());
        Self { login, files, groups: BTreeMap::new() }
    }

    /// What the `ssh` in the PATH, which other programs run, does for `destination`.
    pub fn config_for(&mut self, destination: &str) -> Rc<GroupConfig> {
        let is_numeric = is_numeric_name(destination);
        let key: String = match &self.files {
            Some(files) if !is_numeric => files.iter().map(|lines| applicable_lines(lines, destination)).collect(),
            Some(_) | None => destination.to_owned(),
        };

        if let Some(config) = self.groups.get(&key) {
            return Rc::clone(config);
        }

        let effective = self.ask_ssh(destination);
        let is_mapped = !is_numeric && effective.mapped_hostname(destination).is_some();
        let shared_hostname = if key.contains(LITERAL_HOSTNAME) { None } else { effective.hostname.as_ref() };
        let hostname_template = shared_hostname.map(|name| name.replacen(&destination.to_ascii_lowercase(), "%h", 1));
        Rc::clone(self.groups.entry(key).or_insert(Rc::new(GroupConfig { is_mapped, effective, hostname_template })))
    }

    /// The name or address to which ssh connects for `destination`.
    pub fn hostname_for(&mut self, destination: &str) -> String {
        match &self.config_for(destination).hostname_template {
            Some(template) => template.replace("%h", destination),
            None => self.ask_ssh(destination).hostname.unwrap_or_default(),
        }
    }

    fn ask_ssh(&self, destination: &str) -> EffectiveConfig {
        EffectiveConfig::for_destination("ssh".as_ref(), &passthrough_args(&self.login.options), destination)
    }
}

/// ssh rewrites a name such as `12` or `0x7f.1` as an address, which `ssh -G` prints as if it were a `HostName`.
fn is_numeric_name(destination: &str) -> bool {
    let is_number = |part: &str| match part.strip_prefix("0x") {
        Some(digits) => u32::from_str_radix(digits, 16).is_ok(),
        None => part.parse::<u64>().is_ok(),
    };
    destination.parse::<IpAddr>().is_err() && destination.to_ascii_lowercase().split('.').all(is_number)
}

fn parse_line(line: &str) -> (String, String) {
    let (keyword, value) = split_keyword(line);
    let value = value.split(" #").next().unwrap_or_default();
    (keyword, value.trim_start_matches([' ', '\t', '=']).replace('"', ""))
}

/// The lines of one file that apply to `destination`. Destinations with equal results share a run, as `lab1` and `lab2`
/// do under `Host lab*`.
///
/// If the settings may depend on the name itself, as with `Match host`, this returns the name, so that nothing is
/// shared.
fn applicable_lines(lines: &[(String, String)], destination: &str) -> String {
    let mut text = String::new();
    let mut is_active = true;
    for (keyword, value) in lines {
        match keyword.as_str() {
            "host" => is_active = matches_patterns(value.split_whitespace(), destination),
            "match" => {
                // Only a leading `originalhost` is evaluated here. Any other condition is assumed to hold.
                let conditions = value.to_ascii_lowercase();
                let name = destination.to_ascii_lowercase();
                is_active = match conditions.split_whitespace().collect::<Vec<_>>()[..] {
                    ["originalhost", patterns, ..] => matches_patterns(patterns.split(','), &name),
                    _ => true,
                };
                if is_active && (conditions.contains("host") || conditions.contains('%')) {
                    return destination.to_owned();
                }
            }
            _ if !is_active => {}
            // The value is omitted, so that hosts which differ only in their `HostName` share a run.
            "hostname" if !value.contains("%h") && !value.eq_ignore_ascii_case(destination) => text += LITERAL_HOSTNAME,
            "canonicalizehostname" if value != "no" => return destination.to_owned(),
            "userknownhostsfile" if value.contains('%') => return destination.to_owned(),
            _ => text += &format!("{keyword} {value}\n"),
        }
    }
    text
}
