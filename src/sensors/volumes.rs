//! Groups the ZFS datasets that share free space. Each reports only its own use, so none shows how full its pool is.

use super::disk_usage::{DiskUsage, percent};
use super::local_disks::LocalDisk;

/// Datasets are read one after another while their pool may be written to, so their free space can differ by this much.
const SHARED_SPACE_TOLERANCE_BYTES: u64 = 1 << 20;

/// What fills up as one: an ordinary file system, a pool, or the datasets under one quota.
#[derive(Debug)]
pub(crate) struct Volume<'a> {
    /// The file systems whose free space this is, nearest to the root first.
    pub members: Vec<&'a LocalDisk>,
    /// The pool's name, if this is a whole pool with several datasets.
    pub pool: Option<&'a str>,
    pub usage: DiskUsage,
}

impl<'a> Volume<'a> {
    pub fn list(disks: &'a [LocalDisk]) -> Vec<Self> {
        let mut volumes: Vec<Self> = Vec::new();
        for disk in disks {
            match volumes.iter_mut().find(|volume| shares_space(volume.members[0], disk, disks)) {
                Some(volume) => volume.members.push(disk),
                None => volumes.push(Self { members: vec![disk], pool: None, usage: disk.usage }),
            }
        }
        for volume in &mut volumes {
            volume.sum_datasets(disks);
        }
        volumes
    }

    /// A dataset with a quota counts only below a member. If every dataset has one, the pool's free space is unknown.
    fn sum_datasets(&mut self, disks: &[LocalDisk]) {
        let first = self.members[0];
        let mut datasets: Vec<_> = disks.iter().filter(|disk| is_same_pool(first, disk)).collect();
        datasets.retain(|disk| !has_more_space(disk, first));
        datasets.retain(|disk| self.members.iter().any(|member| disk.path.starts_with(&member.path)));
        if datasets.len() < 2 {
            return;
        }

        self.usage.used_bytes = datasets.iter().map(|disk| disk.usage.used_bytes).sum();
        self.usage.used_percent = percent(self.usage.used_bytes, self.usage.free_bytes);
        if is_limited_by_pool(first, disks) {
            self.pool = first.pool.as_deref();
        }
    }
}

fn shares_space(first: &LocalDisk, disk: &LocalDisk, disks: &[LocalDisk]) -> bool {
    if !is_same_pool(first, disk) || has_more_space(first, disk) || has_more_space(disk, first) {
        return false;
    }
    disk.path.starts_with(&first.path) || is_limited_by_pool(first, disks)
}

fn is_limited_by_pool(disk: &LocalDisk, disks: &[LocalDisk]) -> bool {
    !disks.iter().any(|other| is_same_pool(disk, other) && has_more_space(other, disk))
}

fn is_same_pool(disk: &LocalDisk, other: &LocalDisk) -> bool {
    disk.pool.is_some() && disk.pool == other.pool
}

fn has_more_space(disk: &LocalDisk, other: &LocalDisk) -> bool {
    disk.usage.free_bytes.saturating_sub(other.usage.free_bytes) >= SHARED_SPACE_TOLERANCE_BYTES
}
