//! Reads *pressure*: the share of the last 10 s in which `some` tasks or all (`full`) waited for CPU, memory or I/O.
//! See the kernel's Documentation/accounting/psi.rst.

use std::path::{Path, PathBuf};

use super::container::Container;
use super::source::{CachedFile, ReadContext};
use crate::facts::Pressure;

/// The pressure files for CPU, memory and I/O.
#[derive(Debug)]
pub(super) struct PressureFiles([CachedFile; 3]);

impl PressureFiles {
    pub fn new(proc: &Path, container: Option<&Container>) -> Self {
        Self(["cpu", "memory", "io"].map(|resource| CachedFile::optional(path(proc, container, resource))))
    }

    /// Returns the three pressures and the `some` value for I/O, or `None` if the kernel does not report pressure.
    pub fn read(&mut self, cx: &ReadContext<'_>) -> Option<(Pressure, Option<u8>)> {
        let [cpu, memory, io] = &mut self.0;
        let read = |file: &mut CachedFile, line: &str| parse_avg10(&file.read_text(cx)?, line);
        let io = io.read_text(cx)?;
        // "full" is undefined for the CPUs of a whole machine. Memory and I/O matter when all tasks stall.
        let pressure =
            Pressure { cpu: read(cpu, "some")?, memory: read(memory, "full")?, io: parse_avg10(&io, "full")? };
        Some((pressure, parse_avg10(&io, "some")))
    }
}

/// The pressure file for `resource`. A container without a CPU limit competes for all CPUs, so it uses the machine's
/// CPU pressure.
pub(super) fn path(proc: &Path, container: Option<&Container>, resource: &str) -> PathBuf {
    match container {
        Some(container) if resource != "cpu" || container.has_cpu_limit => container.pressure_path(resource),
        Some(_) | None => proc.join("pressure").join(resource),
    }
}

/// Parses a line like `some avg10=0.12 avg60=…` into a percentage, rounded down.
pub(super) fn parse_avg10(text: &str, line_kind: &str) -> Option<u8> {
    let mut fields = text
        .lines()
        .map(str::split_whitespace)
        .find_map(|mut fields| (fields.next()? == line_kind).then_some(fields))?;
    let percent: f64 = fields.find_map(|field| field.strip_prefix("avg10="))?.parse().ok()?;
    (0.0..=100.0).contains(&percent).then_some(percent as u8)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_avg10_and_rejects_invalid_input() {
        let text = "some avg10=12.94 avg60=1.00 avg300=0.10 total=5\nfull avg10=3.00 avg60=0.00 avg300=0.00 total=1\n";
        assert_eq!((parse_avg10(text, "some"), parse_avg10(text, "full")), (Some(12), Some(3)));
        for invalid in
            ["", "some", "some avg10=", "some avg10=nan", "some avg10=101", "some avg60=1.00", "full avg10=1"]
        {
            assert_eq!(parse_avg10(invalid, "some"), None, "{invalid}");
        }
    }
}
