//! Chooses a host, obtains its grant and prepares the ssh command that connects to it.

use std::collections::BTreeMap;
use std::time::Duration;

use super::ssh::candidates::{ProbeResults, keep_trusted_names, probes, report_retry, to_try};
use super::ssh::command::{Login, SshCommand};
use super::ssh::handover::Handover;
use super::ssh::last_host;
use super::ssh::route::Route;
use crate::cli::args::ClientArgs;
use crate::cli::console::Console;
use crate::cli::demo;
use crate::cli::exit::{Exit, Failure};
use crate::cli::host_query::{Question, TableAnswer, place};
use crate::cli::render::{self, table};
use crate::client::{Client, HostTable};
use crate::config::values::Count;
use crate::launch::reserve::{Grant, Reserver};
use crate::model::{HostName, HostView, NodeId, Timestamp};
use crate::os::clock;
use crate::os::net::probe;
use crate::os::process::privileges;
use crate::scheduler::placement::Ranking;
use crate::scheduler::reservation::waiter::QUEUES_MAX;

/// While waiting for other hosts, one whose sshd did not answer is left alone for this long.
const UNREACHABLE_PAUSE: Duration = Duration::from_secs(60);

/// How the host is chosen.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Selection {
    Best,
    /// The user's usual host among the nearly best.
    Sticky,
    Last,
    Named(HostName),
}

/// A chosen host.
#[derive(Debug)]
pub(crate) struct Connection {
    pub host: HostView,
    pub grant: Option<Grant>,
    /// The ssh command up to the destination. The remote command follows.
    pub ssh: SshCommand,
}

/// Finds hosts for one command.
#[derive(Debug)]
pub(crate) struct Launcher<'a> {
    pub question: Question,
    pub login: Login,
    pub selection: Selection,
    /// The number of hosts to try.
    pub tries: Option<Count>,
    pub probes: bool,
    pub counts_as_pending: bool,
    pub verbose: bool,
    /// Hosts that failed, with the reason and the time of the next attempt, if any.
    excluded: BTreeMap<NodeId, (Failure, Option<Timestamp>)>,
    console: &'a Console,
}

impl<'a> Launcher<'a> {
    pub fn new(question: Question, login: Login, console: &'a Console) -> Self {
        Self {
            probes: probes(&question.settings),
            question,
            login,
            selection: Selection::Best,
            tries: None,
            counts_as_pending: true,
            verbose: false,
            excluded: BTreeMap::new(),
            console,
        }
    }

    /// Returns the best host that grants the request and whose sshd answers, waiting as long as `reserver` allows.
    pub fn connect(&mut self, reserver: &mut Reserver) -> Result<Connection, Failure> {
        self.connect_among(reserver, |_| Ok(()))
    }

    /// Like [`Launcher::connect`], but `narrow` can change the ranking of each round, or fail the round.
    pub fn connect_among(
        &mut self,
        reserver: &mut Reserver,
        mut narrow: impl FnMut(&mut Ranking<'_>) -> Result<(), Failure>,
    ) -> Result<Connection, Failure> {
        // Gossip lags behind releases, so hosts whose GPUs look taken are asked too.
        let question = self.question.clone().even_busy();
        loop {
            let TableAnswer { mut client, table, .. } = reserver.begin_round(&question, self.console)?;
            let mut ranking = self.rank(&question, &table, reserver.is_first_round());
            let hosts = narrow(&mut ranking).and_then(|()| self.candidates(&table, &ranking, Some(reserver)));
            let found = hosts.and_then(|hosts| {
                if reserver.needs_grant() {
                    self.first_granted(&hosts, reserver, &mut client, &table)
                } else {
                    self.first_reachable(&hosts)
                }
            });
            match found {
                Ok(connection) => {
                    reserver.cancel(&mut client, |host| host != connection.host.id);
                    if self.counts_as_pending {
                        place(&mut client, [(&connection.host, 1)]);
                    }
                    return Ok(connection);
                }
                Err(why) if why.what == demo::NO_SSH => {
                    reserver.cancel(&mut client, |_| true);
                    return Err(why);
                }
                Err(why) => reserver.end_round(&question, &mut client, &ranking, why, self.console)?,
            }
        }
    }

    /// Returns `count` hosts. It holds no grant while it waits, so competing requests cannot deadlock.
    pub fn connect_all(&mut self, reserver: &mut Reserver, count: usize) -> Result<Vec<Connection>, Failure> {
        let question = self.question.clone().even_busy();
        loop {
            let TableAnswer { mut client, table, .. } = reserver.begin_round(&question, self.console)?;
            let mut ranking = self.rank(&question, &table, reserver.is_first_round());
            let found = question.has_all(&ranking, &table, count);
            match found.and_then(|()| self.all_reachable(&mut ranking, count, reserver, &mut client, &table)) {
                Ok(connections) => {
                    place(&mut client, connections.iter().map(|connection| (&connection.host, 1)));
                    return Ok(connections);
                }
                Err(why) => reserver.end_round(&question, &mut client, &ranking, why, self.console)?,
            }
        }
    }

    /// Returns the best host without contacting it.
    pub fn preview(&self) -> Result<Connection, Failure> {
        let table = self.question.ask(self.console)?.table;
        let host = self.candidates(&table, &self.rank(&self.question, &table, true), None)?[0];
        let route = if self.probes { Route::of(&self.login, host) } else { Route::unprobed(&self.login, host) };
        if self.probes && self.verbose {
            let why = route.connects.as_ref().err().map_or("--print does not connect", String::as_str);
            self.console.say(format_args!("no probe: {why}"));
        }
        Ok(self.connection(host, route))
    }

    /// Returns a grant that no job took over. If the daemon is down, the grant expires instead.
    pub fn abandon(&self, reserver: &mut Reserver) {
        if let Ok(mut client) = Client::connect(&self.question.daemon, &self.question.settings.environment) {
            reserver.cancel(&mut client, |_| true);
        }
    }

    /// Stops choosing `host`. If no other host is eligible, [`Launcher::connect`] fails with `why`.
    pub fn exclude(&mut self, host: NodeId, why: Failure) {
        self.console.warn(format_args!("{}; looking for another host", why.what));
        self.excluded.insert(host, (why, None));
    }

    fn rank<'t>(&self, question: &Question, table: &'t HostTable, explains: bool) -> Ranking<'t> {
        let mut ranking = question.rank(table);
        keep_trusted_names(question, &mut ranking, explains.then_some(self.console));
        if self.selection == Selection::Sticky {
            ranking.stick(&privileges::own_uid().to_string());
        }
        if explains {
            self.console.explain(&question.explanation(&ranking, self.login.naming));
        }
        ranking
    }

    /// Returns at least one host, best first.
    fn candidates<'t>(
        &self,
        table: &'t HostTable,
        ranking: &Ranking<'t>,
        reserver: Option<&Reserver>,
    ) -> Result<Vec<&'t HostView>, Failure> {
        let (mut hosts, limit) = match &self.selection {
            Selection::Named(name) => (vec![last_host::if_up(name.as_str(), "the selected host", table)?], 1),
            Selection::Last => (vec![last_host::find(&self.question.settings.environment, table)?], 1),
            Selection::Best | Selection::Sticky => {
                (ranking.best(usize::MAX), to_try(&self.question, table, ranking, self.tries)?.len())
            }
        };
        let first_failure = hosts.iter().find_map(|host| self.failure(host));
        hosts.retain(|host| self.failure(host).is_none());
        if let Some(why) = first_failure.filter(|_| hosts.is_empty()) {
            return Err(why.clone());
        }
        match reserver.filter(|reserver| reserver.needs_grant()) {
            Some(reserver) => {
                hosts = reserver.order(hosts);
                hosts.truncate(if self.tries.is_some() { limit } else { limit.max(QUEUES_MAX) });
            }
            None => hosts.truncate(limit),
        }
        if self.verbose && reserver.is_none_or(Reserver::is_first_round) {
            let fields = table::columns(&[], self.login.naming, &table.hosts);
            self.console.explain(&table::hosts(&hosts, &fields, render::Style::Plain));
        }
        Ok(hosts)
    }

    /// Why `host` is excluded at present.
    fn failure(&self, host: &HostView) -> Option<&Failure> {
        let (why, retry) = self.excluded.get(&host.id)?;
        retry.is_none_or(|at| clock::now() < at).then_some(why)
    }

    /// Probes only once enough hosts have agreed, because sshd penalises connections that are not used.
    fn all_reachable(
        &mut self,
        ranking: &mut Ranking<'_>,
        count: usize,
        reserver: &mut Reserver,
        client: &mut Client,
        table: &HostTable,
    ) -> Result<Vec<Connection>, Failure> {
        let mut probed = BTreeMap::new();
        loop {
            let failure = ranking.eligible.iter().find_map(|ranked| self.failure(ranked.host));
            ranking.eligible.retain(|ranked| self.failure(ranked.host).is_none());
            if let Some(why) = failure.filter(|_| ranking.eligible.len() < count) {
                return Err(why.clone());
            }
            let (mut hosts, mut grants) = (ranking.best(usize::MAX), BTreeMap::new());
            if reserver.needs_grant() {
                let taken = reserver.take_all(client, ranking, |taken| taken.len() == count, self.console);
                grants.extend(taken.ok_or_else(|| reserver.refusal(table))?);
                hosts.retain(|host| grants.contains_key(&host.id));
            }
            let mut connections = Vec::new();
            for host in hosts.into_iter().take(count) {
                match probed.remove(&host.id).map_or_else(|| self.first_reachable(&[host]), Ok) {
                    Ok(connection) => connections.push(Connection { grant: grants.remove(&host.id), ..connection }),
                    Err(why) if why.what == demo::NO_SSH => return Err(why),
                    Err(why) => {
                        reserver.cancel(client, |asked| asked == host.id);
                        self.excluded.insert(host.id, (why, Some(clock::now().after(UNREACHABLE_PAUSE))));
                    }
                }
            }
            if connections.len() == count {
                return Ok(connections);
            }
            probed.extend(connections.into_iter().map(|connection| (connection.host.id, connection)));
        }
    }

    fn first_granted(
        &mut self,
        hosts: &[&HostView],
        reserver: &mut Reserver,
        client: &mut Client,
        table: &HostTable,
    ) -> Result<Connection, Failure> {
        let mut failure = None;
        for host in hosts {
            let Some(grant) = reserver.ask(client, host, self.console) else { continue };
            match self.first_reachable(&[host]) {
                Ok(connection) => return Ok(Connection { grant: Some(grant), ..connection }),
                Err(why) if why.what == demo::NO_SSH => return Err(why),
                Err(why) => {
                    reserver.cancel(client, |asked| asked == host.id);
                    self.excluded.insert(host.id, (why.clone(), Some(clock::now().after(UNREACHABLE_PAUSE))));
                    failure = Some(why);
                }
            }
        }
        Err(failure.filter(|_| !reserver.has_prospect()).unwrap_or_else(|| reserver.refusal(table)))
    }

    /// Probes the hosts in order and hands the first successful connection to ssh.
    fn first_reachable(&self, candidates: &[&HostView]) -> Result<Connection, Failure> {
        if !self.probes {
            return Ok(self.connection(candidates[0], Route::unprobed(&self.login, candidates[0])));
        }
        let (handover, console) = (Handover::prepare(), self.console);
        let mut routes: Vec<Option<Route>> = vec![None; candidates.len()];
        let target = |index: usize| {
            let mut route = Route::of(&self.login, candidates[index]);
            if let (Ok(_), Err(why)) = (&route.connects, &handover) {
                route.connects = Err(why.clone());
            }
            if let Some(why) = route.connects.as_ref().err().filter(|_| self.verbose) {
                console.say(format_args!("no probe: {why}"));
            }
            routes[index].insert(route).target()
        };
        let is_demo = demo::is_demo(&self.question.daemon);
        let outcome = probe::first_to_greet(candidates.len(), target, |answers| {
            if !is_demo {
                report_retry(candidates, answers, console);
            }
        });
        let ports = routes.iter().map(|route| route.as_ref().map_or(0, |route| route.port)).collect();
        let results = ProbeResults { candidates, ports, answers: &outcome.answers };
        if is_demo && !outcome.answers.contains(&probe::ProbeResult::Taken) {
            return Err(Failure::new(results.failure().exit, demo::NO_SSH, ""));
        }
        let taken = results.taken(console)?;
        let route = routes[taken].take().expect("the chosen host was probed");
        // If the handover fails, ssh opens its own connection.
        let handover = outcome.connection.zip(handover.ok());
        let options = handover.and_then(|(socket, handover)| handover.give(&socket, route.keep_alive).ok());
        let connection = self.connection(candidates[taken], route);
        Ok(Connection { ssh: connection.ssh.with(options.as_ref().map_or(&[], |options| &options[..])), ..connection })
    }

    /// Disables configured agent and X11 forwarding if only the host itself vouches for its name.
    fn connection(&self, host: &HostView, mut route: Route) -> Connection {
        if self.question.settings.files.ssh.names.is_none() && !route.forwarded.is_empty() {
            self.console.say(format_args!(
                "disabled {} because the name {} does not resolve to that host; list trusted names in [ssh] names",
                route.forwarded.join(" and "),
                host.name,
            ));
            route
                .options
                .extend(route.forwarded.iter().flat_map(|keyword| ["-o".into(), format!("{keyword}=no").into()]));
        }
        Connection { host: host.clone(), grant: None, ssh: SshCommand::new(&self.login, &route) }
    }
}

/// Adds a hint for users who took `-p` for ssh's port option.
pub(crate) fn explain_port(failure: Failure, client: &ClientArgs) -> Failure {
    let Some(port) = client.port.filter(|_| matches!(failure.exit, Exit::NoDaemon | Exit::Refused)) else {
        return failure;
    };
    Failure {
        hint: format!("-p is the client port of 'peermon daemon -l'; for the ssh port, use -o Port={port}"),
        ..failure
    }
}
