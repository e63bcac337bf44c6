//! The two facts that a host gossips about its scheduler: its limits on jobs (`SchedulingPolicy`), and what is waiting,
//! reserved or *set aside* there (`QueueState`). Resources are set aside if they are idle but kept for a waiting
//! request.
//!
//! Both facts are sequences of CBOR integers without trailing zeros. Later versions may append more.

use super::body::HostFacts;
use super::fact::{Fact, FactKind};
use crate::model::cbor::{Reader, Writer};
use crate::model::{HostView, OptionalFacts};

const POLICY_FACT_NUMBER: u32 = 36;
const QUEUE_STATE_FACT_NUMBER: u32 = 37;

/// The first number of the policy. 4.0.0 states 2, and asks for a share of a GPU only from that number on.
const SCHEDULER_PROTOCOL_VERSION: u32 = 3;

/// The version that has added `run --first`.
const FIRST_JOBS_VERSION: u32 = 3;

/// Any change of the policy is broadcast at once.
pub(super) const POLICY_FACT: Fact = Fact::optional(
    POLICY_FACT_NUMBER,
    FactKind::Metadata,
    &[],
    |bytes| read_numbers::<3>(bytes).is_some(),
    |published, current| {
        published.metadata_facts.get(POLICY_FACT_NUMBER) != current.metadata_facts.get(POLICY_FACT_NUMBER)
    },
);

/// Only a change of the GPUs that are set aside is broadcast at once. Other changes wait for the next report.
pub(super) const QUEUE_STATE_FACT: Fact = Fact::optional(
    QUEUE_STATE_FACT_NUMBER,
    FactKind::Report,
    &[],
    |bytes| read_numbers::<6>(bytes).is_some(),
    |published, current| {
        QueueState::from_facts(&published.report_facts).set_aside_gpus
            != QueueState::from_facts(&current.report_facts).set_aside_gpus
    },
);

/// A host's limits on jobs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SchedulingPolicy {
    /// `max_gpus_per_user`, at least 1.
    pub max_gpus_per_user: Option<u8>,
    /// `max_job_time`, at least 1.
    pub max_job_time_seconds: Option<u32>,
}

impl SchedulingPolicy {
    /// The policy of `host`, or `None` if it has not published one. The host applies its limits either way.
    #[must_use]
    pub fn from_host(host: &HostView) -> Option<Self> {
        Self::from_facts(&host.further)
    }

    /// The same from a host's metadata facts.
    #[must_use]
    pub fn from_facts(metadata: &OptionalFacts) -> Option<Self> {
        let [_, gpus, seconds] = read_numbers(metadata.get(POLICY_FACT_NUMBER)?)?;
        Some(Self {
            max_gpus_per_user: u8::try_from(gpus).ok().filter(|gpus| *gpus > 0),
            max_job_time_seconds: Some(seconds).filter(|seconds| *seconds > 0),
        })
    }

    /// Whether the queue of `host` knows `run --first`. An older daemon would ignore the option.
    #[must_use]
    pub fn orders_first_jobs(host: &HostView) -> bool {
        let numbers = host.further.get(POLICY_FACT_NUMBER).and_then(read_numbers);
        numbers.is_some_and(|[version]| version >= FIRST_JOBS_VERSION)
    }

    /// Adds the policy to this host's facts.
    pub fn add_to_facts(self, facts: &mut HostFacts) {
        let numbers = [
            SCHEDULER_PROTOCOL_VERSION,
            self.max_gpus_per_user.unwrap_or(0).into(),
            self.max_job_time_seconds.unwrap_or(0),
        ];
        facts.metadata_facts.put(POLICY_FACT_NUMBER, &write_numbers(&numbers));
    }
}

/// The reservations and the queue of one host.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct QueueState {
    /// The number of requests that wait for GPUs, CPUs or memory.
    pub waiting: u32,
    /// The idle GPUs that are kept for a waiting request, one bit per slot.
    pub set_aside_gpus: u32,
    /// The sum of `--cpus` over all reservations.
    pub reserved_cpus: u32,
    /// The sum of `--memory` over all reservations.
    pub reserved_memory_mib: u32,
    /// The CPUs that are kept for a waiting request.
    pub set_aside_cpus: u32,
    /// The memory that is kept for a waiting request.
    pub set_aside_memory_mib: u32,
}

impl QueueState {
    /// The state that `host` reports.
    #[must_use]
    pub fn from_host(host: &HostView) -> Self {
        Self::from_facts(&host.further)
    }

    /// The same from a host's report facts.
    #[must_use]
    pub fn from_facts(report: &OptionalFacts) -> Self {
        let [waiting, set_aside_gpus, reserved_cpus, reserved_memory_mib, set_aside_cpus, set_aside_memory_mib] =
            report.get(QUEUE_STATE_FACT_NUMBER).and_then(read_numbers).unwrap_or_default();
        Self { waiting, set_aside_gpus, reserved_cpus, reserved_memory_mib, set_aside_cpus, set_aside_memory_mib }
    }

    /// The CPUs of `host`, in hundredths, that are neither in use, reserved nor set aside. Jobs with a reservation also
    /// show in the load, so only the larger of the two is subtracted.
    #[must_use]
    pub fn unclaimed_core_hundredths(host: &HostView) -> Option<u64> {
        let state = Self::from_host(host);
        let hundredths = |cpus: u32| u64::from(cpus) * 100;
        let used = hundredths(state.reserved_cpus).max(host.load1_hundredths?.into());
        Some(hundredths(host.cores?).saturating_sub(used + hundredths(state.set_aside_cpus)))
    }

    /// The most memory that is neither in use nor reserved on any of `hosts` that accepts work.
    #[must_use]
    pub fn most_available_memory_mib<'a>(hosts: impl IntoIterator<Item = &'a HostView>) -> Option<u32> {
        hosts.into_iter().filter(|host| host.is_available()).filter_map(Self::available_memory_mib).max()
    }

    /// The memory of `host` that is neither in use, reserved nor set aside.
    #[must_use]
    pub fn unclaimed_memory_mib(host: &HostView) -> Option<u32> {
        Some(Self::available_memory_mib(host)?.saturating_sub(Self::from_host(host).set_aside_memory_mib))
    }

    fn available_memory_mib(host: &HostView) -> Option<u32> {
        let reserved_mib = Self::from_host(host).reserved_memory_mib;
        let unreserved_mib = host.memory_total_mib.map_or(u32::MAX, |total| total.saturating_sub(reserved_mib));
        Some(host.memory_available_mib?.min(unreserved_mib))
    }

    /// Adds the state to this host's facts, unless everything is zero.
    pub fn add_to_facts(self, facts: &mut HostFacts) {
        let bytes = write_numbers(&[
            self.waiting,
            self.set_aside_gpus,
            self.reserved_cpus,
            self.reserved_memory_mib,
            self.set_aside_cpus,
            self.set_aside_memory_mib,
        ]);
        if !bytes.is_empty() {
            facts.report_facts.put(QUEUE_STATE_FACT_NUMBER, &bytes);
        }
    }
}

fn write_numbers(numbers: &[u32]) -> Vec<u8> {
    let mut out = Writer::default();
    let count = numbers.iter().rposition(|number| *number > 0).map_or(0, |last| last + 1);
    for number in &numbers[..count] {
        out.uint(*number);
    }
    out.into_bytes()
}

/// Reads the first `N` integers. Missing ones are 0, and later ones are ignored.
fn read_numbers<const N: usize>(bytes: &[u8]) -> Option<[u32; N]> {
    let mut reader = Reader::new(bytes);
    let mut numbers = [0; N];
    for number in &mut numbers {
        if !reader.is_empty() {
            *number = reader.uint().ok()?;
        }
    }
    Some(numbers)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn default_scheduling_policy_encodes_to_one_byte() {
        let mut facts = HostFacts::default();
        assert_eq!(SchedulingPolicy::from_facts(&facts.metadata_facts), None);
        SchedulingPolicy::default().add_to_facts(&mut facts);
        assert_eq!(facts.metadata_facts.get(POLICY_FACT_NUMBER), Some(&[3][..]));
        assert_eq!(SchedulingPolicy::from_facts(&facts.metadata_facts), Some(SchedulingPolicy::default()));
    }

    #[test]
    fn limits_and_queue_state_round_trip() {
        let policy = SchedulingPolicy { max_gpus_per_user: None, max_job_time_seconds: Some(86_400) };
        let state = QueueState { waiting: 1_000, reserved_memory_mib: 10_240, ..QueueState::default() };
        let mut facts = HostFacts::default();
        QueueState::default().add_to_facts(&mut facts);
        assert_eq!(facts, HostFacts::default());
        policy.add_to_facts(&mut facts);
        state.add_to_facts(&mut facts);
        let (decoded, unreadable) = HostFacts::decode(Some(&facts.encode_report()), &facts.encode_metadata());
        assert_eq!(SchedulingPolicy::from_facts(&decoded.metadata_facts), Some(policy));
        assert_eq!((QueueState::from_facts(&decoded.report_facts), unreadable), (state, 0));
    }

    #[test]
    fn decoder_ignores_extra_fields_but_rejects_truncated_input() {
        assert_eq!(read_numbers(&[2, 4, 0, 9]), Some([2, 4, 0]));
        assert_eq!(read_numbers::<3>(&[1, 0x19, 1]), None);
    }
}
