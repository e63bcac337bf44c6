//! The `[sense]` and `[history]` settings, which control what a host measures and records, and the console policy of
//! `[host]`.
//!
//! `table!` defines a struct and wraps each field's type in `Option`, which is `None` if the key is not set.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::str::FromStr;

use serde::{Deserialize, Deserializer, de};

use super::file::table;
use super::values::{ValueError, deserialize_parsed};
use crate::facts::{ConsolePolicy, DIR_NAME_LEN_MAX, MONITORED_DIRS_MAX, is_valid_dir_name};
use crate::model::parse;

/// How a host is treated while its console is in use: `avoid`, `exclude` or `ignore`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConsoleSetting(pub ConsolePolicy);

impl FromStr for ConsoleSetting {
    type Err = ValueError;

    fn from_str(text: &str) -> Result<Self, ValueError> {
        match text.trim().to_ascii_lowercase().as_str() {
            "avoid" => Ok(Self(ConsolePolicy::Avoid)),
            "exclude" => Ok(Self(ConsolePolicy::Exclude)),
            "ignore" => Ok(Self(ConsolePolicy::Ignore)),
            _ => Err(ValueError::expected(text, "a console policy (avoid, exclude or ignore)")),
        }
    }
}

/// The action taken when a check fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub enum CheckAction {
    /// Do not run the check.
    Off,
    /// Show a warning.
    Warn,
    /// Also drain the host.
    Drain,
}

impl TryFrom<String> for CheckAction {
    type Error = ValueError;

    fn try_from(text: String) -> Result<Self, ValueError> {
        match text.trim().to_ascii_lowercase().as_str() {
            "off" => Ok(Self::Off),
            "warn" => Ok(Self::Warn),
            "drain" => Ok(Self::Drain),
            _ => Err(ValueError::expected(&text, "a check action (off, warn or drain)")),
        }
    }
}

/// `[sense.checks]`: the built-in checks that are enabled.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct EnabledChecks {
    /// sshd accepts connections. If this is unset, the daemon checks that an sshd it has seen still listens.
    pub sshd: Option<CheckAction>,
    /// `/`, `/tmp` and the directories of `sense.paths` have free space. The latter only warn.
    pub disk: Option<CheckAction>,
    /// `/` can be written.
    pub readonly: Option<CheckAction>,
    /// The GPU driver responds.
    pub gpu: Option<CheckAction>,
    /// The host is not thrashing.
    pub swap: Option<CheckAction>,
    /// The clock is synchronised.
    pub clock: Option<CheckAction>,
    /// No reboot is pending.
    pub reboot: Option<CheckAction>,
}

impl EnabledChecks {
    /// Whether any check that the helper runs is enabled.
    #[must_use]
    pub fn is_any_enabled(&self) -> bool {
        let Self { sshd, disk, readonly, gpu, swap, clock, reboot } = *self;
        [sshd, disk, readonly, gpu, swap, clock, reboot].into_iter().flatten().any(|action| action != CheckAction::Off)
    }
}

/// How full a file system is when its host begins to warn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskWarningPercent(pub u8);

impl FromStr for DiskWarningPercent {
    type Err = ValueError;

    fn from_str(text: &str) -> Result<Self, ValueError> {
        match text.trim().trim_end_matches('%').parse() {
            Ok(percent @ 1..=100) => Ok(Self(percent)),
            Ok(_) | Err(_) => Err(ValueError::expected(text, "a percentage in use (1 to 100)")),
        }
    }
}

impl Sense {
    const DEFAULT_DISK_WARNING_PERCENT: u8 = 95;

    /// The threshold of the disk warnings, unless `checks.disk` turns them off.
    pub(super) fn disk_warning_percent(&self) -> Option<u8> {
        if self.checks.as_ref().is_some_and(|checks| checks.disk == Some(CheckAction::Off)) {
            return None;
        }
        Some(self.disk_warning.map_or(Self::DEFAULT_DISK_WARNING_PERCENT, |DiskWarningPercent(percent)| percent))
    }
}

/// The directories whose free space is published, by name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MonitoredDirs(pub BTreeMap<String, PathBuf>);

impl<'de> Deserialize<'de> for MonitoredDirs {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let dirs = BTreeMap::<String, PathBuf>::deserialize(deserializer)?;
        if dirs.len() > MONITORED_DIRS_MAX {
            return Err(de::Error::custom(format_args!("too many paths (maximum {MONITORED_DIRS_MAX})")));
        }

        for (name, path) in &dirs {
            if !is_valid_dir_name(name) {
                let name = name.escape_debug();
                return Err(de::Error::custom(format_args!(
                    "'{name}' is not a valid name for a path (up to {DIR_NAME_LEN_MAX} characters from a-z, 0-9 and _; tmp is reserved)"
                )));
            }
            if !path.is_absolute() {
                return Err(de::Error::custom(format_args!("the path of '{name}' must be absolute")));
            }
        }
        Ok(Self(dirs))
    }
}

table! {
    /// `[sense]`: what this host measures.
    Sense {
        /// `NAME = DIRECTORY` entries whose free space is published.
        paths: MonitoredDirs,
        /// The percentage of a file system's space or inodes in use from which the host warns.
        #[serde(deserialize_with = "deserialize_parsed")]
        disk_warning: DiskWarningPercent,
        /// The percentage of memory in use up to which a GPU is free.
        gpu_idle_memory: u8,
        /// The number of compute processes up to which a GPU is free.
        gpu_idle_processes: u32,
        /// Whether integrated AMD graphics counts as a GPU.
        gpu_integrated: bool,
        /// The enabled checks and their actions.
        checks: EnabledChecks,
    }
}

table! {
    /// `[history]`: what the daemon records.
    HistorySettings {
        /// The retention period.
        #[serde(deserialize_with = "deserialize_parsed")]
        hours: HistoryHours,
        /// Whether user counts are recorded too.
        people: bool,
    }
}

/// The history retention in hours; 0 disables history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HistoryHours(pub u16);

impl HistoryHours {
    /// Thirty days.
    pub const MAX: u16 = 720;
}

impl FromStr for HistoryHours {
    type Err = ValueError;

    fn from_str(text: &str) -> Result<Self, ValueError> {
        let parse_duration_as_hours = || Some(parse::duration::parse(text).ok()?.as_secs_f64() / 3_600.0);
        match parse::number(text).or_else(parse_duration_as_hours) {
            Some(hours) if hours.fract() == 0.0 && (0.0..=f64::from(Self::MAX)).contains(&hours) => {
                Ok(Self(hours as u16))
            }
            Some(_) | None => Err(ValueError::expected(text, "a whole number of hours (0 to 720)")),
        }
    }
}
