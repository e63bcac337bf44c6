//! How full a file system is.

use std::path::Path;

use super::checks::stat_file_system;
use super::mounts::MountTable;

/// Fewer free inodes count as none. Open MPI needs dozens for its session directory.
const FREE_INODES_MIN: u64 = 64;

/// The state of one file system, as `df` shows it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskUsage {
    /// The space available to unprivileged users.
    pub free_bytes: u64,
    /// The space in use. For a ZFS dataset, it excludes children and snapshots.
    pub used_bytes: u64,
    /// The share of the usable space that is used, rounded down.
    pub used_percent: u8,
    /// The same for inodes, or 0 if the file system has no limit.
    pub used_inodes_percent: u8,
    /// Whether hardly any more files can be created.
    pub is_out_of_inodes: bool,
}

impl DiskUsage {
    pub(super) fn read(path: &Path, mounts: &MountTable) -> Option<Self> {
        let disk = stat_file_system(path).ok()?;
        // An image such as squashfs has no free space by design.
        if disk.blocks_available() == 0 && path == Path::new("/") && mounts.is_root_read_only() {
            return Some(Self::default());
        }

        Self::from_counts([
            disk.fragment_size(),
            disk.blocks(),
            disk.blocks_free(),
            disk.blocks_available(),
            disk.files(),
            disk.files_available(),
        ])
    }

    /// Parses the output of `stat -f -c "%S %b %f %a %c %d"`.
    pub(super) fn from_stat_output(text: &str) -> Option<Self> {
        let numbers: Vec<u64> = text.split_whitespace().map(|word| word.parse().ok()).collect::<Option<_>>()?;
        Self::from_counts(numbers.try_into().ok()?)
    }

    /// Returns `None` for a file system without a size, such as ramfs.
    fn from_counts([block_size, blocks, free_blocks, available_blocks, inodes, free_inodes]: [u64; 6]) -> Option<Self> {
        if blocks == 0 {
            return None;
        }

        let used_blocks = blocks.saturating_sub(free_blocks);
        Some(Self {
            free_bytes: available_blocks.saturating_mul(block_size),
            used_bytes: used_blocks.saturating_mul(block_size),
            used_percent: percent(used_blocks, available_blocks),
            used_inodes_percent: percent(inodes.saturating_sub(free_inodes), free_inodes),
            is_out_of_inodes: inodes > 0 && free_inodes < FREE_INODES_MIN,
        })
    }

    /// The space that new files can use, which is none without inodes.
    pub(super) fn usable_bytes(self) -> u64 {
        if self.is_out_of_inodes { 0 } else { self.free_bytes }
    }
}

pub(super) fn percent(used: u64, available: u64) -> u8 {
    let total = u128::from(used) + u128::from(available);
    (100 * u128::from(used)).checked_div(total).unwrap_or(0) as u8
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn usable_space_needs_a_size_and_inodes() {
        for (file_system, counts, expected) in [
            ("ext4", "4096 1000 600 500 9000 8000", Some(4096 * 500)),
            ("ext4 without inodes", "4096 1000 600 500 9000 3", Some(0)),
            ("btrfs", "4096 1000 600 500 0 0", Some(4096 * 500)),
            ("ramfs", "4096 0 0 0 0 0", None),
        ] {
            assert_eq!(DiskUsage::from_stat_output(counts).map(DiskUsage::usable_bytes), expected, "{file_system}");
        }
    }
}
