//! `peermon doctor`: diagnoses the local daemon and its network.

pub mod args;

use crate::admin::doctor::{self, DoctorReport};
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cli::render::doctor::CheckVerdict;
use crate::cli::render::{self, json};
use crate::config::client::DaemonPortOrSocket;
use args::DoctorArgs;

/// Runs the checks and prints the report.
pub fn run(args: &DoctorArgs, console: &Console) -> Result<Exit, Failure> {
    let target = DaemonPortOrSocket { port: args.client.port, socket: args.client.socket.clone() };
    let DoctorReport { host, findings } = doctor::diagnose(target, args.user, console).map_err(|error| {
        let variable = error.variable;
        Failure::new(Exit::Usage, error, format_args!("unset {variable} or correct its value"))
    })?;

    console.print(&if args.json {
        json::findings(host.as_ref(), &findings)
    } else {
        render::doctor::findings(&findings, console.colour_style())
    })?;

    let has_failure = findings.iter().any(|finding| finding.verdict == CheckVerdict::Fail);
    Ok(if has_failure { Exit::Failed } else { Exit::Success })
}
