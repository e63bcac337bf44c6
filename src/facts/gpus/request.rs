//! The value of `--gpu`: how many GPUs a job needs on one host, and of which size or model.
//!
//! A *mask* has one bit per GPU of a host, and an `Option<bool>` is `None` if the answer depends on a value that the
//! host does not report.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use super::{GPUS_MAX, Gpu, GpuUnusableReason, GpuVendor, Gpus};
use crate::facts::unavailable_reason;
use crate::model::HostView;
use crate::model::job::Resources;
use crate::model::parse::size;

/// A card with at most this share of its memory in use counts as empty, so an idle 24 GB card satisfies `24G` although
/// its driver reports slightly less.
const IDLE_MEMORY_USED_PERCENT_MAX: u64 = 10;

/// The smallest share. A program's CUDA context alone can take 1 GiB.
const SHARE_BYTES_MIN: u64 = 2 << 30;

/// A request such as `2`, `24G`, `2x24G`, `2xa100`, `a100:2` or `share:8G`.
#[derive(Clone, Debug, PartialEq)]
pub struct GpuRequest {
    /// The number of GPUs.
    pub count: usize,
    kind: GpuKind,
    /// Whether busy and reserved GPUs match too, because the caller will wait for them.
    includes_busy_gpus: bool,
}

#[derive(Clone, Debug, PartialEq)]
enum GpuKind {
    Any,
    /// The bytes needed on each GPU, and the size as typed.
    Memory(u64, String),
    /// The same for a part of one GPU.
    Share(u64, String),
    /// A lowercase pattern for [`matches_model`].
    Model(String),
}

/// Why a GPU request is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum GpuRequestError {
    /// The count is out of range or not a number.
    #[error("invalid GPU count '{0}' (expected 1 to {GPUS_MAX})")]
    Count(String),
    /// A lone number is too large for a count.
    #[error("invalid GPU count '{0}' (maximum {GPUS_MAX}); did you mean {0}G?")]
    AmbiguousCountOrSize(String),
    /// A number is too short for a model.
    #[error("GPU memory size '{0}' needs a unit; did you mean {0}G?")]
    MissingSizeUnit(String),
    /// The text after `share:` is not a size, or is too small.
    #[error("invalid GPU share '{0}' (expected a size of at least 2G, as in share:8G)")]
    Share(String),
    /// Anything else.
    #[error("invalid GPU request '{0}' (examples: 2, 24G, 2x24G, 2xa100, a100:2, share:8G)")]
    Syntax(String),
}

impl GpuRequest {
    /// Like [`str::parse`], but also accepts a count of `0`.
    pub(crate) fn parse_allowing_zero(text: &str) -> Result<Self, GpuRequestError> {
        if text.trim() == "0" {
            Ok(Self { count: 0, kind: GpuKind::Any, includes_busy_gpus: false })
        } else {
            text.parse()
        }
    }

    /// The smallest share that a job can ask for.
    pub(crate) fn smallest_share() -> Self {
        let kind = GpuKind::Share(SHARE_BYTES_MIN, format!("{}G", SHARE_BYTES_MIN >> 30));
        Self { count: 1, kind, includes_busy_gpus: false }
    }

    /// What the request reserves on a host.
    #[must_use]
    pub fn resources(&self) -> Resources {
        let gpu_share_mib = match self.kind {
            GpuKind::Share(bytes, _) => u32::try_from(bytes.div_ceil(1 << 20)).unwrap_or(u32::MAX),
            GpuKind::Any | GpuKind::Memory(..) | GpuKind::Model(_) => 0,
        };
        Resources { gpus: u8::try_from(self.count).unwrap_or(u8::MAX), gpu_share_mib, ..Resources::default() }
    }

    /// Whether it asks for a part of one GPU.
    #[must_use]
    pub fn is_share(&self) -> bool {
        matches!(self.kind, GpuKind::Share(..))
    }
}

impl FromStr for GpuRequest {
    type Err = GpuRequestError;

    fn from_str(text: &str) -> Result<Self, GpuRequestError> {
        let syntax_error = || GpuRequestError::Syntax(text.escape_debug().to_string());
        // Slurm's --gres syntax is gpu:MODEL:COUNT.
        let request = match text.trim().split_once(':') {
            Some((prefix, rest)) if prefix.eq_ignore_ascii_case("gpu") => rest,
            Some((prefix, size)) if prefix.eq_ignore_ascii_case("share") => return parse_share(size.trim()),
            Some(_) | None => text.trim(),
        };

        // Four digits are a model number, such as 4090.
        if is_number(request) && request.len() != 4 {
            let count = parse_count(request).map_err(|error| match request.parse::<u16>() {
                Ok(1..1_000) => GpuRequestError::AmbiguousCountOrSize(request.to_owned()),
                _ => error,
            })?;
            return Ok(Self { count, kind: GpuKind::Any, includes_busy_gpus: false });
        }

        // In "7900xtx" the x belongs to the model.
        let count_and_kind =
            request.split_once(['x', 'X']).filter(|(count, _)| is_number(count.trim()) && count.trim().len() < 4);
        let (count, kind) = match (count_and_kind, request.split_once(':')) {
            (Some((count, kind)), None) | (None, Some((kind, count))) => (parse_count(count.trim())?, kind.trim()),
            (None, None) => (1, request),
            (Some(_), Some(_)) => return Err(syntax_error()),
        };
        if is_number(kind) && kind.len() < 3 {
            return Err(GpuRequestError::MissingSizeUnit(kind.to_owned()));
        }
        Ok(Self { count, kind: parse_gpu_kind(kind).ok_or_else(syntax_error)?, includes_busy_gpus: false })
    }
}

fn parse_share(text: &str) -> Result<GpuRequest, GpuRequestError> {
    match parse_gpu_kind(text) {
        Some(GpuKind::Memory(bytes, size)) if bytes >= SHARE_BYTES_MIN => {
            Ok(GpuRequest { count: 1, kind: GpuKind::Share(bytes, size), includes_busy_gpus: false })
        }
        _ => Err(GpuRequestError::Share(text.escape_debug().to_string())),
    }
}

fn is_number(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

fn parse_count(text: &str) -> Result<usize, GpuRequestError> {
    let count = text.parse().ok().filter(|count| (1..=GPUS_MAX).contains(count));
    count.ok_or_else(|| GpuRequestError::Count(text.escape_debug().to_string()))
}

fn parse_gpu_kind(text: &str) -> Option<GpuKind> {
    let model = text.to_ascii_lowercase();
    // "3080ti" is a model, not 3,080 TiB.
    if text.ends_with(|char: char| char.is_ascii_alphabetic())
        && !model.ends_with("ti")
        && let Ok(bytes) = size::bytes(text)
    {
        return Some(GpuKind::Memory(bytes, text.replace(' ', "")));
    }

    let is_printable = text.bytes().all(|byte| (b' '..=b'~').contains(&byte));
    // This rejects "-1", "0.5" and device lists such as "0,1".
    let is_model_name = is_number(text) || text.contains(|char: char| char.is_ascii_alphabetic() || char == '*');
    (is_printable && is_model_name && !text.starts_with('-') && !text.contains(',')).then_some(GpuKind::Model(model))
}

impl fmt::Display for GpuRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.kind {
            GpuKind::Any => write!(f, "{}", self.count),
            GpuKind::Share(_, size) => write!(f, "share:{size}"),
            GpuKind::Memory(_, kind) | GpuKind::Model(kind) => write!(f, "{}x{kind}", self.count),
        }
    }
}

impl GpuRequest {
    /// Whether `host` has enough matching GPUs of one vendor, or `None` if that depends on unknown values. A host
    /// that accepts no work has no free GPUs, but a request that includes busy ones can wait for it.
    #[must_use]
    pub fn is_satisfiable_on(&self, host: &HostView) -> Option<bool> {
        let gpus = Gpus::from_host_including_unusable(host)?.list;
        if !self.includes_busy_gpus && unavailable_reason(host).is_some() {
            return Some(false);
        }

        let is_usable =
            |gpu: &Gpu| if self.includes_busy_gpus { self.can_use_when_free(gpu) } else { self.can_use_now(gpu) };
        let has_enough_usable_gpus = |is_unknown_usable: bool| {
            let masks = masks_by_vendor(&gpus, |gpu| is_usable(gpu).unwrap_or(is_unknown_usable));
            masks.iter().any(|mask| self.has_enough_gpus(*mask))
        };

        let has_certainly_enough = has_enough_usable_gpus(false);
        if has_certainly_enough {
            return Some(true);
        }
        let has_possibly_enough = has_enough_usable_gpus(true);
        if has_possibly_enough { None } else { Some(false) }
    }

    /// The same request, but matching busy and reserved GPUs too.
    #[must_use]
    pub fn including_busy(self) -> Self {
        Self { includes_busy_gpus: true, ..self }
    }

    /// The mask of the GPUs of `host` that the job could be given.
    ///
    /// All belong to one vendor, because a job cannot mix vendors. A vendor with enough GPUs ready is preferred, and
    /// otherwise the one that lacks the fewest matching GPUs.
    #[must_use]
    pub fn matching_gpu_mask(&self, host: &HostView) -> u32 {
        let gpus = Gpus::from_host_including_unusable(host).unwrap_or_default().list;
        let is_ready = |gpu: &Gpu| self.can_use_now(gpu) == Some(true);
        // Waiting can help only with a GPU that is not known to be free. If a free GPU is short of memory, the host
        // would grant it at once, although the job cannot use it.
        let is_usable_after_waiting =
            |gpu: &Gpu| self.includes_busy_gpus && gpu.free != Some(true) && self.can_use_when_free(gpu) == Some(true);

        let ready_masks = masks_by_vendor(&gpus, is_ready);
        let matching = masks_by_vendor(&gpus, |gpu| is_ready(gpu) || is_usable_after_waiting(gpu));
        let best_vendor_masks = ready_masks.into_iter().zip(matching).min_by_key(|(ready_masks, matching)| {
            (!self.has_enough_gpus(*ready_masks), self.count.saturating_sub(matching.count_ones() as usize))
        });
        best_vendor_masks.map_or(0, |(_, matching)| matching)
    }

    /// Whether `gpu` has the requested model or size, whatever its state. `None` if its size is unknown.
    #[must_use]
    pub fn matches_hardware(&self, gpu: &Gpu) -> Option<bool> {
        // A request for several GPUs matches MIG instances (partitions of a card) only if it names them, as `2x1g.10gb`
        // does. Before driver R570, a process sees only one instance.
        if gpu.mig && self.count > 1 && !self.selects_mig_instance(gpu) {
            return Some(false);
        }
        match &self.kind {
            GpuKind::Any => Some(true),
            GpuKind::Memory(bytes, _) | GpuKind::Share(bytes, _) => {
                gpu.nominal_memory_bytes().map(|nominal| nominal >= *bytes)
            }
            GpuKind::Model(pattern) => Some(matches_model(pattern, gpu.vendor, &gpu.model)),
        }
    }

    /// Whether the request names the instance rather than its card. `a100` does not, because it matches the card too.
    fn selects_mig_instance(&self, instance: &Gpu) -> bool {
        let card = instance.model.split(" MIG").next().unwrap_or_default();
        matches!(&self.kind, GpuKind::Model(pattern) if !matches_model(pattern, instance.vendor, card))
    }

    fn has_enough_gpus(&self, mask: u32) -> bool {
        mask.count_ones() as usize >= self.count
    }

    fn can_use_when_free(&self, gpu: &Gpu) -> Option<bool> {
        if gpu.unusable.is_some() { Some(false) } else { self.matches_hardware(gpu) }
    }

    fn can_use_now(&self, gpu: &Gpu) -> Option<bool> {
        if let (GpuKind::Share(bytes, _), Some(left_bytes)) = (&self.kind, gpu.share_left_bytes) {
            return Some(left_bytes >= *bytes);
        }

        let has_enough_memory = match &self.kind {
            GpuKind::Memory(bytes, _) | GpuKind::Share(bytes, _) => {
                available_memory(gpu).map(|available| available >= *bytes)
            }
            GpuKind::Any | GpuKind::Model(_) => Some(true),
        };
        // A `closed` GPU accepts no further compute process. One failed check decides, even if others are unknown.
        let usability_checks = [self.can_use_when_free(gpu), gpu.free, Some(!gpu.closed), has_enough_memory];
        if usability_checks.contains(&Some(false)) {
            Some(false)
        } else if usability_checks.contains(&None) {
            None
        } else {
            Some(true)
        }
    }
}

fn masks_by_vendor(gpus: &[Gpu], is_included: impl Fn(&Gpu) -> bool) -> [u32; GpuVendor::ALL.len()] {
    GpuVendor::ALL.map(|vendor| {
        gpus.iter().filter(|gpu| gpu.vendor == vendor && is_included(gpu)).map(|gpu| 1_u32 << gpu.slot).sum()
    })
}

/// The largest size request that `gpu` satisfies now.
fn available_memory(gpu: &Gpu) -> Option<u64> {
    if gpu.asleep {
        return gpu.nominal_memory_bytes();
    }
    let (total, free) = gpu.memory_total_bytes.zip(gpu.memory_free_bytes)?;
    let is_idle = !gpu.unified_memory && total.saturating_sub(free) <= total / 100 * IDLE_MEMORY_USED_PERCENT_MAX;
    if is_idle { gpu.nominal_memory_bytes() } else { Some(free) }
}

/// Whether the words of `pattern` occur in order in the vendor and model name, ignoring case and punctuation.
///
/// Numbers must match whole, so `a10` does not match an A100, unless the pattern contains `*`.
fn matches_model(pattern: &str, vendor: GpuVendor, model: &str) -> bool {
    let name = format!("{} {model}", vendor.as_str()).to_ascii_lowercase().into_bytes();
    // Only letters and digits are searched. `offsets` maps them back to `name`, where a match must not begin or end
    // between two digits.
    let (offsets, letters): (Vec<usize>, Vec<u8>) =
        name.iter().copied().enumerate().filter(|(_, byte)| byte.is_ascii_alphanumeric()).unzip();
    let is_valid_match_boundary = |index: usize| {
        let adjacent_bytes = index.checked_sub(1).and_then(|previous| name.get(previous..=index));
        pattern.contains('*') || !adjacent_bytes.is_some_and(|pair| pair.iter().all(u8::is_ascii_digit))
    };

    let mut words = pattern.split(|char: char| !char.is_ascii_alphanumeric()).filter(|word| !word.is_empty());
    let end = words.try_fold(0, |start, word| {
        let is_match = |index: &usize| {
            letters[*index..].starts_with(word.as_bytes())
                && is_valid_match_boundary(offsets[*index])
                && is_valid_match_boundary(offsets[index + word.len() - 1] + 1)
        };
        (start..letters.len()).find(is_match).map(|index| index + word.len())
    });
    end.is_some()
}

/// Lists the GPUs of `hosts`, as in `8 x A100 (40G), 2 x T4 (16G, compute disabled)`. Empty if there are none.
#[must_use]
pub fn gpu_inventory<'a>(hosts: impl IntoIterator<Item = &'a HostView>) -> String {
    let mut counts: BTreeMap<String, usize> = BTreeMap::new();
    let gpus = hosts.into_iter().filter_map(Gpus::from_host_including_unusable).flat_map(|gpus| gpus.list);
    for gpu in gpus.filter(|gpu| gpu.unusable != Some(GpuUnusableReason::Integrated)) {
        let size = gpu.nominal_memory_bytes().map(|bytes| format!("{}G", bytes >> 30));
        let notes: Vec<&str> = size.as_deref().into_iter().chain(gpu.unusable.map(GpuUnusableReason::as_str)).collect();
        let name = if notes.is_empty() { gpu.model } else { format!("{} ({})", gpu.model, notes.join(", ")) };
        *counts.entry(name).or_default() += 1;
    }
    counts.iter().map(|(model, count)| format!("{count} x {model}")).collect::<Vec<_>>().join(", ")
}
