//! `peermon net up` and `add`: deploy a user's own network to a list of hosts over ssh.
//!
//! A host that cannot be inspected or started is reported at the end, and does not stop the others. The steps are:
//!
//! 1. Inspect each host, to learn its *profile*: its platform, the ports in use and any deployed daemon.
//! 2. Choose the ports and the seed hosts, and load or create the key.
//! 3. Copy the executable where necessary, and start or update the daemons.
//! 4. Save the network, and wait for *convergence*: until every daemon sees all the others.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use sha2::{Digest, Sha256};

use super::error::{EXCERPT_CHARS_MAX, HostError};
use super::executables::Executables;
use super::fleet::{
    REQUEST_TIMEOUT, SshOptions, load_existing_network, report_failure, send_to_all_hosts, summarise_failures,
};
use super::host_profile::HostProfile;
use super::parallel;
use super::ports::{Ports, RequestedPorts};
use super::protocol::{AgentReply, AgentRequest, DaemonSpec, DeployedDaemon, NamedHost, StatusSummary};
use super::remote::{RemoteRequest, SshTransport};
use super::store::{DataDir, SavedNetwork};
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cli::hidden_network;
use crate::cli::render::fold::fold_with_domains;
use crate::cli::render::{UNTRUSTED_LINE_CHARS_MAX, excerpt};
use crate::client::{Client, DaemonSelector};
use crate::config::Environment;
use crate::config::seeds::HostAddress;
use crate::config::sharing::UserOrGroup;
use crate::config::ssh_hosts::{SSH_HOSTS_MAX, SshHost};
use crate::os::shell;

/// Timeout for a session that may copy the executable: about a minute at 1 Mbit/s, plus the daemon's startup.
pub(super) const START_TIMEOUT: Duration = Duration::from_mins(3);

/// Convergence normally takes a second or two; this allows for packet loss and busy hosts.
const CONVERGENCE_TIMEOUT: Duration = Duration::from_secs(20);

/// Maximum number of seed hosts. One must be up, and each is contacted once a second at startup.
const SEEDS_MAX: usize = 32;

const DEFAULT_DATA_DIR: &str = "$HOME/.local/share/peermon/net";

/// Changes to how the network is shared. `None` keeps the saved value.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct SharingChanges<'a> {
    pub accounts: Option<&'a [UserOrGroup]>,
    pub shows_users: Option<bool>,
}

/// `peermon net up`
pub(crate) fn up(
    hosts: &[SshHost],
    ports: RequestedPorts,
    sharing: SharingChanges<'_>,
    ssh: &SshOptions,
    console: &Console,
) -> Result<Exit, Failure> {
    let data_dir = DataDir::for_current_user()?;
    if hosts.is_empty() && data_dir.load_network()?.hosts.is_empty() {
        return Err(no_hosts_error("no hosts specified, and there is no network yet"));
    }
    bring_up_network(&data_dir, hosts, ports, sharing, ssh, console)
}

/// `peermon net add`
pub(crate) fn add_hosts(hosts: &[SshHost], ssh: &SshOptions, console: &Console) -> Result<Exit, Failure> {
    let data_dir = DataDir::for_current_user()?;
    load_existing_network(&data_dir)?;
    bring_up_network(&data_dir, hosts, RequestedPorts::default(), SharingChanges::default(), ssh, console)
}

pub(crate) fn no_hosts_error(message: &str) -> Failure {
    Failure::new(Exit::Usage, message, "run peermon net up node1 node2, or use -f FILE with one host per line")
}

struct InspectedHost {
    host: SshHost,
    profile: HostProfile,
}

/// A running host and its advertised identity.
type RunningHost = (SshHost, NamedHost);

/// What to copy to a host in addition to the key and the seed list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum UploadPayload {
    /// The executable, unless the installed one is current.
    Executable,
    /// Nothing: a host with the same home directory has just received the executable.
    Nothing,
}

/// The deployment parameters that all hosts share.
struct DeploymentPlan<'a> {
    transport: &'a SshTransport,
    console: &'a Console,
    executables: Executables,
    ports: Ports,
    /// The fingerprint of the key and the seed list.
    files_fingerprint: String,
    share: Vec<String>,
    request: RemoteRequest,
}

/// Runs the four steps for `new_hosts` and the saved hosts, and then reports the failures.
fn bring_up_network(
    data_dir: &DataDir,
    new_hosts: &[SshHost],
    requested_ports: RequestedPorts,
    sharing: SharingChanges<'_>,
    ssh: &SshOptions,
    console: &Console,
) -> Result<Exit, Failure> {
    let lock = data_dir.lock()?;
    let mut network = data_dir.load_network()?;
    let hosts = saved_and_new_hosts(&network, new_hosts, ssh.user.as_deref())?;
    let transport = ssh.transport(&network);

    if !ssh.ssh_args.is_empty() {
        network.ssh_args = args_to_strings(&ssh.ssh_args)?;
    }
    network.shows_users = sharing.shows_users.or(network.shows_users);
    if let Some(shared_accounts) = sharing.accounts {
        network.shared_accounts = shared_accounts.iter().cloned().collect::<BTreeSet<_>>().into_iter().collect();
    }
    let mut failed: Vec<(SshHost, HostError)> = Vec::new();

    let request = RemoteRequest::new(&AgentRequest::Look { client_port: network.client_port() }, REQUEST_TIMEOUT)
        .with_profile_collection();
    let mut candidates = Vec::new();
    for (host, result) in send_to_all_hosts(&hosts, &request, &transport, "checking", console)? {
        match result.and_then(HostProfile::from_reply) {
            Ok(profile) => candidates.push(InspectedHost { host: host.clone(), profile }),
            Err(error) => failed.push((host.clone(), error)),
        }
    }

    let previous_ports = network.ports;
    let mut members = Vec::new();
    if !candidates.is_empty() {
        let profiles: Vec<&HostProfile> = candidates.iter().map(|candidate| &candidate.profile).collect();
        let ports = Ports::choose(requested_ports, network.ports, &profiles).ok_or_else(no_free_ports_error)?;
        validate_ports(ports)?;

        // Never stop a running daemon if its replacement could not bind the new ports.
        for InspectedHost { host, profile } in &candidates {
            if let Some(error) = ports.find_port_conflict(profile) {
                let hint = "choose different ports with -p and -l; the running daemons were not changed";
                return Err(Failure::new(Exit::Usage, format_args!("{host}: {error}"), hint));
            }
        }
        network.ports = Some(ports);

        let seed_text = seed_file_text(&profiles, ports);
        let key = data_dir.load_or_create_key()?;
        let files_fingerprint = fingerprint_seeds_and_key(&seed_text, &key);
        let plan = DeploymentPlan {
            transport: &transport,
            console,
            executables: Executables::for_hosts(profiles.iter().copied())?,
            ports,
            request: RemoteRequest::new(
                &AgentRequest::Start(DaemonSpec {
                    ports,
                    machines: seed_text,
                    key,
                    files: files_fingerprint.clone(),
                    share: network.shared_account_names(),
                }),
                START_TIMEOUT,
            ),
            files_fingerprint,
            share: network.shared_account_names(),
        };

        let mut outcomes = start_all_daemons(&plan, candidates);
        if let Some(is_enabled) = network.shows_users {
            let request =
                RemoteRequest::new(&AgentRequest::ShowUsers { client_port: ports.client, is_enabled }, START_TIMEOUT);
            let errors = parallel::map(&outcomes, transport.jobs, (console, "configuring"), |(candidate, outcome)| {
                if outcome.is_err() {
                    return None;
                }
                transport.send(&candidate.host, &request).err()
            });
            for ((_, outcome), error) in outcomes.iter_mut().zip(errors) {
                if let Some(error) = error {
                    *outcome = Err(error);
                }
            }
        }

        for (candidate, outcome) in outcomes {
            match outcome {
                Ok(status) => members.push((candidate, status)),
                Err(error) => failed.push((candidate.host, error)),
            }
        }
    }

    // Keep the saved hosts, even if they failed, and add the new ones that started. Preserve the user's order.
    network.hosts = hosts
        .iter()
        .filter(|host| network.hosts.contains(host) || members.iter().any(|(candidate, _)| candidate.host == **host))
        .cloned()
        .collect();
    // Do not save ports that worked on no host.
    if members.is_empty() {
        network.ports = previous_ports;
    }
    if !network.hosts.is_empty() {
        data_dir.save_network(&network)?;
    }
    drop(lock);

    let remote_data_dir =
        shell_safe_common_dir(members.iter().map(|(candidate, _)| candidate.profile.data_dir.as_str())).to_owned();
    let sharing_instructions = check_and_describe_sharing(&members, console);

    let members: Vec<RunningHost> =
        members.into_iter().map(|(candidate, status)| (candidate.host, status.member)).collect();
    let earlier_failure_count = failed.len();
    let connectivity_errors = match network.ports {
        Some(ports) if !members.is_empty() => wait_for_convergence(&transport, ports, &members, &mut failed, console)?,
        Some(_) | None => Vec::new(),
    };

    for (host, error) in &failed {
        report_failure(console, host, error);
    }
    for failure in &connectivity_errors {
        console.print_failure(failure);
    }

    // A member that failed during the wait for convergence does not count as up.
    let up_count = members.len() - (failed.len() - earlier_failure_count);
    if up_count > 0
        && let Some(ports) = network.ports
    {
        print_network_instructions(ports, &remote_data_dir, up_count, console);
        if let Some(text) = &sharing_instructions {
            console.info(text);
        }
        if let Some(fix) = hidden_network::find_fix() {
            console.warn(format_args!("{}; {fix}", hidden_network::MESSAGE));
        }
    }

    let failed: Vec<(&SshHost, &HostError)> = failed.iter().map(|(host, error)| (host, error)).collect();
    let hint = if up_count == 0 {
        "fix the errors above and try again"
    } else {
        "fix the errors above and try again; the other hosts are up"
    };
    if let Some(failure) = summarise_failures(&failed, hosts.len(), hint) {
        return Err(failure);
    }
    if !connectivity_errors.is_empty() {
        let hint = "check peermon net logs HOST, or run the command again to wait longer";
        return Err(Failure::new(Exit::Partial, "not all hosts see each other", hint));
    }
    Ok(Exit::Success)
}

/// The saved hosts followed by the new ones, without duplicates.
fn saved_and_new_hosts(
    network: &SavedNetwork,
    new_hosts: &[SshHost],
    user: Option<&str>,
) -> Result<Vec<SshHost>, Failure> {
    let mut hosts = network.hosts.clone();
    for host in new_hosts {
        let host = network.resolve_saved_host(&host.clone().with_default_user(user));
        if !hosts.contains(&host) {
            hosts.push(host);
        }
    }

    if hosts.len() > SSH_HOSTS_MAX {
        let message = format!("too many hosts: {} (maximum {SSH_HOSTS_MAX})", hosts.len());
        return Err(Failure::new(Exit::Usage, message, "use a system-wide installation; see docs/admin.md"));
    }
    Ok(hosts)
}

fn args_to_strings(args: &[std::ffi::OsString]) -> Result<Vec<String>, Failure> {
    let text = |arg: &std::ffi::OsString| arg.to_str().map(str::to_owned);
    let texts: Option<Vec<String>> = args.iter().map(text).collect();
    texts.ok_or_else(|| {
        Failure::new(Exit::Usage, "--ssh-arg is not valid UTF-8", "set the option in ~/.ssh/config instead")
    })
}

fn no_free_ports_error() -> Failure {
    let hint = "choose free ports with peermon net up -p PORT -l PORT";
    Failure::new(Exit::Usage, "cannot find default ports that are free on all hosts", hint)
}

fn validate_ports(ports: Ports) -> Result<(), Failure> {
    if ports.client_port_overlaps_gossip() {
        let message = format!("client port {} is also a gossip port", ports.client);
        // At the top of the range, suggest the port below.
        let suggested_port = match ports.gossip.get() {
            high @ 65_533.. => high - 1,
            port => port + 2,
        };
        return Err(Failure::new(Exit::Usage, message, format_args!("use -l {suggested_port}")));
    }
    Ok(())
}

/// The text of machines.txt.
fn seed_file_text(hosts: &[&HostProfile], ports: Ports) -> String {
    let seed_entry = |profile: &&HostProfile| HostAddress::parse(profile.seed_address.as_deref()?, ports.gossip).ok();
    let lines = hosts.iter().filter_map(seed_entry).take(SEEDS_MAX).map(|seed_entry| format!("{seed_entry}\n"));
    format!("# Made by peermon net up.\n{}", lines.collect::<String>())
}

/// A fingerprint that shows whether a daemon has loaded these files, without revealing the key.
fn fingerprint_seeds_and_key(seed_text: &str, key: &str) -> String {
    let digest = Sha256::new().chain_update(seed_text).chain_update([0]).chain_update(key).finalize();
    hex::encode(&digest[..8])
}

/// Starts all hosts. The executable is copied once per shared home directory, and again only if that fails.
fn start_all_daemons(
    plan: &DeploymentPlan<'_>,
    candidates: Vec<InspectedHost>,
) -> Vec<(InspectedHost, Result<StatusSummary, HostError>)> {
    let (up_to_date_hosts, outdated): (Vec<InspectedHost>, Vec<InspectedHost>) =
        candidates.into_iter().partition(|candidate| plan.is_up_to_date(&candidate.profile));
    // Start one host per home directory first. The others can then use the executable that it has installed.
    let mut seen_home_ids = BTreeSet::new();
    let mut first_per_home = Vec::new();
    let mut rest = Vec::new();
    for candidate in outdated {
        let is_first = match &candidate.profile.shared_home_id {
            Some(home) => seen_home_ids.insert(home.clone()),
            None => true,
        };
        if is_first {
            first_per_home.push(candidate);
        } else {
            rest.push(candidate);
        }
    }

    let outcomes = parallel::map(&first_per_home, plan.transport.jobs, (plan.console, "starting"), |candidate| {
        plan.start(candidate, UploadPayload::Executable)
    });

    let homes_with_executable: BTreeSet<String> = first_per_home
        .iter()
        .zip(&outcomes)
        .filter(|(_, outcome)| outcome.is_ok())
        .filter_map(|(candidate, _)| candidate.profile.shared_home_id.clone())
        .collect();
    let remaining_host_outcomes = parallel::map(&rest, plan.transport.jobs, (plan.console, "starting"), |candidate| {
        let home_has_executable =
            candidate.profile.shared_home_id.as_ref().is_some_and(|home| homes_with_executable.contains(home));
        plan.start(candidate, if home_has_executable { UploadPayload::Nothing } else { UploadPayload::Executable })
    });

    let up_to_date_hosts = up_to_date_hosts.into_iter().map(|candidate| {
        let daemon = candidate.profile.daemon.as_ref();
        let status =
            daemon.and_then(|daemon| daemon.saying.clone()).ok_or(HostError::BadReply("the daemon is not responding"));
        (candidate, status)
    });
    up_to_date_hosts
        .chain(first_per_home.into_iter().zip(outcomes))
        .chain(rest.into_iter().zip(remaining_host_outcomes))
        .collect()
}

impl DeploymentPlan<'_> {
    /// Whether the host already runs a responsive, up-to-date daemon with the desired configuration.
    fn is_up_to_date(&self, profile: &HostProfile) -> bool {
        let matches_plan = |daemon: &DeployedDaemon| {
            // `saying` is the daemon's status, or `None` if it does not respond.
            daemon.saying.as_ref().is_some_and(|status| status.share == self.share)
                && Some(&daemon.version) == profile.version.as_ref()
                && daemon.build == profile.build_id
                && daemon.ports == self.ports
                && daemon.files == self.files_fingerprint
        };
        !self.executables.should_replace_executable_on(profile) && profile.daemon.as_ref().is_some_and(matches_plan)
    }

    fn start(&self, candidate: &InspectedHost, payload: UploadPayload) -> Result<StatusSummary, HostError> {
        let profile = &candidate.profile;
        let request = self.request.clone();
        let request = if payload == UploadPayload::Executable && self.executables.should_replace_executable_on(profile)
        {
            request.with_executable(self.executables.select_for_host(profile)?)
        } else {
            request
        };

        match self.transport.send(&candidate.host, &request)?.agent_reply {
            Some(AgentReply::Up(status)) => Ok(status),
            _ => Err(HostError::BadReply("the daemon is not responding")),
        }
    }
}

/// What one host sees of its peers.
struct PeerView<'a> {
    host: &'a SshHost,
    member: &'a NamedHost,
    missing: Vec<NamedHost>,
    table: String,
}

/// Waits for convergence, prints the host table and returns the connectivity problems. Hosts on which the request fails
/// are added to `failed`.
fn wait_for_convergence(
    transport: &SshTransport,
    ports: Ports,
    members: &[RunningHost],
    failed: &mut Vec<(SshHost, HostError)>,
    console: &Console,
) -> Result<Vec<Failure>, Failure> {
    let all_members = members.iter().map(|(_, member)| member.clone()).collect();
    let agent_request = AgentRequest::Meet {
        client_port: ports.client,
        members: all_members,
        patience_seconds: CONVERGENCE_TIMEOUT.as_secs(),
    };
    let request = RemoteRequest::new(&agent_request, CONVERGENCE_TIMEOUT + REQUEST_TIMEOUT);
    let replies = parallel::map(members, transport.jobs, (console, "waiting for peers"), |(host, _)| {
        transport.send(host, &request)
    });

    let mut results = Vec::new();
    for ((host, member), reply) in members.iter().zip(replies) {
        match reply.map(|reply| reply.agent_reply) {
            Ok(Some(AgentReply::Met { missing, table })) => results.push(PeerView { host, member, missing, table }),
            Ok(_) => failed.push((host.clone(), HostError::BadReply("the daemon is not responding"))),
            Err(error) => failed.push((host.clone(), error)),
        }
    }

    // Hosts that failed are reported separately.
    let live_members: Vec<&NamedHost> = results.iter().map(|view| view.member).collect();
    let mut table = None;
    // For each host, the peers that cannot see it.
    let mut peers_not_seeing_host: BTreeMap<&NamedHost, Vec<String>> = BTreeMap::new();
    let mut isolated_hosts = Vec::new();
    for PeerView { host, missing, table: text, .. } in &results {
        let missing: Vec<&NamedHost> = live_members.iter().copied().filter(|member| missing.contains(member)).collect();
        // With three or more hosts, a host that sees no peer is reported once, instead of once for each peer.
        if live_members.len() > 2 && missing.len() >= live_members.len() - 1 {
            isolated_hosts.push(host.to_string());
        } else {
            for member in &missing {
                peers_not_seeing_host.entry(member).or_default().push(host.to_string());
            }
        }

        // Print the table of the first host that sees all others, or else that of the first host.
        if table.is_none() || missing.is_empty() {
            let lines: String = text.lines().map(|line| excerpt(line, UNTRUSTED_LINE_CHARS_MAX) + "\n").collect();
            table = table.filter(|(seen_all, _)| *seen_all).or(Some((missing.is_empty(), lines)));
        }
    }

    if let Some((_, text)) = table {
        console.print(&text)?;
    }

    let firewall_hint = format!(
        "allow UDP ports {} and {} in the firewalls between these hosts",
        ports.gossip,
        ports.gossip.next_port()
    );
    let to_failure = |message: String| Failure::new(Exit::Partial, message, &firewall_hint);
    let connectivity_errors = isolated_hosts.iter().map(|host| to_failure(format!("{host} sees no peers")));
    let peers_not_seeing_host = peers_not_seeing_host.iter().map(|(member, observers)| {
        to_failure(format!("{} is not seen by {}", excerpt(&member.name, EXCERPT_CHARS_MAX), observers.join(", ")))
    });
    Ok(connectivity_errors.chain(peers_not_seeing_host).collect())
}

/// The directory to show in a suggested command. Remote output is untrusted, so it is used only if all hosts agree and
/// it has no shell metacharacters.
fn shell_safe_common_dir<'a>(mut reported_dirs: impl Iterator<Item = &'a str>) -> &'a str {
    let is_shell_safe_byte = |byte: u8| byte.is_ascii_alphanumeric() || b"/._-".contains(&byte);
    let is_shell_safe_dir =
        |dir: &&str| dir.starts_with('/') && dir.len() <= EXCERPT_CHARS_MAX && dir.bytes().all(is_shell_safe_byte);
    let first_safe_dir = reported_dirs.next().filter(is_shell_safe_dir);
    first_safe_dir.filter(|dir| reported_dirs.all(|other| other == *dir)).unwrap_or(DEFAULT_DATA_DIR)
}

/// Warns of hosts on which sharing cannot work, and returns the instructions for colleagues if the network is shared.
fn check_and_describe_sharing(members: &[(InspectedHost, StatusSummary)], console: &Console) -> Option<String> {
    let (first, StatusSummary { share, .. }) = members.first().filter(|(_, status)| !status.share.is_empty())?;
    let owner = first.profile.user.as_deref()?;

    let format_matching_hosts = |condition: &dyn Fn(&HostProfile, &StatusSummary) -> bool| {
        let matching_members = members.iter().filter(|(member, status)| condition(&member.profile, status));
        let names: Vec<String> = matching_members.map(|(member, _)| member.host.host()).collect();
        (!names.is_empty()).then(|| fold_with_domains(names.iter().map(String::as_str)))
    };

    for entry in share {
        if let Some(hosts) = format_matching_hosts(&|_, status| status.unknown_share.contains(entry)) {
            let kind = if entry.starts_with('@') { "group" } else { "user" };
            console.warn(format_args!("there is no {kind} {} on {hosts}", entry.trim_start_matches('@')));
        }
    }
    if let Some(hosts) = format_matching_hosts(&|profile, _| profile.user.as_deref() != Some(owner)) {
        console
            .warn(format_args!("colleagues who join {owner} cannot use {hosts}, where your account has another name"));
    }

    Some(format!(
        "shared with {}; each of them runs this on one of the hosts, with their own copy of peermon:\n    peermon net join {}",
        share.join(", "),
        shell::quote(owner)
    ))
}

/// Prints the shell commands that select the new network.
fn print_network_instructions(ports: Ports, remote_data_dir: &str, up_count: usize, console: &Console) {
    let hosts = if up_count == 1 { "1 host is".to_owned() } else { format!("{up_count} hosts are") };
    let is_member = Client::connect(&DaemonSelector::OfPort(ports.client), &Environment::of_process()).is_ok();
    let instruction =
        if is_member { "run this here or on any of its hosts" } else { "log in to one of its hosts and run" };
    console.info(format_args!(
        "{hosts} up; to use the network, {instruction}:\n    export PEERMON_CLIENT_PORT={} PATH=\"$PATH:{remote_data_dir}/bin\"\n    peermon query",
        ports.client
    ));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unsafe_or_differing_data_dirs_display_as_default() {
        let ada_data_dir = "/home/ada/.local/share/peermon/net";
        for (reported, expected) in [
            (&[ada_data_dir][..], ada_data_dir),
            (&[ada_data_dir, ada_data_dir], ada_data_dir),
            (&[ada_data_dir, "/tmp/x"], DEFAULT_DATA_DIR),
            (&["/tmp/x", ada_data_dir], DEFAULT_DATA_DIR),
            (&["/home/a b"], DEFAULT_DATA_DIR),
            (&["/x;id #"], DEFAULT_DATA_DIR),
            (&[&*"/x".repeat(100)], DEFAULT_DATA_DIR),
            (&["x"], DEFAULT_DATA_DIR),
            (&[], DEFAULT_DATA_DIR),
        ] {
            assert_eq!(shell_safe_common_dir(reported.iter().copied()), expected, "{reported:?}");
        }
    }

    #[test]
    fn client_port_overlapping_gossip_ports_is_rejected() {
        for (gossip, client, hint) in
            [("13000", "13001", "use -l 13002"), ("65533", "65534", "use -l 65532"), ("65534", "65534", "use -l 65533")]
        {
            let ports = Ports { gossip: gossip.parse().unwrap(), client: client.parse().unwrap() };
            assert_eq!(validate_ports(ports).unwrap_err().hint, hint);
        }
        assert!(validate_ports(Ports { gossip: "65534".parse().unwrap(), client: "13002".parse().unwrap() }).is_ok());
    }
}
