//! Checksums that tell whether a script has changed, or differs between hosts.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use flate2::CrcReader;

/// Covers most scripts, and the build id of a large executable.
const START_BYTES: u64 = 1 << 20;

/// The file's size, and the CRC-32 of its first [`START_BYTES`].
pub(super) fn of_start(path: &Path) -> io::Result<(u64, u32)> {
    let file = File::open(path)?;
    Ok((file.metadata()?.len(), crc(file.take(START_BYTES))?))
}

/// The numbers of [`of_start`] and, for a larger file, the CRC-32 of the rest.
pub(super) fn of_file(path: &Path) -> io::Result<String> {
    let file = File::open(path)?;
    let size = file.metadata()?.len();
    let start = format!("{size} {}", crc((&file).take(START_BYTES))?);
    if size > START_BYTES { Ok(format!("{start} {}", crc(&file)?)) } else { Ok(start) }
}

/// Compares two results of [`of_file`]. Releases up to 3.0.0 saved no CRC-32 of the rest.
pub(super) fn is_same(current: &str, saved: &str) -> bool {
    current.split(' ').zip(saved.split(' ')).all(|(current, saved)| current == saved)
}

fn crc(input: impl Read) -> io::Result<u32> {
    let mut reader = CrcReader::new(input);
    io::copy(&mut reader, &mut io::sink())?;
    Ok(reader.crc().sum())
}
