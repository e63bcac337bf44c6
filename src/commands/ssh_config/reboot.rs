//! Offers the crontab line that resumes the user's queue of detached jobs after a reboot, by running `peermon jobs`.

use std::env;
use std::io::{self, ErrorKind, IsTerminal};

use super::prepare::confirm;
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::jobs::detached::Crontab;
use crate::launch::ssh::handover::peermon_executable;
use crate::os::kerberos::KerberosTicket;
use crate::os::process::tool;
use crate::os::shell;

/// The keys that ssh tries by default, and that need no hardware token.
const DEFAULT_KEYS: [&str; 3] = ["id_ed25519", "id_ecdsa", "id_rsa"];

/// A line for the crontab, and the one that it replaces.
struct Offer {
    line: String,
    broken_line: Option<String>,
}

/// Changes the crontab only if the user agrees on a terminal. `needs_logins` means that starting a job may need ssh, so
/// the crontab line must first check that cron has credentials.
pub(super) fn offer_crontab_line(needs_logins: bool, may_ask: bool, console: &Console) -> Result<(), Failure> {
    if !io::stdin().is_terminal() || !console.is_stderr_terminal() {
        return Ok(());
    }

    let Offer { line, broken_line } = match missing_line(needs_logins) {
        Ok(Some(offer)) => offer,
        Ok(None) => return Ok(()),
        Err(reason) => {
            console.info(format_args!(
                "after a reboot, run 'peermon jobs' here to resume any waiting jobs of 'peermon run --detach': {reason}"
            ));
            return Ok(());
        }
    };

    console.print_stderr(&format!("Only 'peermon run --detach' needs this crontab line, which resumes waiting jobs after this host reboots:\n  {line}\n"));
    if let Some(broken_line) = &broken_line {
        console.print_stderr(&format!("It replaces this line, whose program is gone:\n  {broken_line}\n"));
    }
    if !may_ask || !confirm("Add it to your crontab?", console) {
        return Ok(());
    }

    // The user may have edited the crontab before answering.
    Crontab::read().and_then(|crontab| crontab.write_line(&line, broken_line.as_deref())).map_err(|error| {
        Failure::new(
            Exit::Failed,
            format_args!("cannot change your crontab: {error}"),
            "add the line with 'crontab -e'",
        )
    })?;
    console.print("Added to your crontab; 'crontab -e' can remove it.\n")
}

/// Returns `None` if the crontab has such a line. The error says why cron cannot resume jobs.
fn missing_line(needs_logins: bool) -> Result<Option<Offer>, String> {
    let crontab = match Crontab::read() {
        Ok(crontab) if crontab.resumes_jobs() => return Ok(None),
        Ok(crontab) => crontab,
        Err(error) if error.kind() == ErrorKind::NotFound => return Err("cron is not installed".to_owned()),
        Err(error) => return Err(format!("cannot read your crontab: {error}")),
    };

    let program = peermon_executable().ok_or("the path of this program is unknown")?;
    let program_text = shell::quote_path(&program);
    let state_folder = env::var("XDG_STATE_HOME").ok();
    if state_folder.iter().chain([&program_text]).any(|path| path.contains(['%', '\n'])) {
        return Err("cron would misread a path that contains % or a line break".to_owned());
    }
    if let Some((broken_line, line)) = crontab.repair(&program) {
        return Ok(Some(Offer { line, broken_line: Some(broken_line) }));
    }

    let mut line = "@reboot sleep 60; ".to_owned();
    if needs_logins {
        line += &credentials_test().ok_or("cron would need a Kerberos ticket or a default key without a passphrase")?;
        line += " && ";
    }
    if let Some(directory) = state_folder {
        line += &format!("XDG_STATE_HOME={} ", shell::quote(&directory));
    }
    // The line uses `--json`, because the table would mark finished jobs as seen by the user.
    line += &format!("{program_text} jobs --json >/dev/null");
    Ok(Some(Offer { line, broken_line: None }))
}

/// A shell command that checks for credentials that work under cron, which has no ssh agent. It tests one of the
/// default keys that has no passphrase, or else the Kerberos ticket. Returns `None` if the user has neither.
fn credentials_test() -> Option<String> {
    let directory = dirs::home_dir()?.join(".ssh");
    let has_no_passphrase = |name: &&str| {
        let path = directory.join(name);
        tool::capture_output("ssh-keygen", &["-y", "-P", "", "-f", &path.to_string_lossy()], tool::DEFAULT_TIMEOUT)
            .is_some_and(|public_key| !public_key.is_empty())
    };
    match DEFAULT_KEYS.into_iter().find(has_no_passphrase) {
        Some(name) => Some(format!("ssh-keygen -y -P '' -f ~/.ssh/{name} >/dev/null")),
        None => KerberosTicket::current().map(|_| "klist -s".to_owned()),
    }
}
