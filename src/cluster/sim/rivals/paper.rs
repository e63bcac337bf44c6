//! The original PeerMon (Newhall, Libeks, Greenwood, Knerr: PeerMon: A Peer-to-Peer Network Monitoring System, LISA
//! 2010). Every T, a host sends its table to three peers. Entries expire after ten rounds.

use std::time::Duration;

use super::{HostTurn, Protocol, REPORT};
use crate::cluster::sim::original::{Choice, Table};
use crate::model::Timestamp;

/// How a host chooses the recipients of its table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::cluster::sim) enum PaperPeers {
    /// As the paper describes.
    Chosen(Choice),
    /// As version 1.1 behaves on many hosts: all send to the same three, which have waited longest. A host thus
    /// receives a table every N / 3 rounds and forgets its entries after ten, so above thirty hosts some are always
    /// missing. The rule is fitted to measurements with 64 and 100 hosts; the program's source was not read.
    TheSame,
}

/// One host.
pub(in crate::cluster::sim) struct PaperHost {
    me: usize,
    interval: Duration,
    peers: PaperPeers,
    hosts: usize,
    table: Table,
}

impl PaperHost {
    pub fn new(me: usize, hosts: usize, interval: Duration, peers: PaperPeers) -> Self {
        let mut table = Table::new(hosts);
        for id in 0..hosts {
            table.learn(id, 0.0);
            // All hosts know each other from the start.
            table.note_sent(id);
        }
        Self { me, interval, peers, hosts, table }
    }

    /// The table counts time in rounds.
    fn round(&self, now: Timestamp) -> f32 {
        (now.since(Timestamp::ZERO).as_secs_f64() / self.interval.as_secs_f64()) as f32
    }
}

impl Protocol for PaperHost {
    /// The whole table.
    type Message = Vec<(usize, f32)>;

    fn tick(&mut self, talk: &mut HostTurn<'_, Self::Message>) -> Timestamp {
        let round = self.round(talk.now);
        self.table.learn(self.me, round);
        self.table.drop_old(round);
        let peers = match self.peers {
            PaperPeers::Chosen(choice) => self.table.peers(self.me, choice, talk.dice),
            PaperPeers::TheSame => (0..3).map(|nth| (3 * round as usize + nth) % self.hosts).collect(),
        };
        for peer in peers.into_iter().filter(|peer| *peer != self.me) {
            talk.sent.push((peer, self.table.entries().collect()));
            self.table.note_sent(peer);
        }
        talk.now.after(self.interval)
    }

    fn receive(&mut self, _: usize, message: Self::Message, _: &mut HostTurn<'_, Self::Message>) {
        message.into_iter().for_each(|(id, made)| self.table.learn(id, made));
    }

    fn shown(&self, now: Timestamp, about: usize) -> Option<Timestamp> {
        let made = self.table.made(about).filter(|made| !Table::is_old(*made, self.round(now)))?;
        Some(Timestamp::ZERO.after(self.interval.mul_f32(made.max(0.0))))
    }

    fn bytes(message: &Self::Message) -> u64 {
        message.len() as u64 * REPORT
    }
}
