//! `peermon keygen`: generates and checks cluster keys.

pub mod args;

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cluster::session::{KeyError, Keyring, format_key_file};
use crate::config::paths::DaemonScope;
use crate::config::{DaemonConfigSources, DefaultOrExplicitPath, Environment, FileSettings};
use crate::daemon::{self, ConfigFileError, file_error_hint};
use crate::os::entropy;
use crate::os::fs::atomic_file;
use crate::os::fs::atomic_file::SecretReader;
use crate::os::fs::key_access::TrustedOwners;
use crate::os::fs::secret::SecretError;
use crate::os::process::privileges;
use args::KeygenArgs;

/// Writes a new key, or checks existing files.
pub fn run(args: &KeygenArgs, console: &Console) -> Result<Exit, Failure> {
    if !args.check.is_empty() {
        return check_key_files(&args.check);
    }

    let text = format_key_file(&entropy::random_bytes());
    if args.file == Path::new("-") {
        console.print(&text)?;
    } else {
        if Environment::of_process().is_in_own_folder(&args.file) {
            atomic_file::create_parent_dirs(&args.file)
                .map_err(|error| failure_from_write_error(&args.file, &error))?;
        }
        atomic_file::create_secret_file(&args.file, &text, key_file_reader(&args.file))
            .map_err(|error| failure_from_write_error(&args.file, &error))?;
    }
    Ok(Exit::Success)
}

/// Checks that a daemon would accept each file and that each shares a key with the first.
fn check_key_files(paths: &[PathBuf]) -> Result<Exit, Failure> {
    let mut first_keyring: Option<Keyring> = None;
    for path in paths {
        let keyring = daemon::load_keyring(&DefaultOrExplicitPath::Explicit(path.clone()), key_owners(path))
            .map_err(|error| unusable_key_failure(path, &error))?;
        let Some(keyring) = keyring else { continue };
        if first_keyring.as_ref().is_some_and(|first_keyring| !first_keyring.shares_key_with(&keyring)) {
            let message = format!("{} has no key in common with {}", path.display(), paths[0].display());
            let hint = "use a key that the other hosts have; see man peermon-keygen for key rotation";
            return Err(Failure::new(Exit::Failed, message, hint));
        }
        first_keyring = first_keyring.or(Some(keyring));
    }
    Ok(Exit::Success)
}

/// The owners to accept for the key at `path`: the system daemon's for a system key, and otherwise the current user.
fn key_owners(path: &Path) -> TrustedOwners {
    let uid = privileges::current_uid();
    // An ordinary user's own file counts as private even at a system path. The user may be preparing a system image.
    let is_users_file = uid != 0 && privileges::is_owned_by_current_user(path);
    if !is_users_file && is_system_key_path(path) {
        return TrustedOwners::system();
    }

    // A copy of the system's key may have kept its group.
    TrustedOwners { gid: privileges::daemon_gid(), ..TrustedOwners::private(uid) }
}

/// Explains an unusable key file. Never suggests chmod for a file that holds no key, such as /etc/passwd.
fn unusable_key_failure(path: &Path, error: &ConfigFileError) -> Failure {
    // The detail is `Some` if the file holds no valid key. An access error has `fix: None` in that case.
    let invalid_key_detail = match error {
        ConfigFileError::Key { error: KeyError::SameId { .. }, .. } => None,
        ConfigFileError::Key { error, .. } => Some(format!(" ({error})")),
        ConfigFileError::KeyFileAccess(
            SecretError::TooPermissive { fix: None, .. } | SecretError::WrongOwner { fix: None, .. },
        ) => Some(String::new()),
        _ => None,
    };
    let Some(detail) = invalid_key_detail else { return Failure::new(Exit::Failed, error, file_error_hint(error)) };
    let hint = "a key file has one to four lines of 64 hex digits; create one with peermon keygen FILE";
    Failure::new(Exit::Failed, format_args!("{} is not a key file{detail}", path.display()), hint)
}

/// How the system daemon gets access to a key that root creates. With group access, it cannot replace the key. An account
/// that was made for PeerMon 1.1 has no group, and must own the file.
pub(super) fn key_file_reader(path: &Path) -> Option<SecretReader> {
    if privileges::current_uid() != 0 || !is_system_key_path(path) {
        return None;
    }
    match privileges::daemon_gid() {
        Some(gid) => Some(SecretReader::Group(gid)),
        None => privileges::daemon_account().map(|account| SecretReader::User(account.uid)),
    }
}

/// Whether `path` is in the system configuration directory or is the system daemon's configured key file.
fn is_system_key_path(path: &Path) -> bool {
    let environment = Environment::of_process();
    let config_dir = environment.system_config_folder();
    let parent = path.parent().filter(|parent| !parent.is_empty()).unwrap_or(Path::new("."));
    if parent == config_dir
        || fs::canonicalize(parent)
            .is_ok_and(|parent| fs::canonicalize(&config_dir).is_ok_and(|resolved| resolved == parent))
    {
        return true;
    }

    let settings =
        DaemonConfigSources { flags: FileSettings::default(), scope: DaemonScope::System, environment }.read();
    let configured_path = settings.ok().map(|settings| settings.key.path().to_owned());
    configured_path.is_some_and(|configured_path| std::path::absolute(path).is_ok_and(|path| path == configured_path))
}

fn failure_from_write_error(path: &Path, error: &io::Error) -> Failure {
    let is_dir = path.is_dir();
    let path = path.display();
    if is_dir {
        let hint = format!("specify a file, such as {path}/gossip.key");
        return Failure::new(Exit::Failed, format_args!("cannot write {path} (it is a directory)"), hint);
    }
    if error.kind() == io::ErrorKind::AlreadyExists {
        // Appending is the first step of key rotation.
        let hint = format!("choose another file, or append a key with peermon keygen >> {path}");
        return Failure::new(Exit::Failed, format_args!("{path} already exists and was not changed"), hint);
    }

    let hint = match error.kind() {
        io::ErrorKind::NotFound => "create the directory first (mkdir -p)",
        io::ErrorKind::PermissionDenied => "run as root, or choose a directory that you can write to",
        _ => "choose another path, or - for stdout",
    };
    Failure::new(Exit::Failed, format_args!("cannot write {path} ({error})"), hint)
}
