//! The steps shared by commands that choose hosts: build a [`HostQuery`] from options and settings, fetch the
//! [`HostTableReply`] from the daemon, and rank its hosts.
//!
//! ```text
//! let query = HostQuery::from_args(&args.choose, &args.client, console)?;
//! let reply = query.fetch_and_print_warnings(console)?;
//! let ranking = query.rank(&reply.table);
//! console.print_stderr(&query.explanation(&ranking, naming));
//! query.check_enough_hosts(&ranking, &reply.table, requested)?;
//! ```

use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Once;

use super::args::{ChooseArgs, ClientArgs};
use super::console::Console;
use super::criteria::{self, CriteriaError};
use super::daemon_commands::{self, LOOPBACK_ADVICE};
use super::exit::{Exit, Failure};
use super::settings::LoadedSettings;
use crate::cli::render::names::HostNamingMode;
use crate::cli::render::{self, ColourStyle};
use crate::client::{Client, DaemonSelector, HostTable, Placement};
use crate::config::closest_match;
use crate::config::values::{Count, RandomSeed};
use crate::facts::{FIELDS, disk_space_of};
use crate::model::{
    HistoryPeriod, HistoryQuery, HistoryReply, HistorySummary, HostName, HostView, NodeId, UnobservedPeriod,
};
use crate::os::entropy;
use crate::scheduler::placement::{
    ExclusionReason, Filter, FilterError, HostPattern, Policy, Ranking, SelectionCriteria, rank,
};

const EXPLAIN_HINT: &str = "add --explain to see why each host is excluded";

/// A validated request: the daemon to query and the criteria for choosing hosts.
#[derive(Clone, Debug)]
pub(crate) struct HostQuery {
    /// The environment and the settings files.
    pub settings: LoadedSettings,
    /// The daemon to query.
    pub daemon: DaemonSelector,
    /// `--min`
    pub min: Option<Count>,
    /// Whether to print [`isolation_warning`] on a terminal.
    pub warns_if_isolated: bool,
    flags: ChooseArgs,
    /// Lacks `--exclude-self`, which needs this host's id from the daemon.
    criteria: SelectionCriteria,
    /// `--seed`, or a random number.
    seed: u64,
    /// If set, the hosts that were reserved for this request.
    reserved_hosts: Option<Vec<NodeId>>,
}

/// The daemon's reply.
#[derive(Debug)]
pub(crate) struct HostTableReply {
    /// The open connection, for reporting placements.
    pub client: Client,
    /// All its hosts.
    pub table: HostTable,
    /// Warnings for the user, including options that had no effect.
    pub warnings: Vec<String>,
}

impl HostQuery {
    /// Validates the options and reads the settings.
    pub fn from_args(flags: &ChooseArgs, client: &ClientArgs, console: &Console) -> Result<Self, Failure> {
        Self::with_memory_step(flags, client, Policy::CLASSIC_MEMORY_STEP_KIB, console)
    }

    /// A request with the default criteria.
    pub fn with_defaults(client: &ClientArgs, console: &Console) -> Result<Self, Failure> {
        Self::from_args(&ChooseArgs::default(), client, console)
    }

    /// A request for a login, for which a stray load counts as users.
    pub fn for_login(flags: &ChooseArgs, client: &ClientArgs, console: &Console) -> Result<Self, Failure> {
        let mut query = Self::from_args(flags, client, console)?;
        query.criteria.counts_stray_load = true;
        Ok(query)
    }

    /// Like [`Self::from_args`], with another step to which the `classic` policy rounds memory.
    pub fn with_memory_step(
        flags: &ChooseArgs,
        client: &ClientArgs,
        classic_memory_step_kib: u64,
        console: &Console,
    ) -> Result<Self, Failure> {
        let mut settings = LoadedSettings::load(console)?;

        let criteria =
            criteria::build_criteria(flags, &settings.environment, &settings.files.choose, classic_memory_step_kib);
        let mut criteria = criteria.map_err(|error| {
            let hint = match &error {
                CriteriaError::ConflictingPolicies(_) => {
                    "remove one of them; only --policy classic can be combined with these flags".to_owned()
                }
                CriteriaError::InvalidEnvVariable(error) => format!("correct or unset {}", error.variable),
            };
            Failure::new(Exit::Usage, error, hint)
        })?;

        if let Some(name) = &flags.pool {
            let pools = &settings.files.pool.0;
            let find_pool_ignoring_case =
                || pools.iter().find(|(pool_name, _)| pool_name.eq_ignore_ascii_case(name)).map(|(_, filter)| filter);
            let Some(filter) = pools.get(name).or_else(find_pool_ignoring_case) else {
                return Err(unknown_pool_error(name, pools.keys()));
            };
            criteria.filters.push(filter.clone());
        }

        let daemon = settings.daemon(client)?;
        super::demo::adapt_settings(&mut settings, &daemon, console);
        Ok(Self {
            daemon,
            settings,
            min: flags.min,
            warns_if_isolated: false,
            seed: flags.seed.map_or_else(entropy::random_u64, |RandomSeed(seed)| seed),
            flags: flags.clone(),
            criteria,
            reserved_hosts: None,
        })
    }

    /// Fetches history.
    pub fn fetch_history(&self, query: &HistoryQuery) -> Result<HistoryReply, Failure> {
        Ok(self.settings.request(&self.daemon, |client| client.history(query))?.1)
    }

    /// Fetches at least `period` of the host `name`, or without one, of the events of all hosts.
    pub fn fetch_period(&self, name: Option<HostName>, period: HistoryPeriod) -> Result<HistoryReply, Failure> {
        Ok(self.settings.request(&self.daemon, |client| client.history_of_period(name, period))?.1)
    }

    /// Fetches the gaps in the record of the host `name`, or of all. `None` if the daemon is too old to know them.
    pub fn fetch_gaps(
        &self,
        name: Option<&HostName>,
        period: HistoryPeriod,
    ) -> Result<Option<Vec<UnobservedPeriod>>, Failure> {
        let (_, mut gaps, _) = self.settings.request(&self.daemon, |client| client.unobserved_periods(period))?;
        if let (Some(gaps), Some(name)) = (&mut gaps, name) {
            gaps.retain(|gap| gap.name == *name);
        }
        Ok(gaps)
    }

    /// Fetches the use of all hosts in `period`.
    pub fn fetch_summary(&self, period: HistoryPeriod) -> Result<HistorySummary, Failure> {
        Ok(self.settings.request(&self.daemon, |client| client.history_summary(period))?.1)
    }

    /// Fetches the host table and prints its warnings.
    pub fn fetch_and_print_warnings(&self, console: &Console) -> Result<HostTableReply, Failure> {
        static ISOLATION_WARNING_ONCE: Once = Once::new();

        let reply = self.fetch_host_table()?;
        reply.warnings.iter().for_each(|warning| console.warn(warning));
        if self.warns_if_isolated
            && console.is_stderr_terminal()
            && let Some(warning) = isolation_warning(&reply.table)
        {
            ISOLATION_WARNING_ONCE.call_once(|| console.warn(warning));
        }
        Ok(reply)
    }

    /// Fetches the host table without printing, for commands that poll.
    pub fn fetch_host_table(&self) -> Result<HostTableReply, Failure> {
        let (client, table, mut warnings) = self.settings.request(&self.daemon, Client::hosts)?;
        check_filter_names(&self.criteria.filters, &table)?;
        warnings.extend(self.unused_option_warnings(&table));
        Ok(HostTableReply { client, table, warnings })
    }

    /// Also accepts hosts whose matching GPUs are busy, so that the request can queue there.
    pub fn including_busy_gpus(mut self) -> Self {
        if let Some(request) = &self.flags.gpu {
            let free_gpu_filter = Filter::for_gpus(request.clone());
            let any_gpu_filter = Filter::for_gpus(request.clone().including_busy());
            self.criteria
                .filters
                .iter_mut()
                .filter(|filter| **filter == free_gpu_filter)
                .for_each(|filter| *filter = any_gpu_filter.clone());
        }
        self
    }

    /// The ranking policy.
    pub fn policy(&self) -> &Policy {
        &self.criteria.policy
    }

    /// Feeds `hasher` everything that decides which hosts are eligible.
    pub fn hash_constraints(&self, hasher: &mut impl Hasher) {
        let SelectionCriteria { filters, exclude, max_age, .. } = &self.criteria;
        filters.iter().for_each(|filter| filter.text().hash(hasher));
        exclude.iter().for_each(|pattern| pattern.to_string().hash(hasher));
        (max_age, self.flags.exclude_self, self.min.map(|Count(min)| min)).hash(hasher);
    }

    /// `--strict`
    pub fn is_strict(&self) -> bool {
        self.flags.strict
    }

    /// Whether a filter or `--min` was given.
    pub fn has_constraints(&self) -> bool {
        !self.criteria.filters.is_empty() || self.min.is_some()
    }

    /// Whether `host` matches all filters, regardless of its state and of exclusions.
    pub fn matches_filters(&self, host: &HostView) -> bool {
        self.criteria.filters.iter().all(|filter| filter.evaluate(host) == Some(true))
    }

    /// Ranks the hosts of `table`.
    pub fn rank<'a>(&self, table: &'a HostTable) -> Ranking<'a> {
        let mut ranking = rank(&table.hosts, &self.criteria_for_table(table), self.seed);
        if let Some(reserved_hosts) = &self.reserved_hosts {
            ranking.exclude(&ExclusionReason::QueuedBehindOthers, |host| !reserved_hosts.contains(&host.id));
        }
        ranking
    }

    /// The unavailable hosts that match the filters, for `--all`.
    pub fn unavailable_hosts<'a>(&self, ranking: &Ranking<'a>, table: &HostTable) -> Vec<&'a HostView> {
        let criteria = self.criteria_for_table(table);
        let excluded = ranking.excluded.iter().map(|(host, _)| *host);
        excluded.filter(|host| criteria.exclusion_reason_from_filters(host).is_none()).collect()
    }

    /// Whether `host` could become eligible. State, load and GPUs can change, so they are ignored.
    pub fn could_become_eligible(&self, host: &HostView, table: &HostTable) -> bool {
        let SelectionCriteria { exclude, filters, .. } = &self.criteria;
        let is_excluded =
            (self.flags.exclude_self && host.id == table.own) || exclude.iter().any(|name| name.matches(host));
        !is_excluded && filters.iter().all(|filter| filter.could_match_when_idle(host))
    }

    fn criteria_for_table(&self, table: &HostTable) -> SelectionCriteria {
        SelectionCriteria { exclude_self: self.flags.exclude_self.then_some(table.own), ..self.criteria.clone() }
    }

    /// Adds a built-in condition. Panics if `expression` is invalid.
    pub fn add_filter(&mut self, expression: &str) {
        self.criteria.filters.push(expression.parse().expect("built-in expressions are valid"));
    }

    /// Ranks without regard to the CPU's clock, as for work on GPUs.
    pub fn ignore_clocks(&mut self) {
        self.criteria.prefers_faster_hosts = false;
    }

    /// Removes and returns the filters, for a caller that applies them itself.
    pub fn take_filters(&mut self) -> Vec<Filter> {
        std::mem::take(&mut self.criteria.filters)
    }

    /// Excludes all other hosts from later rankings.
    pub fn limit_to_hosts(&mut self, hosts: Vec<NodeId>) {
        self.reserved_hosts = Some(hosts);
    }

    /// The output of `--explain`, or an empty string without that option.
    pub fn explanation(&self, ranking: &Ranking<'_>, naming: HostNamingMode) -> String {
        if !self.flags.explain {
            return String::new();
        }

        render::explain::ranking(ranking, self.policy(), self.seed, naming, ColourStyle::Plain)
    }

    /// A continuation line for each filter condition that excludes available hosts.
    fn explain_filters(&self, table: &HostTable) -> String {
        let criteria_without_filters = SelectionCriteria { filters: Vec::new(), ..self.criteria.clone() };
        let available_hosts: Vec<&HostView> =
            table.hosts.iter().filter(|host| criteria_without_filters.exclusion_reason(host).is_none()).collect();
        let summaries = self.criteria.filters.iter().flat_map(|filter| filter.mismatch_summaries(&available_hosts));
        summaries.map(|summary| format!("\n    {summary}")).collect()
    }

    /// Warnings about options that have no effect.
    fn unused_option_warnings(&self, table: &HostTable) -> Vec<String> {
        let mut warnings = Vec::new();

        let matches_no_host = |pattern: &&HostPattern| !table.hosts.iter().any(|host| pattern.matches(host));
        let unknown_hosts: Vec<String> = self
            .flags
            .exclude
            .iter()
            .flat_map(|list| &list.0)
            .filter(matches_no_host)
            .map(ToString::to_string)
            .collect();
        if !unknown_hosts.is_empty() {
            let names = render::fold::fold_host_names(unknown_hosts.iter().map(String::as_str));
            warnings.push(format!("--exclude: unknown host {names}; run 'peermon query --all' to list the hosts"));
        }

        if self.flags.mem_delta.is_some() && !matches!(self.policy(), Policy::Memory { .. }) {
            let message = "--mem-delta has no effect unless hosts are ranked by memory alone (-m); use --cpu-delta";
            warnings.push(message.to_owned());
        }

        if self.flags.filters.iter().any(|filter| filter.uses_field("free")) {
            warnings.extend(mistaken_free_field_warning(table));
        }
        warnings
    }

    /// Fails if no host is eligible, or fewer than `--min` or `--strict` require.
    pub fn check_enough_hosts(
        &self,
        ranking: &Ranking<'_>,
        table: &HostTable,
        requested: Option<usize>,
    ) -> Result<(), Failure> {
        let eligible = ranking.eligible.len();
        let counts = HostCounts { eligible, listed_host_count: eligible, min_hosts: 1, requested };
        self.host_shortage_error(&counts, ranking, table).map_or(Ok(()), Err)
    }

    /// Like [`Self::check_enough_hosts`], but always requires `requested` hosts.
    pub fn require_requested_host_count(
        &self,
        ranking: &Ranking<'_>,
        table: &HostTable,
        requested: usize,
    ) -> Result<(), Failure> {
        self.check_enough_hosts(ranking, table, None)?;
        let eligible = ranking.eligible.len();
        if eligible >= requested {
            return Ok(());
        }

        let message = format!(
            "{eligible} of {requested} hosts are eligible ({}){}",
            summarize_exclusions(ranking),
            self.explain_filters(table)
        );
        Err(self.too_few_hosts_error(message, table))
    }

    /// Like [`no_eligible_host_error`], but does not suggest `--explain` if it was given.
    fn too_few_hosts_error(&self, message: String, table: &HostTable) -> Failure {
        let mut failure = no_eligible_host_error(message, table);
        if self.flags.explain && failure.hint == EXPLAIN_HINT {
            failure.hint.clear();
        }
        failure
    }

    /// The error to report if too few hosts were found.
    pub fn host_shortage_error(
        &self,
        counts: &HostCounts,
        ranking: &Ranking<'_>,
        table: &HostTable,
    ) -> Option<Failure> {
        let HostCounts { eligible, listed_host_count, min_hosts, requested } = *counts;
        let min_hosts = self.min.map_or(min_hosts, |Count(min)| min as usize);
        let exclusion_summary = || summarize_exclusions(ranking);

        if eligible == 0 && min_hosts > 0 {
            let message = format!("no host is eligible ({}){}", exclusion_summary(), self.explain_filters(table));
            return Some(self.too_few_hosts_error(message, table));
        }

        if eligible < min_hosts {
            let (subject, verb) = if eligible == 1 { ("1 host", "is") } else { (&*format!("{eligible} hosts"), "are") };
            let message = format!("{subject} {verb} eligible, fewer than --min {min_hosts} ({})", exclusion_summary());
            return Some(self.too_few_hosts_error(message, table));
        }

        let requested = if self.is_strict() { requested.unwrap_or(0) } else { 0 };
        if listed_host_count < requested {
            let message = format!(
                "{listed_host_count} {}, fewer than -n {requested}",
                if listed_host_count == 1 { "host" } else { "hosts" }
            );
            return Some(Failure::new(Exit::Partial, message, "omit --strict to accept fewer hosts"));
        }

        if listed_host_count == 0 {
            let message = if table.hosts.is_empty() { "no host is known" } else { "no host matches" };
            return Some(no_eligible_host_error(message, table));
        }
        None
    }
}

/// Fails if a filter uses a name that is neither a field nor any host's label.
pub(crate) fn check_filter_names(filters: &[Filter], table: &HostTable) -> Result<(), Failure> {
    let mut unknown_names =
        filters.iter().filter_map(|filter| Some((filter, filter.first_unknown_name(&table.hosts)?)));
    let Some((filter, (name, position))) = unknown_names.next() else { return Ok(()) };

    let labels = table.hosts.iter().flat_map(|host| &host.labels).map(|label| label.key());
    let names: Vec<&str> = FIELDS.iter().flat_map(|field| [field.name, field.short_name()]).chain(labels).collect();
    let hint = closest_match(name, &names).map_or_else(
        || format!("run 'peermon query --fields help' to list the fields; write label.{name} for a label that no host has yet"),
        |suggestion| format!("did you mean '{suggestion}'?"),
    );
    let message = FilterError::new(filter.text(), position, format!("--where: unknown field or label '{name}'"));
    Err(Failure::new(Exit::Usage, message, hint))
}

/// The warning for someone who uses the field `free`, if they must have meant the column FREE.
pub(crate) fn mistaken_free_field_warning(table: &HostTable) -> Option<String> {
    // The first directory is /tmp, which has its own field.
    if table.hosts.iter().filter_map(disk_space_of).any(|space| space.free.len() > 1) {
        return None;
    }
    Some("no host reports the field 'free', which is for disks; the column FREE is the field 'mem'".to_owned())
}

/// The hint for a host name that is not in `table`.
pub(crate) fn unknown_host_hint(name: &str, table: &HostTable) -> String {
    let names: Vec<&str> = table.hosts.iter().flat_map(|host| [host.name.short(), host.name.as_str()]).collect();
    // node9 is not a misspelling of node1.
    let host_number =
        |name: &str| name.replace(|char: char| !char.is_ascii_digit(), "").trim_start_matches('0').to_owned();
    let names: Vec<&str> =
        names.into_iter().filter(|known_name| host_number(known_name) == host_number(name)).collect();

    closest_match(name, &names).map_or_else(
        || "run 'peermon query --all' to list the hosts".to_owned(),
        |suggestion| format!("did you mean '{suggestion}'?"),
    )
}

fn unknown_pool_error<'a>(name: &str, pools: impl Iterator<Item = &'a String>) -> Failure {
    let pool_names: Vec<&str> = pools.map(String::as_str).collect();
    let hint = match closest_match(name, &pool_names) {
        Some(suggestion) => format!("did you mean '{suggestion}'?"),
        None if pool_names.is_empty() => {
            format!("no pools are defined; add [pool.{name}] with where = \"EXPR\" to peermon.toml")
        }
        None => format!("defined pools: {}", pool_names.join(", ")),
    };
    Failure::new(Exit::Usage, format_args!("unknown pool '{}'", name.escape_debug()), hint)
}

/// Reports how many jobs were sent to each host, so that later rankings account for them.
pub(crate) fn report_job_placements<'a>(client: &mut Client, jobs: impl IntoIterator<Item = (&'a HostView, u32)>) {
    let placements: Vec<Placement> = jobs.into_iter().map(|(host, count)| Placement { id: host.id, count }).collect();
    // The daemon may refuse because of its rate limit. The choice is still valid.
    super::ignore_error("report the pending work", client.place(&placements));
}

/// The numbers of hosts found and requested.
#[derive(Clone, Copy, Debug)]
pub(crate) struct HostCounts {
    /// Hosts that may be chosen.
    pub eligible: usize,
    /// Hosts that are listed or chosen.
    pub listed_host_count: usize,
    /// The default for `--min`.
    pub min_hosts: usize,
    /// `-n`
    pub requested: Option<usize>,
}

/// The error for too few eligible hosts, with a hint that suits the daemon's state.
pub(crate) fn no_eligible_host_error(message: impl fmt::Display, table: &HostTable) -> Failure {
    let hint = if table.hosts.is_empty() && table.isolated {
        "this host has no address to advertise yet; run 'peermon status' for details".to_owned()
    } else if is_lone_collector(table) {
        lone_collector_hint(table)
    } else if is_daemon_starting(table) {
        format!("the daemon started {} s ago and has not found any peers yet; try again in a moment", table.up_seconds)
    } else {
        EXPLAIN_HINT.to_owned()
    };
    Failure::new(Exit::NoEligibleHost, message, hint)
}

fn lone_collector_hint(table: &HostTable) -> String {
    let peer_advice = if table.isolated && !is_loopback_only_host(table) {
        "run 'peermon doctor' to see why no peer answers"
    } else {
        "add hosts with 'peermon invite'"
    };
    let hint = format!(
        "this host is a collector, which accepts no work, and has found no peers yet (try again if a worker has just \
         started); restart its daemon without -c (and with host.collector off), or {peer_advice}"
    );

    if table.isolated && is_loopback_only_host(table) {
        return format!("{hint}; {LOOPBACK_ADVICE}");
    }
    match daemon_commands::start_worker(table.hosts[0].port) {
        Some(command) => format!("{hint}; to add a worker on this machine: {command}"),
        None => hint,
    }
}

/// Whether the daemon knows only its own host, which is a collector.
pub(crate) fn is_lone_collector(table: &HostTable) -> bool {
    matches!(&table.hosts[..], [host] if host.id == table.own && host.collector)
}

/// Whether the daemon knows only its own host, which has no network on which it could have peers.
pub(crate) fn is_loopback_only_host(table: &HostTable) -> bool {
    matches!(&table.hosts[..], [host] if host.id == table.own && host.address.is_loopback())
}

/// The warning about a daemon that should have peers, but hears none.
pub(crate) fn isolation_warning(table: &HostTable) -> Option<&'static str> {
    if !table.isolated || is_loopback_only_host(table) {
        return None;
    }
    Some("the daemon has no contact with any peer, so its metrics may be stale; run 'peermon status'")
}

/// The daemon's own host, which is the default of commands that take one host.
pub(crate) fn local_host(table: &HostTable) -> Result<&HostView, Failure> {
    let host = table.hosts.iter().find(|host| host.id == table.own);
    host.ok_or_else(|| {
        let message = "this host has no address to advertise yet";
        Failure::new(Exit::NoEligibleHost, message, "run 'peermon status' for details")
    })
}

/// Whether the daemon started too recently to have found its peers.
fn is_daemon_starting(table: &HostTable) -> bool {
    table.hosts.len() <= 1 && table.up_seconds * 100 < u64::from(table.interval_hundredths) * 2
}

/// Counts excluded hosts by reason: `excluded: 2 dead, 1 collector`.
fn summarize_exclusions(ranking: &Ranking<'_>) -> String {
    if ranking.excluded.is_empty() {
        return (if ranking.eligible.is_empty() { "no hosts are known" } else { "none excluded" }).to_owned();
    }

    let mut reasons: Vec<&ExclusionReason> = ranking.excluded.iter().map(|(_, reason)| reason).collect();
    reasons.sort_unstable();
    let groups = reasons.chunk_by(|a, b| a.short_label() == b.short_label());
    let counts: Vec<String> = groups.map(|group| format!("{} {}", group.len(), group[0].short_label())).collect();
    format!("excluded: {}", counts.join(", "))
}

#[cfg(test)]
impl HostQuery {
    /// The default criteria, independent of this machine's settings and daemons.
    pub fn without_daemon(files: crate::config::FileSettings, console: &Console) -> Self {
        let settings = LoadedSettings::without_environment(files, console);
        let flags = ChooseArgs::default();
        let step_kib = Policy::CLASSIC_MEMORY_STEP_KIB;
        let criteria = criteria::build_criteria(&flags, &settings.environment, &settings.files.choose, step_kib);
        let criteria = criteria.expect("the defaults are valid");
        let daemon = DaemonSelector::At(crate::client::DaemonLocation::Socket("".into()));
        Self { settings, daemon, min: None, warns_if_isolated: false, flags, criteria, seed: 0, reserved_hosts: None }
    }
}
