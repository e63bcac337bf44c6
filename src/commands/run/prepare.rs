//! Checks the arguments that `run` and `workers` share, and turns them into a job plan and a launcher.

use std::env;
use std::io::{self, IsTerminal};
use std::num::NonZeroU16;
use std::sync::Mutex;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use nix::sys::resource::{Resource, getrlimit, rlim_t, setrlimit};

use super::args::{JobArgs, RunArgs};
use crate::cli::console::Console;
use crate::cli::demo;
use crate::cli::exit::{Exit, Failure};
use crate::cli::host_query::HostQuery;
use crate::config::export::Export;
use crate::config::values::{Count, MemorySize, TimeLimit, WaitTime};
use crate::facts::{GpuRequest, Gpus};
use crate::jobs::caller::environment::{self, CallerEnvironment};
use crate::jobs::caller::plan::JobPlan;
use crate::jobs::caller::status::io_error_mapper;
use crate::jobs::frames::{self, JobRole, JobSpec};
use crate::jobs::mpi::MpiLayout;
use crate::jobs::program_files::ScriptVersions;
use crate::jobs::records::{JobStore, local_hostname};
use crate::jobs::sweep;
use crate::launch::launcher::{LaunchOptions, Launcher};
use crate::launch::local::Work;
use crate::launch::reserve::request_constraints_hash;
use crate::launch::ssh::command::LoginSettings;
use crate::launch::ssh::config_cache::ConfigCache;
use crate::launch::ssh::known_names::KnownNames;
use crate::launch::ssh::options::SshOptions;
use crate::launch::ssh::reuse::ConnectionReuse;
use crate::model::HostView;
use crate::model::job::{JobId, JobRequest, Resources};
use crate::model::parse::size;
use crate::os::entropy;

/// The shortest `--lost-after`: three of the heartbeats that a job's supervisor sends every second.
const MIN_HOST_LOST_TIMEOUT: Duration = Duration::from_secs(3);

/// Enough for 5,000 hosts.
const OPEN_FILES_LIMIT: rlim_t = 16_384;

/// Time beyond the grace period for a host to confirm a stop, and for ssh to exit.
const SHUTDOWN_MARGIN: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum JobLaunchMode {
    Single,
    Ranks(usize),
    Workers,
}

/// [`prepare_job`] for `run`.
pub(crate) fn prepare_run<'a>(args: &RunArgs, console: &'a Console) -> Result<(JobPlan, Launcher<'a>), Failure> {
    let launch_mode =
        args.rank_count().map_or(JobLaunchMode::Single, |Count(count)| JobLaunchMode::Ranks(count as usize));
    let work = match launch_mode {
        _ if !args.forwards.is_empty() => Work::JobWithForwardedPorts,
        JobLaunchMode::Single | JobLaunchMode::Ranks(1) if args.detach => Work::DetachedJob,
        _ => Work::Job,
    };
    let (mut plan, launcher) = prepare_job(&args.job, args.lost_after, launch_mode, work, console)?;

    plan.request.is_first = args.first;
    plan.spec.nice = args.nice;
    // A job that may wait, and is detached or has no terminal input, probably belongs to a *sweep* of similar jobs. It
    // avoids hosts on which the user's jobs keep failing.
    let may_wait = !args.no_wait && args.wait.flatten().is_none_or(|WaitTime(limit)| !limit.is_zero());
    plan.is_sweep_job = may_wait && (args.detach || !io::stdin().is_terminal());
    // A loop of jobs should print each warning only once. This applies to detached jobs, and to a sweep that writes to
    // a terminal or runs under GNU parallel.
    let shares_terminal = console.is_stderr_terminal() || env::var_os("PARALLEL_SEQ").is_some();
    plan.shares_warnings = args.detach || plan.is_sweep_job && shares_terminal;
    plan.request.time_limit_seconds = args.time.map(|TimeLimit(seconds)| seconds);
    // `shape` hashes what decides which hosts can serve the job. Through max_job_time, that includes its time limit.
    plan.request.shape ^= u64::from(plan.request.time_limit_seconds.unwrap_or(0));
    // The host checks `--mem-free` again, after subtracting the memory that it has promised to other jobs. `--no-wait`
    // skips that check, because the job would fail instead of waiting.
    if !args.no_wait
        && let Some(MemorySize(bytes)) = args.job.choose.mem_free
    {
        plan.request.min_free_memory_mib = u32::try_from(bytes.div_ceil(1 << 20)).unwrap_or(u32::MAX);
    }
    if args.mpi {
        plan_mpi_job(&mut plan);
    }
    Ok((plan, launcher))
}

/// Gives each host one slot per GPU, or else as many as it has CPUs for the ranks' threads. Its CPUs are divided among
/// the slots.
fn plan_mpi_job(plan: &mut JobPlan) {
    let Resources { gpus, cpus, .. } = plan.request.resources;
    let threads = plan.context.requested_thread_count().map_or(1, NonZeroU16::get);
    let slots = if gpus > 0 { gpus.into() } else { (cpus / threads).max(1) };
    plan.context.set_threads_per_rank((cpus / slots).max(1));
    plan.spec.mpi = Some(MpiLayout { slots, hosts: Vec::new(), stops_in_steps: true });
}

/// Call this first, because it may execute the program again to hide the values of `--env`.
pub(crate) fn prepare_job<'a>(
    args: &JobArgs,
    WaitTime(lost_after): WaitTime,
    launch_mode: JobLaunchMode,
    work: Work,
    console: &'a Console,
) -> Result<(JobPlan, Launcher<'a>), Failure> {
    environment::reexec_without_env_values(&args.env, args.command.len())
        .map_err(io_error_mapper("hide the values of --env"))?;
    if lost_after < MIN_HOST_LOST_TIMEOUT {
        return Err(Failure::new(
            Exit::Usage,
            format_args!("--lost-after must be at least {MIN_HOST_LOST_TIMEOUT:?}"),
            "",
        ));
    }
    reject_ranking_flag_value(args)?;
    if matches!(launch_mode, JobLaunchMode::Ranks(2..)) && args.choose.gpu.as_ref().is_some_and(GpuRequest::is_share) {
        let message = "a job on several hosts cannot have a share of a GPU";
        return Err(Failure::new(Exit::Usage, message, "ask for whole GPUs, as in --gpu 1, or omit -n"));
    }

    let context = CallerEnvironment::capture(&args.env, matches!(launch_mode, JobLaunchMode::Ranks(_)))?;
    let directory =
        environment::working_directory(args.chdir.as_deref()).map_err(io_error_mapper("find the current directory"))?;
    let query = HostQuery::from_args(&args.choose, &args.client, console)?;
    demo::reject_unusable_demo(&query.daemon)?;

    let uses_concurrent_logins = !matches!(launch_mode, JobLaunchMode::Single | JobLaunchMode::Ranks(1));
    if uses_concurrent_logins {
        raise_open_files_limit();
    }

    let spec = JobSpec {
        command: args.command.clone(),
        directory: directory.into(),
        variables: Vec::new(),
        ticket: None,
        lost_after,
        grace: args.grace.0,
        nice: 0,
        role: JobRole::Single,
        version: frames::PROTOCOL_VERSION,
        process: None,
        terminal: None,
        hide_gpus: None,
        detachment: None,
        ticket_without_gpus: None,
        sweep: None,
        program_files: Vec::new(),
        log_warning: None,
        mpi: None,
        forbids_kerberos_copy: query.settings.files.ssh.keep_kerberos_ticket == Some(false),
    };
    let plan = JobPlan {
        spec,
        request: build_request(args, launch_mode, &query),
        context,
        submitted_scripts: ScriptVersions::default(),
        export: args.export.or(query.settings.files.ssh.export).unwrap_or_default(),
        query: query.clone(),
        gpus_by_uuid: args.gpu_uuid,
        port_forwards: Vec::new(),
        held_ports: Mutex::default(),
        has_concurrent_logins: uses_concurrent_logins,
        is_sweep_job: false,
        shares_warnings: false,
        needs_unbuffered_output: console.is_terminal(),
        prints_host_name: false,
        has_shown_minimal_env_notice: AtomicBool::new(false),
        console: console.clone(),
    };

    let JobArgs { login, options, config, .. } = args.clone();
    let mut login = LoginSettings::new(&query.settings, SshOptions { login, options, config, ..SshOptions::default() });
    let reuse = ConnectionReuse::new(&query.settings);
    // On a reused connection, `ssh -G` would take a large part of a short job's time, so its output is cached.
    if reuse.is_some() {
        login.config_cache = sweep::local_directory().ok().map(|path| ConfigCache(path.join("ssh-config")));
    }
    login.known_names = open_known_names(&query);

    let Resources { gpus, cpus, .. } = plan.request.resources;
    let options = LaunchOptions {
        work,
        no_probe: args.no_probe,
        // The daemon may choose among the best hosts, so that jobs that start together spread out. This applies only to
        // a job on one host that asks for no GPUs or CPUs, because reservations already spread those that do.
        may_use_daemon_placement: !uses_concurrent_logins && gpus == 0 && cpus == 0,
        needs_trusted_name: plan.export == Export::Auto && launch_mode != JobLaunchMode::Workers,
        verbose: args.verbose,
        // A forwarded port would outlive the job.
        reuse: if work == Work::JobWithForwardedPorts { None } else { reuse },
        ..LaunchOptions::default()
    };
    Ok((plan, Launcher::new(query, login, options, console)))
}

/// Warns of a selector of GPUs that the job will not get. Also tells a terminal, now and then, that a job without
/// `--gpu` sees none of the lab's GPUs.
pub(crate) fn advise_on_gpus(plan: &JobPlan) {
    if let Some(warning) = plan.context.dropped_selector_warning() {
        plan.warn_once(warning);
    }

    let sees_no_gpu = plan.request.resources.gpus == 0 && !plan.context.selects_gpus();
    let has_gpus = |host: &HostView| Gpus::from_host(host).is_some_and(|gpus| !gpus.list.is_empty());
    if sees_no_gpu
        && plan.console.is_stderr_terminal()
        && plan.advice_log().is_due("no GPU")
        && plan.query.fetch_host_table().is_ok_and(|reply| reply.table.hosts.iter().any(has_gpus))
    {
        plan.console.info("this job sees no GPU; --gpu 1 asks for one");
    }
}

/// The last answers of the name service, on which jobs rely during an outage.
pub(crate) fn open_known_names(query: &HostQuery) -> Option<KnownNames> {
    // The demo's hosts are unknown to the name service.
    if demo::is_demo(&query.daemon) {
        return None;
    }
    let directory = JobStore::open(&query.settings.environment).ok()?.path().with_file_name("known-names");
    Some(KnownNames::open(directory.join(local_hostname().replace('/', "_"))))
}

/// Each login needs three descriptors. If this fails, starting ssh reports the limit.
fn raise_open_files_limit() {
    let _ = getrlimit(Resource::RLIMIT_NOFILE)
        .and_then(|(soft, hard)| setrlimit(Resource::RLIMIT_NOFILE, soft.max(OPEN_FILES_LIMIT).min(hard), hard));
}

fn build_request(args: &JobArgs, launch_mode: JobLaunchMode, query: &HostQuery) -> JobRequest {
    let gpus = args.choose.gpu.as_ref().map_or_default(GpuRequest::resources);
    let resources = Resources { cpus: args.cpus.unwrap_or(0), memory_mib: args.memory.unwrap_or(0), ..gpus };
    let hosts = match launch_mode {
        JobLaunchMode::Ranks(count) => u16::try_from(count).unwrap_or(u16::MAX),
        JobLaunchMode::Single | JobLaunchMode::Workers => 1,
    };
    JobRequest {
        id: JobId::from_random(entropy::random_u64()),
        label: args.name.clone().unwrap_or_default(),
        resources,
        min_free_memory_mib: 0,
        hosts,
        time_limit_seconds: None,
        age_seconds: 0,
        shape: request_constraints_hash(query, resources, hosts),
        is_first: false,
    }
}

/// The time from a signal until the command exits, whatever it is waiting for.
pub(crate) fn exit_timeout_after_signal(plan: &JobPlan) -> Duration {
    plan.spec.total_grace().saturating_add(SHUTDOWN_MARGIN)
}

/// `--mem` and `--cpu` choose a ranking and take no value, so the number in `--mem 8G` would become the command.
fn reject_ranking_flag_value(args: &JobArgs) -> Result<(), Failure> {
    let Some(value) = args.command.first().and_then(|word| word.to_str()).filter(|word| size::bytes(word).is_ok())
    else {
        return Ok(());
    };

    let is_numeric_value = value.parse::<u32>().is_ok();
    // If both flags are given, a plain number was meant for `--cpu`, and a size with a unit for `--mem`.
    let (flag, reserve_option, filter_option) = match (args.choose.mem, args.choose.cpu) {
        (_, true) if is_numeric_value || !args.choose.mem => ("--cpu (-c)", "--cpus", "--cores"),
        (true, _) => ("--mem (-m)", "--memory", "--mem-free"),
        (false, _) => return Ok(()),
    };

    let message = format!("{flag} takes no value, so '{value}' would be the command");
    let hint = format!("did you mean '{reserve_option} {value}'? To reserve nothing, use '{filter_option} {value}'");
    Err(Failure::new(Exit::Usage, message, hint))
}
