//! Omits the output that was already printed for earlier attempts of a retried job, which append to the same log path.
//!
//! On different hosts, one path may or may not be one file, so the contents decide. If the first attempt's log was
//! `AB`, a second log `ABC` prints `C`, but `AXC` is printed in full.

use std::mem;

/// Logs that agree for this long are taken to be the same file.
const COMPARED_BYTES_MAX: usize = 1 << 20;

#[derive(Default)]
struct Log {
    head: Vec<u8>,
    length: usize,
    differs_from_current: bool,
}

#[derive(Default)]
pub(super) struct RepeatFilter {
    earlier: Vec<Log>,
    current: Log,
    is_printing: bool,
}

impl RepeatFilter {
    pub fn start_next_attempt(&mut self) {
        self.earlier.push(mem::take(&mut self.current));
        self.is_printing = false;
        for log in &mut self.earlier {
            log.differs_from_current = false;
        }
    }

    /// Takes the next part of the current log, and returns what to print. Bytes are withheld while they repeat an
    /// earlier log. After a log `AB`, the part `A` returns nothing, and the next part `XC` returns `AXC`.
    pub fn filter(&mut self, bytes: &[u8]) -> Vec<u8> {
        let offset = self.current.length;
        self.current.length += bytes.len();
        self.current.head.extend(bytes.iter().take(COMPARED_BYTES_MAX.saturating_sub(offset)));
        if self.is_printing {
            return bytes.to_vec();
        }

        for log in &mut self.earlier {
            log.differs_from_current |= log.head.iter().skip(offset).zip(bytes).any(|(old, new)| old != new);
        }
        let matching_logs = self.earlier.iter().filter(|log| !log.differs_from_current);
        let known_length = matching_logs.map(|log| log.length).max().unwrap_or(0);
        if self.current.length <= known_length {
            return Vec::new();
        }

        self.is_printing = true;
        let withheld = self.current.head.get(known_length..offset).unwrap_or_default();
        [withheld, &bytes[known_length.saturating_sub(offset)..]].concat()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_repeated_files_are_omitted() {
        for (logs, expected) in [
            (["a1 a2 ", "a1 a2 ", "a1 a2 "], "a1 a2 "),
            (["a1 ", "a1 a2 ", "a1 a2 a3 "], "a1 a2 a3 "),
            (["a1 ", "a2 ", "a1 a3 "], "a1 a2 a3 "),
        ] {
            for chunk_size in 1..9 {
                let mut filter = RepeatFilter::default();
                let mut output = Vec::new();
                for log in logs {
                    output.extend(log.as_bytes().chunks(chunk_size).flat_map(|chunk| filter.filter(chunk)));
                    filter.start_next_attempt();
                }
                assert_eq!(output, expected.as_bytes());
            }
        }
    }
}
