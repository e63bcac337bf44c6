//! Remembers NVIDIA cards between readings, so that each GPU keeps its *slot*: its position in the host's list, to
//! which reservations refer.
//!
//! The driver reports no size or MIG instances for a suspended or failed card, and may drop a failed card from its
//! list. Without this memory the later cards would move to other slots while they are reserved.

use super::{mark_suspended, nvidia};
use crate::facts::{Gpu, GpuUnusableReason, GpuVendor, Gpus};
use crate::sensors::machine::LocalMachine;

/// The slots of one physical card. Never empty.
type GpusOnCard = Vec<Gpu>;

/// The cards of the previous reading.
#[derive(Debug, Default)]
pub struct KnownCards {
    cards: Vec<GpusOnCard>,
    /// The number of cards bound to the driver. A change means that the host was reconfigured, so the cards are
    /// forgotten.
    driver_bound_card_count: usize,
}

impl KnownCards {
    /// Completes a reading with what is known about the cards that could not be queried.
    pub fn fill_in_missing_cards(&mut self, machine: &LocalMachine, reading: Gpus) -> Gpus {
        let driver_bound_card_count = nvidia::devices_bound_to_driver(machine).len();
        if std::mem::replace(&mut self.driver_bound_card_count, driver_bound_card_count) != driver_bound_card_count {
            self.cards.clear();
        }
        if reading.trouble.is_some() {
            reading
        } else {
            Gpus { trouble: None, list: self.merge_with_known_cards(reading.list) }
        }
    }

    /// Matches the NVIDIA cards in `list` with the remembered ones, and remembers the result.
    ///
    /// With as many cards as before, they match by position. If there are fewer and none is new, they match by UUID,
    /// and the missing ones have failed. Otherwise `list` replaces what was remembered.
    fn merge_with_known_cards(&mut self, list: Vec<Gpu>) -> Vec<Gpu> {
        let (nvidia_gpus, others): (Vec<Gpu>, Vec<Gpu>) =
            list.into_iter().partition(|gpu| gpu.vendor == GpuVendor::Nvidia);
        // Group the slots by card. Only a card that is partitioned with MIG has several.
        let current: Vec<&[Gpu]> = nvidia_gpus.chunk_by(|a, b| a.mig && a.driver_index == b.driver_index).collect();
        let is_same_card = |a: &[Gpu], b: &[Gpu]| a[0].card_uuid.is_some() && a[0].card_uuid == b[0].card_uuid;
        let is_known_or_failed_card =
            |card: &&[Gpu]| has_failed(card) || self.cards.iter().any(|known| is_same_card(known, card));

        self.cards = if current.len() == self.cards.len() {
            self.cards.iter().zip(current).map(|(known, card)| merge_card(known, Some(card))).collect()
        } else if current.len() < self.cards.len() && current.iter().all(is_known_or_failed_card) {
            let find_current_card = |known: &GpusOnCard| current.iter().copied().find(|card| is_same_card(known, card));
            self.cards.iter().map(|known| merge_card(known, find_current_card(known))).collect()
        } else {
            current.into_iter().map(<[Gpu]>::to_vec).collect()
        };
        [self.cards.concat(), others].concat()
    }
}

fn has_failed(card: &[Gpu]) -> bool {
    card[0].unusable == Some(GpuUnusableReason::Failed)
}

/// The slots of one card. A working card is taken as read. A suspended, failed or missing one keeps its `known` slots.
fn merge_card(known: &[Gpu], current: Option<&[Gpu]>) -> GpusOnCard {
    let copy_static_properties = |gpu: &Gpu| Gpu {
        model: gpu.model.clone(),
        memory_total_bytes: gpu.memory_total_bytes,
        memory_driver_bytes: gpu.memory_driver_bytes,
        mig: gpu.mig,
        mps: gpu.mps,
        exclusive: gpu.exclusive,
        unified_memory: gpu.unified_memory,
        card_uuid: gpu.card_uuid.clone(),
        driver_index: current.and_then(|card| card[0].driver_index),
        ..Gpu::default()
    };
    // Suspending a card neither repairs nor enables it.
    let to_suspended_gpu = |gpu: &Gpu| {
        let suspended = mark_suspended(copy_static_properties(gpu));
        match gpu.unusable {
            Some(reason) => suspended.into_unusable(reason),
            None => suspended,
        }
    };

    match current {
        Some(card) if card[0].asleep => known.iter().map(to_suspended_gpu).collect(),
        Some(card) if !has_failed(card) => card.to_vec(),
        Some(_) | None => {
            known.iter().map(|gpu| copy_static_properties(gpu).into_unusable(GpuUnusableReason::Failed)).collect()
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::facts::GpuState::{self, Failed, Free};
    use crate::sensors::SystemdSlice;

    fn card(index: u8, uuid: &str) -> Gpu {
        Gpu {
            memory_total_bytes: Some(40 << 30),
            free: Some(true),
            driver_index: Some(index),
            card_uuid: Some(uuid.to_owned()),
            ..Gpu::default()
        }
    }

    fn states(list: &[Gpu]) -> Vec<GpuState> {
        list.iter().map(Gpu::state).collect()
    }

    #[test]
    fn failed_gpu_stays_in_gpu_list() {
        let instance = Gpu { mig: true, ..card(0, "a") };
        let healthy = vec![instance.clone(), instance, card(1, "b")];
        let mut known = KnownCards::default();
        assert_eq!(known.merge_with_known_cards(healthy.clone()), healthy);
        assert_eq!(
            states(&known.merge_with_known_cards(vec![nvidia::failed_gpu(None), card(1, "b")])),
            [Failed, Failed, Free]
        );
        let renumbered = known.merge_with_known_cards(vec![card(0, "b")]);
        assert_eq!((states(&renumbered), renumbered[2].driver_index), (vec![Failed, Failed, Free], Some(0)));
        assert_eq!(states(&known.merge_with_known_cards(Vec::new())), [Failed; 3]);
        assert_eq!(known.merge_with_known_cards(healthy.clone()), healthy);
    }

    #[test]
    fn suspended_gpu_reports_last_known_memory_size() {
        let mut known = KnownCards::default();
        known.merge_with_known_cards(vec![card(0, "a")]);
        let list = known.merge_with_known_cards(vec![mark_suspended(Gpu::default())]);
        assert_eq!((list[0].asleep, list[0].state(), list[0].memory_total_bytes), (true, Free, Some(40 << 30)));
    }

    #[test]
    fn card_given_to_another_driver_has_not_failed() {
        let proc = tempfile::tempdir().unwrap();
        let machine = LocalMachine::new(proc.path(), SystemdSlice::Host);
        let bind = |address: &str, driver: &str| {
            let device = machine.sys.join("bus/pci/devices").join(address);
            fs::create_dir_all(&device).unwrap();
            fs::write(device.join("vendor"), "0x10de\n").unwrap();
            fs::write(device.join("class"), "0x030200\n").unwrap();
            fs::write(device.join("uevent"), format!("DRIVER={driver}\n")).unwrap();
        };
        let mut known = KnownCards::default();
        let mut read = |list| states(&known.fill_in_missing_cards(&machine, Gpus { trouble: None, list }).list);

        bind("0000:01:00.0", "nvidia");
        bind("0000:02:00.0", "nvidia");
        assert_eq!(read(vec![card(0, "a"), card(1, "b")]), [Free, Free]);
        assert_eq!(read(vec![card(0, "b")]), [Failed, Free]);

        bind("0000:01:00.0", "vfio-pci");
        assert_eq!(read(vec![card(0, "b")]), [Free]);
    }
}
