//! An event of one host, and its kinds.

use crate::facts::Severity;

#[derive(Clone, Copy, Debug)]
pub(super) struct Event<'a> {
    /// When it happened, in the history's steps of 5 s.
    pub step: u64,
    pub kind: EventKind<'a>,
    /// The reason for a drain, the text of a problem (`name: message`) or a detail of a departure. It may be empty.
    pub reason: &'a str,
}

/// What happened. Files, peers and clients get the text of [`EventKind::as_str`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum EventKind<'a> {
    Joined,
    Back,
    Drained,
    Undrained,
    Suspected,
    Left,
    Dead,
    /// A departure after which the host turned out to have been running.
    Unreachable,
    /// A problem began, or changed its severity.
    Problem(Severity),
    /// A problem ended.
    Recovered,
    /// A kind from a later version, which is kept as it is.
    Other(&'a str),
}

impl<'a> EventKind<'a> {
    /// The kinds that this version logs.
    pub const KNOWN: [Self; 11] = [
        Self::Joined,
        Self::Back,
        Self::Drained,
        Self::Undrained,
        Self::Suspected,
        Self::Left,
        Self::Dead,
        Self::Unreachable,
        Self::Problem(Severity::Warning),
        Self::Problem(Severity::Failing),
        Self::Recovered,
    ];

    pub fn parse(text: &'a str) -> Self {
        Self::KNOWN.into_iter().find(|kind| kind.as_str() == text).unwrap_or(Self::Other(text))
    }

    pub fn as_str(self) -> &'a str {
        match self {
            Self::Joined => "joined",
            Self::Back => "back",
            Self::Drained => "drained",
            Self::Undrained => "undrained",
            Self::Suspected => "suspected",
            Self::Left => "left",
            Self::Dead => "dead",
            Self::Unreachable => "unreachable",
            Self::Problem(severity) => severity.as_str(),
            Self::Recovered => "recovered",
            Self::Other(text) => text,
        }
    }
}

impl<'a> Event<'a> {
    pub fn is_departure(&self) -> bool {
        matches!(self.kind, EventKind::Suspected | EventKind::Left | EventKind::Dead)
    }

    pub fn problem_name(&self) -> &'a str {
        self.reason.split_once(": ").map_or(self.reason, |(name, _)| name)
    }

    /// The state of the host after the event. `None` for problems, unknown kinds and `Unreachable`, which set no state.
    pub fn state(&self) -> Option<&'a str> {
        match self.kind {
            // A host that is already drained when it joins has the drain's reason in its `Joined` event.
            EventKind::Joined if !self.reason.is_empty() => Some("drained"),
            EventKind::Joined | EventKind::Back | EventKind::Undrained => Some("up"),
            EventKind::Drained | EventKind::Suspected | EventKind::Left | EventKind::Dead => Some(self.kind.as_str()),
            EventKind::Unreachable | EventKind::Problem(_) | EventKind::Recovered | EventKind::Other(_) => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kinds_keep_their_text() {
        for text in "joined back drained undrained suspected left dead unreachable warning failing recovered".split(' ')
        {
            let kind = EventKind::parse(text);
            assert!(kind.as_str() == text && kind != EventKind::Other(text), "{text}");
        }
        assert_eq!(EventKind::parse("renamed").as_str(), "renamed");
    }
}
