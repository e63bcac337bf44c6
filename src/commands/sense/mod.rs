//! `peermon sense`: the helper process that reads GPUs, or runs `facts.d` and the health checks, for the daemon.

pub mod args;
mod checks;
mod gpus;
mod programs;

use std::fmt::Display;
use std::io::Write;
use std::{env, io};

use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cli::settings::LoadedSettings;
use crate::client::{Client, Daemon};
use crate::commands::daemon::end_with_stdin;
use crate::config::sense::{CheckWish, Sense};
use crate::daemon::{CHECKS_FOLDER, ENDS_WITH_STDIN};
use crate::facts::{Gpus, HostFacts};
use crate::sensors::checks::{BuiltInCheck, CheckOutcome};
use crate::sensors::{Slice, ThisMachine};
use args::SenseArgs;

/// Runs until it is terminated or has nothing left to read.
pub fn run(args: &SenseArgs, console: &Console) -> Result<Exit, Failure> {
    let machine = ThisMachine::at(&args.proc_root, Slice::Host);
    let settings = LoadedSettings::read(console)?;
    if args.read {
        return gpus::read(&machine, &settings.files.sense, args.glance, console);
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
    gpus::supervise(&machine, &args.proc_root, &speaker);
    Ok(Exit::Done)
}

/// The enabled built-in checks and their actions.
fn wishes(settings: &Sense) -> Vec<(BuiltInCheck, CheckWish)> {
    let Some(wishes) = &settings.checks else { return Vec::new() };
    let wish = |check: BuiltInCheck| match check {
        BuiltInCheck::Sshd => wishes.sshd,
        BuiltInCheck::Disk => wishes.disk,
        BuiltInCheck::ReadOnly => wishes.readonly,
        BuiltInCheck::Gpu => wishes.gpu,
        BuiltInCheck::Swap => wishes.swap,
        BuiltInCheck::Clock => wishes.clock,
        // A pending reboot never drains a host.
        BuiltInCheck::Reboot => wishes.reboot.map(|_| CheckWish::Warn),
    };
    BuiltInCheck::ALL.into_iter().filter_map(|check| Some((check, wish(check)?))).collect()
}

/// The helper's access to the daemon.
struct Speaker {
    settings: LoadedSettings,
    daemon: Daemon,
}

impl Speaker {
    /// Sends `facts`, replacing those sent before. A daemon that is restarting gets them with the next call.
    fn tell(&self, facts: &HostFacts) {
        let mut said = facts.more_slow.clone();
        facts.more_quick.iter().for_each(|(number, bytes)| said.put(number, bytes));
        if said.iter().len() == 0 {
            return;
        }
        let told = Client::connect(&self.daemon, &self.settings.environment).and_then(|mut daemon| daemon.tell(&said));
        told.unwrap_or_else(say);
    }

    /// The GPU health check: whether the sensor has reported a driver problem or a failed card.
    fn hung_driver(&self) -> CheckOutcome {
        let daemon = Client::connect(&self.daemon, &self.settings.environment);
        let table = daemon.and_then(|mut daemon| daemon.hosts()).map_err(|why| why.to_string())?;
        let own = table.hosts.iter().find(|host| host.id == table.own && Gpus::of(host).is_some());
        let own = own.ok_or("the GPU sensor has not reported")?;
        Ok(Gpus::failure(own))
    }
}

/// Writes one line to the log.
fn say(what: impl Display) {
    let _ = writeln!(io::stderr(), "peermon sense: {what}");
}
