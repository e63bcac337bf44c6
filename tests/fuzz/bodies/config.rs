//! Configuration files and setting values.

use std::fmt::{Debug, Display};
use std::net::IpAddr;
use std::path::Path;
use std::str::FromStr;
use std::time::Duration;

use peermon::cluster::session::{DATAGRAM_LEN_MAX, DATAGRAM_LEN_MIN, Keyring};
use peermon::config::client::DaemonLocation;
use peermon::config::policy_name::PolicyName;
use peermon::config::seeds::{self, HostAddress, SEEDS_MAX};
use peermon::config::values::{
    CostDelta, Count, Interval, LogLevel, MaxDatagramSize, MemorySize, NetworkName, Percent, Port, RandomSeed, Seconds,
};
use peermon::config::{FileSettings, FileWarning, closest_match, valid_ips};
use peermon::model::{HostName, Label, NetworkList};
use peermon::scheduler::placement::HostPattern;

use super::printable::check_one_line;

/// Fuzzes every kind of configuration file with the whole input, and every kind of setting value with each line.
///
/// An error or warning must be one printable line with a valid line number. An accepted value must be in range and
/// must round-trip.
pub fn config(bytes: &[u8]) -> bool {
    let text = String::from_utf8_lossy(bytes);
    let mut is_accepted = check_settings(&text);
    is_accepted |= check_seeds(&text);
    is_accepted |= check_valid_ips(&text);
    is_accepted |= check_keyring(&text);
    for line in text.lines() {
        is_accepted |= check_values(line);
    }
    is_accepted
}

fn check_finding(finding: &FileWarning, text: &str) {
    check_one_line(finding);
    assert!((1..=text.lines().count() + 1).contains(&finding.line), "line {} of {text:?}", finding.line);
}

fn check_settings(text: &str) -> bool {
    match FileSettings::parse(Path::new("peermon.toml"), text) {
        Ok((settings, findings)) => {
            findings.iter().for_each(|finding| check_finding(finding, text));
            assert_eq!(settings.clone().or(FileSettings::default()), settings);
            settings != FileSettings::default()
        }
        Err(finding) => {
            check_finding(&finding, text);
            false
        }
    }
}

fn check_seeds(text: &str) -> bool {
    let (seeds, findings) = seeds::parse(Path::new("machines.txt"), text, Port::GOSSIP);
    assert!(seeds.len() <= SEEDS_MAX);
    findings.iter().for_each(|finding| check_finding(finding, text));
    for seed in &seeds {
        let formatted = match seed {
            HostAddress::Address(address) => address.to_string(),
            HostAddress::Name(name, port) => format!("{name}:{port}"),
        };
        assert_eq!(HostAddress::parse(&formatted, Port::CLIENT).as_ref(), Ok(seed));
    }
    !seeds.is_empty()
}

fn check_valid_ips(text: &str) -> bool {
    match valid_ips::parse(Path::new("valid_ips.txt"), text) {
        Ok((networks, findings)) => {
            findings.iter().for_each(|finding| check_finding(finding, text));
            // Only a file without entries may accept every address.
            assert!(!networks.is_empty() || findings.is_empty());
            !networks.is_empty()
        }
        Err(error) => {
            check_one_line(&error);
            if let valid_ips::ValidIpsError::NoValidPrefix { warnings: findings, .. } = error {
                findings.iter().for_each(|finding| check_finding(finding, text));
            }
            false
        }
    }
}

fn check_keyring(text: &str) -> bool {
    match Keyring::parse(text) {
        Ok(keyring) => {
            assert!(keyring.has_secret_key() && !keyring.key_ids().is_empty());
            true
        }
        Err(error) => {
            check_one_line(error);
            false
        }
    }
}

fn check_values(line: &str) -> bool {
    let mut is_accepted = false;
    let mut note_accepted = |is_valid: bool| is_accepted |= is_valid;
    note_accepted(check_round_trip::<Port>(line, |port| assert_ne!(port.next_port(), 0)));
    note_accepted(check_round_trip::<HostName>(line, |name| assert!(!name.as_str().starts_with('-'))));
    note_accepted(check_round_trip::<Label>(line, |label| assert!(!label.key().is_empty())));
    note_accepted(check_value::<Interval>(line, |interval| {
        assert!((Duration::from_millis(200)..=Duration::from_secs(300)).contains(&interval.get()));
    }));
    note_accepted(check_value::<MaxDatagramSize>(line, |max| {
        assert!((DATAGRAM_LEN_MIN..=DATAGRAM_LEN_MAX).contains(&max.get()));
    }));
    note_accepted(check_value::<NetworkName>(line, |name| check_one_line(name.as_str())));
    note_accepted(check_round_trip::<PolicyName>(line, |_| {}));
    note_accepted(check_value::<LogLevel>(line, |_| {}));
    note_accepted(check_value::<RandomSeed>(line, |_| {}));
    note_accepted(check_value::<Seconds>(line, |_| {}));
    note_accepted(check_value::<CostDelta>(line, |delta| assert!(delta.0.is_finite() && delta.0 >= 0.0)));
    note_accepted(check_value::<MemorySize>(line, |_| {}));
    note_accepted(check_value::<Count>(line, |count| assert!(count.0 > 0)));
    note_accepted(check_value::<Percent>(line, |percent| assert!((0.0..=1000.0).contains(&percent.0))));
    note_accepted(check_value::<HostPattern>(line, |_| {}));
    // Any text is a valid path.
    check_round_trip::<DaemonLocation>(line, |_| {});
    match NetworkList::parse_line(line) {
        Ok(prefix) => {
            assert_eq!(NetworkList::parse_line(&prefix.to_string()), Ok(prefix));
            let network_address: IpAddr = prefix.network();
            assert!(NetworkList::new(vec![prefix]).accepts(network_address));
            note_accepted(true);
        }
        Err(error) => check_one_line(error),
    }
    if let Some(name) = closest_match(line, &["interval", "port"]) {
        assert!(["interval", "port"].contains(&name));
    }
    is_accepted
}

/// Parses `text` as a setting. It must pass `check` or be rejected with a one-line error.
fn check_value<T: FromStr<Err: Display>>(text: &str, check: impl Fn(&T)) -> bool {
    match text.parse::<T>() {
        Ok(value) => {
            check(&value);
            true
        }
        Err(error) => {
            check_one_line(error);
            false
        }
    }
}

/// Like `check_value`, and also checks that the formatted value parses to the same value.
fn check_round_trip<T: FromStr<Err: Display> + Display + Debug + PartialEq>(text: &str, check: impl Fn(&T)) -> bool {
    check_value(text, |value: &T| {
        check(value);
        assert_eq!(value.to_string().parse().ok().as_ref(), Some(value));
    })
}
