//! The saved form of a detached job: its command line, environment and limits. The queue and `peermon rerun` use it to
//! launch the job later, as its submitter would have.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::{self, Read, Write};
use std::path::{self, Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, SystemTime};
use std::{env, fs};

use serde::{Deserialize, Serialize};

use super::saved_script::{self, CHECKSUM_VAR, TEXT_VAR};
use crate::client::{DaemonLocation, DaemonSelector};
use crate::config::values::Port;
use crate::config::{Environment, deployment};
use crate::jobs::caller::environment::matches_variable_list;
use crate::jobs::caller::plan::JobPlan;
use crate::jobs::frames::{self, ProcessSettings};
use crate::jobs::program_files::ScriptVersions;
use crate::jobs::records::{JobRecord, JobStore, rerun_id};
use crate::launch::ssh::handover::peermon_executable;
use crate::launch::ssh::unattended::{AGENT_VAR, SshAgentState};
use crate::model::job::{JobId, JobRequest};
use crate::os::fs::nfs;
use crate::os::kerberos::KerberosTicket;
use crate::os::process::background::{BACKGROUND_MARKER_VAR, RESERVATION_VAR};
use crate::os::process::context::ProcessContext;
use crate::os::process::executable;

/// The first byte of an encoded submission.
const FORMAT_VERSION: u8 = 1;

/// The variables that lead to the user's ssh agent, Kerberos ticket and service manager. No job inherits them.
const LOGIN_CREDENTIAL_VARS: &str = "SSH_* KRB5CCNAME XDG_RUNTIME_DIR DBUS_SESSION_BUS_ADDRESS";

/// The variables that decide whether a job can start. The values of `--env` begin with `PEERMON_JOB_ENV_`.
const LAUNCH_VARS: &str = "PATH PEERMON_JOB_ENV_PATH XDG_CONFIG_HOME PEERMON_CONFIG_DIR PEERMON_POLICY PEERMON_SSH \
    PEERMON_SOCKET PEERMON_CLIENT_PORT";

/// A job as it was submitted. It contains the environment, which may hold secrets.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Submission {
    /// The command line of `peermon run`.
    pub arguments: Vec<OsString>,
    pub record: JobRecord,
    pub(super) request: JobRequest,
    pub(super) submitted: SystemTime,
    /// `--wait`
    pub(super) wait_limit: Option<Duration>,
    /// Whether the submitter stays until the job has started. Such a job is not in the queue, and has no record until then.
    pub(super) is_attended: bool,
    /// Set for a launch process that only finds out whether the job could start now. It is never stored.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_check: bool,
    /// Describes the submitter's ticket, and holds no secret.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) kerberos_ticket: Option<KerberosTicket>,
    pub(super) daemon: SavedDaemonSelector,
    pub(super) process: ProcessSettings,
    /// Earlier releases did not save it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub local_context: Option<ProcessContext>,
    pub(super) job_directory: OsString,
    pub(super) current_directory: Option<OsString>,
    store: OsString,
    executable: OsString,
    environment: Vec<(OsString, OsString)>,
    /// Earlier releases did not save them.
    #[serde(default)]
    pub(super) script_versions: ScriptVersions,
}

/// A [`DaemonSelector`], in the syntax of its options.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum SavedDaemonSelector {
    Port(String),
    Address(String),
}

impl SavedDaemonSelector {
    pub fn selector(&self) -> Option<DaemonSelector> {
        match self {
            Self::Port(port) => port.parse().ok().map(DaemonSelector::OfPort),
            Self::Address(address) => address.parse().ok().map(DaemonSelector::At),
        }
    }
}

impl Submission {
    /// Describes the job that this process was started to submit.
    pub(super) fn capture(
        arguments: Vec<OsString>,
        record: JobRecord,
        plan: &JobPlan,
        wait_limit: Option<Duration>,
        store: &JobStore,
    ) -> Self {
        // A rerun finds the original job's script in its environment, unless the user has chosen the current file.
        let original_text = if record.rerun_of().is_some() { env::var_os(TEXT_VAR) } else { None };
        let script = original_text.map(|text| (TEXT_VAR.into(), text)).or_else(|| saved_script::capture(&plan.spec));
        let inherited = env::vars_os().filter(|(name, _)| name != TEXT_VAR && name != CHECKSUM_VAR);
        Self {
            arguments,
            record,
            request: plan.request.clone(),
            submitted: SystemTime::now(),
            wait_limit,
            is_attended: true,
            is_check: false,
            kerberos_ticket: KerberosTicket::current(),
            daemon: match &plan.query.daemon {
                DaemonSelector::OfPort(port) => SavedDaemonSelector::Port(port.to_string()),
                // Make the path absolute, because the queue has another working directory. The socket of a shared
                // network has an abstract name, which must stay as it is.
                DaemonSelector::At(DaemonLocation::Socket(socket))
                    if plan.query.daemon.shared_network_owner().is_none() =>
                {
                    SavedDaemonSelector::Address(
                        path::absolute(socket).as_ref().unwrap_or(socket).display().to_string(),
                    )
                }
                DaemonSelector::At(location) => SavedDaemonSelector::Address(location.to_string()),
            },
            process: plan.context.process,
            local_context: plan.context.local.clone(),
            job_directory: plan.spec.directory.clone(),
            current_directory: env::current_dir().ok().map(OsString::from),
            store: store.path().into(),
            executable: peermon_executable().unwrap_or_default().into(),
            environment: inherited.chain(script).collect(),
            script_versions: ScriptVersions::default(),
        }
    }

    /// Makes the job run its saved script, if it has one.
    pub fn apply_saved_script(&self, plan: &mut JobPlan) {
        if let Some(text) = self.variable(TEXT_VAR)
            && let Some(command) = saved_script::evaluating_command(&plan.spec.command, text)
        {
            plan.spec.command = command;
            plan.context.set(TEXT_VAR, text);
        }
    }

    /// Fails if the job's script runs in place, and has changed since the submission.
    pub(super) fn check_script_is_unchanged(&self) -> Result<(), String> {
        if self.has_script_text() {
            return Ok(());
        }
        match self.find_changed_script() {
            Some(path) => Err(format!("{} has changed since the job was submitted", path.display())),
            None => Ok(()),
        }
    }

    /// The path of the job's shell script, if the file differs from what was submitted. A deleted file does not.
    pub fn find_changed_script(&self) -> Option<PathBuf> {
        let text = self.variable(TEXT_VAR);
        let saved = text.or(self.variable(CHECKSUM_VAR))?;
        let command = &self.arguments[self.arguments.len().saturating_sub(self.record.command.len())..];
        let path = saved_script::locate(command, &self.job_directory)?;
        if matches!(fs::exists(&path), Ok(false)) {
            return None;
        }

        let is_same = if text.is_some() {
            saved_script::has_text(&path, saved)
        } else {
            saved_script::has_checksum(&path, saved)
        };
        if is_same { None } else { Some(path) }
    }

    pub fn has_script_text(&self) -> bool {
        self.variable(TEXT_VAR).is_some()
    }

    /// Makes a rerun read the script's file again.
    pub fn forget_script_text(&mut self) {
        self.environment.retain(|(name, _)| name != TEXT_VAR);
    }

    fn variable(&self, name: &str) -> Option<&OsString> {
        self.environment.iter().find(|(key, _)| key == name).map(|(_, value)| value)
    }

    /// Prepares the job for the queue. A forwarded agent is left out, because it disappears when the user logs out.
    pub(super) fn into_unattended(mut self) -> Self {
        if SshAgentState::detect() == SshAgentState::Forwarded {
            self.environment.retain(|(name, _)| name != AGENT_VAR);
        }
        Self { is_attended: false, ..self }
    }

    /// Uses `agent` if the submitter's own is gone, as after a reboot.
    pub(super) fn replace_unreachable_ssh_agent(&mut self, agent: OsString) {
        if !self.environment.iter().any(|(name, path)| name == AGENT_VAR && SshAgentState::is_listening(path)) {
            // Any old entry stays, but the last one wins when a command's environment is built.
            self.environment.push((AGENT_VAR.into(), agent));
        }
    }

    /// Submits the job again from a new process, which gets the saved environment, `variables` and this login's
    /// credentials.
    pub fn spawn_rerun_process(&self, variables: &[(String, OsString)]) -> io::Result<Child> {
        let is_of_login = |name: &OsString| matches_variable_list(LOGIN_CREDENTIAL_VARS, name);
        let original = self.environment.iter().filter(|(name, _)| !is_of_login(name)).cloned();
        let mut command = Command::new(executable::runnable_path());
        command.env_clear().envs(original).envs(env::vars_os().filter(|(name, _)| is_of_login(name)));
        command.envs(variables.iter().cloned()).args(["hold", "rerun"]);

        let bytes = self.encode()?;
        let mut child = command.stdin(Stdio::piped()).spawn()?;
        // If this fails, the child has ended, which its parent notices.
        let _ = child.stdin.take().expect("stdin is piped").write_all(&bytes);
        Ok(child)
    }

    /// Enters the submitter's directory, or else `/`. Only relative paths to ssh or its configuration depend on it.
    pub fn enter_directory(&self) {
        let _ = env::set_current_dir(self.current_directory.as_deref().unwrap_or("/".as_ref()))
            .or_else(|_| env::set_current_dir("/"));
    }

    /// Gives `plan` the rerun's id, and this job's directory, limits and priority. Returns this job's id.
    pub fn apply_to_rerun(&self, plan: &mut JobPlan) -> JobId {
        plan.request.id = rerun_id(self.record.id);
        plan.spec.directory.clone_from(&self.job_directory);
        plan.context.process = self.process;
        if let (Some(context), Some(original)) = (&mut plan.context.local, &self.local_context) {
            context.copy_limits_and_priority(original);
        }
        self.record.id
    }

    /// The daemon's port, if the job was submitted to the user's private network (`net up`).
    ///
    /// Commands detect that network only while its daemon runs. With the explicit port, a queued job waits for a
    /// stopped daemon instead of using another network.
    pub fn private_network_port(&self) -> Option<Port> {
        let DaemonSelector::OfPort(port) = self.daemon.selector()? else { return None };
        let environment = Environment::of_process();
        if port == Port::CLIENT || !nfs::exists(&deployment::deployment_dir(&environment)?) {
            return None;
        }
        // The network's port may be unknown after a reboot. The job's port is then assumed to be it.
        deployment::client_port(&environment).is_none_or(|current| current == port).then_some(port)
    }

    pub(super) fn store(&self) -> JobStore {
        JobStore::at(PathBuf::from(&self.store))
    }

    /// Whether the launch process stays to coordinate the job's hosts.
    pub(super) fn has_coordinator(&self) -> bool {
        self.request.hosts > 1
    }

    /// A hash of what decides whether the job can start, such as its directory, program and ssh options. Jobs with the
    /// same hash are expected to fail to start for the same reasons. Most jobs of a sweep share one.
    pub(super) fn group(&self) -> u64 {
        let is_relevant = |name: &OsString| matches_variable_list(LAUNCH_VARS, name);
        let variables: BTreeSet<_> = self.environment.iter().filter(|(name, _)| is_relevant(name)).collect();
        let paths = (&self.job_directory, self.record.command.first(), self.record.log.parent(), &self.executable);
        // `--export` decides whether the job needs a trusted host.
        let options = self.record.submission.iter().flat_map(|details| &details.options);
        let export: Vec<_> = options.skip_while(|word| !word.starts_with("--export")).take(2).collect();

        let mut hasher = DefaultHasher::new();
        format!("{:?}", (paths, variables, export, &self.record.ssh, &self.daemon, self.request.shape))
            .hash(&mut hasher);
        hasher.finish()
    }

    pub(super) fn encode(&self) -> io::Result<Vec<u8>> {
        let mut bytes = vec![FORMAT_VERSION];
        frames::write(&mut bytes, self)?;
        Ok(bytes)
    }

    pub fn decode(mut reader: impl Read) -> io::Result<Self> {
        let mut version = [0];
        reader.read_exact(&mut version)?;
        match version[0] {
            0 => Err(io::ErrorKind::InvalidData.into()),
            FORMAT_VERSION => frames::read(reader),
            version => Err(io::Error::other(format!("format {version} is damaged or from a newer peermon"))),
        }
    }

    /// The submitter's program, which is sure to understand its arguments, or else the running one.
    pub(super) fn program(&self) -> &Path {
        Path::new(if fs::exists(&self.executable).unwrap_or(false) {
            &*self.executable
        } else {
            "/proc/self/exe".as_ref()
        })
    }

    /// A command that runs [`Submission::program`] with the submitter's environment.
    pub(super) fn command(&self) -> Command {
        let mut command = Command::new(self.program());
        command.env_clear().envs(self.environment.iter().cloned());
        command
    }

    /// Runs `peermon` as the *launch* process, which finds the job a host. Closing the child's input stops it, unless
    /// the job has started.
    pub(super) fn spawn_launch_process(&self, peermon: &mut Command) -> io::Result<Child> {
        let bytes = self.encode()?;
        peermon.args(["hold", "launch", &self.record.id.to_string()]).stdin(Stdio::piped());
        let mut child = peermon.env_remove(RESERVATION_VAR).env(BACKGROUND_MARKER_VAR, "1").spawn()?;
        // If this fails, the child has ended, which its parent notices.
        let _ = child.stdin.as_mut().expect("stdin is piped").write_all(&bytes);
        Ok(child)
    }
}

/// The time since `submitted`, or zero if the clock has been set back.
pub(super) fn age(submitted: SystemTime) -> Duration {
    submitted.elapsed().unwrap_or_default()
}

pub(super) fn request_with_current_age(request: &JobRequest, submitted: SystemTime) -> JobRequest {
    JobRequest { age_seconds: u32::try_from(age(submitted).as_secs()).unwrap_or(u32::MAX), ..request.clone() }
}
