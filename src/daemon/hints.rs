//! Hints for configuration errors, shared by `peermon daemon` and `peermon doctor`.

use std::io::ErrorKind;
use std::path::Path;

use super::ConfigFileError;
use crate::config::daemon::DaemonSettingsError;
use crate::config::file::SettingsFileError;
use crate::config::valid_ips::ValidIpsError;
use crate::os::fs::key_access::{KeyKind, TrustedOwners};
use crate::os::shell;

const ENCODING_HINT: &str = "choose that encoding in your editor, or convert the file with iconv";

/// The next step for invalid settings.
pub(crate) fn settings_error_hint(error: &DaemonSettingsError) -> String {
    match error {
        DaemonSettingsError::NoConfigDir => "HOME=/home/you peermon daemon -u".to_owned(),
        DaemonSettingsError::File(SettingsFileError::Unreadable { error, .. })
            if matches!(error.kind(), ErrorKind::FileTooLarge | ErrorKind::NotFound) =>
        {
            "check that this is the right path".to_owned()
        }
        DaemonSettingsError::File(SettingsFileError::Unreadable { error, .. })
            if error.kind() == ErrorKind::InvalidData =>
        {
            ENCODING_HINT.to_owned()
        }
        DaemonSettingsError::File(SettingsFileError::Unreadable { path, .. }) => {
            format!("check its permissions (ls -l {0}) and its file system (df {0})", shell::quote_path(path))
        }
        DaemonSettingsError::File(SettingsFileError::Invalid(_)) | DaemonSettingsError::UnknownKeys(_) => {
            "fix that line; man peermon-daemon lists the keys".to_owned()
        }
        DaemonSettingsError::InvalidEnvVariable { name, .. } => format!("unset {name}, or give it another value"),
        DaemonSettingsError::TooManyLabels(_) => "remove some labels".to_owned(),
    }
}

/// The next step for an unusable file.
pub(crate) fn file_error_hint(error: &ConfigFileError) -> String {
    match error {
        ConfigFileError::SeedFile { error, .. }
        | ConfigFileError::ValidIps(ValidIpsError::Unreadable { error, .. })
            if error.kind() == ErrorKind::InvalidData =>
        {
            ENCODING_HINT.to_owned()
        }
        ConfigFileError::SeedFile { .. } => {
            "create the file with one name or IP:PORT per line, or choose another with -f FILE".to_owned()
        }
        ConfigFileError::ValidIps(ValidIpsError::Unreadable { error, .. }) if error.kind() == ErrorKind::NotFound => {
            "create the file with one prefix or CIDR block per line, or choose another with -i FILE".to_owned()
        }
        ConfigFileError::ValidIps(_) => "write one prefix (130.58.68) or CIDR block (10.0.0.0/8) per line".to_owned(),
        ConfigFileError::KeyFileAccess(secret) => {
            secret.hint().unwrap_or_else(|| "choose another file with --key-file FILE".to_owned())
        }
        // Do not suggest `peermon join`, which would not write to a key file that only an option names.
        ConfigFileError::NoKeyFile(path, trusted) => copy_key_hint(path, *trusted),
        ConfigFileError::KeyRequired(path, trusted) => missing_key_hint(path, *trusted),
        ConfigFileError::NoKey(path, trusted) => format!(
            "{}; for an open network, as in PeerMon 1.1: {}",
            missing_key_hint(path, *trusted),
            open_network_command(*trusted)
        ),
        ConfigFileError::Key { error, .. } => error.hint().to_owned(),
    }
}

/// The ways to get the configured key.
pub(crate) fn missing_key_hint(path: &Path, trusted: TrustedOwners) -> String {
    let join = match trusted.kind {
        KeyKind::System => shell::peermon_as_root("join"),
        KeyKind::Private | KeyKind::DnsTimer => "peermon join --user".to_owned(),
    };
    format!("run {join} HOST, or {}", copy_key_hint(path, trusted))
}

/// The command that lets a daemon run without a key.
pub(crate) fn open_network_command(trusted: TrustedOwners) -> String {
    match trusted.kind {
        KeyKind::System => shell::peermon_as_root("settings set gossip.require_key false"),
        KeyKind::Private | KeyKind::DnsTimer => "peermon settings set --user gossip.require_key false".to_owned(),
    }
}

/// Suggests copying the key, and only then generating one, because a new key separates a host from its network.
fn copy_key_hint(path: &Path, trusted: TrustedOwners) -> String {
    let keygen = match trusted.kind {
        KeyKind::System => shell::peermon_as_root("keygen"),
        KeyKind::Private | KeyKind::DnsTimer => "peermon keygen".to_owned(),
    };
    let install = trusted.install_command(path);
    format!("copy another host's key: {install}; only for a new network: {keygen} {}", shell::quote_path(path))
}
