//! Keeps a Kerberos ticket beyond the login that it came with, so that jobs can still reach an NFS home directory.
//!
//! A process that queues or supervises jobs *owns* a [`TicketCopy`]. A [`renewer`] process renews the copy, and
//! destroys it when the owner has ended. Nothing here sends a ticket to another host.

mod copy;
pub mod renewer;

use std::io;
use std::sync::OnceLock;

pub(super) use copy::TicketCopy;

use super::records::HostProcess;
use crate::cli::time::format_rfc3339;
use crate::config::Environment;
use crate::config::client::read_settings_files;
use crate::os::kerberos::KerberosTicket;

static OWN_COPY: OnceLock<TicketCopy> = OnceLock::new();

/// Gives `owner` a copy of `ticket`, unless its copy lasts longer.
///
/// `Ok(false)` means that the settings forbid copies. `Ok(true)` means that they allow copies, but not that one was
/// written: the existing copy may have been kept, or destroyed because the owner has ended.
pub(super) fn keep_ticket(ticket: &KerberosTicket, owner: &HostProcess) -> io::Result<bool> {
    if !is_copying_allowed()? {
        return Ok(false);
    }

    TicketCopy::destroy_abandoned(owner);
    let copy = TicketCopy::new(owner, &ticket.principal);
    // The renewer comes first, so that no ticket is left behind if this process is killed.
    let result = copy.create().and_then(|()| renewer::start(&copy, owner, ticket)).and_then(|()| copy.update(ticket));

    // If the owner has ended meanwhile, nothing needs the copy, so a failure to make it is no error.
    if owner.is_running() == Some(false) {
        copy.destroy();
        return Ok(true);
    }
    result.map(|()| true)
}

pub(super) fn is_copying_allowed() -> io::Result<bool> {
    let (settings, _) = read_settings_files(&Environment::of_process()).map_err(io::Error::other)?;
    Ok(settings.ssh.keep_kerberos_ticket.unwrap_or(true))
}

/// Keeps this process's ticket, if it has one, until it ends. The error is a warning for the user.
pub(super) fn keep_own_ticket() -> Result<(), String> {
    let keep = || {
        let Some(ticket) = KerberosTicket::try_current()?.filter(KerberosTicket::is_valid) else { return Ok(()) };
        let owner = HostProcess::this_process()?;
        OWN_COPY.get_or_init(|| TicketCopy::new(&owner, &ticket.principal));
        keep_ticket(&ticket, &owner).map(drop)
    };
    keep().or_else(|error| describe_failure(&error).map_or(Ok(()), Err))
}

/// The warning about a ticket that could not be kept, unless the user wants no copy anyway.
pub(super) fn describe_failure(error: &io::Error) -> Option<String> {
    is_copying_allowed().unwrap_or(true).then(|| format!("your Kerberos ticket cannot be kept or renewed: {error}"))
}

/// The cache that [`keep_own_ticket`] has created.
pub(super) fn own_cache() -> Option<String> {
    OWN_COPY.get()?.cache()
}

/// Says when the ticket in [`own_cache`] expired, if it has.
pub(super) fn describe_expiry() -> Option<String> {
    let ticket = OWN_COPY.get()?.ticket().filter(|ticket| !ticket.is_valid())?;
    Some(format!("the job's Kerberos ticket expired at {}", format_rfc3339(ticket.expires_at)))
}
