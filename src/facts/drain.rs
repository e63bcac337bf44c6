//! Tells peers that a host is *drained*, so that it gets no new work: by whom, why, since when and until when.
//!
//! The start is relative to the host's boot, so clocks need not agree.

use super::body::HostFacts;
use super::fact::{Fact, FactKind};
use super::fields::{Field, HostDetailSection, Unit, Value, number, text};
use crate::model::{HostView, OptionalFacts, is_unprintable};

/// The name of the only text field that may be non-ASCII.
pub const DRAIN_REASON_FIELD: &str = "drain_reason";

/// The name of the field that holds the expiry as a Unix time.
pub const DRAINED_UNTIL_FIELD: &str = "drained_until";

/// The basic fact. Layout: uptime at the start (4 bytes), length of the author (1),
/// author, reason in ASCII.
const FACT_NUMBER: u32 = 26;

/// What the basic fact cannot express. Layout: seconds drained before the boot (4 bytes), expiry or zero (4), reason in
/// UTF-8 unless it is ASCII.
const DRAIN_DETAILS_FACT_NUMBER: u32 = 41;

/// Maximum length of a reason in characters.
pub const REASON_CHARS_MAX: usize = 64;

/// Maximum length of a reason in bytes: all host metadata must fit in one record.
const REASON_BYTES_MAX: usize = 128;

/// Longer user names are truncated.
pub const AUTHOR_LEN_MAX: usize = 16;

/// The author of a drain that a failing health check causes.
pub const HEALTH_DRAIN_AUTHOR: &str = "a check";

/// The author of the drain during boot and shutdown.
pub const SHUTDOWN_DRAIN_AUTHOR: &str = "/run/nologin";

pub(super) const DRAIN_FACT: Fact = Fact::optional(
    FACT_NUMBER,
    FactKind::Metadata,
    &[
        Field::new("drained", "DRAINED", "whether the host is drained and gets no new work", Unit::Flag, |host| {
            Value::Flag(from_host(host).is_some())
        }),
        Field::new(DRAIN_REASON_FIELD, "REASON", "why the host was drained", Unit::Text, |host| {
            text(from_host(host).map(|drain| drain.reason).unwrap_or_default())
        })
        .with_detail_row(HostDetailSection::Drain, "Reason"),
        Field::new("drained_by", "USER", "user, file or check that drained the host", Unit::Text, |host| {
            text(from_host(host).map(|drain| drain.author).unwrap_or_default())
        })
        .with_detail_row(HostDetailSection::Drain, "Drained by"),
        Field::new("drained_seconds", "SINCE", "time since the host was drained", Unit::Seconds, |host| {
            number(from_host(host).and_then(|drain| drain.seconds_since_drained(host)))
        })
        .with_detail_row(HostDetailSection::Drain, "Drained for")
        .may_be_unknown(),
    ],
    // The first closure validates received bytes. The second decides whether a change must be broadcast.
    |bytes| read(bytes).is_some(),
    |published, current| {
        fact_bytes_without_start_time(published, FACT_NUMBER) != fact_bytes_without_start_time(current, FACT_NUMBER)
    },
);

pub(super) const DRAIN_DETAILS_FACT: Fact = Fact::optional(
    DRAIN_DETAILS_FACT_NUMBER,
    FactKind::Metadata,
    &[Field::new(DRAINED_UNTIL_FIELD, "UNTIL", "when the drain expires, in Unix seconds", Unit::Count, |host| {
        number(from_host(host).and_then(|drain| drain.until))
    })
    .with_detail_row(HostDetailSection::Drain, "Until")
    .may_be_unknown()],
    |bytes| decode_drain_details(bytes).is_some(),
    |published, current| {
        fact_bytes_without_start_time(published, DRAIN_DETAILS_FACT_NUMBER)
            != fact_bytes_without_start_time(current, DRAIN_DETAILS_FACT_NUMBER)
    },
);

/// The bytes that decide whether a change is broadcast. They exclude the start, which is derived from two clocks and
/// can jitter by a second.
fn fact_bytes_without_start_time(facts: &HostFacts, number: u32) -> Option<&[u8]> {
    facts.metadata_facts.get(number)?.get(4..)
}

/// A drain as peers see it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Drain {
    /// A login name, or the file that causes the drain.
    pub author: String,
    /// Why the host is drained.
    pub reason: String,
    /// Start in seconds after the host's boot; negative if the host has rebooted since.
    pub start_seconds_after_boot: i64,
    /// Expiry in Unix seconds.
    pub until: Option<u64>,
}

/// The reason as it is published: trimmed, truncated, and without characters that control a terminal or reorder text.
#[must_use]
pub fn sanitize_drain_reason(reason: &str) -> String {
    let printable_chars = reason.trim().chars().filter(|char| !is_unprintable(*char));
    let mut sanitized_reason: String = printable_chars.take(REASON_CHARS_MAX).collect();
    while sanitized_reason.len() > REASON_BYTES_MAX {
        sanitized_reason.pop();
    }
    sanitized_reason.trim().to_owned()
}

fn printable_ascii(text: &str, max: usize) -> String {
    text.chars().filter(|char| *char == ' ' || char.is_ascii_graphic()).take(max).collect::<String>().trim().to_owned()
}

fn clamp_to_u32(seconds: impl Into<i128>) -> u32 {
    u32::try_from(seconds.into().max(0)).unwrap_or(u32::MAX)
}

impl Drain {
    /// A drain without expiry that began `seconds` ago on a host that has been up for `uptime`.
    #[must_use]
    pub fn new(author: &str, reason: &str, seconds: u64, uptime: Option<u64>) -> Self {
        let start_seconds_after_boot =
            uptime.map_or(0, |uptime| i64::from(clamp_to_u32(uptime)) - i64::from(clamp_to_u32(seconds)));
        Self {
            author: printable_ascii(author, AUTHOR_LEN_MAX),
            reason: sanitize_drain_reason(reason),
            start_seconds_after_boot,
            until: None,
        }
    }

    /// Adds the drain to this host's facts, replacing any other, and marks the host unavailable.
    pub fn add_to_facts(&self, facts: &mut HostFacts) {
        let ascii_reason = self.reason.replace(|char: char| !char.is_ascii(), "?");
        let len = [self.author.len() as u8];
        let bytes = [
            &clamp_to_u32(self.start_seconds_after_boot).to_be_bytes()[..],
            &len,
            self.author.as_bytes(),
            ascii_reason.as_bytes(),
        ]
        .concat();
        facts.metadata_facts.put(FACT_NUMBER, &bytes);
        facts.refuses_new_jobs = true;

        let non_ascii_reason = if self.reason.is_ascii() { "" } else { &self.reason };
        let seconds_before_boot = clamp_to_u32(-self.start_seconds_after_boot);
        let until = clamp_to_u32(self.until.unwrap_or(0));
        let details =
            [&seconds_before_boot.to_be_bytes()[..], &until.to_be_bytes(), non_ascii_reason.as_bytes()].concat();
        // Omit the details if they add nothing.
        if details.iter().all(|byte| *byte == 0) {
            facts.metadata_facts.remove(DRAIN_DETAILS_FACT_NUMBER);
        } else {
            facts.metadata_facts.put(DRAIN_DETAILS_FACT_NUMBER, &details);
        }
    }

    /// Whether a user ordered the drain. The author of any other is a health check or the path of a file.
    #[must_use]
    pub fn is_manual(&self) -> bool {
        self.author != HEALTH_DRAIN_AUTHOR && !self.author.contains('/')
    }

    /// Removes the author from the drain of `host`, if that is a user.
    pub fn anonymize(host: &mut HostView) {
        let Some(drain) = from_host(host).filter(Self::is_manual) else { return };
        let mut facts = HostFacts::default();
        Self { author: String::new(), ..drain }.add_to_facts(&mut facts);
        for (number, bytes) in facts.metadata_facts.iter() {
            host.further.put(number, bytes);
        }
    }

    /// Seconds since `host` was drained.
    #[must_use]
    pub fn seconds_since_drained(&self, host: &HostView) -> Option<u64> {
        host.uptime_seconds?.checked_add_signed(-self.start_seconds_after_boot)
    }
}

/// The drain of `host`, if it is drained.
#[must_use]
pub fn from_host(host: &HostView) -> Option<Drain> {
    decode_drain_with_details(&host.further)
}

fn decode_drain_with_details(facts: &OptionalFacts) -> Option<Drain> {
    let mut drain = read(facts.get(FACT_NUMBER)?)?;
    if let Some((seconds_before_boot, until, reason)) =
        facts.get(DRAIN_DETAILS_FACT_NUMBER).and_then(decode_drain_details)
    {
        drain.start_seconds_after_boot -= i64::from(seconds_before_boot);
        drain.until = (until > 0).then_some(until.into());
        if !reason.is_empty() {
            reason.clone_into(&mut drain.reason);
        }
    }
    Some(drain)
}

fn decode_drain_details(bytes: &[u8]) -> Option<(u32, u32, &str)> {
    let (seconds_before_boot, rest) = bytes.split_first_chunk()?;
    let (until, reason) = rest.split_first_chunk()?;
    let reason = str::from_utf8(reason).ok().filter(|reason| sanitize_drain_reason(reason) == *reason)?;
    Some((u32::from_be_bytes(*seconds_before_boot), u32::from_be_bytes(*until), reason))
}

fn read(bytes: &[u8]) -> Option<Drain> {
    let ([a, b, c, d, len], rest) = bytes.split_first_chunk::<5>()?;
    let (author, reason) = rest.split_at_checked(usize::from(*len))?;
    let text = |bytes: &[u8], max: usize| {
        let text = str::from_utf8(bytes).ok()?;
        (printable_ascii(text, max) == text).then(|| text.to_owned())
    };

    let start_seconds_after_boot = u32::from_be_bytes([*a, *b, *c, *d]).into();
    Some(Drain {
        author: text(author, AUTHOR_LEN_MAX)?,
        reason: text(reason, REASON_CHARS_MAX)?,
        start_seconds_after_boot,
        until: None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unicode_drain_reason_round_trips_with_ascii_fallback() {
        let drain = Drain { until: Some(1_800_000_000), ..Drain::new("ada", "Lüfter 故障", 500, Some(20)) };
        assert_eq!((drain.reason.as_str(), drain.start_seconds_after_boot), ("Lüfter 故障", -480));
        let mut facts = HostFacts::default();
        drain.add_to_facts(&mut facts);
        assert_eq!(decode_drain_with_details(&facts.metadata_facts), Some(drain));
        assert_eq!(facts.metadata_facts.get(FACT_NUMBER).unwrap(), b"\0\0\0\0\x03adaL?fter ??");
        let next = Drain::new("bob", "disk", 0, Some(20));
        next.add_to_facts(&mut facts);
        assert_eq!(decode_drain_with_details(&facts.metadata_facts), Some(next));
        assert_eq!(sanitize_drain_reason(&"故".repeat(99)), "故".repeat(42));
        assert_eq!(decode_drain_details(b"\0\0\0\0\0\0\0\0a\x1b"), None);
    }

    #[test]
    fn drain_reason_is_sanitized_and_round_trips() {
        let drain = Drain::new("ada", "new \u{1b}[31mdisk\u{202e}\n on Monday", 60, Some(3_660));
        assert_eq!((drain.reason.as_str(), drain.start_seconds_after_boot), ("new [31mdisk on Monday", 3_600));
        let mut facts = HostFacts::default();
        drain.add_to_facts(&mut facts);
        assert!(facts.refuses_new_jobs);
        assert_eq!(read(facts.metadata_facts.get(FACT_NUMBER).unwrap()), Some(drain));
        let long = Drain::new(&"a".repeat(99), &"b".repeat(99), 0, None);
        assert_eq!((long.author.len(), long.reason.len()), (AUTHOR_LEN_MAX, REASON_CHARS_MAX));
        assert_eq!(read(b"\0\0\0\0\x01a\x1b"), None);
    }
}
