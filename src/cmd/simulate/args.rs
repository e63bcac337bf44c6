//! `peermon simulate`.

use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use clap::{Args, ValueEnum};

use crate::cmd::manual;
use crate::config::values::{Count, Interval, Percent, Seed, WaitTime};

/// Whose rules the hosts follow.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum SystemArg {
    /// This program: its own gossip, bytes and sealing
    Peermon,
    /// PeerMon 1.1 as it was measured
    #[value(name = "peermon1.1")]
    Released,
    /// PeerMon as its paper has it
    Paper,
    /// SWIM with Lifeguard, as in Serf and Consul
    Swim,
    /// Scuttlebutt, as in Cassandra
    Scuttlebutt,
}

/// How long a datagram takes: milliseconds, or from the least to the most.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DelayRange(pub Duration, pub Duration);

impl FromStr for DelayRange {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (least, most) = text.split_once("..").unwrap_or((text, text));
        let millis = |text: &str| Duration::try_from_secs_f64(text.parse::<f64>().ok()? / 1_000.0).ok();
        let range = millis(least).zip(millis(most)).filter(|(least, most)| least <= most);
        range
            .map(|(least, most)| Self(least, most))
            .ok_or_else(|| format!("'{text}' is no time in milliseconds, as 5 or 1..20"))
    }
}

/// `A:B,FROM..TO`: two parts of that size do not hear each other in that time.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct SplitRange {
    /// The first part of all.
    pub share: f64,
    /// Since the begin of the run.
    pub from: Duration,
    /// Likewise.
    pub to: Duration,
}

impl FromStr for SplitRange {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let read = || {
            let (parts, times) = text.split_once(',')?;
            let (one, other) = parts.split_once(':')?;
            let (one, other) = (one.parse::<u32>().ok()?, other.parse::<u32>().ok()?);
            let (from, to) = times.split_once("..")?;
            let (WaitTime(from), WaitTime(to)) = (from.parse().ok()?, to.parse().ok()?);
            let share = f64::from(one) / f64::from(one.checked_add(other)?);
            (one > 0 && other > 0 && from < to).then_some(Self { share, from, to })
        };
        read().ok_or_else(|| format!("'{text}' is not like 50:50,2m..4m (two parts, from when until when)"))
    }
}

/// A number of hours, also a part of one.
#[derive(Clone, Copy, Debug, PartialEq, PartialOrd)]
pub struct Hours(pub f64);

impl FromStr for Hours {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let hours = text.parse().ok().filter(|hours: &f64| hours.is_finite());
        hours.map(Self).ok_or_else(|| format!("'{text}' is no number of hours, as 0.1"))
    }
}

/// `peermon simulate`
#[derive(Clone, Debug, Args)]
#[command(after_long_help = manual::examples("peermon-simulate"))]
pub struct SimulateArgs {
    /// How many hosts, 2 to 16,384; above 1,000 a hundred are whole, and the others send what hosts send
    #[arg(short = 'n', value_name = "HOSTS", default_value = "100")]
    pub hosts: Count,
    /// Seconds between two reports of a host
    #[arg(long, value_name = "SECS", default_value = "20")]
    pub interval: Interval,
    /// How long they are looked at, in their time
    #[arg(long, value_name = "HOURS", default_value = "0.1")]
    pub hours: Hours,
    /// Datagrams that are lost
    #[arg(long, value_name = "PERCENT", default_value = "0")]
    pub loss: Percent,
    /// How long a datagram takes, as 5 or 1..20
    #[arg(long, value_name = "MS", default_value = "0.1..0.5")]
    pub delay: DelayRange,
    /// Hosts that crash at once, at the end; one at least
    #[arg(long, value_name = "PERCENT", default_value = "0")]
    pub kill: Percent,
    /// Two parts that do not hear each other for a while, as 50:50,2m..4m
    #[arg(long, value_name = "A:B,FROM..TO")]
    pub split: Option<SplitRange>,
    /// Pairs of hosts between which nothing comes through
    #[arg(long, value_name = "PERCENT", default_value = "0")]
    pub cut: Percent,
    /// Crashes in an hour; each host is started again after a minute
    #[arg(long, value_name = "COUNT", default_value = "0")]
    pub churn: u32,
    /// Hosts that stand still for a second now and then
    #[arg(long, value_name = "PERCENT", default_value = "0")]
    pub slow: Percent,
    /// The same seed gives the same run
    #[arg(long, value_name = "NUMBER", default_value = "1")]
    pub seed: Seed,
    /// Whose rules they follow; several stand side by side
    #[arg(long, value_name = "NAME", value_delimiter = ',', default_value = "peermon")]
    pub system: Vec<SystemArg>,
    /// All figures as JSON
    #[arg(long)]
    pub json: bool,
    /// Draw ages, bytes, and who knows of the crash when, as SVG
    #[arg(long, value_name = "FILE")]
    pub plot: Option<PathBuf>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_are_read_or_refused() {
        let millis = Duration::from_millis;
        assert_eq!("1..20".parse(), Ok(DelayRange(millis(1), millis(20))));
        assert_eq!("0.5".parse(), Ok(DelayRange(Duration::from_micros(500), Duration::from_micros(500))));
        for wrong in ["", "5..1", "-1", "a", "1..", "inf"] {
            assert!(wrong.parse::<DelayRange>().is_err(), "{wrong}");
        }
        let split: SplitRange = "30:10,2m..4m".parse().unwrap();
        assert_eq!((split.share, split.from, split.to), (0.75, millis(120_000), millis(240_000)));
        for wrong in ["", "1:1", "0:1,1m..2m", "1:1,2m..1m", "1:1,x..2m", "4294967295:1,1..2"] {
            assert!(wrong.parse::<SplitRange>().is_err(), "{wrong}");
        }
    }
}
