//! Reads ssh's effective configuration for one destination from `ssh -G`.

use std::ffi::{OsStr, OsString};
use std::io::ErrorKind;
use std::net::IpAddr;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use super::command::EXIT_SSH_FAILED;
use crate::os::process::tool;

/// The default ssh port.
pub(crate) const SSH_PORT: u16 = 22;

/// Forwardings that let the remote host act as the user or read the user's display.
const SENSITIVE_FORWARDINGS: [&str; 2] = ["ForwardAgent", "ForwardX11"];

/// The settings that affect the connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct EffectiveConfig {
    /// `HostName`
    pub hostname: Option<String>,
    /// `HostKeyAlias`
    pub host_key_alias: Option<String>,
    /// `User`
    pub user: Option<String>,
    /// `RemoteCommand`
    pub remote_command: Option<String>,
    /// Whether `LogLevel` hides errors.
    pub is_quiet: bool,
    /// Whether a local, remote or dynamic forwarding is configured.
    pub has_port_forwards: bool,
    /// `Port`
    pub port: u16,
    /// `AddressFamily`
    pub family: AddressFamily,
    /// `TCPKeepAlive`
    pub keep_alive: bool,
    /// The keywords of the sensitive forwardings that are enabled.
    pub sensitive_forwardings: Vec<&'static str>,
    /// Why ssh must open the connection itself, which rules out a probe.
    pub skip_probe_reason: Option<String>,
    /// Whether ssh will use a running ControlMaster.
    pub has_control_master: bool,
    /// Whether ssh would share its connection without `ControlPersist`, and so serve other sessions itself.
    pub is_foreground_master: bool,
    /// `UserKnownHostsFile` and `GlobalKnownHostsFile`
    pub known_hosts_files: Vec<PathBuf>,
    /// The first `UserKnownHostsFile`, to which ssh adds keys.
    pub user_known_hosts_file: Option<PathBuf>,
    /// `RevokedHostKeys`
    pub revoked_keys_file: Option<String>,
    /// Whether `ssh -G` timed out, was killed or exited with 255, as it does if it cannot look up the user. It is false
    /// for other failures, such as that of a client that lacks `-G`.
    pub has_failed: bool,
    /// Everything that ssh printed.
    pub text: String,
}

/// `AddressFamily`
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AddressFamily {
    Any,
    V4,
    V6,
}

impl AddressFamily {
    /// Whether `address` belongs to this family.
    pub fn contains(self, address: &IpAddr) -> bool {
        match self {
            Self::Any => true,
            Self::V4 => address.is_ipv4(),
            Self::V6 => address.is_ipv6(),
        }
    }
}

impl EffectiveConfig {
    /// Runs `program -G` for a destination.
    pub fn for_destination(program: &OsStr, options: &[OsString], destination: &str) -> Self {
        Self::from_command(Command::new(program).arg("-G").args(options).arg("--").arg(destination))
    }

    /// Runs a prepared `ssh -G` command.
    pub fn from_command(command: &mut Command) -> Self {
        Self::from_command_with_input(command, Stdio::null())
    }

    /// Like [`EffectiveConfig::from_command`], with a standard input.
    pub fn from_command_with_input(command: &mut Command, input: Stdio) -> Self {
        match tool::run_with_input(command, input, tool::DEFAULT_TIMEOUT) {
            Ok(output) if output.status.success() => Self::parse(&String::from_utf8_lossy(&output.stdout)),
            // The real ssh invocation will report the error.
            failure => {
                let has_failed = match failure {
                    Ok(output) => {
                        tracing::debug!("ssh -G ended with {}", output.status);
                        output.status.code().is_none_or(|code| code == EXIT_SSH_FAILED)
                    }
                    Err(error) => {
                        tracing::debug!("cannot run ssh -G: {error}");
                        error.kind() == ErrorKind::TimedOut
                    }
                };
                Self { skip_probe_reason: Some("ssh -G failed".to_owned()), has_failed, ..Self::parse("") }
            }
        }
    }

    /// The `HostName`, if the configuration replaces the destination `name` with one.
    pub fn mapped_hostname(&self, name: &str) -> Option<&str> {
        self.hostname.as_deref().filter(|hostname| !hostname.eq_ignore_ascii_case(name))
    }

    /// The values of a lower-case keyword.
    pub fn values(&self, keyword: &'static str) -> impl Iterator<Item = &str> {
        self.text.lines().filter_map(move |line| line.strip_prefix(keyword)?.strip_prefix(' '))
    }

    /// Parses `keyword value` lines and ignores invalid ones.
    pub(super) fn parse(text: &str) -> Self {
        let value = |keyword: &str| {
            let line = text.lines().find_map(|line| line.strip_prefix(keyword)?.strip_prefix(' '));
            line.map(str::trim).filter(|value| !value.is_empty() && *value != "none")
        };
        let port = value("port").and_then(|port| port.parse().ok()).filter(|port| *port != 0);
        let is_set = |keyword: &str| value(keyword).is_some();
        let is_option_enabled = |keyword: &str| value(keyword).is_some_and(|value| value != "no");

        let format_proxy_reason = |name: &str| Some(format!("the connection uses {name}"));
        let format_direct_connection_reason = |name: &str| Some(format!("{name} requires ssh to connect by itself"));
        // With `ControlMaster yes` or `ask`, ssh does not use an existing master. The socket is tested by connecting,
        // because a killed master leaves it behind.
        let has_control_master = !matches!(value("controlmaster"), Some("true" | "yes" | "ask"))
            && value("controlpath").is_some_and(|path| UnixStream::connect(path).is_ok());
        let skip_probe_reason = if is_set("proxyjump") {
            format_proxy_reason("ProxyJump")
        } else if is_set("proxycommand") {
            format_proxy_reason("ProxyCommand")
        } else if is_set("bindaddress") {
            format_direct_connection_reason("BindAddress")
        } else if is_set("bindinterface") {
            format_direct_connection_reason("BindInterface")
        } else if value("canonicalizehostname").is_some_and(|value| !matches!(value, "no" | "false")) {
            format_direct_connection_reason("CanonicalizeHostname")
        } else if has_control_master {
            Some("ssh reuses an existing connection (ControlPath)".to_owned())
        } else if !is_set("hostname") && !is_set("port") {
            // The program may not be OpenSSH.
            Some("ssh -G printed no configuration".to_owned())
        } else {
            None
        };

        let family = match value("addressfamily") {
            Some("inet") => AddressFamily::V4,
            Some("inet6") => AddressFamily::V6,
            Some(_) | None => AddressFamily::Any,
        };

        Self {
            hostname: value("hostname").map(str::to_owned),
            host_key_alias: value("hostkeyalias").map(str::to_owned),
            user: value("user").map(str::to_owned),
            remote_command: value("remotecommand").map(str::to_owned),
            is_quiet: matches!(value("loglevel"), Some("QUIET" | "SILENT" | "FATAL")),
            has_port_forwards: ["localforward", "remoteforward", "dynamicforward"].into_iter().any(is_set),
            port: port.unwrap_or(SSH_PORT),
            family,
            keep_alive: value("tcpkeepalive") != Some("no"),
            sensitive_forwardings: SENSITIVE_FORWARDINGS
                .into_iter()
                .filter(|keyword| is_option_enabled(&keyword.to_ascii_lowercase()))
                .collect(),
            skip_probe_reason,
            has_control_master,
            is_foreground_master: is_set("controlpath")
                && value("controlmaster").is_some_and(|value| !matches!(value, "no" | "false"))
                && !is_option_enabled("controlpersist"),
            known_hosts_files: ["userknownhostsfile", "globalknownhostsfile"]
                .into_iter()
                .filter_map(value)
                .flat_map(split_paths)
                .collect(),
            user_known_hosts_file: value("userknownhostsfile").and_then(|list| split_paths(list).into_iter().next()),
            revoked_keys_file: value("revokedhostkeys").map(str::to_owned),
            has_failed: false,
            text: text.to_owned(),
        }
    }
}

/// Splits a list of files. ssh prints them unquoted, so a space separates two only before `/` or `~`.
pub(crate) fn split_paths(list: &str) -> Vec<PathBuf> {
    let expand_tilde = |path: &str| match path.strip_prefix("~/").zip(dirs::home_dir()) {
        Some((rest, home)) => home.join(rest),
        None => PathBuf::from(path),
    };
    list.replace(" /", "\n/").replace(" ~", "\n~").lines().map(expand_tilde).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn assert_parsed_config(text: &str, port: u16, skip_probe_reason: Option<&str>) {
        let effective = EffectiveConfig::parse(text);
        assert_eq!((effective.port, effective.skip_probe_reason.as_deref()), (port, skip_probe_reason), "{text:?}");
    }

    #[test]
    fn port_and_proxy_are_parsed_from_ssh_config() {
        assert_parsed_config("user ada\nhostname node1\nport 2222\nproxycommand none\n", 2222, None);
        assert_parsed_config("port 22\nproxyjump gate.example.edu\n", 22, Some("the connection uses ProxyJump"));
        assert_parsed_config("proxycommand nc -X 5 %h %p\nport 23\n", 23, Some("the connection uses ProxyCommand"));
    }

    #[test]
    fn detects_ssh_settings_that_prevent_port_probing() {
        for (setting, name) in [("bindaddress 10.0.0.9", "BindAddress"), ("bindinterface ib0", "BindInterface")] {
            assert_parsed_config(setting, 22, Some(&format!("{name} requires ssh to connect by itself")));
        }
        for value in ["true", "always", "yes"] {
            let text = format!("canonicalizehostname {value}");
            assert_parsed_config(&text, 22, Some("CanonicalizeHostname requires ssh to connect by itself"));
        }
        assert_parsed_config("port 22\ncanonicalizehostname false\nbindaddress none\n", 22, None);
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("master");
        let text = format!("port 22\ncontrolpath {}\n", path.display());
        assert_parsed_config(&text, 22, None);
        let _master = std::os::unix::net::UnixListener::bind(&path).unwrap();
        assert_parsed_config(&text, 22, Some("ssh reuses an existing connection (ControlPath)"));
    }

    #[test]
    fn parses_destination_and_forwardings_from_ssh_config() {
        let output = "hostname 10.0.0.7\nhostkeyalias node7\naddressfamily inet6\ntcpkeepalive no\n";
        let effective = EffectiveConfig::parse(output);
        assert_eq!(effective.hostname.as_deref(), Some("10.0.0.7"));
        assert_eq!(effective.host_key_alias.as_deref(), Some("node7"));
        assert_eq!((effective.family, effective.keep_alive), (AddressFamily::V6, false));
        assert!(effective.sensitive_forwardings.is_empty());
        let forwardings_of = |text: &str| EffectiveConfig::parse(text).sensitive_forwardings;
        assert_eq!(forwardings_of("forwardagent yes\nforwardx11 no\n"), ["ForwardAgent"]);
        assert_eq!(forwardings_of("forwardagent /run/agent\nforwardx11 yes\n"), ["ForwardAgent", "ForwardX11"]);
        let defaults = EffectiveConfig::parse("addressfamily any\n");
        assert_eq!((defaults.family, defaults.keep_alive, defaults.hostname), (AddressFamily::Any, true, None));
    }

    #[test]
    fn invalid_port_defaults_to_22() {
        for text in ["", "-G -- node1", "port", "portable 7"] {
            assert_parsed_config(text, 22, Some("ssh -G printed no configuration"));
        }
        for text in ["port x", "port 70000", "port 0"] {
            assert_parsed_config(text, 22, None);
        }
    }

    #[test]
    fn probing_is_disabled_if_ssh_config_query_fails() {
        let effective = EffectiveConfig::for_destination(OsStr::new("false"), &[], "node1");
        assert_eq!(effective.skip_probe_reason.as_deref(), Some("ssh -G failed"));
        let effective = EffectiveConfig::for_destination(OsStr::new("/nonexistent/ssh"), &[], "node1");
        assert_eq!(effective.skip_probe_reason.as_deref(), Some("ssh -G failed"));
    }
}
