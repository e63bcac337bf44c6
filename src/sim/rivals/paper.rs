//! A simulated host of the original PeerMon (Newhall, Libeks, Greenwood, Knerr: PeerMon: A Peer-to-Peer Network
//! Monitoring System, LISA 2010). Once per *round*, whose length is the report interval, a host sends its table to
//! three peers. Entries expire after ten rounds.

use std::time::Duration;

use super::{HostEventContext, Protocol, REPORT_BYTES};
use crate::model::Timestamp;
use crate::sim::original::ReportTimeTable;

/// How a host chooses the recipients of its table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::sim) enum PaperModelPeerSelection {
    /// As the paper describes.
    AsPublished,
    /// As version 1.1 behaves in a large network: all hosts send to the same three, which are 0 to 2 in the first
    /// round, 3 to 5 in the next, and so on. Of 60 hosts, each then receives tables only every 20 rounds, but forgets
    /// them after ten.
    ///
    /// The rule is fitted to measurements with 64 and 100 hosts; the program's source was not read.
    SameTargetsForAllHosts,
}

/// One host.
pub(in crate::sim) struct PaperModelHost {
    local_index: usize,
    interval: Duration,
    peers: PaperModelPeerSelection,
    host_count: usize,
    table: ReportTimeTable,
}

impl PaperModelHost {
    pub fn new(local_index: usize, host_count: usize, interval: Duration, peers: PaperModelPeerSelection) -> Self {
        let mut table = ReportTimeTable::new(host_count);
        for id in 0..host_count {
            table.record_report(id, 0.0);
            // All hosts know each other from the start.
            table.mark_sent(id);
        }
        Self { local_index, interval, peers, host_count, table }
    }

    /// The table counts time in rounds.
    fn time_in_rounds(&self, now: Timestamp) -> f32 {
        (now.since(Timestamp::ZERO).as_secs_f64() / self.interval.as_secs_f64()) as f32
    }
}

impl Protocol for PaperModelHost {
    /// The whole table.
    type Message = Vec<(usize, f32)>;

    fn tick(&mut self, context: &mut HostEventContext<'_, Self::Message>) -> Timestamp {
        let time_in_rounds = self.time_in_rounds(context.now);
        self.table.record_report(self.local_index, time_in_rounds);
        self.table.remove_expired(time_in_rounds);

        let peers = match self.peers {
            PaperModelPeerSelection::AsPublished => self.table.choose_gossip_targets(self.local_index, context.rng),
            PaperModelPeerSelection::SameTargetsForAllHosts => {
                (0..3).map(|index| (3 * time_in_rounds as usize + index) % self.host_count).collect()
            }
        };

        for peer in peers.into_iter().filter(|peer| *peer != self.local_index) {
            context.outbox.push((peer, self.table.entries().collect()));
            self.table.mark_sent(peer);
        }
        context.now.after(self.interval)
    }

    fn receive(&mut self, _: usize, message: Self::Message, _: &mut HostEventContext<'_, Self::Message>) {
        message.into_iter().for_each(|(id, created_at)| self.table.record_report(id, created_at));
    }

    fn last_sample_time(&self, now: Timestamp, subject: usize) -> Option<Timestamp> {
        let created_at = self
            .table
            .created_at(subject)
            .filter(|created_at| !ReportTimeTable::is_expired(*created_at, self.time_in_rounds(now)))?;
        Some(Timestamp::ZERO.after(self.interval.mul_f32(created_at.max(0.0))))
    }

    fn payload_bytes(message: &Self::Message) -> u64 {
        message.len() as u64 * REPORT_BYTES
    }
}
