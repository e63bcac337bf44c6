//! Reads the last lines of the deployed daemon's log on this host, for `peermon net logs`.

use std::fs;

use super::AgentError;
use super::host_dirs::HostDirs;
use crate::client::Port;

/// Largest log excerpt. The caller reads 4 MiB, and JSON escaping doubles each newline.
const LOG_TAIL_BYTES_MAX: usize = 2 << 20;

/// The end of `PORT.log`, for the port at which the daemon started, or else `client_port`.
pub(crate) fn read_tail(host_dirs: &HostDirs, client_port: Option<Port>, lines: usize) -> Result<String, AgentError> {
    let port = host_dirs.stored_record().map(|stored_record| stored_record.daemon.ports.client).or(client_port);
    let name = port.map_or_else(|| "0.log".to_owned(), |port| format!("{port}.log"));
    let not_found = || AgentError::new("log", format_args!("log file {name} not found"));
    let path = host_dirs.find_owned_runtime_files(name.clone()).next().ok_or_else(not_found)?;
    let log = fs::read(&path).map_err(|error| AgentError::new("log", format_args!("{}: {error}", path.display())))?;
    // The rotated log comes first.
    let rotated_log = fs::read(path.with_extension("log.old")).unwrap_or_default();
    Ok(tail_lines(&String::from_utf8_lossy(&[rotated_log, log].concat()), lines, LOG_TAIL_BYTES_MAX))
}

/// The last `lines` complete lines that fit in `max_bytes`.
fn tail_lines(text: &str, lines: usize, max_bytes: usize) -> String {
    let mut remaining_bytes = max_bytes;
    let fits_byte_limit =
        |line: &&str| remaining_bytes.checked_sub(line.len()).map(|rest| remaining_bytes = rest).is_some();
    let kept_lines: Vec<&str> = text.split_inclusive('\n').rev().take(lines).take_while(fits_byte_limit).collect();
    kept_lines.into_iter().rev().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn log_tail_contains_only_complete_lines() {
        let text = "one\ntwo\nthree\n";
        assert_eq!(tail_lines(text, 2, 100), "two\nthree\n");
        assert_eq!(tail_lines(text, 9, 100), text);
        assert_eq!(tail_lines(text, 9, 9), "three\n");
        assert_eq!(tail_lines("", 9, 9), "");
    }
}
