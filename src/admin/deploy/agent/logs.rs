//! The last lines of the daemon's log.

use std::fs;

use super::AgentError;
use super::host_dirs::Site;
use crate::client::Port;

/// Largest log excerpt. The caller reads 4 MiB, and JSON escaping doubles each newline.
const LOG_MAX: usize = 2 << 20;

pub(crate) fn last(site: &Site, client_port: Option<Port>, lines: usize) -> Result<String, AgentError> {
    let port = site.record().map(|record| record.daemon.ports.client).or(client_port);
    let name = port.map_or_else(|| "0.log".to_owned(), |port| format!("{port}.log"));
    let missing = || AgentError::new("log", format_args!("log file {name} not found"));
    let path = site.own_files(name.clone()).next().ok_or_else(missing)?;
    let log = fs::read(&path).map_err(|error| AgentError::new("log", format_args!("{}: {error}", path.display())))?;
    // The rotated log comes first.
    let old = fs::read(path.with_extension("log.old")).unwrap_or_default();
    Ok(end_of(&String::from_utf8_lossy(&[old, log].concat()), lines, LOG_MAX))
}

/// The last `lines` complete lines that fit in `bytes`.
fn end_of(text: &str, lines: usize, bytes: usize) -> String {
    let mut left = bytes;
    let fits = |line: &&str| left.checked_sub(line.len()).map(|rest| left = rest).is_some();
    let kept: Vec<&str> = text.split_inclusive('\n').rev().take(lines).take_while(fits).collect();
    kept.into_iter().rev().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_lines_are_shown_and_no_part_of_one() {
        let text = "one\ntwo\nthree\n";
        assert_eq!(end_of(text, 2, 100), "two\nthree\n");
        assert_eq!(end_of(text, 9, 100), text);
        assert_eq!(end_of(text, 9, 9), "three\n");
        assert_eq!(end_of("", 9, 9), "");
    }
}
