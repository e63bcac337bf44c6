//! Configures an installation's network: with a new key, a copied key, a key fetched by invitation, or no key.

use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::path::Path;

use super::args::NetworkArgs;
use super::{add_lines, lay_out_private_files};
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cluster::session::new_key_file;
use crate::commands::join::JoinTarget;
use crate::commands::keygen;
use crate::commands::settings::args::WhichFileArgs;
use crate::commands::settings::{SettingsFile, cannot_write};
use crate::config::paths::Realm;
use crate::config::{TextSource, valid_ips};
use crate::model::INTERFACES;
use crate::os::fs::{atomic_file, text_file};
use crate::os::{entropy, shell};

/// The source of the cluster key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum KeySource<'a> {
    /// Keep the existing key, or stay open.
    AsItIs,
    Open,
    NewKey,
    CopiedKey(&'a Path),
    /// Fetch the key from `peermon invite` on the first seed host.
    Code,
}

/// `is_open` means that an earlier installation or the settings already allow running without a key.
fn key_source<'a>(args: &'a NetworkArgs, has_key: bool, is_open: bool) -> KeySource<'a> {
    match &args.key_file {
        _ if args.open => KeySource::Open,
        Some(file) => KeySource::CopiedKey(file),
        None if has_key => KeySource::AsItIs,
        None if args.new_key => KeySource::NewKey,
        None if is_open => KeySource::AsItIs,
        None if args.joins.is_empty() => KeySource::NewKey,
        None => KeySource::Code,
    }
}

/// Writes the key and seed hosts before the daemon starts.
pub(super) fn settle(args: &NetworkArgs, console: &Console) -> Result<Exit, Failure> {
    if args.user {
        lay_out_private_files()?;
    }
    let is_asked = args.open || args.new_key || args.key_file.is_some() || !args.joins.is_empty();
    let place = match JoinTarget::of(if args.user { Realm::User } else { Realm::System }) {
        Ok(place) => place,
        // The installer's later settings check reports the error.
        Err(_) if args.upgrade && !is_asked => return Ok(Exit::Done),
        Err(failure) => return Err(failure),
    };
    let mut files = NetworkFiles::open(args, &place)?;
    let has_key = fs::symlink_metadata(files.key).is_ok();
    let is_open = args.upgrade || args.image || files.settings.check()?.gossip.require_key == Some(false);
    let mut joins = &args.joins[..];
    match key_source(args, has_key, is_open) {
        KeySource::AsItIs => {}
        KeySource::Open if has_key => {
            let what = format!("--open: this host already has a key, {}", files.key.display());
            let hint = format!("omit --open, or remove the key first: rm {}", shell::path(files.key));
            return Err(Failure::new(Exit::Usage, what, hint));
        }
        KeySource::Open => files.open_to_neighbours()?,
        KeySource::NewKey => files.put_key(&new_key_file(&entropy::draw_bytes()))?,
        KeySource::CopiedKey(file) => {
            files.put_key(&text_file::read(file).map_err(|error| cannot_read(file, &error))?)?;
        }
        KeySource::Code => {
            let inviter = joins[0].parse().map_err(|error| Failure::new(Exit::Usage, error, "use --join HOST"))?;
            place.join(&inviter, false, console)?;
            joins = &joins[1..];
        }
    }
    if args.key_file.is_some() || args.new_key {
        files.require_key(true)?;
    }
    add_lines(place.machines(), joins, || files.changing())?;
    files.grant_key_access()?;
    if fs::symlink_metadata(files.key).is_err() && !args.image {
        console.say(format_args!("this network is open: {}", place.who_can_join()));
    }
    Ok(Exit::Done)
}

fn cannot_read(path: &Path, error: &std::io::Error) -> Failure {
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
    key: &'a Path,
    valid_ips: &'a Path,
}

impl<'a> NetworkFiles<'a> {
    fn open(args: &'a NetworkArgs, place: &'a JoinTarget) -> Result<Self, Failure> {
        let settings = SettingsFile::open(&WhichFileArgs { user: args.user, file: None })?;
        Ok(Self { args, settings, key: place.key(), valid_ips: place.valid_ips() })
    }

    /// Records that a restart is needed. On a first installation, the directory is missing and no daemon is running.
    fn changing(&self) -> Result<(), Failure> {
        match &self.args.mark {
            Some(mark) if mark.parent().is_some_and(Path::is_dir) => {
                fs::write(mark, "").map_err(|error| cannot_write(mark, &error))
            }
            Some(_) | None => Ok(()),
        }
    }

    fn require_key(&mut self, is_required: bool) -> Result<(), Failure> {
        if self.settings.check()?.gossip.require_key == Some(is_required) {
            return Ok(());
        }
        self.changing()?;
        self.settings.set("gossip.require_key".parse().expect("the setting exists"), &[is_required.to_string()])
    }

    /// Saves the choice to run without a key, and restricts an empty allowlist to the local networks.
    fn open_to_neighbours(&mut self) -> Result<(), Failure> {
        self.require_key(false)?;
        let says_nothing = valid_ips::read(self.valid_ips, TextSource::Anything).is_ok_and(|(list, _)| list.is_empty());
        let interfaces = says_nothing.then(|| INTERFACES.to_owned());
        add_lines(self.valid_ips, interfaces.as_slice(), || self.changing())
    }

    fn put_key(&self, text: &str) -> Result<(), Failure> {
        if fs::read_to_string(self.key).is_ok_and(|before| before == text) {
            return Ok(());
        }
        self.changing()?;
        let group = if self.args.image { None } else { keygen::group(self.key) };
        atomic_file::replace_secret(self.key, text, group).map_err(|error| cannot_write(self.key, &error))
    }

    /// Gives group `peermon` read access to a key that root created before the group existed.
    fn grant_key_access(&self) -> Result<(), Failure> {
        let is_roots = |key: &fs::Metadata| key.is_file() && key.uid() == 0 && key.mode() & 0o7777 == 0o600;
        if self.args.image || self.args.user || !fs::symlink_metadata(self.key).is_ok_and(|key| is_roots(&key)) {
            return Ok(());
        }
        let Some(group) = keygen::group(self.key) else { return Ok(()) };
        chown(self.key, None, Some(group))
            .and_then(|()| fs::set_permissions(self.key, Permissions::from_mode(0o640)))
            .map_err(|error| cannot_write(self.key, &error))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_first_installation_has_a_key_or_asks_for_a_code_unless_it_is_to_be_open() {
        let nothing = || NetworkArgs::default();
        let joins = || NetworkArgs { joins: vec!["node1".to_owned()], ..nothing() };
        let copied = || NetworkArgs { key_file: Some("k".into()), ..joins() };
        for (args, has_key, is_open, expected) in [
            (nothing(), false, false, KeySource::NewKey),
            (joins(), false, false, KeySource::Code),
            (copied(), false, false, KeySource::CopiedKey(Path::new("k"))),
            (NetworkArgs { open: true, ..joins() }, false, false, KeySource::Open),
            // An existing key, or an existing open network, is kept.
            (nothing(), true, false, KeySource::AsItIs),
            (joins(), true, false, KeySource::AsItIs),
            (nothing(), false, true, KeySource::AsItIs),
            (joins(), false, true, KeySource::AsItIs),
            (NetworkArgs { new_key: true, ..nothing() }, true, false, KeySource::AsItIs),
            (NetworkArgs { new_key: true, ..nothing() }, false, true, KeySource::NewKey),
            (copied(), true, true, KeySource::CopiedKey(Path::new("k"))),
        ] {
            assert_eq!(key_source(&args, has_key, is_open), expected, "{args:?}, key {has_key}, open {is_open}");
        }
    }
}
