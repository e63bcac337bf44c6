//! The labels that a host's administrator sets: at most [`LABELS_MAX`], sorted and without duplicates.

use super::fact::{Encoding, Fact, FactKind};
use super::fields::{Field, HostDetailSection, Unit, Value};
use crate::model::LABELS_MAX;
use crate::model::cbor::Reader;

pub(super) const LABELS_FACT: Fact = Fact {
    number: 3,
    kind: FactKind::Metadata,
    fields: &[Field::new("labels", "LABELS", "KEY=VALUE labels from the host's settings", Unit::Labels, |host| {
        Value::Labels(&host.labels)
    })
    .with_detail_row(HostDetailSection::System, "Labels")],
    encoding: Encoding::Item {
        write: |out, facts| out.labels(&facts.labels),
        read: |body, facts| body.sorted_set(LABELS_MAX, Reader::label).map(|labels| facts.labels = labels),
    },
    is_urgent_change: |published, current| published.labels != current.labels,
};
