//! Faults of all kinds, several at once, in an order that a seed decides: whatever happens, some promises hold at every look.
//!
//! `PEERMON_SEEDS=1..1000 cargo test --test fleets mixed::` runs those; CI runs a few. A seed that fails is named with the command that
//! runs it again.

use std::collections::BTreeMap;
use std::env;
use std::time::Duration;

use peermon::cluster::sim::Fleet;
use peermon::model::NodeId;

use super::rng::Dice;
use super::trust::keys;
use super::{seconds, settle};

/// Of each seed, one after the other; what was broken is whole again in between.
const EPISODES: usize = 6;

/// A look is so long after the last one.
const LOOK: Duration = Duration::from_millis(500);

/// Nobody offers who has been gone for so long, whatever is lost besides. Longest take two or three that are cut off from all
/// others, and have to find out about each of them.
const GONE: f64 = 35.0;

/// A figure may seem younger by what it was on the way, and by the hundredths in which ages are told.
const WIRE: f64 = 0.03;

/// The same figure may seem older by this from one look to the next: each hop rounds its age up, and of two copies the older counts.
const COPIED: f64 = 0.2;

/// What befalls hosts. The first ones leave all others as they are.
#[derive(Clone, Copy, Debug)]
enum Fault {
    Kill(usize),
    Crash(usize),
    Leave(usize),
    Restart(usize),
    Stop(usize),
    Suspend(usize),
    ClockJump(usize, i64),
    /// Its labels change ten times in a second.
    LabelStorm(usize),
    Job,
    /// All at once, as a script does it: the new key beside the old one, then before it, then alone.
    NewKey,
    Split(usize),
    Cut(usize, usize),
    Loss(u32),
    BadLink(usize),
}

impl Fault {
    fn draw(dice: &mut Dice, hosts: usize) -> Self {
        let host = dice.below(hosts);
        match dice.below(14) {
            0 => Self::Kill(host),
            1 => Self::Crash(host),
            2 => Self::Leave(host),
            3 => Self::Restart(host),
            4 => Self::Stop(host),
            5 => Self::Suspend(host),
            6 => Self::ClockJump(host, dice.below(7_200) as i64 - 3_600),
            7 => Self::LabelStorm(host),
            8 => Self::Job,
            9 => Self::NewKey,
            10 => Self::Split(1 + dice.below(hosts - 1)),
            11 => Self::Cut(host, (host + 1 + dice.below(hosts - 1)) % hosts),
            12 => Self::Loss(1 + dice.below(15) as u32),
            _ => Self::BadLink(host),
        }
    }

    /// Whom others may miss for it; `None`: anybody.
    fn touches(self) -> Option<Vec<usize>> {
        match self {
            Self::Kill(host)
            | Self::Crash(host)
            | Self::Leave(host)
            | Self::Restart(host)
            | Self::Stop(host)
            | Self::Suspend(host)
            | Self::ClockJump(host, _) => Some(vec![host]),
            Self::LabelStorm(_) | Self::Job | Self::Loss(_) => Some(Vec::new()),
            Self::NewKey | Self::Split(_) | Self::Cut(..) | Self::BadLink(_) => None,
        }
    }
}

/// A fleet, and what is known of it from outside.
struct Watched {
    fleet: Fleet,
    key: u8,
    /// Since when nothing runs there, and whether it only sleeps.
    down: BTreeMap<usize, (Duration, bool)>,
    /// Which reading a host shows of another one, and when it says that it was read, as of the last look.
    read: BTreeMap<(usize, NodeId), (Option<u32>, f64)>,
    /// The longest that a host was offered after its end.
    offered: Duration,
}

impl Watched {
    fn strike(&mut self, fault: Fault) {
        if fault.touches().is_some_and(|hosts| hosts.iter().any(|host| self.down.contains_key(host))) {
            return;
        }
        let (now, fleet) = (self.fleet.elapsed(), &mut self.fleet);
        match fault {
            Fault::Kill(host) => fleet.kill(host),
            Fault::Crash(host) => fleet.crash(host),
            Fault::Leave(host) => fleet.leave(host),
            Fault::Stop(host) => fleet.stop(host),
            Fault::Suspend(host) => fleet.suspend(host),
            Fault::Restart(host) => {
                self.read.retain(|(who, _), _| *who != host);
                fleet.kill(host).start(host)
            }
            Fault::ClockJump(host, seconds) => fleet.step_wall_clock(host, seconds),
            Fault::LabelStorm(host) => (0..10).fold(fleet, |fleet, _| {
                let label = format!("turn={}", fleet.elapsed().as_millis()).parse().unwrap();
                fleet.relabel(host, vec![label]).run(seconds(0.1))
            }),
            Fault::Job => fleet.start_job_everywhere(seconds(2.0), 1_600),
            Fault::NewKey => return self.renew_key(),
            Fault::Split(count) => fleet.split(count),
            Fault::Cut(one, other) => fleet.cut(one, other),
            Fault::Loss(percent) => fleet.lose(percent),
            Fault::BadLink(host) => fleet.lose_at(host, 30),
        };
        match fault {
            Fault::Kill(host) | Fault::Crash(host) | Fault::Leave(host) => drop(self.down.insert(host, (now, false))),
            Fault::Stop(host) | Fault::Suspend(host) => drop(self.down.insert(host, (now, true))),
            _ => {}
        }
    }

    fn renew_key(&mut self) {
        let new = self.key + 1;
        for held in [vec![self.key, new], vec![new, self.key], vec![new]] {
            for host in 0..self.fleet.len() {
                self.fleet.reload_keys(host, keys(&held));
            }
            self.fleet.run(seconds(1.0));
        }
        self.key = new;
    }

    /// All that was broken works again.
    fn mend(&mut self) {
        self.fleet.heal().lose(0);
        for (host, (_, sleeps)) in std::mem::take(&mut self.down) {
            if sleeps {
                self.fleet.go_on(host);
            } else {
                self.fleet.start(host);
                self.read.retain(|(who, _), _| *who != host);
            }
        }
    }

    /// What must be so at any time.
    fn check(&mut self, untouched: Option<&[usize]>) -> Result<(), String> {
        let (now, fleet) = (self.fleet.elapsed(), &self.fleet);
        let untrue = fleet.untrue_rows(seconds(WIRE));
        if let Some(row) = untrue.first() {
            return Err(row.clone());
        }
        for who in fleet.living() {
            for row in fleet.table(who) {
                let read = now.as_secs_f64() - row.age_hundredths as f64 / 100.0;
                let number = row.memory_available_mib;
                let goes_back = |(earlier, before): (Option<u32>, f64)| match number.zip(earlier) {
                    Some((number, earlier)) if number != earlier => number < earlier,
                    Some(_) => read + COPIED < before,
                    None => read + WIRE < before,
                };
                if self.read.insert((who, row.id), (number, read)).is_some_and(goes_back) {
                    return Err(format!("{who} shows older figures of {} than before", row.name));
                }
            }
        }
        for (host, (since, _)) in &self.down {
            // Who hears nobody at all does not know who is gone, keeps its table and says so.
            let hears_some = |who: &usize| fleet.summary(*who).is_some_and(|summary| !summary.isolated);
            let id = fleet.id_at_start(*host);
            let offered = fleet.living().filter(hears_some).filter(|who| fleet.offers(*who, id)).count();
            if offered > 0 {
                self.offered = self.offered.max(now - *since);
            }
            if self.offered > seconds(GONE) {
                return Err(format!("{offered} offer {host}, which has been gone since {since:?}"));
            }
        }
        for who in untouched.unwrap_or_default() {
            for about in untouched.unwrap_or_default() {
                if !fleet.offers(*who, fleet.id(*about)) {
                    return Err(format!("{who} does not offer {about}, and nothing befell either"));
                }
            }
        }
        Ok(())
    }
}

/// What a seed came to: the virtual time of all its hosts together, and for how long one that was gone was offered at most.
fn run(seed: u64) -> Result<(Duration, Duration), String> {
    let mut dice = Dice::new(seed);
    // Above twenty there are groups and relays, above 32 contacts; and a look costs the square.
    let hosts = if seed.is_multiple_of(10) { 21 + dice.below(24) } else { 3 + dice.below(18) };
    let interval = [1.0, 5.0, 20.0][dice.below(3)];
    let fleet = Fleet::new(seed).interval(seconds(interval)).keys(keys(&[1])).numbered();
    let mut lab = Watched {
        fleet: fleet.hosts(hosts),
        key: 1,
        down: BTreeMap::new(),
        read: BTreeMap::new(),
        offered: Duration::ZERO,
    };
    settle(&mut lab.fleet);
    for episode in 0..EPISODES {
        let faults: Vec<Fault> = (0..=dice.below(4)).map(|_| Fault::draw(&mut dice, hosts)).collect();
        let touched: Option<Vec<Vec<usize>>> = faults.iter().map(|fault| fault.touches()).collect();
        let untouched = touched.map(|touched| {
            let touched = touched.concat();
            (0..hosts).filter(|host| !touched.contains(host)).collect::<Vec<usize>>()
        });
        let told = |why: String| format!("{hosts} hosts, T = {interval} s, episode {episode}, {faults:?}: {why}");
        let until = lab.fleet.elapsed() + seconds(2.0) + dice.within(seconds(40.0));
        for fault in &faults {
            lab.strike(*fault);
            lab.fleet.run(dice.within(seconds(1.0)));
        }
        while lab.fleet.elapsed() < until {
            lab.fleet.run(LOOK);
            lab.check(untouched.as_deref()).map_err(told)?;
        }
        lab.mend();
        let whole = lab.fleet.run_until(seconds(2.0 * interval + 10.0), LOOK, Fleet::everyone_knows_everyone);
        if whole.is_none() {
            return Err(told("not whole two T and 10 s after all was mended".to_owned()));
        }
        lab.fleet.run(seconds(interval));
        lab.check(None).map_err(told)?;
        lab.fleet.forget_events();
    }
    Ok((lab.fleet.elapsed() * hosts as u32, lab.offered))
}

#[test]
fn whatever_happens_who_lives_is_offered_who_is_gone_is_not_and_no_figure_is_untrue() {
    let wanted = env::var("PEERMON_SEEDS").unwrap_or_else(|_| "1..12".to_owned());
    let (from, to) = wanted.split_once("..").expect("PEERMON_SEEDS=FROM..TO");
    let (from, to): (u64, u64) = (from.parse().unwrap(), to.parse().unwrap());
    let (mut failed, mut lived, mut longest) = (Vec::new(), Duration::ZERO, (Duration::ZERO, from));
    for seed in from..=to {
        match run(seed) {
            Ok((time, offered)) => (lived, longest) = (lived + time, longest.max((offered, seed))),
            Err(why) => {
                failed.push(format!("{why}\n  again: PEERMON_SEEDS={seed}..{seed} cargo test --test fleets mixed::"))
            }
        }
    }
    let (days, (offered, seed)) = (lived.as_secs_f64() / 86_400.0, longest);
    println!("{days:.1} host days; a host that was gone was offered for {offered:.1?} at most (seed {seed})");
    assert!(failed.is_empty(), "{} of {} seeds:\n{}", failed.len(), to + 1 - from, failed.join("\n"));
}
