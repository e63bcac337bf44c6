//! The number of logged-in users and whether the console is in use: one byte per report, omitted if there are no users.
//! User names are published only if the settings allow it. Idle time is never published.

use super::body::HostFacts;
use super::fact::{Fact, FactKind};
use super::fields::{Field, HostDetailSection, Unit, Value, number};
use super::flags::HostFlags;
use crate::model::HostView;

const FACT_NUMBER: u32 = 18;
const USER_NAMES_FACT_NUMBER: u32 = 24;
const SHARED_ACCOUNT_FACT_NUMBER: u32 = 55;
const SEAT_FACT_NUMBER: u32 = 60;

/// Flag bits of the byte. The lower bits hold the number of users.
const CONSOLE_IN_USE_BIT: u8 = 0x80;
const DEPRIORITIZE_HOST_BIT: u8 = 0x40;
const USERS_MAX: u8 = 0x3f;

/// Up to this many logins of an account are probably those of one person.
const TERMINALS_PER_PERSON: u32 = 3;

/// Limits on the number of names in the host metadata and on their total length, including separators.
const USER_NAMES_MAX: usize = 8;
const USER_NAMES_BYTES_MAX: usize = 64;

pub(super) const USER_PRESENCE_FACT: Fact = Fact::optional(
    FACT_NUMBER,
    FactKind::Report,
    &[
        Field::new("users", "USERS", "number of logged-in users", Unit::Count, |host| {
            number(UserPresence::from_host(host).map(|presence| presence.users))
        })
        .with_detail_row(HostDetailSection::Users, "Logged in")
        .may_be_unknown()
        .default_column_if_reported(),
        Field::new("console", "CONSOLE", "whether a user is at the console", Unit::Flag, |host| {
            UserPresence::from_host(host).map_or(Value::Unknown, |presence| Value::Flag(presence.console))
        })
        .with_detail_row(HostDetailSection::Users, "Console in use")
        .may_be_unknown(),
    ],
    |bytes| matches!(bytes, [byte] if *byte != 0),
    is_urgent_change,
);

pub(super) const USER_NAMES_FACT: Fact = Fact::optional(
    USER_NAMES_FACT_NUMBER,
    FactKind::Metadata,
    &[Field::new("user_names", "WHO", "names of logged-in users, if the host shares them", Unit::TextList, |host| {
        Value::TextList(UserPresence::names(host))
    })
    .with_detail_row(HostDetailSection::Users, "Names")],
    |bytes| read_names(bytes).is_some(),
    |published, current| {
        published.metadata_facts.get(USER_NAMES_FACT_NUMBER) != current.metadata_facts.get(USER_NAMES_FACT_NUMBER)
    },
);

/// The likely number of people, if one account has so many remote logins that a class may share it.
pub(super) const SHARED_ACCOUNT_FACT: Fact =
    Fact::optional(SHARED_ACCOUNT_FACT_NUMBER, FactKind::Report, &[], |bytes| bytes.len() == 1, |_, _| false);

/// Whether a user has an inactive session at the console, such as a locked one. It is sent only if users are logged in
/// and the console is not in use, because the answer is clear otherwise.
pub(super) const SEAT_FACT: Fact =
    Fact::optional(SEAT_FACT_NUMBER, FactKind::Report, &[], |bytes| matches!(bytes, [0 | 1]), |_, _| false);

/// A report is sent at once if the console's state has changed, or the number of users has doubled or risen from zero.
///
/// A user at the console needs the machine immediately. A quick rise in users lets `dns-update` point its name at other
/// hosts before a whole class logs in to this one.
fn is_urgent_change(published: &HostFacts, current: &HostFacts) -> bool {
    let before = presence_byte(published);
    let after = presence_byte(current);
    let have_users_doubled = after & USERS_MAX >= (2 * (before & USERS_MAX)).max(1);
    have_users_doubled || before & CONSOLE_IN_USE_BIT != after & CONSOLE_IN_USE_BIT
}

fn presence_byte(facts: &HostFacts) -> u8 {
    facts.report_facts.get(FACT_NUMBER).and_then(|bytes| bytes.first()).copied().unwrap_or(0)
}

/// Names that are safe on a terminal.
fn read_names(bytes: &[u8]) -> Option<Vec<String>> {
    let text = str::from_utf8(bytes).ok().filter(|text| text.len() <= USER_NAMES_BYTES_MAX)?;
    let is_valid = |name: &&str| !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_graphic());
    let names: Vec<&str> = text.split(' ').collect();
    if names.len() > USER_NAMES_MAX || !names.iter().all(is_valid) {
        return None;
    }
    Some(names.into_iter().map(str::to_owned).collect())
}

/// The users of one host.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct UserPresence {
    /// The number of users, capped at 63.
    pub users: u32,
    /// Whether the console is in use.
    pub console: bool,
    /// Whether the host asks to rank lower while the console is in use.
    pub should_avoid_host: bool,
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

impl UserPresence {
    /// The names of all fields that reveal user presence.
    pub const FIELDS: [&str; 3] = ["users", "user_names", "console"];

    /// The value that `host` reports, or `None` if it is unknown or not shared.
    #[must_use]
    pub fn from_host(host: &HostView) -> Option<Self> {
        match host.further.get(FACT_NUMBER) {
            Some([byte]) => Some(Self {
                users: u32::from(byte & USERS_MAX),
                console: byte & CONSOLE_IN_USE_BIT != 0,
                should_avoid_host: byte & DEPRIORITIZE_HOST_BIT != 0,
            }),
            Some(_) | None => HostFlags::from_host(host).reports_users.then(Self::default),
        }
    }

    /// The likely number of people on `host`: its users, and the further logins of a shared account.
    #[must_use]
    pub fn people(host: &HostView) -> Option<u32> {
        let users = Self::from_host(host)?.users;
        if users > 0
            && let Some([people]) = host.further.get(SHARED_ACCOUNT_FACT_NUMBER)
        {
            return Some(u32::from(*people));
        }
        Some(users)
    }

    /// Whether a user is logged in at the console of `host`, even in an inactive session. `None` if that is unknown.
    #[must_use]
    pub fn is_seat_taken(host: &HostView) -> Option<bool> {
        let presence = Self::from_host(host)?;
        if presence.console || presence.users == 0 {
            return Some(presence.console);
        }
        host.further.get(SEAT_FACT_NUMBER).map(|bytes| bytes == [1])
    }

    /// Whether ranking adds one job per core for a console user.
    #[must_use]
    pub fn has_console_user_penalty(host: &HostView) -> bool {
        matches!(host.further.get(FACT_NUMBER), Some([byte]) if byte & CONSOLE_IN_USE_BIT != 0 && byte & DEPRIORITIZE_HOST_BIT != 0)
    }

    /// The names of the logged-in users, if `host` shares them.
    #[must_use]
    pub fn names(host: &HostView) -> Vec<String> {
        host.further.get(USER_NAMES_FACT_NUMBER).and_then(read_names).unwrap_or_default()
    }

    /// Removes the names of the logged-in users from `host`.
    pub fn anonymize(host: &mut HostView) {
        host.further.remove(USER_NAMES_FACT_NUMBER);
    }

    /// Adds the value to this host's facts if any user is present.
    pub fn add_to_facts(self, facts: &mut HostFacts, user_names: &[String]) {
        let users = u8::try_from(self.users).unwrap_or(u8::MAX).min(USERS_MAX);
        let console_flags = if self.console {
            CONSOLE_IN_USE_BIT | if self.should_avoid_host { DEPRIORITIZE_HOST_BIT } else { 0 }
        } else {
            0
        };
        if users | console_flags > 0 {
            facts.report_facts.put(FACT_NUMBER, &[users | console_flags]);
        }

        let mut text = String::new();
        for name in
            user_names.iter().filter(|name| name.bytes().all(|byte| byte.is_ascii_graphic())).take(USER_NAMES_MAX)
        {
            if text.len() + 1 + name.len() <= USER_NAMES_BYTES_MAX {
                text += if text.is_empty() { "" } else { " " };
                text += name;
            }
        }
        if !text.is_empty() {
            facts.metadata_facts.put(USER_NAMES_FACT_NUMBER, text.as_bytes());
        }
    }

    /// Publishes an estimate of the people on this host if a class seems to share one account. `logins` is the most
    /// remote logins that any account has.
    ///
    /// Each login beyond the third counts as another person, so ten users, one with five logins, are 12 people. The
    /// estimate is at least `logins`.
    pub fn add_shared_account_to_facts(self, facts: &mut HostFacts, logins: u32) {
        if logins > TERMINALS_PER_PERSON {
            let people = self.users.saturating_add(logins - TERMINALS_PER_PERSON).max(logins).min(USERS_MAX.into());
            facts.report_facts.put(SHARED_ACCOUNT_FACT_NUMBER, &[people as u8]);
        }
    }

    /// Publishes whether a user is logged in at the console, unless this value already tells.
    pub fn add_seat_to_facts(self, facts: &mut HostFacts, is_seat_taken: bool) {
        if self.users > 0 && !self.console {
            facts.report_facts.put(SEAT_FACT_NUMBER, &[is_seat_taken.into()]);
        }
    }

    /// Applies the console `policy`, and removes what is private: all user presence unless `share_presence` is set, and
    /// the names unless `share_users` is set too.
    pub fn apply_privacy_settings(
        facts: &mut HostFacts,
        share_presence: bool,
        share_users: bool,
        policy: ConsolePolicy,
    ) {
        let byte = presence_byte(facts);
        if policy == ConsolePolicy::Exclude && byte & CONSOLE_IN_USE_BIT != 0 {
            facts.refuses_new_jobs = true;
        }
        if policy != ConsolePolicy::Avoid && byte & DEPRIORITIZE_HOST_BIT != 0 {
            facts.report_facts.put(FACT_NUMBER, &[byte & !DEPRIORITIZE_HOST_BIT]);
        }

        if !share_presence {
            facts.report_facts.remove(FACT_NUMBER);
            facts.report_facts.remove(SHARED_ACCOUNT_FACT_NUMBER);
            facts.report_facts.remove(SEAT_FACT_NUMBER);
            HostFlags::clear_reports_users_flag(facts);
        }
        if !(share_presence && share_users) {
            facts.metadata_facts.remove(USER_NAMES_FACT_NUMBER);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn published_facts(share_presence: bool, share_users: bool, policy: ConsolePolicy) -> HostFacts {
        let mut facts = HostFacts::default();
        let presence = UserPresence { users: 2, console: true, should_avoid_host: true };
        presence.add_shared_account_to_facts(&mut facts, 5);
        presence.add_to_facts(&mut facts, &["ada".to_owned(), "b\u{1b}b".to_owned()]);
        HostFlags { reports_users: true, ..HostFlags::default() }.add_to_facts(&mut facts);
        UserPresence::apply_privacy_settings(&mut facts, share_presence, share_users, policy);
        facts
    }

    #[test]
    fn seat_is_private_without_share_presence() {
        let mut facts = HostFacts::default();
        UserPresence { users: 1, ..UserPresence::default() }.add_seat_to_facts(&mut facts, true);
        assert_eq!(facts.report_facts.iter().len(), 1);

        UserPresence::apply_privacy_settings(&mut facts, false, true, ConsolePolicy::Avoid);
        assert_eq!(facts.report_facts.iter().len(), 0);
    }

    #[test]
    fn published_user_info_follows_privacy_and_console_settings() {
        let facts = published_facts(true, false, ConsolePolicy::Avoid);
        assert_eq!(
            (facts.report_facts.get(FACT_NUMBER), facts.metadata_facts.get(USER_NAMES_FACT_NUMBER)),
            (Some(&[CONSOLE_IN_USE_BIT | DEPRIORITIZE_HOST_BIT | 2][..]), None)
        );
        assert_eq!(facts.report_facts.get(SHARED_ACCOUNT_FACT_NUMBER), Some(&[5][..]));
        assert!(!facts.refuses_new_jobs);
        let facts = published_facts(true, true, ConsolePolicy::Ignore);
        assert_eq!(facts.report_facts.get(FACT_NUMBER), Some(&[CONSOLE_IN_USE_BIT | 2][..]));
        assert_eq!(
            facts.metadata_facts.get(USER_NAMES_FACT_NUMBER),
            Some(&b"ada"[..]),
            "names with control characters are dropped"
        );
        let facts = published_facts(false, true, ConsolePolicy::Exclude);
        assert!(facts.refuses_new_jobs, "excluded even though presence is not shared");
        assert_eq!((facts.report_facts.iter().len(), facts.metadata_facts.iter().len()), (0, 0));
    }
}
