//! `peermon net`: a private network over a list of hosts, through ssh and without root.
//!
//! On each host [`agent`] does what is to be done, in one ssh session for each step, sixteen hosts at a time; bootstrap.sh brings it
//! there, and [`talk`] is what it is asked and answers. Here it is decided what that is: [`ports`], [`facts`], [`programs`]; [`folder`] keeps what is
//! to be remembered.

pub mod args;
mod down;
pub(super) mod manual;
mod status;
mod up;

use std::ffi::OsString;
use std::time::Duration;

use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cli::settings::LoadedSettings;
use crate::config::ssh_hosts::SshHost;
use crate::config::values::Count;
use crate::deploy::agent;
use crate::deploy::error::Trouble;
use crate::deploy::parallel;
use crate::deploy::protocol::{AgentAnswer, AgentRequest};
use crate::deploy::remote::{RemoteReply, RemoteRequest, SshTransport};
use crate::deploy::store::{NetFolder, SavedNetwork};
use crate::render::one_line;
use args::{LogsArgs, NetAction, ReachArgs};

/// Sessions at a time where nothing is said: two cores do so many key exchanges in a second.
const JOBS: usize = 16;

/// Most of them: each is a process and two pipes.
const JOBS_MAX: usize = 128;

/// Longest session that only asks. A host that swaps takes its time.
const ASK_MAX: Duration = Duration::from_secs(40);

/// Does what was typed.
pub(super) fn run(action: &NetAction, console: &Console) -> Result<Exit, Failure> {
    match action {
        NetAction::Up(args) => up::up(args, console),
        NetAction::Add(args) => up::add(args, console),
        NetAction::Status(args) => status::run(args, console),
        NetAction::Down(args) => down::run(args, console),
        NetAction::Logs(args) => logs(args, console),
        NetAction::Hosts => {
            let hosts = NetFolder::of_user()?.network()?.hosts;
            console.print(&hosts.iter().map(|host| format!("{}\n", host.host())).collect::<String>())?;
            Ok(Exit::Done)
        }
        NetAction::Agent => agent::run(console),
    }
}

/// How hosts are reached; what is said to ssh is remembered.
fn reach(args: &ReachArgs, network: &SavedNetwork, console: &Console) -> Result<SshTransport, Failure> {
    let settings = LoadedSettings::read(console)?;
    let remembered = || network.ssh_args.iter().map(OsString::from).collect();
    Ok(SshTransport {
        program: crate::ssh::command::program(&settings),
        args: if args.ssh_args.is_empty() { remembered() } else { args.ssh_args.clone() },
        jobs: args.jobs.map_or(JOBS, |Count(jobs)| (jobs as usize).min(JOBS_MAX)),
    })
}

/// The network that was brought up; a failure where there is none.
fn existing(folder: &NetFolder) -> Result<SavedNetwork, Failure> {
    let network = folder.network()?;
    if network.hosts.is_empty() {
        return Err(Failure::new(Exit::Usage, "there is no network yet", "peermon net up HOSTS… makes one"));
    }
    Ok(network)
}

/// A host that was asked, and what came of it.
type HostOutcome<'a> = (&'a SshHost, Result<RemoteReply, Trouble>);

/// Asks all of `hosts` the same. `what` is done, as a person sees it. A failure where ssh cannot be run: then it is none of a host.
fn ask_all<'a>(
    hosts: &'a [SshHost],
    request: &RemoteRequest,
    reach: &SshTransport,
    what: &str,
    console: &Console,
) -> Result<Vec<HostOutcome<'a>>, Failure> {
    let asked = parallel::each(hosts, reach.jobs, (console, what), |host| reach.ask(host, request));
    if let Some(trouble) =
        asked.iter().filter_map(|answer| answer.as_ref().err()).find(|trouble| trouble.is_everywhere())
    {
        return Err(Failure::new(Exit::Failed, trouble.what(), trouble.hint(&hosts[0])));
    }
    Ok(hosts.iter().zip(asked).collect())
}

/// Those of `asked` that failed.
fn failures<'a>(asked: &'a [HostOutcome<'a>]) -> Vec<(&'a SshHost, &'a Trouble)> {
    asked.iter().filter_map(|(host, answer)| Some((*host, answer.as_ref().err()?))).collect()
}

/// Says what failed on `host`.
fn complain(console: &Console, host: &SshHost, trouble: &Trouble) {
    console.fail(&Failure::new(Exit::NotAll, format_args!("{host}: {}", trouble.what()), trouble.hint(host)));
}

/// How a command ends in which these hosts, of so many, failed for these reasons: none is reached, or not all did it.
fn not_all(failed: &[(&SshHost, &Trouble)], all: usize, hint: &str) -> Option<Failure> {
    if failed.is_empty() {
        return None;
    }
    let unreached = failed.iter().filter(|(_, trouble)| trouble.is_unreached()).count();
    let exit = if unreached == all { Exit::Network } else { Exit::NotAll };
    let names: Vec<String> = failed.iter().map(|(host, _)| host.to_string()).collect();
    let what =
        format!("{} of {all} {} failed: {}", failed.len(), if all == 1 { "host" } else { "hosts" }, names.join(", "));
    Some(Failure::new(exit, what, hint))
}

/// `peermon net logs`
fn logs(args: &LogsArgs, console: &Console) -> Result<Exit, Failure> {
    let network = existing(&NetFolder::of_user()?)?;
    let host = network.meant(&args.host.clone().or_as(args.reach.user.as_deref()));
    let Count(lines) = args.num;
    let request = RemoteRequest::new(&AgentRequest::Logs { client_port: network.client_port(), lines }, ASK_MAX);
    let said = reach(&args.reach, &network, console)?.ask(&host, &request);
    match said.and_then(|said| said.answer.ok_or(Trouble::Odd("no program of peermon net lies there"))) {
        Ok(answer) => {
            if let AgentAnswer::Log(text) = answer {
                console.print(&text.lines().map(|line| one_line(line) + "\n").collect::<String>())?;
            }
            Ok(Exit::Done)
        }
        Err(trouble) => {
            let exit = if trouble.is_unreached() { Exit::Network } else { Exit::Failed };
            let whose = if trouble.is_everywhere() { String::new() } else { format!("{host}: ") };
            Err(Failure::new(exit, format_args!("{whose}{}", trouble.what()), trouble.hint(&host)))
        }
    }
}
