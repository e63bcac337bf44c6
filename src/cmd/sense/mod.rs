//! `peermon sense`: reads the GPUs of this host and tells its daemon; or runs the programs in `facts.d` (`programs`).
//!
//! A driver that hangs takes whoever asks it along, and who has its devices open keeps it from being replaced. So another process reads
//! (`--read`), and this one has no file of a driver open. It ends the reader where that hangs, by TERM alone: a process that was killed within a
//! driver has frozen whole machines. While nobody computes the reader is there for a moment each minute.

pub mod args;
mod checks;
mod programs;

use std::fmt::Display;
use std::io::{BufRead, BufReader, Write};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::time::Duration;
use std::{env, io, thread};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cli::settings::LoadedSettings;
use crate::client::{Client, Daemon};
use crate::cmd::daemon::end_with_stdin;
use crate::config::sense::CheckWish;
use crate::config::sense::Sense;
use crate::daemon::{CHECKS_FOLDER, ENDS_WITH_STDIN};
use crate::facts::{Gpus, HostFacts};
use crate::model::Timestamp;
use crate::os::clock;
use crate::sense::checks::{BuiltInCheck, CheckOutcome};
use crate::sense::gpu::{self, FreeRule};
use crate::sense::{Slice, ThisMachine};
use args::SenseArgs;

/// How often GPUs are read on which somebody may compute.
const PAUSE: Duration = Duration::from_secs(5);

/// After so long without anybody who computes the driver is let go of,
const IDLE_MAX: Duration = Duration::from_secs(600);

/// and asked this often.
const GLANCE_PAUSE: Duration = Duration::from_secs(60);

/// A driver that takes longer hangs. Without nvidia-persistenced each first question takes seconds.
const ANSWER_MAX: Duration = Duration::from_secs(15);

/// After a reader that hung the next one comes this much later, then twice as late each time.
const RETRY_MIN: Duration = Duration::from_secs(60);
const RETRY_MAX: Duration = Duration::from_secs(3_600);

/// Runs until it is ended, or as long as there are GPUs.
pub fn run(args: &SenseArgs, console: &Console) -> Result<Exit, Failure> {
    let machine = ThisMachine::at(&args.proc_root, Slice::Host);
    let settings = LoadedSettings::read(console)?;
    if args.read {
        return read(&machine, rule(&settings.files.sense), args.glance, console);
    }
    if env::var_os(ENDS_WITH_STDIN).is_some() {
        end_with_stdin();
    }
    let speaker = Speaker { daemon: settings.daemon(&args.client)?, settings };
    if let Some(folder) = &args.programs {
        let wishes = wishes(&speaker.settings.files.sense);
        let checks = checks::Checks::new(&folder.with_file_name(CHECKS_FOLDER), wishes);
        programs::run(folder, checks, &machine, &speaker, args.once);
        return Ok(Exit::Done);
    }
    let mut sensor = Sensor { args, speaker, last: Gpus::default() };
    let (mut retry, mut glances) = (RETRY_MIN, false);
    while gpu::is_there(&machine) {
        match sensor.follow_reader(glances) {
            ReaderEnd::Idle => {
                (retry, glances) = (RETRY_MIN, true);
                thread::sleep(GLANCE_PAUSE);
            }
            ReaderEnd::Lost => {
                sensor.wait_stuck(retry);
                retry = (retry * 2).min(RETRY_MAX);
            }
        }
    }
    Ok(Exit::Done)
}

/// Which checks are made.
fn wishes(settings: &Sense) -> Vec<(BuiltInCheck, CheckWish)> {
    let Some(wishes) = &settings.checks else { return Vec::new() };
    let wish = |check: BuiltInCheck| match check {
        BuiltInCheck::Sshd => wishes.sshd,
        BuiltInCheck::Disk => wishes.disk,
        BuiltInCheck::ReadOnly => wishes.readonly,
        BuiltInCheck::Gpu => wishes.gpu,
        BuiltInCheck::Swap => wishes.swap,
        BuiltInCheck::Clock => wishes.clock,
        // Nobody is sent away for that.
        BuiltInCheck::Reboot => wishes.reboot.map(|_| CheckWish::Warn),
    };
    BuiltInCheck::ALL.into_iter().filter_map(|check| Some((check, wish(check)?))).collect()
}

fn rule(settings: &Sense) -> FreeRule {
    let usual = FreeRule::default();
    FreeRule {
        memory_percent: settings.gpu_idle_memory.map_or(usual.memory_percent, |percent| percent.min(100)),
        processes: settings.gpu_idle_processes.unwrap_or(usual.processes),
    }
}

/// Prints what is read, until nobody has computed for long.
fn read(machine: &ThisMachine, rule: FreeRule, glance: bool, console: &Console) -> Result<Exit, Failure> {
    let mut quiet = Quiet { since: clock::now(), is_enough: glance };
    loop {
        let gpus = gpu::read_all(machine, rule);
        console.print(&(serde_json::to_string(&gpus).expect("texts and numbers") + "\n"))?;
        if quiet.lasts(clock::now(), &gpus) {
            return Ok(Exit::Done);
        }
        thread::sleep(PAUSE);
    }
}

/// How long nobody has computed.
#[derive(Clone, Copy, Debug)]
struct Quiet {
    since: Timestamp,
    /// One look without anybody is enough: who reads only glances.
    is_enough: bool,
}

impl Quiet {
    /// Whether the driver is let go of: this is what it says now.
    fn lasts(&mut self, now: Timestamp, gpus: &Gpus) -> bool {
        if gpus.list.iter().any(|gpu| gpu.free == Some(false)) {
            *self = Self { since: now, is_enough: false };
        }
        self.is_enough || now.since(self.since) >= IDLE_MAX
    }
}

/// How a reader ended.
enum ReaderEnd {
    /// Nobody computes.
    Idle,
    /// It hung or broke.
    Lost,
}

/// What watches a reader, and speaks for it.
struct Sensor<'a> {
    args: &'a SenseArgs,
    speaker: Speaker,
    last: Gpus,
}

impl Sensor<'_> {
    /// Starts a reader and passes on what it says until it ends.
    fn follow_reader(&mut self, glance: bool) -> ReaderEnd {
        let Ok((mut reader, lines)) = self.start_reader(glance) else { return ReaderEnd::Lost };
        loop {
            match lines.recv_timeout(PAUSE + ANSWER_MAX) {
                Ok(gpus) => {
                    self.last = gpus;
                    self.tell(&self.last);
                }
                Err(RecvTimeoutError::Timeout) => {
                    self.tell(&gpu::stuck(self.last.clone()));
                    self.end(&mut reader);
                    return ReaderEnd::Lost;
                }
                Err(RecvTimeoutError::Disconnected) => {
                    let is_well = reader.wait().is_ok_and(|status| status.success());
                    return if is_well { ReaderEnd::Idle } else { ReaderEnd::Lost };
                }
            }
        }
    }

    fn start_reader(&self, glance: bool) -> io::Result<(Child, Receiver<Gpus>)> {
        let mut command = Command::new("/proc/self/exe");
        command.arg0("peermon").args(["sense", "--read", "--proc-root"]).arg(&self.args.proc_root);
        command.args(glance.then_some("--glance")).env_remove(ENDS_WITH_STDIN);
        let mut reader = command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn()?;
        let output = reader.stdout.take().map(BufReader::new).expect("it is piped");
        let (sender, lines) = mpsc::channel();
        thread::spawn(move || {
            for line in output.lines().map_while(Result::ok) {
                if serde_json::from_str(&line).is_ok_and(|gpus| sender.send(gpus).is_err()) {
                    return;
                }
            }
        });
        Ok((reader, lines))
    }

    /// Waits as long as it takes: whoever hangs in a driver ends when that lets go.
    fn end(&self, reader: &mut Child) {
        let _ = i32::try_from(reader.id()).map(|process| kill(Pid::from_raw(process), Signal::SIGTERM));
        while reader.try_wait().is_ok_and(|status| status.is_none()) {
            self.wait_stuck(GLANCE_PAUSE);
        }
    }

    /// Says meanwhile that the driver does not answer.
    fn wait_stuck(&self, span: Duration) {
        let until: Timestamp = clock::now().after(span);
        while clock::now() < until {
            self.tell(&gpu::stuck(self.last.clone()));
            thread::sleep(GLANCE_PAUSE.min(until.since(clock::now())));
        }
    }

    fn tell(&self, gpus: &Gpus) {
        let mut facts = HostFacts::default();
        gpus.tell(&mut facts);
        self.speaker.tell(&facts);
    }
}

/// Tells the daemon.
struct Speaker {
    settings: LoadedSettings,
    daemon: Daemon,
}

impl Speaker {
    /// One that is being restarted is told the next time. What is not told any more it forgets by itself.
    fn tell(&self, facts: &HostFacts) {
        let mut said = facts.more_slow.clone();
        facts.more_quick.iter().for_each(|(number, bytes)| said.put(number, bytes));
        if said.iter().len() == 0 {
            return;
        }
        let told = Client::connect(&self.daemon, &self.settings.environment).and_then(|mut daemon| daemon.tell(&said));
        told.unwrap_or_else(say);
    }
}

impl Speaker {
    /// Whether the driver of this host's GPUs hangs, as its sensor has told the daemon.
    fn hung_driver(&self) -> CheckOutcome {
        let daemon = Client::connect(&self.daemon, &self.settings.environment);
        let table = daemon.and_then(|mut daemon| daemon.hosts()).map_err(|why| why.to_string())?;
        let own = table.hosts.iter().find(|host| host.id == table.own).and_then(Gpus::of);
        let trouble = own.ok_or("nobody tells of its GPUs")?.trouble;
        Ok(trouble.map(|trouble| format!("the GPUs' driver: {}", trouble.as_str())))
    }
}

/// For whoever reads the log.
fn say(what: impl Display) {
    let _ = writeln!(io::stderr(), "peermon sense: {what}");
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::facts::Gpu;

    /// After so many seconds in which somebody computed until `busy`, and was looked at each five seconds.
    fn lets_go_after(busy: u64, glance: bool) -> u64 {
        let start = Timestamp::from_micros(1);
        let mut quiet = Quiet { since: start, is_enough: glance };
        let seen =
            |second: u64| Gpus { list: vec![Gpu { free: Some(second >= busy), ..Gpu::default() }], trouble: None };
        let is_over = |second: &u64| quiet.lasts(start.after(Duration::from_secs(*second)), &seen(*second));
        (0..).step_by(5).find(is_over).expect("some time")
    }

    #[test]
    fn a_driver_is_let_go_of_ten_minutes_after_the_last_who_computed() {
        assert_eq!([0, 5, 1_000].map(|busy| lets_go_after(busy, false)), [600, 600, 1_595]);
        // Who only glances has seen enough at once, unless somebody computes.
        assert_eq!([0, 5, 1_000].map(|busy| lets_go_after(busy, true)), [0, 600, 1_595]);
    }
}
