//! `peermon query --health`: whether whoever watches the daemon should start it again. The answer rests on the daemon alone: no
//! settings file is read, since a slip in one says nothing about a daemon that serves, and a daemon that is ended for it
//! could not start again.

use crate::cli::args::ClientArgs;
use crate::cli::exit::{Exit, Failure};
use crate::cli::settings::client_failure;
use crate::client::{Client, ClientError, Daemon};
use crate::config::client::ClientLayer;
use crate::config::{Environment, FileSettings};
use crate::render::units;

/// Exit code 3 where nobody answers, or where the gossip of who answers stands still; any other code is no reason to end it.
pub(crate) fn run(args: &ClientArgs) -> Result<Exit, Failure> {
    let environment = Environment::of_process();
    let flags = ClientLayer { port: args.port, socket: args.socket.clone() };
    let daemon = Daemon::settle(flags, &environment, &FileSettings::default().client).map_err(|error| {
        let hint = format!("unset {}, or give it such a value", error.variable);
        Failure::new(Exit::Usage, error, hint)
    })?;
    match Client::connect(&daemon, &environment).and_then(|mut client| client.status()) {
        Ok(status) if status.core_has_stopped() => {
            let age = units::age(status.core_moved_hundredths);
            let what = format!("the daemon answers, but its gossip has not moved for {age}");
            Err(Failure::new(Exit::NoDaemon, what, "restart it: others believe this host dead"))
        }
        // A daemon of another version, or one that has no time for this client: it serves.
        Ok(_) | Err(ClientError::Protocol { .. } | ClientError::OtherReply(_) | ClientError::Refused(_)) => {
            Ok(Exit::Done)
        }
        Err(error) => Err(client_failure(&error, &daemon)),
    }
}
