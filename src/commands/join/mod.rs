//! `peermon join`: fetches the cluster key and seed hosts from a host running `peermon invite`.

pub mod manual;

use std::fs;
use std::io::{self, BufRead, IsTerminal, Write};
use std::net::SocketAddr;
use std::path::Path;
use std::thread;
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::sys::stat::{Mode, umask};
use nix::unistd::{AccessFlags, Pid, access, gethostname};

use super::daemon::settings_failure;
use super::invite::args::{Inviter, JoinArgs};
use super::keygen;
use super::settings::args::WhichFileArgs;
use super::settings::{SettingsFile, cannot_write};
use super::setup::add_lines;
use crate::admin::deploy::invitation::JoinTicket;
use crate::admin::deploy::invitation::client::fetch;
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cli::settings::has_user_unit;
use crate::client::{Client, Daemon, Place};
use crate::cluster::session::Keyring;
use crate::cluster::session::pairing::JoinCode;
use crate::config::paths::{Realm, RuntimeFolders, socket_in};
use crate::config::seeds::{self, Machine};
use crate::config::values::NetworkName;
use crate::config::{DaemonSettings, DaemonSource, Environment, FileSettings, TextSource, valid_ips};
use crate::os::clock;
use crate::os::fs::atomic_file;
use crate::os::process::privileges;
use crate::os::services::ServiceManager;

/// Peers are normally discovered within a second or two.
const MEET_MAX: Duration = Duration::from_secs(6);
const MEET_PAUSE: Duration = Duration::from_millis(200);

/// Maximum number of prompts for the code.
const ASKED_MAX: u32 = 5;

/// Joins the network and reloads the daemon.
pub fn run(args: &JoinArgs, console: &Console) -> Result<Exit, Failure> {
    let realm = if args.user || privileges::own_uid() != 0 { Realm::User } else { Realm::System };
    let place = JoinTarget::of(realm)?;
    let needs_restart = place.join(&args.host, args.replace || place.is_alone(), console)?;
    match place.daemon() {
        Some((_, pid)) if needs_restart => {
            let what = format!("the network name changed; restart the daemon (process {pid}) to finish joining");
            console.say(what);
        }
        Some((mut client, pid)) => {
            kill(pid, Signal::SIGHUP).map_err(|errno| {
                Failure::new(Exit::Failed, format_args!("cannot reload the daemon ({errno})"), place.start())
            })?;
            place.meet(&mut client, console);
        }
        None => console.say(format_args!("no daemon is running; start it with: {}", place.start())),
    }
    Ok(Exit::Done)
}

/// The configuration of the daemon that is joining.
pub(super) struct JoinTarget {
    realm: Realm,
    environment: Environment,
    settings: DaemonSettings,
}

impl JoinTarget {
    pub fn of(realm: Realm) -> Result<Self, Failure> {
        let environment = Environment::of_process();
        let source = DaemonSource { flags: FileSettings::default(), realm, environment: environment.clone() };
        let settings = source.read().map_err(settings_failure)?;
        Ok(Self { realm, environment, settings })
    }

    /// The key file, which may not exist.
    pub fn key(&self) -> &Path {
        self.settings.key.path()
    }

    /// The seed list.
    pub fn machines(&self) -> &Path {
        self.settings.machines.path()
    }

    /// The address allowlist.
    pub fn valid_ips(&self) -> &Path {
        self.settings.valid_ips.path()
    }

    /// Describes who has access if the network has no key.
    pub fn who_can_join(&self) -> String {
        let who = match valid_ips::read(self.valid_ips(), TextSource::Anything) {
            Ok((list, _)) if list.follows_interfaces() => "anyone on this host's local networks".to_owned(),
            Ok((list, _)) if !list.is_empty() => {
                format!("anyone with an address listed in {}", self.valid_ips().display())
            }
            Ok(_) | Err(_) => format!("anyone who can reach UDP port {}", self.settings.port),
        };
        format!("{who} can join it, read metrics and forge them")
    }

    /// Whether the daemon has no seeds and no peers, as after a fresh installation. Its key can then be replaced
    /// safely.
    fn is_alone(&self) -> bool {
        let names_nobody = match seeds::read(self.machines(), TextSource::Anything, self.settings.port) {
            Ok((machines, _)) => machines.is_empty(),
            Err(error) => error.kind() == io::ErrorKind::NotFound,
        };
        let knows_nobody = |(mut client, _): (Client, Pid)| {
            client.hosts().is_ok_and(|table| table.hosts.len() <= 1) && client.status().is_ok_and(|status| status.keyed)
        };
        names_nobody && self.daemon().is_some_and(knows_nobody)
    }

    /// Fetches and saves the ticket. Returns whether the daemon needs a restart rather than a reload.
    pub fn join(&self, inviter: &Inviter, replaces: bool, console: &Console) -> Result<bool, Failure> {
        // Find local problems before using up the code.
        self.check(replaces)?;
        let code = match &inviter.code {
            Some(code) => code.clone(),
            None => ask_for_code()?,
        };
        let (mut call, pair, ticket, from) = fetch(&inviter.machine, &code)?;
        let changes_name = self.write(&ticket, &inviter.machine, from)?;
        let name = gethostname().unwrap_or_default();
        // The confirmation is only informational; the key is already saved.
        let _ = call.send_encrypted(&pair, name.to_string_lossy().as_bytes());
        console.say(format_args!("saved the cluster key in {}", self.key().display()));
        Ok(changes_name)
    }

    fn check(&self, replaces: bool) -> Result<(), Failure> {
        if self.realm == Realm::System {
            // The daemon reads these files as user peermon. The key's mode is set separately.
            umask(Mode::from_bits_truncate(0o022));
        }
        let key = self.key();
        if !replaces && fs::symlink_metadata(key).is_ok() {
            let what = format!("{} exists: this host already has a cluster key", key.display());
            let hint =
                "use --replace to overwrite it; this host will lose contact with peers that have only the old key";
            return Err(Failure::new(Exit::Failed, what, hint));
        }
        for file in [key, self.machines()] {
            let folder = file.parent().unwrap_or(Path::new("/"));
            fs::create_dir_all(folder).map_err(|error| cannot_write(file, &error))?;
            access(folder, AccessFlags::W_OK).map_err(|errno| cannot_write(file, &errno.into()))?;
        }
        Ok(())
    }

    /// Writes the key after the seeds and the network name, so that an interrupted join can be repeated.
    fn write(&self, ticket: &JoinTicket, typed: &Machine, from: SocketAddr) -> Result<bool, Failure> {
        let odd = || {
            Failure::new(
                Exit::Failed,
                "received an invalid key or network name",
                "compare peermon --version on both hosts",
            )
        };
        let network: NetworkName = ticket.network.parse().map_err(|_| odd())?;
        let keys: String = ticket.keys.iter().map(|key| format!("{key}\n")).collect();
        let new = Keyring::parse(&keys).map_err(|_| odd())?;
        debug_assert!(new.is_keyed());
        let mut machines: Vec<String> = ticket.machines.iter().map(ToString::to_string).collect();
        // If the inviter was reached at an address that it does not advertise, prefer that address.
        if let Some(first) = ticket.machines.first()
            && first.ip().to_canonical() != from.ip().to_canonical()
        {
            let typed = match typed {
                Machine::Address(address) => SocketAddr::new(address.ip(), first.port()).to_string(),
                Machine::Name(name, _) => format!("{name}:{}", first.port()),
            };
            machines.insert(0, typed);
        }
        add_lines(self.machines(), &machines, || Ok(()))?;
        let mut file = SettingsFile::open(&WhichFileArgs { user: self.realm == Realm::User, file: None })?;
        let changes_name = network != self.settings.network;
        if changes_name {
            file.set("gossip.network".parse().expect("the setting exists"), &[network.as_str().to_owned()])?;
        }
        let key = self.key();
        atomic_file::replace_secret(key, &keys, keygen::group(key)).map_err(|error| cannot_write(key, &error))?;
        file.set("gossip.require_key".parse().expect("the setting exists"), &["true".to_owned()])?;
        Ok(changes_name)
    }

    /// Connects to the daemon that uses this configuration.
    fn daemon(&self) -> Option<(Client, Pid)> {
        let RuntimeFolders { session, detached, system } = RuntimeFolders::of(&self.environment, privileges::own_uid());
        let folders = match self.realm {
            Realm::System => vec![system],
            Realm::User => session.into_iter().chain(detached).collect(),
        };
        folders.iter().find_map(|folder| {
            let socket = Place::Socket(socket_in(folder, self.settings.client_port));
            let client = Client::connect(&Daemon::At(socket), &self.environment).ok()?;
            let pid = client.process().filter(|_| client.is_trusted())?;
            Some((client, Pid::from_raw(pid)))
        })
    }

    /// The command that starts the daemon.
    fn start(&self) -> String {
        let manager = || ServiceManager::of("peermon").map(|manager| manager.command("start", "peermon"));
        match self.realm {
            Realm::System => manager().unwrap_or_else(|| "peermon daemon --detach".to_owned()),
            Realm::User if has_user_unit() => "systemctl --user start peermon".to_owned(),
            Realm::User => "peermon daemon --user --detach".to_owned(),
        }
    }

    /// Waits for the daemon to discover peers and prints their number.
    fn meet(&self, client: &mut Client, console: &Console) {
        let begin = clock::now();
        while clock::now().since(begin) < MEET_MAX {
            thread::sleep(MEET_PAUSE);
            let others = client.hosts().map_or(0, |table| table.hosts.len().saturating_sub(1));
            if others > 0 && client.status().is_ok_and(|status| status.keyed) {
                return console.say(format_args!("joined the network (peers: {others})"));
            }
        }
        let ports = format!("{} and {}", self.settings.port, self.settings.port.above());
        console.warn(format_args!(
            "no peer has responded yet; check that firewalls allow UDP ports {ports}, or run peermon doctor"
        ));
    }
}

/// Reads the code from stdin. On a terminal, prompts again after a typo.
fn ask_for_code() -> Result<JoinCode, Failure> {
    let hint = "run peermon invite on a member to get a code; for a network without a key, use ./install.sh --open --join \
     HOST";
    let mut input = io::stdin().lock();
    for _ in 0..ASKED_MAX {
        let _ = io::stderr().write_all(b"Enter the code shown by peermon invite: ");
        let mut line = String::new();
        let read = input.read_line(&mut line).unwrap_or(0);
        if !io::stdin().is_terminal() {
            let _ = io::stderr().write_all(b"\n");
        }
        if read == 0 {
            return Err(Failure::new(Exit::Usage, "no code was entered", hint));
        }
        match line.trim().parse() {
            Ok(code) => return Ok(code),
            Err(error) if io::stdin().is_terminal() => {
                let _ = io::stderr().write_all(format!("{error}\n").as_bytes());
            }
            Err(error) => return Err(Failure::new(Exit::Usage, error, hint)),
        }
    }
    Err(Failure::new(Exit::Usage, "invalid code", hint))
}
