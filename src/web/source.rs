//! Fetches and caches the daemon's data, so that many browsers cost the daemon no more than one.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::cli::ask::Question;
use crate::client::HostTable;
use crate::model::{DaemonStatus, Further, HostName, HostPast, HostState, HostView, LabPast, NodeId, PastQuestion};

const TABLE_AGE_MAX: Duration = Duration::from_millis(500);

/// The daemon records history at this interval.
const HISTORY_AGE_MAX: Duration = Duration::from_secs(5);

/// A sparkline covers ten minutes.
const TREND_POINTS: usize = 20;
const TREND_STEP_SECONDS: u64 = 30;

/// The load of each host at one time, as a percentage of its cores.
type Loads = BTreeMap<HostName, u16>;

/// The daemon's state at one time.
pub(super) struct Snapshot {
    pub table: HostTable,
    pub status: Option<DaemonStatus>,
}

struct Cached<T>(Option<(Instant, T)>);

impl<T> Cached<T> {
    fn get(&mut self, age_max: Duration, fetch: impl FnOnce() -> T) -> &T {
        self.0.take_if(|(fetched, _)| fetched.elapsed() >= age_max);
        let entry = self.0.get_or_insert_with(|| {
            // The age counts from the end of the fetch, so a timeout is cached too.
            let value = fetch();
            (Instant::now(), value)
        });
        &entry.1
    }
}

/// The connection settings of the daemon, and its latest replies. Errors are messages for the client.
pub(crate) struct Source {
    pub(super) question: Question,
    started: Instant,
    snapshot: Cached<Result<Arc<Snapshot>, String>>,
    down: Cached<Vec<HostView>>,
    /// Keyed by the number of the sparkline step.
    loads: BTreeMap<u64, Loads>,
}

impl Source {
    pub fn new(question: Question) -> Self {
        Self { question, started: Instant::now(), snapshot: Cached(None), down: Cached(None), loads: BTreeMap::new() }
    }

    pub(super) fn snapshot(&mut self) -> Result<Arc<Snapshot>, String> {
        let fetch = || match self.question.look() {
            Ok(mut answer) => Ok(Arc::new(Snapshot { status: answer.client.status().ok(), table: answer.table })),
            Err(failure) => Err(failure.what),
        };
        self.snapshot.get(TABLE_AGE_MAX, fetch).clone()
    }

    /// The table, plus the down hosts that only the history still knows.
    pub(super) fn full_table(&mut self) -> Result<HostTable, String> {
        let mut table = self.snapshot()?.table.clone();
        let down = self.down.get(HISTORY_AGE_MAX, || down_hosts(&self.question).unwrap_or_default());
        let mut names: BTreeSet<HostName> = table.hosts.iter().map(|host| host.name.clone()).collect();
        table.hosts.extend(down.iter().filter(|host| names.insert(host.name.clone())).cloned());
        Ok(table)
    }

    pub(super) fn history(&self, question: &PastQuestion) -> Result<LabPast, String> {
        self.question.past(question).map_err(|failure| failure.what)
    }

    /// The recent load of each host, oldest first. Only steps that are not cached are fetched.
    pub(super) fn trends(&mut self) -> Result<BTreeMap<&str, [Option<u16>; TREND_POINTS]>, String> {
        let elapsed = self.started.elapsed().as_secs();
        let first = elapsed / TREND_STEP_SECONDS;
        let last = first + TREND_POINTS as u64 - 1;
        self.loads.retain(|step, _| *step >= first);
        let missing: Vec<u64> = (first..=last).filter(|step| !self.loads.contains_key(step)).collect();
        for step in missing {
            let ago = (last - step) * TREND_STEP_SECONDS + elapsed % TREND_STEP_SECONDS;
            let past = self.history(&PastQuestion::Then(ago as u32))?;
            let hosts = past.hosts.iter().filter(|_| ago <= past.since_seconds);
            self.loads.insert(step, hosts.filter_map(|host| Some((host.name.clone(), load(host)?))).collect());
        }
        let mut trends = BTreeMap::new();
        for (point, loads) in self.loads.values().enumerate() {
            for (name, load) in loads {
                trends.entry(name.as_str()).or_insert([None; TREND_POINTS])[point] = Some(*load);
            }
        }
        Ok(trends)
    }
}

fn load(host: &HostPast) -> Option<u16> {
    *host.recent.figures.iter().find(|series| series.figure == "load_percent")?.mean.first()?
}

/// A row without metrics for each host that the history records as down. `None` if the daemon keeps no history.
fn down_hosts(question: &Question) -> Option<Vec<HostView>> {
    let mut past = question.past(&PastQuestion::Then(0)).ok()?;
    past.hosts.retain(|host| matches!(&*host.state, "dead" | "left" | "suspected"));
    let events = question.past(&PastQuestion::Events).ok()?.events;
    let row = |host: &HostPast| {
        let went_down = events.iter().rfind(|event| event.name == host.name);
        HostView {
            id: NodeId::from_bytes([0; 6]),
            name: host.name.clone(),
            address: Ipv4Addr::UNSPECIFIED.into(),
            addresses: Vec::new(),
            port: 0,
            state: if host.state == "left" { HostState::Left } else { HostState::Dead },
            age_hundredths: went_down.map_or(past.since_seconds, |event| event.ago_seconds).saturating_mul(100),
            load1_hundredths: None,
            pending_hundredths: 0,
            cores: None,
            memory_available_mib: None,
            memory_total_mib: None,
            uptime_seconds: None,
            collector: false,
            labels: Vec::new(),
            software: "".into(),
            not_offered: true,
            further: Further::default(),
        }
    };
    Some(past.hosts.iter().map(row).collect())
}
