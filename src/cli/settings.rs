//! What the environment and the settings files say to a client, and the daemon that they lead to.

use super::args::ClientArgs;
use super::console::Console;
use super::exit::{Exit, Failure};
use crate::client::{Client, ClientError, Daemon, NOT_REMEMBERED, Port};
use crate::config::client::{ClientLayer, read_files};
use crate::config::{Environment, FileSettings};
use crate::os::privileges;
use crate::os::services::ServiceManager;

/// The environment and the settings files, read once.
#[derive(Clone, Debug)]
pub struct LoadedSettings {
    /// What the process was given.
    pub environment: Environment,
    /// What the files say.
    pub files: FileSettings,
}

impl LoadedSettings {
    /// Reads them. Unknown keys are warned of: they may be a newer version's.
    pub fn read(console: &Console) -> Result<Self, Failure> {
        let environment = Environment::of_process();
        let (files, findings) = read_files(&environment).map_err(|error| {
            Failure::new(Exit::Usage, error, "fix that line or take it away: man peermon-daemon lists the keys")
        })?;
        for finding in findings {
            console.warn(finding);
        }
        Ok(Self { environment, files })
    }

    /// Which daemon to ask.
    pub fn daemon(&self, args: &ClientArgs) -> Result<Daemon, Failure> {
        let flags = ClientLayer { port: args.port, socket: args.socket.clone() };
        Daemon::settle(flags, &self.environment, &self.files.client).map_err(|error| {
            let variable = error.variable;
            Failure::new(Exit::Usage, error, format_args!("unset {variable}, or give it such a value"))
        })
    }

    /// Connects to `daemon` and asks it one thing. The warnings name those who only pretended to be it.
    pub fn ask<T>(
        &self,
        daemon: &Daemon,
        question: impl FnOnce(&mut Client) -> Result<T, ClientError>,
    ) -> Result<(Client, T, Vec<String>), Failure> {
        let failed = |error: ClientError| client_failure(&error, daemon);
        let mut client = Client::connect(daemon, &self.environment).map_err(failed)?;
        let answer = question(&mut client).map_err(failed)?;
        let strangers =
            client.passed_over().iter().map(|attempt| format!("passed over {attempt}: not root, peermon or you"));
        let strangers = strangers.collect();
        Ok((client, answer, strangers))
    }
}

/// Why the daemon was not asked or did not answer, and what to do about it.
#[must_use]
pub fn client_failure(error: &ClientError, daemon: &Daemon) -> Failure {
    let (exit, hint) = match error {
        ClientError::Settings(_) => {
            (Exit::Usage, "give the address instead of the name, or fix the settings".to_owned())
        }
        ClientError::NoDaemon(_) => (Exit::NoDaemon, how_to_get_one(daemon)),
        ClientError::Untrusted(_) => (
            Exit::Refused,
            format!(
                "only root, user {} and you are believed; ask who that is, or --socket asks it all the same",
                privileges::USER
            ),
        ),
        ClientError::Timeout(_) => {
            let ask = ServiceManager::of("peermon").map(|manager| manager.command("status", "peermon"));
            let ask = ask.unwrap_or_else(|| "ps -C peermon -o pid,stat,etime,user".to_owned());
            (Exit::NoDaemon, format!("is it stopped, or the host out of memory? {ask} says more"))
        }
        ClientError::Io { .. } => (Exit::NoDaemon, "it may just be restarting: try again".to_owned()),
        ClientError::Protocol { .. } | ClientError::OtherReply(_) => (
            Exit::NoDaemon,
            "is it another program, or a peermon of another version? after an upgrade, restart the daemon".to_owned(),
        ),
        ClientError::Refused(why) if why.starts_with(NOT_REMEMBERED) => {
            let hint = "where its disk is full make room, then say it again: a restart forgets it until then";
            return Failure::new(Exit::Failed, why, hint);
        }
        ClientError::Refused(_) => {
            (Exit::Refused, "the daemon says why; where it is older than this program, restart it".to_owned())
        }
    };
    Failure::new(exit, error, hint)
}

/// Whether this user's own systemd has the daemon: `install.sh --user` puts the unit into the data folder.
pub(crate) fn has_user_unit() -> bool {
    let Environment { config_folder, data_folder, .. } = Environment::of_process();
    [config_folder, data_folder]
        .into_iter()
        .flatten()
        .any(|folder| folder.join("systemd/user/peermon.service").exists())
}

fn how_to_get_one(daemon: &Daemon) -> String {
    match daemon {
        Daemon::OfPort(Port::CLIENT) => {
            let own = "peermon daemon --user for a network of your own";
            match ServiceManager::of("peermon") {
                Some(ServiceManager::Systemd) if has_user_unit() => {
                    "systemctl --user start peermon; or, for the whole host, systemctl start peermon".to_owned()
                }
                Some(manager) => format!("{}, or {own}", manager.command("start", "peermon")),
                None => format!("peermon daemon --detach as root, or {own}"),
            }
        }
        Daemon::OfPort(port) => {
            format!("does it run? peermon daemon --user --detach starts your own; is {port} what it has as -l?")
        }
        Daemon::At(_) => "does a daemon run there? without --socket, clients look in the usual places".to_owned(),
    }
}
