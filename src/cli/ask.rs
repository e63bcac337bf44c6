//! How every command begins that reads the table: what was typed and what the files say make a [`Question`], the daemon gives
//! the [`TableAnswer`], and one ranking puts its hosts in order.
//!
//! ```text
//! let question = Question::read(&args.choose, &args.client, Policy::CLASSIC_MEMORY_STEP_KIB, console)?;
//! let answer = question.ask(console)?;
//! let ranking = question.rank(&answer.table);
//! console.explain(&question.explanation(&ranking, naming));
//! question.has_enough(&ranking, &answer.table, wanted)?;
//! ```

use std::fmt;

use super::args::{ChooseArgs, ClientArgs};
use super::choose::{self, ChooseError};
use super::console::Console;
use super::exit::{Exit, Failure};
use super::settings::LoadedSettings;
use crate::client::{Client, Daemon, HostTable, Placement};
use crate::config::nearest;
use crate::config::values::{Count, Seed};
use crate::facts::FIELDS;
use crate::model::{HostView, LabPast, NodeId, PastQuestion};
use crate::os::entropy;
use crate::placement::{Criteria, Filter, FilterError, HostPattern, LeftOut, Policy, Ranking, rank};
use crate::render::names::Naming;
use crate::render::{self, Style};

/// Which daemon is asked, and which of its hosts are good. All that can be wrong with what was typed was found.
#[derive(Clone, Debug)]
pub(crate) struct Question {
    /// What the environment and the files say.
    pub settings: LoadedSettings,
    /// Who is asked.
    pub daemon: Daemon,
    /// `--min`
    pub min: Option<Count>,
    flags: ChooseArgs,
    /// Without `--exclude-self`: who this host is, the daemon says.
    criteria: Criteria,
    /// `--seed`, or drawn.
    seed: u64,
    /// Whose turn it is.
    only: Option<Vec<NodeId>>,
}

/// What the daemon knows.
#[derive(Debug)]
pub(crate) struct TableAnswer {
    /// The connection: the daemon is told who goes where.
    pub client: Client,
    /// All its hosts.
    pub table: HostTable,
    /// What somebody should know of it, and what was typed and changes nothing.
    pub warnings: Vec<String>,
}

impl Question {
    /// Settles it. `classic_memory_step_kib` is the command's own: [`Policy::CLASSIC_MEMORY_STEP_KIB`], or
    /// [`Policy::CLASSIC_MPIGEN_STEP_KIB`] for mpigen.
    pub fn read(
        flags: &ChooseArgs,
        client: &ClientArgs,
        classic_memory_step_kib: u64,
        console: &Console,
    ) -> Result<Self, Failure> {
        let settings = LoadedSettings::read(console)?;
        let criteria = choose::criteria(flags, &settings.environment, &settings.files.choose, classic_memory_step_kib);
        let criteria = criteria.map_err(|error| {
            let hint = match &error {
                ChooseError::TwoPolicies(_) => "give one of them; only --policy classic goes with letters".to_owned(),
                ChooseError::Variable(error) => format!("unset {}, or give it such a value", error.variable),
            };
            Failure::new(Exit::Usage, error, hint)
        })?;
        let mut criteria = criteria;
        if let Some(name) = &flags.pool {
            let pools = &settings.files.pool.0;
            let Some(filter) = pools.get(name) else { return Err(no_pool(name, pools.keys())) };
            criteria.filters.push(filter.clone());
        }
        Ok(Self {
            daemon: settings.daemon(client)?,
            settings,
            min: flags.min,
            seed: flags.seed.map_or_else(entropy::draw, |Seed(seed)| seed),
            flags: flags.clone(),
            criteria,
            only: None,
        })
    }

    /// Of all hosts, in no order that anybody chose.
    pub fn of_all(client: &ClientArgs, console: &Console) -> Result<Self, Failure> {
        Self::read(&ChooseArgs::default(), client, Policy::CLASSIC_MEMORY_STEP_KIB, console)
    }

    /// What the daemon remembers.
    pub fn past(&self, question: &PastQuestion) -> Result<LabPast, Failure> {
        Ok(self.settings.ask(&self.daemon, |client| client.past(question))?.1)
    }

    /// Asks the daemon, and says at once what somebody should know of the answer.
    pub fn ask(&self, console: &Console) -> Result<TableAnswer, Failure> {
        let answer = self.look()?;
        answer.warnings.iter().for_each(|warning| console.warn(warning));
        Ok(answer)
    }

    /// Asks the daemon and says nothing: for whoever asks again and again.
    pub fn look(&self) -> Result<TableAnswer, Failure> {
        let (client, table, mut warnings) = self.settings.ask(&self.daemon, Client::hosts)?;
        know_names(&self.criteria.filters, &table)?;
        warnings.extend(self.idle(&table));
        Ok(TableAnswer { client, table, warnings })
    }

    /// The same for whoever waits: hosts whose GPUs are taken now count too, since they give them out.
    pub fn even_busy(mut self) -> Self {
        if let Some(wish) = &self.flags.gpu {
            let (now, some_day) = (Filter::of_gpus(wish.clone()), Filter::of_gpus(wish.clone().even_busy()));
            self.criteria
                .filters
                .iter_mut()
                .filter(|filter| **filter == now)
                .for_each(|filter| *filter = some_day.clone());
        }
        self
    }

    /// What makes a host good.
    pub fn policy(&self) -> &Policy {
        &self.criteria.policy
    }

    /// `--strict`
    pub fn is_strict(&self) -> bool {
        self.flags.strict
    }

    /// Whether some hosts are meant, or so many, and not the whole lab.
    pub fn is_narrowed(&self) -> bool {
        !self.criteria.filters.is_empty() || self.min.is_some()
    }

    /// All hosts of `table`, judged.
    pub fn rank<'a>(&self, table: &'a HostTable) -> Ranking<'a> {
        let mut ranking = rank(&table.hosts, &self.criteria_at(table), self.seed);
        if let Some(only) = &self.only {
            ranking.leave_out(&LeftOut::OthersTurn, |host| !only.contains(&host.id));
        }
        ranking
    }

    /// Hosts that are not offered and are meant all the same by whoever wants to see all.
    pub fn not_offered<'a>(&self, ranking: &Ranking<'a>, table: &HostTable) -> Vec<&'a HostView> {
        let criteria = self.criteria_at(table);
        let left_out = ranking.left_out.iter().map(|(host, _)| *host);
        left_out.filter(|host| criteria.passes_over(host).is_none()).collect()
    }

    fn criteria_at(&self, table: &HostTable) -> Criteria {
        Criteria { exclude_self: self.flags.exclude_self.then_some(table.own), ..self.criteria.clone() }
    }

    /// One more condition, which is no user's: `expression` can be read.
    pub fn want(&mut self, expression: &str) {
        self.criteria.filters.push(expression.parse().expect("an expression of ours"));
    }

    /// Only these hosts count from now on.
    pub fn limit_to(&mut self, hosts: Vec<NodeId>) {
        self.only = Some(hosts);
    }

    /// `--explain`: why the order is as it is, where that was asked for.
    pub fn explanation(&self, ranking: &Ranking<'_>, naming: Naming) -> String {
        if !self.flags.explain {
            return String::new();
        }
        render::explain::ranking(ranking, self.policy(), self.seed, naming, Style::Plain)
    }

    /// Which parts of `--where` keep how many out; empty where it says nothing.
    fn missed(&self, table: &HostTable) -> String {
        let others = Criteria { filters: Vec::new(), ..self.criteria.clone() };
        let offered: Vec<&HostView> = table.hosts.iter().filter(|host| others.leaves_out(host).is_none()).collect();
        let parts = self.criteria.filters.iter().flat_map(|filter| filter.counts(&offered));
        let said = parts.filter(|(_, out, unknown)| out + unknown > 0).map(|(part, out, unknown)| {
            let unknown = if unknown > 0 { format!(", {unknown} unknown") } else { String::new() };
            format!("\n    {part}: not at {out} of {}{unknown}", offered.len())
        });
        said.collect()
    }

    /// What was typed and changes nothing for these hosts.
    fn idle(&self, table: &HostTable) -> Vec<String> {
        let fits_none = |pattern: &&HostPattern| !table.hosts.iter().any(|host| pattern.matches(host));
        let stray: Vec<String> = self.flags.exclude.iter().filter(fits_none).map(ToString::to_string).collect();
        let mut idle = Vec::new();
        if !stray.is_empty() {
            let names = stray.join(", ");
            idle.push(format!("--exclude: no host is called {names}: peermon query --all lists them"));
        }
        if self.flags.mem_delta.is_some() && !matches!(self.policy(), Policy::Memory { .. }) {
            let what =
                "--mem-delta counts with -m alone: else one cost is compared, in which memory is a term (--cpu-delta)";
            idle.push(what.to_owned());
        }
        idle
    }

    /// For a command that takes only eligible hosts and needs one: a failure where there are not as many as were asked for.
    pub fn has_enough(&self, ranking: &Ranking<'_>, table: &HostTable, wanted: Option<usize>) -> Result<(), Failure> {
        let eligible = ranking.eligible.len();
        let found = HostCounts { eligible, rows: eligible, least: 1, wanted };
        self.shortfall(&found, ranking, table).map_or(Ok(()), Err)
    }

    /// The same for whoever waits: so many, or it is not over.
    pub fn has_all(&self, ranking: &Ranking<'_>, table: &HostTable, wanted: usize) -> Result<(), Failure> {
        self.has_enough(ranking, table, None)?;
        let eligible = ranking.eligible.len();
        if eligible >= wanted {
            return Ok(());
        }
        let what = format!("{eligible} of {wanted} hosts are eligible ({}){}", counted(ranking), self.missed(table));
        Err(nobody(what, table))
    }

    /// What is missing of what was asked for.
    pub fn shortfall(&self, found: &HostCounts, ranking: &Ranking<'_>, table: &HostTable) -> Option<Failure> {
        let HostCounts { eligible, rows, least, wanted } = *found;
        let least = self.min.map_or(least, |Count(min)| min as usize);
        let left_out = || counted(ranking);
        if eligible == 0 && least > 0 {
            let what = format!("no host is eligible ({}){}", left_out(), self.missed(table));
            return Some(nobody(what, table));
        }
        if eligible < least {
            let (have, are) = if eligible == 1 { ("1 host", "is") } else { (&*format!("{eligible} hosts"), "are") };
            let what = format!("{have} {are} eligible, fewer than --min {least} ({})", left_out());
            return Some(nobody(what, table));
        }
        let wanted = wanted.filter(|_| self.is_strict()).unwrap_or(0);
        if rows < wanted {
            let what = format!("{rows} {}, fewer than -n {wanted}", if rows == 1 { "host" } else { "hosts" });
            return Some(Failure::new(Exit::NotAll, what, "without --strict that is no error"));
        }
        (rows == 0).then(|| nobody("no host is known", table))
    }
}

/// A name in `--where` that no field and no label has.
pub(crate) fn know_names(filters: &[Filter], table: &HostTable) -> Result<(), Failure> {
    let mut strangers = filters.iter().filter_map(|filter| Some((filter, filter.stranger(&table.hosts)?)));
    let Some((filter, (name, place))) = strangers.next() else { return Ok(()) };
    let names: Vec<&str> = FIELDS.iter().flat_map(|field| [field.name, field.short_name()]).collect();
    let hint = nearest(name, &names).map_or_else(
        || format!("peermon query --fields help lists the fields; of a label that no host has yet say label.{name}"),
        |meant| format!("did you mean '{meant}'?"),
    );
    let what = FilterError::at(filter.text(), place, format!("--where: no field and no label is called '{name}'"));
    Err(Failure::new(Exit::Usage, what, hint))
}

fn no_pool<'a>(name: &str, pools: impl Iterator<Item = &'a String>) -> Failure {
    let known: Vec<&str> = pools.map(String::as_str).collect();
    let hint = match nearest(name, &known) {
        Some(meant) => format!("did you mean '{meant}'?"),
        None if known.is_empty() => format!("in peermon.toml: [pool.{name}] and where = \"gpus_free >= 1\""),
        None => format!("there are {}", known.join(", ")),
    };
    Failure::new(Exit::Usage, format_args!("no pool is called '{}'", name.escape_debug()), hint)
}

/// Tells the daemon how many jobs go to each host, so that the next one takes another.
pub(crate) fn place<'a>(client: &mut Client, jobs: impl IntoIterator<Item = (&'a HostView, u32)>) {
    let placements: Vec<Placement> = jobs.into_iter().map(|(host, count)| Placement { id: host.id, count }).collect();
    // Somebody who places often is told so; what was chosen is right all the same.
    let _ = client.place(&placements);
}

/// What there is, and what was asked for.
#[derive(Clone, Copy, Debug)]
pub(crate) struct HostCounts {
    /// Hosts that may be chosen.
    pub eligible: usize,
    /// Hosts that are shown or taken.
    pub rows: usize,
    /// Eligible hosts that there must be where `--min` says nothing.
    pub least: usize,
    /// `-n`
    pub wanted: Option<usize>,
}

/// Nobody can be chosen.
pub(crate) fn nobody(what: impl fmt::Display, table: &HostTable) -> Failure {
    let hint = if table.hosts.is_empty() && table.isolated {
        "this host has no address yet that others could be told: peermon query --status says what it waits for"
            .to_owned()
    } else if is_new(table) {
        format!("the daemon started {} s ago and knows nobody yet: try again in a moment", table.up_seconds)
    } else {
        "the same command with --explain says why each host is left out".to_owned()
    };
    Failure::new(Exit::NobodyEligible, what, hint)
}

/// Whether the daemon has had no time yet to hear of others.
fn is_new(table: &HostTable) -> bool {
    table.hosts.len() <= 1 && table.up_seconds * 100 < u64::from(table.interval_hundredths) * 2
}

/// `left out: 2 dead, 1 collector`, as far as there are some.
fn counted(ranking: &Ranking<'_>) -> String {
    if ranking.left_out.is_empty() {
        return "none is known".to_owned();
    }
    let mut reasons: Vec<&LeftOut> = ranking.left_out.iter().map(|(_, why)| why).collect();
    reasons.sort_unstable();
    let alike = reasons.chunk_by(|a, b| a.short() == b.short());
    let counts: Vec<String> = alike.map(|alike| format!("{} {}", alike.len(), alike[0].short())).collect();
    format!("left out: {}", counts.join(", "))
}
