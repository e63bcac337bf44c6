//! A simulated network attacker that captures, replays and forges datagrams, with or without the cluster key.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use crate::model::{Aged, Destination, Member, Message, NetworkList, NodeId, Record, SessionId};
use crate::session::{Keyring, Reject, Session};

use super::fleet::Fleet;
use super::manner::Manner;
use super::world::Happening;

/// What an outsider says arrives after this; nothing of it is lost.
const DELAY: Duration = Duration::from_micros(200);

/// One datagram and the addresses on it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Datagram {
    /// Where it says that it comes from.
    pub from: SocketAddr,
    /// Where it goes.
    pub to: SocketAddr,
    /// What UDP carries.
    pub bytes: Vec<u8>,
}

impl Fleet {
    /// The hosts to come hold these keys; those of the open network unless said.
    #[must_use]
    pub fn keys(mut self, keys: Keyring) -> Self {
        self.plan.keys = Some(keys);
        self
    }

    /// The key file of a running host is read again.
    pub fn reload_keys(&mut self, host: usize, keys: Keyring) -> &mut Self {
        self.hosts[host].plan.keys = Some(keys);
        self.hosts[host].reload(&mut self.world);
        self
    }

    /// From now on all that is sent is kept, also what no machine would receive.
    pub fn capture(&mut self) -> &mut Self {
        self.world.captured.get_or_insert_default();
        self
    }

    /// What was captured since the last time that this was asked.
    pub fn take_captured(&mut self) -> Vec<Datagram> {
        self.world.captured.as_mut().map(std::mem::take).unwrap_or_default()
    }

    /// Puts a datagram on the wire, as if it came from `datagram.from`. It is in nobody's account.
    pub fn inject(&mut self, datagram: Datagram) -> &mut Self {
        let Datagram { from, to, bytes } = datagram;
        if let Some(host) = self.world.addresses.get(&to.ip()).and_then(|there| there.first()).copied() {
            let at = self.world.now.after(DELAY);
            self.world.schedule(at, host, Happening::Arrival { from, to, bytes });
        }
        self
    }

    /// A member that went mad says `message` to all others, in its own session and from where it is.
    pub fn speak(&mut self, host: usize, message: &Message) -> &mut Self {
        let others = self.living().filter(|other| *other != host).filter_map(|other| self.member(other));
        let others: Vec<NodeId> = others.map(|member| member.id).collect();
        for id in others {
            self.hosts[host].speak(&mut self.world, Destination::Member(id), message.clone());
        }
        self
    }

    /// What a host says of itself now: its card and its report.
    #[must_use]
    pub fn introduction(&self, host: usize) -> Vec<Aged<Record>> {
        let machine = &self.hosts[host];
        let now = machine.clock(self.world.now);
        machine.daemon.as_ref().map(|daemon| daemon.node().introduction(now)).unwrap_or_default()
    }

    /// A suspicion of `about` that `liar` raises for no reason, signed as any of its own.
    #[must_use]
    pub fn accusation(&self, liar: usize, about: usize) -> Option<Record> {
        Some(self.hosts[liar].daemon.as_ref()?.node().accusation(self.member(about)?.id))
    }

    /// From now on this host says of all others that they live, and have nothing to do.
    pub fn lie_about_others(&mut self, liar: usize) -> &mut Self {
        self.hosts[liar].plan.manner = Manner::SaysThatAllAreIdle;
        self
    }

    /// From now on this host takes what others hand to it for its group, and tells it to nobody.
    pub fn keep_news_to_itself(&mut self, mute: usize) -> &mut Self {
        self.hosts[mute].plan.manner = Manner::TellsNothing;
        self
    }

    /// A session that seals for the network of these hosts with the keys of the hosts to come: what somebody has who
    /// stole the key. It knows no host yet.
    #[must_use]
    pub fn forger(&mut self) -> Session {
        let id = SessionId::from_entropy(self.world.dice.number());
        let plan = &self.plan;
        Session::new(self.world.now, &plan.network, plan.keyring(), NetworkList::default(), plan.max_datagram, id)
    }

    /// What sealing must know to reach a host; an outsider with the key learns it from cards. `None`: it does not run.
    #[must_use]
    pub fn member(&self, host: usize) -> Option<Member> {
        let machine = &self.hosts[host];
        let daemon = machine.daemon.as_ref()?;
        let key_ids = machine.plan.keyring().key_ids();
        let (session, key) = (daemon.session().id(), daemon.session().public_key());
        Some(Member { id: daemon.node().id(), address: machine.address, session, key_ids, key })
    }

    /// Brings the counter of a host near to the end of its session, as a long life does.
    pub fn skip_to_counter(&mut self, host: usize, counter: u32) -> &mut Self {
        if let Some(daemon) = &mut self.hosts[host].daemon {
            daemon.skip_to_counter(counter);
        }
        self
    }

    /// What a host has counted of members that say something in another's name: how often, and where the last one is.
    #[must_use]
    pub fn forgeries(&self, host: usize) -> Option<(u64, IpAddr)> {
        let rejects = self.hosts[host].daemon.as_ref()?.session().rejects();
        let forged = rejects.into_iter().find(|reject| reject.reason == Reject::Forged.as_str())?;
        Some((forged.count, forged.last_sender?))
    }

    /// How many entries the table of a host has, those without a card too.
    #[must_use]
    pub fn table_size(&self, host: usize) -> usize {
        self.hosts[host].daemon.as_ref().map_or(0, |daemon| daemon.node().table_size())
    }

    /// The id under which a host is known that listens at `address`.
    #[must_use]
    pub fn id_at(address: SocketAddr) -> NodeId {
        NodeId::derive(address.ip(), address.port(), 0)
    }
}
