//! Hints for configuration errors, shared by `peermon daemon` and `peermon doctor`.

use super::FilesError;
use crate::config::daemon::DaemonSettingsError;
use crate::config::file::FileError;
use crate::os::shell;

/// What to do about settings that a daemon does not take.
pub(crate) fn settings_hint(error: &DaemonSettingsError) -> String {
    match error {
        DaemonSettingsError::NoConfigFolder => "HOME=/home/you peermon daemon -u".to_owned(),
        DaemonSettingsError::File(FileError::Unreadable { path, .. }) => {
            format!("ls -l {0}; df {0}: may it be read, and does what it lies on answer?", shell::path(path))
        }
        DaemonSettingsError::File(FileError::Wrong(_)) | DaemonSettingsError::UnknownKeys(_) => {
            "fix that line; man peermon-daemon lists the keys".to_owned()
        }
        DaemonSettingsError::Variable { name, .. } => format!("unset {name}, or give it another value"),
        DaemonSettingsError::TooManyLabels(_) => "leave some out".to_owned(),
    }
}

/// What to do about a file that a daemon does not take.
pub(crate) fn files_hint(error: &FilesError) -> String {
    match error {
        FilesError::Machines { .. } => {
            "a machines file has one IP:PORT or name a line; -f FILE names another one".to_owned()
        }
        FilesError::ValidIps(_) => "a line is a prefix like 130.58.68, or CIDR like 10.0.0.0/8".to_owned(),
        FilesError::Secret(secret) => secret.hint().unwrap_or_else(|| "--key-file FILE names another one".to_owned()),
        FilesError::NoKeyFile(path) | FilesError::KeyRequired(path) => format!("peermon keygen {}", shell::path(path)),
        FilesError::Key { error, .. } => error.hint().to_owned(),
    }
}
