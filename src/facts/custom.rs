//! Publishes an administrator's own metrics: the `KEY=VALUE` lines that the programs in `facts.d` print.
//!
//! Numbers change often, so they travel in every report. Keys and texts travel in the host metadata, which is sent only
//! when it changes. `os=debian` and `scratch=20G` are thus split in three:
//!
//! - The metadata has `os` with `debian`, and `scratch` with a marker that means "a number".
//! - The report has one number for each marker, in the same order.
//! - The report also has the original spelling, `20G`.

use std::str::FromStr;

use serde::{Deserialize, Serialize};

use super::body::HostFacts;
use super::fact::{Fact, FactKind};
use super::fields::{Field, HostDetailSection, Unit, Value};
use crate::model::HostView;

const CUSTOM_VALUES_FACT_NUMBER: u32 = 20;
const CUSTOM_KEYS_FACT_NUMBER: u32 = 25;
const ORIGINAL_TEXT_FACT_NUMBER: u32 = 42;
const PROGRAM_ERROR_FACT_NUMBER: u32 = 43;

/// Maximum length of a published error. The log has the full text.
const PROGRAM_ERROR_LEN_MAX: usize = 80;

/// Maximum number of custom facts per host.
pub const CUSTOM_FACTS_MAX: usize = 8;

/// Maximum lengths of a key and of a text value.
const KEY_LEN_MAX: usize = 16;
const TEXT_LEN_MAX: usize = 24;

/// The room for keys and text values in the host metadata. Facts that do not fit are dropped, last first.
const METADATA_BYTES_MAX: usize = 128;

/// A number is a double rounded to at most this many bytes, which keeps about eight digits.
const NUMBER_BYTES_MAX: usize = 5;

/// In place of a text length, marks a number, whose value is in the report.
const NUMERIC_VALUE_MARKER: u8 = 0xff;

/// In place of a number's length, marks an unknown value.
const UNKNOWN_VALUE_MARKER: u8 = 0xff;

/// The last closure of each definition says whether a change is sent at once. A changed number can wait.
pub(super) const CUSTOM_VALUES_FACT: Fact = Fact::optional(
    CUSTOM_VALUES_FACT_NUMBER,
    FactKind::Report,
    &[Field::new("facts", "FACTS", "custom values from the programs in facts.d", Unit::Facts, |host| {
        Value::Facts(from_host(host))
    })
    .with_detail_row(HostDetailSection::CustomFacts, "Values")],
    |bytes| read_numbers(bytes).is_some(),
    |_, _| false,
);

pub(super) const CUSTOM_KEYS_FACT: Fact = Fact::optional(
    CUSTOM_KEYS_FACT_NUMBER,
    FactKind::Metadata,
    &[],
    |bytes| read_keys_and_texts(bytes).is_some(),
    |published, current| {
        published.metadata_facts.get(CUSTOM_KEYS_FACT_NUMBER) != current.metadata_facts.get(CUSTOM_KEYS_FACT_NUMBER)
    },
);

/// The original spelling of each number (`12.10`, `20G`), one per line. A line is empty if the number prints the same.
pub(super) const ORIGINAL_TEXT_FACT: Fact = Fact::optional(
    ORIGINAL_TEXT_FACT_NUMBER,
    FactKind::Report,
    &[Field::new("facts_text", "FACTS TEXT", "the values of facts as text, exactly as printed", Unit::Facts, |host| {
        Value::Facts(text_values_from_host(host))
    })],
    |bytes| read_original_text(bytes).is_some(),
    |_, _| false,
);

pub(super) const PROGRAM_ERROR_FACT: Fact = Fact::optional(
    PROGRAM_ERROR_FACT_NUMBER,
    FactKind::Metadata,
    &[Field::new(
        "facts_error",
        "FACTS-ERROR",
        "first problem with a program in facts.d, or empty",
        Unit::Text,
        |host| Value::Text(program_error_from_host(host).unwrap_or_default()),
    )
    .with_detail_row(HostDetailSection::CustomFacts, "Error")],
    |bytes| decode_program_error(bytes).is_some(),
    |published, current| {
        published.metadata_facts.get(PROGRAM_ERROR_FACT_NUMBER) != current.metadata_facts.get(PROGRAM_ERROR_FACT_NUMBER)
    },
);

/// The value of a custom fact.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum CustomValue {
    /// A number, which is compared numerically.
    Number(f64),
    /// A string.
    Text(String),
}

/// A `KEY=VALUE` line printed by a program.
#[derive(Clone, Debug, PartialEq)]
pub struct CustomFact {
    /// Lowercase letters, digits and `_`.
    pub key: String,
    /// `None` if the value is no longer known.
    pub value: Option<CustomValue>,
    /// The value as the program printed it.
    pub original_text: String,
}

/// Why a line is not a valid fact.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CustomFactError {
    /// The `=` is missing or the key is invalid.
    #[error("expected KEY=VALUE with a key of 1-{KEY_LEN_MAX} characters [a-z0-9_]")]
    Key,
    /// The value is too long or is not printable ASCII.
    #[error("the value must be at most {TEXT_LEN_MAX} printable ASCII characters")]
    Value,
}

impl FromStr for CustomFact {
    type Err = CustomFactError;

    fn from_str(line: &str) -> Result<Self, CustomFactError> {
        let (key, value) = line.split_once('=').ok_or(CustomFactError::Key)?;
        let (key, value) = (key.trim(), value.trim());
        if !is_valid_key(key) {
            return Err(CustomFactError::Key);
        }

        // Quotes mark a value as text even if it looks like a number.
        let unquoted = ['"', '\''].into_iter().find_map(|quote| value.strip_circumfix(quote, quote));
        let original_text = unquoted.unwrap_or(value).to_owned();
        if !is_valid_text(&original_text) {
            return Err(CustomFactError::Value);
        }

        let value = parse_quantity(value).map_or_else(|| CustomValue::Text(original_text.clone()), CustomValue::Number);
        Ok(Self { key: key.to_owned(), value: Some(value), original_text })
    }
}

fn is_valid_key(key: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'_';
    (1..=KEY_LEN_MAX).contains(&key.len()) && key.bytes().all(is_allowed)
}

fn is_valid_text(text: &str) -> bool {
    text.len() <= TEXT_LEN_MAX && text.bytes().all(is_printable)
}

fn is_printable(byte: u8) -> bool {
    byte == b' ' || byte.is_ascii_graphic()
}

/// Parses a number with a unit: K, M, G and T are sizes, % is ignored, and s, m, h and d convert to seconds.
#[must_use]
pub fn parse_quantity(text: &str) -> Option<f64> {
    let end = text.find(|char: char| !char.is_ascii_digit() && !['.', '-', '+'].contains(&char)).unwrap_or(text.len());
    let (digits, unit) = text.split_at(end);
    let multiplier: u64 = match unit.trim_start() {
        "" | "%" | "s" => 1,
        "K" | "KiB" | "kB" => 1 << 10,
        "M" | "MiB" | "MB" => 1 << 20,
        "G" | "GiB" | "GB" => 1 << 30,
        "T" | "TiB" | "TB" => 1 << 40,
        "m" => 60,
        "h" => 3_600,
        "d" => 86_400,
        _ => return None,
    };
    digits.parse::<f64>().ok().map(|number| number * multiplier as f64).filter(|number| number.is_finite())
}

/// Adds as many of `custom` as fit to this host's facts, in order, and returns how many that is.
pub fn add_custom_facts(custom: &[CustomFact], facts: &mut HostFacts) -> usize {
    let mut names = Vec::new();
    let mut numbers = Vec::new();
    let mut original_texts = Vec::new();
    let mut count = 0;
    for CustomFact { key, value, original_text } in custom.iter().take(CUSTOM_FACTS_MAX) {
        let (len, text, number) = match value {
            Some(CustomValue::Text(text)) => (text.len() as u8, text.as_str(), None),
            Some(CustomValue::Number(number)) => (NUMERIC_VALUE_MARKER, "", Some(encode_number(*number))),
            None => (NUMERIC_VALUE_MARKER, "", Some(vec![UNKNOWN_VALUE_MARKER])),
        };
        if names.len() + 2 + key.len() + text.len() > METADATA_BYTES_MAX {
            break;
        }

        names.push(key.len() as u8);
        names.extend(key.bytes());
        names.push(len);
        names.extend(text.bytes());
        if let Some(bytes) = number {
            let decoded_number = read_numbers(&bytes).and_then(|mut numbers| numbers.pop()?);
            let differs_from_original_text = decoded_number.is_some_and(|number| number.to_string() != *original_text);
            original_texts.push(if differs_from_original_text { original_text.as_str() } else { "" });
            numbers.extend(bytes);
        }
        count += 1;
    }

    if !names.is_empty() {
        facts.metadata_facts.put(CUSTOM_KEYS_FACT_NUMBER, &names);
    }
    if !numbers.is_empty() {
        facts.report_facts.put(CUSTOM_VALUES_FACT_NUMBER, &numbers);
    }
    if original_texts.iter().any(|spelling| !spelling.is_empty()) {
        facts.report_facts.put(ORIGINAL_TEXT_FACT_NUMBER, original_texts.join("\n").trim_end().as_bytes());
    }
    count
}

/// Publishes a problem with `facts.d`. An empty text means that there is none.
pub fn add_fact_program_error(error: &str, facts: &mut HostFacts) {
    let bytes: Vec<u8> = error.bytes().filter(|byte| is_printable(*byte)).take(PROGRAM_ERROR_LEN_MAX).collect();
    facts.metadata_facts.put(PROGRAM_ERROR_FACT_NUMBER, &bytes);
}

/// The first problem with the programs in `facts.d` on `host`.
#[must_use]
pub fn program_error_from_host(host: &HostView) -> Option<String> {
    host.further
        .get(PROGRAM_ERROR_FACT_NUMBER)
        .and_then(decode_program_error)
        .filter(|error| !error.is_empty())
        .map(str::to_owned)
}

/// Whether this host's facts include such a problem.
#[must_use]
pub fn has_fact_program_error(facts: &HostFacts) -> bool {
    facts.metadata_facts.get(PROGRAM_ERROR_FACT_NUMBER).is_some_and(|error| !error.is_empty())
}

/// Whether the helper process that runs `facts.d` and the health checks reports on `host`. It sends the error fact even
/// if that is empty.
#[must_use]
pub fn has_program_helper(host: &HostView) -> bool {
    host.further.get(PROGRAM_ERROR_FACT_NUMBER).is_some()
}

fn decode_program_error(bytes: &[u8]) -> Option<&str> {
    str::from_utf8(bytes).ok().filter(|error| error.len() <= PROGRAM_ERROR_LEN_MAX && error.bytes().all(is_printable))
}

fn read_original_text(bytes: &[u8]) -> Option<&str> {
    str::from_utf8(bytes).ok().filter(|text| text.split('\n').all(is_valid_text))
}

/// The shortest decimal with the same encoding as `number`: 22.04 rather than 22.040000021457672.
fn shortest_equivalent_decimal(number: f64) -> f64 {
    /// The encoding keeps 29 significant bits, which ten decimal digits always identify.
    const SIGNIFICANT_DIGITS_MAX: usize = 10;
    if number.fract() == 0.0 {
        return number;
    }

    let mut rounded_candidates =
        (0..SIGNIFICANT_DIGITS_MAX).filter_map(|digits| format!("{number:.digits$e}").parse::<f64>().ok());
    rounded_candidates
        .find(|rounded_candidates| encode_number(*rounded_candidates) == encode_number(number))
        .unwrap_or(number)
}

/// Encodes a length, and then the double's first `NUMBER_BYTES_MAX` bytes without trailing zeros. 1.0 is `02 3f f0`.
fn encode_number(number: f64) -> Vec<u8> {
    // Round to the nearest: add half of the lowest bit that is kept, and clear the 24 bits below that bit.
    let rounding_bias = 1_u64 << (63 - 8 * NUMBER_BYTES_MAX);
    let bits = number.to_bits().saturating_add(rounding_bias) & !(2 * rounding_bias - 1);
    let bytes = bits.to_be_bytes();
    let len = bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
    [&[len as u8], &bytes[..len]].concat()
}

/// The custom facts of `host`, with units converted to bytes or seconds.
#[must_use]
pub fn from_host(host: &HostView) -> Vec<(String, Option<CustomValue>)> {
    decode_custom_facts(host, |number, original_text| {
        CustomValue::Number(original_text.and_then(parse_quantity).unwrap_or(number))
    })
}

/// The custom facts of `host`, each as the text that its program printed.
#[must_use]
pub fn text_values_from_host(host: &HostView) -> Vec<(String, Option<CustomValue>)> {
    decode_custom_facts(host, |number, original_text| {
        CustomValue::Text(original_text.map_or_else(|| number.to_string(), str::to_owned))
    })
}

fn decode_custom_facts(
    host: &HostView,
    to_custom_value: fn(f64, Option<&str>) -> CustomValue,
) -> Vec<(String, Option<CustomValue>)> {
    let names = host.further.get(CUSTOM_KEYS_FACT_NUMBER).and_then(read_keys_and_texts).unwrap_or_default();
    let mut numbers =
        host.further.get(CUSTOM_VALUES_FACT_NUMBER).and_then(read_numbers).unwrap_or_default().into_iter();
    let mut original_texts =
        host.further.get(ORIGINAL_TEXT_FACT_NUMBER).and_then(read_original_text).unwrap_or_default().split('\n');

    let mut value = |text: Option<&str>| match text {
        Some(text) => Some(CustomValue::Text(text.to_owned())),
        None => {
            let original_text = original_texts.next().filter(|original_text| !original_text.is_empty());
            numbers.next().flatten().map(|number| to_custom_value(number, original_text))
        }
    };
    names.into_iter().map(|(key, text)| (key.to_owned(), value(text))).collect()
}

/// Each key, with its value if that is text.
fn read_keys_and_texts(mut rest: &[u8]) -> Option<Vec<(&str, Option<&str>)>> {
    let mut names = Vec::new();
    while let Some((len, remainder)) = rest.split_first() {
        let (key, remainder) = remainder.split_at_checked(usize::from(*len))?;
        let key = str::from_utf8(key).ok().filter(|key| is_valid_key(key))?;

        let (len, remainder) = remainder.split_first()?;
        let (text, next) = if *len == NUMERIC_VALUE_MARKER {
            (None, remainder)
        } else {
            let (text, next) = remainder.split_at_checked(usize::from(*len))?;
            (Some(str::from_utf8(text).ok().filter(|text| is_valid_text(text))?), next)
        };
        names.push((key, text));
        rest = next;
    }
    (names.len() <= CUSTOM_FACTS_MAX).then_some(names)
}

fn read_numbers(mut rest: &[u8]) -> Option<Vec<Option<f64>>> {
    let mut numbers = Vec::new();
    while let Some((len, remainder)) = rest.split_first() {
        if *len == UNKNOWN_VALUE_MARKER {
            numbers.push(None);
            rest = remainder;
            continue;
        }

        let (bytes, next) = remainder.split_at_checked(usize::from(*len))?;
        let mut padded_bytes = [0; 8];
        padded_bytes.get_mut(..bytes.len())?.copy_from_slice(bytes);
        numbers.push(
            Some(f64::from_be_bytes(padded_bytes)).filter(|number| number.is_finite()).map(shortest_equivalent_decimal),
        );
        rest = next;
    }
    (numbers.len() <= CUSTOM_FACTS_MAX).then_some(numbers)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fact(line: &str) -> CustomFact {
        line.parse().unwrap_or_else(|error| panic!("{line}: {error}"))
    }

    #[test]
    fn long_decimal_facts_fit_in_report() {
        let custom: Vec<CustomFact> = (0..8).map(|key| fact(&format!("a{key}=0.1234567890123456789012"))).collect();
        let mut facts = HostFacts::default();
        assert_eq!(add_custom_facts(&custom, &mut facts), 8);
        let (decoded_number, _) = HostFacts::decode(Some(&facts.encode_report()), &facts.encode_metadata());
        assert_eq!(
            decoded_number.report_facts.iter().map(|(number, _)| number).collect::<Vec<_>>(),
            [CUSTOM_VALUES_FACT_NUMBER]
        );
    }

    #[test]
    fn custom_fact_values_parse_as_quantities_or_text() {
        for (line, expected) in [
            ("licenses=12", 12.0),
            ("temperature = 36.5", 36.5),
            ("scratch=20G", 21_474_836_480.0),
            ("full=80%", 80.0),
            ("backup_age=2h", 7_200.0),
            ("delta=-1", -1.0),
        ] {
            assert_eq!(fact(line).value, Some(CustomValue::Number(expected)), "{line}");
        }
        for text in ["Building 7", "", "12 monkeys", "1.2.3", "nan"] {
            assert_eq!(fact(&format!("where={text}")).value, Some(CustomValue::Text(text.to_owned())));
        }
        for line in ["", "x", "=1", "Upper=1", "a b=1", "a_very_long_name_x=1"] {
            assert_eq!(line.parse::<CustomFact>(), Err(CustomFactError::Key), "{line}");
        }
        assert_eq!("a=\u{1b}[31m".parse::<CustomFact>(), Err(CustomFactError::Value));
        assert_eq!(format!("a={}", "x".repeat(25)).parse::<CustomFact>(), Err(CustomFactError::Value));
    }

    #[test]
    fn custom_facts_round_trip_within_size_limits() {
        let mut custom = vec![fact("licenses=12"), fact("where=B12"), fact("exact=1234567")];
        custom.push(CustomFact { value: None, ..fact("gone=1") });
        let mut facts = HostFacts::default();
        add_custom_facts(&custom, &mut facts);
        assert_eq!(
            read_keys_and_texts(facts.metadata_facts.get(CUSTOM_KEYS_FACT_NUMBER).unwrap()).unwrap(),
            [("licenses", None), ("where", Some("B12")), ("exact", None), ("gone", None)]
        );
        assert_eq!(
            read_numbers(facts.report_facts.get(CUSTOM_VALUES_FACT_NUMBER).unwrap()).unwrap(),
            [Some(12.0), Some(1_234_567.0), None]
        );
        let many: Vec<CustomFact> =
            (0..20).map(|number| fact(&format!("a{number}={}", 1.0 / f64::from(number + 3)))).collect();
        let mut facts = HostFacts::default();
        add_custom_facts(&many, &mut facts);
        let (numbers, names) = (
            facts.report_facts.get(CUSTOM_VALUES_FACT_NUMBER).unwrap(),
            facts.metadata_facts.get(CUSTOM_KEYS_FACT_NUMBER).unwrap(),
        );
        assert!(numbers.len() + 2 <= 64 && names.len() <= METADATA_BYTES_MAX, "{} {}", numbers.len(), names.len());
        let third = read_numbers(numbers).unwrap()[0].unwrap();
        assert!((third * 3.0 - 1.0).abs() < 1e-7, "{third}");
    }
}
