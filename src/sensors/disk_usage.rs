//! How full a file system is.

use std::path::Path;

use super::checks::stat_file_system;
use super::mounts::MountTable;

/// The state of one file system, as `df` shows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskUsage {
    /// The space available to unprivileged users.
    pub free_bytes: u64,
    /// The space in use. For a ZFS dataset, it excludes children and snapshots.
    pub used_bytes: u64,
    /// The share of the usable space that is used, rounded down.
    pub used_percent: u8,
    /// The same for inodes, or 0 if the file system has no limit.
    pub used_inodes_percent: u8,
}

impl DiskUsage {
    pub(super) fn read(path: &Path, mounts: &MountTable) -> Option<Self> {
        let disk = stat_file_system(path).ok()?;
        // An image such as squashfs has no free space by design.
        if disk.blocks_available() == 0 && path == Path::new("/") && mounts.is_root_read_only() {
            return Some(Self { free_bytes: 0, used_bytes: 0, used_percent: 0, used_inodes_percent: 0 });
        }

        Some(Self {
            free_bytes: disk.blocks_available().saturating_mul(disk.fragment_size()),
            used_bytes: disk.blocks().saturating_sub(disk.blocks_free()).saturating_mul(disk.fragment_size()),
            used_percent: percent(disk.blocks().saturating_sub(disk.blocks_free()), disk.blocks_available()),
            used_inodes_percent: percent(disk.files().saturating_sub(disk.files_free()), disk.files_available()),
        })
    }

    /// Parses the output of `stat -f -c "%S %b %f %a %c %d"`.
    pub(super) fn from_stat_output(text: &str) -> Option<Self> {
        let numbers: Vec<u64> = text.split_whitespace().map(|word| word.parse().ok()).collect::<Option<_>>()?;
        let [block_size, blocks, free_blocks, available_blocks, inodes, free_inodes] = numbers[..] else { return None };

        Some(Self {
            free_bytes: available_blocks.saturating_mul(block_size),
            used_bytes: blocks.saturating_sub(free_blocks).saturating_mul(block_size),
            used_percent: percent(blocks.saturating_sub(free_blocks), available_blocks),
            used_inodes_percent: percent(inodes.saturating_sub(free_inodes), free_inodes),
        })
    }
}

pub(super) fn percent(used: u64, available: u64) -> u8 {
    let total = u128::from(used) + u128::from(available);
    (100 * u128::from(used)).checked_div(total).unwrap_or(0) as u8
}
