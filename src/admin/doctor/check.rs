//! The list of the checks of `peermon doctor`, and constructors for their *findings*: a verdict, a message and, for a
//! problem, a fix.

use crate::cli::render::doctor::{CheckVerdict, Finding};

/// A diagnostic check. Each has an entry in packaging/man/src/peermon-doctor.txt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DoctorCheck {
    /// A daemon answers.
    Daemon,
    /// The configuration files are readable, valid and protected from other users.
    Files,
    /// The advertised address belongs to this host and is in the allowlist.
    Address,
    /// Peers can reach this host.
    Reachability,
    /// The seed hosts respond.
    Seeds,
    /// No host name or address is duplicated.
    Duplicates,
    /// All hosts use the same version and interval.
    MixedVersions,
    /// The kernel is not dropping datagrams.
    Drops,
    /// Load, cores and memory are known and plausible.
    Metrics,
    /// GPU monitoring and the scripts in facts.d work.
    Sensors,
    /// sshd accepts connections.
    Sshd,
    /// The network is protected by a cluster key.
    Key,
    /// No untrusted process listens on the client port.
    ClientPort,
}

impl DoctorCheck {
    /// All checks in output order: prerequisites first.
    pub const ALL: [Self; 13] = [
        Self::Daemon,
        Self::Files,
        Self::Address,
        Self::Reachability,
        Self::Seeds,
        Self::Duplicates,
        Self::MixedVersions,
        Self::Drops,
        Self::Metrics,
        Self::Sensors,
        Self::Sshd,
        Self::Key,
        Self::ClientPort,
    ];

    /// The stable name used in JSON output.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Daemon => "daemon",
            Self::Files => "files",
            Self::Address => "address",
            Self::Reachability => "reached",
            Self::Seeds => "seeds",
            Self::Duplicates => "twins",
            Self::MixedVersions => "mixture",
            Self::Drops => "drops",
            Self::Metrics => "figures",
            Self::Sensors => "sensors",
            Self::Sshd => "sshd",
            Self::Key => "key",
            Self::ClientPort => "client-port",
        }
    }

    pub(crate) fn ok(self, message: impl Into<String>) -> Finding {
        Finding { check: self.name(), verdict: CheckVerdict::Ok, message: message.into(), fix: None }
    }

    pub(crate) fn skip(self, reason: impl Into<String>) -> Finding {
        Finding { check: self.name(), verdict: CheckVerdict::Skip, message: reason.into(), fix: None }
    }

    pub(crate) fn warn(self, message: impl Into<String>, fix: impl Into<String>) -> Finding {
        Finding { check: self.name(), verdict: CheckVerdict::Warn, message: message.into(), fix: Some(fix.into()) }
    }

    pub(crate) fn fail(self, message: impl Into<String>, fix: impl Into<String>) -> Finding {
        Finding { check: self.name(), verdict: CheckVerdict::Fail, message: message.into(), fix: Some(fix.into()) }
    }
}
