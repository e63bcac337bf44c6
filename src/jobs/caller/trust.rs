//! Decides whether a login may get the user's whole environment, which can hold secrets.
//!
//! It must go to the user's own account, and something other than the host itself must vouch for the host's name: the
//! name service, the user's settings, or ssh's host check. See "Job environments" in `docs/security.md`.

use crate::cli::exit::{Exit, Failure};
use crate::cli::host_query::HostQuery;
use crate::client::Client;
use crate::launch::launcher::{LoginAccount, SshConnection};
use crate::launch::ssh::route::NameStatus;
use crate::model::HostName;

const EXPORT_HINT: &str = "use --export minimal with --env, or --export all";

/// Why a login must not get the environment.
#[derive(Clone, Debug)]
pub(crate) struct Distrust {
    pub reason: String,
    pub cause: DistrustCause,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DistrustCause {
    OtherAccount,
    /// The user's account cannot be looked up, or `ssh -G` has failed.
    UnknownAccount,
    UnansweredLookup,
    UnverifiedName,
}

impl Distrust {
    /// `None` for the user's own account on a host whose name is listed or resolves to it.
    fn of_account_and_name(ssh: &mut SshConnection) -> Option<Self> {
        let account = ssh.account();
        if let Some(reason) = account.problem() {
            let is_other = matches!(account, LoginAccount::Other(_));
            let cause = if is_other { DistrustCause::OtherAccount } else { DistrustCause::UnknownAccount };
            return Some(Self { reason, cause });
        }

        let cause = match ssh.name_status {
            NameStatus::Configured | NameStatus::Verified | NameStatus::Remembered => return None,
            NameStatus::Unanswered => DistrustCause::UnansweredLookup,
            NameStatus::Mismatched | NameStatus::Missing => DistrustCause::UnverifiedName,
        };
        Some(Self { reason: ssh.distrust_reason.clone()?, cause })
    }

    /// `None` if the login may get the environment. ssh's host check vouches for a name that does not resolve to the
    /// host. That needs a cluster key, because in an open network any stranger could join and offer a key to accept.
    pub(crate) fn of_login(ssh: &mut SshConnection, query: &HostQuery) -> Option<Self> {
        let distrust = Self::of_account_and_name(ssh)?;
        if distrust.cause != DistrustCause::UnverifiedName {
            return Some(distrust);
        }

        let obstacle = match query.settings.request(&query.daemon, Client::status) {
            Err(failure) => failure.message,
            Ok(answer) if !answer.reply.keyed => "the network has no cluster key".to_owned(),
            Ok(_) if !ssh.checks_host_key() => "StrictHostKeyChecking is neither yes nor ask".to_owned(),
            Ok(_) => {
                ssh.avoid_control_master();
                // The host must not supply the key of a name that belongs to another address.
                if ssh.name_status == NameStatus::Mismatched {
                    ssh.require_known_key();
                }
                return None;
            }
        };
        Some(Self { reason: format!("{}, and {obstacle}", distrust.reason), ..distrust })
    }

    /// The error of a job that cannot start without its environment.
    pub(super) fn to_failure(&self, host: &HostName) -> Failure {
        let hint = match self.cause {
            DistrustCause::OtherAccount | DistrustCause::UnknownAccount => EXPORT_HINT.to_owned(),
            DistrustCause::UnansweredLookup | DistrustCause::UnverifiedName => {
                format!("list the hosts that you trust in [ssh] names of peermon.toml, or {EXPORT_HINT}")
            }
        };
        Failure::new(Exit::Failed, format_args!("cannot send your environment to {host}: {}", self.reason), hint)
    }
}
