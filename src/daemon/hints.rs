//! Hints for configuration errors, shared by `peermon daemon` and `peermon doctor`.

use std::io::ErrorKind;

use super::ConfigFileError;
use crate::config::daemon::DaemonSettingsError;
use crate::config::file::SettingsFileError;
use crate::os::shell;

/// The next step for invalid settings.
pub(crate) fn settings_error_hint(error: &DaemonSettingsError) -> String {
    match error {
        DaemonSettingsError::NoConfigDir => "HOME=/home/you peermon daemon -u".to_owned(),
        DaemonSettingsError::File(SettingsFileError::Unreadable { error, .. })
            if matches!(error.kind(), ErrorKind::FileTooLarge | ErrorKind::NotFound) =>
        {
            "check that this is the right path".to_owned()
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
        ConfigFileError::SeedFile { .. } => {
            "create the file with one name or IP:PORT per line, or choose another with -f FILE".to_owned()
        }
        ConfigFileError::ValidIps(_) => "write one prefix (130.58.68) or CIDR block (10.0.0.0/8) per line".to_owned(),
        ConfigFileError::KeyFileAccess(secret) => {
            secret.hint().unwrap_or_else(|| "choose another file with --key-file FILE".to_owned())
        }
        ConfigFileError::NoKeyFile(path) | ConfigFileError::KeyRequired(path) => {
            format!("peermon keygen {}", shell::quote_path(path))
        }
        ConfigFileError::Key { error, .. } => error.hint().to_owned(),
    }
}
