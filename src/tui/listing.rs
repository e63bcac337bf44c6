//! Which hosts are shown, in which order, and which one is meant. Pure.

use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::time::Duration;

use crate::client::HostTable;
use crate::cmd::top::args::SortKey;
use crate::facts::{Gpus, Presence};
use crate::model::{HostView, NodeId, Timestamp};
use crate::placement::{Criteria, Filter, Policy, rank};

/// What was typed to choose among hosts.
#[derive(Clone, Debug, Default)]
pub(crate) enum ShownHosts {
    #[default]
    All,
    /// An expression, as of `--where`.
    Where(Filter),
    /// A part of a name.
    Name(String),
}

impl ShownHosts {
    /// An expression where it is one that says something of these hosts, else a part of a name.
    pub fn typed(text: &str, hosts: &[HostView]) -> Self {
        let text = text.trim();
        match text.parse::<Filter>() {
            _ if text.is_empty() => Self::All,
            Ok(filter) if filter.stranger(hosts).is_none() => Self::Where(filter),
            Ok(_) | Err(_) => Self::Name(text.to_lowercase()),
        }
    }

    fn has(&self, host: &HostView) -> bool {
        match self {
            Self::All => true,
            Self::Where(filter) => filter.accepts(host) == Some(true),
            Self::Name(part) => host.name.as_str().to_lowercase().contains(part),
        }
    }
}

/// The table, as it is shown.
#[derive(Clone, Debug)]
pub(crate) struct Listing {
    pub table: HostTable,
    /// When the table came.
    pub came: Timestamp,
    pub sort: SortKey,
    pub is_reversed: bool,
    pub wanted: ShownHosts,
    /// Places in the table, in the order in which they are shown.
    pub rows: Vec<usize>,
    pub selected: Option<NodeId>,
    pub tagged: BTreeSet<NodeId>,
}

impl Listing {
    pub fn new(now: Timestamp, table: HostTable, sort: SortKey, wanted: ShownHosts) -> Self {
        let (tagged, rows) = (BTreeSet::new(), Vec::new());
        let mut listing = Self { table, came: now, sort, is_reversed: false, wanted, rows, selected: None, tagged };
        listing.arrange();
        listing
    }

    /// Newer figures; what is selected and tagged stays so.
    pub fn renew(&mut self, now: Timestamp, table: HostTable) {
        (self.table, self.came) = (table, now);
        self.arrange();
    }

    /// The same key again turns the order round.
    pub fn sort_by(&mut self, sort: SortKey) {
        self.is_reversed = self.sort == sort && !self.is_reversed;
        self.sort = sort;
        self.arrange();
        self.select(0);
    }

    pub fn want(&mut self, wanted: ShownHosts) {
        self.wanted = wanted;
        self.arrange();
    }

    /// The host in that row.
    pub fn host(&self, row: usize) -> Option<&HostView> {
        self.rows.get(row).map(|place| &self.table.hosts[*place])
    }

    /// The row of the host that is meant.
    pub fn row(&self) -> usize {
        let is_it = |place: &usize| Some(self.table.hosts[*place].id) == self.selected;
        self.rows.iter().position(is_it).unwrap_or(0)
    }

    pub fn select(&mut self, row: usize) {
        self.selected = self.host(row.min(self.rows.len().saturating_sub(1))).map(|host| host.id);
    }

    pub fn chosen(&self) -> Option<&HostView> {
        self.host(self.row())
    }

    /// Those with a tag; where there are none, the one that is meant.
    pub fn meant(&self) -> Vec<&HostView> {
        if self.tagged.is_empty() {
            return self.chosen().into_iter().collect();
        }
        self.table.hosts.iter().filter(|host| self.tagged.contains(&host.id)).collect()
    }

    /// How old a figure is by now, in whole seconds.
    pub fn age(&self, now: Timestamp, host: &HostView) -> u64 {
        (Duration::from_millis(host.age_hundredths.saturating_mul(10)) + now.since(self.came)).as_secs()
    }

    fn arrange(&mut self) {
        let hosts = &self.table.hosts;
        let mut rows: Vec<usize> = (0..hosts.len()).filter(|place| self.wanted.has(&hosts[*place])).collect();
        if self.sort == SortKey::Best {
            let ranking = rank(hosts, &Criteria::all(Policy::Balanced { delta: 0.0 }), 0);
            let order =
                ranking.eligible.iter().map(|ranked| ranked.host).chain(ranking.left_out.iter().map(|out| out.0));
            let mut places = vec![0; hosts.len()];
            for (rank, host) in order.enumerate() {
                if let Ok(place) = hosts.binary_search_by_key(&host.id, |host| host.id) {
                    places[place] = rank;
                }
            }
            rows.sort_by_key(|place| places[*place]);
        } else {
            let sort = self.sort;
            rows.sort_by(|a, b| by(sort, &hosts[*a], &hosts[*b]));
        }
        if self.is_reversed {
            rows.reverse();
        }
        self.rows = rows;
        let is_there = |id: NodeId| self.rows.iter().any(|place| self.table.hosts[*place].id == id);
        if !self.selected.is_some_and(is_there) {
            self.select(0);
        }
    }
}

/// Who says nothing comes last; the name decides between equals.
fn by(sort: SortKey, a: &HostView, b: &HostView) -> Ordering {
    let figure = |host: &HostView| match sort {
        SortKey::Best | SortKey::Name => None,
        SortKey::Load => host.load1_hundredths.map(|load| f64::from(load) / f64::from(host.cores.unwrap_or(1).max(1))),
        SortKey::Memory => host.memory_available_mib.map(|free| -f64::from(free)),
        SortKey::Gpus => Gpus::of(host).and_then(|gpus| gpus.free()).map(|free| free as f64),
        SortKey::Users => Presence::of(host).map(|there| f64::from(there.users)),
        SortKey::Age => Some(host.age_hundredths as f64),
    };
    let known = figure(b).unwrap_or(f64::NEG_INFINITY).total_cmp(&figure(a).unwrap_or(f64::NEG_INFINITY));
    known.then_with(|| a.name.cmp(&b.name)).then(a.id.cmp(&b.id))
}
