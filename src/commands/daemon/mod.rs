//! `peermon daemon`: turns options into settings and startup errors into messages.

pub mod args;
mod detach;
pub mod manual;

use std::env;
use std::io;
use std::path::PathBuf;
use std::thread;

use nix::sys::signal::{Signal, raise};

use super::args::Command;
use crate::cli::exit::{Exit, Failure};
use crate::config::daemon::DaemonSettingsError;
use crate::config::file::{Client, FileSettings, Gossip, Host};
use crate::config::paths::Realm;
use crate::config::{DaemonSource, Environment};
use crate::daemon::{self, ENDS_WITH_STDIN, IdentityError, Start, StartError, files_hint, settings_hint};
use crate::os::process::privileges;
use crate::os::process::restarts::FailedStarts;
use crate::os::{journal, shell};
use args::DaemonArgs;

/// Runs until TERM or INT.
pub(super) fn run(args: &DaemonArgs) -> Result<Exit, Failure> {
    let source = DaemonSource {
        flags: flags(args),
        realm: if args.user { Realm::User } else { Realm::System },
        environment: Environment::of_process(),
    };
    let settings = source.read().map_err(settings_failure)?;
    if args.check {
        return daemon::check(&settings).map(|()| Exit::Done).map_err(start_failure);
    }
    if args.detach {
        return detach::run(&source, settings.client_port);
    }
    let start = Start {
        source,
        settings,
        proc_root: args.proc_root.clone(),
        detached: detach::is_detached(),
        journal: journal::is_stderr(env::var_os("JOURNAL_STREAM").as_deref()),
    };
    if env::var_os(ENDS_WITH_STDIN).is_some() {
        end_with_stdin();
    }
    daemon::run(start).map(|()| Exit::Done).map_err(start_failure)
}

/// The record of failed starts, if `command` runs a daemon under a service manager.
pub(super) fn failed_starts(command: &Command) -> Option<FailedStarts> {
    match command {
        Command::Daemon(args) if !args.check && !args.detach => FailedStarts::of_this_service(),
        _ => None,
    }
}

/// Raises SIGTERM when stdin closes.
pub(super) fn end_with_stdin() {
    thread::spawn(|| {
        let _ = io::copy(&mut io::stdin(), &mut io::sink());
        let _ = raise(Signal::SIGTERM);
    });
}

/// The options, as the settings layer with the highest priority.
fn flags(args: &DaemonArgs) -> FileSettings {
    let absolute = |path: &Option<PathBuf>| {
        // A detached daemon changes its directory before it reloads these paths.
        path.as_ref().map(|path| std::path::absolute(path).unwrap_or_else(|_| path.clone()))
    };
    FileSettings {
        gossip: Gossip {
            port: args.port,
            interval: args.interval,
            machines: absolute(&args.machines),
            valid_ips: absolute(&args.valid_ips),
            key_file: absolute(&args.key_file),
            network: args.network.clone(),
            max_datagram: args.max_datagram,
            require_key: None,
            authentic: None,
            discovery: args.no_discovery.then_some(false),
        },
        host: Host {
            collector: args.collector.then_some(true),
            name: args.name.clone(),
            advertise: args.advertise,
            interface: args.interface.clone(),
            labels: (!args.labels.is_empty()).then(|| args.labels.clone()),
            ..Host::default()
        },
        client: Client {
            port: args.client_port,
            tcp: args.no_tcp.then_some(false),
            legacy_port: args.legacy_clients,
            socket: None,
        },
        log: args.log,
        ..FileSettings::default()
    }
}

/// Adds a hint to a settings error.
pub(super) fn settings_failure(error: DaemonSettingsError) -> Failure {
    let hint = settings_hint(&error);
    Failure::new(Exit::Usage, error, hint)
}

fn start_failure(error: StartError) -> Failure {
    let (exit, hint) = match &error {
        StartError::NoUser => {
            let make = format!("adduser --system --group {}", privileges::USER);
            (Exit::Usage, format!("{make}; or peermon daemon -u for a private network"))
        }
        StartError::NotRoot => (Exit::Usage, "use peermon daemon -u to run a private network as yourself".to_owned()),
        StartError::Name { .. } => (Exit::Usage, "set a valid host name with --name NAME".to_owned()),
        StartError::Bind(bind) if bind.is_taken() => (
            Exit::Usage,
            "check whether a daemon has the port (peermon query --status), or choose another one with -p".to_owned(),
        ),
        StartError::Bind(_) => (Exit::Usage, "choose another port with -p".to_owned()),
        StartError::ClientPort { .. } => (
            Exit::Usage,
            "check whether a daemon has the port (peermon query --status), or choose another one with -l or --legacy-clients"
                .to_owned(),
        ),
        StartError::Claim(daemon_claim) => claim_hint(daemon_claim),
        StartError::Place(IdentityError::Card(_)) => {
            (Exit::Usage, "give fewer or shorter labels, or a shorter --name".to_owned())
        }
        StartError::Place(IdentityError::Advertise(_)) => {
            (Exit::Usage, "run ip address to list the interfaces and their addresses".to_owned())
        }
        StartError::Files(files) => (Exit::Usage, files_hint(files)),
        StartError::Drop(_) => {
            (Exit::Failed, "grant CAP_SETUID and CAP_SETGID (see capabilities(7)), or start the daemon as user peermon".to_owned())
        }
        StartError::System { .. } => (Exit::Failed, "check the resource limits with ulimit -a".to_owned()),
    };
    Failure::new(exit, error, hint)
}

fn claim_hint(error: &crate::os::fs::runtime::ClaimError) -> (Exit, String) {
    use crate::os::fs::runtime::ClaimError;
    match error {
        ClaimError::Taken(_) => {
            (Exit::Usage, "inspect it with peermon query --status, or start a second network with -l PORT".to_owned())
        }
        ClaimError::Folder { folder, .. } => {
            (Exit::Usage, format!("check its owner (ls -ld {}) and remove it if you can", shell::path(folder)))
        }
        ClaimError::Io { .. } => (Exit::Failed, "omit --no-tcp so that clients can use TCP instead".to_owned()),
    }
}
