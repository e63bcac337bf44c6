//! `peermon setup`: the steps of `install.sh` that involve keys, ports, settings and the host table.

pub mod args;
mod network;
mod seeds;
mod trial;

use std::collections::BTreeSet;
use std::env;
use std::fs;
use std::io;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

use clap::Parser;
use nix::unistd::gethostname;

use super::args::{Cli, Command};
use super::daemon::settings_failure;
use super::query;
use super::settings::args::SettingsFileArgs;
use super::settings::{SettingsFile, failure_from_write_error};
use crate::admin::deploy::ports::Ports;
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cli::host_table::is_loopback_only_host;
use crate::client::{Client, DaemonSelector, HostTable};
use crate::config::client::DaemonPortOrSocket;
use crate::config::paths::{DaemonScope, SYSTEM_RUNTIME_DIR, socket_path};
use crate::config::values::Port;
use crate::config::{DaemonConfigSources, DaemonSettings, Environment, FileSettings, deployment};
use crate::model::parse::text::content_lines;
use crate::os::fs::{atomic_file, nfs, text_file};
use crate::os::net::{listeners, udp};
use crate::os::process::{privileges, processes};
use crate::os::{logind, shell};
use args::SetupStep;

pub(super) fn run(step: &SetupStep, console: &Console) -> Result<Exit, Failure> {
    match step {
        SetupStep::Ports { port, client_port } => PortsInUse::snapshot()
            .check_ports_free(*port, *client_port)
            .map_err(|failure| trial::find_conflict(*port, *client_port).unwrap_or(failure)),
        SetupStep::Network(args) => network::configure_network(args, console),
        SetupStep::PrivatePorts => choose_ports(console),
        SetupStep::Next { user, no_table, joins: seeds } => {
            print_next_steps(if *user { DaemonScope::User } else { DaemonScope::System }, seeds, !no_table, console)
        }
    }
}

struct PortsInUse {
    udp: BTreeSet<u16>,
    tcp: BTreeSet<u16>,
}

impl PortsInUse {
    fn snapshot() -> Self {
        Self { udp: udp::list_sockets().iter().map(|socket| socket.port).collect(), tcp: listeners::listening_ports() }
    }

    fn is_gossip_port_taken(&self, port: Port) -> bool {
        [port.get(), port.next_port()].iter().any(|port| self.udp.contains(port))
    }

    /// The first free ports among the user's candidates. A `net up` network's ports count as taken, even if it is
    /// stopped or on other hosts.
    fn free_user_ports(&self) -> Ports {
        let uid = privileges::current_uid();
        let deployed_port = deployment::client_port(&Environment::of_process());
        Ports::candidates(uid)
            .find(|ports| {
                Some(ports.client) != deployed_port && self.check_ports_free(ports.gossip, ports.client).is_ok()
            })
            .unwrap_or_else(|| Ports::default_for_uid(uid))
    }

    fn check_ports_free(&self, port: Port, client_port: Port) -> Result<Exit, Failure> {
        if self.is_gossip_port_taken(port) {
            let message = format!("UDP port {port} or {} is in use", port.next_port());
            let hint = "stop the process (see ss -ulpn), or use another port on all hosts: ./install.sh --port 2288, \
                        keeping your other options";
            return Err(Failure::new(Exit::Usage, message, hint));
        }
        if self.tcp.contains(&client_port.get()) {
            let message = format!("TCP port {client_port} is in use");
            let hint = "stop the process (see ss -tlpn), or use another port: ./install.sh --client-port 2981, \
                        keeping your other options";
            return Err(Failure::new(Exit::Usage, message, hint));
        }
        Ok(Exit::Success)
    }
}

/// Initial contents of the user's files. They exist so that the daemon does not warn about missing files.
const SETTINGS_TEMPLATE: &str = "# Settings for your private peermon network. See man peermon-daemon.\n";
const SEEDS_TEMPLATE: &str = "# Seed hosts, one NAME or ADDRESS:PORT per line. List a few that are usually up.\n";

/// Creates the user's configuration files if they are missing.
pub(super) fn create_private_network_files() -> Result<(), Failure> {
    let settings = SettingsFile::open(&SettingsFileArgs { user: true, file: None })?.path;
    fs::create_dir_all(settings.parent().unwrap_or(Path::new("/")))
        .map_err(|error| failure_from_write_error(&settings, &error))?;
    for (path, text) in [(&settings, SETTINGS_TEMPLATE), (&settings.with_file_name("machines.txt"), SEEDS_TEMPLATE)] {
        if !nfs::exists(path) {
            atomic_file::replace(path, text).map_err(|error| failure_from_write_error(path, &error))?;
        }
    }
    Ok(())
}

/// Appends those `lines` that the file lacks. Calls `before_write` before any write.
pub(super) fn append_missing_lines(
    path: &Path,
    lines: &[String],
    before_write: impl FnOnce() -> Result<(), Failure>,
) -> Result<(), Failure> {
    let original = match text_file::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
        result => result.map_err(|error| {
            Failure::new(Exit::Failed, format_args!("cannot read {} ({error})", path.display()), "")
        })?,
    };

    let mut text = original.clone();
    for new_line in lines {
        if !content_lines(&text).any(|(_, line)| line == new_line) {
            // The last line may be unterminated.
            let separator = if text.is_empty() || text.ends_with('\n') { "" } else { "\n" };
            text += &format!("{separator}{new_line}\n");
        }
    }

    if text == original {
        return Ok(());
    }
    before_write()?;
    text_file::save_edited(path, &text).map_err(|error| failure_from_write_error(path, &error))
}

/// Chooses ports for a private daemon, which must not be running.
fn choose_ports(console: &Console) -> Result<Exit, Failure> {
    let mut file = SettingsFile::open(&SettingsFileArgs { user: true, file: None })?;
    let FileSettings { gossip, client, .. } = file.parse_and_validate()?;
    let ports_in_use = PortsInUse::snapshot();
    let user_ports = ports_in_use.free_user_ports();
    let mut save_port = |name: &str, port: Port| {
        file.set(&name.parse().expect("the setting exists"), &[port.to_string()]).map(|()| port)
    };

    let port = match gossip.port {
        Some(port) => port,
        None if ports_in_use.is_gossip_port_taken(Port::GOSSIP) => {
            console.info(format_args!(
                "port {} is in use; this network will use {}, and shares no queue with a daemon on that port",
                Port::GOSSIP,
                user_ports.gossip
            ));
            save_port("gossip.port", user_ports.gossip)?
        }
        None => save_port("gossip.port", Port::GOSSIP)?,
    };

    // A different client port keeps the system daemon reachable.
    let has_system_daemon_socket = || socket_path(Path::new(SYSTEM_RUNTIME_DIR), Port::CLIENT).exists();
    let client_port = match client.port {
        Some(port) => port,
        None if ports_in_use.tcp.contains(&Port::CLIENT.get()) || has_system_daemon_socket() => {
            save_port("client.port", user_ports.client)?
        }
        None => save_port("client.port", Port::CLIENT)?,
    };

    ports_in_use.check_ports_free(port, client_port).map_err(|failure| {
        let hint = format!("stop the process that uses it, or set another port in {}", shell::quote_path(&file.path));
        Failure { hint, ..failure }
    })
}

/// Prints the result of the installation. The installer selects the daemon through the environment.
fn print_next_steps(
    daemon_scope: DaemonScope,
    seeds: &[String],
    prints_table: bool,
    console: &Console,
) -> Result<Exit, Failure> {
    let environment = Environment::of_process();
    let source =
        DaemonConfigSources { flags: FileSettings::default(), scope: daemon_scope, environment: environment.clone() };
    let settings = source.read().map_err(settings_failure)?;
    let daemon = DaemonSelector::resolve(DaemonPortOrSocket::default(), &environment, &FileSettings::default().client)
        .unwrap_or_default();
    let connect = || Client::connect(&daemon, &environment);
    seeds::wait_until_joined(seeds, &settings, connect, console)?;
    let latest_table = seeds::wait_until_listed(connect);

    // --all includes hosts without metrics yet. A failed query, for example without a network, does not fail the
    // installation.
    let query = Cli::try_parse_from(["peermon", "query", "--all", "--output", "table"]).map(|cli| cli.command);
    if prints_table
        && let Ok(Command::Query(args)) = query
        && let Err(failure) = query::run(*args, console)
    {
        console.print_failure(&failure);
    }
    if latest_table.as_ref().is_some_and(|table| table.isolated && is_loopback_only_host(table)) {
        console.info("this host has no network address; it works alone, with no contact with any peer");
    }

    let address = local_address(latest_table.as_ref());
    let steps = match daemon_scope {
        DaemonScope::System => system_install_next_steps(&settings, &address),
        DaemonScope::User => user_install_next_steps(&environment, &settings, &address),
    };
    console.print(&steps)?;
    Ok(Exit::Success)
}

/// The advertised address, bracketed if IPv6, or the host name if that address is loopback.
fn local_address(table: Option<&HostTable>) -> String {
    let local_host = table.and_then(HostTable::own_host);
    match local_host.map(|host| host.address).filter(|address| !address.is_loopback()) {
        Some(IpAddr::V6(address)) => format!("[{address}]"),
        Some(IpAddr::V4(address)) => address.to_string(),
        None => gethostname().unwrap_or_default().to_string_lossy().into_owned(),
    }
}

fn system_install_next_steps(settings: &DaemonSettings, address: &str) -> String {
    let port = settings.port;
    let port_option = if port == Port::GOSSIP { String::new() } else { format!(" --port {port}") };
    let data_dir = install_prefix().join("share");
    let mut steps = zsh_completion_hint(&data_dir) + &fish_completion_hint(&data_dir);
    // sudo's secure_path does not always include /usr/local/bin.
    let executable = shell::quote_path(&install_prefix().join("bin/peermon"));

    if settings.key.path().exists() {
        steps += &format!(
            "\nTo add another host, get an invitation code here:\n    sudo {executable} invite\n\
             Then run this on the new host and enter the code:\n    sudo ./install.sh --join {address}:{port}{port_option}\n"
        );
    } else {
        steps += &format!(
            "\nTo add another host, run this on it:\n    sudo ./install.sh --open --join {address}:{port}{port_option}\n\n\
             To protect this open network with a key, run here:\n    sudo ./install.sh --new-key\n"
        );
    }
    steps
}

fn user_install_next_steps(environment: &Environment, settings: &DaemonSettings, address: &str) -> String {
    let port = settings.port;
    let key = settings.key.path();
    let bin_dir = install_prefix().join("bin");
    let is_on_path = env::var_os("PATH").is_some_and(|path| env::split_paths(&path).any(|dir| dir == bin_dir));
    let executable = shell::quote_path(&bin_dir.join("peermon"));

    let mut steps = if key.exists() {
        let command = if is_on_path { "peermon" } else { &executable };
        format!(
            "\nTo add another host, get an invitation code here, unless it shares this home directory:\n    {command} invite\n\
             Then run this on the new host:\n    ./install.sh --user --join {address}:{port}\n"
        )
    } else {
        format!(
            "\nTo add another host, run this on it:\n    ./install.sh --user --open --join {address}:{port}\n\n\
             To protect this open network with a key:\n    {executable} keygen {}\n    ./install.sh --user\n\
             Then copy the key file to the other hosts.\n",
            shell::quote_path(key)
        )
    };

    let data_dir = environment.data_folder.clone().unwrap_or_default();
    steps += &zsh_completion_hint(&data_dir);
    if !is_on_path {
        steps += &format!("\nTo add peermon to your PATH:\n    export PATH=\"{}:$PATH\"\n", bin_dir.display());
    }

    if !data_dir.join("systemd/user/peermon.service").exists() {
        let config = env::var_os("XDG_CONFIG_HOME").filter(|dir| Path::new(dir).is_absolute());
        let config = config.map(|dir| format!("XDG_CONFIG_HOME={} ", shell::quote_path(dir.as_ref())));
        steps += &format!(
            "\nAfter a reboot, run this (or add it to your crontab with @reboot):\n    {}{executable} daemon --user --detach\n",
            config.unwrap_or_default()
        );
    } else if !Path::new(logind::LINGER_DIR).join(processes::user_name(privileges::current_uid())).exists() {
        steps += "\nTo keep it running when you log out:\n    loginctl enable-linger\n";
    }
    steps
}

fn install_prefix() -> PathBuf {
    let executable = env::current_exe().unwrap_or_default();
    executable.ancestors().nth(2).map(Path::to_owned).unwrap_or_default()
}

/// Instructions for zsh users, if the completions are outside the default fpath.
fn zsh_completion_hint(data_dir: &Path) -> String {
    let is_in_default_fpath = ["/usr/share", "/usr/local/share"].iter().any(|dir| data_dir == Path::new(dir));
    if is_in_default_fpath || !has_shell("zsh") {
        return String::new();
    }
    let dir = shell::quote_path(&data_dir.join("zsh/site-functions"));
    format!("\nTo enable zsh completions, add this to ~/.zshrc before compinit:\n    fpath=({dir} $fpath)\n")
}

/// Instructions for a system installation. Without XDG_DATA_DIRS, fish may search only /usr/share.
fn fish_completion_hint(data_dir: &Path) -> String {
    if data_dir == Path::new("/usr/share") || !has_shell("fish") {
        return String::new();
    }
    let dir = shell::quote_path(&data_dir.join("fish/vendor_completions.d"));
    format!("\nTo enable fish completions, add this to /etc/fish/config.fish:\n    set -a fish_complete_path {dir}\n")
}

/// Whether the shell is installed. SHELL alone would name root's under sudo, and miss one that is started by hand.
fn has_shell(name: &str) -> bool {
    let path = env::var_os("PATH").unwrap_or_default();
    let is_login_shell = env::var_os("SHELL").is_some_and(|shell| Path::new(&shell).ends_with(name));
    is_login_shell || env::split_paths(&path).any(|dir| dir.join(name).is_file())
}
