//! One row per GPU, shared by `peermon gpus`, `top` and the web page.

use serde::Serialize;

use super::table::{Alignment, Cell, Emphasis, format_nonempty_columns};
use super::{ColourStyle, units};
use crate::facts::{DriverFault, Gpu, GpuRequest, GpuState, GpuUnusableReason, GpuVendor, Gpus, unavailable_reason};
use crate::model::{HostState, HostView};

/// The headings of [`GpuRow::cells`].
pub const HEADINGS: [&str; 11] =
    ["HOST", "GPU", "MODEL", "MEMORY", "UTIL", "TEMP", "STATE", "FOR", "USER", "WAITING", "NOTE"];

/// The state that tables show for a GPU that is set aside.
pub const SET_ASIDE_LABEL: &str = "set aside";

/// Raised when a name or a meaning in the JSON changes.
const JSON_SCHEMA_VERSION: u32 = 1;

/// One GPU or MIG instance. The field names are the JSON names.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct GpuRow {
    /// The host's name.
    pub host: String,
    /// The index among the host's GPUs of this vendor, as in `PEERMON_GPUS`.
    pub index: usize,
    /// The vendor.
    pub vendor: GpuVendor,
    /// The model name.
    pub model: String,
    /// Whether it is a MIG instance.
    pub mig: bool,
    /// Total memory.
    pub memory_total_bytes: Option<u64>,
    /// Memory that programs use, rounded up.
    pub memory_used_bytes: Option<u64>,
    /// Free memory, which excludes what the driver keeps.
    #[serde(skip)]
    pub memory_free_bytes: Option<u64>,
    /// Whether the kernel has suspended it.
    #[serde(skip)]
    pub asleep: bool,
    /// Utilisation.
    pub utilization_percent: Option<u8>,
    /// The core temperature.
    pub temperature_celsius: Option<u8>,
    /// The state, taking the host's own into account.
    pub state: GpuState,
    /// Whether it is idle, but kept for a waiting job. Its state is then `Reserved`.
    pub set_aside: bool,
    /// If it is shared, the largest further share that it would take. Its state is then `Reserved`.
    pub share_left_bytes: Option<u64>,
    /// How long it has been in that state.
    pub state_seconds: Option<u64>,
    /// Its users, if the host shares names.
    pub user_names: Vec<String>,
    /// The number of requests queued at the host.
    pub host_waiting: Option<u32>,
    /// An explanation of the state.
    pub note: Option<String>,
    /// The same without what a shared GPU has left, which changes too often for the label of a metric.
    #[serde(skip)]
    pub lasting_note: Option<&'static str>,
}

/// The rows of `host`. Empty if it has no GPUs or is down.
#[must_use]
pub fn rows(host: &HostView) -> Vec<GpuRow> {
    rows_for_matching_gpus(host, |_| true)
}

/// The rows of those GPUs of `host` that `predicate` accepts.
#[must_use]
pub fn rows_for_matching_gpus(host: &HostView, predicate: impl Fn(&Gpu) -> bool) -> Vec<GpuRow> {
    if matches!(host.state, HostState::Dead | HostState::Left) {
        return Vec::new();
    }

    let Gpus { trouble: fault, list } = Gpus::from_host_including_unusable(host).unwrap_or_default();
    let listed_gpus =
        list.into_iter().filter(|gpu| gpu.unusable != Some(GpuUnusableReason::Integrated) && predicate(gpu));
    listed_gpus.map(|gpu| GpuRow::new(host, fault, gpu)).collect()
}

/// The rows of those GPUs of `host` that `request` could have now: the free ones of its kind, and for a share, the
/// shared ones with room for it.
pub(crate) fn available_rows(host: &HostView, request: &GpuRequest) -> Vec<GpuRow> {
    if request.is_satisfiable_on(host) != Some(true) {
        return Vec::new();
    }

    let share_bytes = u64::from(request.resources().gpu_share_mib) << 20;
    let mut rows = rows_for_matching_gpus(host, |gpu| request.matches_hardware(gpu) == Some(true));
    rows.retain(|row| row.state == GpuState::Free || request.is_share() && row.share_left_bytes >= Some(share_bytes));
    rows
}

impl GpuRow {
    fn new(host: &HostView, fault: Option<DriverFault>, gpu: Gpu) -> Self {
        // A driver fault marks every GPU as failed. A free GPU is unavailable if its host accepts no work.
        let (state, note) = match (fault, gpu.state(), unavailable_reason(host)) {
            (Some(DriverFault::Stuck), ..) => (GpuState::Failed, Some("driver not responding")),
            (Some(DriverFault::NeedsReboot), ..) => (GpuState::Failed, Some("driver upgraded; reboot needed")),
            (None, GpuState::Unavailable, _) => (GpuState::Unavailable, gpu.unusable.map(GpuUnusableReason::as_str)),
            (None, GpuState::Free, Some(reason)) => (GpuState::Unavailable, Some(reason)),
            (None, state, reason) => (state, reason.or(gpu.asleep.then_some("asleep"))),
        };
        // The reported duration belongs to the GPU's own state, so it is unknown if that state was overridden.
        let state_seconds = if state == gpu.state() { gpu.state_seconds } else { None };
        let memory_used_bytes = gpu.memory_used_bytes();

        Self {
            host: host.name.to_string(),
            index: gpu.index,
            vendor: gpu.vendor,
            model: gpu.model,
            mig: gpu.mig,
            memory_total_bytes: gpu.memory_total_bytes,
            memory_used_bytes,
            memory_free_bytes: gpu.memory_free_bytes,
            asleep: gpu.asleep,
            utilization_percent: gpu.utilization_percent,
            temperature_celsius: gpu.temperature_celsius,
            state,
            set_aside: gpu.set_aside && state == GpuState::Reserved,
            share_left_bytes: gpu.share_left_bytes,
            state_seconds: state_seconds.map(|seconds| seconds + host.age_hundredths / 100),
            user_names: gpu.user_names,
            host_waiting: Gpus::queued_request_count(host),
            note: note.map(str::to_owned).or(gpu.share_left_bytes.map(describe_shared_gpu)),
            lasting_note: note,
        }
    }

    /// The state as tables show it.
    #[must_use]
    pub fn state_label(&self) -> &'static str {
        if self.set_aside { SET_ASIDE_LABEL } else { self.state.as_str() }
    }

    /// The printable ASCII text under each of [`HEADINGS`]: `-` if unknown, empty if there is nothing to show.
    #[must_use]
    pub fn cells(&self) -> [String; HEADINGS.len()] {
        let text_or_dash = |text: Option<String>| text.unwrap_or_else(|| "-".to_owned());
        let gib = |bytes: u64| format!("{:.1}", bytes as f64 / f64::from(1 << 30));
        let used_gib_text = text_or_dash(self.memory_used_bytes.map(gib));
        [
            self.host.clone(),
            self.index.to_string(),
            self.model.clone(),
            text_or_dash(self.memory_total_bytes.map(|total| format!("{used_gib_text}/{} GiB", gib(total)))),
            text_or_dash(self.utilization_percent.map(|percent| format!("{percent}%"))),
            text_or_dash(self.temperature_celsius.map(|celsius| format!("{celsius} C"))),
            self.state_label().to_owned(),
            text_or_dash(self.state_seconds.map(units::format_duration)),
            self.user_names.join(","),
            self.host_waiting.filter(|count| *count > 0).map(|count| count.to_string()).unwrap_or_default(),
            self.note.clone().unwrap_or_default(),
        ]
    }
}

/// The size is rounded down, and written as `--gpu` takes it. A GPU also has nothing left while a waiting job has the
/// first right to it, although a user who comes before that job still gets a share there.
fn describe_shared_gpu(left_bytes: u64) -> String {
    match left_bytes >> 30 {
        0 => "shared, no room, or kept for waiting jobs".to_owned(),
        gib => format!("shared, {gib}G left"),
    }
}

/// An aligned table without the columns that are empty in every row. Empty if there are no rows.
#[must_use]
pub fn format_table(rows: &[GpuRow], style: ColourStyle) -> String {
    format_table_without(&[], rows, style)
}

/// A plain table that drops minor columns, one at a time, until everything up to the column USER fits within `width`.
#[must_use]
pub fn format_table_within(width: usize, rows: &[GpuRow]) -> String {
    const MINOR_COLUMNS: [&str; 4] = ["TEMP", "FOR", "UTIL", "MODEL"];
    let fits = |count: &usize| {
        let omitted = [&MINOR_COLUMNS[..*count], &["WAITING", "NOTE"]].concat();
        format_table_without(&omitted, rows, ColourStyle::Plain).lines().all(|line| line.len() <= width)
    };

    let omitted_count = (0..MINOR_COLUMNS.len()).find(fits).unwrap_or(MINOR_COLUMNS.len());
    format_table_without(&MINOR_COLUMNS[..omitted_count], rows, ColourStyle::Plain)
}

/// The table of one host. It drops HOST, and then other minor columns one at a time until it fits within `width`.
pub(crate) fn format_host_table(width: usize, rows: &[GpuRow], style: ColourStyle) -> String {
    const MINOR_COLUMNS: [&str; 6] = ["HOST", "WAITING", "FOR", "TEMP", "MODEL", "MEMORY"];
    let fits = |count: &usize| {
        format_table_without(&MINOR_COLUMNS[..*count], rows, ColourStyle::Plain).lines().all(|line| line.len() <= width)
    };

    let omitted_count = (1..MINOR_COLUMNS.len()).find(fits).unwrap_or(MINOR_COLUMNS.len());
    format_table_without(&MINOR_COLUMNS[..omitted_count], rows, style)
}

fn format_table_without(omitted_headings: &[&str], rows: &[GpuRow], style: ColourStyle) -> String {
    let styled_cells = |row: &GpuRow| {
        let mut cells = row.cells().map(Cell::from);
        for (cell, heading) in cells.iter_mut().zip(HEADINGS) {
            if heading == "STATE" {
                cell.emphasis = state_emphasis(row.state);
            } else if omitted_headings.contains(&heading) {
                cell.text.clear();
            }
        }
        cells
    };

    let alignment_for_heading = |heading: &str| match heading {
        "HOST" | "MODEL" | "STATE" | "USER" | "NOTE" => Alignment::Left,
        _ => Alignment::Right,
    };
    format_nonempty_columns(HEADINGS, rows.iter().map(styled_cells).collect(), alignment_for_heading, style)
}

fn state_emphasis(state: GpuState) -> Emphasis {
    match state {
        GpuState::Free => Emphasis::Heading,
        GpuState::Reserved | GpuState::Busy => Emphasis::Plain,
        GpuState::Failed => Emphasis::Error,
        GpuState::Unavailable | GpuState::Unknown => Emphasis::Dim,
    }
}

/// `{"schema":1,"gpus":[…]}` as one line.
#[must_use]
pub fn format_json(rows: &[GpuRow]) -> String {
    #[derive(Serialize)]
    struct GpuListJson<'a> {
        schema: u32,
        gpus: &'a [GpuRow],
    }
    serde_json::to_string(&GpuListJson { schema: JSON_SCHEMA_VERSION, gpus: rows }).expect("plain data serialises")
        + "\n"
}
