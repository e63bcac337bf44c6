//! The `[host]` and `[sense]` settings that control which metrics a host reports.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::str::FromStr;

use serde::{Deserialize, Deserializer, de};

use super::file::table;
use super::values::{ValueError, parsed};
use crate::facts::{ConsolePolicy, FOLDER_NAME_MAX, FOLDERS_MAX, is_folder_name};
use crate::model::parse;

/// How a host is treated while its console is in use: `avoid`, `exclude` or `ignore`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConsoleWish(pub ConsolePolicy);

impl FromStr for ConsoleWish {
    type Err = ValueError;

    fn from_str(text: &str) -> Result<Self, ValueError> {
        match text.trim().to_ascii_lowercase().as_str() {
            "avoid" => Ok(Self(ConsolePolicy::Avoid)),
            "exclude" => Ok(Self(ConsolePolicy::Exclude)),
            "ignore" => Ok(Self(ConsolePolicy::Ignore)),
            _ => Err(ValueError::of(text, "a console policy (avoid, exclude or ignore)")),
        }
    }
}

/// The action taken when a check fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub enum CheckWish {
    /// Show a warning.
    Warn,
    /// Also drain the host.
    Drain,
}

impl TryFrom<String> for CheckWish {
    type Error = ValueError;

    fn try_from(text: String) -> Result<Self, ValueError> {
        match text.trim().to_ascii_lowercase().as_str() {
            "warn" => Ok(Self::Warn),
            "drain" => Ok(Self::Drain),
            _ => Err(ValueError::of(&text, "a check action (warn or drain)")),
        }
    }
}

/// `[sense.checks]`: the built-in checks that are enabled.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct CheckWishes {
    /// sshd accepts connections.
    pub sshd: Option<CheckWish>,
    /// `/` and `/tmp` have free space.
    pub disk: Option<CheckWish>,
    /// `/` can be written.
    pub readonly: Option<CheckWish>,
    /// The GPU driver responds.
    pub gpu: Option<CheckWish>,
    /// The host is not thrashing.
    pub swap: Option<CheckWish>,
    /// The clock is synchronised.
    pub clock: Option<CheckWish>,
    /// No reboot is pending.
    pub reboot: Option<CheckWish>,
}

impl CheckWishes {
    /// Whether any check is enabled.
    #[must_use]
    pub fn are_some(&self) -> bool {
        *self != Self::default()
    }
}

/// The directories whose free space is published, by name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Folders(pub BTreeMap<String, PathBuf>);

impl<'de> Deserialize<'de> for Folders {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let folders = BTreeMap::<String, PathBuf>::deserialize(deserializer)?;
        if folders.len() > FOLDERS_MAX {
            return Err(de::Error::custom(format_args!("too many paths (maximum {FOLDERS_MAX})")));
        }
        for (name, path) in &folders {
            if !is_folder_name(name) {
                let name = name.escape_debug();
                return Err(de::Error::custom(format_args!(
                    "'{name}' is not a valid name for a path (up to {FOLDER_NAME_MAX} characters from a-z, 0-9 and _; tmp is reserved)"
                )));
            }
            if !path.is_absolute() {
                return Err(de::Error::custom(format_args!("the path of '{name}' must be absolute")));
            }
        }
        Ok(Self(folders))
    }
}

table! {
    /// `[sense]`: what this host measures.
    Sense {
        /// `NAME = DIRECTORY` entries whose free space is published.
        paths: Folders,
        /// The percentage of memory in use up to which a GPU is free.
        gpu_idle_memory: u8,
        /// The number of compute processes up to which a GPU is free.
        gpu_idle_processes: u32,
        /// Whether integrated AMD graphics counts as a GPU.
        gpu_integrated: bool,
        /// The enabled checks and their actions.
        checks: CheckWishes,
    }
}

table! {
    /// `[history]`: what the daemon records.
    HistorySettings {
        /// The retention period.
        #[serde(deserialize_with = "parsed")]
        hours: HistoryHours,
        /// Whether user counts are recorded too.
        people: bool,
    }
}

/// The history retention in hours; 0 disables history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HistoryHours(pub u8);

impl HistoryHours {
    /// One day, so that the night's events are available in the morning.
    pub const MAX: u8 = 24;
}

impl FromStr for HistoryHours {
    type Err = ValueError;

    fn from_str(text: &str) -> Result<Self, ValueError> {
        let with_unit = || Some(parse::duration::parse(text).ok()?.as_secs_f64() / 3_600.0);
        match parse::number(text).or_else(with_unit) {
            Some(hours) if hours.fract() == 0.0 && (0.0..=f64::from(Self::MAX)).contains(&hours) => {
                Ok(Self(hours as u8))
            }
            Some(_) | None => Err(ValueError::of(text, "a whole number of hours (0 to 24)")),
        }
    }
}
