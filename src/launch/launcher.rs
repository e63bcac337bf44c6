//! Chooses a host, obtains its grant and prepares the ssh command that connects to it, if it needs one.

use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::net::TcpStream;

use super::burst;
use super::local::{self, Access, LocalHost, Work};
use super::reserve::{GrantedReservation, HostSelectionRound, ReservationRequester};
use super::ssh::candidates::{
    ProbeResults, exclude_untrusted_host_names, is_probing_enabled, report_retry, select_candidates,
};
use super::ssh::command::{LoginSettings, SshCommand};
use super::ssh::effective::EffectiveConfig;
use super::ssh::forwarding::report_disabled_forwardings;
use super::ssh::handover::SshSocketPasser;
use super::ssh::reuse::{ConnectionReuse, PooledConnection};
use super::ssh::route::Route;
use super::ssh::{last_host, refusals};
use crate::cli::args::ClientArgs;
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cli::host_query::{HostQuery, report_job_placements};
use crate::cli::render::{self, table};
use crate::client::{Client, HostTable};
use crate::config::values::Count;
use crate::facts::ignore_missing_sshd;
use crate::model::{HostName, HostView, NodeId};
use crate::os::clock;
use crate::os::net::probe;
use crate::os::process::privileges;
use crate::scheduler::dispatch::start_policy::{NextStep, StartPolicy};
use crate::scheduler::dispatch::streak::SweepJob;
use crate::scheduler::placement::Ranking;
use crate::scheduler::reservation::waiter::QUEUED_HOSTS_MAX;

/// For a check of unattended logins. A shared connection would hide a login that needs the user.
const UNATTENDED_CHECK_OPTIONS: [&str; 2] = ["BatchMode=yes", "ControlPath=none"];
const CHECK_TIMEOUT_OPTION: &str = "ConnectTimeout=15";

/// How the host is chosen.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum HostSelectionMode {
    Best,
    /// The user's usual host among the nearly best.
    Sticky,
    Last(last_host::SessionKind),
    Named(HostName),
}

/// A chosen host.
#[derive(Debug)]
pub(crate) struct Connection {
    pub host: HostView,
    pub grant: Option<GrantedReservation>,
    /// `None` if the work starts on this machine without ssh.
    pub ssh: Option<SshConnection>,
    /// What the host needs to decide whether it declines the job of a sweep.
    pub sweep: SweepJob,
}

impl Connection {
    fn new(host: &HostView, ssh: Option<SshConnection>) -> Self {
        Self { host: host.clone(), grant: None, ssh, sweep: SweepJob::default() }
    }
}

/// How ssh logs in to a chosen host.
#[derive(Debug)]
pub(crate) struct SshConnection {
    /// The ssh command up to the destination. The remote command follows.
    pub command: SshCommand,
    /// False if only the host itself vouches for its name. It then gets neither the user's agent nor the whole environment.
    pub is_name_trusted: bool,
    /// ssh's configuration for the host, if it is known.
    pub config: Option<EffectiveConfig>,
    pub pooled: Option<PooledConnection>,
    /// A second descriptor of the connection that ssh will take over from the probe.
    pub probed_socket: Option<TcpStream>,
}

/// Finds hosts for one command.
#[derive(Debug)]
pub(crate) struct Launcher<'a> {
    pub query: HostQuery,
    pub login: LoginSettings,
    pub local: LocalHost,
    pub selection: HostSelectionMode,
    /// The number of hosts to try.
    pub max_candidates: Option<Count>,
    pub should_probe: bool,
    pub should_add_pending_load: bool,
    /// Whether the next attempt lets the daemon choose among the best hosts. See [`burst`].
    pub should_use_daemon_placement: bool,
    pub verbose: bool,
    /// Set if the connections are for jobs that may share them.
    pub reuse: Option<ConnectionReuse>,
    /// A host that is known to be able to start the job, and so is asked first.
    pub preferred_host: Option<NodeId>,
    pub policy: StartPolicy,
    /// The latest failure on each host that the policy has excluded or avoided.
    pub failures: BTreeMap<NodeId, Failure>,
    last_excluded_host: Option<NodeId>,
    /// The hosts that the job could use in the latest round.
    pub possible_hosts: Vec<NodeId>,
    console: &'a Console,
}

impl<'a> Launcher<'a> {
    pub fn new(query: HostQuery, login: LoginSettings, console: &'a Console) -> Self {
        Self {
            should_probe: is_probing_enabled(&query.settings),
            query,
            login,
            local: LocalHost::default(),
            selection: HostSelectionMode::Best,
            max_candidates: None,
            should_add_pending_load: true,
            should_use_daemon_placement: false,
            verbose: false,
            reuse: None,
            preferred_host: None,
            policy: StartPolicy::default(),
            failures: BTreeMap::new(),
            last_excluded_host: None,
            possible_hosts: Vec::new(),
            console,
        }
    }

    /// Returns the best hosts that grant the request and whose sshd answers, as many as `requester` requests, waiting as long
    /// as it allows. It holds no grant while it waits, so competing requests cannot deadlock.
    pub fn connect_to_best_hosts(&mut self, requester: &mut ReservationRequester) -> Result<Vec<Connection>, Failure> {
        self.connect_with_ranking_filter(requester, |_| Ok(()))
    }

    /// Like [`Launcher::connect_to_best_hosts`], but `filter_ranking` can change the ranking of each round, or fail the round.
    pub fn connect_with_ranking_filter(
        &mut self,
        requester: &mut ReservationRequester,
        mut filter_ranking: impl FnMut(&mut Ranking<'_>) -> Result<(), Failure>,
    ) -> Result<Vec<Connection>, Failure> {
        let query = self.query.clone();
        let mut placed_host_id = None;
        if matches!(self.selection, HostSelectionMode::Named(_) | HostSelectionMode::Last(_)) {
            requester.use_separate_queue();
        }

        let local = self.local.clone();
        let login = self.login.clone();
        let prepare_table = |table: &mut HostTable| {
            local.identify(table, &query, &login);
            let local_id = local.id_if_ssh_is_optional();
            table.hosts.iter_mut().filter(|host| Some(host.id) == local_id).for_each(ignore_missing_sshd);
        };

        let (mut connections, mut reply) =
            requester.retry_until_hosts_acquired(&query, self.console, prepare_table, |requester, round| {
                let has_failed = |id| self.policy.has_failed(id) || self.policy.has_failed_previous_attempt(id);
                if round.ranking.eligible.iter().any(|ranked| has_failed(ranked.host.id)) {
                    requester.record_avoided_host();
                }

                self.adjust_ranking(&mut round.ranking, requester.is_first_round());
                self.demote_refusing_hosts(&mut round.ranking, requester.is_first_round());
                filter_ranking(&mut round.ranking)?;
                self.possible_hosts = self.remove_avoided_hosts(requester, round);

                placed_host_id = if std::mem::take(&mut self.should_use_daemon_placement) {
                    burst::place_on_best_host(&query, &mut round.ranking)
                } else {
                    None
                };
                match requester.host_count() {
                    1 => self.connect_to_one_host(requester, round).map(|connection| vec![connection]),
                    count => self.connect_to_multiple_hosts(count, requester, round),
                }
            })?;

        for Connection { host, sweep, .. } in &mut connections {
            requester.warn_if_older_version(host, self.console);
            sweep.has_other_host =
                self.policy.may_decline(clock::now(), host.id, &self.possible_hosts, requester.host_count());
        }
        if self.should_add_pending_load && placed_host_id != Some(connections[0].host.id) {
            report_job_placements(&mut reply.client, connections.iter().map(|connection| (&connection.host, 1)));
        }
        Ok(connections)
    }

    /// Returns the best host and an ssh command for it, without contacting it.
    pub fn plan_connection(&self) -> Result<(HostView, SshCommand), Failure> {
        let table = self.query.fetch_and_print_warnings(self.console)?.table;
        let mut ranking = self.query.rank(&table);
        self.adjust_ranking(&mut ranking, true);
        let (hosts, limit) = self.candidates(&table, &ranking)?;
        self.print_candidates(&hosts[..limit.min(hosts.len())], &table);

        let host = hosts[0];
        let route = if self.should_probe {
            Route::resolve(&self.login, host)
        } else {
            Route::without_probing(&self.login, host)
        };
        if self.should_probe && self.verbose {
            let reason = route.probe_addresses.as_ref().err().map_or("--print does not connect", String::as_str);
            self.console.info(format_args!("no probe: {reason}"));
        }
        Ok((host.clone(), self.build_ssh_connection(&self.login, host, route).command))
    }

    /// Returns a new connection to `host`, for a login that reserves and starts nothing.
    pub fn connection_for_check(&self, host: &HostView, is_unattended: bool) -> Connection {
        if self.is_direct(host.id) {
            return Connection::new(host, None);
        }

        let mut login = self.login.clone();
        if is_unattended {
            login.options.options.extend(UNATTENDED_CHECK_OPTIONS.map(Into::into));
        }
        login.options.options.push(CHECK_TIMEOUT_OPTION.into());

        let route = if self.should_probe { Route::resolve(&login, host) } else { Route::without_probing(&login, host) };
        Connection::new(host, Some(self.build_ssh_connection(&login, host, route)))
    }

    /// Whether work on `host` starts without ssh.
    pub fn is_direct(&self, host: NodeId) -> bool {
        self.local.access(host) == Some(Access::Direct)
    }

    /// Returns the grants that no job took over, and leaves the queues. If the daemon is down, the grants expire instead.
    pub fn cancel_reservations(&self, requester: &mut ReservationRequester) {
        if let Ok(mut client) = Client::connect(&self.query.daemon, &self.query.settings.environment) {
            requester.cancel_claims(&mut client, |_| true);
        }
    }

    /// Like [`Launcher::cancel_reservations`], but keeps the queue positions for another attempt.
    pub fn release_reservations(&self, requester: &mut ReservationRequester) {
        self.leave_hosts(requester, &[]);
    }

    /// Like [`Launcher::release_reservations`], but gives up the queue positions at `hosts`.
    pub fn leave_hosts(&self, requester: &mut ReservationRequester, hosts: &[NodeId]) {
        if let Ok(mut client) = Client::connect(&self.query.daemon, &self.query.settings.environment) {
            requester.cancel_claims(&mut client, |host| hosts.contains(&host));
            requester.release_keeping_queue_position(&mut client, |_| true);
        }
    }

    /// Keeps away from `host` as `step` says. If no other host is eligible, [`Launcher::connect_to_best_hosts`] waits, or fails
    /// with `failure`.
    pub fn take_step(&mut self, host: NodeId, step: NextStep, failure: Failure) {
        tracing::debug!("{}; next step: {step:?}", failure.message);
        self.policy.take_step(clock::now(), host, step);
        self.failures.insert(host, failure);
    }

    /// The permanently excluded host whose failure [`Launcher::connect_to_best_hosts`] has returned.
    pub fn last_excluded_host(&self) -> Option<NodeId> {
        self.last_excluded_host
    }

    /// Removes the avoided hosts from the ranking if there are enough others, and returns all that the job could use.
    fn remove_avoided_hosts(
        &self,
        requester: &ReservationRequester,
        round: &mut HostSelectionRound<'_>,
    ) -> Vec<NodeId> {
        let filtered_out_hosts = round.ranking.hosts_excluded_by_filters();
        let busy_hosts = filtered_out_hosts.filter(|host| requester.could_ever_use(&self.query, round.table, host));
        let hosts = round.ranking.eligible.iter().map(|ranked| ranked.host).chain(busy_hosts);
        let hosts: Vec<NodeId> = hosts.map(|host| host.id).collect();

        let avoided = self.policy.hosts_to_avoid(clock::now(), &hosts, requester.host_count());
        round.ranking.eligible.retain(|ranked| !avoided.contains(&ranked.host.id));
        hosts
    }

    /// The failure of a round that has too few hosts because `host` is excluded.
    fn exclusion_failure(&mut self, round: &mut HostSelectionRound<'_>, host: NodeId) -> Failure {
        let is_permanent = self.policy.is_excluded_for_good(host);
        self.last_excluded_host = is_permanent.then_some(host);
        round.are_hosts_unreachable = !is_permanent;
        self.failures[&host].clone()
    }

    /// Applies `[ssh] names`, `--sticky`, and the previous and preferred hosts.
    fn adjust_ranking(&self, ranking: &mut Ranking<'_>, should_explain: bool) {
        exclude_untrusted_host_names(&self.query, ranking, should_explain.then_some(self.console));

        if self.selection == HostSelectionMode::Sticky {
            ranking.move_sticky_host_to_front(&privileges::current_uid().to_string());
        }
        ranking.eligible.sort_by_key(|ranked| self.policy.has_failed_previous_attempt(ranked.host.id));
        if let Some(index) = ranking.eligible.iter().position(|ranked| Some(ranked.host.id) == self.preferred_host) {
            ranking.eligible[..=index].rotate_right(1);
        }

        if should_explain {
            self.console.print_stderr(&self.query.explanation(ranking, self.login.host_naming));
        }
    }

    /// A login cannot see ssh's result and try again, so it relies on the refusals that jobs have recorded.
    fn demote_refusing_hosts(&mut self, ranking: &mut Ranking<'_>, should_explain: bool) {
        let is_chosen_by_rank = matches!(self.selection, HostSelectionMode::Best | HostSelectionMode::Sticky);
        if self.local.work != Work::Login || !is_chosen_by_rank {
            return;
        }

        let mut hosts = refusals::refusing_hosts(&self.query.settings.environment);
        hosts.retain(|host| !self.is_direct(*host));
        // The daemon compares only costs, and would undo the demotion.
        self.should_use_daemon_placement &= hosts.is_empty();
        refusals::demote_refusing_hosts(&hosts, ranking, should_explain.then_some(self.console));
    }

    /// Returns at least one host, best first, and how many of them to try.
    fn candidates<'t>(
        &self,
        table: &'t HostTable,
        ranking: &Ranking<'t>,
    ) -> Result<(Vec<&'t HostView>, usize), Failure> {
        Ok(match &self.selection {
            HostSelectionMode::Named(name) => {
                (vec![last_host::find_host_if_up(name.as_str(), "the selected host", table)?], 1)
            }
            HostSelectionMode::Last(kind) => {
                (vec![last_host::find_last_host(&self.query.settings.environment, *kind, table)?], 1)
            }
            HostSelectionMode::Best | HostSelectionMode::Sticky => {
                (ranking.best(usize::MAX), select_candidates(&self.query, table, ranking, self.max_candidates)?.len())
            }
        })
    }

    fn print_candidates(&self, hosts: &[&HostView], table: &HostTable) {
        if self.verbose {
            let fields = table::columns_to_show(&[], self.login.host_naming, &table.hosts);
            self.console.print_stderr(&table::hosts(hosts, &fields, render::ColourStyle::Plain));
        }
    }

    fn connect_to_one_host(
        &mut self,
        requester: &mut ReservationRequester,
        round: &mut HostSelectionRound<'_>,
    ) -> Result<Connection, Failure> {
        let (mut hosts, mut limit) = self.candidates(round.table, &round.ranking)?;
        self.policy
            .remove_excluded_hosts(clock::now(), &mut hosts, |host| host.id, 1)
            .map_err(|host| self.exclusion_failure(round, host))?;
        if requester.needs_reservation() {
            hosts = requester.order_candidates(hosts);
            if self.max_candidates.is_none() {
                // Hosts can seem to have room and still refuse, so each round reaches further.
                limit = limit.max(QUEUED_HOSTS_MAX) + requester.asked_host_count();
            }
        }
        hosts.truncate(limit);
        if requester.is_first_round() {
            self.print_candidates(&hosts, round.table);
        }

        if !requester.needs_reservation() {
            let result = self.connect_first_reachable(&hosts);
            if let Err(failure) = &result {
                self.skip_unreachable_hosts(&hosts, failure, requester, round.client);
                round.are_hosts_unreachable = true;
            }
            return result;
        }

        self.connect_to_first_granting_host(hosts, requester, round)
    }

    fn connect_to_first_granting_host(
        &mut self,
        hosts: Vec<&HostView>,
        requester: &mut ReservationRequester,
        round: &mut HostSelectionRound<'_>,
    ) -> Result<Connection, Failure> {
        let mut last_failure = None;
        for host in hosts {
            last_host::check_not_drained(host)?;
            let Some(grant) = requester.request_reservation(round.client, host, self.console) else { continue };
            match self.connect_first_reachable(&[host]) {
                Ok(connection) => {
                    // The login may still fail.
                    requester.release_keeping_queue_position(round.client, |id| id != host.id);
                    return Ok(Connection { grant: Some(grant), ..connection });
                }
                Err(failure) => {
                    self.skip_unreachable_hosts(&[host], &failure, requester, round.client);
                    last_failure = Some(failure);
                }
            }
        }

        let failure = match last_failure {
            Some(failure) if !requester.may_get_grant_later() => Some(failure),
            _ => None,
        };
        round.are_hosts_unreachable = failure.is_some();
        Err(failure.unwrap_or_else(|| requester.refusal_error(round.table)))
    }

    /// sshd penalises unused connections, so probing waits until enough hosts have agreed. Only hosts that have failed
    /// before are probed earlier.
    fn connect_to_multiple_hosts(
        &mut self,
        count: usize,
        requester: &mut ReservationRequester,
        round: &mut HostSelectionRound<'_>,
    ) -> Result<Vec<Connection>, Failure> {
        self.query.require_requested_host_count(&round.ranking, round.table, count)?;

        let mut probed_connections = BTreeMap::new();
        // A host without a working sshd is idle, and would keep displacing one that is collecting resources.
        for host in round.ranking.best(usize::MAX) {
            if requester.needs_reservation() && self.policy.mark_reprobed_if_due(clock::now(), host.id) {
                match self.connect_first_reachable(&[host]) {
                    Ok(connection) => {
                        probed_connections.insert(host.id, connection);
                    }
                    Err(failure) => self.skip_unreachable_hosts(&[host], &failure, requester, round.client),
                }
            }
        }

        loop {
            let result = self.policy.remove_excluded_hosts(
                clock::now(),
                &mut round.ranking.eligible,
                |ranked| ranked.host.id,
                count,
            );
            if let Err(host) = result {
                requester.release_keeping_queue_position(round.client, |_| true);
                return Err(self.exclusion_failure(round, host));
            }

            let mut hosts = round.ranking.best(usize::MAX);
            let mut grants = BTreeMap::new();
            if requester.needs_reservation() {
                grants.extend(requester.reserve_enough_hosts_or_none(
                    round,
                    |reserved| reserved.len() == count,
                    self.console,
                )?);
                hosts.retain(|host| grants.contains_key(&host.id));
            }

            let mut connections = Vec::new();
            for host in hosts.into_iter().take(count) {
                match probed_connections.remove(&host.id).map_or_else(|| self.connect_first_reachable(&[host]), Ok) {
                    Ok(connection) => connections.push(Connection { grant: grants.remove(&host.id), ..connection }),
                    Err(failure) => self.skip_unreachable_hosts(&[host], &failure, requester, round.client),
                }
            }
            if connections.len() == count {
                return Ok(connections);
            }
            probed_connections.extend(connections.into_iter().map(|connection| (connection.host.id, connection)));
        }
    }

    /// Returns the hosts' grants and avoids the hosts for a while.
    fn skip_unreachable_hosts(
        &mut self,
        hosts: &[&HostView],
        failure: &Failure,
        requester: &mut ReservationRequester,
        client: &mut Client,
    ) {
        for host in hosts {
            requester.release_keeping_queue_position(client, |id| id == host.id);
            self.take_step(host.id, NextStep::Wait, failure.clone());
        }
    }

    /// Probes the hosts in order and hands the first successful connection to ssh.
    fn connect_first_reachable(&self, candidates: &[&HostView]) -> Result<Connection, Failure> {
        if self.is_direct(candidates[0].id) {
            return Ok(Connection::new(candidates[0], None));
        }
        if !self.should_probe {
            let mut route = Route::without_probing(&self.login, candidates[0]);
            let pooled = self.take_pooled_connection(candidates[0], &mut route);
            let ssh = SshConnection { pooled, ..self.build_ssh_connection(&self.login, candidates[0], route) };
            return Ok(Connection::new(candidates[0], Some(ssh)));
        }

        let socket_passer = OnceCell::new();
        let console = self.console;
        let mut routes: Vec<Option<Route>> = vec![None; candidates.len()];
        let mut pooled = BTreeMap::new();
        let target = |index: usize| {
            if self.is_direct(candidates[index].id) {
                return probe::ProbeTarget::SkipProbe;
            }

            let mut route = Route::resolve(&self.login, candidates[index]);
            if self.local.access(candidates[index].id) == Some(Access::SshIfPossible) {
                route.probe_addresses = Err("the job can start on this host even if its sshd is down".to_owned());
            }
            if let Some(connection) = self.take_pooled_connection(candidates[index], &mut route) {
                if connection.master.is_some() {
                    route.probe_addresses = Err("an earlier job's connection is reused".to_owned());
                }
                pooled.insert(index, connection);
            }
            if route.probe_addresses.is_ok()
                && let Err(reason) = socket_passer.get_or_init(SshSocketPasser::start_if_supported)
            {
                route.probe_addresses = Err(reason.clone());
            }
            if self.verbose
                && let Err(reason) = &route.probe_addresses
            {
                console.info(format_args!("no probe: {reason}"));
            }
            routes[index].insert(route).probe_target()
        };

        let outcome = probe::find_first_responsive(candidates.len(), target, |probe_results| {
            report_retry(candidates, probe_results, console);
        });

        let ports = routes.iter().map(|route| route.as_ref().map_or(0, |route| route.port)).collect();
        let results = ProbeResults { candidates, ports, results: &outcome.results };
        // Each host's failure is reported once, however long the outage lasts.
        let is_repeated_failure = candidates.iter().all(|host| self.policy.has_failed(host.id));
        if is_repeated_failure && !outcome.results.contains(&probe::ProbeResult::Chosen) {
            return Err(self.explain_local_login(results.no_host_answered_error(), candidates));
        }
        let chosen = results.chosen_index(console).map_err(|failure| self.explain_local_login(failure, candidates))?;
        if self.is_direct(candidates[chosen].id) {
            return Ok(Connection::new(candidates[chosen], None));
        }

        let route = routes[chosen].take().expect("the chosen host was probed");
        // If the handover fails, ssh opens its own connection.
        let socket_passer = outcome.connection.zip(socket_passer.into_inner().and_then(Result::ok));
        let (options, probed_socket) = socket_passer
            .and_then(|(socket, passer)| Some((passer.send_connection(&socket, route.keep_alive).ok()?, socket)))
            .unzip();

        let mut ssh = self.build_ssh_connection(&self.login, candidates[chosen], route);
        ssh.command = ssh.command.with_options(options.as_ref().map_or(&[], |options| &options[..]));
        ssh.pooled = pooled.remove(&chosen);
        ssh.probed_socket = probed_socket;
        Ok(Connection::new(candidates[chosen], Some(ssh)))
    }

    /// If the daemon's own host was the only candidate, adds why it needed a login at all.
    fn explain_local_login(&self, mut failure: Failure, candidates: &[&HostView]) -> Failure {
        if let [host] = candidates
            && let Some(Access::Ssh(reason)) = self.local.access(host.id)
        {
            failure.message += &format!("; ssh is needed because {reason}");
        }
        failure
    }

    fn take_pooled_connection(&self, host: &HostView, route: &mut Route) -> Option<PooledConnection> {
        let result = self.reuse.as_ref()?.take_connection(&self.login, host, route, self.console);
        if self.verbose
            && let Err(reason) = &result
        {
            self.console.info(format_args!("no connection reuse: {reason}"));
        }
        result.ok()
    }

    /// Disables configured agent and X11 forwarding if only the host itself vouches for its name.
    fn build_ssh_connection(&self, login: &LoginSettings, host: &HostView, mut route: Route) -> SshConnection {
        // A machine's own name often resolves only to a loopback address. Another client than ssh may connect anywhere.
        let is_this_machine = || {
            login.program == "ssh"
                && self.local.access(host.id).is_some()
                && local::is_daemon_on_this_machine(&self.query)
        };
        let is_name_trusted =
            route.is_name_verified || self.query.settings.files.ssh.names.is_some() || is_this_machine();
        if !is_name_trusted && !route.forwardings_to_unverified_host.is_empty() {
            report_disabled_forwardings(&route.forwardings_to_unverified_host, login, host, self.console);
            route.options.extend(
                route
                    .forwardings_to_unverified_host
                    .iter()
                    .flat_map(|keyword| ["-o".into(), format!("{keyword}=no").into()]),
            );
        }

        let command = SshCommand::for_route(login, &route);
        SshConnection { command, is_name_trusted, config: route.config, pooled: None, probed_socket: None }
    }
}

/// Adds a hint for users who took `-p` for ssh's port option.
pub(crate) fn add_port_hint(failure: Failure, client: &ClientArgs) -> Failure {
    let (Some(port), Exit::NoDaemon | Exit::Refused) = (client.port, failure.exit) else { return failure };
    Failure {
        hint: format!("-p is the client port of 'peermon daemon -l'; for the ssh port, use -o Port={port}"),
        ..failure
    }
}
