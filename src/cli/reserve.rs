//! What is asked of a host before somebody goes there: GPUs (`--gpu`), or its turn (`--wait`). The host itself gives them out, so that
//! two who saw the same free GPU do not both take it.

use std::thread;
use std::time::Duration;

use super::ask::{Question, TableAnswer, nobody};
use super::console::Console;
use super::exit::{Exit, Failure};
use crate::client::{Client, HostTable};
use crate::facts::GpuWish;
use crate::model::{Claim, ClaimAnswer, HostView, NodeId, Timestamp};
use crate::os::{clock, entropy};

/// A host that does not answer within this is older, or gone: then one goes there as if nobody gave anything out.
const ANSWER_MAX: Duration = Duration::from_millis(200);

/// How often it is looked whether it has answered.
const ANSWER_PAUSE: Duration = Duration::from_millis(10);

/// Who waits looks this often,
const LOOK_PAUSE: Duration = Duration::from_secs(1);

/// stands in line at so many hosts at most,
const LINES_MAX: usize = 16;

/// and says again what is missing after this.
const SAY_PAUSE: Duration = Duration::from_secs(60);

/// What one command wants of hosts, from its first question to the last.
#[derive(Debug)]
pub(crate) struct Turns {
    request: u64,
    gpus: Option<GpuWish>,
    waits: Option<Waits>,
    /// Where it has been given something, or stands in line.
    asked: Vec<NodeId>,
}

#[derive(Debug)]
struct Waits {
    until: Option<Timestamp>,
    said: Option<(Timestamp, String)>,
}

/// What a host says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TurnAnswer {
    /// Go, with these GPUs: a bit for each.
    Ours(u32),
    /// Not now: so many are before.
    NotNow(u32),
}

impl Turns {
    /// `wait`: for how long, where it waits at all.
    pub fn new(gpus: Option<&GpuWish>, wait: Option<Option<Duration>>) -> Self {
        let waits = wait.map(|span| Waits { until: span.map(|span| clock::now().after(span)), said: None });
        Self { request: entropy::draw(), gpus: gpus.cloned(), waits, asked: Vec::new() }
    }

    /// Whether hosts are asked at all.
    pub fn are_asked_for(&self) -> bool {
        self.gpus.is_some() || self.waits.is_some()
    }

    /// Asks `host`. Where nothing need be asked, one may go.
    pub fn ask(&mut self, client: &mut Client, host: &HostView) -> TurnAnswer {
        let fitting = match &self.gpus {
            Some(wish) if self.waits.is_some() => wish.clone().even_busy().places(host),
            Some(wish) => wish.places(host),
            None if self.waits.is_some() => Claim::PLACE,
            None => return TurnAnswer::Ours(0),
        };
        let asked = clock::now();
        loop {
            match self.claim(client, host.id, fitting) {
                Some(ClaimAnswer::Given(given)) => return TurnAnswer::Ours(given & !Claim::PLACE),
                Some(ClaimAnswer::NotNow(before)) => return TurnAnswer::NotNow(before),
                None if clock::now().since(asked) < ANSWER_MAX => thread::sleep(ANSWER_PAUSE),
                Some(ClaimAnswer::Open) | None => return self.by_its_figures(host),
            }
        }
    }

    fn claim(&mut self, client: &mut Client, host: NodeId, fitting: u32) -> Option<ClaimAnswer> {
        let count = self.gpus.as_ref().map_or(1, |wish| u8::try_from(wish.count).unwrap_or(u8::MAX));
        let claim = Claim { request: self.request, fitting, count, waits: self.waits.is_some() };
        if !self.asked.contains(&host) {
            self.asked.push(host);
        }
        // A daemon that is older than this program refuses.
        client.claim(host, claim).unwrap_or(Some(ClaimAnswer::Open))
    }

    /// Where `host` gives nothing out.
    fn by_its_figures(&self, host: &HostView) -> TurnAnswer {
        let Some(wish) = &self.gpus else { return TurnAnswer::Ours(0) };
        let free = wish.places(host);
        let taken: u32 = (0..u32::BITS).map(|place| free & (1 << place)).filter(|bit| *bit != 0).take(wish.count).sum();
        if taken.count_ones() as usize == wish.count { TurnAnswer::Ours(taken) } else { TurnAnswer::NotNow(0) }
    }

    /// `--wait`: until there are as many hosts as are wanted, and it is this one's turn at them. From then on `question` is about these.
    pub fn wait_for(&mut self, question: &mut Question, wanted: usize, console: &Console) -> Result<(), Failure> {
        loop {
            let TableAnswer { mut client, table, .. } = question.look()?;
            let ranking = question.rank(&table);
            let taken = question
                .has_all(&ranking, &table, wanted)
                .and_then(|()| self.take(&mut client, &ranking.best(usize::MAX), wanted, &table));
            match taken {
                Ok(ours) => {
                    question.limit_to(ours);
                    return Ok(());
                }
                Err(why) => self.wait(&mut client, ranking.not_as_wanted(), why, console)?,
            }
        }
    }

    /// As many of `hosts` as are wanted, best first, all of whose turn it is: all at once, or none, so that nobody keeps what he cannot use yet.
    fn take(
        &mut self,
        client: &mut Client,
        hosts: &[&HostView],
        wanted: usize,
        table: &HostTable,
    ) -> Result<Vec<NodeId>, Failure> {
        let mut ours = Vec::new();
        for host in hosts {
            if ours.len() < wanted && matches!(self.ask(client, host), TurnAnswer::Ours(_)) {
                ours.push(host.id);
            }
        }
        if ours.len() < wanted {
            self.give_back(client, |host| ours.contains(&host));
            return Err(nobody("others are before at the hosts that fit", table));
        }
        Ok(ours)
    }

    /// Gives back what `host` gave, or all but what that one did.
    pub fn give_back(&mut self, client: &mut Client, is_meant: impl Fn(NodeId) -> bool) {
        let claim = Claim { request: self.request, fitting: 0, count: 0, waits: false };
        for host in self.asked.extract_if(.., |host| is_meant(*host)) {
            let _ = client.claim(host, claim);
        }
    }

    /// Nothing could be had: fails with `why`, or waits for a moment. `hosts`: those that may become good.
    pub fn wait<'a>(
        &mut self,
        client: &mut Client,
        hosts: impl Iterator<Item = &'a HostView>,
        why: Failure,
        console: &Console,
    ) -> Result<(), Failure> {
        let now = clock::now();
        let Some(waits) = &mut self.waits else { return Err(why) };
        if why.exit != Exit::NobodyEligible && why.exit != Exit::NotAll {
            return Err(why);
        }
        if waits.until.is_some_and(|until| until <= now) {
            let what = format!("waited for as long as was said: {}", why.what);
            self.give_back(client, |_| true);
            return Err(Failure { what, ..why });
        }
        let is_news = waits.said.as_ref().is_none_or(|(said, what)| *what != why.what && now.since(*said) >= SAY_PAUSE);
        if is_news {
            console.say(format_args!("waiting: {}", why.what));
            waits.said = Some((now, why.what));
        }
        let pause = waits.until.map_or(LOOK_PAUSE, |until| until.since(now).min(LOOK_PAUSE));
        for host in hosts.take(LINES_MAX) {
            self.claim(client, host.id, 0);
        }
        thread::sleep(pause);
        Ok(())
    }
}
