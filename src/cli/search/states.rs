//! The words that views print for a state. The filter matches them as a whole, so `down` does not find `downstairs`.

use std::sync::LazyLock;

use crate::cli::render::gpus::SET_ASIDE_LABEL;
use crate::facts::{GpuState, Severity, UserPresence, drain_of, unavailable_reason};
use crate::history::EventKind;
use crate::model::job::JobState;
use crate::model::{HostState, HostView};

/// From this load per core, in percent, a host is busy. The dashboard's legend shows the same limit.
const BUSY_LOAD_PERCENT: u32 = 50;

/// Every word for a state. The kinds of events include the severities of problems.
pub(super) static STATES: LazyLock<Vec<&str>> = LazyLock::new(|| {
    let mut states = vec![SET_ASIDE_LABEL];
    states.extend(Condition::ALL.into_iter().flat_map(Condition::words));
    states.extend(HostState::ALL.map(HostState::as_str));
    states.extend(GpuState::ALL.map(GpuState::as_str));
    states.extend([JobState::Running, JobState::Waiting, JobState::Stalled].map(JobState::name));
    states.extend(EventKind::KNOWN.map(EventKind::as_str));
    states
});

/// What a badge, tile or card says about a host, besides its liveness and the severity of its problems.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Condition {
    Up,
    Down,
    ShutDown,
    Drained,
    Collector,
    NeedsAttention,
    InUse,
    Locked,
    Unavailable,
    Busy,
    LowLoad,
    Free,
    FreeGpu,
}

impl Condition {
    const ALL: [Self; 13] = [
        Self::Up,
        Self::Down,
        Self::ShutDown,
        Self::Drained,
        Self::Collector,
        Self::NeedsAttention,
        Self::InUse,
        Self::Locked,
        Self::Unavailable,
        Self::Busy,
        Self::LowLoad,
        Self::Free,
        Self::FreeGpu,
    ];

    /// The usual wording, followed by the others.
    pub(super) fn words(self) -> &'static [&'static str] {
        match self {
            Self::Up => &["up"],
            Self::Down => &["down"],
            Self::ShutDown => &["shut down"],
            Self::Drained => &["drained"],
            Self::Collector => &["collector"],
            Self::NeedsAttention => &["needs attention", "need attention"],
            Self::InUse => &["in use", "console in use"],
            Self::Locked => &["locked", "console locked"],
            Self::Unavailable => &["unavailable"],
            Self::Busy => &["busy"],
            Self::LowLoad => &["low load"],
            Self::Free => &["free"],
            Self::FreeGpu => &["gpus free", "gpu free", "free gpus", "free gpu"],
        }
    }

    pub fn as_str(self) -> &'static str {
        self.words()[0]
    }

    /// Whether the host is down, drained, a collector or simply up.
    pub fn of(host: &HostView) -> Self {
        match host.state {
            HostState::Suspect | HostState::Left | HostState::Dead => Self::Down,
            HostState::Fresh | HostState::Late if drain_of(host).is_some() => Self::Drained,
            HostState::Fresh | HostState::Late if host.collector => Self::Collector,
            HostState::Fresh | HostState::Late => Self::Up,
        }
    }
}

/// The word on the host's tile. A host is `free` only if its console is known to be unused.
pub(crate) fn availability(host: &HostView, show_users: bool) -> &'static str {
    let console = is_console_in_use(host, show_users);
    let load_percent = host.load1_hundredths.zip(host.cores).map(|(load, cores)| load / cores.max(1));

    let condition = match (Condition::of(host), Severity::worst_on_host(host)) {
        _ if host.state == HostState::Left => return host.state.as_str(),
        (state @ (Condition::Down | Condition::Drained), _) | (state @ Condition::Collector, None) => state,
        (Condition::Up, _) if console == Some(true) => Condition::InUse,
        (_, Some(severity)) => return severity.as_str(),
        _ if unavailable_reason(host).is_some() => Condition::Unavailable,
        _ if load_percent >= Some(BUSY_LOAD_PERCENT) => Condition::Busy,
        _ if console.is_none() => Condition::LowLoad,
        _ => Condition::Free,
    };
    condition.as_str()
}

/// Whether a user is logged in at the console, even if the session is locked. `None` if that is unknown or hidden.
pub(crate) fn is_console_in_use(host: &HostView, show_users: bool) -> Option<bool> {
    if !show_users || !host.state.is_available() {
        return None;
    }
    UserPresence::is_seat_taken(host)
}

/// Whether a user is logged in at the console, but that session is locked or inactive. The field `console` is then false.
pub(crate) fn is_console_locked(host: &HostView, show_users: bool) -> bool {
    let is_active = UserPresence::from_host(host).is_some_and(|presence| presence.console);
    is_console_in_use(host, show_users) == Some(true) && !is_active
}
