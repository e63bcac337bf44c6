//! One job in full, for `peermon jobs ID`.

use super::jobs::{JobRow, format_duration, format_resources};
use super::table::format_plain;
use super::{escape_to_one_line, units};

/// One line for each known detail of the job, followed by the `story`: further pairs of a heading and a text.
/// `format_time` formats a Unix time.
#[must_use]
pub fn format_details(row: JobRow<'_>, story: Vec<(&str, String)>, format_time: impl Fn(u64) -> String) -> String {
    let job = row.summary;
    let details = row.record.cloned().unwrap_or_default();
    let is_detached = row.record.is_some();
    let per_host = if job.host_count > 1 { format!(" on each of {} hosts", job.host_count) } else { String::new() };
    let format_cpu_time = |millis: u64| {
        let time = if millis < 60_000 {
            format!("{:.1} s", millis as f64 / 1000.0)
        } else {
            units::format_duration(millis / 1000)
        };
        format!("{time} (user and system, of all processes that had ended)")
    };
    let format_total = |bytes| format!("{} (all processes)", units::format_bytes(bytes));
    let format_largest = |bytes| format!("{} (largest process)", units::format_bytes(bytes));
    let peaks = [row.peak_total_memory_bytes.map(format_total), details.peak_memory_bytes.map(format_largest)];
    let peak_memory = peaks.into_iter().flatten().reduce(|total, largest| format!("{total}, {largest}"));

    let facts = [
        ("ID", Some(job.id.to_string())),
        ("NAME", job.label.clone()),
        ("STATE", Some(job.state.name().to_owned())),
        ("EXIT", details.exit_code.map(|code| code.to_string())),
        ("REASON", row.reason()),
        ("LAST LINE", details.last_line),
        ("RERUN OF", details.rerun_of.map(String::from)),
        ("RERUN AS", details.rerun_as.map(String::from)),
        ("COMMAND", is_detached.then_some(details.command_text)),
        ("DIRECTORY", details.directory),
        ("OPTIONS", details.options_text.filter(|text| !text.is_empty())),
        ("RESOURCES", Some(format_resources(job.resources) + &per_host)),
        ("LIMIT", job.time_limit_seconds.map(format_duration)),
        ("HOSTS", Some(row.format_hosts())),
        ("SUBMITTED ON", job.origin.as_ref().map(ToString::to_string)),
        ("SUBMITTED", is_detached.then(|| format_time(details.submitted_at))),
        ("STARTED", details.started_at.map(&format_time)),
        ("ENDED", details.ended_at.map(&format_time)),
        ("RUN TIME", row.run_seconds().map(|seconds| units::format_duration(seconds.into()))),
        ("GPU IDLE", job.gpu_idle_seconds.filter(|seconds| *seconds > 0).map(format_duration)),
        ("CPU TIME", details.cpu_millis.map(format_cpu_time)),
        ("MEMORY", row.total_memory_bytes.map(format_total)),
        ("PEAK MEMORY", peak_memory),
        ("PEAK GPU MEMORY", row.peak_gpu_memory_bytes.map(units::format_bytes)),
        ("LOG", is_detached.then_some(details.log)),
    ];

    let to_row = |(heading, value): (&str, Option<String>)| Some(vec![heading.to_owned(), escape_to_one_line(&value?)]);
    let story = story.into_iter().map(|(heading, text)| (heading, Some(text)));
    format_plain(&facts.into_iter().chain(story).filter_map(to_row).collect::<Vec<_>>())
}
