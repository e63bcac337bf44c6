//! KFD, the compute interface of amdgpu. It defines ROCm's device order and lists compute processes.

use std::path::{Path, PathBuf};

use super::{directory_entries, numbered_entries, read_number, read_value_for_key};
use crate::facts::ComputeProcess;
use crate::sensors::machine::LocalMachine;

const KFD_DIR: &str = "class/kfd/kfd";

/// One ROCm device: a card or a partition of one.
#[derive(Clone, Debug)]
pub(super) struct KfdTopologyNode {
    gpu_id: u64,
    render_minor: Option<u64>,
    /// The PCI address without the function, which partitions use for their own number.
    pci_device: Option<String>,
}

/// The GPU nodes in ROCm's order. Empty if the kernel has no KFD.
pub(super) fn read_gpu_nodes(machine: &LocalMachine) -> Vec<KfdTopologyNode> {
    let read_node = |path: &Path| {
        // CPU nodes have id 0.
        let gpu_id = read_number(&path.join("gpu_id")).filter(|id| *id != 0)?;
        let property = |key: &str| read_value_for_key(&path.join("properties"), key)?.parse::<u64>().ok();
        let domain = property("domain ").unwrap_or(0);
        // `location_id` holds the bus (8 bits), device (5) and function (3): 0x4308 becomes `0000:43:01.`.
        let pci_device =
            property("location_id ").map(|id| format!("{domain:04x}:{:02x}:{:02x}.", id >> 8, (id & 0xff) >> 3));
        Some(KfdTopologyNode { gpu_id, render_minor: property("drm_render_minor "), pci_device })
    };

    numbered_entries(&machine.sys.join(KFD_DIR).join("topology/nodes"), "")
        .iter()
        .filter_map(|(_, path)| read_node(path))
        .collect()
}

impl KfdTopologyNode {
    /// The DRM card that this node belongs to.
    pub fn card<'a>(&self, cards: &[&'a Path]) -> Option<&'a Path> {
        let has_render_node = |card: &&Path| {
            self.render_minor.is_some_and(|minor| card.join(format!("device/drm/renderD{minor}")).exists())
        };
        let has_address = |card: &&Path| {
            let address = read_value_for_key(&card.join("device/uevent"), "PCI_SLOT_NAME=").unwrap_or_default();
            self.pci_device.as_ref().is_some_and(|device| address.starts_with(device))
        };
        cards.iter().copied().find(has_render_node).or_else(|| cards.iter().copied().find(has_address))
    }

    /// The processes that have memory or a queue on this node, if the kernel lists processes.
    pub fn processes(&self, machine: &LocalMachine) -> Option<Vec<ComputeProcess>> {
        let read_process = |(pid, path): (u32, PathBuf)| {
            let memory_bytes = read_number(&path.join(format!("vram_{}", self.gpu_id)));
            let uses_gpu = memory_bytes.is_some_and(|bytes| bytes > 0)
                || directory_entries(&path.join("queues"))
                    .any(|queue| read_number(&queue.join("gpuid")) == Some(self.gpu_id));
            uses_gpu.then_some(ComputeProcess { pid, memory_bytes })
        };

        let directory = machine.sys.join(KFD_DIR).join("proc");
        directory.is_dir().then(|| numbered_entries(&directory, "").into_iter().filter_map(read_process).collect())
    }
}
