//! A host's GPUs and the facts that describe them.
//!
//! Every GPU occupies a *slot*: its position in each of these facts and its bit in a reservation. A failed card keeps
//! its slot, so that the reservations and device numbers of the other cards stay valid.
//!
//! Facts 19 (`usage`) and 23 (`models`) are complete on their own. The
//! other facts refine them and may be absent.
//!
//! The sensor process supplies the readings, `publisher` adds the reservations, and `request` matches `--gpu` against
//! the result.

mod details;
mod device;
mod driver_memory;
mod layout;
mod models;
mod publisher;
mod request;
mod shares;
mod usage;

use serde::{Deserialize, Serialize};

use super::availability::unavailable_reason;
use super::body::HostFacts;
use super::fact::{Fact, FactKind};
use super::fields::{Field, HostDetailSection, Unit, Value, number};
use super::flags::HostFlags;
use super::scheduling::QueueState;
use crate::model::{HostView, OptionalFacts};
pub use device::{ComputeProcess, Gpu, GpuState, GpuUnusableReason, GpuVendor};
pub use publisher::{GpuPublisher, GpuReservation};
pub use request::{GpuRequest, GpuRequestError, gpu_inventory};

/// The number of slots per host. Reservation masks allow no more.
pub const GPUS_MAX: usize = 16;

pub(super) const USAGE_FACT: Fact = Fact::optional(
    usage::FACT_NUMBER,
    FactKind::Report,
    &[
        Field::new(
            "gpus",
            "GPU COUNT",
            "number of GPUs and MIG instances, excluding failed ones",
            Unit::Count,
            |host| number(total_and_idle_counts(host).map(|(count, _)| count)),
        )
        .may_be_unknown(),
        Field::new("gpus_free", "FREE GPUS", "number of GPUs that a job could get", Unit::Count, |host| {
            number(Gpus::free_on(host))
        })
        .may_be_unknown(),
        Field::new("gpu_memory_free_bytes", "GPU MEM FREE", "most free memory on any one GPU", Unit::Bytes, |host| {
            number(Gpus::from_host(host).and_then(|gpus| gpus.max_free_memory()))
        })
        .may_be_unknown(),
        Field::new("gpu_model", "GPU", "GPU model names", Unit::Text, |host| {
            Gpus::from_host(host).and_then(|gpus| gpus.models()).map_or(Value::Unknown, Value::Text)
        })
        .may_be_unknown(),
        Field::new(
            "gpu_trouble",
            "GPU TROUBLE",
            "GPU or driver problems; empty if there are none",
            Unit::Text,
            |host| Value::Text(Gpus::problems(host).join("; ")),
        )
        .with_detail_row(HostDetailSection::Health, "GPU problem"),
        Field::new("gpu_list", "GPUS", "details of each GPU; shown as free/total in tables", Unit::GpuList, |host| {
            Value::GpuList(Gpus::from_host(host).unwrap_or_default().list)
        })
        .default_column_if_reported(),
    ],
    |bytes| usage::Usage::read(bytes).is_some(),
    |published, current| Gpus::free_gpu_mask(published) != Gpus::free_gpu_mask(current),
);

pub(super) const SHORT_MODEL_NAMES_FACT: Fact =
    metadata_fact::<{ models::SHORT_NAMES_FACT_NUMBER }>(|bytes| models::read_short_names(bytes).is_some());
pub(super) const LAYOUT_FACT: Fact = metadata_fact::<{ layout::FACT_NUMBER }>(layout::is_valid);
pub(super) const FULL_MODEL_NAMES_FACT: Fact =
    metadata_fact::<{ models::FULL_NAMES_FACT_NUMBER }>(|bytes| models::read_full_names(bytes).is_some());
pub(super) const DRIVER_MEMORY_FACT: Fact =
    metadata_fact::<{ driver_memory::FACT_NUMBER }>(|bytes| bytes.len() <= GPUS_MAX);

pub(super) const STATUS_FACT: Fact = Fact::optional(
    details::STATUS_FACT_NUMBER,
    FactKind::Report,
    &[],
    // One byte for the queue length, and then at most one status byte per slot.
    |bytes| (2..=1 + GPUS_MAX).contains(&bytes.len()),
    // The queue length can wait for the next regular report.
    |published, current| {
        !details::decode_gpu_statuses(&published.report_facts).eq(details::decode_gpu_statuses(&current.report_facts))
    },
);

pub(super) const SHARES_FACT: Fact = Fact::optional(
    shares::FACT_NUMBER,
    FactKind::Report,
    &[],
    |bytes| bytes.len() <= 2 * GPUS_MAX && bytes.len().is_multiple_of(2),
    |published, current| {
        published.report_facts.get(shares::FACT_NUMBER) != current.report_facts.get(shares::FACT_NUMBER)
    },
);

pub(super) const TEMPERATURES_FACT: Fact =
    display_only_fact(details::TEMPERATURES_FACT_NUMBER, |bytes| bytes.len() <= GPUS_MAX);
pub(super) const STATE_DURATIONS_FACT: Fact = display_only_fact(details::STATE_DURATIONS_FACT_NUMBER, |bytes| {
    bytes.len() <= 2 * GPUS_MAX && bytes.len().is_multiple_of(2)
});
pub(super) const USERS_FACT: Fact =
    display_only_fact(details::USERS_FACT_NUMBER, |bytes| details::read_users(bytes).is_some());

/// The facts that the sensor process supplies.
pub(super) const SENSOR_FACTS: &[Fact] = &[
    USAGE_FACT,
    SHORT_MODEL_NAMES_FACT,
    STATUS_FACT,
    LAYOUT_FACT,
    FULL_MODEL_NAMES_FACT,
    TEMPERATURES_FACT,
    USERS_FACT,
    DRIVER_MEMORY_FACT,
];

const fn metadata_fact<const NUMBER: u32>(is_valid: fn(&[u8]) -> bool) -> Fact {
    Fact::optional(NUMBER, FactKind::Metadata, &[], is_valid, |published, current| {
        published.metadata_facts.get(NUMBER) != current.metadata_facts.get(NUMBER)
    })
}

/// A display-only fact, which never triggers an early report.
const fn display_only_fact(number: u32, is_valid: fn(&[u8]) -> bool) -> Fact {
    Fact::optional(number, FactKind::Report, &[], is_valid, |_, _| false)
}

/// The total and idle counts of [`Gpus::from_host`], without allocating: filters evaluate them for every host.
fn total_and_idle_counts(host: &HostView) -> Option<(u64, Option<u64>)> {
    let Some(slots) = models::slot_count(&host.further) else {
        return HostFlags::from_host(host).has_no_gpus.then_some((0, Some(0)));
    };

    let usage = usage::Usage::from_report(&host.further);
    let mut count = 0;
    let mut idle = None;
    for (slot, status) in details::decode_gpu_statuses(&host.further).take(slots).enumerate() {
        if status.unusable.is_none_or(GpuUnusableReason::counts_toward_gpu_total) {
            count += 1;
            if let Some(is_free) = usage.is_free(slot) {
                *idle.get_or_insert(0) += u64::from(is_free);
            }
        }
    }
    // The idle count is unknown if no GPU's state is known, but 0 if there is no GPU to count.
    Some((count, idle.or((count == 0).then_some(0))))
}

/// Concatenates one entry per slot, omitting trailing entries that repeat their predecessor: `[a, b, b, b]` becomes
/// `[a, b]`.
fn pack_entries<const N: usize>(entries: impl Iterator<Item = [u8; N]>) -> Vec<u8> {
    let mut entries: Vec<[u8; N]> = entries.collect();
    while matches!(entries[..], [.., previous, last] if previous == last) {
        entries.pop();
    }
    entries.concat()
}

/// The entry for `slot` in the output of [`pack_entries`].
fn unpack_entry<const N: usize>(bytes: &[u8], slot: usize) -> Option<[u8; N]> {
    let (entries, _) = bytes.as_chunks::<N>();
    entries.get(slot).or(entries.last()).copied()
}

/// A driver problem that makes the state of all GPUs of a host unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DriverFault {
    /// The driver does not respond.
    Stuck,
    /// The kernel module and the library have different versions, as after an upgrade without a reboot.
    NeedsReboot,
}

impl DriverFault {
    /// The value of the `gpu_trouble` field.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Stuck => "stuck",
            Self::NeedsReboot => "needs a reboot",
        }
    }
}

/// The GPUs of one host.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Gpus {
    /// Why their state is unknown.
    pub trouble: Option<DriverFault>,
    /// The GPUs in slot order.
    pub list: Vec<Gpu>,
}

impl Gpus {
    /// The GPUs of `host`, without failed cards, integrated graphics and user names, or `None` if it reports nothing
    /// about GPUs.
    #[must_use]
    pub fn from_host(host: &HostView) -> Option<Self> {
        let mut gpus = Self::from_host_including_unusable(host)?;
        gpus.list.retain(|gpu| gpu.unusable.is_none_or(GpuUnusableReason::counts_toward_gpu_total));
        for gpu in &mut gpus.list {
            gpu.user_names.clear();
        }
        Some(gpus)
    }

    /// One entry per slot of `host`, including failed cards and any user names that it shares.
    #[must_use]
    pub fn from_host_including_unusable(host: &HostView) -> Option<Self> {
        // In a client's view, `further` holds the optional facts of both the report and the metadata.
        Self::decode(&host.further, &host.further)
            .or_else(|| HostFlags::from_host(host).has_no_gpus.then(Self::default))
    }

    fn decode(report: &OptionalFacts, metadata: &OptionalFacts) -> Option<Self> {
        let mut list = models::read(metadata)?;
        layout::decode_layout_into_gpus(metadata, &mut list);
        driver_memory::decode_into_gpus(metadata, &mut list);

        let usage = usage::Usage::from_report(report);
        let mut next_index = [0; GpuVendor::ALL.len()];
        for (slot, gpu) in list.iter_mut().enumerate() {
            gpu.slot = slot;
            gpu.index = next_index[gpu.vendor as usize];
            next_index[gpu.vendor as usize] += 1;
            usage.read_into_gpu(gpu);
        }
        details::decode_details_into_gpus(report, &mut list);
        shares::decode_into_gpus(report, &mut list);
        Some(Self { trouble: usage.fault, list })
    }

    /// Adds a sensor reading to this host's facts. GPUs beyond [`GPUS_MAX`] are only counted.
    pub fn add_to_facts(&self, facts: &mut HostFacts) {
        let (list, omitted_gpus) = self.list.split_at(self.list.len().min(GPUS_MAX));
        if list.is_empty() {
            return;
        }

        models::write(list, &mut facts.metadata_facts);
        layout::write(list, omitted_gpus.len(), &mut facts.metadata_facts);
        driver_memory::write(list, &mut facts.metadata_facts);

        usage::write(self.trouble, list, &mut facts.report_facts);
        // The sensor does not know the queue length, so it writes 0.
        details::write_gpu_statuses(list, 0, &mut facts.report_facts);
        if self.trouble.is_none() {
            details::write_temperatures(list, &mut facts.report_facts);
            details::write_users(list, usize::MAX, &mut facts.report_facts);
        }
    }

    /// The temperature of the hottest GPU in this host's facts, in degrees Celsius.
    #[must_use]
    pub fn highest_temperature(facts: &HostFacts) -> Option<u8> {
        let temperatures = facts.report_facts.get(details::TEMPERATURES_FACT_NUMBER)?;
        temperatures.iter().copied().filter(|celsius| *celsius != details::NO_TEMPERATURE).max()
    }

    /// Whether a GPU in this host's facts slows down to protect itself from heat.
    #[must_use]
    pub fn is_any_overheating(facts: &HostFacts) -> bool {
        details::is_any_overheating(&facts.report_facts)
    }

    /// Removes what `[host] share_presence` and `share_users` keep private from a sensor reading.
    pub fn redact_user_data(facts: &mut HostFacts, share_presence: bool, share_users: bool) {
        if !(share_presence && share_users) {
            facts.report_facts.remove(details::USERS_FACT_NUMBER);
        }
        if !share_presence {
            usage::hide_user_counts(&mut facts.report_facts);
        }
    }

    /// Removes the names of the users from the GPUs of `host`.
    pub fn anonymize(host: &mut HostView) {
        host.further.remove(details::USERS_FACT_NUMBER);
    }

    /// The mask of all slots in `facts`.
    #[must_use]
    pub fn all_gpu_mask(facts: &HostFacts) -> u32 {
        (1 << models::slot_count(&facts.metadata_facts).unwrap_or(0)) - 1
    }

    /// The mask of the free slots in `facts`.
    #[must_use]
    pub fn free_gpu_mask(facts: &HostFacts) -> u32 {
        let slots = models::slot_count(&facts.metadata_facts).unwrap_or(0);
        let usage = usage::Usage::from_report(&facts.report_facts);
        (0..slots).filter(|slot| usage.is_reservable(*slot)).map(|slot| 1_u32 << slot).sum()
    }

    /// The number of requests queued at `host`, or `None` if it does not report one.
    #[must_use]
    pub fn queued_request_count(host: &HostView) -> Option<u32> {
        // Only a host with GPUs reports the count. It omits a count of zero.
        let has_gpus =
            [details::STATUS_FACT_NUMBER, layout::FACT_NUMBER].iter().any(|number| host.further.get(*number).is_some());
        has_gpus.then(|| QueueState::from_host(host).waiting)
    }

    /// The users in a sensor reading, each with a slot mask.
    #[must_use]
    pub fn gpu_masks_by_user(facts: &HostFacts) -> Vec<(String, u32)> {
        let users = facts.report_facts.get(details::USERS_FACT_NUMBER).and_then(details::read_users);
        users.into_iter().flatten().map(|(mask, name)| (name.to_owned(), mask.into())).collect()
    }

    /// Whether `host` is up and has a GPU that is reserved or busy, but names no user for it.
    #[must_use]
    pub fn has_unidentified_user(host: &HostView) -> bool {
        if !host.state.is_available() {
            return false;
        }
        let gpus = Self::from_host_including_unusable(host);
        gpus.is_some_and(|gpus| gpus.list.iter().any(Gpu::has_unidentified_user))
    }

    /// Attributes to `user` the GPUs in the mask `slots` that are reserved or busy, but name no user.
    pub fn attribute_gpus_to_user(host: &mut HostView, slots: u32, user: &str) {
        let mut list = Self::from_host_including_unusable(host).unwrap_or_default().list;
        for gpu in list.iter_mut().filter(|gpu| gpu.has_unidentified_user() && slots & (1 << gpu.slot) != 0) {
            gpu.user_names.push(user.to_owned());
        }
        details::write_users(&list, usize::MAX, &mut host.further);
    }

    /// Describes a driver problem or failed cards at `host`: the conditions that fail the GPU health check.
    #[must_use]
    pub fn failure_message(host: &HostView) -> Option<String> {
        let gpus = Self::from_host_including_unusable(host)?;
        gpus.trouble
            .map(|trouble| trouble.as_str().to_owned())
            .or_else(|| gpus.describe_unusable_gpus(GpuUnusableReason::Failed))
    }

    /// Describes everything that keeps GPUs of `host` out of use and needs an administrator.
    #[must_use]
    pub fn problems(host: &HostView) -> Vec<String> {
        let missing_mig_message = Self::from_host_including_unusable(host)
            .and_then(|gpus| gpus.describe_unusable_gpus(GpuUnusableReason::NoMigInstances));
        [Self::failure_message(host), missing_mig_message, Self::omitted_gpus_message(host)]
            .into_iter()
            .flatten()
            .collect()
    }

    /// Describes the GPUs of `host` that got no slot, if there are any.
    #[must_use]
    pub fn omitted_gpus_message(host: &HostView) -> Option<String> {
        let count = layout::omitted_gpu_count(&host.further);
        (count > 0).then(|| format!("{count} more not listed (the limit is {GPUS_MAX} GPUs per host)"))
    }

    fn describe_unusable_gpus(&self, reason: GpuUnusableReason) -> Option<String> {
        let affected_gpus = self.list.iter().filter(|gpu| gpu.unusable == Some(reason));
        let indices: Vec<String> = affected_gpus.map(|gpu| gpu.index.to_string()).collect();
        let plural = if indices.len() == 1 { "" } else { "s" };
        (!indices.is_empty()).then(|| format!("GPU{plural} {}: {}", indices.join(","), reason.as_str()))
    }

    /// The number of GPUs that a job could get on `host`, or `None` if the state of every GPU is unknown.
    #[must_use]
    pub fn free_on(host: &HostView) -> Option<u64> {
        let (_, idle) = total_and_idle_counts(host)?;
        idle.map(|idle| if unavailable_reason(host).is_some() { 0 } else { idle })
    }

    /// Like [`Self::free_on`], but regardless of whether the host accepts work.
    #[must_use]
    pub fn free_count(&self) -> Option<u64> {
        let known_free_flags = self.list.iter().filter_map(|gpu| gpu.free);
        if !self.list.is_empty() && known_free_flags.clone().next().is_none() {
            return None;
        }
        Some(known_free_flags.filter(|free| *free).count() as u64)
    }

    /// The number of idle GPUs that are kept for a waiting job.
    #[must_use]
    pub fn set_aside_count(&self) -> usize {
        self.list.iter().filter(|gpu| gpu.set_aside).count()
    }

    /// A short description such as `3/8 free, 2 reserved`.
    #[must_use]
    pub fn summary(&self) -> String {
        let total = self.list.len();
        let reserved = self.list.iter().filter(|gpu| gpu.reserved).count();
        match (self.trouble, self.free_count()) {
            (Some(trouble), _) => trouble.as_str().to_owned(),
            (None, Some(free)) => [(reserved, "reserved"), (self.set_aside_count(), "set aside")]
                .into_iter()
                .filter(|(count, _)| *count > 0)
                .fold(format!("{free}/{total} free"), |text, (count, state)| format!("{text}, {count} {state}")),
            (None, None) => format!("{total} in an unknown state"),
        }
    }

    /// The most free memory on one GPU, omitting those that accept no further compute process (`closed`).
    fn max_free_memory(&self) -> Option<u64> {
        self.list.iter().filter(|gpu| !gpu.closed).filter_map(|gpu| gpu.memory_free_bytes).max()
    }

    fn models(&self) -> Option<String> {
        let mut models: Vec<&str> = Vec::new();
        for gpu in &self.list {
            if !models.contains(&gpu.model.as_str()) {
                models.push(&gpu.model);
            }
        }
        (!models.is_empty()).then(|| models.join(", "))
    }
}
