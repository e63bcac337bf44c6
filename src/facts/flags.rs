//! Capability and condition flags, one byte in the host metadata. They let a report omit metrics that are zero without
//! confusing them with unknown ones.

use super::body::HostFacts;
use super::fact::{Fact, Kind};
use super::fields::{Field, Section, Unit, Value};
use crate::model::HostView;

const NUMBER: u32 = 21;

pub(super) const FACT: Fact = Fact::further(
    NUMBER,
    Kind::Slow,
    FIELDS,
    |bytes| bytes.len() == 1,
    |told, now| told.more_slow.get(NUMBER) != now.more_slow.get(NUMBER),
);

const FIELDS: &[Field] = &[
    Field::new("reboot_required", "REBOOT", "whether the host needs a reboot", Unit::Flag, |host| {
        flag(Traits::of(host).needs_reboot)
    })
    .shown_in(Section::Health, "Reboot required")
    .may_be_unknown(),
    Field::new(
        "throttled",
        "HOT",
        "whether the CPU was thermally throttled in the last 5 minutes",
        Unit::Flag,
        |host| flag(Traits::of(host).is_throttled),
    )
    .shown_in(Section::Health, "CPU throttled")
    .may_be_unknown(),
];

fn flag(flag: Option<bool>) -> Value<'static> {
    flag.map_or(Value::Unknown, Value::Flag)
}

/// The flags of one host.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Traits {
    /// The kernel reports pressure stall information.
    pub tells_pressure: bool,
    /// The host records logins and shares user presence.
    pub tells_people: bool,
    /// No GPU has been detected.
    pub has_no_gpus: bool,
    /// A reboot is pending.
    pub needs_reboot: Option<bool>,
    /// The CPU is thermally throttled.
    pub is_throttled: Option<bool>,
}

impl Traits {
    /// Whether `host` reports these flags. Only older versions do not.
    #[must_use]
    pub fn are_told_by(host: &HostView) -> bool {
        host.further.get(NUMBER).is_some()
    }

    /// The flags that `host` reports.
    #[must_use]
    pub fn of(host: &HostView) -> Self {
        let Some([bits]) = host.further.get(NUMBER) else { return Self::default() };
        let is_set = |bit: u8| bits & (1 << bit) != 0;
        let known = |bit: u8| is_set(bit).then(|| is_set(bit + 1));
        Self {
            tells_pressure: is_set(0),
            tells_people: is_set(1),
            needs_reboot: known(2),
            is_throttled: known(4),
            has_no_gpus: is_set(6),
        }
    }

    /// Removes the flag for user presence.
    pub(super) fn hide_people(facts: &mut HostFacts) {
        if let Some([bits]) = facts.more_slow.get(NUMBER) {
            match bits & !2 {
                0 => facts.more_slow.remove(NUMBER),
                bits => facts.more_slow.put(NUMBER, &[bits]),
            }
        }
    }

    /// Adds the flags to this host's facts if there are any to report.
    pub fn tell(self, facts: &mut HostFacts) {
        let known = |flag: Option<bool>| flag.map_or(0, |flag| 1 | u8::from(flag) << 1);
        let bits = u8::from(self.tells_pressure)
            | u8::from(self.tells_people) << 1
            | known(self.needs_reboot) << 2
            | known(self.is_throttled) << 4
            | u8::from(self.has_no_gpus) << 6;
        if bits > 0 {
            facts.more_slow.put(NUMBER, &[bits]);
        }
    }
}
