//! `peermon run`: runs a command on the best host, as `srun` does.

pub mod args;
pub mod manual;

use std::io::{self, IsTerminal};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{process, thread};

use nix::sys::signal::Signal;
use signal_hook::consts::{SIGINT, SIGPIPE, SIGTERM};
use signal_hook::iterator::Signals;
use signal_hook::low_level::emulate_default_handler;

use crate::cli::ask::Question;
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cli::reserve::{Purpose, Reserver, patience};
use crate::job::environment;
use crate::job::frames::{JobEnd, JobSpec};
use crate::job::remote::{Notice, Outcome, RemoteJob, StopHandle, Streams, WARN_AFTER};
use crate::job::takeover::Ticket;
use crate::model::HostName;
use crate::placement::Policy;
use crate::ssh::command::Login;
use crate::ssh::devices::Devices;
use crate::ssh::launcher::{Connection, Launcher, explain_port};
use crate::ssh::options::SshOptions;
use args::RunArgs;

/// Three heartbeats.
const LOST_AFTER_MIN: Duration = Duration::from_secs(3);

/// The exit code for a failed connection, as in ssh.
const CONNECTION_FAILED: i32 = 255;

/// Runs the job and exits with its status. Returns only if peermon itself fails.
pub fn run(args: &RunArgs, console: &Console) -> Result<Exit, Failure> {
    let code = launch(args, console).map_err(|failure| explain_port(failure, &args.client).in_place_of_ssh())?;
    process::exit(code)
}

fn launch(args: &RunArgs, console: &Console) -> Result<i32, Failure> {
    environment::hide_values(&args.env, args.command.len()).map_err(cannot("hide the values of --env"))?;
    let spec = spec(args)?;
    let question = Question::read(&args.choose, &args.client, Policy::CLASSIC_MEMORY_STEP_KIB, console)?;
    let RunArgs { login, options, config, .. } = args.clone();
    let login = Login::new(&question.settings, SshOptions { login, options, config, ..SshOptions::default() });
    let mut launcher = Launcher::new(question, login, console);
    launcher.verbose = args.verbose;
    launcher.probes &= !args.no_probe;
    let patience = patience((!args.no_wait).then_some(args.wait.flatten()));
    let mut reserver = Reserver::new(args.choose.gpu.as_ref(), patience, Purpose::Job);
    let signals = SignalRelay::install().map_err(cannot("handle signals"))?;
    loop {
        let Connection { host, grant, ssh } = launcher.connect(&mut reserver)?;
        let name = &host.name;
        if args.verbose || console.is_watched() {
            let devices = grant.and_then(|grant| Devices::new(&host, grant.devices, false));
            console
                .say(format_args!("running on {name}{}", devices.map_or_else(String::new, |gpus| format!(", {gpus}"))));
        }
        let ticket = grant.and_then(|grant| Ticket::new(host.id, grant, args.gpu_uuid, &launcher.question.daemon));
        let job = RemoteJob::start(ssh, JobSpec { ticket, ..spec.clone() }, streams()).map_err(cannot("start ssh"))?;
        signals.state().job = Some(job.stop_handle());
        let outcome = job.wait(|notice| match notice {
            Notice::Warning(text) => console.warn(format_args!("{name}: {text}")),
            Notice::Silent => console.warn(format_args!(
                "no contact with {name} for {WARN_AFTER:?}; the job will be ended after {:?}",
                spec.lost_after
            )),
            Notice::Recovered => console.say(format_args!("contact with {name} restored")),
        });
        if !matches!(outcome, Outcome::Ended(JobEnd::Exited(_) | JobEnd::Signalled(_))) {
            launcher.abandon(&mut reserver);
        }
        let can_try_another = matches!(outcome, Outcome::NoSupervisor);
        match exit_code(outcome, name, &spec, console) {
            Err(why) if can_try_another => launcher.exclude(host.id, why),
            result => return result.inspect(|code| signals.raise_if_interrupted(*code)),
        }
    }
}

fn spec(args: &RunArgs) -> Result<JobSpec, Failure> {
    if args.lost_after.0 < LOST_AFTER_MIN {
        return Err(Failure::new(Exit::Usage, format_args!("--lost-after must be at least {LOST_AFTER_MIN:?}"), ""));
    }
    let variables = environment::variables(&args.env).map_err(|name| {
        Failure::new(Exit::Usage, format!("--env: {name} is not set"), format!("export it, or use --env {name}=VALUE"))
    })?;
    let directory = environment::directory(args.chdir.as_deref()).map_err(cannot("find the current directory"))?.into();
    let (command, lost_after, grace) = (args.command.clone(), args.lost_after.0, args.grace.0);
    Ok(JobSpec { command, directory, variables, ticket: None, lost_after, grace })
}

fn streams() -> Streams {
    Streams {
        input: Box::new(io::stdin()),
        is_terminal: io::stdin().is_terminal(),
        output: Box::new(io::stdout()),
        errors: Box::new(io::stderr()),
    }
}

fn cannot(action: &str) -> impl Fn(io::Error) -> Failure {
    move |error| Failure::new(Exit::Failed, format_args!("cannot {action}: {error}"), "")
}

fn exit_code(outcome: Outcome, host: &HostName, spec: &JobSpec, console: &Console) -> Result<i32, Failure> {
    let fail = |exit, what: String, hint: &str| Err(Failure::new(exit, what, hint));
    let lost = |what: String| {
        console.fail(&Failure::new(Exit::Network, what, ""));
        Ok(CONNECTION_FAILED)
    };
    let program = spec.command[0].to_string_lossy();
    match outcome {
        Outcome::Ended(JobEnd::Exited(code)) => Ok(code),
        Outcome::Ended(JobEnd::Signalled(signal)) => Ok(signal.saturating_add(128)),
        Outcome::Cancelled(signal) => Ok(128 + signal as i32),
        Outcome::Ended(JobEnd::NoDirectory(why)) => {
            let what = format!("cannot change to directory {} on {host}: {why}", spec.directory.display());
            fail(Exit::Failed, what, "run from a shared directory, or use --chdir DIR")
        }
        Outcome::Ended(JobEnd::NoReservation(why)) => fail(Exit::Failed, format!("{host}: {why}"), ""),
        Outcome::Ended(JobEnd::NotFound) => {
            let hint =
                if program.contains([' ', '=']) { "for shell syntax, use: peermon run -- sh -c '...'" } else { "" };
            fail(Exit::SshNotFound, format!("{program}: command not found on {host}"), hint)
        }
        Outcome::Ended(JobEnd::NotExecutable(why)) => {
            fail(Exit::SshNotRun, format!("cannot execute {program} on {host}: {why}"), "")
        }
        Outcome::NoSupervisor => {
            let hint = "upgrade peermon on that host, or copy this executable to ~/.local/bin there";
            fail(Exit::Failed, format!("found no current peermon on {host}"), hint)
        }
        Outcome::NotConnected(Some(CONNECTION_FAILED) | None) => lost(format!("ssh to {host} failed")),
        Outcome::NotConnected(Some(code)) => {
            let what = format!("ssh exited with status {code} before the job started on {host}");
            fail(Exit::Failed, what, &format!("check that 'ssh {host} peermon --version' works"))
        }
        Outcome::StreamFailed(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(128 + SIGPIPE),
        Outcome::StreamFailed(error) => Err(cannot("relay the job's input or output")(error)),
        Outcome::Disconnected => lost(format!("the connection to {host} closed before the job ended")),
        Outcome::TimedOut => lost(format!("lost contact with {host}; if it is still up, it will end the job")),
    }
}

/// Forwards INT and TERM to the running job. Without a job they have their default effect.
#[derive(Clone, Default)]
struct SignalRelay(Arc<Mutex<RelayState>>);

#[derive(Default)]
struct RelayState {
    job: Option<StopHandle>,
    was_interrupted: bool,
}

impl SignalRelay {
    fn install() -> io::Result<Self> {
        let (mut signals, relay) = (Signals::new([SIGINT, SIGTERM])?, Self::default());
        let shared = relay.clone();
        thread::spawn(move || {
            for signal in signals.forever().flat_map(Signal::try_from) {
                let mut state = shared.state();
                state.was_interrupted |= signal == Signal::SIGINT;
                if !state.job.as_ref().is_some_and(|job| job.stop(signal)) {
                    let _ = emulate_default_handler(signal as i32);
                }
            }
        });
        Ok(relay)
    }

    fn state(&self) -> std::sync::MutexGuard<'_, RelayState> {
        self.0.lock().expect("a panic ends the process")
    }

    /// A shell leaves a loop on Ctrl-C only if its child died of the signal.
    fn raise_if_interrupted(&self, code: i32) {
        if code == 128 + SIGINT && self.state().was_interrupted {
            let _ = emulate_default_handler(SIGINT);
        }
    }
}
