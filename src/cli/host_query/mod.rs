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

mod history;
pub(crate) mod option_checks;
pub(crate) mod shortage;

use std::hash::{Hash, Hasher};
use std::sync::Once;

use super::args::{ChooseArgs, ClientArgs};
use super::console::Console;
use super::criteria::{self, CriteriaError};
use super::down_hosts;
use super::exit::{Exit, Failure};
use super::host_table::isolation_warning;
use super::render;
use super::render::names::HostNamingMode;
use super::settings::{DaemonAnswer, LoadedSettings};
use crate::client::{Client, DaemonSelector, HostTable, Placement};
use crate::config::values::{Count, RandomSeed};
use crate::model::{HostView, NodeId};
use crate::os::entropy;
use crate::scheduler::placement::{ExclusionReason, Filter, Policy, Ranking, SelectionCriteria, rank};
use option_checks::{check_filter_names, unknown_pool_error};

/// A validated request: the daemon to query and the criteria for choosing hosts.
#[derive(Clone, Debug)]
pub(crate) struct HostQuery {
    pub settings: LoadedSettings,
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

    /// A request for a login. The `balanced` policy orders the hosts that tie for best mainly by their users per CPU.
    ///
    /// A login does not compute at once, so a slightly busier host may join that tie. Its extra tasks (*stray load*, at
    /// most half a task per CPU) then count as one user each.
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

    /// Like `fetch_and_check_options`, and prints the warnings.
    pub fn fetch_and_print_warnings(&self, console: &Console) -> Result<HostTableReply, Failure> {
        static ISOLATION_WARNING_ONCE: Once = Once::new();

        let reply = self.fetch_and_check_options()?;
        reply.warnings.iter().for_each(|warning| console.warn(warning));
        if self.warns_if_isolated
            && console.is_stderr_terminal()
            && let Some(warning) = isolation_warning(&reply.table)
        {
            ISOLATION_WARNING_ONCE.call_once(|| console.warn(warning));
        }
        Ok(reply)
    }

    /// Like [`Self::fetch_and_print_warnings`], plus the hosts that have been down for too long to be in the table. This is for
    /// commands that list, explain or check hosts, and do not choose any.
    pub fn fetch_known_hosts(&self, console: &Console) -> Result<HostTableReply, Failure> {
        let mut reply = self.fetch_and_print_warnings(console)?;
        down_hosts::append_expired_hosts(self, &mut reply.table);
        Ok(reply)
    }

    /// A copy of `table`, followed by the hosts that have been down for too long to be in it. This asks the daemon.
    pub fn known_hosts(&self, table: &HostTable) -> HostTable {
        down_hosts::with_expired_hosts(&self.settings, &self.daemon, table.clone())
    }

    /// Like `fetch_host_table`, plus warnings about options that have no effect.
    pub fn fetch_and_check_options(&self) -> Result<HostTableReply, Failure> {
        let mut reply = self.fetch_host_table()?;
        reply.warnings.extend(self.unused_option_warnings(&reply.table));
        Ok(reply)
    }

    /// Fetches the host table without printing, for commands that poll.
    pub fn fetch_host_table(&self) -> Result<HostTableReply, Failure> {
        let DaemonAnswer { client, reply: table, warnings } = self.settings.request(&self.daemon, Client::hosts)?;
        if check_filter_names(&self.criteria.filters, &table).is_err() {
            // A filter names an unknown field or label. Before failing, include the hosts that have been down for too
            // long to be in the table, because only they may have that label.
            check_filter_names(&self.criteria.filters, &self.known_hosts(&table))?;
        }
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

    /// Whether a filter asks for a size, a label or another lasting property of a host, apart from its name.
    pub fn needs_host_properties(&self) -> bool {
        self.criteria.filters.iter().any(Filter::needs_host_properties)
    }

    /// Whether `host` matches all filters, regardless of its state and of exclusions.
    pub fn matches_filters(&self, host: &HostView) -> bool {
        self.criteria.filters.iter().all(|filter| filter.evaluate(host) == Some(true))
    }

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

        render::explain::ranking(ranking, self.policy(), self.seed, naming)
    }

    /// Like [`Self::explanation`], for hosts in the order of a DNS name.
    pub fn dns_explanation(&self, ranking: &Ranking<'_>) -> String {
        if !self.flags.explain {
            return String::new();
        }

        render::explain::dns_name(ranking, self.policy(), self.seed)
    }
}

/// Reports how many jobs were sent to each host, so that later rankings account for them.
pub(crate) fn report_job_placements<'a>(client: &mut Client, jobs: impl IntoIterator<Item = (&'a HostView, u32)>) {
    let placements: Vec<Placement> = jobs.into_iter().map(|(host, count)| Placement { id: host.id, count }).collect();
    // The daemon may refuse because of its rate limit. The choice is still valid.
    super::ignore_error("report the pending work", client.place(&placements));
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
