//! The defaults of the settings, as they would be written in the file.

use crate::config::edit::SettingName;
use crate::config::paths::DaemonPaths;

/// A setting that is missing here is off or is detected at run time.
const DEFAULTS: &[(&str, &str)] = &[
    ("log", "info"),
    ("gossip.port", "1288"),
    ("gossip.interval", "20"),
    ("gossip.network", "default"),
    ("gossip.max_datagram", "1200"),
    ("gossip.authentic", "true"),
    ("gossip.discovery", "true"),
    ("host.collector", "false"),
    ("host.console", "avoid"),
    ("host.share_presence", "true"),
    ("host.share_users", "false"),
    ("host.share_programs", "false"),
    ("host.min_job_nice", "0"),
    ("sense.disk_warning", "95"),
    ("sense.gpu_idle_memory", "10"),
    ("sense.gpu_idle_processes", "0"),
    ("sense.gpu_integrated", "false"),
    ("history.hours", "720"),
    ("history.people", "false"),
    ("client.port", "1981"),
    ("client.tcp", "true"),
    ("choose.policy", "balanced"),
    ("choose.cpu_delta", "0.1"),
    ("choose.mem_delta", "1G"),
    ("ssh.program", "ssh"),
    ("ssh.probe", "true"),
    ("ssh.reuse", "true"),
    ("ssh.always", "false"),
    ("ssh.keep_environment", "true"),
    ("ssh.keep_kerberos_ticket", "true"),
    ("ssh.sticky", "false"),
    ("ssh.gpu_idle_timeout", "30m"),
    ("ssh.export", "auto"),
    ("mpigen.format", "openmpi"),
    ("dns.name", "peermon"),
    ("dns.server", "127.0.0.1"),
    ("dns.ttl", "5"),
    ("dns.hysteresis", "15"),
];

/// The value that applies if no file sets `name`. `paths` are those of the daemon that reads the file.
pub(super) fn default_value(name: &SettingName, paths: &DaemonPaths) -> Option<String> {
    match name.to_string().as_str() {
        "gossip.machines" => Some(paths.seeds.display().to_string()),
        "gossip.valid_ips" => Some(paths.valid_ips.display().to_string()),
        "gossip.key_file" => Some(paths.key.display().to_string()),
        name => DEFAULTS.iter().find(|(key, _)| *key == name).map(|(_, value)| (*value).to_owned()),
    }
}

/// What applies if no file sets `name`, for a default that no single value expresses.
pub(super) fn default_description(name: &SettingName) -> Option<&'static str> {
    (name.to_string() == "dns.count").then_some("half of the good hosts, at most 16")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::file::FileSettings;
    use crate::config::paths::DaemonScope;
    use crate::config::{DaemonConfigSources, Environment, edit};

    #[test]
    fn file_listing_all_defaults_is_equivalent_to_empty_file() {
        let (flags, environment) = (FileSettings::default(), Environment::default());
        let source = DaemonConfigSources { flags, scope: DaemonScope::System, environment };
        let paths = source.paths().unwrap();
        let text = DEFAULTS.iter().fold(String::new(), |text, (name, value)| {
            edit::set(&paths.settings, &text, &name.parse().unwrap(), &[(*value).to_owned()]).unwrap()
        });
        let merge = |text: &str| {
            let (file, unknown_keys) = FileSettings::parse(&paths.settings, text).unwrap();
            source.merge(paths.clone(), file, unknown_keys).unwrap()
        };
        assert_eq!(merge(&text), merge(""));
    }

    #[test]
    fn documented_defaults_match_the_code() {
        let reference = include_str!("../../../docs/reference.md");
        for (name, value) in DEFAULTS {
            let is_documented = |row: &str| {
                let cells: Vec<&str> = row.split('|').collect();
                matches!(cells[..], [_, keys, defaults, ..] if keys.contains(&format!("`{name}`")) && defaults.contains(value))
            };
            assert!(reference.lines().any(is_documented), "{name} = {value}");
        }
    }
}
