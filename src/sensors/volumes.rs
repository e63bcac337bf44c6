//! Groups local file systems into *volumes*, which fill up as one.
//!
//! ZFS reports each dataset's own use, but the pool's shared free space. Two datasets of 450 GiB with 100 GiB free each
//! appear 81% full, although the pool is 90% full. A pool's datasets are therefore grouped by their free space, and
//! their use is added up. A dataset with less free space than the roomiest one in its pool is assumed to have a quota.
//! If every dataset has a quota, the roomiest is mistaken for the pool.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;

use super::disk_usage::{DiskUsage, percent};
use super::local_disks::LocalDisk;

/// Datasets are read one after another while their pool may be written to, so their free space can differ by this much.
const SHARED_SPACE_TOLERANCE_BYTES: u64 = 1 << 20;

/// An ordinary file system, a ZFS pool, or the datasets under one quota.
#[derive(Debug)]
pub(crate) struct Volume<'a> {
    /// The file systems that report this volume's free space, nearest to the root first.
    pub members: Vec<&'a LocalDisk>,
    /// The pool's name, if this is a whole pool with several datasets.
    pub pool: Option<&'a str>,
    /// Whether these are datasets with less free space than their pool.
    pub has_quota: bool,
    pub usage: DiskUsage,
}

impl<'a> Volume<'a> {
    /// Groups `disks`, which must be sorted nearest to the root first.
    ///
    /// A dataset joins a volume of its pool that has the same free space, and otherwise starts a new one. There can be
    /// thousands of datasets, so only the pool's own volume and those mounted above the dataset are tried.
    pub fn list(disks: &'a [LocalDisk]) -> Vec<Self> {
        let mut by_free_space: Vec<_> = disks.iter().collect();
        by_free_space.sort_by_key(|disk| disk.usage.free_bytes);
        let roomiest_by_pool: BTreeMap<_, _> = by_free_space.into_iter().map(|disk| (&disk.pool, disk)).collect();
        let is_limited_by_pool = |disk: &LocalDisk| !has_more_space(roomiest_by_pool[&disk.pool], disk);

        let mut volumes: Vec<Self> = Vec::new();
        // Indices into `volumes`: for each mount point so far, and for each pool's volume without a quota.
        let mut index_by_path = BTreeMap::new();
        let mut index_by_pool = BTreeMap::new();
        for disk in disks {
            let mut candidates = volumes_on_path(disk, &index_by_path);
            candidates.extend(index_by_pool.get(&disk.pool));
            let shared = candidates.into_iter().find(|index| shares_space(volumes[*index].members[0], disk));

            let index = shared.unwrap_or(volumes.len());
            if shared.is_none() {
                let has_quota = disk.pool.is_some() && !is_limited_by_pool(disk);
                volumes.push(Self { members: Vec::new(), pool: None, has_quota, usage: disk.usage });
                if is_limited_by_pool(disk) {
                    index_by_pool.insert(&disk.pool, index);
                }
            }
            volumes[index].members.push(disk);
            index_by_path.insert(disk.path.as_os_str(), index);
        }

        // Add up each volume's use. A dataset may also use up the space of each volume that is mounted above it.
        let mut datasets_by_volume = vec![Vec::new(); volumes.len()];
        for disk in disks {
            for index in volumes_on_path(disk, &index_by_path) {
                datasets_by_volume[index].push(disk);
            }
        }
        for (volume, datasets) in volumes.iter_mut().zip(datasets_by_volume) {
            volume.sum_datasets(datasets, is_limited_by_pool(volume.members[0]));
        }
        volumes
    }

    /// Sets the volume's use to the sum over `datasets`, which are mounted at or below its members.
    ///
    /// This includes a nested dataset with a tighter quota. It excludes datasets of other pools, and those with more
    /// free space, to which this volume's limit cannot apply.
    fn sum_datasets(&mut self, mut datasets: Vec<&LocalDisk>, is_whole_pool: bool) {
        let first = self.members[0];
        datasets.retain(|disk| is_same_pool(first, disk) && !has_more_space(disk, first));
        if datasets.len() < 2 {
            return;
        }

        self.usage.used_bytes = datasets.iter().map(|disk| disk.usage.used_bytes).sum();
        self.usage.used_percent = percent(self.usage.used_bytes, self.usage.free_bytes);
        if is_whole_pool {
            self.pool = first.pool.as_deref();
        }
    }
}

/// The indices of the volumes that have a member at or above the mount point of `disk`.
fn volumes_on_path(disk: &LocalDisk, index_by_path: &BTreeMap<&OsStr, usize>) -> BTreeSet<usize> {
    disk.path.ancestors().filter_map(|dir| index_by_path.get(dir.as_os_str()).copied()).collect()
}

fn shares_space(first: &LocalDisk, disk: &LocalDisk) -> bool {
    is_same_pool(first, disk) && !has_more_space(first, disk) && !has_more_space(disk, first)
}

fn is_same_pool(disk: &LocalDisk, other: &LocalDisk) -> bool {
    disk.pool.is_some() && disk.pool == other.pool
}

fn has_more_space(disk: &LocalDisk, other: &LocalDisk) -> bool {
    disk.usage.free_bytes.saturating_sub(other.usage.free_bytes) >= SHARED_SPACE_TOLERANCE_BYTES
}
