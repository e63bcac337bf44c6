//! Decides whether a host is eligible, and gives the reason if it is not.

use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;
use std::time::Duration;

use super::filter::Filter;
use super::policy::Policy;
use crate::facts::{Presence, Pressure, drain_of};
use crate::model::{HostName, HostNameError, HostState, HostView, NodeId};

/// A host where all tasks waited for memory for such a part of the last 10 s, in percent, does little but swap: one more makes it worse for all.
const MEMORY_PRESSURE_MAX: u8 = 20;

/// A host as somebody typed it: an address, a full name, or a name without its domain.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HostPattern {
    /// One of the host's addresses.
    Address(IpAddr),
    /// Its name. Where either has no domain, what stands before the first dot counts.
    Name(HostName),
}

impl HostPattern {
    /// Whether `host` is meant.
    #[must_use]
    pub fn matches(&self, host: &HostView) -> bool {
        match self {
            Self::Address(address) => {
                host.address == *address
                    || host.addresses.contains(address)
                    || host.name.as_str().parse() == Ok(*address)
            }
            Self::Name(typed) => {
                let (typed, name) = (without_dot(typed.as_str()), without_dot(host.name.as_str()));
                let before_dot = |name| str::split(name, '.').next().unwrap_or_default();
                let is_whole = typed.contains('.') && name.contains('.');
                let (typed, name) = if is_whole { (typed, name) } else { (before_dot(typed), before_dot(name)) };
                typed.eq_ignore_ascii_case(name)
            }
        }
    }
}

/// A name may be typed, or told, with a dot at its end.
fn without_dot(name: &str) -> &str {
    name.strip_suffix('.').unwrap_or(name)
}

impl FromStr for HostPattern {
    type Err = HostNameError;

    fn from_str(text: &str) -> Result<Self, HostNameError> {
        let bare = text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(text);
        match bare.parse::<IpAddr>() {
            Ok(address) => Ok(Self::Address(address.to_canonical())),
            Err(_) => without_dot(text).parse().map(Self::Name),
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

/// Which hosts, and which of them are the best.
#[derive(Clone, Debug, PartialEq)]
pub struct Criteria {
    /// What makes a host good.
    pub policy: Policy,
    /// Hosts to leave out.
    pub exclude: Vec<HostPattern>,
    /// This host, where it is to be left out.
    pub exclude_self: Option<NodeId>,
    /// Hosts whose figures are older are left out.
    pub max_age: Option<Duration>,
    /// All of these must hold.
    pub filters: Vec<Filter>,
}

impl Criteria {
    /// All hosts that are offered, by `policy`.
    #[must_use]
    pub fn all(policy: Policy) -> Self {
        Self { policy, exclude: Vec::new(), exclude_self: None, max_age: None, filters: Vec::new() }
    }

    /// Why `host` is not eligible; `None`: it is.
    #[must_use]
    pub fn leaves_out(&self, host: &HostView) -> Option<LeftOut> {
        match host.state {
            HostState::Fresh | HostState::Late => {}
            HostState::Suspect => return Some(LeftOut::Suspect),
            HostState::Left => return Some(LeftOut::Left),
            HostState::Dead => return Some(LeftOut::Dead),
        }
        if host.collector {
            return Some(LeftOut::Collector);
        }
        if host.not_offered {
            let is_taken = Presence::of(host).is_some_and(|there| there.console);
            return Some(match drain_of(host) {
                Some(drain) => LeftOut::Drained(drain.reason),
                None if is_taken => LeftOut::Console,
                None => LeftOut::NotOffered,
            });
        }
        if host.load1_hundredths.is_none() {
            return Some(LeftOut::LoadUnknown);
        }
        if host.cores.is_none() {
            return Some(LeftOut::CoresUnknown);
        }
        // PeerMon 1.1 knew nothing of that.
        let waits = Pressure::of(host).map_or(0, |pressure| pressure.memory);
        if waits >= MEMORY_PRESSURE_MAX && !self.policy.is_classic() {
            return Some(LeftOut::Swaps(waits));
        }
        self.passes_over(host)
    }

    /// Why what was asked for does not mean `host`, whatever state it is in; `None`: it does.
    #[must_use]
    pub fn passes_over(&self, host: &HostView) -> Option<LeftOut> {
        if self.exclude_self == Some(host.id) {
            return Some(LeftOut::Own);
        }
        if let Some(pattern) = self.exclude.iter().find(|pattern| pattern.matches(host)) {
            return Some(LeftOut::Excluded(pattern.to_string()));
        }
        if self.max_age.is_some_and(|max| Duration::from_millis(host.age_hundredths.saturating_mul(10)) > max) {
            return Some(LeftOut::TooOld);
        }
        let failing = self.filters.iter().find(|filter| filter.accepts(host) != Some(true));
        failing.map(|filter| LeftOut::Unfit(filter.why_not(host)))
    }
}

/// Why a host is not eligible. A reason may carry a text, which must be safe for a terminal.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LeftOut {
    /// It uses the data and offers no resources.
    Collector,
    /// It says that nobody may send work there.
    NotOffered,
    /// Somebody said that it takes no work, and why.
    Drained(String),
    /// Somebody sits there, and it takes no work then.
    Console,
    /// All its tasks wait for memory, for such a part of the time in percent.
    Swaps(u8),
    /// Its load could not be read.
    LoadUnknown,
    /// Its cores could not be read.
    CoresUnknown,
    /// `--exclude-self`
    Own,
    /// `--exclude`, and the name or address there that means it.
    Excluded(String),
    /// `--max-age`
    TooOld,
    /// `--where`, and the part of it that is not so there.
    Unfit(String),
    /// A watcher believes that it has crashed.
    Suspect,
    /// It said that it leaves.
    Left,
    /// Nothing was heard of it for long.
    Dead,
    /// Nobody but itself can mean it by its address.
    Nowhere,
    /// `dns-update` only: none of its addresses can be published.
    NoAddress,
    /// `dns-update` only: it is neither in a network that is accepted nor in one of this host.
    OtherNetwork,
    /// `ssh` only: it is called otherwise than the user's own hosts.
    OtherName,
    /// `--wait`: others are before.
    OthersTurn,
}

impl LeftOut {
    /// For people who count them.
    #[must_use]
    pub fn short(&self) -> &'static str {
        match self {
            Self::Collector => "collector",
            Self::NotOffered => "unavailable",
            Self::Drained(_) => "drained",
            Self::Console => "in use at the console",
            Self::Swaps(_) => "short of memory",
            Self::LoadUnknown => "with unknown load",
            Self::CoresUnknown => "with unknown core count",
            Self::Own => "by --exclude-self",
            Self::Excluded(_) => "by --exclude",
            Self::TooOld => "older than --max-age",
            Self::Unfit(_) => "not matching",
            Self::Suspect => "suspect",
            Self::Left => "left",
            Self::Dead => "dead",
            Self::Nowhere => "with an unusable address",
            Self::NoAddress => "without an address to publish",
            Self::OtherNetwork => "in other networks",
            Self::OtherName => "not in [ssh] names",
            Self::OthersTurn => "not reserved for this request",
        }
    }
}

/// For people who ask why.
impl fmt::Display for LeftOut {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let why = match self {
            Self::Excluded(pattern) => return write!(f, "matches --exclude {pattern}"),
            Self::Drained(reason) => return write!(f, "drained: {reason}"),
            Self::Unfit(part) => return write!(f, "does not match {part}"),
            Self::Swaps(percent) => {
                return write!(f, "short of memory: all tasks are stalled {percent}% of the time");
            }
            Self::Collector => "collector: does not accept work",
            Self::NotOffered => "reports that it is unavailable",
            Self::Console => "in use at the console ([host] console is set to exclude)",
            Self::LoadUnknown => "its load is unknown",
            Self::CoresUnknown => "its core count is unknown",
            Self::Own => "this host (--exclude-self)",
            Self::TooOld => "older than --max-age",
            Self::Suspect => "suspect: not responding",
            Self::Left => "left: its daemon was stopped or the host was shut down",
            Self::Dead => "dead: stopped reporting",
            Self::Nowhere => "its address is not usable from this host",
            Self::NoAddress => "none of its addresses can be published",
            Self::OtherNetwork => "its address is outside valid_ips and this host's networks (see --only-network)",
            Self::OtherName => "its name does not match [ssh] names",
            Self::OthersTurn => "not needed, or reserved for an earlier request",
        };
        f.write_str(why)
    }
}
