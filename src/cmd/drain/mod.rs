//! `peermon drain` and `peermon undrain`: hosts that take no work, and why. Whoever runs there goes on.

pub mod args;
pub mod manual;

use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::process::{Command, ExitStatus, Stdio};

use crate::cli::args::ClientArgs;
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cli::settings::LoadedSettings;
use crate::cli::time;
use crate::client::{Client, ClientError, DrainOrder, HostTable};
use crate::config::nearest;
use crate::config::ssh_hosts::SshHost;
use crate::facts::drain_of;
use crate::model::HostView;
use crate::os::{clock, privileges, processes};
use crate::placement::HostPattern;
use crate::render::{fold, one_line, table};
use args::{DrainArgs, UndrainArgs};

/// What ssh ends with where it did not get there (ssh(1)).
const SSH_FAILED: i32 = 255;

/// Most that comes on stdin: an order in JSON.
const ORDER_MAX: u64 = 1_024;

/// Drains hosts, or lists those that are drained.
pub fn run(args: &DrainArgs, console: &Console) -> Result<Exit, Failure> {
    if args.stdin {
        let mut text = String::new();
        let read = io::stdin().take(ORDER_MAX).read_to_string(&mut text);
        let order = read.ok().and_then(|_| serde_json::from_str(&text).ok());
        let Some(order) = order else { return Err(usage("what came on stdin is no order to drain")) };
        return tell(&args.client, Some(order), console);
    }
    let Some((reason, hosts)) = args.words.split_last() else {
        return match &args.until {
            Some(_) => Err(usage("say why, too")),
            None => list(&args.client, console),
        };
    };
    if reason.trim().is_empty() {
        return Err(usage("say why, for those who will wonder"));
    }
    let hosts = hosts.iter().map(|host| host.parse::<SshHost>());
    let hosts: Vec<SshHost> = hosts.collect::<Result<_, _>>().map_err(|why| usage(&why.to_string()))?;
    let lab = known_lab(&args.client, console);
    if let Some(lab) = &lab {
        check_words(&args.words, reason, &hosts, lab)?;
    }
    let by = std::env::var("SUDO_USER").unwrap_or_else(|_| processes::user_name(privileges::own_uid()));
    let until = args.until.as_deref().map(time::to_come).transpose()?;
    let order = DrainOrder { by, reason: reason.clone(), until };
    if let Some(until) = until {
        console.explain(&format!("until {}\n", time::shown(until)));
    }
    everywhere(&hosts, lab.as_ref(), Some(&order), &args.client, console)
}

/// What was meant for a host is no reason, and what was meant as one no host.
fn check_words(words: &[String], reason: &str, hosts: &[SshHost], lab: &HostTable) -> Result<(), Failure> {
    let first = reason.split_whitespace().next().unwrap_or(reason);
    let is_own = row_of(first, lab).is_some_and(|host| host.id == lab.own);
    if row_of(first, lab).is_some() && !(is_own && first != reason) {
        let what = format!("'{first}' is a host, and no reason");
        let rest = if first == reason { "new disk" } else { reason[first.len()..].trim() };
        let hosts: String = hosts.iter().map(|host| format!("{host} ")).collect();
        return Err(Failure::new(Exit::Usage, what, format_args!("peermon drain {hosts}{first} \"{rest}\"")));
    }
    let names: Vec<&str> = lab.hosts.iter().map(|host| host.name.as_str()).collect();
    if let Some(meant) =
        nearest(reason, &names).filter(|_| hosts.is_empty() && reason.ends_with(|char: char| char.is_ascii_digit()))
    {
        let what = format!("no host is called '{reason}', and it is no reason either");
        return Err(Failure::new(
            Exit::Usage,
            what,
            format_args!("did you mean '{meant}'? peermon drain {meant} \"new disk\""),
        ));
    }
    check_hosts(hosts, lab, Some(words))
}

/// Each of them is known. `words`: all that was typed, which may have been meant as one reason.
fn check_hosts(hosts: &[SshHost], lab: &HostTable, words: Option<&[String]>) -> Result<(), Failure> {
    let Some(stranger) = hosts.iter().find(|host| row_of(&host.to_string(), lab).is_none()) else { return Ok(()) };
    let hint = match words {
        Some(words) if hosts.iter().all(|host| row_of(&host.to_string(), lab).is_none()) => {
            format!("a reason is one word for the shell: peermon drain \"{}\"", words.join(" "))
        }
        _ => "nothing was done; peermon query --all lists them".to_owned(),
    };
    Err(Failure::new(Exit::Usage, format_args!("no host is called '{stranger}'"), hint))
}

/// Lets hosts take work again.
pub fn undo(args: &UndrainArgs, console: &Console) -> Result<Exit, Failure> {
    let lab = known_lab(&args.client, console);
    if let Some(lab) = &lab {
        check_hosts(&args.hosts, lab, None)?;
    }
    everywhere(&args.hosts, lab.as_ref(), None, &args.client, console)
}

/// On this host by its own daemon, on others through ssh.
fn everywhere(
    hosts: &[SshHost],
    lab: Option<&HostTable>,
    order: Option<&DrainOrder>,
    client: &ClientArgs,
    console: &Console,
) -> Result<Exit, Failure> {
    let is_own =
        |host: &&SshHost| lab.is_some_and(|lab| row_of(&host.to_string(), lab).is_some_and(|row| row.id == lab.own));
    let (own, others): (Vec<&SshHost>, Vec<&SshHost>) = hosts.iter().partition(is_own);
    if hosts.is_empty() || !own.is_empty() {
        tell(client, order.cloned(), console)?;
        let name = lab.and_then(|lab| lab.hosts.iter().find(|host| host.id == lab.own)).map(|host| host.name.as_str());
        if console.is_watched() {
            let name = name.unwrap_or("this host");
            match order {
                Some(order) => {
                    console.say(format_args!("{name} takes no work from now on: {}", one_line(&order.reason)))
                }
                None => console.say(format_args!("{name} takes work again")),
            }
        }
    }
    if others.is_empty() { Ok(Exit::Done) } else { elsewhere(&others, order) }
}

fn usage(what: &str) -> Failure {
    Failure::new(Exit::Usage, what, "peermon drain [HOST]... REASON; peermon drain --help has examples")
}

fn tell(client: &ClientArgs, order: Option<DrainOrder>, console: &Console) -> Result<Exit, Failure> {
    let settings = LoadedSettings::read(console)?;
    let daemon = settings.daemon(client)?;
    settings.ask(&daemon, |daemon: &mut Client| match daemon.drain(order.clone()) {
        // Who is in group peermon-admin has a way of its own.
        Err(ClientError::Refused(why)) => {
            let own = daemon.admins().and_then(|way| Client::connect(&way, &settings.environment).ok());
            own.map_or(Err(ClientError::Refused(why)), |mut own| own.drain(order.clone()))
        }
        done => done,
    })?;
    Ok(Exit::Done)
}

/// Each through ssh: the network's key is shared, so that gossip cannot tell an administrator from others.
fn elsewhere(hosts: &[&SshHost], order: Option<&DrainOrder>) -> Result<Exit, Failure> {
    let command = if order.is_some() { "peermon drain --stdin" } else { "peermon undrain" };
    let command = format!("if [ \"$(id -u)\" = 0 ]; then {command}; else sudo -n {command}; fi");
    let text = order.map(|order| serde_json::to_string(order).expect("texts and a number")).unwrap_or_default();
    let (mut failed, mut is_unreached) = (Vec::new(), false);
    for host in hosts {
        let child = Command::new("ssh").args(["--", &host.to_string(), &command]).stdin(Stdio::piped()).spawn();
        let done = child.and_then(|mut child| {
            child.stdin.take().map_or(Ok(()), |mut stdin| stdin.write_all(text.as_bytes()))?;
            child.wait()
        });
        if !done.as_ref().is_ok_and(ExitStatus::success) {
            is_unreached |= done.map_or(true, |status| status.code() == Some(SSH_FAILED));
            failed.push(host.to_string());
        }
    }
    if failed.is_empty() {
        return Ok(Exit::Done);
    }
    let hint = if is_unreached {
        "ssh says why: does ssh HOST true work?"
    } else {
        "sudo there must let you run peermon without a password, or log in as root@HOST"
    };
    Err(Failure::new(Exit::Failed, format_args!("not done on {}", failed.join(", ")), hint))
}

/// All hosts; `None`: no daemon answers.
fn known_lab(client: &ClientArgs, console: &Console) -> Option<HostTable> {
    let settings = LoadedSettings::read(console).ok()?;
    settings.ask(&settings.daemon(client).ok()?, Client::hosts).ok().map(|(_, table, _)| table)
}

/// The host in the table that is called so, with `USER@` before it or without.
fn row_of<'a>(word: &str, lab: &'a HostTable) -> Option<&'a HostView> {
    let pattern = word.rsplit('@').next()?.parse::<HostPattern>().ok()?;
    lab.hosts.iter().find(|host| pattern.matches(host))
}

/// As `sinfo -R` lists them.
fn list(client: &ClientArgs, console: &Console) -> Result<Exit, Failure> {
    let settings = LoadedSettings::read(console)?;
    let (_, answer, _) = settings.ask(&settings.daemon(client)?, Client::hosts)?;
    let mut drained: BTreeMap<(String, String), (u64, Vec<&str>)> = BTreeMap::new();
    for host in answer.hosts.iter().filter(|host| host.state.is_offered()) {
        let Some(drain) = drain_of(host) else { continue };
        let seconds = drain.lasts(host).unwrap_or(0);
        let group = drained.entry((drain.reason, drain.by)).or_default();
        group.0 = group.0.max(seconds);
        group.1.push(host.name.as_str());
    }
    let mut rows = vec![["REASON", "USER", "TIMESTAMP", "NODELIST"].map(str::to_owned).to_vec()];
    for ((reason, by), (seconds, names)) in drained {
        let since = time::shown(clock::wall_seconds().saturating_sub(seconds));
        rows.push(vec![reason, by, since, fold::fold(names)]);
    }
    console.print(&table::plain(&rows))?;
    Ok(Exit::Done)
}
