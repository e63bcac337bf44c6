//! Chooses the host for a login or a job, and prepares the ssh command.
//!
//! The launcher ranks the hosts, and takes the best whose sshd answers. It then reports the work to the daemon as
//! *pending*, so that later choices count it before the host's metrics show it.
//!
//! A plain login takes each step once. [`super::reserve::attempts`] repeats them for work that waits or reserves.

mod probe;
#[cfg(test)]
mod tests;

use std::cell::Cell;

pub(crate) use probe::{Destination, LoginAccount, SshConnection};

use super::burst;
use super::local::{Access, LocalHost, Work};
use super::ssh::candidates::{exclude_untrusted_host_names, is_name_allowed, select_candidates};
use super::ssh::command::LoginSettings;
use super::ssh::reuse::ConnectionReuse;
use super::ssh::{last_host, refusals};
use crate::cli::args::ClientArgs;
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cli::host_query::{HostQuery, report_job_placements};
use crate::cli::render::{self, table};
use crate::cli::settings::gossip_port_hint;
use crate::client::{Client, HostTable};
use crate::config::values::Count;
use crate::facts::ignore_missing_sshd;
use crate::model::{HostName, HostView, NodeId};
use crate::os::process::privileges;
use crate::scheduler::placement::Ranking;

/// How the host is chosen.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum HostSelectionMode {
    #[default]
    Best,
    /// The user's usual host among the nearly best.
    Sticky,
    /// The host that the user's previous session used.
    Last(last_host::SessionKind),
    Named(HostName),
}

/// What a command asks of its [`Launcher`].
#[derive(Debug, Default)]
pub(crate) struct LaunchOptions {
    pub work: Work,
    pub selection: HostSelectionMode,
    /// The name of a host that may just have refused this login.
    pub just_tried_host: Option<String>,
    /// The number of hosts to try.
    pub max_candidates: Option<Count>,
    pub no_probe: bool,
    pub no_pending: bool,
    /// Whether the first attempt may let the daemon choose among the best hosts. See [`burst`].
    pub may_use_daemon_placement: bool,
    /// Whether the work can start only on a trusted host, so that a slow lookup of a name is worth waiting for.
    pub needs_trusted_name: bool,
    pub verbose: bool,
    /// Set if the connections are for jobs that may share them.
    pub reuse: Option<ConnectionReuse>,
}

/// Finds hosts for one command.
#[derive(Debug)]
pub(crate) struct Launcher<'a> {
    query: HostQuery,
    login: LoginSettings,
    local: LocalHost,
    options: LaunchOptions,
    should_use_daemon_placement: Cell<bool>,
    console: &'a Console,
}

impl<'a> Launcher<'a> {
    pub fn new(query: HostQuery, login: LoginSettings, options: LaunchOptions, console: &'a Console) -> Self {
        let should_use_daemon_placement = Cell::new(
            options.may_use_daemon_placement && options.selection == HostSelectionMode::Best && !options.no_pending,
        );
        Self { query, login, local: LocalHost::new(options.work), options, should_use_daemon_placement, console }
    }

    /// Prepares a fetched table for ranking: this host needs no sshd if the work can start without ssh.
    pub fn prepare_table(&self, table: &mut HostTable) {
        self.identify_local_host(table);
        let local_id = self.local.id_if_ssh_is_optional();
        table.hosts.iter_mut().filter(|host| Some(host.id) == local_id).for_each(ignore_missing_sshd);
    }

    /// Excludes the hosts that the setting `[ssh] names` does not allow, moves the user's usual host to the front for
    /// `--sticky`, and then applies `reorder`.
    pub fn adjust_ranking(&self, ranking: &mut Ranking<'_>, should_explain: bool, reorder: impl Fn(&mut Ranking<'_>)) {
        exclude_untrusted_host_names(&self.query, ranking, should_explain.then_some(self.console));
        if self.options.selection == HostSelectionMode::Sticky {
            ranking.move_sticky_host_to_front(&privileges::current_uid().to_string());
        }
        reorder(ranking);

        if should_explain {
            self.console.print_stderr(&self.query.explanation(ranking, self.login.host_naming));
        }
    }

    /// Moves back the hosts that may refuse this login: those that have refused a job, and the one that the user has
    /// just tried. smarterSSH replaces itself with ssh, so it never sees a refusal itself.
    pub fn demote_refusing_hosts(&self, ranking: &mut Ranking<'_>, should_explain: bool) {
        if self.options.work != Work::Login || !self.chooses_by_rank() {
            return;
        }

        let mut hosts = refusals::refusing_hosts(&self.query.settings.environment);
        hosts.retain(|host| !self.is_direct(*host));
        if !hosts.is_empty() {
            // The daemon compares only costs, and would undo the demotion.
            self.should_use_daemon_placement.set(false);
        }
        self.demote_just_tried_host(ranking, &hosts, should_explain);
        refusals::demote_refusing_hosts(&hosts, ranking, should_explain.then_some(self.console));
    }

    /// Sends a quickly repeated login to another equally good host, in case the first was refused. If `[a, b, c]` are
    /// tied for best and `a` was just tried, the order becomes `[b, c, a]`. If the first login did work, a second
    /// terminal merely opens on `b`.
    fn demote_just_tried_host(&self, ranking: &mut Ranking<'_>, refusing: &[NodeId], should_explain: bool) {
        let Some(name) = &self.options.just_tried_host else { return };
        let tied_count = ranking.count_tied_for_best(self.query.policy());
        let tied = &mut ranking.eligible[..tied_count];
        let Some(index) = tied.iter().position(|ranked| ranked.host.name.as_str() == name) else { return };

        let id = tied[index].host.id;
        let stray_tasks = tied[index].stray_tasks;
        // Tied hosts may differ by a few running tasks (`stray_tasks`). A busier host is no alternative.
        let mut alternatives = tied[index + 1..].iter().filter(|ranked| ranked.stray_tasks <= stray_tasks);
        let has_alternative = alternatives.any(|ranked| !refusing.contains(&ranked.host.id));
        if self.is_direct(id) || refusing.contains(&id) || !has_alternative {
            return;
        }

        tied[index..].rotate_left(1);
        if index == 0 && should_explain && (self.options.verbose || self.console.is_stderr_terminal()) {
            self.console.info(format_args!("skipping {name}, which you have just tried; --host {name} returns there"));
        }
    }

    /// Lets the daemon choose the first host, at most once. Returns the host on which it has counted the work.
    pub fn spread_burst(&self, table: &HostTable, ranking: &mut Ranking<'_>) -> Option<NodeId> {
        // Work that is about to fail for lack of hosts must not stay pending.
        if !self.should_use_daemon_placement.take() || self.candidates(table, ranking).is_err() {
            return None;
        }
        burst::place_on_best_host(&self.query, ranking)
    }

    /// Returns the hosts to probe in a single attempt, best first.
    pub fn shortlist<'t>(&self, table: &'t HostTable, ranking: &Ranking<'t>) -> Result<Vec<&'t HostView>, Failure> {
        let (mut hosts, limit) = self.candidates(table, ranking)?;
        hosts.truncate(limit);
        self.print_candidates(&hosts, table);
        Ok(hosts)
    }

    /// Returns all candidates, best first, and how many of them to try. There is at least one.
    pub fn candidates<'t>(
        &self,
        table: &'t HostTable,
        ranking: &Ranking<'t>,
    ) -> Result<(Vec<&'t HostView>, usize), Failure> {
        Ok(match &self.options.selection {
            HostSelectionMode::Named(name) => {
                (vec![last_host::find_host_if_up(&self.query, name.as_str(), "the selected host", table)?], 1)
            }
            HostSelectionMode::Last(kind) => (vec![last_host::find_last_host(&self.query, *kind, table)?], 1),
            HostSelectionMode::Best | HostSelectionMode::Sticky => {
                let limit = select_candidates(&self.query, table, ranking, self.options.max_candidates)?.len();
                (ranking.best(usize::MAX), limit)
            }
        })
    }

    pub fn print_candidates(&self, hosts: &[&HostView], table: &HostTable) {
        if self.options.verbose {
            let fields = table::columns_to_show(&[], self.login.host_naming, &table.hosts);
            self.console.print_stderr(&table::hosts(hosts, &fields, render::ColourStyle::Plain));
        }
    }

    /// Reports the work as pending on `hosts`, unless [`Launcher::spread_burst`] has counted it there.
    pub fn report(&self, mut client: Client, hosts: &[&HostView], counted_host: Option<NodeId>) {
        if !self.options.no_pending && counted_host != Some(hosts[0].id) {
            report_job_placements(&mut client, hosts.iter().map(|host| (*host, 1)));
        }
    }

    /// The hosts that the filters exclude only until they are idle.
    pub fn busy_hosts<'t>(&self, table: &HostTable, ranking: &Ranking<'t>) -> Vec<&'t HostView> {
        let hosts = ranking.hosts_excluded_by_filters().filter(|host| is_name_allowed(&self.query, host));
        hosts.filter(|host| self.query.could_become_eligible(host, table)).collect()
    }

    /// False if the user has chosen the host.
    pub fn chooses_by_rank(&self) -> bool {
        matches!(self.options.selection, HostSelectionMode::Best | HostSelectionMode::Sticky)
    }

    pub fn has_candidate_limit(&self) -> bool {
        self.options.max_candidates.is_some()
    }

    pub fn identify_local_host(&self, table: &HostTable) {
        self.local.identify(table, &self.query, &self.login);
    }

    /// Whether work on `host` starts without ssh.
    pub fn is_direct(&self, host: NodeId) -> bool {
        self.local.access(host) == Some(Access::Direct)
    }

    pub fn query(&self) -> &HostQuery {
        &self.query
    }

    pub fn login(&self) -> &LoginSettings {
        &self.login
    }

    pub fn local(&self) -> &LocalHost {
        &self.local
    }

    pub fn console(&self) -> &'a Console {
        self.console
    }

    pub fn limit_to_host(&mut self, host: NodeId) {
        self.query.limit_to_hosts(vec![host]);
    }

    pub fn warn_if_isolated(&mut self) {
        self.query.warns_if_isolated = true;
    }

    pub fn ignore_min_hosts(&mut self) {
        self.query.min = None;
    }

    pub fn set_runner_pid(&mut self, pid: Option<i32>) {
        self.local.runner_pid = pid;
    }

    pub fn stop_reusing_idle_connections(&mut self) {
        if let Some(reuse) = &mut self.options.reuse {
            reuse.should_reuse_idle_connections = false;
        }
    }
}

/// Adds a hint for users who took `-p` for ssh's port option.
pub(crate) fn add_port_hint(failure: Failure, client: &ClientArgs) -> Failure {
    let (Some(port), Exit::NoDaemon | Exit::Refused) = (client.port, failure.exit) else { return failure };
    if gossip_port_hint(port).is_some() {
        return failure;
    }
    Failure {
        hint: format!("-p is the client port of 'peermon daemon -l'; for the ssh port, use -o Port={port}"),
        ..failure
    }
}
