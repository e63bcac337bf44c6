//! Keeps a Kerberos ticket valid, so that jobs can reach an NFS home after their user has logged out.
//!
//! A logout can delete the user's ticket, so a process that queues or runs jobs (the *owner*) has a copy. This
//! background process renews the copy, and destroys it when the owner has ended.

use std::os::unix::process::CommandExt;
use std::process::{self, Command, Stdio};
use std::time::Duration;
use std::{env, io, thread};

use nix::unistd::setsid;
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
use signal_hook::iterator::Signals;

use super::TicketCopy;
use crate::jobs::records::HostProcess;
use crate::os::kerberos::{CACHE_VAR, KerberosTicket};
use crate::os::process::{background, executable};
use crate::os::{clock, logind};

/// How long a copy can outlast its owner.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Checks become more frequent as the expiry approaches, so that a KDC that was down gets many more attempts.
const CHECKS_PER_REMAINING_LIFETIME: u64 = 8;
const CHECK_INTERVAL_SECONDS_MAX: u64 = 300;

/// Passes the owner and the principal, which the process list should not show.
const TASK_VAR: &str = "PEERMON_RENEWAL";

/// Starts the renewer of `copy`, unless it has one.
pub(super) fn start(copy: &TicketCopy, owner: &HostProcess, original: &KerberosTicket) -> io::Result<()> {
    if copy.try_lock()?.is_none() {
        return Ok(());
    }

    let mut command = Command::new("/proc/self/exe");
    command.arg0("peermon");
    // An owner other than this process may outlive this login, so its renewer must too.
    if owner.pid.cast_unsigned() != process::id() {
        command = logind::command_surviving_logout(&executable::installed_path()?)
            .ok_or_else(|| io::Error::other("this host ends your processes at logout"))?;
    }

    command.args(["hold", "renew"]).current_dir("/");
    command.env(CACHE_VAR, &original.cache).env(TASK_VAR, serde_json::to_string(&(owner, &original.principal))?);
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    background::set_background_process_env(&mut command).spawn().map(drop)
}

pub(crate) fn run() -> io::Result<()> {
    background::close_inherited_files();
    nix::sys::prctl::set_name(c"peermon-renew")?;
    // In a supervisor's session, this process would count as part of the job and keep its reservation.
    setsid()?;
    // Ignore the signals of a shutdown. The owner gets them too, and needs the ticket to record that in its home
    // directory.
    let _ignored_signals = Signals::new([SIGHUP, SIGINT, SIGTERM])?;

    let (owner, principal): (HostProcess, String) =
        serde_json::from_str(&env::var(TASK_VAR).map_err(io::Error::other)?)?;
    let copy = TicketCopy::new(&owner, &principal);
    let Some(_lock) = copy.try_lock()? else { return Ok(()) };

    let mut next_check = 0;
    let mut checked_version = None;
    let mut expires_at = None;
    loop {
        thread::sleep(POLL_INTERVAL);
        if owner.is_running() != Some(true) {
            copy.destroy();
            return Ok(());
        }

        let now = clock::wall_seconds();
        if next_check <= now || checked_version != copy.version() {
            checked_version = copy.version();
            expires_at = refresh(&copy, &principal);
            next_check = now + check_interval(expires_at, now);
        }

        // NFS finds the copy through symbolic links, which could hide a login's valid ticket once the copy has expired.
        // The *version* is the copy's inode number, so a deleted copy has none.
        copy.update_links(checked_version.is_none() || expires_at.is_some_and(|time| time <= now));
    }
}

/// Renews the ticket after half of its lifetime. Returns its expiry before the renewal, if that is known.
fn refresh(copy: &TicketCopy, principal: &str) -> Option<u64> {
    // A screen locker or k5start may have put a new ticket into the original cache.
    if let Some(original) = KerberosTicket::current().filter(|ticket| ticket.principal == principal) {
        let _ = copy.update(&original);
    }

    let ticket = copy.ticket()?;
    let is_renewable = ticket.is_valid() && ticket.expires_at < ticket.renewable_until;
    if is_renewable && ticket.starts_at.midpoint(ticket.expires_at) <= clock::wall_seconds() {
        let _ = copy.replace(|path| ticket.export(path)?.renew());
    }
    Some(ticket.expires_at)
}

/// The seconds until the next check, which repeats whatever has failed.
fn check_interval(expires_at: Option<u64>, now: u64) -> u64 {
    match expires_at {
        Some(time) if now < time => ((time - now) / CHECKS_PER_REMAINING_LIFETIME).clamp(1, CHECK_INTERVAL_SECONDS_MAX),
        _ => CHECK_INTERVAL_SECONDS_MAX,
    }
}
