//! Asks the ssh that runs a pick for its configuration.

use std::ffi::OsString;
use std::path::PathBuf;
use std::process::Command;

use crate::launch::ssh::effective::EffectiveConfig;

/// Set while we run `ssh -G`, to stop the recursion.
pub(super) const RECURSION_GUARD_VAR: &str = "PEERMON_SSH_CONFIG_INNER";

/// The options of ssh(1) that take a value.
pub(super) const OPTIONS_WITH_VALUE: &[u8] = b"BbcDEeFIiJLlmOoPpQRSWw";

/// An ssh whose destination is `alias`.
pub(super) struct CallingSsh<'a> {
    pub program: PathBuf,
    pub arguments: &'a [OsString],
    pub alias: &'a str,
    /// The result of [`keywords_set_for`].
    pub alias_keywords: Vec<String>,
}

impl CallingSsh<'_> {
    /// The configuration that it would use with `name` in place of the alias, and with these lines in the pick.
    pub fn config_for(&self, name: &str, lines: &[String]) -> EffectiveConfig {
        let mut arguments = self.arguments.to_vec();
        if let Some(destination) = arguments.get_mut(destination_index(self.arguments)) {
            let mut text = destination.to_string_lossy().into_owned();
            if let Some(start) = text.to_ascii_lowercase().rfind(&self.alias.to_ascii_lowercase()) {
                text.replace_range(start..start + self.alias.len(), name);
            }
            *destination = text.into();
        }

        let options = lines.iter().map(|line| format!("-o{line}"));
        EffectiveConfig::from_command(
            Command::new(&self.program).arg("-G").args(options).args(arguments).env(RECURSION_GUARD_VAR, "1"),
        )
    }
}

/// The lower-case keywords of the `Host` blocks that name `alias`. `ssh -G` cannot show that a block sets a default value.
pub(super) fn keywords_set_for(alias: &str, config_text: &str) -> Vec<String> {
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

fn destination_index(arguments: &[OsString]) -> usize {
    let mut index = 0;
    while let Some(letters) = arguments.get(index).and_then(|arg| arg.as_encoded_bytes().strip_prefix(b"-")) {
        let value_option = letters.iter().position(|letter| OPTIONS_WITH_VALUE.contains(letter));
        let is_value_separate = value_option.is_some_and(|position| position + 1 == letters.len());
        index += if is_value_separate { 2 } else { 1 };
    }
    index
}
