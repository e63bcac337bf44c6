//! A month of history, recorded in virtual time.

mod commands;
mod deaths;
mod identity;
mod retention;

use std::ops::Range;
use std::sync::LazyLock;
use std::time::Duration;

use peermon::facts::{Gpu, Gpus, HostFacts};
use peermon::history::History;
use peermon::model::{HostState, HostView, Timestamp};

use crate::rows::host_with_load;

const HOUR: u64 = 3_600;
const DAY: u64 = 24 * HOUR;
const CELL: u64 = 300;

/// The last step of an hour, ten days after the start.
const LAB_SECONDS: u64 = 10 * DAY - 5;

fn time(seconds: u64) -> Timestamp {
    Timestamp::ZERO.after(Duration::from_secs(seconds))
}

/// Records one sample for each five-minute cell.
fn record(history: &mut History, seconds: Range<u64>, hosts: impl Fn(u64) -> Vec<HostView>) {
    history.set_sample_interval(Duration::from_secs(CELL));
    for second in seconds.step_by(CELL as usize) {
        history.record_host_samples(time(second), hosts(second).into_iter());
    }
}

fn with_gpus(host: HostView, count: usize, busy: usize) -> HostView {
    let gpu = |slot: usize| Gpu { slot, model: "T4".to_owned(), free: Some(slot >= busy), ..Gpu::default() };
    let mut facts = HostFacts::default();
    Gpus { trouble: None, list: (0..count).map(gpu).collect() }.add_to_facts(&mut facts);

    let mut further = facts.metadata_facts;
    facts.report_facts.iter().for_each(|(number, bytes)| further.put(number, bytes));
    HostView { further, ..host }
}

/// big1 uses its six GPUs on days 0 to 2, and small2 always uses both of its own. node3 is dead on days 3 and 4, and
/// old4 leaves for good on day 2.
fn lab_hosts(second: u64) -> Vec<HostView> {
    let day = second / DAY;
    let node3_state = if (3..5).contains(&day) { HostState::Dead } else { HostState::Fresh };
    let old4_state = if day >= 2 { HostState::Left } else { HostState::Fresh };
    vec![
        with_gpus(host_with_load("big1", if day < 3 { 32.0 } else { 0.0 }, 32, 8), 6, if day < 3 { 6 } else { 0 }),
        with_gpus(host_with_load("small2", 4.0, 4, 8), 2, 2),
        HostView { state: node3_state, ..host_with_load("node3", 8.0, 8, 8) },
        HostView { state: old4_state, ..host_with_load("old4.example.edu", 2.0, 2, 8) },
    ]
}

/// Ten days of those hosts. The recording daemon is suspended on day 7.
static LAB: LazyLock<History> = LazyLock::new(|| {
    let mut history = History::new(time(0), 720, false);
    for seconds in [0..7 * DAY, 8 * DAY..LAB_SECONDS, LAB_SECONDS..LAB_SECONDS + 1] {
        record(&mut history, seconds, lab_hosts);
    }
    history
});
