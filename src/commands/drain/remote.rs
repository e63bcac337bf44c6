//! Drains other hosts over ssh. Gossip cannot do this: all hosts share the cluster key, so it does not identify an
//! administrator.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io::{self, Write};
use std::process::{ExitStatus, Stdio};

use super::targets::find_host;
use crate::admin::deploy::store::{DataDir, SavedNetwork};
use crate::cli::args::ClientArgs;
use crate::cli::demo;
use crate::cli::exit::{Exit, Failure};
use crate::cli::host_table::unknown_host_hint;
use crate::cli::render::fold::fold_with_domains;
use crate::cli::settings::LoadedSettings;
use crate::client::{Client, DaemonLocation, DaemonSelector, DrainOrder, HostTable, Port};
use crate::config::deployment;
use crate::config::ssh_hosts::SshHost;
use crate::launch::ssh::command::{EXIT_SSH_FAILED, SshCommand};
use crate::launch::ssh::remote_shell;
use crate::model::HostState;
use crate::os::blocking::Blocking;

/// The exit code of a shell that cannot find a program.
const EXIT_NOT_FOUND: i32 = 127;

/// A dead host is probably off, but is tried briefly, because a firewall may block only its gossip.
const DEAD_HOST_SSH_OPTION: &str = "-oConnectTimeout=5";

const DRAIN_ACTION: &str = "drain --stdin";
const UNDRAIN_ACTION: &str = "undrain";

/// How to reach the selected network's daemons on other hosts.
pub(super) struct SshDrainClient {
    ssh: OsString,
    /// The login names and ssh arguments of `peermon net up`. Empty for other networks.
    saved_network: SavedNetwork,
    /// `None` leaves the client port to each host's settings.
    port: Option<Port>,
    /// Private daemons belong to the user, so they need no sudo.
    is_private_daemon: bool,
    /// The client port of the network from `peermon net up`, if the selected daemon does not answer. The user may have
    /// forgotten to select that network.
    port_to_suggest: Option<Port>,
    /// Whether ssh's stderr goes through a pipe. In the demo, the remote command would otherwise see the user's
    /// terminal and print a second confirmation.
    should_relay_stderr: bool,
}

impl SshDrainClient {
    /// Decides how to log in and whether to use sudo, by the kind of network that `daemon` belongs to: the demo, one
    /// that `peermon net up` has deployed, or any other. Fails for a network that another user shares.
    pub fn new(args: &ClientArgs, settings: &LoadedSettings, daemon: &DaemonSelector) -> Result<Self, Failure> {
        if let Some(owner) = daemon.shared_network_owner() {
            let message = format!("only {owner}, who owns this network, may drain or undrain its hosts");
            return Err(Failure::new(Exit::Refused, message, format_args!("ask {owner}")));
        }

        if let Some(ssh) = demo::ssh_program(daemon) {
            let saved_network = SavedNetwork::default();
            return Ok(Self {
                ssh,
                saved_network,
                port: None,
                is_private_daemon: true,
                port_to_suggest: None,
                should_relay_stderr: true,
            });
        }
        demo::require_real_hosts(daemon)?;

        let deployed_port = deployment::client_port(&settings.environment);
        let is_selected_daemon_port = |port: Port| match daemon {
            DaemonSelector::OfPort(selected) => *selected == port,
            DaemonSelector::At(DaemonLocation::Socket(path)) => path.ends_with(format!("{port}.sock")),
            DaemonSelector::At(DaemonLocation::Tcp(_)) => false,
        };
        if deployed_port.is_some_and(is_selected_daemon_port) {
            let ssh = crate::launch::ssh::command::program(settings);
            let saved_network = DataDir::for_current_user()?.load_network()?;
            return Ok(Self {
                ssh,
                saved_network,
                port: deployed_port,
                is_private_daemon: true,
                port_to_suggest: None,
                should_relay_stderr: false,
            });
        }

        // In any other network, pass on the port only if an option or the environment has set it. Use sudo unless the
        // selected daemon answers that it is private.
        let port = match daemon {
            DaemonSelector::OfPort(port) if args.port.is_some() || settings.environment.client_port.is_some() => {
                Some(*port)
            }
            DaemonSelector::OfPort(_) | DaemonSelector::At(_) => None,
        };
        let diagnostics = settings.request(daemon, Client::checkup).ok();
        let port_to_suggest = if diagnostics.is_none() { deployed_port } else { None };
        let is_private_daemon = diagnostics.is_some_and(|answer| answer.reply.private);
        Ok(Self {
            ssh: "ssh".into(),
            saved_network: SavedNetwork::default(),
            port,
            is_private_daemon,
            port_to_suggest,
            should_relay_stderr: false,
        })
    }

    /// Drains each host, or undrains it if `drain_request` is `None`. Returns the hosts that succeeded and an error
    /// for the rest. Hosts are contacted one at a time, so that ssh can prompt.
    pub fn send_drain_requests<'a>(
        &self,
        hosts: &[&'a SshHost],
        drain_request: Option<&DrainOrder>,
        table: Option<&HostTable>,
    ) -> (Vec<&'a SshHost>, Result<(), Failure>) {
        let mut succeeded = Vec::new();
        let mut failed_by_cause: BTreeMap<&str, Vec<String>> = BTreeMap::new();
        let mut hint = None;
        for host in hosts {
            let state = table.and_then(|table| find_host(&host.host(), table)).map(|row| row.state);
            let (cause, host_hint) = match (table, state) {
                (Some(table), None) => (" (unknown host)", unknown_host_hint(&host.host(), table)),
                (_, Some(HostState::Left)) => (
                    " (shut down)",
                    format!("{} will return unchanged; repeat the command when its daemon runs", host.host()),
                ),
                _ => match self.run(host, drain_request, state) {
                    Ok(status) if status.success() => {
                        succeeded.push(*host);
                        continue;
                    }
                    result => ("", self.failure_hint(host, result)),
                },
            };
            hint.get_or_insert(host_hint);
            failed_by_cause.entry(cause).or_default().push(host.to_string());
        }

        let verb = if drain_request.is_some() { "drain" } else { "undrain" };
        let groups: Vec<String> = failed_by_cause
            .iter()
            .map(|(cause, names)| fold_with_domains(names.iter().map(String::as_str)) + *cause)
            .collect();
        let message = format!("failed to {verb} {}", groups.join("; "));
        (succeeded, hint.map_or(Ok(()), |hint| Err(Failure::new(Exit::Failed, message, hint))))
    }

    fn run(
        &self,
        host: &SshHost,
        drain_request: Option<&DrainOrder>,
        state: Option<HostState>,
    ) -> io::Result<ExitStatus> {
        let text = drain_request.map(serde_json::to_string).transpose()?.unwrap_or_default();
        let command = self.remote_command(if drain_request.is_some() { DRAIN_ACTION } else { UNDRAIN_ACTION });
        let destination = self.saved_network.resolve_saved_host(host).to_string();
        let mut ssh_args: Vec<OsString> = self.saved_network.ssh_args.iter().map(OsString::from).collect();
        if state == Some(HostState::Dead) {
            ssh_args.push(DEAD_HOST_SSH_OPTION.into());
        }
        let ssh = SshCommand::new(&self.ssh, ssh_args, &destination);

        let mut ssh = ssh.with_remote_command(&[command.into()]).into_std_command();
        if self.should_relay_stderr {
            ssh.stderr(Stdio::piped());
        }

        let mut child = ssh.stdin(Stdio::piped()).spawn()?;
        let write_result = child.stdin.take().map_or(Ok(()), |mut stdin| stdin.write_all(text.as_bytes()));
        if let Some(mut stderr) = child.stderr.take() {
            // A failure to print cannot be reported.
            let _ = io::copy(&mut stderr, &mut Blocking(io::stderr()));
        }
        child.wait().and_then(|status| if status.success() { write_result.map(|()| status) } else { Ok(status) })
    }

    fn with_port(&self, action: &str) -> String {
        self.port.map_or_else(|| action.to_owned(), |port| format!("{action} -p {port}"))
    }

    /// The shell command that runs `peermon ACTION` on a host. For a system daemon, it uses sudo unless the login is
    /// root.
    fn remote_command(&self, action: &str) -> String {
        let action = self.with_port(action);
        // Root must not run a copy in the user's home. Some distributions omit /usr/local/bin from sudo's PATH.
        let sudo_script = format!(
            r#"p=/usr/local/bin/peermon; [ -x $p ] || p=peermon; [ "$(id -u)" = 0 ] || exec sudo -n $p {action}; "#
        );
        let sudo_script = if self.is_private_daemon { "" } else { &sudo_script };

        let executable_search_script =
            remote_shell::script_trying_each_executable(&format!(r#"exec "$peermon" {action}"#));
        remote_shell::command_line(&format!("{sudo_script}{executable_search_script}; exit {EXIT_NOT_FOUND}"), [])
    }

    fn failure_hint(&self, host: &SshHost, result: io::Result<ExitStatus>) -> String {
        match (result.map(|status| status.code()), self.port_to_suggest) {
            (Err(error), _) => format!("check that {} can be run ({error})", self.ssh.display()),
            (Ok(Some(EXIT_SSH_FAILED) | None), _) => format!("check that 'ssh {host} true' works"),
            (_, Some(port)) => deployment::port_selection_hint(port),
            (Ok(Some(code)), _) if code == Exit::NoDaemon as i32 => format!("start the daemon on {host} and try again"),
            _ if !self.is_private_daemon => format!(
                "give the hosts as root@HOST, or allow passwordless sudo for 'peermon {}' and 'peermon {}'",
                self.with_port(DRAIN_ACTION),
                self.with_port(UNDRAIN_ACTION)
            ),
            (Ok(Some(EXIT_NOT_FOUND)), _) => format!("peermon was not found on {host}; install it in ~/.local/bin"),
            _ => String::new(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::os::fs::{executable_tempdir, write_executable};

    #[test]
    fn demo_login_gets_separate_stderr() {
        let dir = executable_tempdir();
        let ssh = dir.path().join("ssh");
        write_executable(&ssh, "#!/bin/sh\n[ -p /proc/$$/fd/2 ] && ! [ /proc/$$/fd/2 -ef /proc/$PPID/fd/2 ]\n");
        let client = SshDrainClient {
            ssh: ssh.into(),
            saved_network: SavedNetwork::default(),
            port: None,
            is_private_daemon: true,
            port_to_suggest: None,
            should_relay_stderr: true,
        };

        assert!(client.run(&"node3".parse().unwrap(), None, None).unwrap().success());
    }
}
