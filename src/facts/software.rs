//! The version of peermon that runs on a host.

use super::fact::{Encoding, Fact, FactKind};
use super::fields::{Field, HostDetailSection, Unit, text};

pub(super) const SOFTWARE_VERSION_FACT: Fact = Fact {
    number: 4,
    kind: FactKind::Metadata,
    fields: &[Field::new("version", "VERSION", "peermon version", Unit::Text, |host| text(&host.software))
        .with_detail_row(HostDetailSection::System, "Version")],
    encoding: Encoding::Item {
        write: |out, facts| out.text(&facts.software),
        read: |body, facts| body.software_version().map(|software| facts.software = software),
    },
    is_urgent_change: |published, current| published.software != current.software,
};
