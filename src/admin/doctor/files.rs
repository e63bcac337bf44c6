//! Checks the contents and permissions of the daemon's configuration files.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use super::check::DoctorCheck;
use super::input::{CheckInput, FilePaths, RunningDaemon};
use super::timeout::with_timeout;
use crate::cli::render::doctor::Finding;
use crate::config::paths::Realm;
use crate::config::seeds::Machine;
use crate::config::valid_ips::ValidIpsError;
use crate::config::values::Port;
use crate::config::{FileSource, FileWarning, NoFile, TextSource};
use crate::daemon::{self, FilesError, files_hint, settings_hint};
use crate::model::NetworkList;
use crate::os::fs::fuse;
use crate::os::fs::secret::{SecretError, Trusted};
use crate::os::process::privileges;
use crate::os::shell;

/// Paths that resolve differently in each process.
const DIFFERENT: [&str; 4] = ["/dev/fd", "/dev/stdin", "/proc/self", "/proc/thread-self"];

/// The configuration files, parsed by the daemon's own readers.
#[derive(Debug)]
pub(crate) struct ConfigFiles {
    pub machines: Result<(Option<Vec<Machine>>, Vec<FileWarning>), FilesError>,
    pub valid_ips: Result<(NetworkList, Vec<FileWarning>), FilesError>,
    pub key: Result<KeyStatus, FilesError>,
    /// A pipe or device that was skipped.
    pub unread: Option<PathBuf>,
    /// Describes the blocked read, if reading timed out.
    pub hangs: Option<String>,
}

/// The state of the key file.
#[derive(Debug)]
pub(crate) enum KeyStatus {
    /// It holds this many keys.
    Keys(usize),
    /// It does not exist.
    None,
    /// This user cannot read it, which is normal for the system daemon's key.
    Unreadable,
}

/// Reads the files with a timeout.
pub(crate) fn read(facts: &CheckInput) -> ConfigFiles {
    let FilePaths { settings, machines, valid_ips, key } = &facts.files;
    let paths = [settings, machines.path(), valid_ips.path(), key.path()];
    let said = |running: &RunningDaemon| paths.iter().find_map(|path| running.hangs_at(path));
    let hangs = facts.running.as_ref().ok().and_then(said);
    let (files, realm, uid) = (facts.files.clone(), facts.realm, facts.uid);
    let read = if hangs.is_some() { None } else { with_timeout(move || read_all(&files, realm, uid)) };
    read.unwrap_or_else(|| {
        let folder = machines.path().parent().unwrap_or(Path::new("/")).display();
        ConfigFiles {
            machines: Ok((None, Vec::new())),
            valid_ips: Ok(Default::default()),
            key: Ok(KeyStatus::Unreadable),
            unread: None,
            hangs: hangs.or_else(|| Some(format!("reading files in {folder} timed out"))),
        }
    })
}

fn read_all(files: &FilePaths, realm: Realm, uid: u32) -> ConfigFiles {
    for path in [files.machines.path(), files.valid_ips.path(), files.key.path()] {
        fuse::wait_for(path);
    }
    let port = Port::GOSSIP;
    let key = match daemon::keyring_in(&files.key, daemon::trusted(realm, uid)) {
        Ok(Some(keyring)) => Ok(KeyStatus::Keys(keyring.key_ids().len())),
        Ok(None) => Ok(KeyStatus::None),
        Err(error) if is_expected_denial(&error, uid) => Ok(KeyStatus::Unreadable),
        Err(error) => Err(error),
    };
    let FilePaths { machines, valid_ips, .. } = files;
    let mut unread = None;
    let machines_read = unless_left(machines, &mut unread, |source| daemon::machines_in(machines, source, port));
    let valid_ips_read = unless_left(valid_ips, &mut unread, |source| daemon::valid_ips_in(valid_ips, source));
    ConfigFiles { machines: machines_read, valid_ips: valid_ips_read, key, unread, hangs: None }
}

/// Reads a regular file. A pipe or device is recorded in `left` instead, because reading it could block or consume the
/// daemon's input.
fn unless_left<T: Default>(
    file: &FileSource,
    left: &mut Option<PathBuf>,
    read: impl FnOnce(TextSource) -> Result<T, FilesError>,
) -> Result<T, FilesError> {
    let path = file.path();
    // /dev/null explicitly means an empty list.
    let source = if path == Path::new("/dev/null") { TextSource::Anything } else { TextSource::FilesOnly };
    let is_different = DIFFERENT.iter().any(|folder| path.starts_with(folder));
    let read = if is_different { None } else { Some(read(source)) };
    match read {
        Some(read) if !read.as_ref().err().and_then(io_error).is_some_and(NoFile::is_why) => read,
        Some(_) | None => {
            left.get_or_insert_with(|| path.to_owned());
            Ok(T::default())
        }
    }
}

/// The underlying I/O error, if any.
fn io_error(error: &FilesError) -> Option<&io::Error> {
    match error {
        FilesError::Secret(SecretError::Unreadable { error, .. })
        | FilesError::Machines { error, .. }
        | FilesError::ValidIps(ValidIpsError::Unreadable { error, .. }) => Some(error),
        FilesError::Secret(_)
        | FilesError::ValidIps(_)
        | FilesError::NoKeyFile(_)
        | FilesError::Key { .. }
        | FilesError::KeyRequired(_) => None,
    }
}

/// Whether the error is an expected denial: only root and the daemon's user need access.
fn is_expected_denial(error: &FilesError, uid: u32) -> bool {
    let asks_for_others = privileges::own_uid() != 0 && privileges::own_uid() != uid;
    asks_for_others && io_error(error).is_some_and(|error| error.kind() == io::ErrorKind::PermissionDenied)
}

/// The problem and its fix, if root can read a file but the daemon's user cannot.
fn closed_to_daemon(path: &Path, is_key: bool, trusted: Trusted) -> Option<(String, String)> {
    let lacks = |file: &fs::Metadata, bit: u32| {
        let shift = match file {
            file if file.uid() == trusted.uid => 6,
            file if trusted.gid == Some(file.gid()) => 3,
            _ => 0,
        };
        file.mode() >> shift & bit == 0
    };
    if privileges::own_uid() != 0 || trusted.uid == 0 {
        return None;
    }
    let file = fs::metadata(path).ok().filter(fs::Metadata::is_file)?;
    let shut = path.ancestors().skip(1).find(|folder| fs::metadata(folder).is_ok_and(|folder| lacks(&folder, 1)));
    let fix = match shut {
        Some(folder) => format!("chmod o+x {}", shell::path(folder)),
        None if !lacks(&file, 4) => return None,
        None if is_key => format!("chown {} {}", trusted.uid, shell::path(path)),
        None => format!("chmod o+r {}", shell::path(path)),
    };
    let user = crate::os::process::processes::user_name(trusted.uid);
    Some((format!("{} cannot be read by {user}, the daemon's user", path.display()), fix))
}

pub(crate) fn judge(facts: &CheckInput, read: &ConfigFiles) -> Finding {
    let reload = facts.reload();
    if let Some(hangs) = &read.hangs {
        return DoctorCheck::Files.fail(
            format!("{hangs}: a running daemon keeps its current configuration but cannot restart"),
            "check that the file server responds (df; mount | grep nfs)",
        );
    }
    // Report errors that would prevent a restart first.
    if let Err(error) = &facts.settings {
        return DoctorCheck::Files.fail(error.to_string(), settings_hint(error));
    }
    if let Err(error) = &facts.client_settings {
        return DoctorCheck::Files.fail(
            format!("{error}: your peermon commands will fail"),
            "fix that line or remove it; see man peermon-daemon for the settings",
        );
    }
    let errors = [read.machines.as_ref().err(), read.valid_ips.as_ref().err(), read.key.as_ref().err()];
    if let Some(error) = errors.into_iter().flatten().next() {
        return match is_expected_denial(error, facts.uid) {
            true => DoctorCheck::Files.skip(format!("{error}; run sudo peermon doctor to check it")),
            false => DoctorCheck::Files.fail(error.to_string(), files_hint(error)),
        };
    }
    let trusted = daemon::trusted(facts.realm, facts.uid);
    let whole = |source: &FileSource, is_key| closed_to_daemon(source.path(), is_key, trusted);
    let FilePaths { machines, valid_ips, key, settings } = &facts.files;
    let closed = || closed_to_daemon(settings, false, trusted);
    if let Some((what, fix)) =
        closed().or_else(|| whole(machines, false)).or_else(|| whole(valid_ips, false)).or_else(|| whole(key, true))
    {
        return DoctorCheck::Files.fail(what, fix);
    }
    if let (Ok(KeyStatus::None), Ok(settings)) = (&read.key, &facts.settings)
        && settings.require_key
    {
        let error = FilesError::KeyRequired(facts.files.key.path().into());
        return DoctorCheck::Files.fail(error.to_string(), files_hint(&error));
    }
    let files = &facts.files;
    let changeable = [&files.settings, files.machines.path(), files.valid_ips.path()];
    if let Some((what, fix)) = changeable.into_iter().find_map(|path| open_to_others(path, facts.uid)) {
        return DoctorCheck::Files.fail(what, fix);
    }
    let odd = |read: Option<&Vec<FileWarning>>| read.and_then(|odd| odd.first()).cloned();
    let machines = odd(read.machines.as_ref().ok().map(|(_, odd)| odd));
    let valid_ips = odd(read.valid_ips.as_ref().ok().map(|(_, odd)| odd));
    if let Some(line) = machines.or(valid_ips) {
        let fix = format!("fix line {} of {}, then {reload}", line.line, shell::path(&line.file));
        let says = if may_show(&line.file, facts) { line.to_string() } else { unshown(&line) };
        return DoctorCheck::Files.warn(says, fix);
    }
    if let Some(line) = facts.client_settings.as_ref().ok().and_then(|odd| odd.first()) {
        return DoctorCheck::Files
            .warn(line.to_string(), format!("fix line {} of {}", line.line, shell::path(&line.file)));
    }
    if let Some(path) = &read.unread {
        return DoctorCheck::Files
            .skip(format!("{} is a pipe or a device, which only the daemon reads", path.display()));
    }
    DoctorCheck::Files.ok(said(facts, read))
}

/// Whether a line's text is safe to print. A compromised daemon could name any file to make root disclose it, so root
/// quotes only files named by its own daemon or settings.
fn may_show(path: &Path, facts: &CheckInput) -> bool {
    let known = [facts.known.machines.path(), facts.known.valid_ips.path()];
    let is_roots =
        |folder: &Path| fs::symlink_metadata(folder).is_ok_and(|folder| folder.is_dir() && folder.uid() == 0);
    privileges::own_uid() != 0 || facts.is_own_daemon() || known.contains(&path) && path.parent().is_some_and(is_roots)
}

fn unshown(odd: &FileWarning) -> String {
    format!(
        "{}:{}: invalid line ignored (not shown, because the daemon's user may not be allowed to read it)",
        odd.file.display(),
        odd.line
    )
}

fn said(facts: &CheckInput, read: &ConfigFiles) -> String {
    let machines = match &read.machines {
        Ok((Some(machines), _)) if machines.len() == 1 => "1 seed host".to_owned(),
        Ok((Some(machines), _)) => format!("{} seed hosts", machines.len()),
        Ok((None, _)) | Err(_) => "no machines file".to_owned(),
    };
    let prefixes = match &read.valid_ips {
        Ok((list, _)) if !list.is_empty() => "valid_ips",
        Ok(_) | Err(_) => "no valid_ips (all are accepted)",
    };
    let key = match &read.key {
        Ok(KeyStatus::Keys(1)) => "a key",
        Ok(KeyStatus::Keys(_)) => "several keys",
        Ok(KeyStatus::Unreadable) => "a key that only the daemon may read",
        Ok(KeyStatus::None) | Err(_) => "no key",
    };
    let folder = facts.files.settings.parent().unwrap_or(Path::new("/"));
    format!("{}: {machines}, {prefixes}, {key}", folder.display())
}

/// The problem and its fix, if other users can modify or replace the file.
fn open_to_others(path: &Path, uid: u32) -> Option<(String, String)> {
    let is_stranger = |owner: u32| owner != 0 && owner != uid && owner != privileges::own_uid();
    let shown = path.display();
    // World-writable devices such as /dev/null are harmless.
    let file = fs::metadata(path).ok().filter(fs::Metadata::is_file)?;
    if is_stranger(file.uid()) {
        let owner = crate::os::process::processes::user_name(file.uid());
        return Some((
            format!("{shown} is owned by {owner}, who can therefore control which hosts join"),
            format!("chown root {}", shell::path(path)),
        ));
    }
    if file.mode() & 0o002 != 0 {
        let mode = file.mode() & 0o7777;
        let what = format!("{shown} is world-writable (mode {mode:04o})");
        return Some((what, format!("chmod go-w {}", shell::path(path))));
    }
    let folder = path.parent()?;
    let above = fs::metadata(folder).ok()?;
    // The sticky bit protects files in a world-writable directory.
    if above.mode() & 0o1002 == 0o002 {
        let what = format!("any user can replace the files in {}", folder.display());
        return Some((what, format!("chmod go-w {}", shell::path(folder))));
    }
    None
}

pub(crate) fn key(facts: &CheckInput, read: &ConfigFiles) -> Finding {
    let make = shell::path(facts.files.key.path());
    let close = || format!("peermon keygen {make}; copy that file to every host; then {} on each", facts.reload());
    match (&facts.running, &read.key) {
        (Ok(running), _) if running.status.keyed && running.status.lacking_first_key > 0 => DoctorCheck::Key.warn(
            format!("{} peers do not have this host's primary key", running.status.lacking_first_key),
            format!("before removing an older key, copy {make} to them and reload each one ({})", facts.reload()),
        ),
        (Ok(running), _) if running.status.keyed => {
            DoctorCheck::Key.ok("traffic is encrypted and authenticated with a cluster key")
        }
        (_, Ok(KeyStatus::Unreadable)) if read.hangs.is_some() => {
            DoctorCheck::Key.skip("cannot read the key file (see files)")
        }
        (Ok(running), Ok(KeyStatus::Keys(_) | KeyStatus::Unreadable)) => DoctorCheck::Key.warn(
            format!(
                "the network {} is open: a key file exists, but the daemon has not loaded it",
                running.status.network
            ),
            facts.reload(),
        ),
        (Ok(running), Ok(KeyStatus::None) | Err(_)) => DoctorCheck::Key.warn(
            format!(
                "the network {} is open: anyone who can reach UDP port {} can join it, read metrics and forge \
                 them",
                running.status.network, running.status.port
            ),
            close(),
        ),
        (Err(_), Ok(KeyStatus::Keys(_) | KeyStatus::Unreadable)) => DoctorCheck::Key.ok("a cluster key is configured"),
        (Err(_), Ok(KeyStatus::None)) => DoctorCheck::Key.warn(
            "no cluster key is configured: the network will be open to any host that can reach it".to_owned(),
            close(),
        ),
        (Err(_), Err(_)) => DoctorCheck::Key.skip("the key file cannot be used (see files)"),
    }
}

#[cfg(test)]
mod tests {
    use std::fs::Permissions;
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn a_file_that_others_can_change_or_replace_is_found() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("machines.txt");
        fs::write(&file, "").unwrap();
        let own = privileges::own_uid();
        let set = |path: &Path, mode| fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
        for (file_mode, folder_mode, says) in [
            (0o644, 0o755, None),
            (0o664, 0o775, None),
            (0o644, 0o1777, None),
            (0o666, 0o755, Some("is world-writable (mode 0666)")),
            (0o644, 0o777, Some("any user can replace the files in")),
        ] {
            set(&file, file_mode);
            set(folder.path(), folder_mode);
            let found = open_to_others(&file, own);
            assert_eq!(found.is_some(), says.is_some(), "{found:?}");
            if let (Some((what, fix)), Some(says)) = (found, says) {
                assert!(what.contains(says) && fix.starts_with("chmod go-w "), "{what}, {fix}");
            }
        }
        assert_eq!(open_to_others(&folder.path().join("none"), own), None);
    }

    #[test]
    fn what_is_no_file_is_left_to_the_daemon() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("machines.txt");
        let is_left = |path: &Path| {
            let (mut left, source) = (None, FileSource::Usual(path.to_owned()));
            let read = |text| daemon::machines_in(&source, text, Port::GOSSIP);
            unless_left(&source, &mut left, read).unwrap();
            left.is_some()
        };
        assert!(!is_left(&file));
        fs::write(&file, "").unwrap();
        assert!(!is_left(&file));
        let pipe = folder.path().join("pipe");
        nix::unistd::mkfifo(&pipe, nix::sys::stat::Mode::S_IRWXU).unwrap();
        let link = folder.path().join("link");
        std::os::unix::fs::symlink(&pipe, &link).unwrap();
        let others = ["/dev/zero", "/dev/fd/63", "/proc/self/fd/63"].map(PathBuf::from);
        for path in others.iter().chain([&pipe, &link]) {
            assert!(is_left(path), "{}", path.display());
        }
        // /dev/null explicitly means an empty list.
        assert!(!is_left(Path::new("/dev/null")));
    }
}
