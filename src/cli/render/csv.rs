//! CSV output: a header and one line per host, quoted as in RFC 4180 but with Unix line endings.

use super::{consumers, escape_to_ascii, escape_to_one_line};
use crate::facts::{CustomValue, DRAIN_REASON_FIELD, Field, Gpu, Value};
use crate::model::HostView;

/// Formats these columns of `hosts`. Unknown values are empty, and lists are space-separated.
#[must_use]
pub fn hosts(hosts: &[&HostView], fields: &[Field]) -> String {
    let mut text = format_line(fields.iter().map(|field| field.name.to_owned()));
    for host in hosts {
        text += &format_line(fields.iter().map(|field| format_cell(field, host)));
    }
    text
}

/// The machine-readable value of `field` on `host`.
pub(super) fn format_cell(field: &Field, host: &HostView) -> String {
    match field.value(host) {
        Value::Unknown => String::new(),
        // A reason may be in any script; other text is ASCII unless a peer is faulty.
        Value::Text(text) if field.name == DRAIN_REASON_FIELD => escape_to_one_line(&text),
        Value::Text(text) => escape_to_ascii(&text),
        Value::TextList(texts) => texts.join(" "),
        Value::Labels(labels) => labels.iter().map(ToString::to_string).collect::<Vec<_>>().join(" "),
        Value::NamedByteCounts(amounts) => format_name_value_pairs(amounts, |bytes| bytes.to_string()),
        Value::ConsumerList(list) => consumers::format_line(&list, |bytes| bytes.to_string()),
        Value::GpuList(gpus) => gpus.iter().map(format_gpu).collect::<Vec<_>>().join(" "),
        Value::Facts(facts) => facts.iter().map(format_custom_metric).collect::<Vec<_>>().join(" "),
        Value::Flag(flag) => flag.to_string(),
        Value::Number(number) => match field.unit.display_divisor() {
            1 => number.to_string(),
            steps => (number as f64 / f64::from(steps)).to_string(),
        },
    }
}

/// `free`, `taken` or `unknown`, and the bytes of its memory that are free.
fn format_gpu(gpu: &Gpu) -> String {
    let state = gpu.free.map_or("unknown", |free| if free { "free" } else { "taken" });
    gpu.memory_free_bytes.map_or(state.to_owned(), |bytes| format!("{state}={bytes}"))
}

/// `licenses=12`, `room=B12`.
pub(super) fn format_custom_metric((key, value): &(String, Option<CustomValue>)) -> String {
    match value {
        Some(CustomValue::Number(number)) => format!("{key}={number}"),
        Some(CustomValue::Text(text)) => format!("{key}={text}"),
        None => format!("{key}="),
    }
}

/// `scratch=NUMBER` for each entry. An unknown value has no number.
pub(super) fn format_name_value_pairs(
    amounts: Vec<(String, Option<u64>)>,
    format_number: impl Fn(u64) -> String,
) -> String {
    let amounts =
        amounts.into_iter().map(|(name, amount)| format!("{name}={}", amount.map(&format_number).unwrap_or_default()));
    amounts.collect::<Vec<_>>().join(" ")
}

fn format_line(cells: impl Iterator<Item = String>) -> String {
    let quoted_cells: Vec<String> = cells.map(escape_spreadsheet_formula).map(quote_if_needed).collect();
    quoted_cells.join(",") + "\n"
}

/// Keeps a spreadsheet from evaluating the cell as a formula. Numeric fields are never negative, so only text is affected.
fn escape_spreadsheet_formula(cell: String) -> String {
    if cell.trim_start().starts_with(['=', '+', '-', '@']) { format!("'{cell}") } else { cell }
}

fn quote_if_needed(cell: String) -> String {
    if cell.contains([',', '"', '\r', '\n']) { format!("\"{}\"", cell.replace('"', "\"\"")) } else { cell }
}
