//! The facts (metrics and metadata) that a host can report. This module does no I/O.
//!
//! Each fact has a file that defines its number, encoding, fields and units, and which changes are urgent; [`FACTS`]
//! lists them. Report facts are sent in every report, and metadata facts in the host metadata. Columns, `--fields`,
//! CSV, JSON, completions, the man page's list and the names in `peermonlib` are generated from [`FIELDS`], which is
//! derived from the facts.
//!
//! The reporting host collects its facts in a `HostFacts`, which `body` encodes for gossip. On every host, `view`
//! decodes the result into a `HostView`.

mod activity;
mod availability;
mod body;
mod checks;
mod consumers;
mod contact;
mod cores;
mod custom;
pub mod disk_used;
mod drain;
mod fact;
mod fields;
mod flags;
mod gpus;
mod isolation;
mod labels;
mod load;
pub(crate) mod memory_available;
pub(crate) mod memory_total;
pub mod physical_cores;
mod placement_summary;
mod placements;
mod pressure;
mod problems;
pub(crate) mod processor;
#[cfg(test)]
mod proptests;
pub mod recent_load;
mod scheduling;
mod software;
mod space;
mod uptime;
mod users;
mod varint;
mod view;

pub use activity::Activity;
pub use availability::unavailable_reason;
pub use body::{HostFacts, Load};
pub use checks::{
    HealthCheckLevel, HealthCheckResult, OTHER_SSH_SERVER_HINT, add_warnings, ignore_missing_sshd, lacks_sshd,
    mark_sshd_missing, may_drain_local_host,
};
pub use consumers::{CONSUMERS_MAX, Consumer, Consumers, Usage};
pub use custom::{
    CustomFact, CustomFactError, CustomValue, add_custom_facts, add_fact_program_error, from_host as custom_facts_of,
    has_fact_program_error, has_program_helper, parse_quantity, program_error_from_host as custom_error_of,
    text_values_from_host as custom_text_of,
};
pub use drain::{
    AUTHOR_LEN_MAX, DRAIN_REASON_FIELD, DRAINED_UNTIL_FIELD, Drain, HEALTH_DRAIN_AUTHOR, REASON_CHARS_MAX,
    SHUTDOWN_DRAIN_AUTHOR, from_host as drain_of, sanitize_drain_reason,
};
pub use fact::{FIRST_OPTIONAL_FACT_NUMBER, Fact, FactKind};
pub use fields::{FIELDS, Field, HostDetailSection, Unit, UnknownField, Value, field_list_help};
pub use flags::HostFlags;
pub use gpus::{
    ComputeProcess, DriverFault, GPUS_MAX, Gpu, GpuPublisher, GpuRequest, GpuRequestError, GpuReservation, GpuState,
    GpuUnusableReason, GpuVendor, Gpus, gpu_inventory,
};
pub use isolation::{is_isolated, mark_isolated};
pub use placement_summary::PlacementSummary;
pub use placements::{PLACED_JOBS_MAX, PLACEMENT_TARGETS_MAX, PlacedJobs};
pub use pressure::Pressure;
pub use problems::{Problem, Severity, disk_check_name};
pub use processor::Processor;
pub use scheduling::{QueueState, SchedulingPolicy};
pub use space::{
    DIR_NAME_LEN_MAX, DiskSpace, MONITORED_DIRS_MAX, TMP_DIR_NAME, free_bytes_in_dir, from_host as disk_space_of,
    is_valid_dir_name,
};
pub use users::{ConsolePolicy, UserPresence};
pub use view::{host_view_from_row, unreadable_fact_count};

/// All facts, in the order of their fields in JSON and CSV. Facts of one kind are sorted by number.
pub const FACTS: &[Fact] = &[
    contact::HOST_IDENTITY_FACT,
    load::LOAD_FACT,
    cores::CORE_COUNT_FACT,
    memory_available::MEMORY_AVAILABLE_FACT,
    memory_total::MEMORY_TOTAL_FACT,
    uptime::UPTIME_FACT,
    contact::MONITOR_ONLY_FACT,
    labels::LABELS_FACT,
    software::SOFTWARE_VERSION_FACT,
    recent_load::RECENT_LOAD_FACT,
    pressure::PRESSURE_FACT,
    users::USER_PRESENCE_FACT,
    gpus::USAGE_FACT,
    custom::CUSTOM_VALUES_FACT,
    flags::HOST_FLAGS_FACT,
    space::DISK_SPACE_FACT,
    gpus::SHORT_MODEL_NAMES_FACT,
    users::USER_NAMES_FACT,
    custom::CUSTOM_KEYS_FACT,
    drain::DRAIN_FACT,
    placements::PLACED_JOBS_FACT,
    checks::WORST_CHECK_RESULT_FACT,
    gpus::STATUS_FACT,
    gpus::LAYOUT_FACT,
    gpus::FULL_MODEL_NAMES_FACT,
    gpus::TEMPERATURES_FACT,
    gpus::STATE_DURATIONS_FACT,
    gpus::USERS_FACT,
    gpus::DRIVER_MEMORY_FACT,
    scheduling::POLICY_FACT,
    scheduling::QUEUE_STATE_FACT,
    physical_cores::PHYSICAL_CORES_FACT,
    drain::DRAIN_DETAILS_FACT,
    custom::ORIGINAL_TEXT_FACT,
    custom::PROGRAM_ERROR_FACT,
    isolation::ISOLATED_HOST_FACT,
    checks::EXTRA_CHECK_RESULTS_FACT,
    activity::ACTIVITY_FACT,
    space::PRECISE_SPACE_FACT,
    consumers::CONSUMERS_FACT,
    processor::PROCESSOR_FACT,
    placement_summary::PLACEMENT_SUMMARY_FACT,
    disk_used::DISK_USED_FACT,
    users::SHARED_ACCOUNT_FACT,
    recent_load::PEAK_FACT,
    gpus::SHARES_FACT,
    users::SEAT_FACT,
];

/// A helper that may submit facts that the daemon cannot read itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FactSource {
    /// This host's GPU sensor.
    Sensor,
    /// The process that runs the programs in `facts.d`.
    Programs,
}

/// How the fact is transmitted, or `None` if `source` may not submit such a fact.
#[must_use]
pub fn permitted_fact_kind(source: FactSource, number: u32) -> Option<FactKind> {
    let allowed_facts: &[Fact] = match source {
        FactSource::Sensor => gpus::SENSOR_FACTS,
        FactSource::Programs => &[
            custom::CUSTOM_VALUES_FACT,
            custom::CUSTOM_KEYS_FACT,
            custom::ORIGINAL_TEXT_FACT,
            custom::PROGRAM_ERROR_FACT,
            checks::WORST_CHECK_RESULT_FACT,
            checks::EXTRA_CHECK_RESULTS_FACT,
        ],
    };
    allowed_facts.iter().find(|fact| fact.number == number).map(|fact| fact.kind)
}
