//! The steps shared by commands that choose hosts: build a [`Question`] from options and settings, fetch the [`TableAnswer`]
//! from the daemon, and rank its hosts.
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
use super::console::Console;
use super::criteria::{self, ChooseError};
use super::exit::{Exit, Failure};
use super::settings::LoadedSettings;
use crate::cli::render::names::Naming;
use crate::cli::render::{self, Style};
use crate::client::{Client, Daemon, HostTable, Placement};
use crate::config::nearest;
use crate::config::values::{Count, Seed};
use crate::facts::FIELDS;
use crate::model::{HostView, LabPast, NodeId, PastQuestion};
use crate::os::entropy;
use crate::scheduler::placement::{Criteria, Filter, FilterError, HostPattern, LeftOut, Policy, Ranking, rank};

const EXPLAIN_HINT: &str = "add --explain to see why each host is excluded";

/// A validated request: the daemon to query and the criteria for choosing hosts.
#[derive(Clone, Debug)]
pub(crate) struct Question {
    /// The environment and the settings files.
    pub settings: LoadedSettings,
    /// The daemon to query.
    pub daemon: Daemon,
    /// `--min`
    pub min: Option<Count>,
    flags: ChooseArgs,
    /// Lacks `--exclude-self`, which needs this host's id from the daemon.
    criteria: Criteria,
    /// `--seed`, or a random number.
    seed: u64,
    /// If set, the hosts that were reserved for this request.
    only: Option<Vec<NodeId>>,
}

/// The daemon's reply.
#[derive(Debug)]
pub(crate) struct TableAnswer {
    /// The open connection, for reporting placements.
    pub client: Client,
    /// All its hosts.
    pub table: HostTable,
    /// Warnings for the user, including options that had no effect.
    pub warnings: Vec<String>,
}

impl Question {
    /// Validates the options and reads the settings. `classic_memory_step_kib` is [`Policy::CLASSIC_MEMORY_STEP_KIB`], or
    /// [`Policy::CLASSIC_MPIGEN_STEP_KIB`] for mpigen.
    pub fn read(
        flags: &ChooseArgs,
        client: &ClientArgs,
        classic_memory_step_kib: u64,
        console: &Console,
    ) -> Result<Self, Failure> {
        let settings = LoadedSettings::read(console)?;
        let criteria =
            criteria::criteria(flags, &settings.environment, &settings.files.choose, classic_memory_step_kib);
        let criteria = criteria.map_err(|error| {
            let hint = match &error {
                ChooseError::TwoPolicies(_) => {
                    "remove one of them; only --policy classic can be combined with these flags".to_owned()
                }
                ChooseError::Variable(error) => format!("correct or unset {}", error.variable),
            };
            Failure::new(Exit::Usage, error, hint)
        })?;
        let mut criteria = criteria;
        if let Some(name) = &flags.pool {
            let pools = &settings.files.pool.0;
            let in_other_case =
                || pools.iter().find(|(known, _)| known.eq_ignore_ascii_case(name)).map(|(_, filter)| filter);
            let Some(filter) = pools.get(name).or_else(in_other_case) else { return Err(no_pool(name, pools.keys())) };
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

    /// A request with the default criteria.
    pub fn of_all(client: &ClientArgs, console: &Console) -> Result<Self, Failure> {
        Self::read(&ChooseArgs::default(), client, Policy::CLASSIC_MEMORY_STEP_KIB, console)
    }

    /// Fetches history.
    pub fn past(&self, question: &PastQuestion) -> Result<LabPast, Failure> {
        Ok(self.settings.ask(&self.daemon, |client| client.past(question))?.1)
    }

    /// Fetches the host table and prints its warnings.
    pub fn ask(&self, console: &Console) -> Result<TableAnswer, Failure> {
        let answer = self.look()?;
        answer.warnings.iter().for_each(|warning| console.warn(warning));
        Ok(answer)
    }

    /// Fetches the host table without printing, for commands that poll.
    pub fn look(&self) -> Result<TableAnswer, Failure> {
        let (client, table, mut warnings) = self.settings.ask(&self.daemon, Client::hosts)?;
        know_names(&self.criteria.filters, &table)?;
        warnings.extend(self.idle(&table));
        Ok(TableAnswer { client, table, warnings })
    }

    /// Also accepts hosts whose matching GPUs are busy, so that the request can queue there.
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

    /// The ranking policy.
    pub fn policy(&self) -> &Policy {
        &self.criteria.policy
    }

    /// `--strict`
    pub fn is_strict(&self) -> bool {
        self.flags.strict
    }

    /// Whether a filter or `--min` was given.
    pub fn is_narrowed(&self) -> bool {
        !self.criteria.filters.is_empty() || self.min.is_some()
    }

    /// Ranks the hosts of `table`.
    pub fn rank<'a>(&self, table: &'a HostTable) -> Ranking<'a> {
        let mut ranking = rank(&table.hosts, &self.criteria_at(table), self.seed);
        if let Some(only) = &self.only {
            ranking.leave_out(&LeftOut::OthersTurn, |host| !only.contains(&host.id));
        }
        ranking
    }

    /// The unavailable hosts that match the filters, for `--all`.
    pub fn not_offered<'a>(&self, ranking: &Ranking<'a>, table: &HostTable) -> Vec<&'a HostView> {
        let criteria = self.criteria_at(table);
        let left_out = ranking.left_out.iter().map(|(host, _)| *host);
        left_out.filter(|host| criteria.passes_over(host).is_none()).collect()
    }

    /// Whether `host` could become eligible. State, load and GPUs can change, so they are ignored.
    pub fn could_match(&self, host: &HostView, table: &HostTable) -> bool {
        let Criteria { exclude, filters, .. } = &self.criteria;
        let is_excluded =
            (self.flags.exclude_self && host.id == table.own) || exclude.iter().any(|name| name.matches(host));
        !is_excluded && filters.iter().all(|filter| filter.could_match(host))
    }

    fn criteria_at(&self, table: &HostTable) -> Criteria {
        Criteria { exclude_self: self.flags.exclude_self.then_some(table.own), ..self.criteria.clone() }
    }

    /// Adds a built-in condition. Panics if `expression` is invalid.
    pub fn want(&mut self, expression: &str) {
        self.criteria.filters.push(expression.parse().expect("built-in expressions are valid"));
    }

    /// Removes and returns the filters, for a caller that applies them itself.
    pub fn take_filters(&mut self) -> Vec<Filter> {
        std::mem::take(&mut self.criteria.filters)
    }

    /// Excludes all other hosts from later rankings.
    pub fn limit_to(&mut self, hosts: Vec<NodeId>) {
        self.only = Some(hosts);
    }

    /// The output of `--explain`, or an empty string without that option.
    pub fn explanation(&self, ranking: &Ranking<'_>, naming: Naming) -> String {
        if !self.flags.explain {
            return String::new();
        }
        render::explain::ranking(ranking, self.policy(), self.seed, naming, Style::Plain)
    }

    /// A continuation line for each filter condition that excludes available hosts.
    fn missed(&self, table: &HostTable) -> String {
        let others = Criteria { filters: Vec::new(), ..self.criteria.clone() };
        let offered: Vec<&HostView> = table.hosts.iter().filter(|host| others.leaves_out(host).is_none()).collect();
        let parts = self.criteria.filters.iter().flat_map(|filter| filter.counts(&offered));
        parts.map(|sentence| format!("\n    {sentence}")).collect()
    }

    /// Warnings about options that have no effect.
    fn idle(&self, table: &HostTable) -> Vec<String> {
        let fits_none = |pattern: &&HostPattern| !table.hosts.iter().any(|host| pattern.matches(host));
        let stray: Vec<String> =
            self.flags.exclude.iter().flat_map(|list| &list.0).filter(fits_none).map(ToString::to_string).collect();
        let mut idle = Vec::new();
        if !stray.is_empty() {
            let names = render::fold::fold(stray.iter().map(String::as_str));
            idle.push(format!("--exclude: unknown host {names}; run 'peermon query --all' to list the hosts"));
        }
        if self.flags.mem_delta.is_some() && !matches!(self.policy(), Policy::Memory { .. }) {
            let what = "--mem-delta has no effect unless hosts are ranked by memory alone (-m); use --cpu-delta";
            idle.push(what.to_owned());
        }
        idle
    }

    /// Fails if no host is eligible, or fewer than `--min` or `--strict` require.
    pub fn has_enough(&self, ranking: &Ranking<'_>, table: &HostTable, wanted: Option<usize>) -> Result<(), Failure> {
        let eligible = ranking.eligible.len();
        let found = HostCounts { eligible, rows: eligible, least: 1, wanted };
        self.shortfall(&found, ranking, table).map_or(Ok(()), Err)
    }

    /// Like [`Self::has_enough`], but always requires `wanted` hosts.
    pub fn has_all(&self, ranking: &Ranking<'_>, table: &HostTable, wanted: usize) -> Result<(), Failure> {
        self.has_enough(ranking, table, None)?;
        let eligible = ranking.eligible.len();
        if eligible >= wanted {
            return Ok(());
        }
        let what = format!("{eligible} of {wanted} hosts are eligible ({}){}", counted(ranking), self.missed(table));
        Err(self.too_few(what, table))
    }

    /// Like [`nobody`], but does not suggest `--explain` if it was given.
    fn too_few(&self, what: String, table: &HostTable) -> Failure {
        let mut failure = nobody(what, table);
        if self.flags.explain && failure.hint == EXPLAIN_HINT {
            failure.hint.clear();
        }
        failure
    }

    /// The error to report if too few hosts were found.
    pub fn shortfall(&self, found: &HostCounts, ranking: &Ranking<'_>, table: &HostTable) -> Option<Failure> {
        let HostCounts { eligible, rows, least, wanted } = *found;
        let least = self.min.map_or(least, |Count(min)| min as usize);
        let left_out = || counted(ranking);
        if eligible == 0 && least > 0 {
            let what = format!("no host is eligible ({}){}", left_out(), self.missed(table));
            return Some(self.too_few(what, table));
        }
        if eligible < least {
            let (have, are) = if eligible == 1 { ("1 host", "is") } else { (&*format!("{eligible} hosts"), "are") };
            let what = format!("{have} {are} eligible, fewer than --min {least} ({})", left_out());
            return Some(self.too_few(what, table));
        }
        let wanted = wanted.filter(|_| self.is_strict()).unwrap_or(0);
        if rows < wanted {
            let what = format!("{rows} {}, fewer than -n {wanted}", if rows == 1 { "host" } else { "hosts" });
            return Some(Failure::new(Exit::NotAll, what, "omit --strict to accept fewer hosts"));
        }
        (rows == 0).then(|| nobody(if table.hosts.is_empty() { "no host is known" } else { "no host matches" }, table))
    }
}

/// Fails if a filter uses a name that is neither a field nor any host's label.
pub(crate) fn know_names(filters: &[Filter], table: &HostTable) -> Result<(), Failure> {
    let mut strangers = filters.iter().filter_map(|filter| Some((filter, filter.stranger(&table.hosts)?)));
    let Some((filter, (name, place))) = strangers.next() else { return Ok(()) };
    let labels = table.hosts.iter().flat_map(|host| &host.labels).map(|label| label.key());
    let names: Vec<&str> = FIELDS.iter().flat_map(|field| [field.name, field.short_name()]).chain(labels).collect();
    let hint = nearest(name, &names).map_or_else(
        || format!("run 'peermon query --fields help' to list the fields; write label.{name} for a label that no host has yet"),
        |meant| format!("did you mean '{meant}'?"),
    );
    let what = FilterError::at(filter.text(), place, format!("--where: unknown field or label '{name}'"));
    Err(Failure::new(Exit::Usage, what, hint))
}

/// The hint for a host name that is not in `table`.
pub(crate) fn unknown_host_hint(name: &str, table: &HostTable) -> String {
    let names: Vec<&str> = table.hosts.iter().flat_map(|host| [host.name.short(), host.name.as_str()]).collect();
    // node9 is not a misspelling of node1.
    let digits = |name: &str| name.replace(|char: char| !char.is_ascii_digit(), "").trim_start_matches('0').to_owned();
    let names: Vec<&str> = names.into_iter().filter(|known| digits(known) == digits(name)).collect();
    nearest(name, &names).map_or_else(
        || "run 'peermon query --all' to list the hosts".to_owned(),
        |meant| format!("did you mean '{meant}'?"),
    )
}

fn no_pool<'a>(name: &str, pools: impl Iterator<Item = &'a String>) -> Failure {
    let known: Vec<&str> = pools.map(String::as_str).collect();
    let hint = match nearest(name, &known) {
        Some(meant) => format!("did you mean '{meant}'?"),
        None if known.is_empty() => {
            format!("no pools are defined; add [pool.{name}] with where = \"EXPR\" to peermon.toml")
        }
        None => format!("defined pools: {}", known.join(", ")),
    };
    Failure::new(Exit::Usage, format_args!("unknown pool '{}'", name.escape_debug()), hint)
}

/// Reports how many jobs were sent to each host, so that later rankings account for them.
pub(crate) fn place<'a>(client: &mut Client, jobs: impl IntoIterator<Item = (&'a HostView, u32)>) {
    let placements: Vec<Placement> = jobs.into_iter().map(|(host, count)| Placement { id: host.id, count }).collect();
    // The daemon may refuse because of its rate limit. The choice is still valid.
    let _ = client.place(&placements);
}

/// The numbers of hosts found and requested.
#[derive(Clone, Copy, Debug)]
pub(crate) struct HostCounts {
    /// Hosts that may be chosen.
    pub eligible: usize,
    /// Hosts that are listed or chosen.
    pub rows: usize,
    /// The default for `--min`.
    pub least: usize,
    /// `-n`
    pub wanted: Option<usize>,
}

/// The error for too few eligible hosts, with a hint that suits the daemon's state.
pub(crate) fn nobody(what: impl fmt::Display, table: &HostTable) -> Failure {
    let hint = if table.hosts.is_empty() && table.isolated {
        "this host has no address to advertise yet; run 'peermon status' for details".to_owned()
    } else if is_new(table) {
        format!("the daemon started {} s ago and has not found any peers yet; try again in a moment", table.up_seconds)
    } else {
        EXPLAIN_HINT.to_owned()
    };
    Failure::new(Exit::NobodyEligible, what, hint)
}

/// Whether the daemon started too recently to have found its peers.
fn is_new(table: &HostTable) -> bool {
    table.hosts.len() <= 1 && table.up_seconds * 100 < u64::from(table.interval_hundredths) * 2
}

/// Counts excluded hosts by reason: `excluded: 2 dead, 1 collector`.
fn counted(ranking: &Ranking<'_>) -> String {
    if ranking.left_out.is_empty() {
        return (if ranking.eligible.is_empty() { "no hosts are known" } else { "none excluded" }).to_owned();
    }
    let mut reasons: Vec<&LeftOut> = ranking.left_out.iter().map(|(_, why)| why).collect();
    reasons.sort_unstable();
    let alike = reasons.chunk_by(|a, b| a.short() == b.short());
    let counts: Vec<String> = alike.map(|alike| format!("{} {}", alike.len(), alike[0].short())).collect();
    format!("excluded: {}", counts.join(", "))
}
