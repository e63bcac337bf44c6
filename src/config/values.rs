//! The types of individual settings. Flags, environment variables and settings files share these `FromStr` implementations.

use std::fmt;
use std::marker::PhantomData;
use std::str::FromStr;
use std::time::Duration;

use serde::Deserializer;
use serde::de::{self, Visitor};

use crate::cluster::session::{DATAGRAM_LEN_DEFAULT, DATAGRAM_LEN_MAX, DATAGRAM_LEN_MIN};
pub use crate::model::parse::ValueError;
use crate::model::parse::hostlist::{HOSTS_MAX, HostList};
use crate::model::parse::{self, duration, size};

fn invalid_value<T>(text: &str, expected: &str) -> Result<T, ValueError> {
    Err(ValueError::expected(text, expected))
}

fn parse_seconds(text: &str) -> Result<f64, ValueError> {
    duration::parse(text).map(|duration| duration.as_secs_f64())
}

/// A port from 1 to 65534. 65535 is excluded because the daemon also uses the port after its gossip port.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize)]
#[serde(try_from = "u16", into = "u16")]
pub struct Port(u16);

impl Port {
    /// The default gossip port.
    pub const GOSSIP: Self = Self(1288);
    /// The default client port.
    pub const CLIENT: Self = Self(1981);
    /// The DNS port.
    pub const DNS: Self = Self(53);

    /// Returns the port number.
    #[must_use]
    pub const fn get(self) -> u16 {
        self.0
    }

    /// The next port, which is the source port of unsolicited datagrams.
    #[must_use]
    pub const fn next_port(self) -> u16 {
        self.0 + 1
    }
}

impl TryFrom<u16> for Port {
    type Error = ValueError;

    fn try_from(number: u16) -> Result<Self, ValueError> {
        number.to_string().parse()
    }
}

impl From<Port> for u16 {
    fn from(port: Port) -> Self {
        port.0
    }
}

impl FromStr for Port {
    type Err = ValueError;

    fn from_str(text: &str) -> Result<Self, ValueError> {
        match text.trim().parse() {
            Ok(number @ 1..=65534) => Ok(Self(number)),
            Ok(_) | Err(_) => invalid_value(text, "a port (1 to 65534)"),
        }
    }
}

impl fmt::Display for Port {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}

/// The reporting interval: 0.2 to 300 seconds. Zero or less selects the default, as in PeerMon 1.1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Interval(Duration);

impl Interval {
    /// As in PeerMon 1.1.
    pub const DEFAULT: Self = Self(Duration::from_secs(20));

    /// The interval as a duration.
    #[must_use]
    pub const fn get(self) -> Duration {
        self.0
    }
}

impl FromStr for Interval {
    type Err = ValueError;

    fn from_str(text: &str) -> Result<Self, ValueError> {
        match parse::number(text).map_or_else(|| parse_seconds(text), Ok) {
            Ok(seconds) if seconds <= 0.0 => Ok(Self::DEFAULT),
            Ok(seconds) if (0.2..=300.0).contains(&seconds) => Ok(Self(Duration::from_secs_f64(seconds))),
            Ok(_) | Err(_) => invalid_value(text, "an interval between 0.2 and 300 seconds"),
        }
    }
}

/// Largest UDP payload that a daemon sends, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct MaxDatagramSize(usize);

impl MaxDatagramSize {
    /// Fits the IPv6 minimum MTU.
    pub const DEFAULT: Self = Self(DATAGRAM_LEN_DEFAULT);

    /// The number of bytes.
    #[must_use]
    pub const fn get(self) -> usize {
        self.0
    }
}

impl FromStr for MaxDatagramSize {
    type Err = ValueError;

    fn from_str(text: &str) -> Result<Self, ValueError> {
        match size::bytes(text).map(|bytes| usize::try_from(bytes).unwrap_or(usize::MAX)) {
            Ok(bytes @ DATAGRAM_LEN_MIN..=DATAGRAM_LEN_MAX) => Ok(Self(bytes)),
            Ok(_) | Err(_) => {
                invalid_value(text, &format!("a datagram size in bytes ({DATAGRAM_LEN_MIN} to {DATAGRAM_LEN_MAX})"))
            }
        }
    }
}

/// A nice value that needs no privilege: 0 to 19.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Nice(pub u8);

impl FromStr for Nice {
    type Err = ValueError;

    fn from_str(text: &str) -> Result<Self, ValueError> {
        match text.trim().parse() {
            Ok(nice @ 0..=19) => Ok(Self(nice)),
            Ok(_) | Err(_) => invalid_value(text, "a number from 0 to 19"),
        }
    }
}

/// Maximum length of a network name, which users type and which is authenticated with every datagram.
const NETWORK_NAME_LENGTH_MAX: usize = 64;

/// A network's name: printable, without spaces, at most 64 bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NetworkName(Box<str>);

impl NetworkName {
    /// The name as text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl Default for NetworkName {
    fn default() -> Self {
        Self("default".into())
    }
}

impl FromStr for NetworkName {
    type Err = ValueError;

    fn from_str(text: &str) -> Result<Self, ValueError> {
        if (1..=NETWORK_NAME_LENGTH_MAX).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_graphic()) {
            Ok(Self(text.into()))
        } else {
            invalid_value(text, "a network name (1 to 64 printable ASCII characters, no spaces)")
        }
    }
}

/// The daemon's log level.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Default)]
pub enum LogLevel {
    /// Errors that stop the daemon or disable a function.
    Error,
    /// Problems that an administrator should fix.
    Warn,
    /// Events in this daemon and its network.
    #[default]
    Info,
    /// Details for developers.
    Debug,
}

impl FromStr for LogLevel {
    type Err = ValueError;

    fn from_str(text: &str) -> Result<Self, ValueError> {
        match text.trim().to_ascii_lowercase().as_str() {
            "error" => Ok(Self::Error),
            "warn" | "warning" => Ok(Self::Warn),
            "info" => Ok(Self::Info),
            "debug" => Ok(Self::Debug),
            _ => invalid_value(text, "a log level (error, warn, info, debug)"),
        }
    }
}

/// A duration. A number without a unit is seconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Seconds(pub Duration);

impl FromStr for Seconds {
    type Err = ValueError;

    fn from_str(text: &str) -> Result<Self, ValueError> {
        duration::parse(text).map(Self)
    }
}

/// A limit on waiting. A number without a unit is seconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct WaitTime(pub Duration);

impl FromStr for WaitTime {
    type Err = ValueError;

    fn from_str(text: &str) -> Result<Self, ValueError> {
        duration::parse(text).map(Self)
    }
}

/// A limit on a job's time, in seconds, written as `90m`, `8:00:00` or `2-12`. Slurm's forms `90` and `1:30` are
/// rejected, because their unit could be misread.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TimeLimit(pub u32);

impl FromStr for TimeLimit {
    type Err = ValueError;

    fn from_str(text: &str) -> Result<Self, ValueError> {
        let fields: Option<Vec<u32>> = text.trim().split(':').map(|field| field.parse().ok()).collect();
        let readings = match fields.as_deref() {
            Some([count]) if *count > 0 => Some(format!("{count}m, as in Slurm, or {count}s")),
            Some([first, second]) => Some(format!("{first}m{second}s, as in Slurm, or {first}h{second}m")),
            _ => None,
        };
        if let Some(readings) = readings {
            return invalid_value(text, &format!("a time limit with a unit: it could mean {readings}"));
        }

        let limit = duration::parse(text).ok().or_else(|| duration::parse_slurm(text));
        // Reject any other bare number, such as `1.5`, and limits below a second.
        let limit = limit.filter(|limit| parse::number(text).is_none() && limit.as_secs() > 0);
        match limit.and_then(|limit| u32::try_from(limit.as_millis().div_ceil(1000)).ok()) {
            Some(seconds) => Ok(Self(seconds)),
            None => invalid_value(text, "a time limit with a unit, of at least a second (such as 90m, 2d or 8:00:00)"),
        }
    }
}

/// A difference between the ranking costs of two hosts, zero or more.
#[derive(Clone, Copy, Debug, PartialEq, PartialOrd)]
pub struct CostDelta(pub f64);

impl FromStr for CostDelta {
    type Err = ValueError;

    fn from_str(text: &str) -> Result<Self, ValueError> {
        match text.trim().parse::<f64>() {
            Ok(number) if number.is_finite() && number >= 0.0 => Ok(Self(number)),
            Ok(_) | Err(_) => invalid_value(text, "a non-negative number"),
        }
    }
}

/// An amount of memory in bytes; see [`size::parse_memory`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct MemorySize(pub u64);

impl FromStr for MemorySize {
    type Err = ValueError;

    fn from_str(text: &str) -> Result<Self, ValueError> {
        size::parse_memory(text).map(Self)
    }
}

/// A positive integer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Count(pub u32);

impl FromStr for Count {
    type Err = ValueError;

    fn from_str(text: &str) -> Result<Self, ValueError> {
        match text.trim().parse() {
            Ok(number @ 1..) => Ok(Self(number)),
            Ok(_) | Err(_) => invalid_value(text, "a positive integer"),
        }
    }
}

/// The number of daemons in a demo: 1 to [`DaemonCount::MAX`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct DaemonCount(pub usize);

impl DaemonCount {
    /// A laptop runs this many easily, and more would not fit in a terminal.
    pub const MAX: usize = 60;
}

impl FromStr for DaemonCount {
    type Err = ValueError;

    fn from_str(text: &str) -> Result<Self, ValueError> {
        match text.trim().parse() {
            Ok(number @ 1..=Self::MAX) => Ok(Self(number)),
            Ok(_) | Err(_) => invalid_value(text, &format!("a number of daemons (1 to {})", Self::MAX)),
        }
    }
}

/// The seed of a reproducible random choice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RandomSeed(pub u64);

impl FromStr for RandomSeed {
    type Err = ValueError;

    fn from_str(text: &str) -> Result<Self, ValueError> {
        text.parse().map_or_else(|_| invalid_value(text, "a seed (a non-negative integer)"), |number| Ok(Self(number)))
    }
}

/// A percentage: `15` or `15%`.
#[derive(Clone, Copy, Debug, PartialEq, PartialOrd)]
pub struct Percent(pub f64);

impl FromStr for Percent {
    type Err = ValueError;

    fn from_str(text: &str) -> Result<Self, ValueError> {
        match text.trim_suffix('%').trim_end().parse::<f64>() {
            Ok(number) if (0.0..=1000.0).contains(&number) => Ok(Self(number)),
            Ok(_) | Err(_) => invalid_value(text, "a percentage"),
        }
    }
}

/// Time to live of a published address, in seconds: 0 to [`Ttl::MAX`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Ttl(pub u32);

impl Ttl {
    /// A third of the 15 s between runs of `dns-update`, so that caches add little to the age of the addresses.
    pub const DEFAULT: Self = Self(5);
    /// One day. A longer time would send users to hosts that were the best long ago.
    pub const MAX: u32 = 86_400;
}

impl FromStr for Ttl {
    type Err = ValueError;

    fn from_str(text: &str) -> Result<Self, ValueError> {
        match parse_seconds(text) {
            Ok(seconds) if seconds.fract() == 0.0 && seconds <= f64::from(Self::MAX) => Ok(Self(seconds as u32)),
            Ok(_) | Err(_) => invalid_value(text, &format!("a time to live in seconds (0 to {})", Self::MAX)),
        }
    }
}

/// A network timeout: 0.1 to 60 seconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Timeout(pub Duration);

impl Timeout {
    /// A local server answers within milliseconds; this allows for one that has just restarted.
    pub const DEFAULT: Self = Self(Duration::from_secs(5));
}

impl FromStr for Timeout {
    type Err = ValueError;

    fn from_str(text: &str) -> Result<Self, ValueError> {
        match parse_seconds(text) {
            // A longer wait would overlap the next run of `dns-update`, even from a crontab that runs it once a minute.
            Ok(seconds) if (0.1..=60.0).contains(&seconds) => Ok(Self(Duration::from_secs_f64(seconds))),
            Ok(_) | Err(_) => invalid_value(text, "a timeout between 0.1 and 60 seconds"),
        }
    }
}

/// For serde: a string or a number, parsed by `T`'s `FromStr`.
pub(super) fn deserialize_parsed<'de, D, T>(deserializer: D) -> Result<Option<T>, D::Error>
where
    D: Deserializer<'de>,
    T: FromStr<Err: fmt::Display>,
{
    deserializer.deserialize_any(FromStrVisitor(PhantomData)).map(Some)
}

/// For serde: a list of strings, each parsed by `T`'s `FromStr`.
pub(super) fn deserialize_parsed_list<'de, D, T>(deserializer: D) -> Result<Option<Vec<T>>, D::Error>
where
    D: Deserializer<'de>,
    T: FromStr<Err: fmt::Display>,
{
    let texts: Vec<String> = de::Deserialize::deserialize(deserializer)?;
    texts.iter().map(|text| text.parse().map_err(de::Error::custom)).collect::<Result<_, _>>().map(Some)
}

/// For serde: a size that may lack its unit. Earlier releases accepted that, so it is only a warning in a file.
pub(super) fn deserialize_lenient_size<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<MemorySize>, D::Error> {
    let text: Option<String> = deserialize_parsed(deserializer)?;
    text.map(|text| size::bytes(&text).map(MemorySize).map_err(de::Error::custom)).transpose()
}

/// For serde: an array of host lists, expanded.
pub(super) fn deserialize_host_lists<'de, D, T>(deserializer: D) -> Result<Option<Vec<T>>, D::Error>
where
    D: Deserializer<'de>,
    T: FromStr<Err: fmt::Display>,
{
    let mut hosts = Vec::new();
    for text in <Vec<String> as de::Deserialize>::deserialize(deserializer)? {
        hosts.extend(text.parse::<HostList<T>>().map_err(de::Error::custom)?.0);
        if hosts.len() > HOSTS_MAX {
            return Err(de::Error::custom(format_args!("the list has more than {HOSTS_MAX} hosts")));
        }
    }
    Ok(Some(hosts))
}

struct FromStrVisitor<T>(PhantomData<T>);

impl<T: FromStr<Err: fmt::Display>> Visitor<'_> for FromStrVisitor<T> {
    type Value = T;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a number or a string")
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<T, E> {
        text.parse().map_err(E::custom)
    }

    fn visit_i64<E: de::Error>(self, number: i64) -> Result<T, E> {
        self.visit_str(&number.to_string())
    }

    fn visit_u64<E: de::Error>(self, number: u64) -> Result<T, E> {
        self.visit_str(&number.to_string())
    }

    fn visit_f64<E: de::Error>(self, number: f64) -> Result<T, E> {
        self.visit_str(&number.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn assert_all_rejected<T: FromStr<Err = ValueError> + fmt::Debug>(texts: &[&str]) {
        for text in texts {
            let error = text.parse::<T>().expect_err(text);
            assert!(error.to_string().contains(text), "{error}");
        }
    }

    #[test]
    fn only_ports_from_1_to_65534_are_accepted() {
        assert_eq!("65534".parse::<Port>().unwrap().next_port(), 65535);
        assert_all_rejected::<Port>(&["0", "65535", "70000", "x", "", "-1", "1.5"]);
    }

    #[test]
    fn zero_or_negative_interval_uses_default() {
        for text in ["0", "-5", "-0.1"] {
            assert_eq!(text.parse(), Ok(Interval::DEFAULT), "{text}");
        }
        assert_eq!("0.2".parse::<Interval>().unwrap().get(), Duration::from_millis(200));
        assert_eq!("300".parse::<Interval>().unwrap().get(), Duration::from_secs(300));
        assert_all_rejected::<Interval>(&["abc", "86400", "0.1", "300.5", "nan", "inf", ""]);
    }

    #[test]
    fn out_of_range_datagram_size_limit_is_rejected() {
        for (text, bytes) in [("1000", 1000), ("1400", 1400)] {
            assert_eq!(text.parse::<MaxDatagramSize>().unwrap().get(), bytes);
        }
        assert_all_rejected::<MaxDatagramSize>(&["999", "1401", "100", "-1", "big"]);
    }

    #[test]
    fn parses_memory_sizes() {
        for (text, bytes) in
            [("0", 0), ("1000B", 1000), ("512M", 512 << 20), ("2G", 2 << 30), ("1.5KiB", 1536), ("1tb", 1 << 40)]
        {
            assert_eq!(text.parse(), Ok(MemorySize(bytes)), "{text}");
        }
        assert_all_rejected::<MemorySize>(&["", "32", "G", "-1G", "2X", "nan", "1e30T"]);
    }

    #[test]
    fn errors_quote_the_invalid_value() {
        assert_all_rejected::<NetworkName>(&["", "two words", "ä"]);
        assert_all_rejected::<LogLevel>(&["loud", ""]);
        assert_all_rejected::<Seconds>(&["-1", "nan", "soon"]);
        assert_all_rejected::<CostDelta>(&["-0.1", "inf"]);
        assert_all_rejected::<Count>(&["0", "-1", "1.5", "many"]);
        assert_all_rejected::<RandomSeed>(&["-1", "x", ""]);
        assert_all_rejected::<Percent>(&["-1", "a%"]);
        assert_all_rejected::<Ttl>(&["-1", "86401", "25h", "1.5", ""]);
        assert_all_rejected::<Timeout>(&["0", "-1", "61", "5m", "nan", "s"]);
    }
}
