//! Configures an installation's network: with a new key, a copied key, a key fetched by invitation, or no key.

use std::fs::{self, File};
use std::net::ToSocketAddrs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use super::args::NetworkArgs;
use super::{append_missing_lines, create_private_network_files};
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::commands::daemon::key;
use crate::commands::join::LocalDaemonConfig;
use crate::commands::keygen;
use crate::commands::settings::args::SettingsFileArgs;
use crate::commands::settings::{SettingsFile, failure_from_write_error};
use crate::config::paths::DaemonScope;
use crate::config::seeds::HostAddress;
use crate::config::values::Port;
use crate::config::{AllowedFileTypes, valid_ips};
use crate::daemon;
use crate::model::INTERFACES;
use crate::os::fs::{atomic_file, nfs, text_file};
use crate::os::shell;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum KeySource<'a> {
    /// Keep the existing key, or stay open.
    Unchanged,
    Open,
    NewKey,
    CopiedKey(&'a Path),
    /// Fetch the key from `peermon invite` on the first seed host.
    Invitation,
}

/// `is_keyless_allowed` means that a missing key is neither generated nor fetched unless an option asks for it.
fn key_source<'a>(args: &'a NetworkArgs, has_key: bool, is_keyless_allowed: bool) -> KeySource<'a> {
    match &args.key_file {
        _ if args.open => KeySource::Open,
        Some(file) => KeySource::CopiedKey(file),
        None if has_key => KeySource::Unchanged,
        None if args.new_key => KeySource::NewKey,
        None if is_keyless_allowed => KeySource::Unchanged,
        None if args.joins.is_empty() => KeySource::NewKey,
        None => KeySource::Invitation,
    }
}

/// Writes the key and seed hosts before the daemon starts.
pub(super) fn configure_network(args: &NetworkArgs, console: &Console) -> Result<Exit, Failure> {
    // `--image` prepares a system image for other machines, whose seed hosts need not resolve from here.
    if !args.image {
        args.joins.iter().try_for_each(|seed| check_seed_resolves(seed))?;
    }
    if args.user {
        create_private_network_files()?;
    }

    let has_network_options = args.open || args.new_key || args.key_file.is_some() || !args.joins.is_empty();
    let daemon_config =
        match LocalDaemonConfig::for_scope(if args.user { DaemonScope::User } else { DaemonScope::System }) {
            Ok(daemon_config) => daemon_config,
            // The installer's later settings check reports the error.
            Err(_) if args.upgrade && !has_network_options => return Ok(Exit::Success),
            Err(failure) => return Err(failure),
        };

    let mut files = NetworkFiles::open(args, &daemon_config)?;
    // `Ok` means that the key exists. `confirm_missing` only adds a retry, in case NFS has cached its absence.
    let has_key = nfs::confirm_missing(files.key_path, fs::symlink_metadata).is_ok();
    let is_undecided = args.upgrade && !has_key && daemon_config.settings().require_key.is_none();
    let stays_open = is_undecided && daemon_config.is_running_without_key();
    // A plain upgrade creates a key only where the daemon would, because its network may have one already.
    let is_keyless_allowed = stays_open
        || args.image
        || (args.upgrade && args.joins.is_empty())
        || daemon_config.settings().require_key == Some(false);

    let mut seeds = &args.joins[..];
    match key_source(args, has_key, is_keyless_allowed) {
        KeySource::Unchanged if stays_open => {
            files.require_key(false)?;
            console.info(format_args!(
                "the daemon is running without a key, so require_key = false was written to {}",
                files.settings.path.display()
            ));
        }
        KeySource::Unchanged if is_undecided && daemon::should_create_key(daemon_config.settings()) => {
            files.mark_restart_needed()?;
            key::create(daemon_config.settings(), console)?;
        }
        KeySource::Unchanged => {}
        KeySource::Open if has_key => {
            let message = format!("--open: this host already has a key, {}", files.key_path.display());
            let hint = format!("omit --open, or remove the key first: rm {}", shell::quote_path(files.key_path));
            return Err(Failure::new(Exit::Usage, message, hint));
        }
        KeySource::Open => files.allow_keyless_local_networks()?,
        KeySource::NewKey => files.write_key(&key::generate())?,
        KeySource::CopiedKey(file) => {
            files.write_key(&text_file::read(file).map_err(|error| read_failure(file, &error))?)?;
        }
        KeySource::Invitation => {
            let inviter = seeds[0].parse().map_err(|error| Failure::new(Exit::Usage, error, "use --join HOST"))?;
            daemon_config.join(&inviter, false, console)?;
            // `join` has saved the seed hosts that the inviter sent, so only the other `--join` hosts remain to add.
            seeds = &seeds[1..];
        }
    }

    if args.key_file.is_some() || args.new_key {
        files.require_key(true)?;
    }
    append_missing_lines(daemon_config.seeds_path(), seeds, || files.mark_restart_needed())?;
    files.grant_key_access()?;

    let is_open = files.settings.parse_and_validate()?.gossip.require_key == Some(false);
    if is_open && fs::symlink_metadata(files.key_path).is_err() && !args.image {
        console.info(format_args!("this network is open: {}", daemon_config.describe_keyless_access()));
    }
    Ok(Exit::Success)
}

/// Fails if `seed` is a name that does not resolve, so that a typo is not saved.
fn check_seed_resolves(seed: &str) -> Result<(), Failure> {
    let Ok(HostAddress::Name(name, port)) = HostAddress::parse(seed, Port::GOSSIP) else { return Ok(()) };
    (name.as_str(), port).to_socket_addrs().map(drop).map_err(|error| {
        let hint = "check the spelling, or give the host's IP address; a host that is not in DNS yet can be added to \
                    machines.txt later";
        Failure::new(Exit::Usage, format_args!("--join: cannot resolve {name} ({error})"), hint)
    })
}

fn read_failure(path: &Path, error: &std::io::Error) -> Failure {
    Failure::new(
        Exit::Failed,
        format_args!("cannot read {} ({error})", path.display()),
        "check the path given to --key-file",
    )
}

/// The files that determine network membership.
struct NetworkFiles<'a> {
    args: &'a NetworkArgs,
    settings: SettingsFile,
    key_path: &'a Path,
    valid_ips_path: &'a Path,
}

impl<'a> NetworkFiles<'a> {
    fn open(args: &'a NetworkArgs, daemon_config: &'a LocalDaemonConfig) -> Result<Self, Failure> {
        let settings = SettingsFile::open(&SettingsFileArgs { user: args.user, file: None })?;
        Ok(Self { args, settings, key_path: daemon_config.key_path(), valid_ips_path: daemon_config.valid_ips_path() })
    }

    /// Records that a restart is needed. On a first installation, the directory is missing and no daemon is running.
    fn mark_restart_needed(&self) -> Result<(), Failure> {
        match &self.args.mark {
            Some(marker) if marker.parent().is_some_and(Path::is_dir) => {
                fs::write(marker, "").map_err(|error| failure_from_write_error(marker, &error))
            }
            Some(_) | None => Ok(()),
        }
    }

    fn require_key(&mut self, is_required: bool) -> Result<(), Failure> {
        if self.settings.parse_and_validate()?.gossip.require_key == Some(is_required) {
            return Ok(());
        }
        self.mark_restart_needed()?;
        self.settings.set(&"gossip.require_key".parse().expect("the setting exists"), &[is_required.to_string()])
    }

    /// Saves the choice to run without a key, and restricts an empty allowlist to the local networks.
    fn allow_keyless_local_networks(&mut self) -> Result<(), Failure> {
        self.require_key(false)?;
        let is_allowlist_empty =
            valid_ips::read(self.valid_ips_path, AllowedFileTypes::Any).is_ok_and(|(list, _)| list.is_empty());
        let interfaces_allowlist_line = is_allowlist_empty.then(|| INTERFACES.to_owned());
        append_missing_lines(self.valid_ips_path, interfaces_allowlist_line.as_slice(), || self.mark_restart_needed())
    }

    fn write_key(&self, text: &str) -> Result<(), Failure> {
        if fs::read_to_string(self.key_path).is_ok_and(|existing| existing == text) {
            return Ok(());
        }
        self.mark_restart_needed()?;
        let reader = if self.args.image { None } else { keygen::key_file_reader(self.key_path) };
        atomic_file::replace_secret_file(self.key_path, text, reader)
            .map_err(|error| failure_from_write_error(self.key_path, &error))
    }

    /// Gives the daemon access to a key that root created before its account existed.
    fn grant_key_access(&self) -> Result<(), Failure> {
        let is_root_only_file =
            |metadata: &fs::Metadata| metadata.is_file() && metadata.uid() == 0 && metadata.mode() & 0o7777 == 0o600;
        if self.args.image
            || self.args.user
            || !fs::symlink_metadata(self.key_path).is_ok_and(|metadata| is_root_only_file(&metadata))
        {
            return Ok(());
        }

        let Some(reader) = keygen::key_file_reader(self.key_path) else { return Ok(()) };
        File::open(self.key_path)
            .and_then(|file| reader.grant_access(&file))
            .map_err(|error| failure_from_write_error(self.key_path, &error))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_source_depends_on_options_and_existing_key() {
        let defaults = || NetworkArgs::default();
        let with_seed = || NetworkArgs { joins: vec!["node1".to_owned()], ..defaults() };
        let with_key_file = || NetworkArgs { key_file: Some("k".into()), ..with_seed() };
        for (args, has_key, is_keyless_allowed, expected) in [
            (defaults(), false, false, KeySource::NewKey),
            (with_seed(), false, false, KeySource::Invitation),
            (with_key_file(), false, false, KeySource::CopiedKey(Path::new("k"))),
            (NetworkArgs { open: true, ..with_seed() }, false, false, KeySource::Open),
            // An existing key, or an existing open network, is kept.
            (defaults(), true, false, KeySource::Unchanged),
            (with_seed(), true, false, KeySource::Unchanged),
            (defaults(), false, true, KeySource::Unchanged),
            (with_seed(), false, true, KeySource::Unchanged),
            (NetworkArgs { new_key: true, ..defaults() }, true, false, KeySource::Unchanged),
            (NetworkArgs { new_key: true, ..defaults() }, false, true, KeySource::NewKey),
            (with_key_file(), true, true, KeySource::CopiedKey(Path::new("k"))),
        ] {
            assert_eq!(
                key_source(&args, has_key, is_keyless_allowed),
                expected,
                "{args:?}, key {has_key}, open {is_keyless_allowed}"
            );
        }
    }
}
