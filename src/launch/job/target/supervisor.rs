//! Runs one job on the target host: relays its streams, and ends its process group if the caller asks or disappears.
//!
//! Every write that can block has its own thread, so the main loop keeps its deadlines when the network is down.

use std::ffi::OsStr;
use std::io::{self, PipeWriter, Read, Write};
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;
use std::{env, fs, thread};

use crossbeam::channel::{self, Receiver, Sender};
use nix::sys::signal::Signal;
use nix::unistd::{Pid, getsid};
use serde_bytes::ByteBuf;
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
use signal_hook::iterator::Signals;

use super::holder::JobKind;
use super::host_watch::HostWatch;
use super::processes::{Leader, ProcessSet};
use super::takeover::take_over;
use crate::launch::job::frames::{
    self, ControlMessage, GREETING, HEARTBEAT_INTERVAL, INPUT_WINDOW, JobEnd, JobSpec, Report, Role, WithdrawalReason,
};
use crate::launch::job::rendezvous;
use crate::model::Timestamp;
use crate::os::{clock, entropy};

/// How often a job that is being stopped is checked.
const STOP_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// After a stopped job's last process, output is relayed for this long: a process outside the group may keep it open.
const OUTPUT_DRAIN_TIMEOUT: Duration = Duration::from_secs(1);

/// Marks the descendants of a worker or rank. Launchers such as torchrun start theirs in new sessions.
const MARKER_VAR: &str = "PEERMON_JOB";

/// The number of threads that are waiting for the caller to accept output.
static BLOCKED_RELAYS: AtomicUsize = AtomicUsize::new(0);

enum Event {
    Contact,
    Disconnected,
    Stop(Signal),
    Start(u16),
    Withdraw(WithdrawalReason),
    Retired,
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
            thread::sleep(HEARTBEAT_INTERVAL);
        }
    });
    let mut signals = Signals::new([SIGHUP, SIGINT, SIGTERM])?;
    let (sender, events) = channel::unbounded();
    let ((stdin, job_input), (input, chunks)) = (io::pipe()?, channel::unbounded());
    spawn(&sender, move |events| read_orders(&input, events));
    spawn(&sender, move |_| {
        signals.forever().next();
        Event::Stop(Signal::SIGTERM)
    });
    let Some((program, arguments)) = spec.command.split_first() else { return send(&Report::Ended(JobEnd::NotFound)) };
    let mut command = Command::new(program);
    command.args(arguments).env("PWD", &spec.directory).envs(spec.variables.iter().cloned()).stdin(stdin);
    let mut marker = None;
    if spec.role != Role::Single {
        let id = entropy::random_u64().to_string();
        marker = Some((format!("{MARKER_VAR}={id}"), Leader::this_process()?));
        command.env(MARKER_VAR, id);
    }
    let mut child = match prepare(&spec, &mut command, &sender, &events).and_then(|()| start(&mut command)) {
        Ok(child) => child,
        Err(end) => return send(&Report::Ended(end)),
    };
    let processes = ProcessSet { group: Pid::from_raw(child.id().cast_signed()), marker };
    let mut guard = processes.spawn_guard().inspect_err(|_| processes.signal(Signal::SIGKILL))?;
    let retire = match &spec.role {
        Role::Worker { retire, .. } => {
            retire.as_ref().map(|command_line| retire_command(command_line, &command, &child))
        }
        Role::Single | Role::Rank { .. } => None,
    };
    drop(command);
    let _ = send(&Report::Started);
    thread::spawn(move || write_input(job_input, &chunks));
    let mut supervisor = Supervisor {
        spec,
        processes,
        retire,
        sender,
        events,
        last_contact: Some(clock::now()),
        open_outputs: 0,
        end: None,
        phase: Phase::Running,
        last_report: None,
    };
    supervisor.relay_output(&mut child);
    spawn(&supervisor.sender, move |_| match child.wait() {
        Ok(status) => {
            Event::Exited(status.code().map_or(JobEnd::Signalled(status.signal().unwrap_or(0)), JobEnd::Exited))
        }
        Err(_) => Event::Disconnected,
    });
    supervisor.run();
    let _ = guard.kill().and_then(|()| guard.wait());
    supervisor.report_end();
    Ok(())
}

/// Does everything that must succeed before the command starts.
fn prepare(
    spec: &JobSpec,
    command: &mut Command,
    sender: &Sender<Event>,
    events: &Receiver<Event>,
) -> Result<(), JobEnd> {
    let warn = |warning: &str| drop(send(&Report::Warning(warning.to_owned())));
    if let Some(ticket) = &spec.ticket {
        take_over(ticket, JobKind::Command, command, warn).map_err(|error| JobEnd::SetupFailed(error.to_string()))?;
    }
    env::set_current_dir(&spec.directory).map_err(|error| JobEnd::NoDirectory(error.to_string()))?;
    if spec.nice != 0 && getsid(None) == Ok(Pid::this()) {
        // On kernels with autogroups, a process's nice value counts only within its session.
        let _ = fs::write("/proc/self/autogroup", spec.nice.to_string());
    }
    match &spec.role {
        Role::Single => {
            if let Err(error) = rendezvous::set_default_port(command) {
                warn(&format!("MASTER_PORT is not set, because no port is free: {error}"));
            }
        }
        Role::Rank { address, is_first } => {
            rendezvous::set_interface(command, *address, warn);
            let reserved_port = is_first.then(|| rendezvous::reserve_port(*address)).transpose();
            let reserved_port =
                reserved_port.map_err(|error| JobEnd::SetupFailed(format!("cannot find a free port: {error}")))?;
            let _ = send(&Report::Ready(reserved_port.as_ref().map(|(_listener, port)| *port)));
            rendezvous::set_port(command, await_start(events, spec.lost_after)?);
        }
        Role::Worker { daemon, .. } => {
            let watch = HostWatch::new(daemon.clone()).map_err(|error| JobEnd::SetupFailed(error.to_string()))?;
            if let Some(reason) = watch.withdrawal_reason() {
                return Err(JobEnd::Declined(reason));
            }
            spawn(sender, move |_| Event::Withdraw(watch.wait()));
        }
    }
    Ok(())
}

fn await_start(events: &Receiver<Event>, lost_after: Duration) -> Result<u16, JobEnd> {
    loop {
        match events.recv_timeout(lost_after) {
            Ok(Event::Contact) => {}
            Ok(Event::Start(port)) => return Ok(port),
            Ok(Event::Stop(signal)) => return Err(JobEnd::Signalled(signal as i32)),
            Ok(_) | Err(_) => return Err(JobEnd::SetupFailed("lost contact before the job started".to_owned())),
        }
    }
}

fn start(command: &mut Command) -> Result<Child, JobEnd> {
    spawn_group(command).map_err(|error| match error.kind() {
        io::ErrorKind::NotFound => JobEnd::NotFound,
        _ => JobEnd::NotExecutable(error.to_string()),
    })
}

fn spawn_group(command: &mut Command) -> io::Result<Child> {
    command.process_group(0).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()
}

/// The shell inherits the worker's marker, so it is ended with the worker.
fn retire_command(command_line: &OsStr, worker: &Command, child: &Child) -> Command {
    let mut shell = Command::new("/bin/sh");
    shell.arg("-c").arg(command_line).stdin(Stdio::null());
    shell.envs(worker.get_envs().filter_map(|(name, value)| Some((name, value?))));
    shell.env("PEERMON_WORKER_PID", child.id().to_string());
    shell
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Running,
    Retiring { deadline: Timestamp },
    Stopping { kill_at: Timestamp },
}

struct Supervisor {
    spec: JobSpec,
    processes: ProcessSet,
    retire: Option<Command>,
    sender: Sender<Event>,
    events: Receiver<Event>,
    /// When the last frame from the caller arrived; `None` once it is gone.
    last_contact: Option<Timestamp>,
    open_outputs: u8,
    end: Option<JobEnd>,
    phase: Phase,
    /// The thread that sends the latest report.
    last_report: Option<JoinHandle<()>>,
}

impl Supervisor {
    fn run(&mut self) {
        while self.phase == Phase::Running && (self.end.is_none() || self.open_outputs > 0) {
            self.step(HEARTBEAT_INTERVAL);
        }
        while let Phase::Retiring { deadline } = self.phase {
            if deadline <= clock::now() {
                self.report(Report::Warning(format!("--retire did not finish within {:?} (--grace)", self.spec.grace)));
                self.stop(Signal::SIGTERM);
            }
            self.step(STOP_POLL_INTERVAL);
        }
        let Phase::Stopping { kill_at } = self.phase else { return };
        while self.end.is_none() || self.processes.is_running() {
            if kill_at <= clock::now() {
                self.processes.signal(Signal::SIGKILL);
            }
            self.step(STOP_POLL_INTERVAL);
        }
        let mut deadline = clock::now().after(OUTPUT_DRAIN_TIMEOUT);
        while self.open_outputs > 0 && clock::now() < deadline {
            self.step(STOP_POLL_INTERVAL);
            // A slow reader must still get the last lines of a failed worker or rank.
            if self.spec.role != Role::Single
                && self.last_contact.is_some()
                && BLOCKED_RELAYS.load(Ordering::Relaxed) > 0
            {
                deadline = clock::now().after(OUTPUT_DRAIN_TIMEOUT);
            }
        }
    }

    /// The caller hangs up on receiving the result. That must not signal the job's background processes.
    fn report_end(mut self) {
        let Some(end) = self.end.take().filter(|_| self.last_contact.is_some()) else { return };
        self.report(Report::Ended(end));
        let report_thread = self.last_report.take();
        spawn(&self.sender, move |_| {
            let _ = report_thread.map(JoinHandle::join);
            Event::Reported
        });
        while !matches!(
            self.events.recv_timeout(self.spec.lost_after),
            Ok(Event::Reported | Event::Disconnected) | Err(_)
        ) {}
    }

    fn step(&mut self, timeout: Duration) {
        match self.events.recv_timeout(timeout) {
            Ok(Event::Contact) => self.last_contact = self.last_contact.map(|_| clock::now()),
            Ok(Event::Disconnected) => self.last_contact = None,
            Ok(Event::Stop(signal)) => self.stop(signal),
            Ok(Event::Withdraw(reason)) if self.phase == Phase::Running => self.withdraw(reason),
            Ok(Event::Retired) if !self.is_stopping() => self.stop(Signal::SIGTERM),
            Ok(Event::OutputClosed) => self.open_outputs -= 1,
            Ok(Event::Exited(end)) => self.handle_exit(end),
            Ok(Event::Start(_) | Event::Withdraw(_) | Event::Retired | Event::Reported) | Err(_) => {}
        }
        self.last_contact = self.last_contact.filter(|time| clock::now().since(*time) < self.spec.lost_after);
        if self.last_contact.is_none() && !self.is_stopping() {
            self.stop(Signal::SIGTERM);
        }
    }

    fn handle_exit(&mut self, end: JobEnd) {
        let may_leave_processes = match self.spec.role {
            Role::Single => true,
            Role::Rank { .. } => end == JobEnd::Exited(0),
            Role::Worker { .. } => false,
        };
        self.end = Some(end);
        if !may_leave_processes && self.phase == Phase::Running {
            self.stop(Signal::SIGTERM);
        }
    }

    fn withdraw(&mut self, reason: WithdrawalReason) {
        self.report(Report::Leaving(reason));
        let Some(mut retire) = self.retire.take() else { return self.stop(Signal::SIGTERM) };
        match spawn_group(retire.env("PEERMON_REASON", reason.name())) {
            Ok(mut child) => {
                self.phase = Phase::Retiring { deadline: clock::now().after(self.spec.grace) };
                self.relay_output(&mut child);
                spawn(&self.sender, move |_| {
                    if let Some(code @ 1..) = child.wait().ok().and_then(|status| status.code()) {
                        let _ = send(&Report::Warning(format!("--retire exited with status {code}")));
                    }
                    Event::Retired
                });
            }
            Err(error) => {
                self.report(Report::Warning(format!("cannot run --retire: {error}")));
                self.stop(Signal::SIGTERM);
            }
        }
    }

    fn stop(&mut self, signal: Signal) {
        self.processes.signal(signal);
        self.processes.signal(Signal::SIGCONT);
        if !self.is_stopping() {
            self.phase = Phase::Stopping { kill_at: clock::now().after(self.spec.grace) };
        }
    }

    fn is_stopping(&self) -> bool {
        matches!(self.phase, Phase::Stopping { .. })
    }

    fn relay_output(&mut self, child: &mut Child) {
        let (stdout, stderr) = child.stdout.take().zip(child.stderr.take()).expect("both are piped");
        spawn(&self.sender, move |_| relay(stdout, Report::Stdout));
        spawn(&self.sender, move |_| relay(stderr, Report::Stderr));
        self.open_outputs += 2;
    }

    /// Sends reports in order, without blocking.
    fn report(&mut self, report: Report) {
        let previous = self.last_report.take();
        self.last_report = Some(thread::spawn(move || {
            let _ = previous.map(JoinHandle::join);
            let _ = send(&report);
        }));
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

fn relay(mut output: impl Read, to_report: fn(ByteBuf) -> Report) -> Event {
    while let Ok(Some(bytes)) = frames::read_chunk(&mut output) {
        BLOCKED_RELAYS.fetch_add(1, Ordering::Relaxed);
        // Keep reading if the caller is gone, so that the job can still print while it shuts down.
        let _ = send(&to_report(bytes));
        BLOCKED_RELAYS.fetch_sub(1, Ordering::Relaxed);
    }
    Event::OutputClosed
}

fn write_input(mut stdin: PipeWriter, chunks: &Receiver<Option<ByteBuf>>) -> io::Result<()> {
    (0..INPUT_WINDOW).try_for_each(|_| send(&Report::WantInput))?;
    // If the connection breaks, stdin stays open: the job must not take truncated input for complete.
    loop {
        match chunks.recv() {
            Ok(Some(bytes)) => stdin.write_all(&bytes).and_then(|()| send(&Report::WantInput))?,
            Ok(None) => return Ok(()),
            Err(_) => thread::park(),
        }
    }
}

fn read_orders(input: &Sender<Option<ByteBuf>>, events: &Sender<Event>) -> Event {
    while let Ok(order) = frames::read(io::stdin().lock()) {
        let _ = events.send(Event::Contact);
        match order {
            ControlMessage::Heartbeat => {}
            ControlMessage::Input(bytes) => drop(input.send(Some(bytes))),
            ControlMessage::EndOfInput => drop(input.send(None)),
            ControlMessage::Start(port) => drop(events.send(Event::Start(port))),
            ControlMessage::Retire => drop(events.send(Event::Withdraw(WithdrawalReason::Scaled))),
            ControlMessage::Stop(signal_number) => {
                drop(events.send(Event::Stop(Signal::try_from(signal_number).unwrap_or(Signal::SIGTERM))))
            }
        }
    }
    Event::Disconnected
}
