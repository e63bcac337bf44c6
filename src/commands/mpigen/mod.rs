//! `peermon mpigen` and `autoMPIgen`: write a host file of the best hosts. After any failure the old file is unchanged.

pub mod args;
pub mod manual;

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::time::Duration;

use nix::unistd::gethostname;

use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cli::host_query::{Question, TableAnswer, place};
use crate::cli::render::deepspeed::{self, Selection};
use crate::cli::render::host_naming::{self, NameDoubt, Surroundings};
use crate::cli::render::hostfile::{self, HostfileFormat};
use crate::cli::render::names::Naming;
use crate::cli::render::{self, table};
use crate::cli::settings::LoadedSettings;
use crate::client::HostTable;
use crate::config::values::Count;
use crate::facts::physical_cores;
use crate::launch::reserve::{Purpose, Reserver, patience};
use crate::model::HostView;
use crate::os::fs::atomic_file;
use crate::os::net::addresses::is_here;
use crate::os::net::resolver;
use crate::scheduler::placement::{Policy, Share, Shares, Slots, Wanted, share};
use args::{MpigenArgs, SlotsArg};

/// Maximum slots per host. Formats that repeat names could otherwise fill the disk.
const SLOTS_MAX: u32 = 65_536;

/// Timeout for name lookups, after which addresses are written.
const PATIENCE: Duration = Duration::from_millis(300);

/// Maximum number of hosts named in one message.
const NAMED_MAX: usize = 8;

/// Runs the command.
pub fn run(args: &MpigenArgs, console: &Console) -> Result<Exit, Failure> {
    let mut question = Question::read(&args.choose, &args.client, Policy::CLASSIC_MPIGEN_STEP_KIB, console)?;
    let format = format(args, &question.settings)?;
    let slots = slots(args)?;
    let wanted = wanted(args)?;
    let path = args.hostfile.as_deref().unwrap_or(Path::new("-"));
    let to_stdout = args.info || path == Path::new("-") || atomic_file::is_stdout(path);
    if args.print_include && (to_stdout || format != HostfileFormat::DeepSpeed) {
        let what = "--print-include requires --format deepspeed and a HOSTFILE other than stdout";
        return Err(Failure::new(Exit::Usage, what, ""));
    }
    if slots == Slots::PerFreeGpu {
        question.want("gpus_free >= 1");
    }
    let mut reserver = Reserver::new(args.choose.gpu.as_ref(), patience(args.wait), Purpose::Listing);
    let TableAnswer { mut client, table: known, .. } = if args.wait.is_some() {
        let count = if let Wanted::Hosts(count) = wanted { count } else { 1 };
        reserver.wait_for(&mut question, count, |hosts| share(hosts, wanted, slots).missing, console)?
    } else {
        question.ask(console)?
    };
    let ranking = question.rank(&known);
    let naming = if args.ip { Naming::Addresses } else { Naming::Names };
    console.explain(&question.explanation(&ranking, naming));
    let hosts_wanted = match wanted {
        Wanted::Hosts(count) => Some(count),
        Wanted::Cpus(_) | Wanted::CpusExactly(_) => None,
    };
    question.has_enough(&ranking, &known, hosts_wanted)?;
    let Shares { shares, missing } = share(&ranking.eligible, wanted, slots);
    if let Some(failure) = too_few(&shares, missing, wanted) {
        if question.is_strict() {
            return Err(failure);
        }
        console.warn(&failure.what);
    }
    let rows: Vec<&HostView> = shares.iter().map(|share| share.host).collect();
    if args.verbose {
        let fields = table::columns(&[], naming, &known.hosts);
        if args.info {
            console.print(&table::hosts(&rows, &fields, console.style()))?;
            return Ok(Exit::Done);
        }
        console.explain(&table::hosts(&rows, &fields, render::Style::Plain));
    }
    let texts = spelled(&rows, &known, format, naming, args, console)?;
    warn_about_threads(&shares, slots, format, console);
    let mut written = shares.clone();
    let include = if format == HostfileFormat::DeepSpeed {
        select_gpus(&mut written, &texts, &reserver, args, console)?
    } else {
        None
    };
    let text = hostfile::lines(&written, &texts, format);
    if to_stdout {
        console.print(&text)?;
    } else {
        atomic_file::replace(path, &text).map_err(|error| not_written(path, &error))?;
        if let (None, Ok(count)) = (args.num, path.to_string_lossy().parse::<u32>()) {
            let name = path.display();
            console.warn(format_args!("wrote one host to a file named '{name}'; did you mean -n {count} HOSTFILE?"));
        }
    }
    match include {
        Some(include) if args.print_include => console.print(&format!("{include}\n"))?,
        Some(include) => console.warn(format_args!(
            "the slots also cover GPUs that are busy or do not match; run deepspeed with --include {include} \
             (scripts can use --print-include)"
        )),
        None => {}
    }
    if args.info {
        return Ok(Exit::Done);
    }
    if !args.no_pending {
        place(&mut client, shares.iter().map(|share| (share.host, share.jobs())));
    }
    Ok(Exit::Done)
}

/// Sets the slot counts for DeepSpeed. Returns the value of its `--include` if that is needed or was requested.
fn select_gpus(
    shares: &mut [Share<'_>],
    names: &[String],
    reserver: &Reserver,
    args: &MpigenArgs,
    console: &Console,
) -> Result<Option<String>, Failure> {
    let request = args.choose.gpu.as_ref();
    let mut selections = Vec::new();
    for share in shares {
        let count = share.slots.map_or(request.map_or(1, |request| request.count), |slots| slots as usize);
        let count = (args.slots != Some(SlotsArg::Gpus)).then_some(count);
        let selection = Selection::new(share.host, request, count, reserver.granted(share.host.id));
        if let Some(caveat) = selection.caveat {
            console.warn(format_args!("DeepSpeed may use the wrong GPUs on {}: {caveat}", share.host.name));
        }
        share.slots = Some(selection.slots());
        selections.push(selection);
    }
    if !args.print_include && !selections.iter().any(Selection::needs_include) {
        return Ok(None);
    }
    deepspeed::include(names, &selections).map(Some).map_err(|address| {
        let what = format!("deepspeed --include cannot hold the IPv6 address {address}");
        Failure::new(Exit::Usage, what, "omit -I, and add the host's name to DNS or /etc/hosts")
    })
}

/// Warns if the slots count hardware threads although the launcher or the user expects cores.
fn warn_about_threads(shares: &[Share<'_>], slots: Slots, format: HostfileFormat, console: &Console) {
    let names = |is_affected: fn(&Share<'_>) -> bool| {
        let hosts: Vec<&HostView> = shares.iter().filter(|share| is_affected(share)).map(|share| share.host).collect();
        (!hosts.is_empty()).then(|| some(&hosts))
    };
    if slots == Slots::PerCpu
        && format == HostfileFormat::OpenMpi
        && let Some(names) = names(|share| physical_cores::of(share.host).is_some_and(|cores| cores < share.jobs()))
    {
        console.warn(format_args!(
            "-q counts hardware threads on {names}, but Open MPI binds to cores; use -s cores, or mpirun --use-hwthread-cpus"
        ));
    }
    if slots == Slots::PerCore
        && let Some(names) = names(|share| physical_cores::of(share.host).is_none())
    {
        console.warn(format_args!("physical cores are unknown on {names}; counting hardware threads there"));
    }
}

fn format(args: &MpigenArgs, settings: &LoadedSettings) -> Result<HostfileFormat, Failure> {
    let of_files = || settings.files.mpigen.format.as_deref().map(str::parse).transpose();
    match args.format {
        Some(format) => Ok(format),
        None => of_files().map(Option::unwrap_or_default).map_err(|error| {
            let typed = settings.files.mpigen.format.as_deref().unwrap_or_default();
            let what = format!("[mpigen] format: '{}' is {error}", typed.escape_debug());
            Failure::new(Exit::Usage, what, "fix that line in peermon.toml, or give --format")
        }),
    }
}

fn slots(args: &MpigenArgs) -> Result<Slots, Failure> {
    match args.slots {
        Some(SlotsArg::Gpus) => Ok(Slots::PerFreeGpu),
        Some(SlotsArg::Cores) => Ok(Slots::PerCore),
        Some(SlotsArg::Each(Count(slots))) if slots > SLOTS_MAX => {
            let what = format!("--slots: '{slots}' is more than {SLOTS_MAX}");
            Err(Failure::new(Exit::Usage, what, "use -q for one slot per CPU"))
        }
        Some(SlotsArg::Each(Count(slots))) => Ok(Slots::Each(slots)),
        None if args.quantify => Ok(Slots::PerCpu),
        None => Ok(Slots::Unsaid),
    }
}

fn wanted(args: &MpigenArgs) -> Result<Wanted, Failure> {
    let count = args.num.map(|Count(count)| count);
    match (args.cpus, count) {
        (false, count) => Ok(Wanted::Hosts(count.unwrap_or(1) as usize)),
        (true, Some(count)) if args.quantify || args.slots == Some(SlotsArg::Cores) => {
            Ok(if args.exact { Wanted::CpusExactly(count) } else { Wanted::Cpus(count) })
        }
        (true, _) => {
            let what = "-x requires -n and either -q or -s cores";
            Err(Failure::new(Exit::Usage, what, "for 16 CPUs in total, use -n 16 -q -x"))
        }
    }
}

/// The name or address to write for each host. Warns about those that a launcher may mishandle.
fn spelled(
    hosts: &[&HostView],
    table: &HostTable,
    format: HostfileFormat,
    naming: Naming,
    args: &MpigenArgs,
    console: &Console,
) -> Result<Vec<String>, Failure> {
    let surroundings = match naming {
        Naming::Names => surroundings(hosts, format),
        Naming::Addresses => Surroundings::default(),
    };
    let spellings = host_naming::spell(hosts, &table.hosts, format, naming, &surroundings);
    let mut doubted: BTreeMap<NameDoubt, Vec<&HostView>> = BTreeMap::new();
    let mut nowhere = Vec::new();
    let mut meant: BTreeMap<&str, Vec<&HostView>> = BTreeMap::new();
    for (host, spelling) in hosts.iter().zip(&spellings) {
        if let Some(doubt) = spelling.doubt {
            doubted.entry(doubt).or_default().push(host);
        }
        match &spelling.text {
            Some(text) => meant.entry(text).or_default().push(host),
            None => nowhere.push(*host),
        }
    }
    if !nowhere.is_empty() {
        return Err(cannot_be_held(&nowhere, format, doubted.keys().next_back().copied()));
    }
    for (doubt, hosts) in &doubted {
        let names = some(hosts);
        match (format, doubt) {
            (HostfileFormat::Slurm, _) => console.warn(format_args!(
                "check that {names} matches a NodeName in slurm.conf (scontrol show nodes), or use --exclude: {doubt}"
            )),
            (_, NameDoubt::NoAnswer) => {
                console.warn(format_args!("{doubt} within {} ms: using addresses for {names}", PATIENCE.as_millis()));
            }
            _ if args.verbose => console.say(format_args!("using addresses for {names} ({doubt})")),
            _ => {}
        }
    }
    if format == HostfileFormat::Slurm && naming == Naming::Addresses {
        console.warn("Slurm needs node names, not addresses; omit -I");
    }
    if format == HostfileFormat::OpenMpi
        && let Some(address) = meant.keys().find(|text| text.contains(':'))
    {
        console.warn(format_args!(
            "Open MPI 4 cannot launch on IPv6 addresses like {address} unless you run mpirun --mca regx naive"
        ));
    }
    for (text, hosts) in meant.iter().filter(|(_, hosts)| hosts.len() > 1) {
        let names = some(hosts);
        console.warn(format_args!(
            "{names} are all written as {text}, which a launcher treats as one host; --exclude all but one"
        ));
    }
    Ok(spellings.into_iter().filter_map(|spelling| spelling.text).collect())
}

fn surroundings(hosts: &[&HostView], format: HostfileFormat) -> Surroundings {
    Surroundings {
        own_name: gethostname().map(|name| name.to_string_lossy().into_owned()).unwrap_or_default(),
        here: hosts.iter().filter(|host| is_here(host.address)).map(|host| host.id).collect(),
        leads: resolver::look_up(host_naming::names_to_look_up(hosts, format), PATIENCE),
    }
}

fn cannot_be_held(hosts: &[&HostView], format: HostfileFormat, doubt: Option<NameDoubt>) -> Failure {
    let what = format!("{format} host files cannot hold the IPv6 address of {}", some(hosts));
    match doubt {
        None => Failure::new(Exit::Usage, what, "omit -I, or choose another --format"),
        Some(doubt) => Failure::new(
            Exit::Usage,
            format_args!("{what}, and {doubt}"),
            "add these names to DNS or /etc/hosts, --exclude the hosts, or choose another --format",
        ),
    }
}

/// A list of host names, truncated if it is long.
fn some(hosts: &[&HostView]) -> String {
    let names: Vec<String> = hosts.iter().take(NAMED_MAX).map(|host| host.name.to_string()).collect();
    let more = hosts.len() - names.len();
    let more = if more > 0 { format!(" and {more} more") } else { String::new() };
    names.join(", ") + &more
}

fn too_few(shares: &[Share<'_>], missing: u32, wanted: Wanted) -> Option<Failure> {
    let (have, of, what) = match wanted {
        Wanted::Hosts(count) => (shares.len() as u64, count as u64, "hosts"),
        Wanted::Cpus(count) | Wanted::CpusExactly(count) => (u64::from(count - missing), u64::from(count), "CPUs"),
    };
    let said = format!("only {have} of {of} {what} are available");
    (missing > 0).then(|| Failure::new(Exit::NotAll, said, "omit --strict to write the available hosts"))
}

fn not_written(path: &Path, error: &io::Error) -> Failure {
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
