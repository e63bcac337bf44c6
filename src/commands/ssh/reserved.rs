//! A login with `--wait` or `--gpu`. It needs a *grant*: a host's acceptance of the request, which reserves any GPUs.

use std::io::{self, IsTerminal};

use super::args::SshArgs;
use super::gpus::SessionGpus;
use super::{execute, starts_command_or_shell};
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::jobs::find_daemon::DaemonLocator;
use crate::jobs::ticket::ReservationTicket;
use crate::launch::gpu_env::SelectedGpus;
use crate::launch::launcher::{Destination, Launcher};
use crate::launch::reserve::attempts::{Attempts, Connection};
use crate::launch::reserve::{ReservationPurpose, ReservationRequester, to_wait_limit};
use crate::model::job::default_hosted_job;
use crate::os::clock;

/// Returns only on failure.
pub(super) fn log_in(args: &SshArgs, launcher: &Launcher<'_>, console: &Console) -> Result<Exit, Failure> {
    if args.choose.gpu.is_some() && !starts_command_or_shell(args) {
        console.warn("without a remote command or shell, the GPUs are reserved for only 30 seconds");
    }

    // The remote command or shell renews a `Session`. Without one, as with `ssh -N`, use `Listing`, which just expires.
    let purpose = if starts_command_or_shell(args) { ReservationPurpose::Session } else { ReservationPurpose::Listing };
    let mut requester = ReservationRequester::new(args.choose.gpu.as_ref(), to_wait_limit(args.wait), purpose);
    if args.command.is_empty() || io::stdin().is_terminal() {
        requester.mark_interactive();
    }

    let mut attempts = Attempts::default();
    let Connection { host, grant, ssh, .. } = attempts.connect(launcher, &mut requester, |_| Ok(()))?.remove(0);
    // `execute` suggests `--exclude` only if the login could use another host.
    let has_other_host = attempts.policy.may_decline(clock::now(), host.id, &attempts.possible_hosts(), 1);

    // The ticket describes the grant to the remote command, which renews it until the session ends.
    let mut gpus = None;
    if let Some(devices) = grant.and_then(|grant| SelectedGpus::new(&host, grant.gpu_mask, args.gpu_uuid)) {
        let daemon = DaemonLocator::new(host.id, &launcher.query().daemon);
        let ticket = ReservationTicket::new(daemon, default_hosted_job(requester.job_id()), grant, args.gpu_uuid);
        console.info(format_args!("{}: {devices}", host.name));
        gpus = Some(SessionGpus { devices, ticket: Some(ticket) });
    }

    let failure = execute(args, launcher, Destination { host, ssh }, has_other_host, gpus);
    requester.release(launcher.query(), |_| true);
    Err(failure)
}
