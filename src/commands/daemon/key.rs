//! Creates the cluster key of a daemon that has none, and recognises such a key later.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use nix::unistd::gethostname;

use crate::cli::console::Console;
use crate::cli::daemon_commands;
use crate::cli::exit::{Exit, Failure};
use crate::cluster::session::format_key_file;
use crate::commands::keygen;
use crate::commands::setup::create_private_network_files;
use crate::config::DaemonSettings;
use crate::config::paths::DaemonScope;
use crate::config::values::Port;
use crate::daemon::{self, ConfigFileError};
use crate::os::fs::{atomic_file, text_file};
use crate::os::process::privileges;
use crate::os::{entropy, shell};

/// Creates the key, and says how other hosts get it. Call it only if [`daemon::should_create_key`] allows that.
pub(in crate::commands) fn create(settings: &DaemonSettings, console: &Console) -> Result<(), Failure> {
    let path = settings.key.path();
    let trusted = daemon::trusted_owners(settings.scope, privileges::current_uid());
    write_key(path, settings.scope).map_err(|error| {
        let message = format!("cannot create the cluster key {} ({error})", path.display());
        let hint = match settings.scope {
            DaemonScope::System => daemon::file_error_hint(&ConfigFileError::NoKey(path.into(), trusted)),
            // The user's other commands could not write there either.
            DaemonScope::User => "make that directory writable, or pass a key with --key-file".to_owned(),
        };
        Failure::new(Exit::Usage, message, hint)
    })?;
    if settings.scope == DaemonScope::User {
        create_private_network_files()?;
    }

    let address = format!("HOST:{}", settings.port);
    let client_port = (settings.client_port != Port::CLIENT).then_some(settings.client_port);
    let steps = daemon_commands::share_key(settings.scope, client_port, "one HOST", &address, "each other one");
    let exception = if settings.scope == DaemonScope::User { "unless they share this home, " } else { "" };
    console.info(format_args!(
        "created the cluster key {}; hosts meet only if they have the same key\n    {exception}{steps}\n    \
         or copy one key from peermon keygen to all hosts\n    \
         for an open network, as in PeerMon 1.1, stop the daemon and run: {}rm {} && {}",
        path.display(),
        if settings.scope == DaemonScope::System { shell::sudo_prefix() } else { "" },
        shell::quote_path(path),
        daemon::open_network_command(trusted),
    ));
    Ok(())
}

fn write_key(path: &Path, scope: DaemonScope) -> io::Result<()> {
    match (scope, path.parent()) {
        // The system daemon reads this directory as user peermon, whatever root's umask is.
        (DaemonScope::System, Some(dir)) if !dir.exists() => {
            fs::create_dir(dir)?;
            fs::set_permissions(dir, Permissions::from_mode(0o755))?;
        }
        _ => atomic_file::create_parent_dirs(path)?,
    }

    match atomic_file::create_secret_file(path, &generate(), keygen::key_file_reader(path)) {
        // Another daemon that shares the directory has just created it.
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        result => result,
    }
}

/// The text of a new key file that the user did not ask for.
pub(in crate::commands) fn generate() -> String {
    origin_comment() + &format_key_file(&entropy::random_bytes())
}

/// Whether the file came from [`generate`] on this host. On any other host it is a copy, which someone chose.
pub(in crate::commands) fn was_generated_here(path: &Path) -> bool {
    text_file::read(path).is_ok_and(|text| text.starts_with(&origin_comment()))
}

fn origin_comment() -> String {
    format!("# Generated automatically on {}.\n", gethostname().unwrap_or_default().to_string_lossy().escape_debug())
}
