//! The facts (metrics and metadata) that a host can report. This module does no I/O.
//!
//! Each fact has a file that defines its number, encoding, fields and units, and which changes are urgent; [`FACTS`]
//! lists them. Quick facts are sent in every report, and slow ones in the host metadata. Columns, `--fields`, CSV,
//! JSON, completions, the man page's list and the names in `peermonlib` are generated from [`FIELDS`], which is derived
//! from the facts.

mod body;
mod checks;
mod contact;
mod cores;
mod custom;
mod drain;
mod fact;
mod fields;
mod flags;
mod gpus;
mod labels;
mod load;
pub(crate) mod memory_available;
pub(crate) mod memory_total;
#[cfg(feature = "test-fact")]
pub mod memory_used;
pub mod physical_cores;
mod placements;
mod pressure;
#[cfg(test)]
mod proptests;
pub mod recent_load;
mod software;
mod space;
mod uptime;
mod users;
mod varint;
mod view;

pub use body::{HostFacts, Load};
pub use checks::{CheckLevel, CheckResult, may_drain};
pub use custom::{
    OwnFact, OwnFactError, OwnValue, error_of as own_error_of, of as own_of, quantity, tell_own, tell_own_error,
    text_of as own_text_of,
};
pub use drain::{AUTHOR_MAX, DRAIN_REASON, DRAINED_UNTIL, Drain, REASON_MAX, clean_reason, of as drain_of};
pub use fact::{FURTHER, Fact, Kind};
pub use fields::{FIELDS, Field, Section, Unit, UnknownField, Value, help};
pub use flags::Traits;
pub use gpus::{
    GPUS_MAX, Gpu, GpuPublisher, GpuReservation, GpuState, GpuTrouble, GpuUnusable, GpuVendor, GpuWish, GpuWishError,
    Gpus, gpu_inventory,
};
pub use placements::{SENT_JOBS_MAX, SENT_MAX, SentJobs};
pub use pressure::Pressure;
pub use space::{FOLDER_NAME_MAX, FOLDERS_MAX, Space, TMP, free_in, is_folder_name};
pub use users::{ConsolePolicy, Presence};
pub use view::{unreadable, view};

/// All facts, in the order of their fields in JSON and CSV. Facts of one kind are sorted by number.
pub const FACTS: &[Fact] = &[
    contact::FACT,
    load::FACT,
    cores::FACT,
    memory_available::FACT,
    memory_total::FACT,
    uptime::FACT,
    contact::COLLECTOR,
    labels::FACT,
    software::FACT,
    recent_load::FACT,
    pressure::FACT,
    users::FACT,
    gpus::USAGE,
    custom::FACT,
    flags::FACT,
    space::FACT,
    gpus::MODELS,
    users::WHO,
    custom::CARD,
    drain::FACT,
    placements::FACT,
    checks::FACT,
    gpus::STATUS,
    gpus::LAYOUT,
    gpus::EXACT_MODELS,
    gpus::TEMPERATURES,
    gpus::DURATIONS,
    gpus::USERS,
    physical_cores::FACT,
    drain::DETAILS,
    custom::PRINTED,
    custom::ERROR,
    #[cfg(feature = "test-fact")]
    memory_used::FACT,
];

/// A helper that may submit facts that the daemon cannot read itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Teller {
    /// This host's GPU sensor.
    Sensor,
    /// The process that runs the programs in `facts.d`.
    Programs,
}

/// How the fact is transmitted, or `None` if `teller` may not submit such a fact.
#[must_use]
pub fn kind_of_told(teller: Teller, number: u32) -> Option<Kind> {
    let theirs: &[Fact] = match teller {
        Teller::Sensor => gpus::SENSED,
        Teller::Programs => &[custom::FACT, custom::CARD, custom::PRINTED, custom::ERROR, checks::FACT],
    };
    theirs.iter().find(|fact| fact.number == number).map(|fact| fact.kind)
}
