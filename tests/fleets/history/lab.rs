//! Plays a [`Truth`] to the real history, storage and backfill code. Only the host tables and the disks are stand-ins.

use std::collections::BTreeMap;
use std::time::Duration;

use peermon::facts::{Drain, Gpu, Gpus, HealthCheckLevel, HealthCheckResult, HostFacts};
use peermon::history::{Contact, FileRole, FileWrite, History, HistoryFile, LivePeer, Recorder};
use peermon::model::{HistoryPeriod, HistoryQuery, HistorySummary, HostState, HostView, NodeId, Timestamp};

use super::truth::{GPUS, Moment, Power, Truth};
use crate::rng::TestRng;

/// How long a table lists a host that is down.
const TOMBSTONE_SECONDS: u64 = 1_200;

#[derive(Default)]
pub struct Machine {
    daemon: Option<Recorder>,
    pub disk: BTreeMap<FileRole, Vec<u8>>,
    boot_tick: usize,
    /// The tick at which each peer was last heard.
    heard: BTreeMap<usize, usize>,
    /// The tick at which it last heard a peer, booted or woke.
    silence_start: usize,
    is_isolated: bool,
    is_disk_full: bool,
}

impl Machine {
    fn write(&mut self, writes: fn(&mut Recorder) -> Vec<FileWrite>) {
        let Some(daemon) = &mut self.daemon else { return };
        let writes = writes(daemon);
        if self.is_disk_full && !writes.is_empty() {
            return daemon.finish_writes(false);
        }
        for write in writes {
            match write {
                FileWrite::Replace(role, bytes) => *self.disk.entry(role).or_default() = bytes,
                FileWrite::Append(bytes) => self.disk.get_mut(&FileRole::Current).unwrap().extend(bytes),
            }
        }
        daemon.finish_writes(true);
    }
}

pub struct Lab {
    pub truth: Truth,
    pub machines: Vec<Machine>,
    /// The next tick.
    pub tick: usize,
    /// The first hosts are the seeds.
    pub seed_count: usize,
    tick_seconds: u64,
    rows: Vec<HostView>,
    rng: TestRng,
}

impl Lab {
    pub fn new(truth: Truth, tick_seconds: u64) -> Self {
        let machines = truth.0.iter().map(|_| Machine::default()).collect();
        let rows = truth.0.iter().enumerate().map(|(host, moments)| row(host, &moments[0])).collect();
        Self { truth, machines, tick: 0, seed_count: 1, tick_seconds, rows, rng: TestRng::new(1) }
    }

    pub fn run_until(&mut self, end: usize) {
        while self.tick < end {
            for (host, moments) in self.truth.0.iter().enumerate() {
                if moments[self.tick] != moments[self.tick.saturating_sub(1)] {
                    self.rows[host] = row(host, &moments[self.tick]);
                }
            }
            (0..self.machines.len()).for_each(|host| self.sample(host));
            (0..self.machines.len()).for_each(|host| self.fetch(host));
            self.tick += 1;
        }
    }

    fn seconds(&self, ticks: usize) -> u64 {
        ticks as u64 * self.tick_seconds
    }

    fn boot_clock(&self, host: usize, tick: usize) -> Timestamp {
        Timestamp::ZERO.after(Duration::from_secs(self.seconds(tick - self.machines[host].boot_tick)))
    }

    fn hears(&self, host: usize, peer: usize) -> bool {
        self.truth.hears(host, peer, self.tick)
    }

    fn sample(&mut self, host: usize) {
        let moment = self.truth.0[host][self.tick];
        let wall_seconds = (1_800_000_000 + self.seconds(self.tick)).saturating_add_signed(moment.clock_error_seconds);
        self.machines[host].is_disk_full = moment.is_disk_full;
        match moment.power {
            Power::On if self.machines[host].daemon.is_none() => self.boot(host, wall_seconds),
            Power::On => {}
            Power::Asleep | Power::NotInstalled => return,
            Power::Off | Power::Crashed => {
                if moment.power == Power::Off {
                    self.machines[host].write(Recorder::final_writes);
                }
                self.machines[host].daemon = None;
                return;
            }
        }

        let now = self.boot_clock(host, self.tick);
        let contact = self.listen(host);
        let table = self.table(host, self.tick);

        let Machine { daemon: Some(daemon), disk, .. } = &mut self.machines[host] else { unreachable!() };
        daemon.follow_clock(now, wall_seconds, |role| HistoryFile::parse(disk.get(&role)?).ok()).unwrap();
        daemon.history.set_contact(contact);
        daemon.history.record_host_samples(now, table.into_iter());
        self.machines[host].write(Recorder::due_writes);
    }

    fn boot(&mut self, host: usize, wall_seconds: u64) {
        let mut history = History::new(Timestamp::ZERO, 720, false);
        history.set_sample_interval(Duration::from_secs(self.tick_seconds));
        let mut daemon = Recorder::new(history, Timestamp::ZERO, wall_seconds);

        let machine = &mut self.machines[host];
        daemon
            .open(machine.disk.iter().map(|(role, bytes)| (*role, HistoryFile::parse(bytes).unwrap())).collect())
            .unwrap();
        machine.daemon = Some(daemon);
        machine.boot_tick = self.tick;
        machine.heard.clear();
        machine.is_isolated = false;
    }

    /// Notes which peers `host` hears in this tick.
    fn listen(&mut self, host: usize) -> Contact {
        let peers = self.truth.peers(host, self.tick);
        let machine = &mut self.machines[host];
        if !peers.is_empty() || !self.truth.0[host][self.tick.saturating_sub(1)].is_on() {
            machine.silence_start = self.tick;
        }
        machine.heard.extend(peers.iter().map(|peer| (*peer, self.tick)));

        let silence = self.seconds(self.tick - self.machines[host].silence_start);
        let is_isolated = silence >= 10 && self.expects_peers(host);
        self.machines[host].is_isolated = is_isolated;
        Contact { local_id: self.rows[host].id, silence: Duration::from_secs(silence), is_isolated }
    }

    fn expects_peers(&self, host: usize) -> bool {
        let heard = &self.machines[host].heard;
        let Some(last) = heard.values().max() else { return host > 0 || self.seed_count > 1 };
        heard.iter().any(|(peer, tick)| tick == last && self.truth.0[*peer][tick + 1].power != Power::Off)
    }

    fn table(&self, host: usize, tick: usize) -> Vec<HostView> {
        let machine = &self.machines[host];
        let mut table = vec![self.rows[host].clone()];
        for (&peer, &heard) in &machine.heard {
            if heard == tick {
                table.push(self.rows[peer].clone());
                continue;
            }

            let is_kept = machine.is_isolated && heard == machine.silence_start;
            if is_kept || self.seconds(tick - heard) < TOMBSTONE_SECONDS {
                let has_left = self.truth.0[peer][heard + 1].power == Power::Off;
                let state = if has_left { HostState::Left } else { HostState::Dead };
                table.push(HostView { state, ..row(peer, &self.truth.0[peer][heard]) });
            }
        }
        table
    }

    /// Makes one backfill request. One piece in twenty is lost.
    fn fetch(&mut self, host: usize) {
        if !self.truth.0[host][self.tick].is_on() {
            return;
        }
        let peers = (0..self.machines.len()).filter(|peer| self.hears(host, *peer));
        let peers: Vec<_> = peers
            .map(|peer| LivePeer {
                id: self.rows[peer].id,
                uptime_seconds: self.seconds(self.tick - self.machines[peer].boot_tick),
            })
            .collect();
        let now = self.boot_clock(host, self.tick);
        let own_id = self.rows[host].id;
        let Some((to, request)) = self.history(host).next_backfill_request(now, own_id, || peers) else { return };
        let Some(peer) = self.truth.hosts().find(|peer| self.rows[*peer].id == to && self.hears(host, *peer)) else {
            return;
        };

        let peer_now = self.boot_clock(peer, self.tick);
        for piece in self.history(peer).handle_backfill_message(peer_now, own_id, &request, &mut 0) {
            assert!(piece.as_bytes().len() <= 950);
            if self.rng.number_below(20) > 0 {
                self.history(host).handle_backfill_message(now, to, &piece, &mut 0);
            }
        }
    }

    fn history(&mut self, host: usize) -> &mut History {
        &mut self.machines[host].daemon.as_mut().unwrap().history
    }

    /// What `host` says about the time from tick `start` to tick `end`.
    pub fn summary(&mut self, host: usize, start: usize, end: usize) -> HistorySummary {
        let [since_seconds, until_seconds] =
            [start, end].map(|tick| self.seconds((self.tick - 1).saturating_sub(tick)));
        let now = self.boot_clock(host, self.tick - 1);
        self.history(host).summarise(now, HistoryPeriod { since_seconds, until_seconds })
    }

    /// The hosts for which `host` raises an alarm. Like the commands, this asks the history about those that the table lacks.
    pub fn down_hosts(&mut self, host: usize) -> Vec<usize> {
        let now = self.boot_clock(host, self.tick - 1);
        let table = self.table(host, self.tick - 1);
        let mut remembered = self.history(host).query(now, &HistoryQuery::Then(0)).hosts;
        remembered.retain(|row| matches!(&*row.state, "dead" | "suspected"));
        remembered.retain(|row| row.recent.ended_seconds <= HistoryPeriod::DAY_SECONDS);

        let down = self.truth.hosts().filter(|peer| {
            let name = &self.rows[*peer].name;
            match table.iter().find(|row| row.name == *name) {
                Some(row) => row.state == HostState::Dead,
                None => remembered.iter().any(|row| row.name == *name),
            }
        });
        down.collect()
    }

    /// The events of `subject` according to `host`, with their ticks.
    pub fn events(&mut self, host: usize, subject: usize) -> Vec<(usize, String)> {
        let now = self.boot_clock(host, self.tick - 1);
        let name = self.rows[subject].name.clone();
        let mut events = self.history(host).query_period(now, None, HistoryPeriod::last(30 * 86_400)).events;
        events.retain(|event| event.name == name);
        for event in events.iter_mut().filter(|event| event.reason.starts_with("isolated")) {
            event.what += " isolated";
        }
        let tick = |ago_seconds: u64| (self.tick - 1).saturating_sub((ago_seconds / self.tick_seconds) as usize);
        events.into_iter().map(|event| (tick(event.ago_seconds), event.what)).collect()
    }
}

fn id(address: usize) -> NodeId {
    NodeId::from_bytes([(address + 1) as u8; 6])
}

pub fn row(host: usize, moment: &Moment) -> HostView {
    let mut facts = HostFacts::default();
    if let Some(taken) = moment.taken_gpus {
        let gpu = |slot: usize| Gpu {
            slot,
            model: "T4".to_owned(),
            free: Some(slot >= taken),
            utilization_percent: Some(if slot < taken { moment.utilization } else { 0 }),
            ..Gpu::default()
        };
        Gpus { trouble: None, list: (0..GPUS).map(gpu).collect() }.add_to_facts(&mut facts);
    }
    if moment.is_drained {
        Drain::new("ada", "new disk", 0, None).add_to_facts(&mut facts);
    }
    if moment.is_out_of_memory {
        HealthCheckResult::new(HealthCheckLevel::Warning, "oom", "a process was killed").add_to_facts(&mut facts);
    }
    let mut further = facts.metadata_facts;
    facts.report_facts.iter().for_each(|(number, bytes)| further.put(number, bytes));

    HostView {
        id: id(moment.address.unwrap_or(host)),
        name: format!("node{host}").parse().unwrap(),
        address: [10, 0, 0, 1].into(),
        addresses: Vec::new(),
        port: 1288,
        state: HostState::Fresh,
        age_hundredths: 0,
        load1_hundredths: Some(100 * moment.load),
        pending_hundredths: 0,
        cores: Some(16),
        memory_available_mib: Some(100 - moment.memory_percent),
        memory_total_mib: Some(100),
        uptime_seconds: None,
        collector: false,
        labels: Vec::new(),
        software: "".into(),
        not_offered: moment.is_drained,
        further,
    }
}
