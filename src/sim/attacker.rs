//! A simulated network attacker that captures, replays and forges datagrams, with or without the cluster key.
//!
//! A `host` argument is the number of a simulated machine.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use crate::cluster::session::{Keyring, RejectReason, Session};
use crate::model::{Aged, Destination, Member, Message, NetworkList, NodeId, Record, SessionId};

use super::byzantine::RelayBehaviour;
use super::fleet::Fleet;
use super::world::SimEvent;

/// The delay of an attacker's datagrams, which are never lost.
const INJECTION_DELAY: Duration = Duration::from_micros(200);

/// One datagram and the addresses on it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Datagram {
    /// The claimed source address.
    pub from: SocketAddr,
    /// The destination.
    pub to: SocketAddr,
    /// The UDP payload.
    pub bytes: Vec<u8>,
}

impl Fleet {
    /// Sets the keys of new hosts. The default is an open network.
    #[must_use]
    pub fn keys(mut self, keys: Keyring) -> Self {
        self.new_host_config.keys = Some(keys);
        self
    }

    /// Reloads the key file of a running host.
    pub fn reload_keys(&mut self, host: usize, keys: Keyring) -> &mut Self {
        self.hosts[host].config.keys = Some(keys);
        self.hosts[host].reload(&mut self.world);
        self
    }

    /// Starts capturing all datagrams, including those that no machine would receive.
    pub fn start_packet_capture(&mut self) -> &mut Self {
        self.world.captured_datagrams.get_or_insert_default();
        self
    }

    /// Returns the datagrams captured since the last call.
    pub fn take_captured_datagrams(&mut self) -> Vec<Datagram> {
        self.world.captured_datagrams.as_mut().map(std::mem::take).unwrap_or_default()
    }

    /// Injects a datagram that appears to come from `datagram.from`. It is not counted as any host's traffic.
    pub fn inject_datagram(&mut self, datagram: Datagram) -> &mut Self {
        let Datagram { from, to, bytes } = datagram;
        if let Some(host) =
            self.world.hosts_by_address.get(&to.ip()).and_then(|hosts_at_ip| hosts_at_ip.first()).copied()
        {
            let arrival_time = self.world.now.after(INJECTION_DELAY);
            self.world.schedule(arrival_time, host, SimEvent::Arrival { from, to, bytes });
        }
        self
    }

    /// Makes a malicious member send `message` to all others, from its own session and address.
    pub fn broadcast_raw(&mut self, host: usize, message: &Message) -> &mut Self {
        let others = self.live_hosts().filter(|other| *other != host).filter_map(|other| self.member(other));
        let others: Vec<NodeId> = others.map(|member| member.id).collect();
        for id in others {
            self.hosts[host].send_raw(&mut self.world, Destination::Member(id), message.clone());
        }
        self
    }

    /// A host's current metadata and report.
    #[must_use]
    pub fn local_records(&self, host: usize) -> Vec<Aged<Record>> {
        let machine = &self.hosts[host];
        let now = machine.clock(self.world.now);
        machine.daemon.as_ref().map(|daemon| daemon.node().local_records(now)).unwrap_or_default()
    }

    /// A false suspicion of `subject`, correctly signed by `attacker`.
    #[must_use]
    pub fn forge_suspicion(&self, attacker: usize, subject: usize) -> Option<Record> {
        Some(self.hosts[attacker].daemon.as_ref()?.node().signed_suspicion(self.member(subject)?.id))
    }

    /// Makes this host claim that all others are alive and idle.
    pub fn forge_idle_reports(&mut self, attacker: usize) -> &mut Self {
        self.hosts[attacker].config.relay_behaviour = RelayBehaviour::ForgesIdleReports;
        self
    }

    /// Makes this host drop the records that other hosts give it to relay.
    pub fn drop_relayed_records(&mut self, attacker: usize) -> &mut Self {
        self.hosts[attacker].config.relay_behaviour = RelayBehaviour::DropsRecords;
        self
    }

    /// A session with this network's name and the keys for new hosts, as an attacker who stole the key would have. It
    /// knows no host yet.
    #[must_use]
    pub fn attacker_session(&mut self) -> Session {
        let id = SessionId::from_entropy(self.world.rng.next_u64());
        let config = &self.new_host_config;
        Session::new(self.world.now, &config.network, config.keyring(), NetworkList::default(), config.max_datagram, id)
    }

    /// What the session layer needs to reach a host, which an attacker with the key learns from metadata records.
    /// `None` if the host is not running.
    #[must_use]
    pub fn member(&self, host: usize) -> Option<Member> {
        let machine = &self.hosts[host];
        let daemon = machine.daemon.as_ref()?;
        let key_ids = machine.config.keyring().key_ids();
        let session = daemon.session().id();
        let key = daemon.session().public_key();
        Some(Member { id: daemon.node().id(), address: machine.address, session, key_ids, key })
    }

    /// Advances the counter that numbers a host's datagrams, so that a test can reach the end of a session, where the
    /// counter runs out.
    pub fn advance_datagram_counter(&mut self, host: usize, counter: u32) -> &mut Self {
        if let Some(daemon) = &mut self.hosts[host].daemon {
            daemon.advance_datagram_counter(counter);
        }
        self
    }

    /// The number of forged records that a host has counted, and the source of the last one.
    #[must_use]
    pub fn forged_record_stats(&self, host: usize) -> Option<(u64, IpAddr)> {
        let rejects = self.hosts[host].daemon.as_ref()?.session().reject_counts();
        let forgery_rejects = rejects.into_iter().find(|reject| reject.reason == RejectReason::Forged.as_str())?;
        Some((forgery_rejects.count, forgery_rejects.last_sender?))
    }

    /// The number of entries in a host's table, including those without metadata.
    #[must_use]
    pub fn table_size(&self, host: usize) -> usize {
        self.hosts[host].daemon.as_ref().map_or(0, |daemon| daemon.node().table_size())
    }

    /// The peers whose metadata a host has stored, including the unverified ones, which it does not list.
    #[must_use]
    pub fn stored_members(&self, host: usize) -> Vec<Member> {
        self.hosts[host].daemon.as_ref().map_or_default(|daemon| daemon.node().members())
    }
}
