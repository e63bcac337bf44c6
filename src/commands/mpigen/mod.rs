//! `peermon mpigen` and `autoMPIgen`: write a host file of the best hosts. After any failure the old file is unchanged.
//!
//! `run` lists the steps. The *launcher* is the program that reads the file, such as `mpirun`, and a host's *slots* are
//! the number of processes that it may start there.

pub mod args;
mod choice;
mod gpus;
pub(super) mod names;
mod network;
mod overwrite;

use std::cell::RefCell;
use std::io;
use std::path::Path;
use std::time::Duration;

use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cli::host_query::{HostQuery, HostTableReply, report_job_placements};
use crate::cli::render::hostfile::{self, HostfileFormat};
use crate::cli::render::names::HostNamingMode;
use crate::cli::render::{self, table};
use crate::cli::settings::LoadedSettings;
use crate::cli::{demo, reminder};
use crate::client::HostTable;
use crate::config::values::Count;
use crate::facts::physical_cores;
use crate::launch::reserve::listing::{GrantedGpus, wait_for_hosts};
use crate::launch::ssh::candidates::exclude_untrusted_host_names;
use crate::launch::ssh::command::LoginSettings;
use crate::launch::ssh::options::SshOptions;
use crate::launch::ssh::plain_logins::PlainLogins;
use crate::model::HostView;
use crate::os::fs::atomic_file;
use crate::scheduler::placement::{HostSlots, Policy, SlotAssignment, SlotRequest, SlotsPerHost};
use args::{MpigenArgs, SlotsArg};
use choice::Job;

/// Maximum slots per host. Formats that repeat names could otherwise fill the disk.
const MAX_SLOTS: u32 = 65_536;

/// Timeout for name lookups, after which addresses are written.
const LOOKUP_TIMEOUT: Duration = Duration::from_millis(300);

/// Maximum number of hosts named in one message.
const MAX_NAMES_IN_MESSAGE: usize = 8;

/// Runs the command.
pub fn run(args: &MpigenArgs, console: &Console) -> Result<Exit, Failure> {
    let mut query =
        HostQuery::with_memory_step(&args.choose, &args.client, Policy::CLASSIC_MPI_MEMORY_STEP_KIB, console)?;
    query.warns_if_isolated = true;
    let job = describe_job(args, &mut query)?;
    let format = job.format;
    if args.exact && !format.traits().has_slots {
        console.warn(format_args!("--exact has no effect on the total, because the {format} format has no slots"));
    }

    // Fetch. `--wait` blocks until enough hosts grant the request, and then limits `query` to those hosts.
    let (HostTableReply { mut client, table, .. }, granted_gpus) = match args.wait {
        None => (query.fetch_and_print_warnings(console)?, GrantedGpus::new()),
        Some(limit) => wait_for_hosts(
            &mut query,
            args.choose.gpu.as_ref(),
            limit,
            job.host_count().unwrap_or(1),
            // How many hosts the job wants from this round's ranking, and how far a given set of hosts falls short.
            |query, round| job.choose(query, round.table, &mut round.ranking, Some(console)).hosts.len(),
            |hosts| job.assign_in_order(hosts).shortfall,
            console,
        )?,
    };

    // Choose.
    let chosen = choose_hosts(&job, &query, &table, args, console)?;
    let hosts: Vec<&HostView> = chosen.iter().map(|slots| slots.host).collect();
    // With both options, the table that `choose_hosts` has printed is the whole output.
    if args.verbose && args.info {
        return Ok(Exit::Success);
    }

    // Name.
    let login = LoginSettings::new(&query.settings, SshOptions::default());
    let mut logins = PlainLogins::new(&login);
    // The demo's names never resolve.
    let explains_addresses = args.verbose && !demo::is_demo(&query.daemon);
    let entries =
        names::hostfile_entries(&hosts, &table, format, job.naming, explains_addresses, &mut logins, console)?;

    // Write.
    warn_if_slots_are_hyperthreads(&chosen, job.slots, format, console);
    if format.traits().needs_gpu_selection {
        gpus::write_deepspeed_hostfile(chosen.clone(), &entries, &granted_gpus, args, console)?;
    } else {
        write_hostfile(&hostfile::format_hostfile(&chosen, &entries, format), args, console)?;
    }
    if args.info {
        return Ok(Exit::Success);
    }

    // Report.
    if !args.no_pending {
        report_job_placements(&mut client, chosen.iter().map(|slots| (slots.host, slots.rank_count())));
    }
    let needs_logins = format.traits().needs_logins && hosts.iter().any(|host| host.id != table.own);
    if needs_logins {
        names::prepare_logins(&hosts, &entries, format, &mut logins, console);
        if console.is_stderr_terminal()
            && !demo::is_demo(&query.daemon)
            && let Some(reminder) = reminder::launcher_logins_reminder(&query.settings.environment)
        {
            console.info(reminder);
        }
    }
    if let Some(launcher) = format.traits().mpi_launcher {
        if needs_logins {
            network::print_ssh_option(&hosts, &login, launcher, console);
        }
        network::print_options(&hosts, &table, launcher, console);
    }
    Ok(Exit::Success)
}

/// Checks the options, and adapts `query` to a job on GPUs.
fn describe_job(args: &MpigenArgs, query: &mut HostQuery) -> Result<Job, Failure> {
    let format = resolve_format(args, &query.settings)?;
    let slots = resolve_slots(args)?;
    let request = slot_request_from_args(args)?;
    if args.print_include && (output_path(args).is_none() || !format.traits().needs_gpu_selection) {
        let message = "--print-include requires --format deepspeed and a HOSTFILE other than stdout";
        return Err(Failure::new(Exit::Usage, message, ""));
    }
    if let Some(path) = output_path(args) {
        overwrite::reject_program(path)?;
    }

    if slots == SlotsPerHost::PerFreeGpu {
        query.add_filter("gpus_free >= 1");
        // The work runs on the GPUs, so a faster CPU does not make a host better.
        query.ignore_clocks();
    }
    Ok(Job {
        request,
        slots,
        format,
        naming: host_naming(args),
        waits: args.wait.is_some(),
        login_warning: RefCell::default(),
    })
}

/// Makes the final choice, explains it, and fails or warns if it falls short.
fn choose_hosts<'a>(
    job: &Job,
    query: &HostQuery,
    host_table: &'a HostTable,
    args: &MpigenArgs,
    console: &Console,
) -> Result<Vec<HostSlots<'a>>, Failure> {
    let mut ranking = query.rank(host_table);
    exclude_untrusted_host_names(query, &mut ranking, Some(console));
    let SlotAssignment { hosts: slots_by_host, shortfall: missing_count } =
        job.choose(query, host_table, &mut ranking, Some(console));
    console.print_stderr(&query.explanation(&ranking, host_naming(args)));
    if args.choose.explain && job.is_fitted(query) {
        console.print_stderr(
            "Hosts on which the slots fit on idle cores were chosen first, and of those few and fast ones.\n",
        );
    }

    query.check_enough_hosts(&ranking, host_table, None)?;
    if missing_count > 0 {
        let mut message = describe_shortfall(&slots_by_host, missing_count, job.request);
        if let Some(hosts) = choice::describe_faults(&ranking.excluded, &choice::HOST_FAULTS) {
            message = format!("{message}; omitted {hosts}");
        }

        if args.exact && job.format.traits().has_slots {
            return Err(Failure::new(Exit::Partial, message, "lower -n, or wait for more hosts with --wait"));
        }
        if query.is_strict() {
            return Err(Failure::new(Exit::Partial, message, "omit --strict to write the available hosts"));
        }
        console.warn(message);
    }

    let rows: Vec<&HostView> = slots_by_host.iter().map(|host_slots| host_slots.host).collect();
    job.warn_if_unusable(&rows, host_table, console);

    if args.verbose {
        let fields = table::columns_to_show(&[], host_naming(args), &host_table.hosts);
        if args.info {
            console.print(&table::hosts(&rows, &fields, console.colour_style()))?;
        } else {
            console.print_stderr(&table::hosts(&rows, &fields, render::ColourStyle::Plain));
        }
    }
    choice::warn_if_crowded(job, &slots_by_host, query, host_table, console);
    Ok(slots_by_host)
}

fn host_naming(args: &MpigenArgs) -> HostNamingMode {
    if args.ip { HostNamingMode::Addresses } else { HostNamingMode::Names }
}

/// `None` for stdout.
fn output_path(args: &MpigenArgs) -> Option<&Path> {
    let path = args.hostfile.as_deref()?;
    if args.info || path == Path::new("-") || atomic_file::is_stdout(path) { None } else { Some(path) }
}

fn write_hostfile(text: &str, args: &MpigenArgs, console: &Console) -> Result<(), Failure> {
    let Some(path) = output_path(args) else { return console.print(text) };
    atomic_file::replace(path, text).map_err(|error| failure_from_write_error(path, &error))?;
    // A file name that is a number, as in `autoMPIgen 4`, was probably meant as the value of `-n`.
    if let (None, Ok(count)) = (args.num, path.to_string_lossy().parse::<u32>()) {
        let name = path.display();
        console.warn(format_args!("wrote one host to a file named '{name}'; did you mean -n {count} HOSTFILE?"));
    }
    Ok(())
}

/// Warns if the slots count hardware threads although the launcher or the user expects cores.
fn warn_if_slots_are_hyperthreads(
    slots_by_host: &[HostSlots<'_>],
    slots: SlotsPerHost,
    format: HostfileFormat,
    console: &Console,
) {
    let names = |is_affected: fn(&HostSlots<'_>) -> bool| {
        let hosts: Vec<&HostView> = slots_by_host
            .iter()
            .filter(|host_slots| is_affected(host_slots))
            .map(|host_slots| host_slots.host)
            .collect();
        (!hosts.is_empty()).then(|| list_names(&hosts))
    };

    if slots == SlotsPerHost::PerCpu
        && format.is_for_open_mpi()
        && let Some(names) = names(|host_slots| {
            physical_cores::from_host(host_slots.host).is_some_and(|cores| cores < host_slots.rank_count())
        })
    {
        console.warn(format_args!(
            "-q counts hardware threads on {names}, but Open MPI binds to cores; use -s cores, or mpirun --use-hwthread-cpus"
        ));
    }

    if slots == SlotsPerHost::PerCore
        && let Some(names) = names(|host_slots| physical_cores::from_host(host_slots.host).is_none())
    {
        console.warn(format_args!("physical cores are unknown on {names}; counting hardware threads there"));
    }
}

fn resolve_format(args: &MpigenArgs, settings: &LoadedSettings) -> Result<HostfileFormat, Failure> {
    let parse_configured_format = || settings.files.mpigen.format.as_deref().map(str::parse).transpose();
    match args.format {
        Some(format) => Ok(format),
        None => parse_configured_format().map(Option::unwrap_or_default).map_err(|error| {
            let configured_format = settings.files.mpigen.format.as_deref().unwrap_or_default();
            let message = format!("[mpigen] format: '{}' is {error}", configured_format.escape_debug());
            Failure::new(Exit::Usage, message, "fix that line in peermon.toml, or give --format")
        }),
    }
}

fn resolve_slots(args: &MpigenArgs) -> Result<SlotsPerHost, Failure> {
    match args.slots {
        Some(SlotsArg::Gpus) => Ok(SlotsPerHost::PerFreeGpu),
        Some(SlotsArg::Cores) => Ok(SlotsPerHost::PerCore),
        Some(SlotsArg::Fixed(Count(slots))) if slots > MAX_SLOTS => {
            let message = format!("--slots: '{slots}' is more than {MAX_SLOTS}");
            Err(Failure::new(Exit::Usage, message, "use -q for one slot per CPU"))
        }
        Some(SlotsArg::Fixed(Count(slots))) => Ok(SlotsPerHost::Fixed(slots)),
        None if args.quantify => Ok(SlotsPerHost::PerCpu),
        None => Ok(SlotsPerHost::Unspecified),
    }
}

fn slot_request_from_args(args: &MpigenArgs) -> Result<SlotRequest, Failure> {
    let count = args.num.map(|Count(count)| count);
    match (args.cpus, count) {
        (false, count) => Ok(SlotRequest::Hosts(count.unwrap_or(1) as usize)),
        (true, Some(count)) if args.quantify || args.slots == Some(SlotsArg::Cores) => {
            Ok(if args.exact { SlotRequest::CpusExactly(count) } else { SlotRequest::Cpus(count) })
        }
        (true, _) => {
            let message = "-x requires -n and either -q or -s cores";
            Err(Failure::new(Exit::Usage, message, "for 16 CPUs in total, use -n 16 -q -x"))
        }
    }
}

/// A list of host names, truncated if it is long.
fn list_names(hosts: &[&HostView]) -> String {
    let names: Vec<String> = hosts.iter().take(MAX_NAMES_IN_MESSAGE).map(|host| host.name.to_string()).collect();
    let omitted_count = hosts.len() - names.len();
    let suffix = if omitted_count > 0 { format!(" and {omitted_count} more") } else { String::new() };
    names.join(", ") + &suffix
}

fn describe_shortfall(slots_by_host: &[HostSlots<'_>], missing_count: u32, request: SlotRequest) -> String {
    let (available, requested, unit) = match request {
        SlotRequest::Hosts(count) => (slots_by_host.len() as u64, count as u64, "hosts"),
        SlotRequest::Cpus(count) | SlotRequest::CpusExactly(count) => {
            (u64::from(count - missing_count), u64::from(count), "CPUs")
        }
    };
    format!("only {available} of {requested} {unit} are available")
}

fn failure_from_write_error(path: &Path, error: &io::Error) -> Failure {
    let hint = match error.kind() {
        io::ErrorKind::IsADirectory => "specify a file, not a directory",
        io::ErrorKind::NotFound => "create the directory first (mkdir -p)",
        io::ErrorKind::PermissionDenied | io::ErrorKind::ReadOnlyFilesystem => {
            "choose a writable location, or - for stdout"
        }
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => {
            "free some space or choose another location; the old file is unchanged"
        }
        _ => "choose another location, or - for stdout",
    };
    Failure::new(Exit::Failed, format_args!("cannot write {} ({error})", path.display()), hint)
}
