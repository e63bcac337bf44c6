//! The context that a job inherits from its caller: directory, environment variables, umask and resource limits.

use std::ffi::{OsStr, OsString};
use std::num::NonZeroU16;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs, io};

use crate::cli::exit::{Exit, Failure};
use crate::jobs::frames::ProcessSettings;
use crate::jobs::own_variables;
use crate::launch::gpu_env::is_gpu_selector;
use crate::os::process::background::{JOB_ID_VAR, JOB_MARKER_VAR};
use crate::os::process::context::ProcessContext;

// In these lists, a final `*` matches any ending.

/// What every job gets.
const ALWAYS_FORWARDED_VARS: &str = "PATH VIRTUAL_ENV VIRTUAL_ENV_PROMPT CONDA_*";

/// Where programs look for libraries and modules.
const SEARCH_PATH_VARS: &str = "LD_LIBRARY_PATH LIBRARY_PATH CPATH PKG_CONFIG_PATH PYTHONPATH PYTHONHOME PERL5LIB R_LIBS \
    R_LIBS_USER JULIA_LOAD_PATH JULIA_DEPOT_PATH CLASSPATH NODE_PATH MATLABPATH MODULEPATH";

/// Values that describe the caller's host, account or session.
const LOGIN_SESSION_VARS: &str = "HOME USER LOGNAME SHELL PWD OLDPWD SHLVL _ HOSTNAME HOSTTYPE MACHTYPE OSTYPE LINES \
    COLUMNS SSH_* SUDO_* KRB5CCNAME GPG_TTY GPG_AGENT_INFO DISPLAY WAYLAND_DISPLAY XAUTHORITY SESSION_MANAGER WINDOWID \
    DBUS_SESSION_BUS_ADDRESS XDG_RUNTIME_DIR XDG_SESSION_* XDG_SEAT* XDG_VTNR TMUX TMUX_PANE STY VSCODE_* \
    INVOCATION_ID JOURNAL_STREAM NOTIFY_SOCKET PEERMON_SOCKET";

/// Values that describe a job in which the caller itself runs.
const ENCLOSING_JOB_VARS: &str = "PEERMON_JOB* PEERMON_RESERVATION PEERMON_BACKGROUND PEERMON_GPUS PEERMON_CPUS \
    PEERMON_RANK PEERMON_HOSTS PEERMON_WORKER* PEERMON_REASON LSB_* PMI_* PMIX_* OMPI_COMM_* OMPI_MCA_ess* \
    OMPI_MCA_orte_* TORCHELASTIC_* LOCAL_RANK GROUP_RANK LOCAL_WORLD_SIZE \
    APPTAINERENV_PEERMON_GPUS SINGULARITYENV_PEERMON_GPUS";

/// Exceptions to `ENCLOSING_JOB_VARS`, because users set these too. They are still dropped if the caller is an MPI
/// rank.
const MPI_PARAMETER_VARS: &str = "PMIX_MCA_* OMPI_MCA_orte_*";

/// Any of these shows that the caller is a rank of a parallel job.
const RANK_MARKER_VARS: &str = "LOCAL_RANK TORCHELASTIC_RUN_ID PEERMON_RANK PMI_RANK PMIX_RANK SLURM_PROCID";

/// Values that tell the ranks of a training job where to meet. They are not inherited by a job on several hosts, which
/// gets its own, or from an enclosing job.
const DISTRIBUTED_TRAINING_VARS: &str =
    "MASTER_ADDR MASTER_PORT PET_MASTER_* PET_NNODES PET_NODE_RANK PET_LOCAL_ADDR PET_NPROC_PER_NODE";

/// Set in a job to the value of `--cpus`.
const CPUS_VAR: &str = "PEERMON_CPUS";

const OPENMP_THREADS_VAR: &str = "OMP_NUM_THREADS";

/// The thread counts that peermon sets. Without `LOKY_MAX_CPU_COUNT`, joblib would give its workers the other variables
/// with values for the whole host.
const THREAD_COUNT_VARS: [&str; 4] =
    [OPENMP_THREADS_VAR, "NUMBA_NUM_THREADS", "RAYON_NUM_THREADS", "LOKY_MAX_CPU_COUNT"];

/// The thread counts of libraries that fall back to `OMP_NUM_THREADS`. Only the user sets these, because they would
/// outrank a script's `export OMP_NUM_THREADS`.
const OPENMP_OVERRIDE_VARS: [&str; 4] =
    ["MKL_NUM_THREADS", "OPENBLAS_NUM_THREADS", "BLIS_NUM_THREADS", "NUMEXPR_NUM_THREADS"];

/// Prefix of the variables into which [`reexec_without_env_values`] moves values. With it they cannot affect peermon or ssh.
const JOB_ENV_VAR_PREFIX: &str = "PEERMON_JOB_ENV_";

/// The value of `--env`: `NAME` or `NAME=VALUE`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EnvVarArg {
    name: String,
    value: Option<OsString>,
}

impl EnvVarArg {
    pub(crate) fn parse(text: &OsStr) -> Result<Self, &'static str> {
        let mut parts = text.as_bytes().splitn(2, |byte| *byte == b'=');
        let name = parts.next().unwrap_or_default();
        let is_identifier = name.iter().all(|byte| byte.is_ascii_alphanumeric() || *byte == b'_');
        if !is_identifier || name.first().is_none_or(u8::is_ascii_digit) {
            return Err("expected NAME or NAME=VALUE; repeat --env for each variable");
        }

        let value = parts.next().map(|value| OsStr::from_bytes(value).to_owned());
        Ok(Self { name: String::from_utf8_lossy(name).into_owned(), value })
    }

    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    /// The variable in which a process finds the value of `--env NAME`.
    pub(crate) fn carrier_name(&self) -> String {
        format!("{JOB_ENV_VAR_PREFIX}{}", self.name)
    }

    /// The given value, or else the one in the environment.
    pub(crate) fn value(&self) -> Result<OsString, Failure> {
        let name = &self.name;
        let value = self.value.clone().or_else(|| env::var_os(self.carrier_name())).or_else(|| env::var_os(name));
        let hint = format!("export it, or use --env {name}=VALUE");
        value.ok_or_else(|| Failure::new(Exit::Usage, format_args!("--env: {name} is not set"), hint))
    }
}

/// If any `--env` has a value, executes this program again with the values moved into its environment, where `ps` does not
/// show them to other users. The last `command_len` arguments are left alone.
pub(crate) fn reexec_without_env_values(variables: &[EnvVarArg], command_len: usize) -> io::Result<()> {
    let mut args: Vec<OsString> = env::args_os().collect();
    let mut prefixed_vars = Vec::new();
    for index in 1..args.len().saturating_sub(command_len) {
        let prefix = if args[index - 1] == "--env" { "" } else { "--env=" };
        let text = args[index].as_bytes().strip_prefix(prefix.as_bytes()).map(OsStr::from_bytes);
        let variable =
            text.and_then(|text| EnvVarArg::parse(text).ok()).filter(|variable| variables.contains(variable));
        if let Some(EnvVarArg { name, value: Some(value) }) = variable {
            args[index] = format!("{prefix}{name}").into();
            prefixed_vars.push((format!("{JOB_ENV_VAR_PREFIX}{name}"), value));
        }
    }

    if prefixed_vars.is_empty() {
        return Ok(());
    }
    Err(Command::new(env::current_exe()?).arg0(&args[0]).args(&args[1..]).envs(prefixed_vars).exec())
}

/// How much of the caller's context a job gets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum EnvInheritance {
    Minimal,
    /// Also the search paths of libraries and modules.
    SearchPaths,
    /// All variables that are valid on another host.
    All,
}

/// The caller's environment and process settings.
pub(crate) struct CallerEnvironment {
    inherited_vars: Vec<(OsString, OsString)>,
    /// The values of `--env`, which every job gets.
    requested: Vec<(OsString, OsString)>,
    pub process: ProcessSettings,
    /// What a job also inherits if it starts without ssh.
    pub local: Option<ProcessContext>,
    /// Describes the limits, priority or groups of the submitter that a queued job cannot get on this host.
    pub local_shortfall: Option<String>,
}

impl CallerEnvironment {
    /// Reads the context of this process, which must not have started threads or changed its limits yet.
    pub fn capture(requested: &[EnvVarArg], is_multi_host_job: bool) -> Result<Self, Failure> {
        let overrides_training_vars = is_multi_host_job || env::var_os(JOB_MARKER_VAR).is_some();
        // Forward every variable except those that describe this host, this login, or another job.
        let is_forwardable = |name: &OsStr| {
            let is_host_specific = matches_variable_list(LOGIN_SESSION_VARS, name) || is_gpu_selector(name);
            let is_mpi_setting = matches_variable_list(MPI_PARAMETER_VARS, name) && env::var_os("PMIX_RANK").is_none();
            !(is_host_specific
                || matches_variable_list(ENCLOSING_JOB_VARS, name) && !is_mpi_setting
                || overrides_training_vars && matches_variable_list(DISTRIBUTED_TRAINING_VARS, name))
        };
        // A thread count that equals the enclosing job's `--cpus` is taken to describe that job, and is not passed on.
        let enclosing_job_cpus = env::var_os(CPUS_VAR);
        let is_set_by_enclosing_job = |name: &OsStr, value: &OsString| {
            let is_thread_count = THREAD_COUNT_VARS.iter().chain(&OPENMP_OVERRIDE_VARS).any(|known| name == *known);
            is_thread_count && enclosing_job_cpus.as_ref() == Some(value)
        };
        let inherited_vars = env::vars_os()
            .filter(|(name, value)| {
                is_forwardable(name) && !is_set_by_enclosing_job(name, value) && !describes_caller(name, value)
            })
            .filter_map(|(name, value)| own_variables::users_value(&name, value).map(|value| (name, value)))
            .collect();

        let mut values = Vec::new();
        for variable in requested {
            values.push((variable.name().into(), variable.value()?));
        }

        let process = ProcessSettings::current();
        Ok(Self { inherited_vars, requested: values, process, local: ProcessContext::current(), local_shortfall: None })
    }

    /// The variables of a job with `cpus` reserved CPUs. A later entry overrides an earlier one.
    pub fn variables(&self, inheritance: EnvInheritance, cpus: u16) -> Vec<(OsString, OsString)> {
        let inherited_vars = self.inherited_vars.iter().filter(|(name, _)| match inheritance {
            EnvInheritance::Minimal => matches_variable_list(ALWAYS_FORWARDED_VARS, name),
            EnvInheritance::SearchPaths => {
                matches_variable_list(ALWAYS_FORWARDED_VARS, name) || matches_variable_list(SEARCH_PATH_VARS, name)
            }
            EnvInheritance::All => true,
        });

        let mut variables = Vec::new();
        if cpus > 0 {
            variables = self.thread_count_variables(cpus);
            variables.push((CPUS_VAR.into(), cpus.to_string().into()));
        }
        variables.extend(inherited_vars.chain(&self.requested).cloned());
        variables
    }

    /// Limits each library to this many threads, unless the user has chosen its number.
    fn thread_count_variables(&self, threads: u16) -> Vec<(OsString, OsString)> {
        let defaults = THREAD_COUNT_VARS.into_iter().filter(|name| self.value(name.as_ref()).is_none());
        let mut counts: Vec<_> = defaults.map(|name| (name.into(), threads.to_string().into())).collect();

        for name in THREAD_COUNT_VARS.into_iter().chain(OPENMP_OVERRIDE_VARS) {
            if let Some(value) = self.value(name.as_ref()) {
                counts.push((name.into(), value.clone()));
            }
        }
        counts
    }

    /// The value that the user has exported or given with `--env`.
    fn value(&self, name: &OsStr) -> Option<&OsString> {
        self.inherited_vars.iter().chain(&self.requested).rfind(|(key, _)| key == name).map(|(_, value)| value)
    }

    /// The value of `--env OMP_NUM_THREADS`, if it is a positive number.
    pub fn requested_thread_count(&self) -> Option<NonZeroU16> {
        let (_, value) = self.requested.iter().rfind(|(name, _)| name == OPENMP_THREADS_VAR)?;
        value.to_str()?.parse().ok()
    }

    /// Replaces the default thread counts of an MPI job, whose ranks share each host's CPUs.
    pub fn set_threads_per_rank(&mut self, threads: u16) {
        let counts = self.thread_count_variables(threads).into_iter();
        let (chosen, defaults): (Vec<_>, Vec<_>) = counts.partition(|(name, _)| self.value(name).is_some());

        // As with `--cpus`, the user's own counts also reach a job with a minimal environment.
        self.requested.extend(chosen);
        self.requested.extend(own_variables::with_copies(defaults));
    }

    /// Stops conda and mamba, which a shell's startup files initialise, from replacing the active environment with `base`.
    pub fn keep_python_environment(&mut self) {
        if env::var_os("VIRTUAL_ENV").is_none() && env::var_os("CONDA_DEFAULT_ENV").is_none_or(|name| name == "base") {
            return;
        }

        // conda fails if both names of this setting are used.
        self.inherited_vars.retain(|(name, _)| name != "CONDA_AUTO_ACTIVATE");
        let names = ["CONDA_AUTO_ACTIVATE_BASE", "MAMBA_AUTO_ACTIVATE_BASE"];
        self.requested.splice(..0, names.map(|name| (name.into(), "false".into())));
    }

    /// Gives the job a variable, as `--env` does.
    pub fn set(&mut self, name: &str, value: impl Into<OsString>) {
        self.requested.push((name.into(), value.into()));
    }

    /// Returns a warning if the user has selected GPUs with a variable that the job will not get.
    pub fn dropped_selector_warning(&self) -> Option<String> {
        // An enclosing job sets the selectors itself.
        let is_in_job = [JOB_ID_VAR, "PEERMON_GPUS", "SLURM_JOB_ID"].iter().any(|name| env::var_os(name).is_some());
        if is_in_job || self.selects_gpus() {
            return None;
        }

        // Container images set these two values.
        let (name, _) =
            env::vars_os().find(|(name, value)| is_gpu_selector(name) && value != "all" && value != "void")?;
        Some(format!("your {} is ignored: a job sees only the GPUs that --gpu reserves for it", name.display()))
    }

    /// Whether `--env` chooses the job's GPUs.
    pub fn selects_gpus(&self) -> bool {
        self.requested.iter().any(|(name, _)| is_gpu_selector(name))
    }
}

/// Whether a launcher or a login has set this variable. A name such as `RANK` or `HOST` may also be the user's own
/// parameter, which the job must get.
fn describes_caller(name: &OsStr, value: &OsStr) -> bool {
    match name.to_str() {
        Some("RANK" | "WORLD_SIZE") => RANK_MARKER_VARS.split(' ').any(|marker| env::var_os(marker).is_some()),
        Some("MAIL") => Path::new(value).is_absolute(),
        // Outside a batch job, the user has set these, as in `SLURM_ARRAY_TASK_ID=3 peermon run`.
        Some(name) if name.starts_with("SLURM_") || name.starts_with("SLURMD_") => {
            env::var_os("SLURM_JOB_ID").or(env::var_os("SLURM_JOBID")).is_some()
        }
        Some(name) if name.starts_with("PBS_") => env::var_os("PBS_JOBID").is_some(),
        // tcsh exports both.
        Some("HOST") => env::var_os("HOSTTYPE").is_some() || is_own_host_name(value),
        _ => false,
    }
}

fn is_own_host_name(name: &OsStr) -> bool {
    let own_name = nix::unistd::gethostname().unwrap_or_default();
    own_name.to_string_lossy().split('.').next() == name.to_string_lossy().split('.').next()
}

pub(crate) fn matches_variable_list(list: &str, name: &OsStr) -> bool {
    list.split_whitespace().any(|pattern| match pattern.strip_suffix('*') {
        Some(prefix) => name.as_bytes().starts_with(prefix.as_bytes()),
        None => name == pattern,
    })
}

/// Returns the job's directory. `$PWD` is preferred, because the resolved path of a shared directory can differ by host.
pub(crate) fn working_directory(chdir: Option<&Path>) -> io::Result<PathBuf> {
    if let Some(absolute) = chdir.filter(|path| path.is_absolute()) {
        return Ok(absolute.to_owned());
    }

    let device_and_inode = |path: &Path| fs::metadata(path).ok().map(|metadata| (metadata.dev(), metadata.ino()));
    let is_current_dir =
        |path: &PathBuf| path.is_absolute() && device_and_inode(path) == device_and_inode(Path::new("."));
    let mut working_directory =
        env::var_os("PWD").map(PathBuf::from).filter(is_current_dir).map_or_else(env::current_dir, Ok)?;
    working_directory.extend(chdir);
    Ok(working_directory)
}
