//! Decides whether a host is eligible, and gives the reason if it is not.

use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;
use std::time::Duration;

use super::filter::Filter;
use super::policy::Policy;
use crate::facts::{Pressure, UserPresence, drain_of, is_isolated};
use crate::model::{HostName, HostNameError, HostState, HostView, NodeId};

/// A host as a user specifies it: an address, a full name, or a name without its domain.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HostPattern {
    /// One of the host's addresses.
    Address(IpAddr),
    /// The host's name. If either name lacks a domain, only the first labels are compared.
    Name(HostName),
}

impl HostPattern {
    /// Whether this matches `host`.
    #[must_use]
    pub fn matches(&self, host: &HostView) -> bool {
        match self {
            Self::Address(address) if host.address == *address || host.addresses.contains(address) => true,
            Self::Address(_) | Self::Name(_) => self.matches_name(&host.name),
        }
    }

    /// Whether this matches a host of which only the name is known.
    #[must_use]
    pub fn matches_name(&self, name: &HostName) -> bool {
        match self {
            Self::Address(address) => name.as_str().parse() == Ok(*address),
            Self::Name(pattern_name) => {
                let pattern_name = strip_trailing_dot(pattern_name.as_str());
                let name = strip_trailing_dot(name.as_str());
                let first_label = |name| str::split(name, '.').next().unwrap_or_default();
                let are_both_fqdns = pattern_name.contains('.') && name.contains('.');
                let (pattern_name, name) =
                    if are_both_fqdns { (pattern_name, name) } else { (first_label(pattern_name), first_label(name)) };
                pattern_name.eq_ignore_ascii_case(name)
            }
        }
    }
}

/// The hosts called exactly `name` or, failing that, those that it matches as a [`HostPattern`] if they share one name.
#[must_use]
pub fn find_hosts_by_name<'a>(hosts: &'a [HostView], name: &str) -> Vec<&'a HostView> {
    let mut found: Vec<&HostView> = hosts.iter().filter(|host| host.name.as_str() == name).collect();
    if found.is_empty()
        && let Ok(pattern) = name.parse::<HostPattern>()
    {
        found.extend(hosts.iter().filter(|host| pattern.matches(host)));
    }
    if found.iter().all(|host| host.name == found[0].name) { found } else { Vec::new() }
}

/// Either name may have a trailing dot.
fn strip_trailing_dot(name: &str) -> &str {
    name.trim_suffix('.')
}

impl FromStr for HostPattern {
    type Err = HostNameError;

    fn from_str(text: &str) -> Result<Self, HostNameError> {
        let text_without_brackets = text.strip_circumfix('[', ']').unwrap_or(text);
        match text_without_brackets.parse::<IpAddr>() {
            Ok(address) => Ok(Self::Address(address.to_canonical())),
            Err(_) => strip_trailing_dot(text).parse().map(Self::Name),
        }
    }
}

impl fmt::Display for HostPattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Address(address) => address.fmt(f),
            Self::Name(name) => name.fmt(f),
        }
    }
}

/// The filters and the ranking policy of a request.
#[derive(Clone, Debug, PartialEq)]
pub struct SelectionCriteria {
    /// The ranking policy.
    pub policy: Policy,
    /// Whether the CPU's clock matters, which it does not for work on GPUs.
    pub prefers_faster_hosts: bool,
    /// Whether a little load counts as users instead of keeping a host out of the tie. This suits logins, whose users
    /// compute later, but not work that starts at once.
    pub counts_stray_load: bool,
    /// Hosts to exclude.
    pub exclude: Vec<HostPattern>,
    /// This host, if it is excluded.
    pub exclude_self: Option<NodeId>,
    /// Hosts with older metrics are excluded.
    pub max_age: Option<Duration>,
    /// Filters that must all match.
    pub filters: Vec<Filter>,
}

impl SelectionCriteria {
    /// Ranks all available hosts by `policy`.
    #[must_use]
    pub fn unfiltered(policy: Policy) -> Self {
        Self {
            policy,
            prefers_faster_hosts: true,
            counts_stray_load: false,
            exclude: Vec::new(),
            exclude_self: None,
            max_age: None,
            filters: Vec::new(),
        }
    }

    /// Why `host` is not eligible, or `None` if it is.
    #[must_use]
    pub fn exclusion_reason(&self, host: &HostView) -> Option<ExclusionReason> {
        match host.state {
            HostState::Fresh | HostState::Late => {}
            HostState::Suspect => return Some(ExclusionReason::Suspect),
            HostState::Left => return Some(ExclusionReason::Left),
            HostState::Dead => return Some(ExclusionReason::Dead),
        }
        if host.collector {
            return Some(ExclusionReason::Collector);
        }
        if host.not_offered {
            let is_console_in_use = UserPresence::from_host(host).is_some_and(|presence| presence.console);
            return Some(match drain_of(host) {
                Some(drain) => ExclusionReason::Drained(drain.reason),
                None if is_console_in_use => ExclusionReason::ConsoleInUse,
                None if is_isolated(host) => ExclusionReason::Isolated,
                None => ExclusionReason::Unavailable,
            });
        }

        if host.load1_hundredths.is_none() {
            return Some(ExclusionReason::LoadUnknown);
        }
        if host.cores.is_none() {
            return Some(ExclusionReason::CoresUnknown);
        }

        // PeerMon 1.1 had no such check.
        let pressure = Pressure::from_host(host).unwrap_or_default();
        if pressure.is_thrashing() && !self.policy.is_classic_policy() {
            return Some(ExclusionReason::Thrashing(pressure.memory));
        }
        self.exclusion_reason_from_filters(host)
    }

    /// Why the request's filters exclude `host`, regardless of its state, or `None` if they do not.
    #[must_use]
    pub fn exclusion_reason_from_filters(&self, host: &HostView) -> Option<ExclusionReason> {
        if self.exclude_self == Some(host.id) {
            return Some(ExclusionReason::LocalHost);
        }
        if let Some(pattern) = self.exclude.iter().find(|pattern| pattern.matches(host)) {
            return Some(ExclusionReason::ExcludedByPattern(pattern.to_string()));
        }
        if self.max_age.is_some_and(|max| Duration::from_millis(host.age_hundredths.saturating_mul(10)) > max) {
            return Some(ExclusionReason::TooOld);
        }
        let failing_filter = self.filters.iter().find(|filter| filter.evaluate(host) != Some(true));
        failing_filter.map(|filter| ExclusionReason::FilterMismatch(filter.explain_mismatch(host)))
    }
}

/// Why a host is not eligible. A reason may carry a text, which must be safe for a terminal.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ExclusionReason {
    /// The host is a collector.
    Collector,
    /// The host reports that it is unavailable.
    Unavailable,
    /// The host is drained, for this reason.
    Drained(String),
    /// The console is in use, and the host accepts no work in that case.
    ConsoleInUse,
    /// Its reports arrive, but it hears no peer.
    Isolated,
    /// All its tasks are stalled on memory for this percentage of the time.
    Thrashing(u8),
    /// Its load could not be read.
    LoadUnknown,
    /// Its cores could not be read.
    CoresUnknown,
    /// `--exclude-self`
    LocalHost,
    /// `--exclude`, with the entry that matches.
    ExcludedByPattern(String),
    /// `--max-age`
    TooOld,
    /// `--where`, with the condition that fails.
    FilterMismatch(String),
    /// A watcher suspects that it has crashed.
    Suspect,
    /// It announced its departure.
    Left,
    /// Its last report has expired.
    Dead,
    /// Other hosts cannot reach it at its address.
    UnusableAddress,
    /// `dns-update` only: none of its addresses can be published.
    NoPublishableAddress,
    /// `dns-update` only: it is neither in an allowed network nor in one of this host's.
    OtherNetwork,
    /// `dns-update` and `mpigen` only: its sshd is down.
    SshdDown,
    /// `mpigen` only: Open MPI cannot create its files in `/tmp`.
    TmpFull,
    /// `mpigen` only: the user's last login there failed recently.
    LoginFailed,
    /// `mpigen` only: ssh would ask about its key, or reject it.
    UnknownHostKey,
    /// `ssh` only: its name does not match `[ssh] names`.
    UntrustedName,
    /// `--wait`: other requests are ahead in the queue.
    QueuedBehindOthers,
}

impl ExclusionReason {
    /// The short form, for counts of excluded hosts.
    #[must_use]
    pub fn short_label(&self) -> &'static str {
        match self {
            Self::Collector => "collector",
            Self::Unavailable => "unavailable",
            Self::Drained(_) => "drained",
            Self::ConsoleInUse => "in use at the console",
            Self::Isolated => "isolated",
            Self::Thrashing(_) => "short of memory",
            Self::LoadUnknown => "with unknown load",
            Self::CoresUnknown => "with unknown core count",
            Self::LocalHost => "by --exclude-self",
            Self::ExcludedByPattern(_) => "by --exclude",
            Self::TooOld => "older than --max-age",
            Self::FilterMismatch(_) => "not matching",
            Self::Suspect => "suspect",
            Self::Left => "left",
            Self::Dead => "dead",
            Self::UnusableAddress => "with an unusable address",
            Self::NoPublishableAddress => "without an address to publish",
            Self::OtherNetwork => "in other networks",
            Self::SshdDown => "without sshd",
            Self::TmpFull => "with a full /tmp",
            Self::LoginFailed => "with a failed login",
            Self::UnknownHostKey => "with an unknown host key",
            Self::UntrustedName => "not in [ssh] names",
            Self::QueuedBehindOthers => "not reserved for this request",
        }
    }
}

/// The long form, for `--explain`.
impl fmt::Display for ExclusionReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let reason = match self {
            Self::ExcludedByPattern(pattern) => return write!(f, "matches --exclude {pattern}"),
            Self::Drained(reason) => return write!(f, "drained: {reason}"),
            Self::FilterMismatch(condition) => return write!(f, "does not match {condition}"),
            Self::Thrashing(percent) => {
                return write!(f, "short of memory: all tasks are stalled {percent}% of the time");
            }
            Self::Collector => "collector: does not accept work",
            Self::Unavailable => "reports that it is unavailable",
            Self::ConsoleInUse => "in use at the console ([host] console is set to exclude)",
            Self::Isolated => "isolated: it sends gossip but receives none; run peermon doctor on it",
            Self::LoadUnknown => "its load is unknown",
            Self::CoresUnknown => "its core count is unknown",
            Self::LocalHost => "this host (--exclude-self)",
            Self::TooOld => "older than --max-age",
            Self::Suspect => "suspect: not responding",
            Self::Left => "left: its daemon was stopped or the host was shut down",
            Self::Dead => "dead: stopped reporting",
            Self::UnusableAddress => "its address is not usable from this host",
            Self::NoPublishableAddress => "none of its addresses can be published",
            Self::OtherNetwork => "its address is outside valid_ips and this host's networks (see --only-network)",
            Self::SshdDown => "its sshd is down",
            Self::TmpFull => "its /tmp is full",
            Self::LoginFailed => "your login failed recently; 'peermon ssh-config prepare' checks again",
            Self::UnknownHostKey => "ssh does not know its key; 'peermon ssh-config prepare' records it",
            Self::UntrustedName => "its name does not match [ssh] names",
            Self::QueuedBehindOthers => "not needed, or reserved for an earlier request",
        };
        f.write_str(reason)
    }
}
