//! `peermon ssh-config prepare`: records unknown host keys and tests an unattended login to every host.
//!
//! Gossip supplies only names and addresses. Keys come from the hosts' sshd.

use std::collections::BTreeMap;
use std::io::{self, IsTerminal};
use std::path::PathBuf;

use super::args::PrepareArgs;
use super::reboot;
use crate::admin::deploy::parallel;
use crate::cli::args::ChooseArgs;
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cli::host_query::HostQuery;
use crate::cli::render::fold::fold_with_domains;
use crate::cli::{demo, reminder};
use crate::client::HostTable;
use crate::commands::mpigen::names::share_host_keys;
use crate::commands::run::prepare::open_known_names;
use crate::config::export::Export;
use crate::jobs::caller::trust::{Distrust, DistrustCause};
use crate::jobs::detached;
use crate::launch::launcher::{LaunchOptions, Launcher};
use crate::launch::local::{LocalHost, Work};
use crate::launch::ssh::alias::failure_from_write_error;
use crate::launch::ssh::command::{LoginSettings, SshCommand};
use crate::launch::ssh::effective::{EffectiveConfig, split_paths};
use crate::launch::ssh::login_error::{LoginError, TOO_MANY_KEYS_HINT, TOO_MANY_KEYS_MESSAGE};
use crate::launch::ssh::options::SshOptions;
use crate::launch::ssh::refusals;
use crate::launch::ssh::route::{LOOKUP_TIMEOUT, NameStatus, Route};
use crate::launch::ssh::unattended::{COMMAND_IGNORED, HostKey, LoginOutcome, SshAgentState, try_login};
use crate::model::HostView;
use crate::os::net::resolver::PendingNameLookups;
use crate::os::shell;

/// Stays below the ten unauthenticated connections that a jump host's sshd accepts by default (MaxStartups).
const CONCURRENT_LOGINS_MAX: usize = 8;

const NO_USER_KEY_CAUSE: &str = "Permission denied";

enum LoginCheckResult {
    Succeeded,
    NeedsForwardedAgent { fix: String },
    UnknownKey(HostKey),
    NoUserKey { fix: String },
    OtherFailure { cause: String, fix: String },
}

impl LoginCheckResult {
    /// Why the login has failed. An unknown host key does not count, because no login was attempted.
    fn failure_cause(&self) -> Option<&str> {
        match self {
            Self::NoUserKey { .. } => Some(NO_USER_KEY_CAUSE),
            Self::OtherFailure { cause, .. } => Some(cause),
            Self::Succeeded | Self::NeedsForwardedAgent { .. } | Self::UnknownKey(_) => None,
        }
    }
}

pub(super) fn run(args: &PrepareArgs, console: &Console) -> Result<Exit, Failure> {
    let PrepareArgs { yes, exclude, filters, pool, login, options, jump, config, client } = args.clone();
    let choose = ChooseArgs { exclude, filters, pool, ..ChooseArgs::default() };
    let query = HostQuery::from_args(&choose, &client, console)?;
    let table = query.fetch_known_hosts(console)?.table;
    if demo::is_demo(&query.daemon) {
        console.info("nothing to prepare: the demo's simulated hosts need no keys");
        return Ok(Exit::Success);
    }

    let login =
        LoginSettings::new(&query.settings, SshOptions { login, options, jump, config, ..SshOptions::default() });
    let agent = SshAgentState::detect();
    let are_names_listed = query.settings.files.ssh.names.is_some();
    let check_logins = |hosts: Vec<_>| {
        let outcomes = parallel::map(&hosts, CONCURRENT_LOGINS_MAX, (console, "logging in"), |host: &&HostView| {
            check_login(&login, host, agent, are_names_listed).unwrap_or_else(|error| LoginCheckResult::OtherFailure {
                cause: format!("cannot try the login ({error})"),
                fix: format!("check that 'ssh {} true' works", host.name),
            })
        });
        hosts.into_iter().zip(outcomes).collect::<Vec<(&HostView, LoginCheckResult)>>()
    };

    // Try every host, and try again where a key was unknown and has been recorded.
    let mut results = check_logins(select_hosts(&query, &table, console)?);
    if save_unknown_host_keys(&results, yes, console)? {
        let hosts_with_new_keys =
            results.extract_if(.., |(_, outcome)| matches!(outcome, LoginCheckResult::UnknownKey(_)));
        let retry_results = check_logins(hosts_with_new_keys.map(|(host, _)| host).collect());
        results.extend(retry_results);
    }

    // Record the keys also under the addresses and short names that `mpirun` will use.
    let verified = results.iter().filter(|(_, result)| {
        matches!(result, LoginCheckResult::Succeeded | LoginCheckResult::NeedsForwardedAgent { .. })
    });
    if let Err(failure) = share_host_keys(&verified.map(|(host, _)| *host).collect::<Vec<_>>(), &table, &login, console)
    {
        console.warn(format_args!("mpirun's logins may fail: {}", failure.message));
    }

    // Remember which hosts failed, so that later logins try them last. Results for another account (`-l`) do not count.
    if login.options.login.is_none() {
        for (host, result) in &results {
            let has_failed = result.failure_cause().is_some();
            refusals::record_login(&query.settings.environment, host.id, has_failed);
        }
    }
    detached::forget_refused_logins(&query.settings.environment, console);

    // A failed login to this host is not an error if jobs start here without ssh. It was tested because hosts that
    // share the home directory need its key.
    let local = LocalHost::new(Work::Job);
    local.identify(&table, &query, &login);
    let is_optional_failure = |(host, result): &mut (&HostView, LoginCheckResult)| {
        local.id_if_ssh_is_optional() == Some(host.id) && result.failure_cause().is_some()
    };
    for (host, result) in results.extract_if(.., is_optional_failure) {
        console.print(&format!("No login is needed: {} (this host)\n", host.name))?;
        if let Some(cause) = result.failure_cause()
            && table.hosts.len() > 1
        {
            console.warn(format_args!("jobs from other hosts may not reach {}: {cause}", host.name));
        }
    }

    let report = report_login_results(&results, console);
    // The reminder stays if no login of the user's own account was needed.
    if report.is_ok() && !results.is_empty() && login.options.login.is_none() {
        reminder::dismiss_launcher_logins_reminder(&query.settings.environment);
    }
    if report.is_ok() || results.iter().any(|(_, result)| matches!(result, LoginCheckResult::Succeeded)) {
        let needs_logins = local.id_if_ssh_is_optional().is_none() || table.hosts.len() > 1;
        reboot::offer_crontab_line(needs_logins, !yes, console)?;
    }

    let hosts: Vec<&HostView> = results.iter().map(|(host, _)| *host).collect();
    match (report, check_trust(&hosts, &table, &query, &login, console)) {
        (report, Ok(())) => report,
        (Ok(_), Err(distrust)) => Err(distrust),
        (Err(failure), Err(distrust)) => {
            console.print_failure(&distrust);
            Err(failure)
        }
    }
}

/// Fails if jobs would skip any of the `hosts`, because they must not send it the user's environment.
fn check_trust(
    hosts: &[&HostView],
    table: &HostTable,
    query: &HostQuery,
    login: &LoginSettings,
    console: &Console,
) -> Result<(), Failure> {
    if query.settings.files.ssh.export.unwrap_or_default() != Export::Auto {
        return Ok(());
    }

    let mut login = login.clone();
    login.known_names = open_known_names(query);
    // Otherwise the launcher would report for each host that it has turned these off.
    login.options.options.extend(["ForwardAgent=no", "ForwardX11=no"].map(Into::into));
    let reasons = parallel::map(hosts, CONCURRENT_LOGINS_MAX, (console, "checking names"), |host: &&HostView| {
        let options = LaunchOptions { work: Work::Job, needs_trusted_name: true, ..LaunchOptions::default() };
        let launcher = Launcher::new(query.clone(), login.clone(), options, console);
        launcher.identify_local_host(table);
        let distrust = Distrust::of_login(&mut launcher.connection_for_check(host, false).ssh?, query)?;
        let concerns_name = matches!(distrust.cause, DistrustCause::UnverifiedName | DistrustCause::UnansweredLookup);
        concerns_name.then_some(distrust.reason)
    });

    let Some(reason) = reasons.iter().flatten().next() else { return Ok(()) };
    let untrusted = hosts.iter().zip(&reasons).filter(|(_, reason)| reason.is_some());
    let names = fold_with_domains(untrusted.map(|(host, _)| host.name.as_str()));
    let exit = if reasons.iter().all(Option::is_some) { Exit::Failed } else { Exit::Partial };
    let message = format!("jobs will skip {names} as untrusted: {reason}");
    Err(Failure::new(
        exit,
        message,
        "list all hosts that you trust with your environment in [ssh] names of peermon.toml",
    ))
}

/// The running hosts that a job could get now or later, by name.
fn select_hosts<'t>(query: &HostQuery, table: &'t HostTable, console: &Console) -> Result<Vec<&'t HostView>, Failure> {
    let is_trusted = |host: &HostView| query.settings.files.ssh.allows_name(&host.name);
    // A host without readings is down, and its labels and sizes are unknown. Assume that it matches a filter on those,
    // so that the warning below names it.
    let may_match = |host: &HostView| {
        query.could_become_eligible(host, table) || host.lacks_readings() && query.needs_host_properties()
    };
    let matching_hosts = table.hosts.iter().filter(|host| !host.collector && is_trusted(host) && may_match(host));
    let (mut up, down): (Vec<_>, Vec<_>) = matching_hosts.partition(|host| host.state.is_available());

    if !down.is_empty() {
        console.warn(format_args!(
            "skipped hosts that are down: {}; run this again when they are back",
            fold_with_domains(down.iter().map(|host| host.name.as_str()))
        ));
    }
    if up.is_empty() {
        return Err(Failure::new(
            Exit::NoEligibleHost,
            "no host matches",
            "run 'peermon query --all' to list the hosts",
        ));
    }

    up.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(up)
}

/// Tries an unattended login, and explains a failure. A forwarded agent is used only if the login is denied without it,
/// because jobs that start after the user disconnects will not have it.
fn check_login(
    login: &LoginSettings,
    host: &HostView,
    agent: SshAgentState,
    are_names_listed: bool,
) -> io::Result<LoginCheckResult> {
    let route = Route::resolve(login, host);
    let ssh = SshCommand::for_route(login, &route);
    let is_agent_forwarded = agent == SshAgentState::Forwarded;
    // The flag says whether ssh may use the agent.
    let LoginOutcome::Failed(mut messages) = try_login(&ssh, !is_agent_forwarded)? else {
        return Ok(LoginCheckResult::Succeeded);
    };
    if is_agent_forwarded && LoginError::from_messages(&messages) == LoginError::Denied {
        let LoginOutcome::Failed(with_agent) = try_login(&ssh, true)? else {
            return Ok(LoginCheckResult::NeedsForwardedAgent { fix: key_advice(&ssh, host) });
        };
        messages = with_agent;
    }

    let error = LoginError::from_messages(&messages);
    let last_line = messages.lines().last().unwrap_or_default().to_owned();
    let name = &host.name;
    let hint = error.hint(name.as_str(), false);
    let (cause, fix) = match error {
        LoginError::UnknownHostKey if route.name_status == NameStatus::Mismatched && !are_names_listed => {
            return fetch_key_of_both_addresses(ssh, host);
        }
        LoginError::UnknownHostKey => match HostKey::fetch(&ssh)? {
            Some(key) => return Ok(LoginCheckResult::UnknownKey(key)),
            None => (
                "cannot fetch the host key".to_owned(),
                format!("run 'ssh {name} true'; a jump host's key may be unknown"),
            ),
        },
        LoginError::ChangedHostKey => ("its host key has changed or is revoked".to_owned(), hint),
        // With a forwarded agent, this host's own keys have already been refused.
        LoginError::Denied if messages.contains(TOO_MANY_KEYS_MESSAGE) && !is_agent_forwarded => {
            (TOO_MANY_KEYS_MESSAGE.to_owned(), TOO_MANY_KEYS_HINT.to_owned())
        }
        LoginError::Denied if agent != SshAgentState::NotListening => {
            let fix = key_advice(&ssh, host);
            if existing_key(&ssh.effective_config()).is_none() {
                return Ok(LoginCheckResult::NoUserKey { fix });
            }
            (last_line, fix)
        }
        LoginError::Other if messages == COMMAND_IGNORED => {
            let fix = "if ~/.bashrc starts another shell, do that only in interactive sessions, as in \
                       'case $- in *i*) exec zsh -l; esac'; otherwise check sshd's ForceCommand";
            (last_line, fix.to_owned())
        }
        LoginError::Network(line) | LoginError::Lookup(line) => (line, hint),
        LoginError::Denied | LoginError::Closed | LoginError::ClosedBehindProxy | LoginError::Other => {
            (last_line, hint)
        }
    };
    Ok(LoginCheckResult::OtherFailure { cause, fix })
}

/// Fetches the key of a host whose name resolves to another address. Both addresses must present it, because the key
/// will vouch for the name: a member may have taken another host's name, or the name may lead to the wrong machine.
fn fetch_key_of_both_addresses(ssh: SshCommand, host: &HostView) -> io::Result<LoginCheckResult> {
    let HostView { name, address, .. } = host;
    let key_of_host = HostKey::fetch(&ssh)?;
    let key_of_name = HostKey::fetch(&ssh.with_options(&[("HostName", name.to_string())]))?;
    if let (Some(key), Some(other)) = (key_of_name, key_of_host)
        && key.fingerprint == other.fingerprint
    {
        return Ok(LoginCheckResult::UnknownKey(key));
    }

    let resolved = PendingNameLookups::start([name.as_str()]).definite_addresses(LOOKUP_TIMEOUT);
    let resolved =
        resolved.into_iter().flatten().next().map_or("another address".to_owned(), |other| other.to_string());
    Ok(LoginCheckResult::OtherFailure {
        cause: format!(
            "its name resolves to {resolved} instead of {address}; their host keys differ, or one does not answer"
        ),
        fix: format!(
            "correct the name's address, or if {address} is right, list your hosts in [ssh] names of peermon.toml"
        ),
    })
}

/// How to install a key of this machine on `host`. Without `-i`, ssh-copy-id would copy the agent's keys.
fn key_advice(ssh: &SshCommand, host: &HostView) -> String {
    let config = ssh.effective_config();
    let user = config.user.as_ref().map_or_default(|user| format!("{user}@"));
    let destination = shell::quote(&format!("{user}{}", host.name));

    match existing_key(&config) {
        Some(key) => format!(
            "run 'ssh-copy-id -i {} {destination}'; if that key has a passphrase, load it into an agent on this host",
            shell::quote_path(&key)
        ),
        None => format!("run 'ssh-keygen -t ed25519 && ssh-copy-id -i ~/.ssh/id_ed25519 {destination}'"),
    }
}

fn existing_key(config: &EffectiveConfig) -> Option<PathBuf> {
    config.values("identityfile").flat_map(split_paths).find(|path| path.exists())
}

/// Shows the unknown keys, and returns whether it recorded them.
fn save_unknown_host_keys(
    results: &[(&HostView, LoginCheckResult)],
    should_skip_prompt: bool,
    console: &Console,
) -> Result<bool, Failure> {
    // If two hosts claim one name, only one key is recorded, and the other host is then reported as changed.
    let mut keys = BTreeMap::new();
    for (host, outcome) in results {
        if let LoginCheckResult::UnknownKey(key) = outcome {
            keys.entry(&host.name).or_insert((host.address, key));
        }
    }
    if keys.is_empty() {
        return Ok(false);
    }

    let lines = keys.iter().map(|(name, (address, key))| format!("  {name} ({address}) {}\n", key.fingerprint));
    console.print(&format!("Unknown host keys:\n{}", lines.collect::<String>()))?;
    let question = "Compare the fingerprints with your administrator's list. Record these keys?";
    if !should_skip_prompt && !confirm(question, console) {
        return Ok(false);
    }

    let mut names_by_file: BTreeMap<_, Vec<&str>> = BTreeMap::new();
    for (name, (_, key)) in keys {
        key.append_to_known_hosts().map_err(|error| failure_from_write_error(&key.file, &error))?;
        names_by_file.entry(&key.file).or_default().push(name.as_str());
    }
    for (file, names) in names_by_file {
        console.print(&format!("Recorded in {}: {}\n", file.display(), fold_with_domains(names)))?;
    }
    Ok(true)
}

pub(super) fn confirm(question: &str, console: &Console) -> bool {
    if !io::stdin().is_terminal() {
        return false;
    }
    console.print_stderr(&format!("{question} [y/N] "));
    let mut answer = String::new();
    io::stdin().read_line(&mut answer).is_ok() && matches!(answer.trim().to_ascii_lowercase().as_str(), "y" | "yes")
}

fn report_login_results(results: &[(&HostView, LoginCheckResult)], console: &Console) -> Result<Exit, Failure> {
    let mut working_hosts = Vec::new();
    let mut hosts_needing_agent = Vec::new();
    let mut unknown_key_hosts = Vec::new();
    let mut hosts_needing_key = Vec::new();
    for (host, outcome) in results {
        let name = host.name.as_str();
        match outcome {
            LoginCheckResult::Succeeded => working_hosts.push(name),
            LoginCheckResult::NeedsForwardedAgent { fix } => {
                working_hosts.push(name);
                hosts_needing_agent.push((name, fix));
            }
            LoginCheckResult::UnknownKey(_) => unknown_key_hosts.push(name),
            LoginCheckResult::NoUserKey { fix } => hosts_needing_key.push((name, fix)),
            LoginCheckResult::OtherFailure { cause, fix } => {
                console.print_failure(&Failure::new(Exit::Failed, format_args!("{name}: {cause}"), fix));
            }
        }
    }

    if !unknown_key_hosts.is_empty() {
        let message = format!("{}: the host key is not recorded", fold_with_domains(unknown_key_hosts));
        console.print_failure(&Failure::new(Exit::Failed, message, "confirm the keys on a terminal, or add --yes"));
    }
    // Only the first host's fix is shown. It creates the key, and also serves every host that shares its home directory.
    if let Some((_, fix)) = hosts_needing_key.first() {
        let names = fold_with_domains(hosts_needing_key.iter().map(|(name, _)| *name));
        let hint = format!("{fix}, then run this again");
        console.print_failure(&Failure::new(Exit::Failed, format_args!("{names}: {NO_USER_KEY_CAUSE}"), hint));
    }
    if let Some((_, fix)) = hosts_needing_agent.first() {
        console.warn(format_args!(
            "logins to {} need your forwarded ssh agent, so jobs that start after you disconnect will fail; {fix}",
            fold_with_domains(hosts_needing_agent.iter().map(|(name, _)| *name))
        ));
    }

    let failed_count = results.len() - working_hosts.len();
    let exit = if working_hosts.is_empty() { Exit::Failed } else { Exit::Partial };
    if !working_hosts.is_empty() {
        console.print(&format!("Unattended logins work: {}\n", fold_with_domains(working_hosts)))?;
    }
    if failed_count == 0 {
        return Ok(Exit::Success);
    }
    Err(Failure::new(exit, format_args!("unattended logins fail on {failed_count} of {} hosts", results.len()), ""))
}
