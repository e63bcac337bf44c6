//! Restricts a job to the GPUs that it was granted, through variables such as `CUDA_VISIBLE_DEVICES`.
//!
//! A grant is a mask of *slots*: positions in the host's list of GPUs, where each MIG instance (a partition of a card)
//! counts as one. sshd accepts only the variables listed in `AcceptEnv`, so the remote command itself sets them.

use std::env;
use std::ffi::{OsStr, OsString};
use std::fmt;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::process::Command;

use super::ssh::remote_shell::escape_for_printf;
use crate::cli::demo;
use crate::facts::{Gpu, GpuRequest, GpuVendor, Gpus};
use crate::model::HostView;
use crate::os::process::tool;

/// The variables that select GPUs by their number or UUID on one host.
pub(crate) const GPU_SELECTOR_VARS: [&str; 7] = [
    "CUDA_VISIBLE_DEVICES",
    "NVIDIA_VISIBLE_DEVICES",
    "ROCR_VISIBLE_DEVICES",
    "HIP_VISIBLE_DEVICES",
    "GPU_DEVICE_ORDINAL",
    "ZE_AFFINITY_MASK",
    "ONEAPI_DEVICE_SELECTOR",
];

/// One selector for each vendor. Readers take the first that is set. CUDA's is last, because AMD programs also obey it,
/// but only to choose among the GPUs that `ROCR_VISIBLE_DEVICES` allows.
pub(crate) const VENDOR_SELECTOR_VARS: [&str; 3] = ["ROCR_VISIBLE_DEVICES", "ZE_AFFINITY_MASK", "CUDA_VISIBLE_DEVICES"];

/// The values that hide all GPUs of a vendor. An empty Intel mask would select every device, so it names one that does
/// not exist.
const HIDING_VARS: [(GpuVendor, &str, &str); 4] = [
    (GpuVendor::Nvidia, "CUDA_VISIBLE_DEVICES", ""),
    (GpuVendor::Amd, "ROCR_VISIBLE_DEVICES", ""),
    (GpuVendor::Amd, "HIP_VISIBLE_DEVICES", ""),
    (GpuVendor::Intel, "ZE_AFFINITY_MASK", "99"),
];

/// A variable with such a prefix is set in a container, even with `--cleanenv`.
pub(crate) const CONTAINER_VAR_PREFIXES: [&str; 2] = ["APPTAINERENV_", "SINGULARITYENV_"];

/// Prints the UUIDs of the devices in `$keys`, and fails unless it finds `$count` of them.
///
/// The key `c1` means card 1, `c1i0` its first MIG instance, and `2` the third of all devices. The script is one line
/// without `'` or `!`, so that every login shell passes it on unchanged.
const FIND_UUIDS_SCRIPT: &str = concat!(
    r#"nvidia-smi -L | { n=0 last= ids=; "#,
    r#"take() { case ",$keys," in (*",$n,"*|*",$2,"*) ids=$ids,$1 count=$((count - 1));; esac; n=$((n + 1)); }; "#,
    r#"while IFS= read -r line; do id=${line##*UUID: }; id=${id%?}; case $line in "#,
    r#"(GPU*UUID*) [ -z "$last" ] || take "$last" "$card"; last=$id i=0 card=${line#GPU }; card=c${card%%:*};; "#,
    r#"(*MIG*UUID*) last=; take "$id" "${card}i$i"; i=$((i + 1));; esac; done; "#,
    r#"[ -z "$last" ] || take "$last" "$card"; echo "${ids#,}"; [ "$count" = 0 ]; }"#,
);

const UUIDS_NOT_FOUND_MESSAGE: &str = "cannot find the reserved GPUs in the output of nvidia-smi -L";

/// Some GPUs of one host, all of one vendor.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SelectedGpus {
    /// Their indices among that vendor's GPUs.
    indices: Vec<usize>,
    vendor: GpuVendor,
    model: String,
    /// The size of the first.
    pub memory_total_bytes: Option<u64>,
    /// Their keys for [`FIND_UUIDS_SCRIPT`], if they are selected by UUID.
    uuid_lookup_keys: Option<Vec<String>>,
}

impl SelectedGpus {
    /// The GPUs of `host` in the slot mask `granted`, or `None` if there are none.
    pub fn new(host: &HostView, granted_mask: u32, should_select_by_uuid: bool) -> Option<Self> {
        Self::from_gpu_mask(&Gpus::from_host_including_unusable(host)?.list, granted_mask, should_select_by_uuid)
    }

    fn from_gpu_mask(slots: &[Gpu], granted_mask: u32, should_select_by_uuid: bool) -> Option<Self> {
        let is_granted = |gpu: &&Gpu| granted_mask & (1 << gpu.slot) != 0;
        let first = slots.iter().find(is_granted)?;
        let same_vendor_gpus = || slots.iter().filter(|gpu| gpu.vendor == first.vendor);

        // NVIDIA GPUs are selected by UUID if CUDA's numbers may differ from ours. CUDA may skip a card that it cannot
        // use: if card 0 is broken, card 1 may become device 0.
        let can_shift_numbers = |card: &Gpu| {
            // A card that is unusable, or whose state is unknown, is harmless only if all granted GPUs come before it.
            let is_before_card =
                |gpu: &Gpu| gpu.driver_index.zip(card.driver_index).is_some_and(|(own, other)| own < other);
            (card.unusable.is_some() || card.free.is_none())
                && !same_vendor_gpus().filter(is_granted).all(is_before_card)
        };
        // CUDA also has no numbers for MIG instances, and renumbers GPUs under MPS.
        let needs_uuids = same_vendor_gpus().any(|gpu| gpu.mig || gpu.mps || can_shift_numbers(gpu));

        let key = |gpu: &Gpu| match gpu.driver_index {
            Some(card) if gpu.mig => {
                let instance = slots[..gpu.slot].iter().filter(|other| other.driver_index == Some(card)).count();
                format!("c{card}i{instance}")
            }
            Some(card) => format!("c{card}"),
            None => gpu.index.to_string(),
        };

        let should_select_by_uuid = first.vendor == GpuVendor::Nvidia && (should_select_by_uuid || needs_uuids);
        Some(Self {
            indices: same_vendor_gpus().filter(is_granted).map(|gpu| gpu.index).collect(),
            vendor: first.vendor,
            model: first.model.clone(),
            memory_total_bytes: first.memory_total_bytes,
            uuid_lookup_keys: should_select_by_uuid.then(|| same_vendor_gpus().filter(is_granted).map(key).collect()),
        })
    }

    /// The first GPUs of `host` that satisfy `request`, without reserving them.
    pub fn from_first_free_gpus(host: &HostView, request: &GpuRequest) -> Option<Self> {
        let free = request.matching_gpu_mask(host);
        let bits = (0..u32::BITS).map(|slot| free & (1 << slot)).filter(|bit| *bit != 0);
        Self::new(host, bits.take(request.count).sum(), false)
    }

    pub fn comma_separated_indices(&self) -> String {
        let indices: Vec<String> = self.indices.iter().map(usize::to_string).collect();
        indices.join(",")
    }

    fn uuid_lookup_script(&self) -> Option<String> {
        self.uuid_lookup_keys
            .as_ref()
            .map(|keys| format!("keys={} count={}; {FIND_UUIDS_SCRIPT}", keys.join(","), keys.len()))
    }

    fn index_based_env_vars(&self) -> Vec<(&'static str, String)> {
        let mut variables = match self.vendor {
            GpuVendor::Nvidia => {
                vec![
                    ("CUDA_DEVICE_ORDER", "PCI_BUS_ID".to_owned()),
                    ("CUDA_VISIBLE_DEVICES", self.comma_separated_indices()),
                ]
            }
            GpuVendor::Amd => {
                // Ray needs HIP's variable too, which counts within ROCr's selection.
                let positions: Vec<String> = (0..self.indices.len()).map(|position| position.to_string()).collect();
                vec![
                    ("ROCR_VISIBLE_DEVICES", self.comma_separated_indices()),
                    ("HIP_VISIBLE_DEVICES", positions.join(",")),
                ]
            }
            GpuVendor::Intel => vec![("ZE_AFFINITY_MASK", self.comma_separated_indices())],
        };
        variables.push(("PEERMON_GPUS", self.comma_separated_indices()));
        variables
    }

    /// The environment variables for the job. Call this on the GPUs' own host: it may run `nvidia-smi`.
    pub fn environment(&self) -> io::Result<Vec<(&'static str, String)>> {
        if env::var_os(demo::LOGIN_MARKER_VAR).is_some() {
            // The numbers of simulated GPUs would select real ones.
            let mut variables = env_to_hide_gpus(None);
            variables.push(("PEERMON_GPUS", self.comma_separated_indices()));
            return Ok(variables);
        }

        let Some(script) = self.uuid_lookup_script() else { return Ok(self.index_based_env_vars()) };
        let output = tool::run(Command::new("/bin/sh").args(["-c", &script]), tool::DEFAULT_TIMEOUT)
            .map_err(|error| io::Error::other(format!("cannot run nvidia-smi: {error}")))?;
        if !output.status.success() {
            return Err(io::Error::other(UUIDS_NOT_FOUND_MESSAGE));
        }

        let uuids = String::from_utf8_lossy(&output.stdout).trim().to_owned();
        Ok(vec![("CUDA_VISIBLE_DEVICES", uuids), ("PEERMON_GPUS", self.comma_separated_indices())])
    }

    /// A remote command, valid in any login shell, that runs `user_command` on these GPUs, or a login shell if it is empty.
    pub fn remote_command(&self, user_command: &[OsString]) -> String {
        let user_command: Vec<u8> = user_command.iter().map(|arg| arg.as_bytes()).collect::<Vec<_>>().join(&b' ');
        let escaped = escape_for_printf(&user_command);

        if let Some(script) = self.uuid_lookup_script() {
            let find =
                format!(r#"uuids=$({script}) || {{ echo "peermon: {UUIDS_NOT_FOUND_MESSAGE}" >&2; exit 125; }}"#);
            let export = r#"export CUDA_VISIBLE_DEVICES="$uuids" PEERMON_GPUS="$0""#;
            let run =
                if user_command.is_empty() { r#"exec "$SHELL" -l"# } else { r#"exec "$SHELL" -c "$(printf %b "$1")""# };
            return format!("exec /bin/sh -c '{find}; {export}; {run}' {} '{escaped}'", self.comma_separated_indices());
        }

        // A command that needs no escapes goes between single quotes as it is. Any other is decoded by `/bin/sh`,
        // because login shells differ in their quoting.
        let variables: Vec<String> =
            self.index_based_env_vars().iter().map(|(name, value)| format!("{name}={value}")).collect();
        let env = format!("exec env {}", variables.join(" "));
        if user_command.is_empty() {
            format!(r#"{env} "$SHELL" -l"#)
        } else if escaped.as_bytes() == user_command {
            format!(r#"{env} "$SHELL" -c '{escaped}'"#)
        } else {
            format!(r#"{env} /bin/sh -c 'exec "$SHELL" -c "$(printf %b "$0")"' '{escaped}'"#)
        }
    }
}

/// Whether the variable selects GPUs, on the host or in a container.
pub(crate) fn is_gpu_selector(name: &OsStr) -> bool {
    let name = name.to_str().unwrap_or_default();
    let unprefixed = CONTAINER_VAR_PREFIXES.iter().find_map(|prefix| name.strip_prefix(prefix));
    GPU_SELECTOR_VARS.contains(&unprefixed.unwrap_or(name))
}

/// The variables that hide all GPUs of `host` from a job. If its GPUs are unknown, those of every vendor are hidden.
pub(crate) fn env_to_hide_gpus(host: Option<&HostView>) -> Vec<(&'static str, String)> {
    let gpus = host.and_then(Gpus::from_host_including_unusable);
    let may_have =
        |vendor: GpuVendor| gpus.as_ref().is_none_or(|gpus| gpus.list.iter().any(|gpu| gpu.vendor == vendor));
    let hiding_variables = HIDING_VARS.into_iter().filter(|(vendor, ..)| may_have(*vendor));
    hiding_variables.map(|(_, name, value)| (name, value.to_owned())).collect()
}

impl fmt::Display for SelectedGpus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let plural = if self.indices.len() == 1 { "" } else { "s" };
        write!(f, "GPU{plural} {} ({})", self.comma_separated_indices(), self.model)
    }
}

#[cfg(test)]
mod tests {
    use std::process::Output;

    use super::*;
    use crate::facts::GpuUnusableReason;

    /// Slots 0 and 3 of a host that reports no driver indices.
    fn devices(vendor: GpuVendor, should_select_by_uuid: bool) -> SelectedGpus {
        let slots = [0, 1, 2, 3].map(|slot| Gpu { vendor, ..gpu(slot) });
        SelectedGpus::from_gpu_mask(&slots, 0b1001, should_select_by_uuid).unwrap()
    }

    fn gpu(slot: usize) -> Gpu {
        Gpu { model: "A100".to_owned(), slot, index: slot, free: Some(true), ..Gpu::default() }
    }

    #[track_caller]
    fn run(devices: &SelectedGpus, user_command: &[&str]) -> String {
        let output = run_in_shell(devices, user_command);
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    /// Runs the command with /bin/sh as the login shell.
    fn run_in_shell(devices: &SelectedGpus, user_command: &[&str]) -> Output {
        let user_command: Vec<OsString> = user_command.iter().map(OsString::from).collect();
        let dir = crate::os::fs::executable_tempdir();
        let smi_output = "GPU 0: A100 (UUID: GPU-a)\n  MIG 1g.5gb Device 0: (UUID: MIG-b)\n  MIG 1g.5gb Device 1: (UUID: MIG-c)\n\
                   GPU 1: A100 (UUID: GPU-d)\nUnable to determine the device handle\nGPU 3: A100 (UUID: GPU-e)";
        let script = format!("#!/bin/sh\ncat <<'END'\n{smi_output}\nEND\n");
        crate::os::fs::write_executable(&dir.path().join("nvidia-smi"), &script);
        Command::new("sh")
            .args(["-c", &devices.remote_command(&user_command)])
            .env_clear()
            .env("SHELL", "/bin/sh")
            .env("PATH", format!("{}:/usr/bin:/bin", dir.path().display()))
            .output()
            .unwrap()
    }

    #[test]
    fn remote_command_preserves_arguments_and_sets_gpu_variables() {
        let nvidia = devices(GpuVendor::Nvidia, false);
        assert_eq!(nvidia.to_string(), "GPUs 0,3 (A100)");
        assert_eq!(
            nvidia.remote_command(&["python".into(), "train.py".into()]),
            r#"exec env CUDA_DEVICE_ORDER=PCI_BUS_ID CUDA_VISIBLE_DEVICES=0,3 PEERMON_GPUS=0,3 "$SHELL" -c 'python train.py'"#
        );
        assert_eq!(run(&nvidia, &["echo", "$CUDA_VISIBLE_DEVICES", "$PEERMON_GPUS"]), "0,3 0,3\n");
        let special_characters = "printf '%s|' 'a!b' \"it's\" 'back\\slash' 'two\nlines' é";
        assert_eq!(run(&nvidia, &[special_characters]), "a!b|it's|back\\slash|two\nlines|é|");
        assert_eq!(run(&devices(GpuVendor::Amd, false), &["echo $ROCR_VISIBLE_DEVICES$CUDA_VISIBLE_DEVICES"]), "0,3\n");
    }

    #[test]
    fn hip_counts_within_rocr_selection() {
        assert_eq!(run(&devices(GpuVendor::Amd, false), &["echo $HIP_VISIBLE_DEVICES"]), "0,1\n");
    }

    #[test]
    fn gpus_before_failed_card_keep_numbers() {
        let mut slots =
            [(0, 0), (1, 1), (2, 2), (3, 3)].map(|(slot, card)| Gpu { driver_index: Some(card), ..gpu(slot) });
        slots[2].unusable = Some(GpuUnusableReason::Failed);
        for (granted_mask, expected) in [(0b0011, "0,1\n"), (0b1010, "GPU-d,GPU-e\n")] {
            let devices = SelectedGpus::from_gpu_mask(&slots, granted_mask, false).unwrap();
            assert_eq!(run(&devices, &["echo $CUDA_VISIBLE_DEVICES"]), expected);
        }
    }

    #[test]
    fn mig_instances_are_selected_by_uuid() {
        let by_uuid = devices(GpuVendor::Nvidia, true);
        assert_eq!(run(&by_uuid, &["echo $CUDA_VISIBLE_DEVICES $PEERMON_GPUS 'it!'"]), "MIG-b,GPU-e 0,3 it!\n");
    }

    #[test]
    fn gpus_under_mps_are_selected_by_uuid() {
        let slots = [(0, 1), (1, 3)].map(|(slot, card)| Gpu { driver_index: Some(card), mps: true, ..gpu(slot) });
        let devices = SelectedGpus::from_gpu_mask(&slots, 0b10, false).unwrap();
        assert_eq!(run(&devices, &["echo $CUDA_VISIBLE_DEVICES"]), "GPU-e\n");
    }

    #[test]
    fn failed_gpu_does_not_change_which_gpus_are_selected() {
        let mut slots = [(0, 0), (1, 0), (2, 1), (3, 2), (4, 3)].map(|(slot, card)| Gpu {
            driver_index: Some(card),
            mig: card == 0,
            ..gpu(slot)
        });
        slots[3].unusable = Some(GpuUnusableReason::Failed);
        let devices = |granted_mask| SelectedGpus::from_gpu_mask(&slots, granted_mask, false).unwrap();
        assert_eq!(run(&devices(0b10010), &["echo $CUDA_VISIBLE_DEVICES"]), "MIG-c,GPU-e\n");
        let missing = run_in_shell(&devices(0b01100), &["echo started"]);
        assert_eq!((missing.status.code(), missing.stdout.len()), (Some(125), 0));
    }
}
