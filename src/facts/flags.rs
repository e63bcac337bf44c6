//! Capability and condition flags, one byte in the host metadata.
//!
//! The capability flags let a report omit metrics that are zero. For example, a missing user count means no users if
//! `reports_users` is set, and is unknown otherwise. A flag that can be unknown takes two bits: whether it is known,
//! and its value.

use super::body::HostFacts;
use super::fact::{Fact, FactKind};
use super::fields::{Field, HostDetailSection, Unit, Value};
use crate::model::HostView;

const FACT_NUMBER: u32 = 21;

const REPORTS_PRESSURE: u8 = 1 << 0;
const REPORTS_USERS: u8 = 1 << 1;
const REBOOT_IS_KNOWN: u8 = 1 << 2;
const NEEDS_REBOOT: u8 = 1 << 3;
const THROTTLING_IS_KNOWN: u8 = 1 << 4;
const IS_THROTTLED: u8 = 1 << 5;
const HAS_NO_GPUS: u8 = 1 << 6;

pub(super) const HOST_FLAGS_FACT: Fact = Fact::optional(
    FACT_NUMBER,
    FactKind::Metadata,
    FIELDS,
    |bytes| bytes.len() == 1,
    |published, current| published.metadata_facts.get(FACT_NUMBER) != current.metadata_facts.get(FACT_NUMBER),
);

const FIELDS: &[Field] = &[
    Field::new("reboot_required", "REBOOT", "whether the host needs a reboot", Unit::Flag, |host| {
        flag(HostFlags::from_host(host).needs_reboot)
    })
    .with_detail_row(HostDetailSection::Health, "Reboot required")
    .may_be_unknown(),
    Field::new(
        "throttled",
        "HOT",
        "whether the CPU was thermally throttled in the last 5 minutes",
        Unit::Flag,
        |host| flag(HostFlags::from_host(host).is_throttled),
    )
    .with_detail_row(HostDetailSection::Health, "CPU throttled")
    .may_be_unknown(),
];

fn flag(flag: Option<bool>) -> Value<'static> {
    flag.map_or(Value::Unknown, Value::Flag)
}

/// The flags of one host.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HostFlags {
    /// The kernel reports pressure stall information.
    pub reports_pressure: bool,
    /// The host records logins and shares user presence.
    pub reports_users: bool,
    /// No GPU has been detected.
    pub has_no_gpus: bool,
    /// A reboot is pending.
    pub needs_reboot: Option<bool>,
    /// The CPU is thermally throttled.
    pub is_throttled: Option<bool>,
}

impl HostFlags {
    /// The flags that `host` reports.
    #[must_use]
    pub fn from_host(host: &HostView) -> Self {
        let Some([bits]) = host.further.get(FACT_NUMBER) else { return Self::default() };
        let is_set = |bit: u8| bits & bit != 0;
        Self {
            reports_pressure: is_set(REPORTS_PRESSURE),
            reports_users: is_set(REPORTS_USERS),
            needs_reboot: is_set(REBOOT_IS_KNOWN).then_some(is_set(NEEDS_REBOOT)),
            is_throttled: is_set(THROTTLING_IS_KNOWN).then_some(is_set(IS_THROTTLED)),
            has_no_gpus: is_set(HAS_NO_GPUS),
        }
    }

    pub(super) fn clear_reports_users_flag(facts: &mut HostFacts) {
        if let Some([bits]) = facts.metadata_facts.get(FACT_NUMBER) {
            match bits & !REPORTS_USERS {
                0 => facts.metadata_facts.remove(FACT_NUMBER),
                bits => facts.metadata_facts.put(FACT_NUMBER, &[bits]),
            }
        }
    }

    /// Adds the flags to this host's facts if there are any to report.
    pub fn add_to_facts(self, facts: &mut HostFacts) {
        let bit_if = |is_set: bool, bit: u8| if is_set { bit } else { 0 };
        let bits = bit_if(self.reports_pressure, REPORTS_PRESSURE)
            | bit_if(self.reports_users, REPORTS_USERS)
            | bit_if(self.needs_reboot.is_some(), REBOOT_IS_KNOWN)
            | bit_if(self.needs_reboot == Some(true), NEEDS_REBOOT)
            | bit_if(self.is_throttled.is_some(), THROTTLING_IS_KNOWN)
            | bit_if(self.is_throttled == Some(true), IS_THROTTLED)
            | bit_if(self.has_no_gpus, HAS_NO_GPUS);
        if bits > 0 {
            facts.metadata_facts.put(FACT_NUMBER, &[bits]);
        }
    }
}
