//! `peermon sense`: the helper process that reads GPUs and processes, or runs `facts.d` and the health checks, for the daemon.

pub mod args;
mod checks;
mod gpus;
mod programs;

use std::fmt::Display;
use std::io::Write;
use std::os::unix::net::UnixListener;
use std::{env, io, thread};

use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cli::settings::LoadedSettings;
use crate::client::{Client, DaemonSelector};
use crate::commands::daemon::exit_on_stdin_close;
use crate::config::sense::{CheckAction, Sense};
use crate::daemon::{CHECKS_DIR, EXIT_ON_STDIN_EOF_VAR};
use crate::facts::{Gpus, HostFacts};
use crate::model::reservation::GpuProcess;
use crate::sensors::checks::{BuiltInCheck, CheckOutcome};
use crate::sensors::consumers::{ConsumerFinder, service};
use crate::sensors::{LocalMachine, SystemdSlice};
use args::SenseArgs;

/// Runs until it is terminated or has nothing left to read.
pub fn run(args: &SenseArgs, console: &Console) -> Result<Exit, Failure> {
    // Otherwise `ps` and `top` would show the name "exe".
    crate::cli::ignore_error("name the process", nix::sys::prctl::set_name(c"peermon-sense"));

    let machine = LocalMachine::new(&args.proc_root, SystemdSlice::Host);
    let settings = LoadedSettings::load(console)?;
    if args.read {
        return gpus::run_reader_loop(&machine, &settings.files.sense, args.glance, console);
    }

    if env::var_os(EXIT_ON_STDIN_EOF_VAR).is_some() {
        exit_on_stdin_close();
    }
    // Sensors may start before their daemon, and must not report to another one instead.
    let reporter = FactReporter { daemon: settings.configured_daemon(&args.client)?.unwrap_or_default(), settings };

    if let Some(dir) = &args.programs {
        let sense = &reporter.settings.files.sense;
        let paths = sense.paths.clone().unwrap_or_default();
        let checks = checks::HealthChecks::new(&dir.with_file_name(CHECKS_DIR), &enabled_checks(sense), &paths.0);
        programs::run(dir, checks, &machine, &reporter, args.once);
        return Ok(Exit::Success);
    }

    thread::scope(|scope| {
        if args.consumers {
            scope.spawn(|| serve_consumers(&machine));
        }
        gpus::supervise_gpu_reader(&machine, &args.proc_root, &reporter);
    });
    Ok(Exit::Success)
}

/// Returns only if the socket cannot be created, which must not stop the GPU readings.
fn serve_consumers(machine: &LocalMachine) {
    let listener = match UnixListener::bind(service::SOCKET_PATH) {
        Ok(listener) => listener,
        Err(error) => return log(format_args!("cannot listen at {}: {error}", service::SOCKET_PATH)),
    };

    let mut finder = ConsumerFinder::new(machine.clone());
    loop {
        if let Err(error) = service::answer_request(&listener, &mut finder) {
            log(format_args!("cannot report the heaviest processes: {error}"));
        }
    }
}

/// The enabled built-in checks and their actions.
fn enabled_checks(settings: &Sense) -> Vec<(BuiltInCheck, CheckAction)> {
    let Some(configured) = &settings.checks else { return Vec::new() };
    let action_for_check = |check: BuiltInCheck| match check {
        BuiltInCheck::Sshd => configured.sshd,
        BuiltInCheck::Disk => configured.disk,
        BuiltInCheck::ReadOnly => configured.readonly,
        BuiltInCheck::Gpu => configured.gpu,
        BuiltInCheck::Swap => configured.swap,
        BuiltInCheck::Clock => configured.clock,
        // A pending reboot never drains a host.
        BuiltInCheck::Reboot => {
            configured.reboot.filter(|action| *action != CheckAction::Off).map(|_| CheckAction::Warn)
        }
    };

    let actions = BuiltInCheck::ALL.into_iter().filter_map(|check| Some((check, action_for_check(check)?)));
    actions.filter(|(_, action)| *action != CheckAction::Off).collect()
}

/// The helper's access to the daemon.
struct FactReporter {
    settings: LoadedSettings,
    daemon: DaemonSelector,
}

impl FactReporter {
    /// Sends `facts`, replacing those sent before. A daemon that is restarting gets them with the next call.
    fn send_facts(&self, facts: &HostFacts) {
        let mut encoded_facts = facts.metadata_facts.clone();
        facts.report_facts.iter().for_each(|(fact_id, bytes)| encoded_facts.put(fact_id, bytes));
        if encoded_facts.iter().len() == 0 {
            return;
        }

        let result = Client::connect(&self.daemon, &self.settings.environment)
            .and_then(|mut client| client.submit_facts(&encoded_facts));
        if let Err(error) = result {
            log(error);
        }
    }

    /// Sends the processes that compute on GPUs.
    fn submit_gpu_processes(&self, processes: Vec<GpuProcess>) {
        let result = Client::connect(&self.daemon, &self.settings.environment)
            .and_then(|mut client| client.submit_gpu_processes(processes));
        if let Err(error) = result {
            log(error);
        }
    }

    /// The GPU health check: whether the sensor has reported a driver problem or a failed card.
    fn check_gpu_driver(&self) -> CheckOutcome {
        let daemon = Client::connect(&self.daemon, &self.settings.environment);
        let table = daemon.and_then(|mut daemon| daemon.hosts()).map_err(|error| error.to_string())?;
        let local_host = table.hosts.iter().find(|host| host.id == table.own && Gpus::from_host(host).is_some());
        let local_host = local_host.ok_or("the GPU sensor has not reported")?;
        Ok(Gpus::failure_message(local_host))
    }
}

/// Writes one line to the log.
fn log(message: impl Display) {
    let _ = writeln!(io::stderr(), "peermon sense: {message}");
}
