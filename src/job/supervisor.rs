//! Runs one job on the target host: relays its streams, and ends its process group if the caller asks or disappears.
//!
//! Every write that can block has its own thread, so the main loop keeps its deadlines when the network is down.

use std::io::{self, Read, Write};
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::mpsc::{self, Receiver, Sender};
use std::time::Duration;
use std::{env, thread};

use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use serde_bytes::ByteBuf;
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
use signal_hook::iterator::Signals;

use super::frames::{self, GREETING, HEARTBEAT, INPUT_WINDOW, JobEnd, JobSpec, Order, Report};
use super::holder::JobKind;
use super::processes::group_is_running;
use super::takeover::take_over;
use crate::model::Timestamp;
use crate::os::clock;

/// How often a job that is being stopped is checked.
const STOP_POLL: Duration = Duration::from_millis(50);

/// After a stopped job's last process, output is relayed for this long: a process outside the group may keep it open.
const DRAIN: Duration = Duration::from_secs(1);

enum Event {
    Contact,
    Disconnected,
    Stop(Signal),
    OutputClosed,
    Exited(JobEnd),
    Reported,
}

/// Reads a job from standard input and supervises it.
pub(crate) fn supervise() -> io::Result<()> {
    writeln!(io::stdout(), "{GREETING}")?;
    let spec: JobSpec = frames::read(io::stdin().lock())?;
    thread::spawn(|| {
        while send(&Report::Heartbeat).is_ok() {
            thread::sleep(HEARTBEAT);
        }
    });
    let mut signals = Signals::new([SIGHUP, SIGINT, SIGTERM])?;
    let mut child = match start(&spec) {
        Ok(child) => child,
        Err(end) => return send(&Report::Ended(end)),
    };
    let group = Pid::from_raw(child.id().cast_signed());
    let (sender, events) = mpsc::channel();
    let streams = child.stdin.take().zip(child.stdout.take()).zip(child.stderr.take());
    let ((stdin, stdout), stderr) = streams.expect("all three are piped");
    spawn(&sender, move |events| read_orders(stdin, events));
    spawn(&sender, move |_| relay(stdout, Report::Stdout));
    spawn(&sender, move |_| relay(stderr, Report::Stderr));
    spawn(&sender, move |_| {
        signals.forever().next();
        Event::Stop(Signal::SIGTERM)
    });
    spawn(&sender, move |_| match child.wait() {
        Ok(status) => {
            Event::Exited(status.code().map_or(JobEnd::Signalled(status.signal().unwrap_or(0)), JobEnd::Exited))
        }
        Err(_) => Event::Disconnected,
    });
    let contact = Some(clock::now());
    Supervisor { spec, group, events, contact, open_outputs: 2, end: None, kill_at: None, is_reported: false }
        .run(&sender);
    Ok(())
}

fn start(spec: &JobSpec) -> Result<Child, JobEnd> {
    let (program, arguments) = spec.command.split_first().ok_or(JobEnd::NotFound)?;
    let mut command = Command::new(program);
    command.args(arguments).env("PWD", &spec.directory).envs(spec.variables.iter().cloned()).process_group(0);
    if let Some(ticket) = &spec.ticket {
        let warn = |warning: &str| drop(send(&Report::Warning(warning.to_owned())));
        take_over(ticket, JobKind::Command, &mut command, warn)
            .map_err(|error| JobEnd::NoReservation(error.to_string()))?;
    }
    env::set_current_dir(&spec.directory).map_err(|error| JobEnd::NoDirectory(error.to_string()))?;
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    command.spawn().map_err(|error| match error.kind() {
        io::ErrorKind::NotFound => JobEnd::NotFound,
        _ => JobEnd::NotExecutable(error.to_string()),
    })
}

struct Supervisor {
    spec: JobSpec,
    group: Pid,
    events: Receiver<Event>,
    /// When the caller was last heard; `None` once it is gone.
    contact: Option<Timestamp>,
    open_outputs: u8,
    end: Option<JobEnd>,
    /// Set once the job is being stopped.
    kill_at: Option<Timestamp>,
    is_reported: bool,
}

impl Supervisor {
    fn run(mut self, sender: &Sender<Event>) {
        while self.kill_at.is_none() && (self.end.is_none() || self.open_outputs > 0) {
            self.step(HEARTBEAT);
        }
        if let Some(kill_at) = self.kill_at {
            while self.end.is_none() || group_is_running(self.group.as_raw()) {
                if kill_at <= clock::now() {
                    self.signal(Signal::SIGKILL);
                }
                self.step(STOP_POLL);
            }
            let until = clock::now().after(DRAIN);
            while self.open_outputs > 0 && clock::now() < until {
                self.step(STOP_POLL);
            }
        }
        let Some(end) = self.end.take().filter(|_| self.contact.is_some()) else { return };
        // The caller hangs up on receiving the result. That must not signal the job's background processes.
        self.kill_at = Some(clock::now());
        spawn(sender, move |_| {
            let _ = send(&Report::Ended(end));
            Event::Reported
        });
        while !self.is_reported && self.contact.is_some() {
            self.step(HEARTBEAT);
        }
    }

    fn step(&mut self, timeout: Duration) {
        match self.events.recv_timeout(timeout) {
            Ok(Event::Contact) => self.contact = self.contact.map(|_| clock::now()),
            Ok(Event::Disconnected) => self.contact = None,
            Ok(Event::Stop(signal)) => self.stop(signal),
            Ok(Event::OutputClosed) => self.open_outputs -= 1,
            Ok(Event::Exited(end)) => self.end = Some(end),
            Ok(Event::Reported) => self.is_reported = true,
            Err(_) => {}
        }
        self.contact = self.contact.filter(|heard| clock::now().since(*heard) < self.spec.lost_after);
        if self.contact.is_none() && self.kill_at.is_none() {
            self.stop(Signal::SIGTERM);
        }
    }

    fn stop(&mut self, signal: Signal) {
        self.signal(signal);
        self.signal(Signal::SIGCONT);
        self.kill_at.get_or_insert(clock::now().after(self.spec.grace));
    }

    fn signal(&self, signal: Signal) {
        // The group may already be empty.
        let _ = killpg(self.group, signal);
    }
}

/// Runs `task` on a thread and delivers its result.
fn spawn(events: &Sender<Event>, task: impl FnOnce(&Sender<Event>) -> Event + Send + 'static) {
    let events = events.clone();
    thread::spawn(move || events.send(task(&events)));
}

fn send(report: &Report) -> io::Result<()> {
    frames::write(io::stdout().lock(), report)
}

fn relay(mut output: impl Read, frame: fn(ByteBuf) -> Report) -> Event {
    while let Ok(Some(bytes)) = frames::read_chunk(&mut output) {
        // Keep reading if the caller is gone, so that the job can still print while it shuts down.
        let _ = send(&frame(bytes));
    }
    Event::OutputClosed
}

fn read_orders(mut stdin: ChildStdin, events: &Sender<Event>) -> Event {
    let (input, chunks) = mpsc::channel::<Option<ByteBuf>>();
    thread::spawn(move || -> io::Result<()> {
        (0..INPUT_WINDOW).try_for_each(|_| send(&Report::WantInput))?;
        // If the connection breaks, stdin stays open: the job must not take truncated input for complete.
        loop {
            match chunks.recv() {
                Ok(Some(bytes)) => stdin.write_all(&bytes).and_then(|()| send(&Report::WantInput))?,
                Ok(None) => return Ok(()),
                Err(_) => thread::park(),
            }
        }
    });
    while let Ok(order) = frames::read(io::stdin().lock()) {
        let _ = events.send(Event::Contact);
        match order {
            Order::Heartbeat => {}
            Order::Input(bytes) => drop(input.send(Some(bytes))),
            Order::EndOfInput => drop(input.send(None)),
            Order::Stop(number) => drop(events.send(Event::Stop(Signal::try_from(number).unwrap_or(Signal::SIGTERM)))),
        }
    }
    Event::Disconnected
}
