//! `peermon ssh`, `smarterSSH`: picks the best host and becomes ssh, whose terminal, signals and exit code are then
//! its own.

pub mod args;
pub mod manual;

use std::ffi::OsStr;
use std::io;
use std::os::unix::process::CommandExt;

use crate::cli::ask::{Question, TableAnswer, nobody, place};
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cli::reserve::{TurnAnswer, Turns};
use crate::client::{Client, HostTable};
use crate::config::values::{Count, WaitTime};
use crate::placement::Policy;
use crate::render::names::Naming;
use crate::render::{self, table};
use args::SshArgs;

use crate::model::HostView;
use crate::os::{privileges, probe};

use crate::ssh::candidates::{Tried, keep_own_names, probes, tell_wait, to_try};
use crate::ssh::command;
use crate::ssh::command::SshCommand;
use crate::ssh::devices::Devices;
use crate::ssh::handover::Handover;
use crate::ssh::last_host;
use crate::ssh::route::Way;

/// Does what was typed: lists, prints, or becomes ssh and returns only where that failed.
pub fn run(args: &SshArgs, console: &Console) -> Result<Exit, Failure> {
    let done = if args.info { list(args, console) } else { connect(args, console) };
    if args.info || args.print { done } else { done.map_err(Failure::in_place_of_ssh) }
}

fn naming(args: &SshArgs) -> Naming {
    if args.ip { Naming::Addresses } else { Naming::Names }
}

/// `-i`
fn list(args: &SshArgs, console: &Console) -> Result<Exit, Failure> {
    let question = Question::read(&args.chosen(), &args.client, Policy::CLASSIC_MEMORY_STEP_KIB, console)?;
    let table = question.ask(console)?.table;
    let mut ranking = question.rank(&table);
    keep_own_names(&question, &mut ranking, console);
    console.explain(&question.explanation(&ranking, naming(args)));
    let wanted = args.num.map(|Count(count)| count as usize);
    question.has_enough(&ranking, &table, wanted)?;
    let rows = ranking.best(wanted.unwrap_or(1));
    let text = if args.verbose {
        table::hosts(&rows, &table::columns(&[], naming(args), &table.hosts), console.style())
    } else {
        render::names::hosts(&rows, naming(args))
    };
    console.print(&text)?;
    Ok(Exit::Done)
}

fn connect(args: &SshArgs, console: &Console) -> Result<Exit, Failure> {
    let question = Question::read(&args.chosen(), &args.client, Policy::CLASSIC_MEMORY_STEP_KIB, console)?;
    let question = if args.wait.is_some() { question.even_busy() } else { question };
    let program = command::program(&question.settings);
    let mut turns = Turns::new(args.choose.gpu.as_ref(), args.wait.map(|wait| wait.map(|WaitTime(span)| span)));
    if args.choose.gpu.is_some() && (args.ssh.no_command || args.ssh.background) {
        console.say("with -N and -f nobody is told which GPUs are his");
    }
    loop {
        let TableAnswer { mut client, table, .. } = question.ask(console)?;
        let mut ranking = question.rank(&table);
        keep_own_names(&question, &mut ranking, console);
        if args.sticky || question.settings.files.ssh.sticky == Some(true) {
            ranking.stick(&privileges::own_uid().to_string());
        }
        console.explain(&question.explanation(&ranking, naming(args)));
        let chosen = if let Some(name) = &args.host {
            last_host::living(name.as_str(), "that was chosen", &table).map(|host| vec![host])
        } else if args.back {
            last_host::find(&question.settings.environment, &table).map(|host| vec![host])
        } else {
            to_try(&question, &table, &ranking, args.num)
        };
        let found = chosen.and_then(|candidates| {
            if args.verbose {
                let fields = table::columns(&[], naming(args), &table.hosts);
                console.explain(&table::hosts(&candidates, &fields, render::Style::Plain));
            }
            if args.print {
                let command = printed(&question, &program, args, candidates[0], console);
                return console.print(&format!("{command}\n")).map(|()| None);
            }
            let going = Going { question: &question, program: &program, args, table: &table };
            going.to_first(&candidates, &mut turns, &mut client, console).map(Some)
        });
        match found {
            Ok(None) => return Ok(Exit::Done),
            Ok(Some((host, command))) => {
                turns.give_back(&mut client, |asked| asked != host.id);
                last_host::remember(&question.settings.environment, host);
                if !args.no_pending {
                    place(&mut client, [(host, 1)]);
                }
                if args.verbose || console.is_watched() {
                    console.say(format_args!("connecting to {}", host.name));
                }
                let error = command.into_process().exec();
                return Err(not_run(&program.to_string_lossy(), &error));
            }
            Err(why) => turns.wait(&mut client, ranking.not_as_wanted(), why, console)?,
        }
    }
}

/// What `--print` prints: no host is asked or tried.
fn printed(question: &Question, program: &OsStr, args: &SshArgs, host: &HostView, console: &Console) -> SshCommand {
    let probes = probes(&question.settings) && !args.no_probe;
    let way = if probes { Way::of(program, args, host) } else { Way::unseen(program, args, host) };
    if probes && args.verbose {
        let why = way.connects.as_ref().err().map_or("--print goes nowhere", |why| why.as_str());
        console.say(format_args!("no probe: {why}"));
    }
    let devices = args.choose.gpu.as_ref().and_then(|wish| Devices::free_at(host, wish));
    SshCommand::on(program, args, &trusting(question, way, host, console), devices.as_ref())
}

/// What is the same for all hosts that are tried.
struct Going<'a> {
    question: &'a Question,
    program: &'a OsStr,
    args: &'a SshArgs,
    table: &'a HostTable,
}

impl Going<'_> {
    /// The first of `candidates` that takes this user, and the ssh that goes there. Where hosts are asked first whose turn it is, they are tried
    /// one by one.
    fn to_first<'h>(
        &self,
        candidates: &[&'h HostView],
        turns: &mut Turns,
        client: &mut Client,
        console: &Console,
    ) -> Result<(&'h HostView, SshCommand), Failure> {
        if !turns.are_asked_for() {
            return self.to_any(candidates, None, console);
        }
        let mut failure = None;
        for host in candidates {
            match turns.ask(client, host) {
                TurnAnswer::Ours(given) => {
                    let devices = Devices::new(host, given, self.args.gpu_uuid);
                    match self.to_any(&[host], devices.as_ref(), console) {
                        Ok(found) => {
                            devices.iter().for_each(|devices| console.say(format_args!("{}: {devices}", host.name)));
                            return Ok(found);
                        }
                        Err(why) => failure = Some(why),
                    }
                    turns.give_back(client, |asked| asked == host.id);
                }
                TurnAnswer::NotNow(before) => {
                    if self.args.verbose {
                        console.say(format_args!("not yet at {}: {before} are before", host.name));
                    }
                }
            }
        }
        Err(failure.unwrap_or_else(|| nobody("others were faster at all hosts that fit", self.table)))
    }

    fn to_any<'h>(
        &self,
        candidates: &[&'h HostView],
        devices: Option<&Devices>,
        console: &Console,
    ) -> Result<(&'h HostView, SshCommand), Failure> {
        let Self { question, program, args, .. } = *self;
        if probes(&question.settings) && !args.no_probe {
            return probed(question, program, args, candidates, devices, console);
        }
        let way = trusting(question, Way::unseen(program, args, candidates[0]), candidates[0], console);
        Ok((candidates[0], SshCommand::on(program, args, &way, devices)))
    }
}

/// The best host whose sshd greets, and the ssh that gets the connection to it.
fn probed<'a>(
    question: &Question,
    program: &OsStr,
    args: &SshArgs,
    candidates: &[&'a HostView],
    devices: Option<&Devices>,
    console: &Console,
) -> Result<(&'a HostView, SshCommand), Failure> {
    let handover = Handover::prepare();
    let mut ways: Vec<Option<Way>> = vec![None; candidates.len()];
    let target = |place: usize| {
        let mut way = Way::of(program, args, candidates[place]);
        if let (Ok(_), Err(why)) = (&way.connects, &handover) {
            way.connects = Err(why.clone());
        }
        if let Some(why) = way.connects.as_ref().err().filter(|_| args.verbose) {
            console.say(format_args!("no probe: {why}"));
        }
        let target = way.target();
        ways[place] = Some(way);
        target
    };
    let outcome = probe::first_to_greet(candidates.len(), target, |answers| tell_wait(candidates, answers, console));
    let ports = ways.iter().map(|way| way.as_ref().map_or(0, |way| way.port)).collect();
    let taken = Tried { candidates, ports, answers: &outcome.answers }.taken(console)?;
    let way = ways[taken].take().expect("whoever was taken was asked for");
    let keep_alive = way.keep_alive;
    let command = SshCommand::on(program, args, &trusting(question, way, candidates[taken], console), devices);
    let given = outcome.connection.zip(handover.ok()).and_then(|(connection, handover)| {
        // Where that fails ssh makes a connection of its own.
        handover.give(&connection, keep_alive).ok()
    });
    Ok((candidates[taken], command.with(given.as_ref().map_or(&[][..], |options| &options[..]))))
}

/// The way as far as the host can be trusted. Where only the host itself says that it is called so, what ssh's settings forward to
/// hosts of such names may have been meant for others: then it stays here, unless it was typed, or `[ssh] names` vouches for the name.
fn trusting(question: &Question, mut way: Way, host: &HostView, console: &Console) -> Way {
    if question.settings.files.ssh.names.is_some() || way.forwarded.is_empty() {
        return way;
    }
    console.say(format_args!(
        "{} alone says that it is called so: {} of ssh's settings is off ([ssh] names says which names are yours)",
        host.name,
        way.forwarded.join(" and ")
    ));
    way.options.extend(way.forwarded.iter().flat_map(|keyword| ["-o".into(), format!("{keyword}=no").into()]));
    way
}

fn not_run(program: &str, error: &io::Error) -> Failure {
    if error.kind() == io::ErrorKind::NotFound {
        let hint = "apt-get install openssh-client; or PEERMON_SSH or [ssh] program names another one";
        Failure::new(Exit::SshNotFound, format_args!("there is no ssh client (tried {program})"), hint)
    } else {
        let hint = "may it be executed? PEERMON_SSH or [ssh] program names another one";
        Failure::new(Exit::SshNotRun, format_args!("cannot run {program}: {error}"), hint)
    }
}
