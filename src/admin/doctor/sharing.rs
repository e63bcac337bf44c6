//! The checks of `peermon doctor` for a user of a *shared network*: one whose daemons run under the account of another
//! user, its *owner*.

use super::check::DoctorCheck;
use super::input::DoctorInput;
use crate::cli::render::doctor::{CheckVerdict, Finding};
use crate::cli::settings::shared_network_hint;
use crate::os::process::privileges;

/// The finding that replaces `check` on a shared network, or `None` to run the check as usual.
pub(crate) fn shared_network_finding(input: &DoctorInput, check: DoctorCheck) -> Option<Finding> {
    let owner = input.selected_daemon.shared_network_owner()?;
    match (check, &input.running_daemon) {
        (DoctorCheck::Daemon, Err(error)) => {
            let hint = shared_network_hint(error, owner);
            Some(check.fail(error.to_string(), hint.unwrap_or_else(|| format!("ask {owner} to run peermon doctor"))))
        }
        (DoctorCheck::Files | DoctorCheck::Sensors | DoctorCheck::ClientPort, _)
        | (DoctorCheck::Address | DoctorCheck::Key, Err(_)) => {
            Some(check.skip(format!("only {owner}, who owns the network, can check this")))
        }
        _ => None,
    }
}

/// The additional finding of a user who has run `peermon net join`.
pub(crate) fn check_membership(input: &DoctorInput) -> Option<Finding> {
    let owner = input.joined_network_owner.as_deref()?;
    let finding = |verdict, message, fix| Some(Finding { check: "sharing", verdict, message, fix });

    let Some(uid) = privileges::uid_of_user(owner) else {
        let fix = "use a host of that network, or run peermon net leave".to_owned();
        return finding(
            CheckVerdict::Fail,
            format!("you joined the network of {owner}, but this host has no such user"),
            Some(fix),
        );
    };
    if privileges::is_executable_owned_by(uid) {
        let fix = "install your own copy, for example with install.sh --user".to_owned();
        return finding(
            CheckVerdict::Fail,
            format!("this executable belongs to {owner}, who could change it"),
            Some(fix),
        );
    }

    match input.environment.daemon_env_var_name() {
        Some(variable) if input.selected_daemon.shared_network_owner() != Some(owner) => finding(
            CheckVerdict::Warn,
            format!("you joined the network of {owner}, but {variable} selects another daemon"),
            Some(format!("unset {variable}, or run peermon net leave")),
        ),
        Some(_) | None => finding(CheckVerdict::Ok, format!("you joined the network of {owner}"), None),
    }
}
