//! `peermon net join` and `leave`, which start and stop the use of a network that another user, its *owner*, shares.
//!
//! Joining sets `[client] socket` to the owner's [`shared_socket`], whose name says which account must be listening. A
//! job carries that name to its target host, so the other hosts need no settings, only a copy of the executable.

use std::io;
use std::path::PathBuf;

use super::error::HostError;
use super::executables::Executables;
use super::fleet::{REQUEST_TIMEOUT, SshOptions, report_failure, send_to_all_hosts, summarise_failures};
use super::host_profile::HostProfile;
use super::parallel;
use super::protocol::AgentRequest;
use super::remote::RemoteRequest;
use super::store::{SavedNetwork, failure_from_write_error};
use super::up::START_TIMEOUT;
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cli::render::fold::{fold_host_names, fold_with_domains};
use crate::cli::settings::LoadedSettings;
use crate::client::{Client, DaemonLocation, DaemonSelector};
use crate::config::edit::{self, SettingName};
use crate::config::paths::{DaemonPaths, DaemonScope};
use crate::config::ssh_hosts::SshHost;
use crate::config::{Environment, FileWarning};
use crate::os::fs::{atomic_file, text_file};
use crate::os::net::shared_socket;
use crate::os::process::privileges;
use crate::os::shell;

/// Makes the network of `owner` this user's default, and copies this executable to `hosts`.
pub(crate) fn join(owner: &str, hosts: &[SshHost], ssh: &SshOptions, console: &Console) -> Result<Exit, Failure> {
    validate_network_owner(owner)?;
    let settings = LoadedSettings::load(console)?;
    let socket = shared_socket::path(owner);
    let file = UserSettingsFile::read(&settings.environment)?;
    if let Some(other) = file.configured_socket()?.filter(|other| shared_socket::owner(other.as_ref()).is_none()) {
        let message = format!("{} already sets [client] socket = {other}", file.path.display());
        return Err(Failure::new(Exit::Usage, message, "remove that line, then try again"));
    }

    let daemon = DaemonSelector::At(DaemonLocation::Socket(socket.clone()));
    let table = settings.request(&daemon, Client::hosts)?.reply;
    console.warn(format_args!(
        "{owner}'s daemon chooses the hosts that receive your jobs and their environment variables, including any secrets \
         in them; if you do not trust {owner} with those, run 'peermon net leave'"
    ));

    file.write(edit::set(&file.path, &file.text, &socket_setting_name(), &[socket.display().to_string()]))?;
    console.info(format_args!("your commands now use the network of {owner}"));
    if let Some(variable) = settings.environment.daemon_env_var_name() {
        console.warn(format_args!("{variable} overrides this choice; unset it"));
    }

    if !hosts.is_empty() {
        return install_executable(hosts, ssh, console);
    }

    let others = table.hosts.iter().filter(|host| host.id != table.own).map(|host| host.name.as_str());
    let others = fold_host_names(others);
    if !others.is_empty() {
        console.info(format_args!(
            "each host needs your own copy of peermon; unless they share the directory of this one, run:\n    \
             peermon net join {} {}",
            shell::quote(owner),
            shell::quote(&others)
        ));
    }
    Ok(Exit::Success)
}

/// Undoes [`join`]. Copies of the executable stay, because running jobs and the user's own network may use them.
pub(crate) fn leave(console: &Console) -> Result<Exit, Failure> {
    let file = UserSettingsFile::read(&Environment::of_process())?;
    let configured_socket = file.configured_socket()?;

    match configured_socket.as_deref().and_then(|socket| shared_socket::owner(socket.as_ref())) {
        Some(owner) => {
            file.write(edit::remove(&file.path, &file.text, &socket_setting_name()))?;
            console.info(format_args!("left the network of {owner}; jobs that you have already submitted continue"));
        }
        None => console.info("you have not joined a shared network"),
    }
    Ok(Exit::Success)
}

/// The owner of the shared network that this user has joined.
pub(super) fn joined_network_owner() -> Option<String> {
    let socket = UserSettingsFile::read(&Environment::of_process()).ok()?.configured_socket().ok()??;
    shared_socket::owner(socket.as_ref()).map(str::to_owned)
}

/// Rejects an owner who does not exist, is this user, or could change the executable that this user runs.
fn validate_network_owner(owner: &str) -> Result<(), Failure> {
    let Some(uid) = privileges::uid_of_user(owner) else {
        let hint = "give the login name of the user who ran peermon net up";
        return Err(Failure::new(Exit::Usage, format_args!("this host has no user {owner}"), hint));
    };
    if uid == privileges::current_uid() {
        let hint = "use peermon net up --share USERS to let others join";
        return Err(Failure::new(Exit::Usage, "you need not join your own network", hint));
    }
    if privileges::is_executable_owned_by(uid) {
        let message = format!("this executable belongs to {owner}, who could change what it does as you");
        return Err(Failure::new(Exit::Refused, message, "install your own copy, for example with install.sh --user"));
    }
    Ok(())
}

/// Copies this executable to the place where `peermon net up` would put it, on the hosts that lack a current one.
fn install_executable(hosts: &[SshHost], ssh: &SshOptions, console: &Console) -> Result<Exit, Failure> {
    let hosts: Vec<SshHost> = hosts.iter().map(|host| host.clone().with_default_user(ssh.user.as_deref())).collect();
    let transport = ssh.transport(&SavedNetwork::default());
    let inspect_request = AgentRequest::Look { client_port: None };
    let request = RemoteRequest::new(&inspect_request, REQUEST_TIMEOUT).with_profile_collection();

    let mut failed: Vec<(&SshHost, HostError)> = Vec::new();
    let mut profiles = Vec::new();
    for (host, result) in send_to_all_hosts(&hosts, &request, &transport, "checking", console)? {
        match result.and_then(HostProfile::from_reply) {
            Ok(profile) => profiles.push((host, profile)),
            Err(error) => failed.push((host, error)),
        }
    }

    let executables = Executables::for_hosts(profiles.iter().map(|(_, profile)| profile))?;
    // Copy the executable once per shared home directory.
    let mut outdated_hosts: Vec<&(&SshHost, HostProfile)> = Vec::new();
    for entry @ (_, profile) in &profiles {
        let shares_home = |(_, other): &&(&SshHost, HostProfile)| {
            profile.shared_home_id.is_some() && other.shared_home_id == profile.shared_home_id
        };
        if executables.should_replace_executable_on(profile) && !outdated_hosts.iter().any(shares_home) {
            outdated_hosts.push(entry);
        }
    }

    let outcomes = parallel::map(&outdated_hosts, transport.jobs, (console, "copying"), |(host, profile)| {
        let request =
            RemoteRequest::new(&inspect_request, START_TIMEOUT).with_executable(executables.select_for_host(profile)?);
        transport.send(host, &request)
    });
    failed.extend(outdated_hosts.iter().zip(outcomes).filter_map(|((host, _), outcome)| Some((*host, outcome.err()?))));

    for (host, error) in &failed {
        report_failure(console, host, error);
    }
    let failed: Vec<(&SshHost, &HostError)> = failed.iter().map(|(host, error)| (*host, error)).collect();
    if let Some(failure) = summarise_failures(&failed, hosts.len(), "fix the errors above and try again") {
        return Err(failure);
    }

    let names: Vec<String> = hosts.iter().map(SshHost::host).collect();
    console.info(format_args!("your copy of peermon is on {}", fold_with_domains(names.iter().map(String::as_str))));
    Ok(Exit::Success)
}

fn socket_setting_name() -> SettingName {
    "client.socket".parse().expect("this setting exists")
}

/// The user's `peermon.toml`, which may not exist yet.
struct UserSettingsFile {
    path: PathBuf,
    text: String,
}

impl UserSettingsFile {
    fn read(environment: &Environment) -> Result<Self, Failure> {
        let paths = DaemonPaths::for_scope(DaemonScope::User, environment);
        let path = paths
            .ok_or_else(|| Failure::new(Exit::Failed, "cannot determine your home directory", "set HOME"))?
            .settings;

        match text_file::read(&path) {
            Ok(text) => Ok(Self { path, text }),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Self { path, text: String::new() }),
            Err(error) => {
                let message = format!("cannot read {} ({error})", path.display());
                Err(Failure::new(Exit::Failed, message, "check the file's owner and permissions"))
            }
        }
    }

    fn configured_socket(&self) -> Result<Option<String>, Failure> {
        Ok(edit::get(&self.path, &self.text, &socket_setting_name()).map_err(invalid_file_failure)?.pop())
    }

    fn write(&self, edited: Result<String, FileWarning>) -> Result<(), Failure> {
        let text = edited.map_err(invalid_file_failure)?;
        atomic_file::create_parent_dirs(&self.path)
            .and_then(|()| text_file::save_edited(&self.path, &text))
            .map_err(|error| failure_from_write_error(&self.path, &error))
    }
}

fn invalid_file_failure(problem: FileWarning) -> Failure {
    Failure::new(Exit::Usage, problem, "correct the file; 'man peermon-daemon' lists the settings")
}
