//! `peermon drain` and `peermon undrain`: stop and resume sending new work to hosts.
//!
//! `targets` separates the hosts from the reason. This host is changed through its daemon, and the others by `remote`,
//! which runs this command there over ssh.

pub mod args;
mod list;
mod remote;
mod targets;

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::thread;
use std::time::{Duration, Instant};

use crate::cli::args::ClientArgs;
use crate::cli::console::Console;
use crate::cli::down_hosts;
use crate::cli::exit::{Exit, Failure};
use crate::cli::render::fold::{CommonDomain, fold_with_domains};
use crate::cli::settings::LoadedSettings;
use crate::cli::time;
use crate::client::{Client, ClientError, DaemonSelector, DrainOrder, HostTable};
use crate::config::ssh_hosts::SshHost;
use crate::facts::{drain_of, sanitize_drain_reason};
use crate::model::{HostView, NodeId};
use crate::os::process::{privileges, processes};
use args::{DrainArgs, UndrainArgs};
use remote::SshDrainClient;

/// The largest JSON request on standard input.
const MAX_REQUEST_BYTES: u64 = 1_024;

/// How long to wait for a change to appear in the local table. Gossip normally needs less than a second.
const PROPAGATION_TIMEOUT: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Drains hosts, or lists the drained ones.
pub fn run(args: &DrainArgs, console: &Console) -> Result<Exit, Failure> {
    let local_daemon = LocalDaemon::new(&args.client, console)?;
    if args.stdin {
        let drain_request = serde_json::from_reader(io::stdin().take(MAX_REQUEST_BYTES))
            .map_err(|error| Failure::new(Exit::Usage, format_args!("invalid drain request on stdin: {error}"), ""))?;
        return local_daemon.send_drain_request(Some(&drain_request)).map(|()| Exit::Success);
    }

    targets::reject_unquoted_time(args.until.as_deref(), &args.words)?;
    // Without `--reason`, the last word is the reason and the others are hosts: `drain lab1 lab2 repair`.
    let (raw_reason, host_args) = match (&args.reason, args.words.split_last()) {
        _ if args.list => return print_drained_hosts(&args.words, &local_daemon, console),
        (Some(reason), _) => (reason, &args.words[..]),
        (None, Some(split)) => split,
        (None, None) if args.until.is_some() => return Err(missing_reason_error()),
        (None, None) => return print_drained_hosts(&[], &local_daemon, console),
    };

    let reason = sanitize_drain_reason(raw_reason);
    if reason.is_empty() {
        return Err(missing_reason_error());
    }
    let hosts = targets::parse_hosts(host_args)?;
    let until = args.until.as_deref().map(time::parse_future_time).transpose()?;

    let table = local_daemon.fetch_table_if_running()?;
    // Catch a forgotten reason or missing quotes, which would turn a host into the reason or words of the reason into
    // hosts.
    if args.reason.is_none() {
        targets::reject_implausible_reason(raw_reason, &hosts, table.as_ref())?;
    }
    if let Some(table) = &table {
        targets::check_any_host_known(&hosts, table, args.reason.is_none().then_some(&args.words[..]))?;
        if args.reason.is_some() && !raw_reason.contains(' ') {
            targets::reject_unquoted_reason(&hosts, table, &args.words)?;
        }
        targets::reject_stray_word(&hosts, table, host_args)?;
    }

    if reason != raw_reason.trim() {
        console.warn(format_args!("the reason is too long or has control characters; it was shortened to '{reason}'"));
    }
    let user = std::env::var("SUDO_USER").unwrap_or_else(|_| processes::user_name(privileges::current_uid()));
    apply_drain_change(&hosts, Some(&DrainOrder { by: user, reason, until }), table.as_ref(), &local_daemon, console)
}

/// Returns hosts to service.
pub fn run_undrain(args: &UndrainArgs, console: &Console) -> Result<Exit, Failure> {
    let hosts = targets::parse_hosts(&args.hosts)?;
    let local_daemon = LocalDaemon::new(&args.client, console)?;
    let table = local_daemon.fetch_table_if_running()?;
    if let Some(table) = &table {
        targets::check_any_host_known(&hosts, table, None)?;
        targets::reject_stray_word(&hosts, table, &args.hosts)?;
    }
    apply_drain_change(&hosts, None, table.as_ref(), &local_daemon, console)
}

fn missing_reason_error() -> Failure {
    Failure::new(Exit::Usage, "a reason is required", "usage: peermon drain [HOSTS]... --reason TEXT")
}

fn print_drained_hosts(host_args: &[String], local_daemon: &LocalDaemon, console: &Console) -> Result<Exit, Failure> {
    let hosts = targets::parse_hosts(host_args)?;
    let table = local_daemon.fetch_full_table()?;
    targets::check_hosts_known(&hosts, &table, None)?;

    let mut rows: Vec<&HostView> = if hosts.is_empty() {
        table.hosts.iter().collect()
    } else {
        hosts.iter().filter_map(|host| targets::find_host(&host.host(), &table)).collect()
    };
    let domain = CommonDomain::of(&table.hosts);
    let unknown_names = domain.fold(rows.iter().filter(|host| host.lacks_readings()).map(|host| host.name.as_str()));
    rows.retain(|host| list::is_listed(host, &table));
    console.print(&list::render(&rows))?;

    let down_names = domain.fold(rows.iter().filter(|host| !host.state.is_available()).map(|host| host.name.as_str()));
    if !down_names.is_empty() {
        console.info(format_args!("down, listed with their last known drain: {down_names}"));
    }
    if !unknown_names.is_empty() {
        console.info(format_args!("down, and possibly drained: {unknown_names}"));
    }
    Ok(Exit::Success)
}

/// Drains `hosts`, or this host if there are none. Undrains them if `drain_request` is `None`.
fn apply_drain_change(
    hosts: &[SshHost],
    drain_request: Option<&DrainOrder>,
    table: Option<&HostTable>,
    local_daemon: &LocalDaemon,
    console: &Console,
) -> Result<Exit, Failure> {
    let local_id = table.map(|table| table.own);
    let find_host_id = |host: &SshHost| Some(targets::find_host(&host.host(), table?)?.id);
    // Separate the remote hosts from the names of this host, which go straight to `updated_hosts`. Remote hosts are
    // added there once they succeed. Without a table, every named host counts as remote.
    let (mut remote_hosts, mut updated_hosts): (Vec<_>, Vec<_>) =
        hosts.iter().partition(|host| local_id.is_none() || find_host_id(host) != local_id);
    let remote = if remote_hosts.is_empty() {
        None
    } else {
        Some(SshDrainClient::new(&local_daemon.args, &local_daemon.settings, &local_daemon.daemon)?)
    };

    if hosts.is_empty() || !updated_hosts.is_empty() {
        match local_daemon.send_drain_request(drain_request) {
            // If the local daemon refuses, use ssh for this host too. The login or sudo rule for the others probably
            // covers it.
            Err(failure) if failure.exit == Exit::Refused && remote.is_some() => {
                remote_hosts.append(&mut updated_hosts)
            }
            result => result?,
        }
    }

    let (updated_remote_hosts, result) =
        remote.map_or((Vec::new(), Ok(())), |remote| remote.send_drain_requests(&remote_hosts, drain_request, table));
    updated_hosts.extend(updated_remote_hosts);

    let (names, changed_ids): (String, Vec<NodeId>) = if hosts.is_empty() {
        ("this host".to_owned(), local_id.into_iter().collect())
    } else {
        let names: Vec<String> = updated_hosts.iter().map(|host| host.host()).collect();
        (
            fold_with_domains(names.iter().map(String::as_str)),
            updated_hosts.into_iter().filter_map(find_host_id).collect(),
        )
    };
    if let (Some(table), Some(drain_request)) = (table, drain_request) {
        warn_about_replaced_drains(table, &changed_ids, drain_request, console);
    }
    if !names.is_empty() {
        let unconfirmed_hosts = local_daemon.wait_until_drain_propagates(&changed_ids, drain_request);
        print_drain_result(
            &names,
            drain_request,
            &unconfirmed_hosts,
            console.is_stderr_terminal() || result.is_err(),
            console,
        );
    }
    result.map(|()| Exit::Success)
}

/// Warns about the changed hosts that a user had drained for another reason. `table` predates the change.
fn warn_about_replaced_drains(table: &HostTable, changed_ids: &[NodeId], order: &DrainOrder, console: &Console) {
    let mut names_by_drain: BTreeMap<_, Vec<&str>> = BTreeMap::new();
    for host in table.hosts.iter().filter(|host| changed_ids.contains(&host.id)) {
        if let Some(drain) = drain_of(host).filter(|drain| drain.is_manual() && drain.reason != order.reason) {
            names_by_drain.entry((drain.author, drain.reason)).or_default().push(host.name.as_str());
        }
    }

    for ((author, reason), names) in names_by_drain {
        let names = CommonDomain::of(&table.hosts).fold(names);
        console.warn(format_args!("replaced {author}'s drain of {names}: {reason}"));
    }
}

/// Confirms the change to the hosts `names`. Unless `is_verbose`, prints only an expiry time or a warning.
fn print_drain_result(
    names: &str,
    drain_request: Option<&DrainOrder>,
    unconfirmed_hosts: &[HostView],
    is_verbose: bool,
    console: &Console,
) {
    match drain_request {
        Some(DrainOrder { reason, until: Some(until), .. }) => {
            console.info(format_args!("drained {names} until {}: {reason}", time::format_local_time(*until)));
        }
        Some(DrainOrder { reason, .. }) if is_verbose => console.info(format_args!("drained {names}: {reason}")),
        None if !unconfirmed_hosts.is_empty() => console.warn(format_args!(
            "still drained: {}; 'peermon drain --list' shows whether a file or a health check is the cause",
            fold_with_domains(unconfirmed_hosts.iter().map(|host| host.name.as_str()))
        )),
        None if is_verbose => console.info(format_args!("returned {names} to service")),
        Some(_) | None => {}
    }
}

struct LocalDaemon {
    args: ClientArgs,
    settings: LoadedSettings,
    daemon: DaemonSelector,
}

impl LocalDaemon {
    fn new(client: &ClientArgs, console: &Console) -> Result<Self, Failure> {
        let settings = LoadedSettings::load(console)?;
        Ok(Self { args: client.clone(), daemon: settings.daemon(client)?, settings })
    }

    fn fetch_table(&self) -> Result<HostTable, Failure> {
        Ok(self.settings.request(&self.daemon, Client::hosts)?.reply)
    }

    /// Includes hosts that have been down for long, so that their names are not taken for a reason.
    fn fetch_full_table(&self) -> Result<HostTable, Failure> {
        Ok(down_hosts::with_expired_hosts(&self.settings, &self.daemon, self.fetch_table()?))
    }

    /// Other hosts can be drained from a machine that runs no daemon, or only another user's.
    fn fetch_table_if_running(&self) -> Result<Option<HostTable>, Failure> {
        match Client::connect(&self.daemon, &self.settings.environment).map(drop) {
            Err(ClientError::NoDaemon(_) | ClientError::Untrusted(_)) => Ok(None),
            Ok(()) | Err(_) => self.fetch_full_table().map(Some),
        }
    }

    fn send_drain_request(&self, drain_request: Option<&DrainOrder>) -> Result<(), Failure> {
        let request = |client: &mut Client| match client.drain(drain_request.cloned()) {
            // Members of group peermon-admin use a separate socket.
            Err(ClientError::Refused(reason)) => {
                let admin_client =
                    client.admin_socket().and_then(|socket| Client::connect(&socket, &self.settings.environment).ok());
                admin_client.map_or(Err(ClientError::Refused(reason)), |mut admin_client| {
                    admin_client.drain(drain_request.cloned())
                })
            }
            result => result,
        };
        self.settings.request(&self.daemon, request).map(drop)
    }

    /// Waits until the table shows the change, so that the next command sees it. Returns the hosts for which it does not.
    fn wait_until_drain_propagates(&self, ids: &[NodeId], drain_request: Option<&DrainOrder>) -> Vec<HostView> {
        let deadline = Instant::now() + PROPAGATION_TIMEOUT;
        let expected_drain = drain_request.map(|drain_request| (drain_request.reason.clone(), drain_request.until));
        loop {
            let mut hosts = self.fetch_table().map(|table| table.hosts).unwrap_or_default();
            hosts.retain(|host| {
                ids.contains(&host.id) && drain_of(host).map(|drain| (drain.reason, drain.until)) != expected_drain
            });
            if hosts.is_empty() || Instant::now() >= deadline {
                return hosts;
            }
            thread::sleep(POLL_INTERVAL);
        }
    }
}
