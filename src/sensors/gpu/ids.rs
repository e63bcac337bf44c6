//! Gives each GPU ids that do not depend on its number, which can differ in a container or a Slurm job. Separate
//! peermon networks on one machine lock a GPU by these ids, so that they do not both grant it.

use std::fs;
use std::os::unix::ffi::OsStrExt;

use sha2::{Digest, Sha256};

use super::nvidia;
use crate::facts::{GPUS_MAX, Gpu, GpuVendor};
use crate::model::gpu_id::GpuId;
use crate::sensors::machine::LocalMachine;

/// The ids of `gpus`. They depend on the location of `/proc`, so simulated GPUs never match real ones or each other.
#[must_use]
pub fn gpu_ids(machine: &LocalMachine, gpus: &[Gpu]) -> Vec<GpuId> {
    let root = fs::canonicalize(&machine.proc).unwrap_or_else(|_| machine.proc.clone());
    let devices = nvidia::devices_bound_to_driver(machine);
    let addresses: Vec<String> =
        devices.iter().filter_map(|path| Some(path.file_name()?.to_str()?.to_owned())).collect();

    let id = |(slot, name): (u8, String)| {
        let digest =
            Sha256::new().chain_update(root.as_os_str().as_bytes()).chain_update([0]).chain_update(name).finalize();
        GpuId { slot, hash: digest.iter().take(8).fold(0, |hash, byte| hash << 8 | u64::from(*byte)) }
    };
    names_by_slot(gpus, &addresses).into_iter().map(id).collect()
}

/// The names of each GPU, paired with its position in `gpus`.
///
/// An NVIDIA GPU is named by its UUID and by its PCI address, because either can be unknown: a suspended card has no
/// UUID, and `pci_addresses` cannot be matched to cards if some cards are hidden. MIG instances and partitions are
/// numbered within their card, as in `0000:17:00.0/1`. A GPU with neither name gets its vendor and position.
fn names_by_slot(gpus: &[Gpu], pci_addresses: &[String]) -> Vec<(u8, String)> {
    let card_count = gpus.iter().filter_map(|gpu| gpu.driver_index).max().map_or(0, |last| usize::from(last) + 1);
    let pci_addresses = if card_count == pci_addresses.len() { pci_addresses } else { &[] };

    let mut names = Vec::new();
    for (slot, gpu) in (0_u8..).zip(gpus.iter().take(GPUS_MAX)) {
        let earlier_same_vendor_gpus = || gpus[..slot.into()].iter().filter(|other| other.vendor == gpu.vendor);
        let address = if gpu.vendor == GpuVendor::Nvidia {
            gpu.driver_index.and_then(|index| pci_addresses.get(usize::from(index)))
        } else {
            None
        };
        let is_same_card = |other: &&Gpu| (&other.card_uuid, other.driver_index) == (&gpu.card_uuid, gpu.driver_index);
        let partition_index = earlier_same_vendor_gpus().filter(is_same_card).count();

        let card_names: Vec<&String> = gpu.card_uuid.iter().chain(address).collect();
        if card_names.is_empty() {
            names.push((slot, format!("{} {}", gpu.vendor.as_str(), earlier_same_vendor_gpus().count())));
        }
        names.extend(card_names.into_iter().map(|card| (slot, format!("{card}/{partition_index}"))));
    }
    names
}

#[cfg(test)]
mod tests {
    use super::*;

    fn card(index: u8, uuid: Option<&str>) -> Gpu {
        Gpu { driver_index: Some(index), card_uuid: uuid.map(str::to_owned), ..Gpu::default() }
    }

    fn names(gpus: &[Gpu]) -> Vec<String> {
        let addresses = ["01:00", "02:00"].map(str::to_owned);
        names_by_slot(gpus, &addresses).into_iter().map(|(slot, name)| format!("{slot}={name}")).collect()
    }

    #[test]
    fn gpu_ids_are_derived_from_uuid_and_pci_address() {
        assert_eq!(names(&[card(0, Some("a")), card(1, Some("b"))]), ["0=a/0", "0=01:00/0", "1=b/0", "1=02:00/0"]);
        assert_eq!(names(&[card(0, Some("b"))]), ["0=b/0"]);
        assert_eq!(names(&[card(0, None), card(1, None)]), ["0=01:00/0", "1=02:00/0"]);
    }

    #[test]
    fn mig_instances_and_gpus_without_uuid_get_distinct_ids() {
        let (instance, intel) =
            (Gpu { mig: true, ..card(0, Some("a")) }, Gpu { vendor: GpuVendor::Intel, ..Gpu::default() });
        assert_eq!(
            names(&[instance.clone(), instance, intel.clone(), intel]),
            ["0=a/0", "1=a/1", "2=Intel 0", "3=Intel 1"]
        );
    }
}
