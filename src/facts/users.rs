//! The number of logged-in users and whether the console is in use: one byte per report, omitted if there are no users.
//! User names are published only if the settings allow it. Idle time is never published.

use super::body::HostFacts;
use super::fact::{Fact, Kind};
use super::fields::{Field, Section, Unit, Value, number};
use super::flags::Traits;
use crate::model::HostView;

const NUMBER: u32 = 18;
const NAMES: u32 = 24;

/// Flag bits of the byte. The lower bits hold the number of users.
const CONSOLE: u8 = 0x80;
const AVOIDED: u8 = 0x40;

/// Limits on the number of names in the host metadata and on their total length, including separators.
const NAMES_MAX: usize = 8;
const NAMES_BYTES_MAX: usize = 64;

pub(super) const FACT: Fact = Fact::further(
    NUMBER,
    Kind::Quick,
    &[
        Field::new("users", "USERS", "number of logged-in users", Unit::Count, |host| {
            number(Presence::of(host).map(|there| there.users))
        })
        .shown_in(Section::Users, "Logged in")
        .may_be_unknown()
        .occasional(),
        Field::new("console", "CONSOLE", "whether a user is at the console", Unit::Flag, |host| {
            Presence::of(host).map_or(Value::Unknown, |there| Value::Flag(there.console))
        })
        .shown_in(Section::Users, "Console in use")
        .may_be_unknown(),
    ],
    |bytes| matches!(bytes, [byte] if *byte != 0),
    // A user who logs in at the console needs the machine immediately.
    |told, now| told.more_quick.get(NUMBER).is_some_and(sits) != now.more_quick.get(NUMBER).is_some_and(sits),
);

pub(super) const WHO: Fact = Fact::further(
    NAMES,
    Kind::Slow,
    &[Field::new("user_names", "WHO", "names of logged-in users, if the host shares them", Unit::Texts, |host| {
        Value::Texts(host.further.get(NAMES).and_then(names).unwrap_or_default())
    })
    .shown_in(Section::Users, "Names")],
    |bytes| names(bytes).is_some(),
    |told, now| told.more_slow.get(NAMES) != now.more_slow.get(NAMES),
);

fn sits(bytes: &[u8]) -> bool {
    bytes.first().is_some_and(|byte| byte & CONSOLE != 0)
}

/// Names that are safe on a terminal.
fn names(bytes: &[u8]) -> Option<Vec<String>> {
    let text = str::from_utf8(bytes).ok().filter(|text| text.len() <= NAMES_BYTES_MAX)?;
    let is_right = |name: &&str| !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_graphic());
    let names: Vec<&str> = text.split(' ').collect();
    (names.len() <= NAMES_MAX && names.iter().all(is_right)).then(|| names.into_iter().map(str::to_owned).collect())
}

/// The users of one host.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Presence {
    /// The number of users, capped at 63.
    pub users: u32,
    /// Whether the console is in use.
    pub console: bool,
    /// Whether the host asks to rank lower while the console is in use.
    pub is_avoided: bool,
}

/// How a host is treated while its console is in use.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ConsolePolicy {
    /// It ranks as if each core had one more job.
    #[default]
    Avoid,
    /// It accepts no work.
    Exclude,
    /// Console use has no effect.
    Ignore,
}

impl Presence {
    /// The names of all fields that reveal user presence.
    pub const FIELDS: [&str; 3] = ["users", "user_names", "console"];

    /// The value that `host` reports, or `None` if it is unknown or not shared.
    #[must_use]
    pub fn of(host: &HostView) -> Option<Self> {
        match host.further.get(NUMBER) {
            Some([byte]) => Some(Self {
                users: u32::from(byte & (AVOIDED - 1)),
                console: byte & CONSOLE != 0,
                is_avoided: byte & AVOIDED != 0,
            }),
            Some(_) | None => Traits::of(host).tells_people.then(Self::default),
        }
    }

    /// Whether ranking adds one job per core for a console user.
    #[must_use]
    pub fn is_avoided_at(host: &HostView) -> bool {
        matches!(host.further.get(NUMBER), Some([byte]) if byte & CONSOLE != 0 && byte & AVOIDED != 0)
    }

    /// Adds the value to this host's facts if any user is present.
    pub fn tell(self, facts: &mut HostFacts, who: &[String]) {
        let users = u8::try_from(self.users).unwrap_or(u8::MAX).min(AVOIDED - 1);
        let sits = if self.console { CONSOLE | if self.is_avoided { AVOIDED } else { 0 } } else { 0 };
        if users | sits > 0 {
            facts.more_quick.put(NUMBER, &[users | sits]);
        }
        let mut text = String::new();
        for name in who.iter().filter(|name| name.bytes().all(|byte| byte.is_ascii_graphic())).take(NAMES_MAX) {
            if text.len() + 1 + name.len() <= NAMES_BYTES_MAX {
                text += if text.is_empty() { "" } else { " " };
                text += name;
            }
        }
        if !text.is_empty() {
            facts.more_slow.put(NAMES, text.as_bytes());
        }
    }

    /// Applies the privacy settings: `shares` publishes user presence, and `names` also publishes the names.
    pub fn as_wished(facts: &mut HostFacts, shares: bool, names: bool, policy: ConsolePolicy) {
        let byte = facts.more_quick.get(NUMBER).and_then(|bytes| bytes.first()).copied().unwrap_or(0);
        if policy == ConsolePolicy::Exclude && byte & CONSOLE != 0 {
            facts.not_offered = true;
        }
        if policy != ConsolePolicy::Avoid && byte & AVOIDED != 0 {
            facts.more_quick.put(NUMBER, &[byte & !AVOIDED]);
        }
        if !shares {
            facts.more_quick.remove(NUMBER);
            Traits::hide_people(facts);
        }
        if !(shares && names) {
            facts.more_slow.remove(NAMES);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn told(shares: bool, names: bool, policy: ConsolePolicy) -> HostFacts {
        let mut facts = HostFacts::default();
        Presence { users: 2, console: true, is_avoided: true }
            .tell(&mut facts, &["ada".to_owned(), "b\u{1b}b".to_owned()]);
        Traits { tells_people: true, ..Traits::default() }.tell(&mut facts);
        Presence::as_wished(&mut facts, shares, names, policy);
        facts
    }

    #[test]
    fn a_host_tells_of_people_what_its_settings_want() {
        let facts = told(true, false, ConsolePolicy::Avoid);
        assert_eq!(
            (facts.more_quick.get(NUMBER), facts.more_slow.get(NAMES)),
            (Some(&[CONSOLE | AVOIDED | 2][..]), None)
        );
        assert!(!facts.not_offered);
        let facts = told(true, true, ConsolePolicy::Ignore);
        assert_eq!(facts.more_quick.get(NUMBER), Some(&[CONSOLE | 2][..]));
        assert_eq!(facts.more_slow.get(NAMES), Some(&b"ada"[..]), "a name that a terminal would obey is no name");
        let facts = told(false, true, ConsolePolicy::Exclude);
        assert!(facts.not_offered, "though nobody is told why");
        assert_eq!((facts.more_quick.iter().len(), facts.more_slow.iter().len()), (0, 0));
    }
}
