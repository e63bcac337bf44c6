//! What really happens in a simulated lab, and the answers that follow from it. This file uses none of peermon's code.

use std::ops::Range;

pub const GPUS: usize = 4;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Power {
    #[default]
    On,
    NotInstalled,
    Off,
    Crashed,
    Asleep,
}

/// One host during one tick.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Moment {
    pub power: Power,
    pub load: u32,
    pub memory_percent: u32,
    /// `None` if the host has no GPUs.
    pub taken_gpus: Option<usize>,
    /// The utilisation of each GPU that is taken.
    pub utilization: u8,
    pub is_drained: bool,
    pub is_out_of_memory: bool,
    /// Hosts hear each other if they are on the same side of a partition.
    pub side: usize,
    pub clock_error_seconds: i64,
    /// The number of its address, if that is not the host's own number.
    pub address: Option<usize>,
    pub is_disk_full: bool,
}

impl Moment {
    pub fn is_on(&self) -> bool {
        self.power == Power::On
    }

    pub fn offers_gpu(&self) -> bool {
        self.is_on() && !self.is_drained && self.taken_gpus.is_some_and(|taken| taken < GPUS)
    }
}

/// The moments of each host.
pub struct Truth(pub Vec<Vec<Moment>>);

impl Truth {
    pub fn idle(hosts: usize, ticks: usize) -> Self {
        Self(vec![vec![Moment::default(); ticks]; hosts])
    }

    pub fn set(&mut self, host: usize, ticks: Range<usize>, change: impl Fn(&mut Moment)) {
        self.0[host].iter_mut().take(ticks.end).skip(ticks.start).for_each(change);
    }

    pub fn hosts(&self) -> Range<usize> {
        0..self.0.len()
    }

    /// A host hears nothing in the tick in which it boots or wakes.
    pub fn hears(&self, host: usize, peer: usize, tick: usize) -> bool {
        let [own, other] = [&self.0[host][tick], &self.0[peer][tick]];
        let is_ready = own.is_on() && self.0[host][tick.saturating_sub(1)].is_on();
        host != peer && is_ready && other.is_on() && own.side == other.side
    }

    /// The hosts that `host` hears.
    pub fn peers(&self, host: usize, tick: usize) -> Vec<usize> {
        self.hosts().filter(|peer| self.hears(host, *peer, tick)).collect()
    }

    /// The values of a host in those of `ticks` in which it is on.
    pub fn values(&self, host: usize, ticks: Range<usize>, value: fn(&Moment) -> Option<f64>) -> Vec<f64> {
        self.0[host][ticks].iter().filter(|moment| moment.is_on()).filter_map(value).collect()
    }

    pub fn percent_without_gpu(&self, ticks: Range<usize>) -> f64 {
        let without = ticks.clone().filter(|tick| !self.0.iter().any(|host| host[*tick].offers_gpu()));
        100.0 * without.count() as f64 / ticks.len() as f64
    }

    /// The tick and the kind of each event of a host before `end`.
    pub fn events(&self, host: usize, end: usize) -> Vec<(usize, &'static str)> {
        let changes = self.0[host][..end].windows(2).map(|pair| match (pair[0], pair[1]) {
            (old, new) if old.power != new.power => Some(match new.power {
                Power::On if old.power == Power::NotInstalled => "joined",
                Power::On => "back",
                Power::Off => "left",
                _ => "dead",
            }),
            (old, new) if old.is_drained != new.is_drained => {
                Some(if new.is_drained { "drained" } else { "undrained" })
            }
            (old, new) if old.is_out_of_memory != new.is_out_of_memory => {
                Some(if new.is_out_of_memory { "warning" } else { "recovered" })
            }
            _ => None,
        });
        (1..).zip(changes).filter_map(|(tick, what)| Some((tick, what?))).collect()
    }
}
