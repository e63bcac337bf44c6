//! Validated DNS names: letters, digits, `-` and `_`, within the limits of RFC 1035, 2.3.4.

use std::fmt;
use std::str::FromStr;

use domain::base::Name;

/// The maximum length of a label.
const LABEL_LEN_MAX: usize = 63;

/// The maximum length of a name, without the trailing dot.
const NAME_LEN_MAX: usize = 253;

/// Why a name is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NameError {
    /// The name or one of its labels is empty.
    #[error("'{0}' is not a DNS name: empty label")]
    Empty(String),
    /// A label is too long.
    #[error("'{0}…' is not a DNS name: a label has at most {LABEL_LEN_MAX} characters")]
    LabelTooLong(String),
    /// The name is too long.
    #[error("a DNS name has at most {NAME_LEN_MAX} characters, and '{0}…' has more")]
    TooLong(String),
    /// It contains a character other than letters, digits, `-` and `_`.
    #[error("'{0}' is not a DNS name: only letters, digits, '-' and '_' are allowed in a label")]
    InvalidCharacter(String),
    /// It is the zone apex.
    #[error("'{name}' is the apex of the zone {zone}, which dns-update never changes")]
    ZoneApex {
        /// The name as given.
        name: String,
        /// The zone.
        zone: Zone,
    },
    /// It is outside the zone.
    #[error("'{name}' is not in the zone {zone}")]
    OutsideZone {
        /// The name as given.
        name: String,
        /// The zone.
        zone: Zone,
    },
}

/// A zone name, in lower case and without the trailing dot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Zone(String);

/// A name below a zone's apex, in lower case and without the trailing dot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OwnerName {
    zone: Zone,
    name: String,
}

impl Zone {
    /// The wire form.
    pub(super) fn to_wire(&self) -> Name<Vec<u8>> {
        to_wire(&self.0)
    }
}

impl FromStr for Zone {
    type Err = NameError;

    fn from_str(text: &str) -> Result<Self, NameError> {
        parse(text).map(Self)
    }
}

impl fmt::Display for Zone {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}

impl OwnerName {
    /// Resolves `text` in `zone`. It is either one label or a full name that ends in the zone.
    pub fn parse(text: &str, zone: &Zone) -> Result<Self, NameError> {
        let apex_error = || NameError::ZoneApex { name: excerpt(text), zone: zone.clone() };
        if text == "@" {
            return Err(apex_error());
        }
        let normalized = parse(text)?;
        if normalized == zone.0 {
            return Err(apex_error());
        }

        let is_inside_zone = normalized.strip_suffix(&zone.0).is_some_and(|prefix| prefix.ends_with('.'));
        let name = match (is_inside_zone, normalized.contains('.') || text.ends_with('.')) {
            (true, _) => normalized,
            (false, true) => return Err(NameError::OutsideZone { name: excerpt(text), zone: zone.clone() }),
            (false, false) => parse(&format!("{normalized}.{zone}"))?,
        };
        Ok(Self { zone: zone.clone(), name })
    }

    /// The zone that contains it.
    #[must_use]
    pub fn zone(&self) -> &Zone {
        &self.zone
    }

    /// The full name.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.name
    }

    /// `_peermon.NAME`, which is assumed not to exist, so that a query for it reveals a wildcard. `None` if it is too
    /// long.
    pub(super) fn nonexistent_subdomain(&self) -> Option<Self> {
        Self::parse(&format!("_peermon.{}", self.name), &self.zone).ok()
    }

    /// The wire form.
    pub(super) fn to_wire(&self) -> Name<Vec<u8>> {
        to_wire(&self.name)
    }
}

impl fmt::Display for OwnerName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.name)
    }
}

/// Validates a name, converts it to lower case and removes the trailing dot.
fn parse(text: &str) -> Result<String, NameError> {
    let name = text.trim_suffix('.');
    for label in name.split('.') {
        if label.is_empty() {
            return Err(NameError::Empty(excerpt(text)));
        }
        if !label.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_')) {
            return Err(NameError::InvalidCharacter(excerpt(text)));
        }
        if label.len() > LABEL_LEN_MAX {
            return Err(NameError::LabelTooLong(excerpt(label)));
        }
    }

    if name.len() > NAME_LEN_MAX {
        return Err(NameError::TooLong(excerpt(name)));
    }
    Ok(name.to_ascii_lowercase())
}

/// Truncates the input for an error message.
fn excerpt(text: &str) -> String {
    const EXCERPT_LENGTH: usize = 40;
    text.chars().take(EXCERPT_LENGTH).flat_map(char::escape_debug).collect()
}

fn to_wire(name: &str) -> Name<Vec<u8>> {
    Name::vec_from_str(name).expect("names are validated on construction")
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn owner(name: &str, zone: &str) -> Result<String, NameError> {
        OwnerName::parse(name, &zone.parse()?).map(|owner| owner.to_string())
    }

    #[track_caller]
    fn assert_owner_name(name: &str, zone: &str, expected: &str) {
        assert_eq!(owner(name, zone).as_deref(), Ok(expected), "{name} in {zone}");
    }

    #[test]
    fn short_and_full_dns_names_parse_case_insensitively() {
        assert_owner_name("peermon", "cs.example.edu", "peermon.cs.example.edu");
        assert_owner_name("peermon.cs.example.edu", "cs.example.edu", "peermon.cs.example.edu");
        assert_owner_name("PeerMon.CS.example.edu.", "cs.EXAMPLE.edu.", "peermon.cs.example.edu");
        assert_owner_name("a.b.cs.example.edu", "cs.example.edu", "a.b.cs.example.edu");
        assert_owner_name("test", "lab.test", "test.lab.test");
    }

    #[test]
    fn rejects_zone_apex_and_names_outside_zone() {
        for apex_error in ["@", "lab.test", "LAB.test."] {
            assert!(matches!(owner(apex_error, "lab.test"), Err(NameError::ZoneApex { .. })), "{apex_error}");
        }
        for outside in ["www.example.org", "peermon.", "xlab.test", "a.xlab.test", "lab.test.org"] {
            let result = owner(outside, "lab.test");
            assert!(matches!(result, Err(NameError::OutsideZone { .. })), "{outside}: {result:?}");
        }
    }

    #[test]
    fn invalid_name_is_rejected_with_reason() {
        let label = "a".repeat(64);
        let long = ["a".repeat(63).as_str(); 4].join(".");
        for (text, expected) in [
            ("", "'' is not a DNS name: empty label"),
            (".", "'.' is not a DNS name: empty label"),
            ("a..b", "'a..b' is not a DNS name: empty label"),
            ("*", "'*' is not a DNS name: only letters"),
            ("a b", "'a b' is not a DNS name: only letters"),
            ("ä.test", "'ä.test' is not a DNS name: only letters"),
            ("x\x1b[31m", "'x\\u{1b}[31m' is not a DNS name"),
            (&label, &format!("'{}…' is not a DNS name: a label has at most 63", "a".repeat(40))),
            (&long, "a DNS name has at most 253 characters"),
        ] {
            let error = text.parse::<Zone>().expect_err(text).to_string();
            assert!(error.starts_with(expected), "{error}");
        }
        let zone: Zone = ["b".repeat(63).as_str(); 3].join(".").parse().unwrap();
        assert!(matches!(OwnerName::parse(&"a".repeat(63), &zone), Err(NameError::TooLong(_))));
    }

    proptest! {
        #[test]
        fn every_valid_dns_name_converts_to_wire_format(name in "[a-zA-Z0-9_.*@ -]{0,80}", zone in "[a-z0-9.-]{0,80}") {
            if let Ok(zone) = zone.parse::<Zone>() {
                prop_assert!(zone.to_wire().to_string().eq_ignore_ascii_case(&zone.to_string()));
                if let Ok(owner) = OwnerName::parse(&name, &zone) {
                    prop_assert_eq!(owner.to_wire().to_string(), owner.to_string());
                    let suffix = format!(".{zone}");
                    prop_assert!(owner.as_str().ends_with(&suffix), "{} in {}", owner, zone);
                }
            }
        }
    }
}
