//! `peermon setup`: the steps of `install.sh` that involve keys, ports, settings and the host table.

pub mod args;
mod network;

use std::collections::BTreeSet;
use std::env;
use std::fs;
use std::io;
use std::net::{IpAddr, ToSocketAddrs};
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant};

use clap::Parser;
use nix::unistd::gethostname;

use super::args::{Cli, Command};
use super::daemon::settings_failure;
use super::query;
use super::settings::args::WhichFileArgs;
use super::settings::{SettingsFile, cannot_write};
use crate::admin::deploy::ports::Ports;
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::client::{Client, Daemon, HostTable};
use crate::config::client::ClientLayer;
use crate::config::paths::{Realm, SYSTEM_RUNTIME_FOLDER, socket_in};
use crate::config::seeds::Machine;
use crate::config::values::Port;
use crate::config::{DaemonSettings, DaemonSource, Environment, FileSettings};
use crate::os::fs::atomic_file;
use crate::os::net::{listeners, udp};
use crate::os::process::{privileges, processes};
use crate::os::{logind, shell};
use args::SetupStep;

/// Peers are normally discovered within a second or two.
const MEET_MAX: Duration = Duration::from_secs(6);
const MEET_PAUSE: Duration = Duration::from_millis(200);

/// Runs one step.
pub(super) fn run(step: &SetupStep, console: &Console) -> Result<Exit, Failure> {
    match step {
        SetupStep::Ports { port, client_port } => PortsInUse::now().refuse(*port, *client_port),
        SetupStep::Network(args) => network::settle(args, console),
        SetupStep::PrivatePorts => choose_ports(console),
        SetupStep::Next { user, joins } => next(if *user { Realm::User } else { Realm::System }, joins, console),
    }
}

/// A snapshot of the ports in use on this host.
struct PortsInUse {
    udp: BTreeSet<u16>,
    tcp: BTreeSet<u16>,
}

impl PortsInUse {
    fn now() -> Self {
        Self { udp: udp::sockets().iter().map(|socket| socket.port).collect(), tcp: listeners::ports() }
    }

    fn has_gossip(&self, port: Port) -> bool {
        [port.get(), port.above()].iter().any(|port| self.udp.contains(port))
    }

    fn refuse(&self, port: Port, client_port: Port) -> Result<Exit, Failure> {
        if self.has_gossip(port) {
            let what = format!("UDP port {port} or {} is in use", port.above());
            let hint = "stop the process (see ss -ulpn), or use another port on all hosts: ./install.sh --port 2288";
            return Err(Failure::new(Exit::Usage, what, hint));
        }
        if self.tcp.contains(&client_port.get()) {
            let what = format!("TCP port {client_port} is in use");
            let hint = "stop the process (see ss -tlpn), or use another port: ./install.sh --client-port 2981";
            return Err(Failure::new(Exit::Usage, what, hint));
        }
        Ok(Exit::Done)
    }
}

/// Initial contents of the user's files. They exist so that the daemon does not warn about missing files.
const SETTINGS: &str = "# Settings for your private peermon network. See man peermon-daemon.\n";
const MACHINES: &str = "# Seed hosts, one NAME or ADDRESS:PORT per line. List a few that are usually up.\n";

/// Creates the user's configuration files if they are missing.
fn lay_out_private_files() -> Result<(), Failure> {
    let settings = SettingsFile::open(&WhichFileArgs { user: true, file: None })?.path;
    fs::create_dir_all(settings.parent().unwrap_or(Path::new("/"))).map_err(|error| cannot_write(&settings, &error))?;
    for (path, text) in [(&settings, SETTINGS), (&settings.with_file_name("machines.txt"), MACHINES)] {
        if !path.exists() {
            atomic_file::replace(path, text).map_err(|error| cannot_write(path, &error))?;
        }
    }
    Ok(())
}

/// Appends those `lines` that the file lacks, preserving its contents. Calls `changing` before any write.
pub(super) fn add_lines(
    path: &Path,
    lines: &[String],
    changing: impl FnOnce() -> Result<(), Failure>,
) -> Result<(), Failure> {
    let before = match fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        read => read.map_err(|error| cannot_write(path, &error))?,
    };
    let mut text = before.clone();
    for wanted in lines {
        let content = |line: &[u8]| line.split(|byte| *byte == b'#').next().unwrap_or_default().trim_ascii().to_vec();
        if !text.split(|byte| *byte == b'\n').any(|line| content(line) == wanted.as_bytes()) {
            // The last line may be unterminated.
            let end = if text.is_empty() || text.ends_with(b"\n") { "" } else { "\n" };
            text.extend(format!("{end}{wanted}\n").bytes());
        }
    }
    if text == before {
        return Ok(());
    }
    changing()?;
    atomic_file::replace(path, text).map_err(|error| cannot_write(path, &error))
}

/// Chooses ports for a private daemon, which must not be running.
fn choose_ports(console: &Console) -> Result<Exit, Failure> {
    let mut file = SettingsFile::open(&WhichFileArgs { user: true, file: None })?;
    let FileSettings { gossip, client, .. } = file.check()?;
    let (taken, own) = (PortsInUse::now(), Ports::first(privileges::own_uid()));
    let mut write = |name: &str, port: Port| {
        file.set(name.parse().expect("the setting exists"), &[port.to_string()]).map(|()| port)
    };
    let port = match gossip.port {
        Some(port) => port,
        None if taken.has_gossip(Port::GOSSIP) => {
            console.say(format_args!("port {} is in use; this network will use {}", Port::GOSSIP, own.gossip));
            write("gossip.port", own.gossip)?
        }
        None => write("gossip.port", Port::GOSSIP)?,
    };
    // A different client port keeps the system daemon reachable.
    let has_socket = || socket_in(Path::new(SYSTEM_RUNTIME_FOLDER), Port::CLIENT).exists();
    let client_port = match client.port {
        Some(port) => port,
        None if taken.tcp.contains(&Port::CLIENT.get()) || has_socket() => write("client.port", own.client)?,
        None => write("client.port", Port::CLIENT)?,
    };
    taken.refuse(port, client_port).map_err(|failure| {
        let hint = format!("stop the process that uses it, or set another port in {}", shell::path(&file.path));
        Failure { hint, ..failure }
    })
}

/// Prints the result of the installation. The installer selects the daemon through the environment.
fn next(realm: Realm, joins: &[String], console: &Console) -> Result<Exit, Failure> {
    let environment = Environment::of_process();
    let source = DaemonSource { flags: FileSettings::default(), realm, environment: environment.clone() };
    let settings = source.read().map_err(settings_failure)?;
    let daemon =
        Daemon::settle(ClientLayer::default(), &environment, &FileSettings::default().client).unwrap_or_default();
    let table = || Client::connect(&daemon, &environment).and_then(|mut client| client.hosts()).ok();
    let begin = Instant::now();
    let mut seen = table();
    while !joins.is_empty() && seen.as_ref().is_none_or(|table| table.hosts.len() < 2) {
        if begin.elapsed() > MEET_MAX {
            console.explain(&no_response(joins, settings.port, settings.machines.path()));
            break;
        }
        thread::sleep(MEET_PAUSE);
        seen = table();
    }
    // --all includes hosts without metrics yet. A failed query, for example without a network, does not fail the
    // installation.
    let query = Cli::try_parse_from(["peermon", "query", "--all", "--output", "table"]).map(|cli| cli.command);
    if let Ok(Command::Query(args)) = query
        && let Err(failure) = query::run(*args, console)
    {
        console.fail(&failure);
    }
    let own = own_address(seen.as_ref());
    let steps = match realm {
        Realm::System => steps_of_machine(&settings, &own),
        Realm::User => steps_of_user(&environment, &settings, &own),
    };
    console.print(&steps)?;
    Ok(Exit::Done)
}

fn no_response(joins: &[String], port: Port, seeds: &Path) -> String {
    let leads_nowhere = |join: &String| match Machine::parse(join, Port::GOSSIP) {
        Ok(Machine::Name(name, port)) if (name.as_str(), port).to_socket_addrs().is_err() => Some(name),
        _ => None,
    };
    let hint = match joins.iter().find_map(leads_nowhere) {
        Some(name) => format!("cannot resolve {name}; if it is misspelt, correct it in {}", shell::path(seeds)),
        None => format!(
            "check that its daemon is running with the same key (see peermon join) and that firewalls allow UDP \
             ports {port} and {}",
            port.above()
        ),
    };
    format!("no response yet from {}; the daemon will keep trying\nhint: {hint}\n", joins.join(" "))
}

/// The advertised address, bracketed if IPv6, or the host name if that address is loopback.
fn own_address(table: Option<&HostTable>) -> String {
    let own = table.and_then(|table| table.hosts.iter().find(|host| host.id == table.own));
    match own.map(|own| own.address).filter(|address| !address.is_loopback()) {
        Some(IpAddr::V6(address)) => format!("[{address}]"),
        Some(IpAddr::V4(address)) => address.to_string(),
        None => gethostname().unwrap_or_default().to_string_lossy().into_owned(),
    }
}

fn steps_of_machine(settings: &DaemonSettings, own: &str) -> String {
    let port = settings.port;
    let other_port = if port == Port::GOSSIP { String::new() } else { format!(" --port {port}") };
    let mut steps = completions_for_zsh(&prefix().join("share"));
    // sudo's secure_path does not always include /usr/local/bin.
    let program = shell::path(&prefix().join("bin/peermon"));
    if settings.key.path().exists() {
        steps += &format!(
            "\nTo add another host, get an invitation code here:\n    sudo {program} invite\n\
             Then run this on the new host and enter the code:\n    sudo ./install.sh --join {own}:{port}{other_port}\n"
        );
    } else {
        steps += &format!(
            "\nTo add another host, run this on it:\n    sudo ./install.sh --open --join {own}:{port}{other_port}\n\n\
             To protect this open network with a key, run here:\n    sudo ./install.sh --new-key\n"
        );
    }
    steps
}

fn steps_of_user(environment: &Environment, settings: &DaemonSettings, own: &str) -> String {
    let (port, key) = (settings.port, settings.key.path());
    let binaries = prefix().join("bin");
    let is_found = env::var_os("PATH").is_some_and(|path| env::split_paths(&path).any(|folder| folder == binaries));
    let program = shell::path(&binaries.join("peermon"));
    let mut steps = if key.exists() {
        let typed = if is_found { "peermon" } else { &program };
        format!(
            "\nTo add another host, get an invitation code here, unless it shares this home directory:\n    {typed} invite\n\
             Then run this on the new host:\n    ./install.sh --user --join {own}:{port}\n"
        )
    } else {
        format!(
            "\nTo add another host, run this on it:\n    ./install.sh --user --open --join {own}:{port}\n\n\
             To protect this open network with a key:\n    {program} keygen {}\n    ./install.sh --user\n\
             Then copy the key file to the other hosts.\n",
            shell::path(key)
        )
    };
    let data = environment.data_folder.clone().unwrap_or_default();
    steps += &completions_for_zsh(&data);
    if !is_found {
        steps += &format!("\nTo add peermon to your PATH:\n    export PATH=\"{}:$PATH\"\n", binaries.display());
    }
    if !data.join("systemd/user/peermon.service").exists() {
        let config = env::var_os("XDG_CONFIG_HOME").filter(|folder| Path::new(folder).is_absolute());
        let config = config.map(|folder| format!("XDG_CONFIG_HOME={} ", shell::path(folder.as_ref())));
        steps += &format!(
            "\nAfter a reboot, run this (or add it to your crontab with @reboot):\n    {}{program} daemon --user --detach\n",
            config.unwrap_or_default()
        );
    } else if !Path::new(logind::LINGERING).join(processes::user_name(privileges::own_uid())).exists() {
        steps += "\nTo keep it running when you log out:\n    loginctl enable-linger\n";
    }
    steps
}

/// The installation prefix.
fn prefix() -> PathBuf {
    let program = env::current_exe().unwrap_or_default();
    program.ancestors().nth(2).map(Path::to_owned).unwrap_or_default()
}

/// Instructions for zsh users, if the completions are outside the default fpath.
fn completions_for_zsh(data: &Path) -> String {
    let looks_there = ["/usr/share", "/usr/local/share"].iter().any(|folder| data == Path::new(folder));
    if looks_there || !env::var("SHELL").is_ok_and(|shell| shell.ends_with("/zsh")) {
        return String::new();
    }
    let folder = shell::path(&data.join("zsh/site-functions"));
    format!("\nTo enable zsh completions, add this to ~/.zshrc before compinit:\n    fpath=({folder} $fpath)\n")
}
