//! Reads the 10-second averages of pressure stall information (the kernel's Documentation/accounting/psi.rst).

use std::path::Path;

use super::source::{ReadContext, Source};
use crate::facts::Pressure;

/// The pressure files for CPU, memory and I/O.
#[derive(Debug)]
pub(super) struct PressureFiles([Source; 3]);

impl PressureFiles {
    pub fn new(proc: &Path) -> Self {
        Self(["cpu", "memory", "io"].map(|file| Source::optional(proc.join("pressure").join(file))))
    }

    /// `None` if the kernel does not report pressure.
    pub fn read(&mut self, cx: &ReadContext<'_>) -> Option<Pressure> {
        let [cpu, memory, io] = &mut self.0;
        let read = |file: &mut Source, line: &str| average(&file.text(cx)?, line);
        // "full" is undefined for the CPUs of a whole machine. Memory and I/O matter when all tasks stall.
        Some(Pressure { cpu: read(cpu, "some")?, memory: read(memory, "full")?, io: read(io, "full")? })
    }
}

/// Parses a line like `some avg10=0.12 avg60=…` into a percentage, rounded down.
fn average(text: &str, whose: &str) -> Option<u8> {
    let mut words =
        text.lines().map(str::split_whitespace).find_map(|mut words| (words.next()? == whose).then_some(words))?;
    let percent: f64 = words.find_map(|word| word.strip_prefix("avg10="))?.parse().ok()?;
    (0.0..=100.0).contains(&percent).then_some(percent as u8)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_average_of_ten_seconds_is_read_and_nothing_else_is_believed() {
        let text = "some avg10=12.94 avg60=1.00 avg300=0.10 total=5\nfull avg10=3.00 avg60=0.00 avg300=0.00 total=1\n";
        assert_eq!((average(text, "some"), average(text, "full")), (Some(12), Some(3)));
        for odd in ["", "some", "some avg10=", "some avg10=nan", "some avg10=101", "some avg60=1.00", "full avg10=1"] {
            assert_eq!(average(odd, "some"), None, "{odd}");
        }
    }
}
