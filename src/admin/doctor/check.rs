//! The list of checks and constructors for their findings.

use crate::cli::render::doctor::{CheckVerdict, Finding};

/// A diagnostic check. Each has a row in docs/troubleshooting.md.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DoctorCheck {
    /// A daemon answers.
    Daemon,
    /// The configuration files are readable, valid and protected from other users.
    Files,
    /// The advertised address belongs to this host and is in the allowlist.
    Address,
    /// Peers can reach this host.
    Reached,
    /// The seed hosts respond.
    Seeds,
    /// No host name or address is duplicated.
    Twins,
    /// All hosts use the same version and interval.
    Mixture,
    /// The kernel is not dropping datagrams.
    Drops,
    /// Load, cores and memory are known and plausible.
    Figures,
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
        Self::Reached,
        Self::Seeds,
        Self::Twins,
        Self::Mixture,
        Self::Drops,
        Self::Figures,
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
            Self::Reached => "reached",
            Self::Seeds => "seeds",
            Self::Twins => "twins",
            Self::Mixture => "mixture",
            Self::Drops => "drops",
            Self::Figures => "figures",
            Self::Sensors => "sensors",
            Self::Sshd => "sshd",
            Self::Key => "key",
            Self::ClientPort => "client-port",
        }
    }

    pub(crate) fn ok(self, says: impl Into<String>) -> Finding {
        Finding { check: self.name(), verdict: CheckVerdict::Ok, says: says.into(), fix: None }
    }

    pub(crate) fn skip(self, why: impl Into<String>) -> Finding {
        Finding { check: self.name(), verdict: CheckVerdict::Skip, says: why.into(), fix: None }
    }

    pub(crate) fn warn(self, says: impl Into<String>, fix: impl Into<String>) -> Finding {
        Finding { check: self.name(), verdict: CheckVerdict::Warn, says: says.into(), fix: Some(fix.into()) }
    }

    pub(crate) fn fail(self, says: impl Into<String>, fix: impl Into<String>) -> Finding {
        Finding { check: self.name(), verdict: CheckVerdict::Fail, says: says.into(), fix: Some(fix.into()) }
    }
}
