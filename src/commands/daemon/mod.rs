//! `peermon daemon`: turns options into settings and startup errors into messages.
//!
//! The daemon itself is `crate::daemon`. With `--detach`, `run` is entered twice: in the user's process, which waits,
//! and in the background process that `detach` starts. Without a system installation, the daemon is *private*: it runs
//! as the user.

pub mod args;
mod conflict;
mod detach;
pub(super) mod key;
mod local_seed;
mod stop;

use std::env;
use std::io;
use std::path::PathBuf;

use nix::sys::signal::{Signal, raise};

use super::args::Command;
use super::join::LocalDaemonConfig;
use crate::cli::console::Console;
use crate::cli::daemon_commands;
use crate::cli::exit::{Exit, Failure};
use crate::config::daemon::DaemonSettingsError;
use crate::config::file::{Client, FileSettings, Gossip, Host};
use crate::config::paths::DaemonScope;
use crate::config::{DaemonConfigSources, Environment, system_install};
use crate::daemon::{
    self, EXIT_ON_STDIN_EOF_VAR, IdentityError, StartError, StartOptions, file_error_hint, settings_error_hint,
};
use crate::os::fs::runtime::SocketSetupError;
use crate::os::process::privileges;
use crate::os::process::restarts::FailedStartCounter;
use crate::os::{journal, shell, threads};
use args::DaemonArgs;

/// Runs until TERM or INT.
pub(super) fn run(args: &DaemonArgs, console: &Console) -> Result<Exit, Failure> {
    let environment = Environment::of_process();
    let source = DaemonConfigSources {
        flags: settings_from_args(args),
        scope: if args.user { DaemonScope::User } else { system_install::default_scope(&environment) },
        environment: environment.clone(),
    };
    let settings = source.read().map_err(settings_failure)?;
    let is_private_by_default = source.scope == DaemonScope::User && !args.user;

    if args.check {
        if is_private_by_default {
            console.info("there is no system installation; checking your private daemon's files (--user)");
        }
        return daemon::check_config(&settings).map(|()| Exit::Success).map_err(start_failure);
    }
    if args.stop {
        if source.scope == DaemonScope::System {
            let command = daemon_commands::service(DaemonScope::System, "stop");
            let command = command.as_deref().unwrap_or("kill the process that 'peermon status' shows");
            let hint = format!("add --user for your private daemon; for the system's: {command}");
            return Err(Failure::new(Exit::Usage, "--stop does not stop the system daemon", hint));
        }
        // The client port selects the daemon to stop. With `-p` but no `-l`, that daemon must also have the given
        // gossip port, so that a user who meant a second daemon does not stop the default one.
        let gossip_port = if args.client_port.is_none() { args.port } else { None };
        return stop::run(&source.environment, settings.client_port, gossip_port, console);
    }

    // `args.detach` is set in the user's process, and `detached` in the background process that it starts.
    let detached = !args.detach && detach::is_background_process();
    if detached {
        detach::detach_from_caller();
    }
    if !detached {
        let should_create_key = daemon::should_create_key(&settings);
        // Check for a running daemon before creating a key, which that daemon would adopt at its next reload.
        if (is_private_by_default || should_create_key)
            && let Some(failure) = conflict::find(&settings, &environment)
        {
            return Err(failure);
        }
        if is_private_by_default {
            console.info("there is no system installation; starting a private daemon (--user)");
        }
        if should_create_key {
            key::create(&settings, console)?;
        }
    }
    if args.detach {
        detach::run(&source, settings.client_port)?;
        local_seed::wait_until_joined(&settings, &environment, console);
        return Ok(Exit::Success);
    }

    let start_options = StartOptions {
        source,
        settings: settings.clone(),
        proc_root: args.proc_root.clone(),
        shared_accounts: args.share.clone(),
        detached,
        local_seed: local_seed::status(&settings, &environment),
        logs_to_journal: journal::is_stderr_journal_stream(env::var_os("JOURNAL_STREAM").as_deref()),
    };
    if env::var_os(EXIT_ON_STDIN_EOF_VAR).is_some() {
        exit_on_stdin_close();
    }
    let Err(error) = daemon::run(start_options) else { return Ok(Exit::Success) };

    if may_be_conflict(&error)
        && let Some(failure) = conflict::find(&settings, &environment)
    {
        return Err(failure);
    }
    Err(start_failure(error))
}

/// The hint for `peermon restart`, which is not a command.
pub(super) fn restart_hint() -> String {
    let mut configs = [DaemonScope::User, DaemonScope::System].into_iter().flat_map(LocalDaemonConfig::for_scope);
    match configs.find_map(|config| config.restart_command()) {
        Some(command) => format!("use 'peermon rerun' for a job; to restart the daemon: {command}"),
        None => "use 'peermon rerun' for a job; 'peermon doctor' shows how to start the daemon".to_owned(),
    }
}

/// Whether `error` is what a user gets who starts a daemon although one is running.
fn may_be_conflict(error: &StartError) -> bool {
    match error {
        StartError::Bind(bind) => bind.is_in_use(),
        StartError::ClientPort { error, .. } => error.kind() == io::ErrorKind::AddrInUse,
        _ => matches!(error, StartError::NotRoot | StartError::ClientSocket(SocketSetupError::InUse(_))),
    }
}

/// The record of failed starts, if `command` runs a daemon under a service manager.
pub(super) fn failed_start_counter(command: &Command) -> Option<FailedStartCounter> {
    match command {
        Command::Daemon(args) if !args.check && !args.detach && !args.stop => FailedStartCounter::from_env(),
        _ => None,
    }
}

/// Raises SIGTERM when stdin closes.
pub(super) fn exit_on_stdin_close() {
    threads::spawn(|| {
        let _ = io::copy(&mut io::stdin(), &mut io::sink());
        let _ = raise(Signal::SIGTERM);
    });
}

/// The options, as the settings layer with the highest priority.
fn settings_from_args(args: &DaemonArgs) -> FileSettings {
    let to_absolute_path = |path: &Option<PathBuf>| {
        // A detached daemon changes its directory before it reloads these paths.
        path.as_ref().map(|path| std::path::absolute(path).unwrap_or_else(|_| path.clone()))
    };
    FileSettings {
        gossip: Gossip {
            port: args.port,
            interval: args.interval,
            machines: to_absolute_path(&args.machines),
            valid_ips: to_absolute_path(&args.valid_ips),
            key_file: to_absolute_path(&args.key_file),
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
    let hint = settings_error_hint(&error);
    Failure::new(Exit::Usage, error, hint)
}

fn start_failure(error: StartError) -> Failure {
    let (exit, hint) = match &error {
        StartError::DaemonUserMissing => {
            let adduser_command =
                format!("{}adduser --system --group {}", shell::sudo_prefix(), privileges::DAEMON_USER);
            (Exit::Usage, format!("{adduser_command}; or, for a private network: {}", daemon_commands::START_PRIVATE))
        }
        StartError::NotRoot => {
            (Exit::Usage, format!("use sudo; or, for a private network: {}", daemon_commands::START_PRIVATE))
        }
        StartError::HostName { .. } => (Exit::Usage, "set a valid host name with --name NAME".to_owned()),
        StartError::Bind(bind) if bind.is_in_use() => (
            Exit::Usage,
            "check whether a daemon has the port (peermon status), or choose another one with -p".to_owned(),
        ),
        StartError::Bind(_) => (Exit::Usage, "choose another port with -p".to_owned()),
        StartError::ClientPort { .. } => (
            Exit::Usage,
            "check whether a daemon has the port (peermon status), or choose another one with -l or --legacy-clients"
                .to_owned(),
        ),
        StartError::ClientSocket(socket_error) => classify_socket_setup_error(socket_error),
        StartError::OwnerHasNoUserName(_) => {
            (Exit::Failed, "check the account with 'id'; a musl build cannot look up users in LDAP or NIS".to_owned())
        }
        StartError::SharedSocket { path, .. } => (
            Exit::Failed,
            format!("find the process that holds this name: ss -xlpe | grep {}", shell::quote_path(path)),
        ),
        StartError::Identity(IdentityError::Metadata(_)) => {
            (Exit::Usage, "give fewer or shorter labels, or a shorter --name".to_owned())
        }
        StartError::Identity(IdentityError::Advertise(_)) => {
            (Exit::Usage, "run ip address to list the interfaces and their addresses".to_owned())
        }
        StartError::Files(files) => (Exit::Usage, file_error_hint(files)),
        StartError::DropPrivileges(_) => (
            Exit::Failed,
            "grant CAP_SETUID and CAP_SETGID (see capabilities(7)), or start the daemon as user peermon".to_owned(),
        ),
        StartError::FileLimit(_) => {
            (Exit::Failed, "raise the hard limit with ulimit -n 4096, or with LimitNOFILE in a unit".to_owned())
        }
        StartError::System { .. } => (Exit::Failed, "check the resource limits with ulimit -a".to_owned()),
    };
    Failure::new(exit, error, hint)
}

fn classify_socket_setup_error(error: &SocketSetupError) -> (Exit, String) {
    match error {
        SocketSetupError::InUse(_) => {
            (Exit::Usage, "inspect it with peermon status, or start a second network with -l PORT".to_owned())
        }
        SocketSetupError::InsecureDir { dir: folder, .. } => {
            (Exit::Usage, format!("check its owner (ls -ld {}) and remove it if you can", shell::quote_path(folder)))
        }
        SocketSetupError::Io { .. } => (Exit::Failed, "omit --no-tcp so that clients can use TCP instead".to_owned()),
    }
}
