//! `peermon simulate`.

use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use clap::{Args, ValueEnum};

use crate::commands::help;
use crate::config::values::{Count, Interval, Percent, RandomSeed, WaitTime};
use crate::model::parse;

const EXAMPLES: &[(&str, &str)] = &[
    ("peermon simulate -n 500", "Simulate 500 hosts for six minutes"),
    ("peermon simulate --loss 10% --kill 10%", "Crash a tenth of the hosts on a lossy network"),
    (
        "peermon simulate --system peermon,swim,scuttlebutt,paper --plot lab.svg",
        "Compare four protocols and plot the results",
    ),
];

/// The protocol to simulate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum SystemArg {
    /// This program's real protocol, encoding and encryption
    Peermon,
    /// A model of the observed behaviour of PeerMon 1.1
    #[value(name = "peermon1.1")]
    Released,
    /// A model of PeerMon as described in its paper
    Paper,
    /// SWIM with Lifeguard, as in Serf and Consul
    Swim,
    /// Scuttlebutt, as in Cassandra
    Scuttlebutt,
}

/// Minimum and maximum network delay, given in milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DelayRange(pub Duration, pub Duration);

impl FromStr for DelayRange {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (min, max) = text.split_once("..").unwrap_or((text, text));
        let parse_delay = |text: &str| match parse::number(text) {
            Some(millis) => Duration::try_from_secs_f64(millis / 1_000.0).ok(),
            None => parse::duration::parse(text).ok(),
        };
        let range = parse_delay(min).zip(parse_delay(max)).filter(|(min, max)| min <= max);
        range
            .map(|(min, max)| Self(min, max))
            .ok_or_else(|| format!("invalid value '{text}': expected milliseconds or a range, such as 5 or 1..20"))
    }
}

/// `A:B,FROM..TO`: a temporary partition with sizes in the ratio A to B.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct PartitionSpec {
    /// The fraction of hosts on the first side.
    pub fraction: f64,
    /// Start, relative to the start of the run.
    pub start: Duration,
    /// End, relative to the start of the run.
    pub end: Duration,
}

impl FromStr for PartitionSpec {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let parse_partition_spec = || {
            let (ratio, times) = text.split_once(',')?;
            let (first_size, second_size) = ratio.split_once(':')?;
            let first_size = first_size.parse::<u32>().ok()?;
            let second_size = second_size.parse::<u32>().ok()?;

            let (start, end) = times.split_once("..")?;
            let WaitTime(start) = start.parse().ok()?;
            let WaitTime(end) = end.parse().ok()?;

            let fraction = f64::from(first_size) / f64::from(first_size.checked_add(second_size)?);
            (first_size > 0 && second_size > 0 && start < end).then_some(Self { fraction, start, end })
        };
        parse_partition_spec().ok_or_else(|| {
            format!("invalid value '{text}': expected a size ratio and a time range, such as 50:50,2m..4m")
        })
    }
}

/// A possibly fractional number of hours.
#[derive(Clone, Copy, Debug, PartialEq, PartialOrd)]
pub struct Hours(pub f64);

impl FromStr for Hours {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let hours = parse::number(text).or_else(|| Some(parse::duration::parse(text).ok()?.as_secs_f64() / 3_600.0));
        hours.map(Self).ok_or_else(|| {
            format!("invalid value '{text}': expected a number of hours, such as 0.1, or a duration such as 30m")
        })
    }
}

/// `peermon simulate`
#[derive(Clone, Debug, Args)]
#[command(after_long_help = help::format_examples(EXAMPLES))]
pub struct SimulateArgs {
    /// Simulate this many hosts (2 to 16,384)
    #[arg(short = 'n', value_name = "HOSTS", default_value = "100")]
    pub hosts: Count,
    /// Set the report interval
    #[arg(long, value_name = "SECS", default_value = "20")]
    pub interval: Interval,
    /// Run for this many hours of virtual time
    #[arg(long, value_name = "HOURS", default_value = "0.1")]
    pub hours: Hours,
    /// Drop this percentage of datagrams
    #[arg(long, value_name = "PERCENT", default_value = "0")]
    pub loss: Percent,
    /// Delay each datagram, for example by 5 or 1..20 ms
    #[arg(long, value_name = "MS", default_value = "0.1..0.5")]
    pub delay: DelayRange,
    /// Crash this percentage of hosts at the end (at least one)
    #[arg(long, value_name = "PERCENT", default_value = "0")]
    pub kill: Percent,
    /// Partition the network temporarily, for example 50:50,2m..4m
    #[arg(long, value_name = "A:B,FROM..TO")]
    pub split: Option<PartitionSpec>,
    /// Block traffic between this percentage of host pairs
    #[arg(long, value_name = "PERCENT", default_value = "0")]
    pub cut: Percent,
    /// Crash COUNT hosts per hour and restart each after a minute
    #[arg(long, value_name = "COUNT", default_value = "0")]
    pub churn: u32,
    /// Make this percentage of hosts stall occasionally for a second
    #[arg(long, value_name = "PERCENT", default_value = "0")]
    pub slow: Percent,
    /// Set the random seed
    #[arg(long, value_name = "NUMBER", default_value = "1")]
    pub seed: RandomSeed,
    /// Compare these protocols (comma-separated)
    #[arg(long, value_name = "NAME", value_delimiter = ',', default_value = "peermon", ignore_case = true)]
    pub system: Vec<SystemArg>,
    /// Print all results as JSON
    #[arg(long)]
    pub json: bool,
    /// Write SVG charts of data age, traffic and crash detection
    #[arg(long, value_name = "FILE")]
    pub plot: Option<PathBuf>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_valid_ranges_and_rejects_invalid_ones() {
        let millis = Duration::from_millis;
        assert_eq!("1..20".parse(), Ok(DelayRange(millis(1), millis(20))));
        assert_eq!("0.5".parse(), Ok(DelayRange(Duration::from_micros(500), Duration::from_micros(500))));
        assert_eq!("5ms..1S".parse(), Ok(DelayRange(millis(5), millis(1_000))));
        assert_eq!("30m".parse(), Ok(Hours(0.5)));
        for invalid in ["", "5..1", "-1", "a", "1..", "inf"] {
            assert!(invalid.parse::<DelayRange>().is_err(), "{invalid}");
        }
        let split: PartitionSpec = "30:10,2m..4m".parse().unwrap();
        assert_eq!((split.fraction, split.start, split.end), (0.75, millis(120_000), millis(240_000)));
        for invalid in ["", "1:1", "0:1,1m..2m", "1:1,2m..1m", "1:1,x..2m", "4294967295:1,1..2"] {
            assert!(invalid.parse::<PartitionSpec>().is_err(), "{invalid}");
        }
    }
}
