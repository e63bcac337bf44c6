//! The checks of `peermon doctor` for the contents and permissions of the daemon's configuration files, and for its
//! cluster key.
//!
//! Doctor and the daemon may run as different users, so either may be able to read a file that the other cannot.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use super::check::DoctorCheck;
use super::input::{DoctorInput, FilePaths, RunningDaemon};
use super::timeout::with_timeout;
use crate::cli::render::doctor::Finding;
use crate::cli::settings::unusable_home_hint;
use crate::config::paths::DaemonScope;
use crate::config::seeds::HostAddress;
use crate::config::valid_ips::ValidIpsError;
use crate::config::values::Port;
use crate::config::{
    AllowedFileTypes, DefaultOrExplicitPath, Environment, FileSettings, FileWarning, NotRegularFile, key_copy,
};
use crate::daemon::{self, ConfigFileError, file_error_hint, missing_key_hint, settings_error_hint};
use crate::dns::TsigKey;
use crate::model::NetworkList;
use crate::os::fs::fuse;
use crate::os::fs::key_access::{KeyKind, TrustedOwners};
use crate::os::fs::secret::{self, SecretError};
use crate::os::process::privileges;
use crate::os::shell;

/// These paths name one file in doctor and another in the daemon, so doctor skips them.
const PER_PROCESS_PATHS: [&str; 4] = ["/dev/fd", "/dev/stdin", "/proc/self", "/proc/thread-self"];

/// This link exists if the systemd timer is enabled.
const DNS_TIMER_LINK: &str = "/etc/systemd/system/timers.target.wants/peermon-dns.timer";

const DNS_CRON_FILE: &str = "/etc/cron.d/peermon-dns";

/// The configuration files, parsed by the daemon's own readers.
#[derive(Debug)]
pub(crate) struct ConfigFiles {
    pub seeds: Result<(Option<Vec<HostAddress>>, Vec<FileWarning>), ConfigFileError>,
    pub valid_ips: Result<(NetworkList, Vec<FileWarning>), ConfigFileError>,
    pub key: Result<KeyStatus, ConfigFileError>,
    /// Why the DNS timer cannot use its key, and the fix.
    pub dns_key_problem: Option<(String, String)>,
    /// A pipe or device that was skipped.
    pub skipped_path: Option<PathBuf>,
    /// Describes the blocked read, if reading timed out.
    pub blocked_read_description: Option<String>,
}

#[derive(Debug)]
pub(crate) enum KeyStatus {
    /// It holds this many keys.
    Keys(usize),
    /// It does not exist.
    None,
    /// This user cannot read it, which is normal for the system daemon's key.
    Unreadable,
}

/// Reads the files with a timeout, unless the daemon already reports that one of them blocks. If reading blocks, only
/// `blocked_read_description` is meaningful, and the other fields are placeholders.
pub(crate) fn read(input: &DoctorInput) -> ConfigFiles {
    let FilePaths { settings, seed_file, valid_ips, key } = &input.files;
    let paths = [settings, seed_file.path(), valid_ips.path(), key.path()];
    let find_blocked_read = |running_daemon: &RunningDaemon| {
        paths.iter().find_map(|path| running_daemon.describe_blocked_reads_under(path))
    };
    let blocked_read_description = input.running_daemon.as_ref().ok().and_then(find_blocked_read);

    let files = input.files.clone();
    let scope = input.daemon_scope;
    let uid = input.uid;
    let result = if blocked_read_description.is_some() {
        None
    } else {
        with_timeout(move || read_config_files(&files, scope, uid))
    };

    result.unwrap_or_else(|| {
        let dir = seed_file.path().parent().unwrap_or(Path::new("/")).display();
        ConfigFiles {
            seeds: Ok((None, Vec::new())),
            valid_ips: Ok(Default::default()),
            key: Ok(KeyStatus::Unreadable),
            dns_key_problem: None,
            skipped_path: None,
            blocked_read_description: blocked_read_description
                .or_else(|| Some(format!("reading files in {dir} timed out"))),
        }
    })
}

fn read_config_files(files: &FilePaths, scope: DaemonScope, uid: u32) -> ConfigFiles {
    for path in [files.seed_file.path(), files.valid_ips.path(), files.key.path()] {
        fuse::wait_until_readable_if_fuse(path);
    }

    let port = Port::GOSSIP;
    let key = match daemon::load_keyring(&files.key, daemon::trusted_owners(scope, uid)) {
        Ok(Some(keyring)) => Ok(KeyStatus::Keys(keyring.key_ids().len())),
        Ok(None) => Ok(KeyStatus::None),
        Err(error) if is_expected_permission_error(&error, uid) => Ok(KeyStatus::Unreadable),
        Err(error) => Err(error),
    };

    let FilePaths { seed_file, valid_ips, .. } = files;
    let mut skipped_path = None;
    let seeds_result = read_if_regular_file(seed_file, &mut skipped_path, |allowed_file_types| {
        daemon::load_seeds(seed_file, allowed_file_types, port)
    });
    let valid_ips_result = read_if_regular_file(valid_ips, &mut skipped_path, |allowed_file_types| {
        daemon::load_valid_ips(valid_ips, allowed_file_types)
    });

    let dns_key_problem = if scope == DaemonScope::System { diagnose_dns_key(&files.settings) } else { None };
    ConfigFiles {
        seeds: seeds_result,
        valid_ips: valid_ips_result,
        key,
        dns_key_problem,
        skipped_path,
        blocked_read_description: None,
    }
}

/// Whether systemd or cron updates DNS as user `peermon-dns`.
fn has_dns_timer() -> bool {
    let crontab = fs::read_to_string(DNS_CRON_FILE).unwrap_or_default();
    let mut jobs = crontab.lines().filter(|line| !line.trim_start().starts_with('#'));
    Path::new(DNS_TIMER_LINK).exists() || jobs.any(|job| job.split_whitespace().nth(5) == Some("peermon-dns"))
}

/// The problem and its fix, if the DNS timer is enabled but cannot read its key. Only root can find out.
fn diagnose_dns_key(settings: &Path) -> Option<(String, String)> {
    if privileges::current_uid() != 0 || !has_dns_timer() {
        return None;
    }
    let (settings, _) = FileSettings::read(settings).ok()?;
    let path = settings.dns.key_file?;
    let trusted = TrustedOwners::dns_timer()?;
    let advice = key_copy::dns_key_advice(&path, trusted, &Environment::of_process());

    match secret::read_with_advice(&path, trusted, |text| TsigKey::parse(text).is_ok(), advice.as_deref()) {
        Ok(Some(_)) => {
            let (problem, repair) = diagnose_unreadable_file(&path, true, trusted)?;
            Some((problem, advice.unwrap_or(repair)))
        }
        Err(
            error @ (SecretError::WrongOwner { fix: Some(_), .. } | SecretError::TooPermissive { fix: Some(_), .. }),
        ) => Some((error.to_string(), error.hint()?)),
        Err(error) => Some((error.to_string(), "correct key_file under [dns] in peermon.toml".to_owned())),
        Ok(None) => Some((
            format!("the DNS timer's key {} does not exist", path.display()),
            format!("copy the name server's key: {}", trusted.install_command(&path)),
        )),
    }
}

/// Reads a regular file. A pipe or device is recorded in `skipped_path`, because reading it could block or consume the
/// daemon's input.
fn read_if_regular_file<T: Default>(
    file: &DefaultOrExplicitPath,
    skipped_path: &mut Option<PathBuf>,
    read: impl FnOnce(AllowedFileTypes) -> Result<T, ConfigFileError>,
) -> Result<T, ConfigFileError> {
    let path = file.path();
    // /dev/null explicitly means an empty list.
    let allowed_file_types =
        if path == Path::new("/dev/null") { AllowedFileTypes::Any } else { AllowedFileTypes::RegularOnly };
    let is_per_process_path = PER_PROCESS_PATHS.iter().any(|dir| path.starts_with(dir));
    let result = if is_per_process_path { None } else { Some(read(allowed_file_types)) };

    // Return the contents, or any error except "not a regular file". Otherwise skip the file.
    match result {
        Some(result)
            if !result.as_ref().err().and_then(underlying_io_error).is_some_and(NotRegularFile::is_cause_of) =>
        {
            result
        }
        Some(_) | None => {
            skipped_path.get_or_insert_with(|| path.to_owned());
            Ok(T::default())
        }
    }
}

fn underlying_io_error(error: &ConfigFileError) -> Option<&io::Error> {
    match error {
        ConfigFileError::KeyFileAccess(SecretError::Unreadable { error, .. })
        | ConfigFileError::SeedFile { error, .. }
        | ConfigFileError::ValidIps(ValidIpsError::Unreadable { error, .. }) => Some(error),
        ConfigFileError::KeyFileAccess(_)
        | ConfigFileError::ValidIps(_)
        | ConfigFileError::NoKeyFile(..)
        | ConfigFileError::Key { .. }
        | ConfigFileError::NoKey(..)
        | ConfigFileError::KeyRequired(..) => None,
    }
}

/// Whether no daemon runs, and the next one creates its key.
fn will_create_key(input: &DoctorInput) -> bool {
    input.running_daemon.is_err() && input.settings.as_ref().is_ok_and(daemon::should_create_key)
}

/// Whether the error is an expected denial: only root and the daemon's user need access.
fn is_expected_permission_error(error: &ConfigFileError, uid: u32) -> bool {
    let is_other_user = privileges::current_uid() != 0 && privileges::current_uid() != uid;
    is_other_user && underlying_io_error(error).is_some_and(|error| error.kind() == io::ErrorKind::PermissionDenied)
}

/// The problem and its fix, if this process is root and the account in `trusted_ids` cannot read the file. Root can
/// read everything, so this is judged from the modes of the file and its directories.
fn diagnose_unreadable_file(path: &Path, is_key: bool, trusted_ids: TrustedOwners) -> Option<(String, String)> {
    // Tests `bit` (4 for read, 1 for search) in the owner, group or other bits, whichever apply to that account.
    let lacks_permission = |file: &fs::Metadata, bit: u32| {
        let mode_bit_shift = match file {
            file if file.uid() == trusted_ids.uid => 6,
            file if trusted_ids.gid == Some(file.gid()) => 3,
            _ => 0,
        };
        file.mode() >> mode_bit_shift & bit == 0
    };

    if privileges::current_uid() != 0 || trusted_ids.uid == 0 {
        return None;
    }
    let file = fs::metadata(path).ok().filter(fs::Metadata::is_file)?;
    let inaccessible_dir =
        path.ancestors().skip(1).find(|dir| fs::metadata(dir).is_ok_and(|dir| lacks_permission(&dir, 1)));

    let sudo = shell::same_user_prefix();
    let fix = match inaccessible_dir {
        Some(dir) => format!("{sudo}chmod o+x {}", shell::quote_path(dir)),
        None if !lacks_permission(&file, 4) => return None,
        None if is_key => trusted_ids.repair_command(path, file.uid()),
        None => format!("{sudo}chmod o+r {}", shell::quote_path(path)),
    };

    let user = crate::os::process::processes::user_name(trusted_ids.uid);
    let service = if trusted_ids.kind == KeyKind::DnsTimer { "DNS timer" } else { "daemon" };
    Some((format!("{} cannot be read by {user}, the {service}'s user", path.display()), fix))
}

pub(crate) fn check_files(input: &DoctorInput, config_files: &ConfigFiles) -> Finding {
    let reload = input.reload_command();
    if let Some(blocked_read_description) = &config_files.blocked_read_description {
        return DoctorCheck::Files.fail(
            format!("{blocked_read_description}: a running daemon keeps its current configuration but cannot restart"),
            "check that the file server responds (df; mount | grep nfs)",
        );
    }

    // Report errors that would prevent a restart first.
    if let Err(error) = &input.settings {
        return DoctorCheck::Files.fail(error.to_string(), settings_error_hint(error));
    }
    if let Err(error) = &input.client_settings_result {
        return DoctorCheck::Files.fail(
            format!("{error}: your peermon commands will fail"),
            unusable_home_hint(error, &input.environment)
                .unwrap_or("fix that line or remove it; see man peermon-daemon for the settings"),
        );
    }

    let errors =
        [config_files.seeds.as_ref().err(), config_files.valid_ips.as_ref().err(), config_files.key.as_ref().err()];
    if let Some(error) = errors.into_iter().flatten().next() {
        return if is_expected_permission_error(error, input.uid) {
            DoctorCheck::Files.skip(format!("{error}; run {} to check it", shell::sudo_peermon("doctor")))
        } else {
            DoctorCheck::Files.fail(error.to_string(), file_error_hint(error))
        };
    }

    let trusted_ids = daemon::trusted_owners(input.daemon_scope, input.uid);
    let check_readable =
        |source: &DefaultOrExplicitPath, is_key| diagnose_unreadable_file(source.path(), is_key, trusted_ids);
    let FilePaths { seed_file, valid_ips, key, settings } = &input.files;
    let check_settings_readable = || diagnose_unreadable_file(settings, false, trusted_ids);
    if let Some((problem, fix)) = check_settings_readable()
        .or_else(|| check_readable(seed_file, false))
        .or_else(|| check_readable(valid_ips, false))
        .or_else(|| check_readable(key, true))
    {
        return DoctorCheck::Files.fail(problem, fix);
    }

    if let (Ok(KeyStatus::None), Ok(settings)) = (&config_files.key, &input.settings)
        && let Some(error) = daemon::missing_key_error(settings.require_key, input.files.key.path(), trusted_ids)
        && !will_create_key(input)
    {
        return DoctorCheck::Files.fail(error.to_string(), file_error_hint(&error));
    }

    let files = &input.files;
    let protected_paths = [&files.settings, files.seed_file.path(), files.valid_ips.path()];
    if let Some((problem, fix)) =
        protected_paths.into_iter().find_map(|path| diagnose_writable_by_others(path, input.uid, input.sudo_prefix()))
    {
        return DoctorCheck::Files.fail(problem, fix);
    }

    if let Some((problem, fix)) = &config_files.dns_key_problem {
        return DoctorCheck::Files.warn(problem.clone(), fix.clone());
    }

    let first_warning = |warnings: Option<&Vec<FileWarning>>| warnings.and_then(|list| list.first()).cloned();
    let seed_warning = first_warning(config_files.seeds.as_ref().ok().map(|(_, warnings)| warnings));
    let valid_ips_warning = first_warning(config_files.valid_ips.as_ref().ok().map(|(_, warnings)| warnings));
    if let Some(warning) = seed_warning.or(valid_ips_warning) {
        let fix = format!("fix line {} of {}, then {reload}", warning.line, shell::quote_path(&warning.file));
        let message =
            if may_show_file_contents(&warning.file, input) { warning.to_string() } else { redacted_warning(&warning) };
        return DoctorCheck::Files.warn(message, fix);
    }
    if let Some(warning) = input.client_settings_result.as_ref().ok().and_then(|warnings| warnings.first()) {
        return DoctorCheck::Files
            .warn(warning.to_string(), format!("fix line {} of {}", warning.line, shell::quote_path(&warning.file)));
    }

    if let Some(path) = &config_files.skipped_path {
        return DoctorCheck::Files
            .skip(format!("{} is a pipe or a device, which only the daemon reads", path.display()));
    }
    DoctorCheck::Files.ok(summarize_config_files(input, config_files))
}

/// Whether doctor may quote a line of `path`.
///
/// Only root is restricted, because a compromised daemon could name any file to make root disclose it. Root may quote
/// any file if the daemon is root's own. Otherwise the path must follow from the settings, and root must own its
/// directory.
fn may_show_file_contents(path: &Path, input: &DoctorInput) -> bool {
    let configured_paths = [input.configured_files.seed_file.path(), input.configured_files.valid_ips.path()];
    let is_root_owned = |dir: &Path| fs::symlink_metadata(dir).is_ok_and(|dir| dir.is_dir() && dir.uid() == 0);
    privileges::current_uid() != 0
        || input.is_current_users_daemon()
        || configured_paths.contains(&path) && path.parent().is_some_and(is_root_owned)
}

fn redacted_warning(warning: &FileWarning) -> String {
    format!(
        "{}:{}: invalid line ignored (not shown, because the daemon's user may not be allowed to read it)",
        warning.file.display(),
        warning.line
    )
}

fn summarize_config_files(input: &DoctorInput, config_files: &ConfigFiles) -> String {
    let seeds = match &config_files.seeds {
        Ok((Some(seeds), _)) if seeds.len() == 1 => "1 seed host".to_owned(),
        Ok((Some(seeds), _)) => format!("{} seed hosts", seeds.len()),
        Ok((None, _)) | Err(_) => "no machines file".to_owned(),
    };
    let allowed_networks_text = match &config_files.valid_ips {
        Ok((list, _)) if !list.is_empty() => "valid_ips",
        Ok(_) | Err(_) => "no valid_ips (all are accepted)",
    };
    let key = match &config_files.key {
        Ok(KeyStatus::Keys(1)) => "a key",
        Ok(KeyStatus::Keys(_)) => "several keys",
        Ok(KeyStatus::Unreadable) => "a key that only the daemon may read",
        Ok(KeyStatus::None) | Err(_) => "no key",
    };

    let dir = input.files.settings.parent().unwrap_or(Path::new("/"));
    format!("{}: {seeds}, {allowed_networks_text}, {key}", dir.display())
}

/// The problem and its fix, if other users can modify or replace the file.
fn diagnose_writable_by_others(path: &Path, uid: u32, sudo: &str) -> Option<(String, String)> {
    let is_untrusted_owner = |owner: u32| owner != 0 && owner != uid && owner != privileges::current_uid();
    let display_path = path.display();

    // World-writable devices such as /dev/null are harmless.
    let file = fs::metadata(path).ok().filter(fs::Metadata::is_file)?;
    if is_untrusted_owner(file.uid()) {
        let owner = crate::os::process::processes::user_name(file.uid());
        return Some((
            format!("{display_path} is owned by {owner}, who can therefore control which hosts join"),
            format!("{sudo}chown root {}", shell::quote_path(path)),
        ));
    }
    if file.mode() & 0o002 != 0 {
        let mode = file.mode() & 0o7777;
        let problem = format!("{display_path} is world-writable (mode {mode:04o})");
        return Some((problem, format!("{sudo}chmod go-w {}", shell::quote_path(path))));
    }

    let dir = path.parent()?;
    let dir_metadata = fs::metadata(dir).ok()?;
    // The sticky bit protects files in a world-writable directory.
    if dir_metadata.mode() & 0o1002 == 0o002 {
        let problem = format!("any user can replace the files in {}", dir.display());
        return Some((problem, format!("{sudo}chmod go-w {}", shell::quote_path(dir))));
    }
    None
}

pub(crate) fn check_key(input: &DoctorInput, config_files: &ConfigFiles) -> Finding {
    let key_path = shell::quote_path(input.files.key.path());
    let keygen = match input.daemon_scope {
        DaemonScope::System => shell::peermon_as_root("keygen"),
        DaemonScope::User => "peermon keygen".to_owned(),
    };
    let keygen_fix = || {
        let reload = input.reload_command();
        let has_peers = input.running_daemon.as_ref().is_ok_and(|daemon| daemon.table.hosts.len() > 1);
        if has_peers {
            return format!("{keygen} {key_path}; copy that file to every host; then {reload} on each");
        }
        let trusted = daemon::trusted_owners(input.daemon_scope, input.uid);
        format!("{}; then {reload}", missing_key_hint(input.files.key.path(), trusted))
    };

    // A running daemon's own report decides whether the network is protected. Without a daemon, the key file decides.
    match (&input.running_daemon, &config_files.key) {
        (Ok(running_daemon), _) if running_daemon.status.keyed && running_daemon.status.lacking_first_key > 0 => {
            DoctorCheck::Key.warn(
                format!("{} peers do not have this host's primary key", running_daemon.status.lacking_first_key),
                format!(
                    "before removing an older key, copy {key_path} to them and reload each one ({})",
                    input.reload_command()
                ),
            )
        }
        (Ok(running_daemon), _) if running_daemon.status.keyed => {
            DoctorCheck::Key.ok("traffic is encrypted and authenticated with a cluster key")
        }
        (_, Ok(KeyStatus::Unreadable)) if config_files.blocked_read_description.is_some() => {
            DoctorCheck::Key.skip("cannot read the key file (see files)")
        }
        (Ok(running_daemon), Ok(KeyStatus::Keys(_) | KeyStatus::Unreadable)) => DoctorCheck::Key.warn(
            format!(
                "the network {} is open: a key file exists, but the daemon has not loaded it",
                running_daemon.status.network
            ),
            input.reload_command(),
        ),
        (Ok(running_daemon), Ok(KeyStatus::None) | Err(_)) => DoctorCheck::Key.warn(
            format!(
                "the network {} is open: anyone who can reach UDP port {} can join it, read metrics and forge \
                 them",
                running_daemon.status.network, running_daemon.status.port
            ),
            keygen_fix(),
        ),
        (Err(_), Ok(KeyStatus::Keys(_) | KeyStatus::Unreadable)) => DoctorCheck::Key.ok("a cluster key is configured"),
        (Err(_), Ok(KeyStatus::None)) if will_create_key(input) => {
            DoctorCheck::Key.skip("no cluster key exists yet (see daemon)")
        }
        (Err(_), Ok(KeyStatus::None))
            if !input.settings.as_ref().is_ok_and(|settings| settings.require_key == Some(false)) =>
        {
            DoctorCheck::Key.skip("the key file is missing (see files)")
        }
        (Err(_), Ok(KeyStatus::None)) => DoctorCheck::Key.warn(
            "no cluster key is configured: the network will be open to any host that can reach it".to_owned(),
            keygen_fix(),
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
    fn detects_files_writable_by_others() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("machines.txt");
        fs::write(&file, "").unwrap();
        let own_uid = privileges::current_uid();
        let set_mode = |path: &Path, mode| fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
        for (file_mode, dir_mode, expected_text) in [
            (0o644, 0o755, None),
            (0o664, 0o775, None),
            (0o644, 0o1777, None),
            (0o666, 0o755, Some("is world-writable (mode 0666)")),
            (0o644, 0o777, Some("any user can replace the files in")),
        ] {
            set_mode(&file, file_mode);
            set_mode(dir.path(), dir_mode);
            let finding = diagnose_writable_by_others(&file, own_uid, "");
            assert_eq!(finding.is_some(), expected_text.is_some(), "{finding:?}");
            if let (Some((problem, fix)), Some(expected_text)) = (finding, expected_text) {
                assert!(problem.contains(expected_text) && fix.starts_with("chmod go-w "), "{problem}, {fix}");
            }
        }
        assert_eq!(diagnose_writable_by_others(&dir.path().join("none"), own_uid, ""), None);
    }

    #[test]
    fn config_file_check_skips_pipes_and_devices() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("machines.txt");
        let is_skipped = |path: &Path| {
            let (mut skipped, source) = (None, DefaultOrExplicitPath::Default(path.to_owned()));
            let read = |text| daemon::load_seeds(&source, text, Port::GOSSIP);
            read_if_regular_file(&source, &mut skipped, read).unwrap();
            skipped.is_some()
        };
        assert!(!is_skipped(&file));
        fs::write(&file, "").unwrap();
        assert!(!is_skipped(&file));
        let pipe = dir.path().join("pipe");
        nix::unistd::mkfifo(&pipe, nix::sys::stat::Mode::S_IRWXU).unwrap();
        let link = dir.path().join("link");
        std::os::unix::fs::symlink(&pipe, &link).unwrap();
        let others = ["/dev/zero", "/dev/fd/63", "/proc/self/fd/63"].map(PathBuf::from);
        for path in others.iter().chain([&pipe, &link]) {
            assert!(is_skipped(path), "{}", path.display());
        }
        // /dev/null explicitly means an empty list.
        assert!(!is_skipped(Path::new("/dev/null")));
    }
}
