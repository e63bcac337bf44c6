//! Serde adapters that give the client protocol and the JSON output the same units and formats.

use std::fmt::Display;
use std::str::FromStr;

use serde::de::Error;
use serde::{Deserialize, Deserializer};

/// The longest duration, in hundredths of a second, that survives conversion to floating-point seconds: 350,000 years.
const HUNDREDTHS_MAX: f64 = (1_u64 << 50) as f64;

/// Serialises hundredths of a second as seconds.
pub(super) mod seconds {
    use super::{Deserialize, Deserializer, Error, HUNDREDTHS_MAX};
    use serde::Serializer;

    pub fn serialize<S: Serializer>(hundredths: &(impl Copy + Into<u64>), serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_f64((*hundredths).into() as f64 / 100.0)
    }

    pub fn deserialize<'de, T: TryFrom<u64>, D: Deserializer<'de>>(deserializer: D) -> Result<T, D::Error> {
        let hundredths = (f64::deserialize(deserializer)? * 100.0).round().clamp(0.0, HUNDREDTHS_MAX);
        T::try_from(hundredths as u64).map_err(|_| Error::custom("the duration is out of range"))
    }
}

/// Like `seconds`, with null for `None`.
pub(super) mod maybe_seconds {
    use super::{Deserialize, Deserializer, seconds};
    use serde::{Serialize, Serializer};

    #[derive(Serialize, Deserialize)]
    struct Hundredths(#[serde(with = "seconds")] u64);

    pub fn serialize<S: Serializer>(hundredths: &Option<u64>, serializer: S) -> Result<S::Ok, S::Error> {
        hundredths.map(Hundredths).serialize(serializer)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<u64>, D::Error> {
        Ok(Option::deserialize(deserializer)?.map(|Hundredths(hundredths)| hundredths))
    }
}

/// Serialises a name or an address as a string.
pub(crate) mod text {
    use super::{Deserializer, Display, FromStr, deserialize_from_str};
    use serde::Serializer;

    pub fn serialize<S: Serializer>(value: &impl Display, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(value)
    }

    pub fn deserialize<'de, T: FromStr<Err: Display>, D: Deserializer<'de>>(deserializer: D) -> Result<T, D::Error> {
        deserialize_from_str(deserializer)
    }
}

/// Like `text`, with null for `None`.
pub(super) mod maybe_text {
    use super::{Deserialize, Deserializer, Display, FromStr, text};
    use serde::{Serialize, Serializer};

    #[derive(Serialize, Deserialize)]
    #[serde(bound(serialize = "T: Display", deserialize = "T: FromStr<Err: Display>"))]
    struct AsText<T>(#[serde(with = "text")] T);

    pub fn serialize<T: Display + Copy, S: Serializer>(value: &Option<T>, serializer: S) -> Result<S::Ok, S::Error> {
        value.map(AsText).serialize(serializer)
    }

    pub fn deserialize<'de, T: FromStr<Err: Display>, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Option<T>, D::Error> {
        Ok(Option::deserialize(deserializer)?.map(|AsText(value)| value))
    }
}

fn deserialize_from_str<'de, T: FromStr<Err: Display>, D: Deserializer<'de>>(deserializer: D) -> Result<T, D::Error> {
    String::deserialize(deserializer)?.parse().map_err(D::Error::custom)
}

/// Deserialises one line of text, replacing each character that is unsafe on a terminal with a question mark.
pub(super) fn plain<'de, T: From<String>, D: Deserializer<'de>>(deserializer: D) -> Result<T, D::Error> {
    Ok(sanitize_ascii(&String::deserialize(deserializer)?).into())
}

/// Like `plain`, with null for `None`.
pub(super) fn maybe_plain<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<String>, D::Error> {
    Ok(Option::<String>::deserialize(deserializer)?.map(|text| sanitize_ascii(&text)))
}

/// Like `plain`, but keeps text in any script.
pub(super) fn printable<'de, D: Deserializer<'de>>(deserializer: D) -> Result<String, D::Error> {
    Ok(String::deserialize(deserializer)?.replace(is_unprintable, "?"))
}

/// Whether a character controls a terminal, breaks a line or reorders text.
pub(crate) fn is_unprintable(char: char) -> bool {
    char.is_control()
        || matches!(char, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

fn sanitize_ascii(text: &str) -> String {
    text.chars().map(|char| if matches!(char, ' '..='~') { char } else { '?' }).collect()
}

#[cfg(test)]
mod tests {
    use super::super::{BlockedOperation, RejectCount};

    #[test]
    fn deserialized_text_is_terminal_safe() {
        let parsed: BlockedOperation =
            serde_json::from_str(r#"{"what":"reading \u001b[31m\n\u202e","seconds":0.29}"#).unwrap();
        assert_eq!(parsed, BlockedOperation { what: "reading ?[31m??".to_owned(), since_hundredths: 29 });
    }

    #[test]
    fn address_serializes_as_text() {
        let sender = Some("2001:db8::9".parse().unwrap());
        let json = serde_json::to_string(&RejectCount { reason: "replay".to_owned(), count: 2, last_sender: sender });
        assert_eq!(json.unwrap(), r#"{"reason":"replay","count":2,"last_sender":"2001:db8::9"}"#);
    }

    #[test]
    fn centiseconds_round_trip_through_json_seconds() {
        for since_hundredths in (0..5_000).chain([(1 << 50) - 1, 1 << 50]) {
            let operation = BlockedOperation { what: String::new(), since_hundredths };
            let json = serde_json::to_string(&operation).unwrap();
            assert_eq!(serde_json::from_str::<BlockedOperation>(&json).unwrap(), operation, "{json}");
        }
    }
}
