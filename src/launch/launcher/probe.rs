//! Finds the first candidate whose sshd answers, and builds the ssh command for it.
//!
//! The probe is a TCP connection, which ssh then takes over. A host is not probed if it needs no ssh, if an earlier
//! job's connection is reused, or if ssh must connect by itself, as through a proxy.

use std::cell::OnceCell;
use std::collections::BTreeMap;

use super::Launcher;
use crate::cli::demo;
use crate::cli::exit::Failure;
use crate::cli::ignore_error;
use crate::launch::local::{self, Access};
use crate::launch::ssh::candidates::{ProbeResults, is_probing_enabled, report_retry};
use crate::launch::ssh::command::{LoginSettings, SshCommand};
use crate::launch::ssh::effective::EffectiveConfig;
use crate::launch::ssh::forwarding::report_disabled_forwardings;
use crate::launch::ssh::handover::SshSocketPasser;
use crate::launch::ssh::reuse::PooledConnection;
use crate::launch::ssh::route::{NameStatus, Route};
use crate::model::HostView;
use crate::os::net::probe;
use crate::os::process::privileges;
use crate::scheduler::placement::Ranking;

/// For a check of unattended logins. A shared connection would hide a login that needs the user.
const UNATTENDED_CHECK_OPTIONS: [&str; 2] = ["BatchMode=yes", "ControlPath=none"];
const CHECK_TIMEOUT_OPTION: &str = "ConnectTimeout=15";

/// A chosen host.
#[derive(Debug)]
pub(crate) struct Destination {
    pub host: HostView,
    /// `None` if the work starts on this machine without ssh.
    pub ssh: Option<SshConnection>,
}

/// How ssh logs in to a chosen host.
#[derive(Debug)]
pub(crate) struct SshConnection {
    /// The ssh command up to the destination. The remote command follows.
    pub command: SshCommand,
    /// Why the host's name is not trusted, if it is not. Configured agent and X11 forwarding is then turned off, and a
    /// job's environment may be withheld.
    pub distrust_reason: Option<String>,
    pub name_status: NameStatus,
    /// The name of the user's own account, in case it cannot be looked up.
    known_account: Option<String>,
    /// ssh's configuration for the host, if it is known.
    pub config: Option<EffectiveConfig>,
    pub pooled: Option<PooledConnection>,
}

/// The account to which ssh logs in.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum LoginAccount {
    Own,
    Other(String),
    /// This process cannot look up its user.
    UnknownToUs,
    /// `ssh -G` has failed.
    UnknownToSsh,
}

impl SshConnection {
    pub fn account(&mut self) -> LoginAccount {
        let config = self.config.get_or_insert_with(|| self.command.effective_config());
        let user = config.user.clone().or_else(|| self.command.requested_user());
        let own_name = || privileges::current_user().map(|own| own.name).or(self.known_account.clone());

        match user.map(|user| (own_name(), user)) {
            Some((Some(own), user)) if own != user => LoginAccount::Other(user),
            _ if config.has_failed => LoginAccount::UnknownToSsh,
            Some((None, _)) => LoginAccount::UnknownToUs,
            _ => LoginAccount::Own,
        }
    }

    /// Keeps the login off the user's own `ControlMaster`. ssh checks no host key on a shared connection, which may have
    /// been opened to that address under another name.
    pub fn avoid_control_master(&mut self) {
        let config = self.config.get_or_insert_with(|| self.command.effective_config());
        if config.values("controlpath").any(|path| path != "none") {
            self.command = self.command.clone().with_options(&[("ControlPath", "none".to_owned())]);
            self.config = None;
        }
    }

    /// Keeps ssh from asking about an unknown key, and so from recording it.
    pub fn require_known_key(&mut self) {
        self.command = self.command.clone().with_options(&[("StrictHostKeyChecking", "yes".to_owned())]);
    }

    /// Whether ssh refuses a host key that the user has not accepted. `accept-new` does not count, because with it any
    /// earlier login has recorded a stranger's key.
    pub fn checks_host_key(&mut self) -> bool {
        let config = self.config.get_or_insert_with(|| self.command.effective_config());
        config.values("stricthostkeychecking").any(|value| matches!(value, "true" | "yes" | "ask"))
    }
}

impl LoginAccount {
    /// Why the account is not known to be the user's own, if it is not.
    pub fn problem(&self) -> Option<String> {
        match self {
            Self::Own => None,
            Self::Other(user) => Some(format!("the login is to another account ({user})")),
            Self::UnknownToUs => Some(format!("your account (uid {}) cannot be looked up", privileges::current_uid())),
            Self::UnknownToSsh => {
                Some("'ssh -G' fails: it cannot look up your account, or its configuration is wrong".to_owned())
            }
        }
    }
}

impl Launcher<'_> {
    /// Probes the hosts in order and hands the first successful connection to ssh. `have_failed_before` means that the
    /// user has already seen all of them fail. If none answers this time either, they are not listed again.
    pub fn probe(&self, candidates: &[&HostView], have_failed_before: bool) -> Result<Destination, Failure> {
        if self.is_direct(candidates[0].id) {
            return Ok(Destination { host: candidates[0].clone(), ssh: None });
        }
        if !self.should_probe() {
            let mut route = self.route(&self.login, candidates[0]);
            let pooled = self.take_pooled_connection(candidates[0], &mut route);
            let ssh = SshConnection { pooled, ..self.build_ssh_connection(&self.login, candidates[0], route) };
            return Ok(Destination { host: candidates[0].clone(), ssh: Some(ssh) });
        }

        let socket_passer = OnceCell::new();
        let console = self.console;
        let mut routes: Vec<Option<Route>> = vec![None; candidates.len()];
        let mut pooled = BTreeMap::new();
        // Tells the probe where to connect when a candidate's turn comes. Each `Err` below is a reason to accept the
        // host without a probe.
        let target = |index: usize| {
            if self.is_direct(candidates[index].id) {
                return probe::ProbeTarget::SkipProbe;
            }

            let mut route = self.route(&self.login, candidates[index]);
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
            if let Err(reason) = &route.probe_addresses {
                self.explain_missing_probe(reason);
            }
            match &route.probe_addresses {
                Ok(addresses) => {
                    tracing::debug!("probing {} at {addresses:?}, port {}", candidates[index].name, route.port)
                }
                Err(reason) => tracing::debug!("not probing {}: {reason}", candidates[index].name),
            }
            routes[index].insert(route).probe_target()
        };

        let outcome = probe::find_first_responsive(candidates.len(), target, |probe_results| {
            report_retry(candidates, probe_results, console);
        });
        for (host, result) in candidates.iter().zip(&outcome.results) {
            if *result != probe::ProbeResult::NotTried {
                tracing::debug!("result for {}: {result:?}", host.name);
            }
        }

        let ports = routes.iter().map(|route| route.as_ref().map_or(0, |route| route.port)).collect();
        let results = ProbeResults { candidates, ports, results: &outcome.results };
        if have_failed_before && !outcome.results.contains(&probe::ProbeResult::Chosen) {
            return Err(self.explain_local_login(results.no_host_answered_error(), candidates));
        }
        let chosen = results.chosen_index(console).map_err(|failure| self.explain_local_login(failure, candidates))?;
        if self.is_direct(candidates[chosen].id) {
            return Ok(Destination { host: candidates[chosen].clone(), ssh: None });
        }

        let mut route = routes[chosen].take().expect("the chosen host was probed");
        // If the handover fails, ssh opens its own connection.
        let socket_passer = outcome.connection.zip(socket_passer.into_inner().and_then(Result::ok));
        let options = socket_passer.and_then(|(socket, passer)| {
            let options = passer.send_connection(&socket, route.keep_alive);
            ignore_error("hand the connection to ssh", options.as_ref());
            options.ok()
        });

        // The name did not resolve just now, but ssh can still use it: with the probe's connection, it looks nothing
        // up.
        if options.is_some() && route.name_status == NameStatus::Remembered {
            route.keep_name();
        }

        let mut ssh = self.build_ssh_connection(&self.login, candidates[chosen], route);
        ssh.command = ssh.command.with_options(options.as_ref().map_or(&[], |options| &options[..]));
        ssh.pooled = pooled.remove(&chosen);
        Ok(Destination { host: candidates[chosen].clone(), ssh: Some(ssh) })
    }

    /// Returns the ssh command for `host` without contacting it.
    pub fn plan_command(&self, host: &HostView) -> SshCommand {
        let route = self.route(&self.login, host);
        if self.should_probe() {
            let reason = route.probe_addresses.as_ref().err().map_or("--print does not connect", String::as_str);
            self.explain_missing_probe(reason);
        }
        self.build_ssh_connection(&self.login, host, route).command
    }

    /// Returns a new connection to `host`, for a login that reserves and starts nothing.
    pub fn connection_for_check(&self, host: &HostView, is_unattended: bool) -> Destination {
        if self.is_direct(host.id) {
            return Destination { host: host.clone(), ssh: None };
        }

        let mut login = self.login.clone();
        if is_unattended {
            login.options.options.extend(UNATTENDED_CHECK_OPTIONS.map(Into::into));
        }
        login.options.options.push(CHECK_TIMEOUT_OPTION.into());

        let route = self.route(&login, host);
        Destination { host: host.clone(), ssh: Some(self.build_ssh_connection(&login, host, route)) }
    }

    /// Renews the remembered names of all hosts that may get work now or later, best first. This can take seconds.
    pub fn refresh_names(&self, ranking: &Ranking<'_>) {
        let mut hosts = ranking.best(usize::MAX);
        hosts.extend(ranking.excluded.iter().map(|(host, _)| *host));
        hosts.retain(|host| !host.collector && !self.is_trusted_without_lookup(host));
        if let Some(names) = &self.login.known_names {
            names.refresh(hosts);
        }
    }

    /// With `--verbose`, prints why a host is not probed, except in the demo, whose hosts have no sshd.
    fn explain_missing_probe(&self, reason: &str) {
        if self.options.verbose && !demo::is_demo(&self.query.daemon) {
            self.console.info(format_args!("no probe: {reason}"));
        }
    }

    fn should_probe(&self) -> bool {
        is_probing_enabled(&self.query.settings) && !self.options.no_probe
    }

    fn route(&self, login: &LoginSettings, host: &HostView) -> Route {
        let find_route = if self.should_probe() { Route::resolve } else { Route::without_probing };
        let route = find_route(login, host);

        if route.name_status == NameStatus::Unanswered
            && self.options.needs_trusted_name
            && !self.is_trusted_without_lookup(host)
            && let Some(names) = &login.known_names
        {
            names.refresh(vec![host]);
            return find_route(login, host);
        }
        route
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
        let reuse = self.options.reuse.as_ref()?;
        // A remembered name gets no pooled connection. The pool would file it under the host's address, but ssh may
        // open it by name (`Route::keep_name`), for which a `Match host` block can select another account.
        let result = if route.name_status == NameStatus::Remembered {
            Err("the host's name does not resolve at present")
        } else {
            reuse.take_connection(&self.login, host, route, self.console)
        };
        if self.options.verbose
            && let Err(reason) = &result
        {
            self.console.info(format_args!("no connection reuse: {reason}"));
        }
        result.ok()
    }

    /// Whether the name of `host` is trusted even if it does not resolve to the host's address. That holds if the user
    /// lists the trusted names in `[ssh] names`, or if plain `ssh` logs in to this machine itself.
    fn is_trusted_without_lookup(&self, host: &HostView) -> bool {
        if self.query.settings.files.ssh.names.is_some() {
            return true;
        }
        // A machine's own name often resolves only to a loopback address. Another client than ssh may connect anywhere.
        self.login.program == "ssh"
            && self.local.access(host.id).is_some()
            && local::is_daemon_on_this_machine(&self.query)
    }

    /// Disables configured agent and X11 forwarding if only the host itself vouches for its name.
    fn build_ssh_connection(&self, login: &LoginSettings, host: &HostView, mut route: Route) -> SshConnection {
        let mut distrust_reason = route.name_status.problem(&host.name);
        if distrust_reason.is_some() && self.is_trusted_without_lookup(host) {
            distrust_reason = None;
        }

        if let Some(reason) = &distrust_reason {
            report_disabled_forwardings(&route.forwardings_to_unverified_host, login, reason, self.console);
            route.options.extend(
                route
                    .forwardings_to_unverified_host
                    .iter()
                    .flat_map(|keyword| ["-o".into(), format!("{keyword}=no").into()]),
            );
        }

        let command = SshCommand::for_route(login, &route);
        let known_account = login.known_account().map(str::to_owned);
        let Route { name_status, config, .. } = route;
        SshConnection { command, distrust_reason, name_status, known_account, config, pooled: None }
    }
}
