//! The number of usable logical CPUs.

use super::fact::{Encoding, Fact, FactKind};
use super::fields::{Field, HostDetailSection, Unit, number};

pub(super) const CORE_COUNT_FACT: Fact = Fact {
    number: 0,
    kind: FactKind::Metadata,
    fields: &[
        Field::new("cores", "CORES", "usable CPUs, counting hardware threads", Unit::Count, |host| number(host.cores))
            .with_detail_row(HostDetailSection::Cpu, "Logical CPUs")
            .may_be_unknown()
            .default_column(),
        Field::new("load_per_core", "LOAD/CORE", "load1 / cores", Unit::JobsPerCore, |host| {
            number(
                host.load1_hundredths
                    .zip(host.cores)
                    .and_then(|(load, cores)| load_per_core_ten_thousandths(load, cores)),
            )
        })
        .may_be_unknown(),
    ],
    encoding: Encoding::Item {
        write: |out, facts| out.cores(facts.cores),
        read: |body, facts| body.cores().map(|cores| facts.cores = cores),
    },
    is_urgent_change: |published, current| published.cores != current.cores,
};

/// In ten-thousandths: the load has two decimal places, and dividing by 64 cores needs nearly two more.
fn load_per_core_ten_thousandths(load_hundredths: u32, cores: u32) -> Option<u64> {
    let load = u64::from(load_hundredths) * 100;
    let cores = u64::from(cores);
    (load + cores / 2).checked_div(cores)
}
