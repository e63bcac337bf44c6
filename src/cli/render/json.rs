//! JSON output: one object on one line. Its shape is a stable interface, versioned by `schema`.

use serde::ser::{Serialize, SerializeMap, Serializer};
use serde_json::{Map, json};

use super::doctor::{CheckVerdict, Finding};
use super::escape_to_ascii;
use super::jobs::{JobJson, JobRow};
use crate::facts::{DRAIN_REASON_FIELD, FIELDS, Field, Value};
use crate::model::{DaemonStatus, HistoryReply, HostName, HostView, LabEvent, UnobservedPeriod};

/// Incremented when a name or a meaning changes, but not when a name is added.
const JSON_SCHEMA_VERSION: u32 = 1;

/// `{"schema":1,"self":NAME,"interval_seconds":T,"nodes":[…]}`, with nodes in the order of `hosts`. `self` is `null` if
/// the daemon's own host is not in its table.
#[must_use]
pub fn hosts(local_name: Option<&HostName>, interval_hundredths: u32, hosts: &[&HostView], fields: &[Field]) -> String {
    // Field names are most of the output, so they are encoded once instead of once per host.
    let key = |(index, field): (usize, &Field)| format!("{}{}:", if index == 0 { "" } else { "," }, json!(field.name));
    let keys: Vec<String> = fields.iter().enumerate().map(key).collect();

    let local_name = json!(local_name.map(HostName::as_str));
    let interval = json!(hundredths_to_seconds(interval_hundredths.into()));
    let mut out =
        format!(r#"{{"schema":{JSON_SCHEMA_VERSION},"self":{local_name},"interval_seconds":{interval},"nodes":["#)
            .into_bytes();

    for (index, host) in hosts.iter().enumerate() {
        out.extend_from_slice(if index == 0 { b"{" } else { b",{" });
        for (key, field) in keys.iter().zip(fields) {
            out.extend_from_slice(key.as_bytes());
            serde_json::to_writer(&mut out, &FieldValueJson { field, host }).expect("every map key is a string");
        }
        out.push(b'}');
        if index == 0 {
            out.reserve(out.len() * hosts.len());
        }
    }

    out.extend_from_slice(b"]}\n");
    String::from_utf8(out).expect("JSON is UTF-8")
}

/// Adds the member `jobs` to the output of [`hosts`]. It is `null` if the jobs are unknown.
#[must_use]
pub fn append_jobs(hosts: &str, jobs: Option<&[JobRow<'_>]>) -> String {
    let members = hosts.strip_suffix("}\n").expect("the hosts are an object on one line");
    let jobs: Option<Vec<JobJson<'_>>> = jobs.map(|rows| rows.iter().map(JobJson::from).collect());
    format!("{members},\"jobs\":{}}}\n", to_json_line(&jobs).trim_end())
}

/// The output of `--status --json`.
#[must_use]
pub fn status(status: &DaemonStatus) -> String {
    #[derive(serde::Serialize)]
    struct StatusJson<'a> {
        schema: u32,
        #[serde(flatten)]
        status: &'a DaemonStatus,
    }

    to_json_line(&StatusJson { schema: JSON_SCHEMA_VERSION, status })
}

/// The result of a history query.
#[must_use]
pub fn history(history: &impl serde::Serialize) -> String {
    #[derive(serde::Serialize)]
    struct HistoryJson<'a, T> {
        schema: u32,
        #[serde(flatten)]
        past: &'a T,
    }

    to_json_line(&HistoryJson { schema: JSON_SCHEMA_VERSION, past: history })
}

/// A host's history or the event log, with the periods about which nothing is known.
#[must_use]
pub fn history_with_gaps(reply: &HistoryReply, unobserved: &[UnobservedPeriod]) -> String {
    #[derive(serde::Serialize)]
    struct ReplyWithGaps<'a> {
        #[serde(flatten)]
        reply: &'a HistoryReply,
        unobserved: &'a [UnobservedPeriod],
    }

    history(&ReplyWithGaps { reply, unobserved })
}

/// One line of `peermon events --follow --json`.
#[must_use]
pub fn event(time: &str, event: &LabEvent) -> String {
    #[derive(serde::Serialize)]
    struct EventJson<'a> {
        schema: u32,
        time: &'a str,
        #[serde(flatten)]
        event: &'a LabEvent,
    }

    to_json_line(&EventJson { schema: JSON_SCHEMA_VERSION, time, event })
}

/// The output of `peermon doctor --json`: `{"schema":1,"self":NAME,"ok":…,"checks":[…]}`. `ok` is false if a check
/// failed. `self` is `null` if no daemon answers.
#[must_use]
pub fn findings(local_name: Option<&HostName>, findings: &[Finding]) -> String {
    #[derive(serde::Serialize)]
    struct DoctorReportJson<'a> {
        schema: u32,
        #[serde(rename = "self")]
        own: Option<&'a str>,
        ok: bool,
        checks: Vec<DoctorCheckJson<'a>>,
    }

    #[derive(serde::Serialize)]
    struct DoctorCheckJson<'a> {
        check: &'a str,
        verdict: &'a str,
        says: String,
        fix: Option<String>,
    }

    let checks = findings.iter().map(|finding| DoctorCheckJson {
        check: finding.check,
        verdict: finding.verdict.as_str(),
        says: escape_to_ascii(&finding.message),
        fix: finding.fix.as_deref().map(escape_to_ascii),
    });
    let checks = checks.collect();
    let ok = findings.iter().all(|finding| finding.verdict != CheckVerdict::Fail);
    to_json_line(&DoctorReportJson { schema: JSON_SCHEMA_VERSION, own: local_name.map(HostName::as_str), ok, checks })
}

/// A host, as an object with these members.
struct HostJson<'a> {
    host: &'a HostView,
    fields: &'a [Field],
}

impl Serialize for HostJson<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut object = serializer.serialize_map(Some(self.fields.len()))?;
        for field in self.fields {
            object.serialize_entry(field.name, &FieldValueJson { field, host: self.host })?;
        }
        object.end()
    }
}

/// One host with all its fields.
#[must_use]
pub fn host_json_object(host: &HostView) -> Map<String, serde_json::Value> {
    match serde_json::to_value(HostJson { host, fields: &FIELDS }) {
        Ok(serde_json::Value::Object(host_json_object)) => host_json_object,
        _ => Map::new(),
    }
}

/// A host's value for a field.
struct FieldValueJson<'a> {
    field: &'a Field,
    host: &'a HostView,
}

impl Serialize for FieldValueJson<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match (self.field.value(self.host), self.field.unit.display_divisor()) {
            (Value::Unknown, _) => serializer.serialize_unit(),
            // A reason may be in any script. Control characters were rejected when it was decoded.
            (Value::Text(text), _) if self.field.name == DRAIN_REASON_FIELD => serializer.serialize_str(&text),
            (Value::Text(text), _) => serializer.serialize_str(&escape_to_ascii(&text)),
            (Value::TextList(texts), _) => serializer.collect_seq(texts),
            (Value::Labels(labels), _) => {
                serializer.collect_map(labels.iter().map(|label| (label.key(), label.value())))
            }
            (Value::NamedByteCounts(amounts), _) => serializer.collect_map(amounts),
            (Value::ConsumerList(list), _) => list.serialize(serializer),
            (Value::GpuList(gpus), _) => gpus.serialize(serializer),
            (Value::Facts(facts), _) => serializer.collect_map(facts),
            (Value::Flag(flag), _) => serializer.serialize_bool(flag),
            (Value::Number(number), 1) => serializer.serialize_u64(number),
            (Value::Number(number), steps) => serializer.serialize_f64(number as f64 / f64::from(steps)),
        }
    }
}

fn hundredths_to_seconds(hundredths: u64) -> f64 {
    hundredths as f64 / 100.0
}

fn to_json_line(value: &impl Serialize) -> String {
    serde_json::to_string(value).expect("numbers and strings serialise, and every key is a string") + "\n"
}
