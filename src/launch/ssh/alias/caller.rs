//! Finds out which settings the user's ssh would apply to a host.
//!
//! For an alias such as `ssh lab`, ssh starts peermon to choose the host. peermon then runs that same ssh again with
//! `-G`, which only prints the settings.

use std::ffi::OsString;
use std::fs;
use std::path::PathBuf;
use std::process::Command;

use super::command_line::SshCommandLine;
use crate::launch::ssh::effective::EffectiveConfig;
use crate::os::process::tool;

/// Set while we run `ssh -G`, to stop the recursion.
pub(super) const RECURSION_GUARD_VAR: &str = "PEERMON_SSH_CONFIG_INNER";

/// An ssh whose destination is `alias`.
pub(super) struct CallingSsh<'a> {
    pub program: PathBuf,
    pub arguments: &'a [OsString],
    pub alias: &'a str,
}

impl CallingSsh<'_> {
    /// The configuration that this ssh would use with `name` in place of the alias, and with `lines` as further
    /// options.
    pub fn config_for(&self, name: &str, lines: &[String]) -> EffectiveConfig {
        let mut arguments = self.arguments.to_vec();
        if let Some(index) = SshCommandLine::parse(self.arguments).destination_index {
            let mut text = arguments[index].to_string_lossy().into_owned();
            if let Some(start) = text.to_ascii_lowercase().rfind(&self.alias.to_ascii_lowercase()) {
                text.replace_range(start..start + self.alias.len(), name);
            }
            arguments[index] = text.into();
        }

        let options = lines.iter().map(|line| format!("-o{line}"));
        EffectiveConfig::from_command(
            Command::new(&self.program).arg("-G").args(options).args(arguments).env(RECURSION_GUARD_VAR, "1"),
        )
    }

    /// The keywords that the user has set for the alias, in lower case.
    ///
    /// `ssh -G` prints `port 22` whether or not the user wrote it. This therefore reads the alias's `Host` blocks from
    /// the files that `ssh -v` lists.
    pub fn alias_keywords(&self) -> Vec<String> {
        // Only -F selects files. Other options could hide the log or require a command.
        let mut command = Command::new(&self.program);
        if let Some(path) = SshCommandLine::parse(self.arguments).config_file() {
            command.arg("-F").arg(path);
        }
        command.args(["-G", "-v", self.alias]).env(RECURSION_GUARD_VAR, "1");

        // The real ssh invocation will report any error.
        let Ok(log) = tool::run_ignoring_status(&mut command, tool::DEFAULT_TIMEOUT) else {
            return Vec::new();
        };
        let paths = log.lines().filter_map(|line| line.strip_prefix("debug1: Reading configuration data "));
        paths
            .flat_map(fs::read)
            .flat_map(|bytes| keywords_set_for(self.alias, &String::from_utf8_lossy(&bytes)))
            .collect()
    }
}

fn keywords_set_for(alias: &str, config_text: &str) -> Vec<String> {
    let mut keywords = Vec::new();
    let mut is_in_block = false;
    for line in config_text.lines() {
        let words = line.split([' ', '\t', '=', '"']).filter(|word| !word.is_empty());
        let mut words = words.take_while(|word| !word.starts_with('#'));
        let Some(keyword) = words.next().map(str::to_ascii_lowercase) else { continue };
        if keyword == "host" || keyword == "match" {
            is_in_block = keyword == "host" && words.any(|word| word == alias);
        } else if is_in_block {
            keywords.push(keyword);
        }
    }
    keywords
}
