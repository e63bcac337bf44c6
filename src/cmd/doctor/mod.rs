//! `peermon doctor`: what is wrong with the daemon of this host and its network, and how to fix it.
//!
//! `facts` collects, `check` names the checks; the other files judge, each a group of them. What needs no look at the
//! world is judged by functions of values, so that tables test it.

pub mod args;
pub mod manual;

use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::render::doctor::{CheckVerdict, Finding};
use crate::render::{self, json};
use args::DoctorArgs;

use crate::doctor::address;
use crate::doctor::check::DoctorCheck;
use crate::doctor::daemon;
use crate::doctor::files;
use crate::doctor::hosts;
use crate::doctor::input::CheckInput;
use crate::doctor::libc;
use crate::doctor::metrics;
use crate::doctor::reachability;
use crate::doctor::sensors;

/// Looks at everything, and says what it found.
pub fn run(args: &DoctorArgs, console: &Console) -> Result<Exit, Failure> {
    let (mut facts, client) = CheckInput::collect(args).map_err(|error| {
        let variable = error.variable;
        Failure::new(Exit::Usage, error, format_args!("unset {variable}, or give it such a value"))
    })?;
    // These take their time while the daemon looks for others.
    let read = files::read(&facts);
    let sshd = metrics::sshd(&facts, &read);
    let client_port = daemon::client_port(&facts);
    facts.finish(client);
    let findings = DoctorCheck::ALL.into_iter().map(|check| match check {
        DoctorCheck::Daemon => daemon::answers(&facts),
        DoctorCheck::Files => files::judge(&facts, &read),
        DoctorCheck::Address => address::judge(&facts, &read),
        DoctorCheck::Reached => reachability::reached(&facts),
        DoctorCheck::Seeds => reachability::seeds(&facts),
        DoctorCheck::Twins => hosts::twins(&facts),
        DoctorCheck::Mixture => hosts::mixture(&facts),
        DoctorCheck::Drops => metrics::drops(&facts),
        DoctorCheck::Figures => metrics::judge(&facts),
        DoctorCheck::Sensors => sensors::judge(&facts),
        DoctorCheck::Sshd => sshd.clone(),
        DoctorCheck::Key => files::key(&facts, &read),
        DoctorCheck::ClientPort => client_port.clone(),
    });
    let findings: Vec<Finding> = findings.chain(libc::judge()).collect();
    console.print(&shown(args, &facts, &findings, console))?;
    let failed = findings.iter().any(|finding| finding.verdict == CheckVerdict::Fail);
    Ok(if failed { Exit::Failed } else { Exit::Done })
}

fn shown(args: &DoctorArgs, facts: &CheckInput, findings: &[Finding], console: &Console) -> String {
    let own = facts.running.as_ref().ok().map(|running| &running.status.name);
    if args.json { json::findings(own, findings) } else { render::doctor::findings(findings, console.style()) }
}
