//! `peermon query --health`: tells a watchdog whether to restart the daemon.
//!
//! No settings file is read. An error in one must not cause a restart, because the daemon would then fail to start.

use crate::cli::args::ClientArgs;
use crate::cli::exit::{Exit, Failure};
use crate::cli::render::units;
use crate::cli::settings::client_failure;
use crate::client::{Client, ClientError, DaemonSelector};
use crate::config::client::DaemonPortOrSocket;
use crate::config::{Environment, FileSettings};

/// Exits with 3 if the daemon does not answer or its gossip has stalled. No other code calls for a restart.
pub(crate) fn run(args: &ClientArgs) -> Result<Exit, Failure> {
    let environment = Environment::of_process();
    let flags = DaemonPortOrSocket { port: args.port, socket: args.socket.clone() };
    let daemon = DaemonSelector::resolve(flags, &environment, &FileSettings::default().client).map_err(|error| {
        let hint = format!("correct or unset {}", error.variable);
        Failure::new(Exit::Usage, error, hint)
    })?;

    match Client::connect(&daemon, &environment).and_then(|mut client| client.status()) {
        Ok(status) if status.is_gossip_stalled() => {
            let age = units::format_age(status.core_moved_hundredths);
            let message = format!("the daemon answers, but its gossip has been stalled for {age}");
            Err(Failure::new(Exit::NoDaemon, message, "restart the daemon; its peers consider this host down"))
        }
        // A daemon of another version, or a busy one, is still working.
        Ok(_) | Err(ClientError::Protocol { .. } | ClientError::OtherReply(_) | ClientError::Refused(_)) => {
            Ok(Exit::Success)
        }
        Err(error) => Err(client_failure(&error, &daemon)),
    }
}
