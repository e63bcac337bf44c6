//! The recent load of every host, for sparklines.

use std::collections::BTreeMap;
use std::time::Instant;

use super::exit::Failure;
use super::host_query::HostQuery;
use super::render::history::first_mean_value;
use crate::model::{HistoryQuery, HostHistory, HostName, HostView};

/// A sparkline covers ten minutes.
pub(crate) const TREND_POINTS: usize = 20;
const TREND_STEP_SECONDS: u64 = 30;

/// The load of each host at one time, as a percentage of its cores.
type LoadByHost = BTreeMap<HostName, u16>;

/// Load percentages by host name, oldest first.
pub(crate) type LoadTrendByHost = BTreeMap<String, [Option<u16>; TREND_POINTS]>;

/// The samples fetched so far.
pub(crate) struct TrendCache {
    started_at: Instant,
    /// Keyed by step. The sparkline covers steps 0 to 19 at `started_at`, steps 1 to 20 after 30 s, and so on.
    loads: BTreeMap<u64, LoadByHost>,
}

impl TrendCache {
    pub fn new() -> Self {
        Self { started_at: Instant::now(), loads: BTreeMap::new() }
    }

    /// The recent load of each host, oldest first. Only steps that are not cached are fetched. The history has no core counts,
    /// so they are taken from `hosts`.
    pub fn fetch(&mut self, query: &HostQuery, hosts: &[HostView]) -> Result<LoadTrendByHost, Failure> {
        let cores: BTreeMap<&HostName, u32> = hosts.iter().filter_map(|host| Some((&host.name, host.cores?))).collect();
        let elapsed_seconds = self.started_at.elapsed().as_secs();
        let first_step = elapsed_seconds / TREND_STEP_SECONDS;
        let last_step = first_step + TREND_POINTS as u64 - 1;
        self.loads.retain(|step, _| *step >= first_step);

        let missing_steps: Vec<u64> = (first_step..=last_step).filter(|step| !self.loads.contains_key(step)).collect();
        for step in missing_steps {
            let seconds_ago = (last_step - step) * TREND_STEP_SECONDS + elapsed_seconds % TREND_STEP_SECONDS;
            let history = query.fetch_history(&HistoryQuery::Then(seconds_ago as u32))?;
            // `since_seconds` is how far back the history reaches. An earlier step is cached as empty.
            let samples = if seconds_ago <= history.since_seconds { history.hosts } else { Vec::new() };
            let loads = samples
                .iter()
                .filter_map(|host| Some((host.name.clone(), load_percent(host, cores.get(&host.name).copied())?)));
            self.loads.insert(step, loads.collect());
        }

        let mut trends = BTreeMap::new();
        for (point, loads) in self.loads.values().enumerate() {
            for (name, load) in loads {
                trends.entry(name.to_string()).or_insert([None; TREND_POINTS])[point] = Some(*load);
            }
        }
        Ok(trends)
    }
}

/// The load average per core. Converted history has only the running tasks, which omit those that wait for I/O.
fn load_percent(host: &HostHistory, cores: Option<u32>) -> Option<u16> {
    match first_mean_value(host, "load1_tenths").zip(cores) {
        Some((tenths, cores)) => Some((f64::from(tenths) * 10.0 / f64::from(cores.max(1))).round() as u16),
        None => first_mean_value(host, "load_percent"),
    }
}
