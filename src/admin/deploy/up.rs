//! `peermon net up` and `add`: inspects the hosts, starts their daemons and waits for convergence.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use sha2::{Digest, Sha256};

use super::error::{HostError, WORDS_MAX};
use super::executables::Programs;
use super::fleet::{REQUEST_TIMEOUT, SshOptions, ask_all, existing, report_failure, summarise_failures};
use super::host_profile::{HostProfile, is_older};
use super::ports::{Ports, RequestedPorts};
use super::protocol::{AgentAnswer, AgentRequest, NamedHost, NetDaemon, StatusSummary, WantedDaemon};
use super::remote::{RemoteRequest, SshTransport};
use super::store::{DataDir, SavedNetwork};
use super::{VERSION, parallel};
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cli::render::{OTHERS_LINE_MAX, excerpt};
use crate::client::{Client, Daemon};
use crate::config::Environment;
use crate::config::seeds::Machine;
use crate::config::ssh_hosts::{SSH_HOSTS_MAX, SshHost};

/// Timeout for a session that may copy the executable: about a minute at 1 Mbit/s, plus the daemon's startup.
const START_TIMEOUT: Duration = Duration::from_secs(180);

/// Convergence normally takes a second or two; this allows for packet loss and busy hosts.
const CONVERGENCE_TIMEOUT: Duration = Duration::from_secs(20);

/// Maximum number of seed hosts. One must be up, and each is contacted once a second at startup.
const MACHINES: usize = 32;

/// The default remote data directory.
const USUAL_FOLDER: &str = "$HOME/.local/share/peermon/net";

/// `peermon net up`
pub(crate) fn up(
    hosts: &[SshHost],
    ports: RequestedPorts,
    ssh: &SshOptions,
    console: &Console,
) -> Result<Exit, Failure> {
    let folder = DataDir::of_user()?;
    if hosts.is_empty() && folder.network()?.hosts.is_empty() {
        return Err(no_hosts("no hosts specified, and there is no network yet"));
    }
    bring_up(&folder, hosts, ports, ssh, console)
}

/// `peermon net add`
pub(crate) fn add(hosts: &[SshHost], ssh: &SshOptions, console: &Console) -> Result<Exit, Failure> {
    let folder = DataDir::of_user()?;
    existing(&folder)?;
    bring_up(&folder, hosts, RequestedPorts::default(), ssh, console)
}

pub(crate) fn no_hosts(what: &str) -> Failure {
    Failure::new(Exit::Usage, what, "run peermon net up node1 node2, or use -f FILE with one host per line")
}

/// A host that has been inspected.
struct StartingHost {
    host: SshHost,
    profile: HostProfile,
}

/// A running host and its advertised identity.
type Up = (SshHost, NamedHost);

/// What to copy to a host in addition to the key and the seed list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Payload {
    /// The executable, unless the installed one is recent enough.
    Program,
    /// Nothing: a host with the same home directory has just received the executable.
    Nothing,
}

/// The deployment parameters that all hosts share.
struct Plan<'a> {
    access: &'a SshTransport,
    console: &'a Console,
    programs: Programs,
    ports: Ports,
    /// The fingerprint of the key and the seed list.
    files: String,
    request: RemoteRequest,
}

/// Deploys to `wanted` and to the saved hosts.
fn bring_up(
    folder: &DataDir,
    wanted: &[SshHost],
    requested: RequestedPorts,
    ssh: &SshOptions,
    console: &Console,
) -> Result<Exit, Failure> {
    let turn = folder.lock()?;
    let mut network = folder.network()?;
    let hosts = all_hosts(&network, wanted, ssh.user.as_deref())?;
    let access = ssh.transport(&network);
    if !ssh.ssh_args.is_empty() {
        network.ssh_args = remembered(&ssh.ssh_args)?;
    }
    let mut failed: Vec<(SshHost, HostError)> = Vec::new();

    let request =
        RemoteRequest::new(&AgentRequest::Look { client_port: network.client_port() }, REQUEST_TIMEOUT).with_profile();
    let mut candidates = Vec::new();
    for (host, answer) in ask_all(&hosts, &request, &access, "checking", console)? {
        match answer.and_then(HostProfile::read) {
            Ok(profile) => candidates.push(StartingHost { host: host.clone(), profile }),
            Err(error) => failed.push((host.clone(), error)),
        }
    }
    let known = network.ports;
    let mut members = Vec::new();
    if !candidates.is_empty() {
        let profile: Vec<&HostProfile> = candidates.iter().map(|candidate| &candidate.profile).collect();
        let ports = Ports::settle(requested, network.ports, &profile).ok_or_else(no_ports)?;
        check(ports)?;
        // Never stop a running daemon if its replacement could not bind the new ports.
        for StartingHost { host, profile } in &candidates {
            if let Some(error) = ports.conflict(profile) {
                let hint = "choose different ports with -p and -l; the running daemons were not changed";
                return Err(Failure::new(Exit::Usage, format_args!("{host}: {error}"), hint));
            }
        }
        network.ports = Some(ports);
        let (machines, key) = (machines(&profile, ports), folder.key()?);
        let files = fingerprint(&machines, &key);
        let plan = Plan {
            access: &access,
            console,
            programs: Programs::for_hosts(profile.iter().copied())?,
            ports,
            request: RemoteRequest::new(
                &AgentRequest::Start(WantedDaemon { ports, machines, key, files: files.clone() }),
                START_TIMEOUT,
            ),
            files,
        };
        for (candidate, outcome) in start_all(&plan, candidates) {
            match outcome {
                Ok(saying) => members.push((candidate, saying)),
                Err(error) => failed.push((candidate.host, error)),
            }
        }
    }
    // Preserve the user's order.
    network.hosts = hosts
        .iter()
        .filter(|host| network.hosts.contains(host) || members.iter().any(|(candidate, _)| candidate.host == **host))
        .cloned()
        .collect();
    // Do not save ports that worked on no host.
    if members.is_empty() {
        network.ports = known;
    }
    if !network.hosts.is_empty() {
        folder.save(&network)?;
    }
    drop(turn);

    let there = folder_to_type(members.iter().map(|(candidate, _)| candidate.profile.folder.as_str())).to_owned();
    let members: Vec<Up> = members.into_iter().map(|(candidate, saying)| (candidate.host, saying.member)).collect();
    let failed_before = failed.len();
    let apart = match network.ports {
        Some(ports) if !members.is_empty() => meet(&access, ports, &members, &mut failed, console)?,
        Some(_) | None => Vec::new(),
    };
    for (host, error) in &failed {
        report_failure(console, host, error);
    }
    for failure in &apart {
        console.fail(failure);
    }
    // Some daemons may have exited since they started.
    let up = members.len() - (failed.len() - failed_before);
    if let Some(ports) = network.ports.filter(|_| up > 0) {
        print_usage(ports, &there, up, console);
    }
    let failed: Vec<(&SshHost, &HostError)> = failed.iter().map(|(host, error)| (host, error)).collect();
    let hint = if up == 0 {
        "fix the errors above and try again"
    } else {
        "fix the errors above and try again; the other hosts are up"
    };
    match (summarise_failures(&failed, hosts.len(), hint), apart.is_empty()) {
        (Some(failure), _) => Err(failure),
        (None, false) => {
            let hint = "check peermon net logs HOST, or run the command again to wait longer";
            Err(Failure::new(Exit::NotAll, "not all hosts see each other", hint))
        }
        (None, true) => Ok(Exit::Done),
    }
}

/// The saved hosts followed by the new ones, without duplicates.
fn all_hosts(network: &SavedNetwork, wanted: &[SshHost], user: Option<&str>) -> Result<Vec<SshHost>, Failure> {
    let mut hosts = network.hosts.clone();
    for host in wanted {
        let host = network.resolve(&host.clone().or_as(user));
        if !hosts.contains(&host) {
            hosts.push(host);
        }
    }
    if hosts.len() > SSH_HOSTS_MAX {
        let what = format!("too many hosts: {} (maximum {SSH_HOSTS_MAX})", hosts.len());
        return Err(Failure::new(Exit::Usage, what, "use a system-wide installation; see docs/admin.md"));
    }
    Ok(hosts)
}

fn remembered(args: &[std::ffi::OsString]) -> Result<Vec<String>, Failure> {
    let text = |arg: &std::ffi::OsString| arg.to_str().map(str::to_owned);
    let texts: Option<Vec<String>> = args.iter().map(text).collect();
    texts.ok_or_else(|| {
        Failure::new(Exit::Usage, "--ssh-arg is not valid UTF-8", "set the option in ~/.ssh/config instead")
    })
}

fn no_ports() -> Failure {
    let hint = "choose free ports with peermon net up -p PORT -l PORT";
    Failure::new(Exit::Usage, "cannot find default ports that are free on all hosts", hint)
}

fn check(ports: Ports) -> Result<(), Failure> {
    if ports.clash() {
        let what = format!("client port {} is also a gossip port", ports.client);
        // At the top of the range, suggest the port below.
        let free = match ports.gossip.get() {
            high @ 65_533.. => high - 1,
            port => port + 2,
        };
        return Err(Failure::new(Exit::Usage, what, format_args!("use -l {free}")));
    }
    Ok(())
}

/// The text of the machines file.
fn machines(hosts: &[&HostProfile], ports: Ports) -> String {
    let machine = |profile: &&HostProfile| Machine::parse(profile.place.as_deref()?, ports.gossip).ok();
    let lines = hosts.iter().filter_map(machine).take(MACHINES).map(|machine| format!("{machine}\n"));
    format!("# Made by peermon net up.\n{}", lines.collect::<String>())
}

/// A fingerprint that shows whether a daemon has loaded these files, without revealing the key.
fn fingerprint(machines: &str, key: &str) -> String {
    let digest = Sha256::new().chain_update(machines).chain_update([0]).chain_update(key).finalize();
    digest.iter().take(8).map(|byte| format!("{byte:02x}")).collect()
}

/// Starts all hosts. The executable is copied once per shared home directory, and again only if that fails.
fn start_all(plan: &Plan<'_>, candidates: Vec<StartingHost>) -> Vec<(StartingHost, Result<StatusSummary, HostError>)> {
    let (as_wanted, lacking): (Vec<StartingHost>, Vec<StartingHost>) =
        candidates.into_iter().partition(|candidate| plan.is_up_to_date(&candidate.profile));
    let mut homes = BTreeSet::new();
    let (first, rest): (Vec<StartingHost>, Vec<StartingHost>) = lacking
        .into_iter()
        .partition(|candidate| candidate.profile.home.as_ref().is_none_or(|home| homes.insert(home.clone())));
    let outcomes = parallel::each(&first, plan.access.jobs, (plan.console, "starting"), |candidate| {
        plan.start(candidate, Payload::Program)
    });
    let supplied: BTreeSet<String> = first
        .iter()
        .zip(&outcomes)
        .filter(|(_, outcome)| outcome.is_ok())
        .filter_map(|(candidate, _)| candidate.profile.home.clone())
        .collect();
    let others = parallel::each(&rest, plan.access.jobs, (plan.console, "starting"), |candidate| {
        let is_supplied = candidate.profile.home.as_ref().is_some_and(|home| supplied.contains(home));
        plan.start(candidate, if is_supplied { Payload::Nothing } else { Payload::Program })
    });
    let as_wanted = as_wanted.into_iter().map(|candidate| {
        let daemon = candidate.profile.daemon.as_ref();
        let saying =
            daemon.and_then(|daemon| daemon.saying.clone()).ok_or(HostError::BadReply("the daemon is not responding"));
        (candidate, saying)
    });
    as_wanted.chain(first.into_iter().zip(outcomes)).chain(rest.into_iter().zip(others)).collect()
}

impl Plan<'_> {
    /// Whether the host already runs a responsive, up-to-date daemon with the desired configuration.
    fn is_up_to_date(&self, profile: &HostProfile) -> bool {
        let Some(there) = profile.version.as_deref().filter(|version| !is_older(version, VERSION)) else {
            return false;
        };
        let is_wanted = |daemon: &NetDaemon| {
            daemon.saying.is_some()
                && daemon.version == there
                && daemon.ports == self.ports
                && daemon.files == self.files
        };
        profile.daemon.as_ref().is_some_and(is_wanted)
    }

    fn start(&self, candidate: &StartingHost, supply: Payload) -> Result<StatusSummary, HostError> {
        let profile = &candidate.profile;
        let there = profile.version.as_deref().filter(|version| !is_older(version, VERSION));
        let request = self.request.clone();
        let request = if there.is_none() && supply == Payload::Program {
            request.with_program(self.programs.fitting(profile)?)
        } else {
            request
        };
        match self.access.ask(&candidate.host, &request)?.answer {
            Some(AgentAnswer::Up(saying)) => Ok(saying),
            _ => Err(HostError::BadReply("the daemon is not responding")),
        }
    }
}

/// Waits for convergence, prints the host table and returns the connectivity problems.
fn meet(
    access: &SshTransport,
    ports: Ports,
    members: &[Up],
    failed: &mut Vec<(SshHost, HostError)>,
    console: &Console,
) -> Result<Vec<Failure>, Failure> {
    let all = members.iter().map(|(_, member)| member.clone()).collect();
    let ask =
        AgentRequest::Meet { client_port: ports.client, members: all, patience_seconds: CONVERGENCE_TIMEOUT.as_secs() };
    let request = RemoteRequest::new(&ask, CONVERGENCE_TIMEOUT + REQUEST_TIMEOUT);
    let asked =
        parallel::each(members, access.jobs, (console, "waiting for peers"), |(host, _)| access.ask(host, &request));
    let mut answers = Vec::new();
    for ((host, member), said) in members.iter().zip(asked) {
        match said.map(|said| said.answer) {
            Ok(Some(AgentAnswer::Met { missing, table })) => answers.push((host, member, missing, table)),
            Ok(_) => failed.push((host.clone(), HostError::BadReply("the daemon is not responding"))),
            Err(error) => failed.push((host.clone(), error)),
        }
    }
    // Hosts that failed are reported separately.
    let living: Vec<&NamedHost> = answers.iter().map(|(_, member, ..)| *member).collect();
    let mut table = None;
    // For each host, the peers that cannot see it.
    let mut unseen: BTreeMap<&NamedHost, Vec<String>> = BTreeMap::new();
    let mut alone = Vec::new();
    for (host, _, missing, text) in &answers {
        let missing: Vec<&NamedHost> = living.iter().copied().filter(|member| missing.contains(member)).collect();
        if living.len() > 2 && missing.len() >= living.len() - 1 {
            alone.push(host.to_string());
        } else {
            for member in &missing {
                unseen.entry(member).or_default().push(host.to_string());
            }
        }
        if table.is_none() || missing.is_empty() {
            let lines: String = text.lines().map(|line| excerpt(line, OTHERS_LINE_MAX) + "\n").collect();
            table = table.filter(|(seen_all, _)| *seen_all).or(Some((missing.is_empty(), lines)));
        }
    }
    if let Some((_, text)) = table {
        console.print(&text)?;
    }
    let firewall =
        format!("allow UDP ports {} and {} in the firewalls between these hosts", ports.gossip, ports.gossip.above());
    let says = |what: String| Failure::new(Exit::NotAll, what, &firewall);
    let apart = alone.iter().map(|host| says(format!("{host} sees no peers")));
    let unseen = unseen
        .iter()
        .map(|(member, by)| says(format!("{} is not seen by {}", excerpt(&member.name, WORDS_MAX), by.join(", "))));
    Ok(apart.chain(unseen).collect())
}

/// The directory to show in a suggested command. Remote output is untrusted, so it is used only if all hosts agree and
/// it has no shell metacharacters.
fn folder_to_type<'a>(mut said: impl Iterator<Item = &'a str>) -> &'a str {
    let plain = |byte: u8| byte.is_ascii_alphanumeric() || b"/._-".contains(&byte);
    let fits = |folder: &&str| folder.starts_with('/') && folder.len() <= WORDS_MAX && folder.bytes().all(plain);
    let first = said.next().filter(fits);
    first.filter(|folder| said.all(|other| other == *folder)).unwrap_or(USUAL_FOLDER)
}

/// Prints the shell commands that select the new network.
fn print_usage(ports: Ports, there: &str, up: usize, console: &Console) {
    let hosts = if up == 1 { "1 host is".to_owned() } else { format!("{up} hosts are") };
    let is_member = Client::connect(&Daemon::OfPort(ports.client), &Environment::of_process()).is_ok();
    let place = if is_member { "run this here or on any of its hosts" } else { "log in to one of its hosts and run" };
    console.say(format_args!(
        "{hosts} up; to use the network, {place}:\n    export PEERMON_CLIENT_PORT={} PATH=\"$PATH:{there}/bin\"\n    peermon query",
        ports.client
    ));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_to_be_typed_is_made_of_what_all_hosts_say_and_of_nothing_that_a_shell_acts_on() {
        let ada = "/home/ada/.local/share/peermon/net";
        for (said, typed) in [
            (&[ada][..], ada),
            (&[ada, ada], ada),
            (&[ada, "/tmp/x"], USUAL_FOLDER),
            (&["/tmp/x", ada], USUAL_FOLDER),
            (&["/home/a b"], USUAL_FOLDER),
            (&["/x;id #"], USUAL_FOLDER),
            (&[&*"/x".repeat(100)], USUAL_FOLDER),
            (&["x"], USUAL_FOLDER),
            (&[], USUAL_FOLDER),
        ] {
            assert_eq!(folder_to_type(said.iter().copied()), typed, "{said:?}");
        }
    }

    #[test]
    fn a_client_port_that_is_one_of_the_gossips_is_refused_with_one_that_can_be_had() {
        for (gossip, client, hint) in
            [("13000", "13001", "use -l 13002"), ("65533", "65534", "use -l 65532"), ("65534", "65534", "use -l 65533")]
        {
            let ports = Ports { gossip: gossip.parse().unwrap(), client: client.parse().unwrap() };
            assert_eq!(check(ports).unwrap_err().hint, hint);
        }
        assert!(check(Ports { gossip: "65534".parse().unwrap(), client: "13002".parse().unwrap() }).is_ok());
    }
}
