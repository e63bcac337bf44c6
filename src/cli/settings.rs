//! Loads a client's settings, connects to its daemon, and turns connection errors into messages.

use super::args::ClientArgs;
use super::console::Console;
use super::demo;
use super::exit::{Exit, Failure};
use crate::client::{Client, ClientError, Daemon, NOT_REMEMBERED, Port};
use crate::config::client::{ClientLayer, read_files};
use crate::config::paths::{DaemonPaths, Realm};
use crate::config::{Environment, FileSettings, deployment};
use crate::os::process::privileges;
use crate::os::services::ServiceManager;
use crate::os::shell;

/// The environment and the settings files, read once.
#[derive(Clone, Debug)]
pub struct LoadedSettings {
    /// The relevant environment variables.
    pub environment: Environment,
    /// The merged settings files.
    pub files: FileSettings,
}

impl LoadedSettings {
    /// Loads the settings. Unknown keys are only warnings, because they may belong to a newer version.
    pub fn read(console: &Console) -> Result<Self, Failure> {
        let environment = Environment::of_process();
        let (files, findings) = read_files(&environment).map_err(|error| {
            Failure::new(Exit::Usage, error, "correct the file; 'man peermon-daemon' lists the settings")
        })?;
        for finding in findings {
            console.warn(finding);
        }
        Ok(Self { environment, files })
    }

    /// Selects the daemon to query.
    pub fn daemon(&self, args: &ClientArgs) -> Result<Daemon, Failure> {
        let flags = ClientLayer { port: args.port, socket: args.socket.clone() };
        Daemon::settle(flags, &self.environment, &self.files.client).map_err(|error| {
            let variable = error.variable;
            Failure::new(Exit::Usage, error, format_args!("correct or unset {variable}"))
        })
    }

    /// Connects to `daemon` and makes one request. The warnings name untrusted listeners that were skipped.
    pub fn ask<T>(
        &self,
        daemon: &Daemon,
        question: impl FnOnce(&mut Client) -> Result<T, ClientError>,
    ) -> Result<(Client, T, Vec<String>), Failure> {
        let failed = |error: ClientError| client_failure(&error, daemon);
        let mut client = Client::connect(daemon, &self.environment).map_err(failed)?;
        let answer = question(&mut client).map_err(failed)?;
        let strangers =
            client.passed_over().iter().map(|attempt| format!("ignored {attempt}: not run by root, peermon or you"));
        let strangers = strangers.collect();
        Ok((client, answer, strangers))
    }
}

/// Adds an exit code and a hint to a client error.
#[must_use]
pub fn client_failure(error: &ClientError, daemon: &Daemon) -> Failure {
    let (exit, hint) = match error {
        ClientError::Settings(_) => {
            (Exit::Usage, "use an IP address instead of the name, or correct the settings".to_owned())
        }
        ClientError::NoDaemon(_) => (Exit::NoDaemon, no_daemon_hint(daemon)),
        ClientError::Untrusted(_) => (
            Exit::Refused,
            format!(
                "only daemons run by root, {} or you are trusted; use --socket to connect anyway",
                privileges::USER
            ),
        ),
        ClientError::Timeout(_) => {
            let ask = ServiceManager::of("peermon").map(|manager| manager.command("status", "peermon"));
            let ask = ask.unwrap_or_else(|| "ps -C peermon -o pid,stat,etime,user".to_owned());
            (Exit::NoDaemon, format!("the daemon may be suspended or the host out of memory; check with '{ask}'"))
        }
        ClientError::Io { .. } => (Exit::NoDaemon, "the daemon may be restarting; try again".to_owned()),
        ClientError::Protocol { .. } | ClientError::OtherReply(_) => (
            Exit::NoDaemon,
            "restart the daemon if peermon was upgraded; otherwise check whether another program uses the port"
                .to_owned(),
        ),
        ClientError::Refused(why) if why.starts_with(NOT_REMEMBERED) => {
            let hint =
                "free some disk space and repeat the command, or the change will be lost when the daemon restarts";
            let what = why.replacen(NOT_REMEMBERED, "the change took effect but could not be saved", 1);
            return Failure::new(Exit::Failed, what, hint);
        }
        ClientError::Refused(why) if why.contains("root") => (Exit::Refused, "run the command with sudo".to_owned()),
        ClientError::Refused(_) => (Exit::Refused, "if peermon was upgraded, restart the daemon".to_owned()),
    };
    Failure::new(exit, error, hint)
}

/// Whether the user has a systemd unit for the daemon, as `install.sh --user` creates.
pub(crate) fn has_user_unit() -> bool {
    let Environment { config_folder, data_folder, .. } = Environment::of_process();
    [config_folder, data_folder]
        .into_iter()
        .flatten()
        .any(|folder| folder.join("systemd/user/peermon.service").exists())
}

fn no_daemon_hint(daemon: &Daemon) -> String {
    let environment = Environment::of_process();
    match (daemon, deployment::client_port(&environment)) {
        (Daemon::OfPort(port), Some(deployed)) if *port == deployed => {
            "run this on a host of your private network; if this is one, 'peermon net up' restarts its daemon"
                .to_owned()
        }
        (Daemon::OfPort(port), Some(deployed)) if demo::running().is_none() => {
            let select = deployment::selection_hint(deployed);
            let has_own = DaemonPaths::of(Realm::User, &environment).is_some_and(|paths| paths.machines.exists());
            if *port == Port::CLIENT && (has_own || has_user_unit() || environment.system_config_folder().exists()) {
                format!("'peermon doctor' shows how to start the installed daemon; {select}")
            } else {
                select
            }
        }
        _ => how_to_start(daemon),
    }
}

fn how_to_start(daemon: &Daemon) -> String {
    match daemon {
        Daemon::OfPort(Port::CLIENT) => {
            if let Some(socket) = demo::running() {
                return format!("to use the running demo: export PEERMON_SOCKET={}", shell::path(&socket));
            }
            let own = "'peermon daemon --user --detach' for a daemon of your own";
            match ServiceManager::of("peermon") {
                Some(ServiceManager::Systemd) if has_user_unit() => {
                    "run 'systemctl --user start peermon', or 'systemctl start peermon' for the system daemon"
                        .to_owned()
                }
                Some(manager) => format!("run '{}', or {own}", manager.command("start", "peermon")),
                None => format!("run 'peermon daemon --detach' as root, or {own}"),
            }
        }
        Daemon::OfPort(port) => {
            format!("check that the daemon is running and that {port} is its client port (daemon -l)")
        }
        Daemon::At(_) => {
            "check that the daemon is running, or remove --socket or PEERMON_SOCKET to use the default daemon"
                .to_owned()
        }
    }
}
