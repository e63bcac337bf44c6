//! Starts the supervisor that runs a job: as a child on this machine, or through ssh. It overrides the user's ssh
//! settings that could end or disturb the job, such as keep-alives, forwardings and `RemoteCommand`.

use std::cell::Cell;
use std::ffi::OsString;
use std::process::{Command, Stdio};
use std::{env, io};

use nix::sys::signal::{SigSet, SigmaskHow, Signal};
use procfs::process::Process;
use rustix::process::getpriority_process;

use super::session::{Session, SessionStreams};
use super::{bootstrap, signals};
use crate::client::DaemonSelector;
use crate::jobs::frames::JobSpec;
use crate::launch::launcher::SshConnection;
use crate::launch::local::login;
use crate::launch::ssh::command::SshCommand;
use crate::launch::ssh::deadline::forbid_prompts;
use crate::launch::ssh::effective::EffectiveConfig;
use crate::launch::ssh::reuse::{self, PooledConnection};
use crate::launch::ssh::unattended::{AGENT_VAR, SshAgentState};
use crate::os::process::background;

/// How one job reaches its supervisor.
pub(super) enum Transport {
    /// The supervisor is a child of this process, and uses this daemon.
    Local(DaemonSelector),
    Ssh(Box<SshTransport>),
}

impl Transport {
    pub fn spawn_supervisor(&self, spec: &JobSpec) -> io::Result<(Session, SessionStreams)> {
        match self {
            Self::Local(daemon) => {
                let mut command = login::hold_command(daemon);
                command.args([
                    "--new-session",
                    "--nice",
                    &nice_increment(spec.nice).to_string(),
                    bootstrap::supervisor_step(spec),
                ]);
                // If this caller is itself part of a job, the new job must not count as part of that one.
                background::set_background_process_env(&mut command);
                tracing::debug!("starting a supervisor on this host, without ssh");
                Session::spawn_local(command)
            }
            Self::Ssh(ssh) => ssh.spawn_supervisor(spec),
        }
    }

    /// Whether the login may ask for a password or about a host key.
    pub fn may_prompt(&self) -> bool {
        matches!(self, Self::Ssh(ssh) if ssh.may_prompt)
    }

    /// Whether the job uses a connection that the user has shared with `ControlMaster`, outside the pool.
    pub fn shares_connection(&self) -> bool {
        matches!(self, Self::Ssh(ssh) if ssh.shares_connection)
    }
}

/// The nice value of an enclosing job counts towards `--nice`, which would otherwise add up in a chain of jobs.
fn nice_increment(requested: u8) -> u8 {
    if env::var_os(background::JOB_MARKER_VAR).is_none() {
        return requested;
    }
    let inherited = getpriority_process(None).unwrap_or(0);
    requested.saturating_sub(inherited.try_into().unwrap_or(0))
}

pub(super) struct SshTransport {
    ssh: SshCommand,
    config: EffectiveConfig,
    /// The job's *slot* in the connection pool: the exclusive use of one *master*, a background ssh that keeps a login
    /// open for later jobs. The master may not exist yet.
    pooled_connection: Cell<Option<PooledConnection>>,
    /// Whether ssh may ask for a password or about a host key.
    may_prompt: bool,
    shares_connection: bool,
    /// Whether the login must work without an agent that ends when the user logs out.
    pub omits_forwarded_agent: bool,
}

impl SshTransport {
    /// Adapts `connection` to a job. `forwards` are the values of `-L`.
    pub fn new(connection: SshConnection, forwards: &[OsString], has_concurrent_logins: bool) -> Self {
        let SshConnection { command: ssh, config, pooled: pooled_connection, .. } = connection;
        let config = config.unwrap_or_else(|| ssh.effective_config());

        // ssh's own keep-alive would end the job during an outage that `lost_after` allows.
        let mut ssh = ssh.with_options(&[("ServerAliveInterval", "0".to_owned())]).with_flag("-T");
        // Keep other sessions from sharing this ssh's connection, because they would end with the job.
        if config.is_foreground_master {
            ssh = ssh.with_options(&[("ControlMaster", "no".to_owned())]);
        }

        let may_prompt = !has_concurrent_logins && can_prompt_user();
        let has_forwards = !forwards.is_empty() || has_forward_option(&ssh);
        let pooled_connection = match pooled_connection {
            Some(unused) if has_forwards => {
                // A job with forwardings needs a connection of its own, so it frees its slot.
                drop(unused);
                None
            }
            pooled_connection => pooled_connection,
        };
        if let Some(pooled_connection) = &pooled_connection {
            ssh = ssh.with_options(&pooled_connection.master_options());
        }

        // These come after the user's -o options, and so override only the configuration files.
        let overrides = [
            (!may_prompt, "BatchMode=yes"),
            // Before OpenSSH 7.6, this option is an error.
            (config.remote_command.is_some(), "RemoteCommand=none"),
            // ssh's messages are the only sign of why a login failed.
            (config.is_quiet, "LogLevel=ERROR"),
            (true, "PermitLocalCommand=no"),
            (true, "ForwardX11=no"),
            (!has_forwards, "ClearAllForwardings=yes"),
            // A busy port of `-L` should fail the login. The option also covers the forwardings in ssh's configuration,
            // which must not fail the job, so it is off if there are any.
            (!forwards.is_empty() && config.has_port_forwards, "ExitOnForwardFailure=no"),
            (!forwards.is_empty() && !config.has_port_forwards, "ExitOnForwardFailure=yes"),
            // A shared connection would keep the port after the job has ended.
            (has_forwards, "ControlPath=none"),
        ];
        for (_, option) in overrides.into_iter().filter(|(applies, _)| *applies) {
            ssh = ssh.with_flag("-o").with_flag(option);
        }
        for forward in forwards {
            ssh = ssh.with_flag("-L").with_flag(forward);
        }

        Self {
            ssh,
            may_prompt,
            shares_connection: config.has_control_master && !has_forwards,
            omits_forwarded_agent: false,
            config,
            pooled_connection: Cell::new(pooled_connection),
        }
    }

    /// Starts a supervisor. All three streams are piped: ssh would make a shared stderr non-blocking.
    fn spawn_supervisor(&self, spec: &JobSpec) -> io::Result<(Session, SessionStreams)> {
        let remote_command = bootstrap::supervisor_command(spec);
        let slot = match self.pooled_connection.take() {
            Some(PooledConnection { slot, master: Some(master) }) => {
                tracing::debug!("reusing the connection of {}", self.ssh.redacted());
                return Session::reuse(master, slot, &remote_command, &reuse::variables_to_send(&self.config));
            }
            pooled_connection => pooled_connection.map(|pooled_connection| pooled_connection.slot),
        };

        tracing::debug!("running {}", self.ssh.redacted());
        // ssh stays in the foreground process group to prompt for passwords, but must survive Ctrl-C to relay it.
        let mut command = Command::new("/bin/sh");
        command.args(["-c", r#"trap '' INT TERM; exec "$@""#, "sh"]).args(self.ssh.args());
        command.arg(remote_command);
        if slot.is_some() {
            // If this caller is itself part of a job, the master must not end with that job.
            background::set_background_process_env(&mut command);
        }
        if self.omits_forwarded_agent && SshAgentState::detect() == SshAgentState::Forwarded {
            command.env_remove(AGENT_VAR);
        }
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        if !self.may_prompt {
            forbid_prompts(&mut command);
        }

        // On a shared connection, ssh handles even the signals that it inherits as ignored, so they are also blocked.
        let sighup_if_ignored = Some(Signal::SIGHUP).filter(|signal| signals::is_ignored(*signal));
        let blocked_signals: SigSet = [Signal::SIGINT, Signal::SIGTERM].into_iter().chain(sighup_if_ignored).collect();
        let previous_mask = blocked_signals.thread_swap_mask(SigmaskHow::SIG_BLOCK)?;
        let child = command.spawn();
        previous_mask.thread_set_mask()?;

        Ok(Session::from_ssh_process(child?, slot))
    }
}

/// Whether a prompt would reach the user. In a background process group, as under GNU parallel, it would stop ssh.
pub(crate) fn can_prompt_user() -> bool {
    let is_set = |name| env::var_os(name).is_some_and(|value| !value.is_empty());
    if env::var_os("SSH_ASKPASS_REQUIRE").is_some_and(|value| value == "force") {
        return true;
    }
    match Process::myself().and_then(|process| process.stat()) {
        Ok(stat) if stat.tty_nr != 0 => stat.tpgid == stat.pgrp,
        _ => is_set("SSH_ASKPASS") && (is_set("DISPLAY") || is_set("WAYLAND_DISPLAY")),
    }
}

/// Whether the user has asked for a port forwarding with `-o`.
fn has_forward_option(ssh: &SshCommand) -> bool {
    let mut options =
        ssh.args().array_windows().filter(|[flag, _]| flag == "-o").map(|[_, option]| option.to_ascii_lowercase());
    options.any(|option| {
        let option = option.to_string_lossy();
        ["localforward", "remoteforward", "dynamicforward"]
            .iter()
            .any(|keyword| option.trim_start().starts_with(keyword))
    })
}
