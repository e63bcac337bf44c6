//! Loads the TSIG key that signs DNS updates, from `--key-file`, `--local-key` or the settings.
//!
//! The file must belong to the user, except for the key of `peermon-dns.timer`, which has its own account. Root may
//! also use BIND's session key.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use super::args::DnsUpdateArgs;
use crate::cli::exit::{Exit, Failure};
use crate::cli::settings::LoadedSettings;
use crate::config::paths::{DaemonPaths, DaemonScope};
use crate::config::{FileSettings, key_copy};
use crate::dns::{TsigKey, TsigKeyError};
use crate::os::fs::key_access::{KeyKind, TrustedOwners};
use crate::os::fs::secret::{self, SecretError};
use crate::os::process::privileges;

/// Loads the TSIG key, if one is configured.
pub(super) fn load_tsig_key(args: &DnsUpdateArgs, settings: &LoadedSettings) -> Result<Option<TsigKey>, Failure> {
    let current_uid = privileges::current_uid();
    let (path, trusted) = match (&args.local_key, args.key_file.as_ref().or(settings.files.dns.key_file.as_ref())) {
        // Root may use the session key although BIND's user owns it.
        (Some(path), _) if current_uid == 0 => (path, TrustedOwners::private(owner_of(path).unwrap_or(current_uid))),
        (Some(path), _) | (None, Some(path)) => {
            (path, timer_key_owners(path, settings).unwrap_or(TrustedOwners::private(current_uid)))
        }
        (None, None) => return Ok(None),
    };
    reject_inline_key(path)?;

    let advice = if args.local_key.is_some() {
        // A copy would not last, because BIND replaces its session key at every start.
        Some("--local-key needs BIND's session key, with mode 0600, and root or BIND's user; for another key, use --key-file".to_owned())
    } else {
        key_copy::dns_key_advice(path, trusted, &settings.environment)
    };
    let is_valid_tsig_key = |text: &str| TsigKey::parse(text).is_ok();
    let text = secret::read_with_advice(path, trusted, is_valid_tsig_key, advice.as_deref())
        .map_err(|error| read_failure(&error))?;
    let Some(text) = text else {
        let message = format!("key file {} does not exist", path.display());
        let hint = if args.local_key.is_some() {
            "set `update-policy local` for the zone, or pass BIND's session-keyfile with --local-key=FILE"
        } else if trusted.kind == KeyKind::DnsTimer {
            &format!("copy the name server's key: {}", trusted.install_command(path))
        } else {
            "check the path, or create a key with /usr/sbin/tsig-keygen -a hmac-sha256 peermon-key"
        };
        return Err(Failure::new(Exit::Usage, message, hint));
    };

    TsigKey::parse(&text).map(Some).map_err(|error| {
        let message = format!("the key file {} {error}", path.display());
        let hint = match error {
            TsigKeyError::MultipleKeys(_) => "copy the key that you need into a separate file with mode 0600",
            TsigKeyError::MissingName => "use the matching .key file from dnssec-keygen, with mode 0600",
            TsigKeyError::UnknownFormat
            | TsigKeyError::DnssecKey
            | TsigKeyError::WeakAlgorithm(_)
            | TsigKeyError::UnknownAlgorithm(_)
            | TsigKeyError::InvalidName
            | TsigKeyError::InvalidSecret => {
                "create a key with /usr/sbin/tsig-keygen -a hmac-sha256 peermon-key (hmac-sha384 and hmac-sha512 also work)"
            }
        };
        Failure::new(Exit::Usage, message, hint)
    })
}

fn owner_of(path: &Path) -> Option<u32> {
    Some(fs::symlink_metadata(path).ok()?.uid())
}

/// The timer's account, if `path` is the timer's key: that account owns it, or the system's settings name it.
///
/// The error for a wrong owner then advises giving the key to that account. Giving it to the caller would break the
/// timer.
fn timer_key_owners(path: &Path, settings: &LoadedSettings) -> Option<TrustedOwners> {
    let timer = TrustedOwners::dns_timer()?;
    if owner_of(path) == Some(timer.uid) {
        return Some(timer);
    }
    // An ordinary user's own file is not the timer's, because a personal crontab can use the system's settings too.
    if privileges::current_uid() != 0 && privileges::is_owned_by_current_user(path) {
        return None;
    }

    let system_paths = DaemonPaths::for_scope(DaemonScope::System, &settings.environment)?;
    let (system_settings, _) = FileSettings::read(&system_paths.settings).ok()?;
    (system_settings.dns.key_file? == std::path::absolute(path).ok()?).then_some(timer)
}

/// Rejects a key that was passed instead of a path, without echoing it.
fn reject_inline_key(path: &Path) -> Result<(), Failure> {
    let looks_like_a_key = path.to_string_lossy().to_ascii_lowercase().starts_with("hmac-");
    if looks_like_a_key && path.to_string_lossy().matches(':').count() >= 2 && !path.exists() {
        let hint = "other users may have seen this key in the process list; create a new one in a file that only you can \
         read";
        return Err(Failure::new(Exit::Usage, "--key-file takes the name of a file, not the key", hint));
    }
    Ok(())
}

fn read_failure(error: &SecretError) -> Failure {
    let hint = match error {
        SecretError::TooPermissive { .. }
        | SecretError::WrongOwner { .. }
        | SecretError::Symlink(_)
        | SecretError::Unreadable { .. } => error.hint(),
        SecretError::NotAFile(_) | SecretError::TooLarge(_) | SecretError::NotText(_) => None,
    };
    let hint = hint.unwrap_or_else(|| "use a text file that you own, with one key and mode 0600".to_owned());
    Failure::new(Exit::Usage, format_args!("key file: {error}"), hint)
}
