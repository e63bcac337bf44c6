//! `peermon dns-update`: points a DNS name at the best hosts with one conditional update. A failed update changes
//! nothing.

pub mod args;
pub mod manual;

use std::collections::BTreeSet;
use std::fs;
use std::net::IpAddr;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::Duration;

use crate::cli::ask::Question;
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cli::settings::LoadedSettings;
use crate::client::HostTable;
use crate::config::machines::Machine;
use crate::config::paths::{DaemonPaths, Realm, RuntimeFolders};
use crate::config::values::{Count, Percent, Port, Timeout, Ttl};
use crate::config::{TextSource, valid_ips};
use crate::dns::{Change, DnsClient, DnsError, NameError, Owner, Server, TsigKey, TsigKeyError, Zone, nsupdate};
use crate::model::{HostView, NetworkList, can_be_told};
use crate::os::lock::{self, Lock};
use crate::os::runtime::{self, ClaimError};
use crate::os::secret::{self, SecretError, Trusted};
use crate::os::{addresses, entropy, privileges, services};
use crate::placement::publish::{Families, Publishing, TableDoubt, Witness};
use crate::placement::{LeftOut, Policy, Ranking};
use crate::render::names::Naming;
use crate::render::{OTHERS_LINE_MAX, excerpt};
use args::{DnsUpdateArgs, FamilyArg};

/// The default label.
const NAME: &str = "peermon";

/// The default number of hosts, as in PeerMon 1.1.
const COUNT: usize = 5;

/// With two addresses each, this many hosts still fit in one DNS message over TCP.
const COUNT_MAX: usize = 500;

/// The default server.
const SERVER: &str = "127.0.0.1";

/// Attempts at an update that conflicts with another updater.
const TRIES: usize = 2;

/// NAME_MAX. Longer lock file names are truncated.
const FILE_NAME_MAX: usize = 255;

/// Length limit for messages that quote a host or a server.
const SAID_MAX: usize = OTHERS_LINE_MAX - "peermon dns-update: ".len();

/// The resolved options of one run.
struct Job {
    owner: Owner,
    ttl: u32,
    publishing: Publishing,
    server: Server,
    patience: Duration,
    dry_run: bool,
}

/// Ranks the hosts and updates the name.
pub fn run(args: DnsUpdateArgs, console: &Console) -> Result<Exit, Failure> {
    let mut question = Question::read(&args.choose, &args.client, Policy::CLASSIC_MEMORY_STEP_KIB, console)?;
    let settings = &question.settings;
    let mut job = Job::settle(&args, settings)?;
    let key = key(&args, settings)?;
    let _lock = if job.dry_run {
        None
    } else {
        match take_lock(&job.owner, settings) {
            Ok(Some(lock)) => Some(lock),
            Ok(None) => {
                console.say(format_args!("another run is updating {}; nothing to do", job.owner));
                return Ok(Exit::Done);
            }
            Err(error) => {
                console.warn(format_args!("continuing without a lock: {error}"));
                None
            }
        }
    };
    question.min = question.min.or(settings.files.dns.min);
    let table = question.ask(console)?.table;
    let mut ranking = question.rank(&table);
    if args.only_network.is_empty() {
        // Hosts report their own addresses, which could point outside the lab.
        let known = known_networks(settings, console);
        ranking.leave_out(&LeftOut::OtherNetwork, |host| can_be_told(host.address) && !known.accepts(host.address));
        job.publishing.networks = known;
    }
    job.publishing.sift(&mut ranking);
    console.explain(&question.explanation(&ranking, Naming::Addresses));
    if let Some(doubt) = witness(&table).doubt(&ranking.eligible) {
        return Err(doubtful(doubt));
    }
    question.has_enough(&ranking, &table, Some(job.publishing.count))?;
    let mut talk =
        DnsClient::new(&job.server, key, job.patience, entropy::draw()).map_err(|error| dns_failure(&error))?;
    publish(&job, question.policy(), &ranking, &mut talk, console)
}

/// Reads the current records and updates them if they differ.
fn publish(
    job: &Job,
    policy: &Policy,
    ranking: &Ranking<'_>,
    talk: &mut DnsClient,
    console: &Console,
) -> Result<Exit, Failure> {
    let failed = |error: DnsError| dns_failure(&error);
    let mut found = talk.read(&job.owner).map_err(failed)?;
    let mut before = found.addresses.clone();
    let mut asked_for = None;
    let mut tries = 0;
    loop {
        let hosts = job.publishing.choose(policy, &ranking.eligible, &found.addresses);
        let after: BTreeSet<IpAddr> = hosts.iter().flat_map(|ranked| job.publishing.addresses(ranked.host)).collect();
        if found.are(&after, job.ttl) {
            // On a retry, either another updater made the same change or the reply to ours was lost.
            if let Some(before) = asked_for {
                console.say(changed(job, &before, &after, ranking));
            }
            return Ok(Exit::Done);
        }
        if tries == TRIES {
            let what = format!("the update of {} conflicted with another change {TRIES} times", job.owner);
            let hint = "check that --server is the primary and whether another host updates the same name";
            return Err(Failure::new(Exit::Failed, what, hint));
        }
        let change = Change { owner: job.owner.clone(), before, after, ttl: job.ttl };
        if job.dry_run {
            console.print(&nsupdate(&change, talk.server()))?;
            return Ok(Exit::Done);
        }
        if talk.update(&change).map_err(failed)? {
            console.say(changed(job, &found.addresses, &change.after, ranking));
            return Ok(Exit::Done);
        }
        let now = talk.read(&job.owner).map_err(failed)?;
        if let Some(target) = now.alias {
            // A CNAME that came from a wildcard would not have failed the prerequisite.
            return Err(failed(DnsError::Alias { name: job.owner.to_string(), target }));
        }
        // If the records are unchanged, they come from a wildcard (RFC 4592) and the name itself has none.
        before = if now == found { BTreeSet::new() } else { now.addresses.clone() };
        asked_for = Some(std::mem::replace(&mut found, now).addresses);
        tries += 1;
    }
}

impl Job {
    fn settle(args: &DnsUpdateArgs, settings: &LoadedSettings) -> Result<Self, Failure> {
        let files = &settings.files.dns;
        let zone = match (&args.zone, &files.zone) {
            (Some(zone), _) => zone.clone(),
            (None, Some(zone)) => zone.parse().map_err(|error: NameError| in_file("zone", &error))?,
            (None, None) => {
                let hint = "pass --zone cs.example.edu, or set zone under [dns] in peermon.toml";
                return Err(Failure::new(Exit::Usage, "--zone is missing", hint));
            }
        };
        let owner = owner(args, settings, &zone)?;
        let count = args.num.or(files.count).map_or(COUNT, |Count(count)| count as usize);
        if count > COUNT_MAX {
            let what = format!("-n: too many hosts: {count} (maximum {COUNT_MAX})");
            return Err(Failure::new(Exit::Usage, what, "use a smaller number; five hosts are usually enough"));
        }
        let hysteresis = args.hysteresis.or(files.hysteresis);
        let families = match args.family {
            Some(FamilyArg::V4) => Families::V4,
            Some(FamilyArg::V6) => Families::V6,
            Some(FamilyArg::Both) | None => Families::Both,
        };
        Ok(Self {
            owner,
            ttl: args.ttl.or(files.ttl).unwrap_or(Ttl::DEFAULT).0,
            publishing: Publishing {
                count,
                hysteresis: hysteresis.map_or(Publishing::HYSTERESIS, |Percent(percent)| percent / 100.0),
                families,
                networks: NetworkList::new(args.only_network.clone()),
            },
            server: server(args, settings)?,
            patience: args.timeout.unwrap_or(Timeout::DEFAULT).0,
            dry_run: args.dry_run,
        })
    }
}

/// The lab's networks: those in `valid_ips` and those of this host's interfaces.
fn known_networks(settings: &LoadedSettings, console: &Console) -> NetworkList {
    let usual = |realm| Some(DaemonPaths::of(realm, &settings.environment)?.valid_ips);
    let own = usual(Realm::User).filter(|path| path.exists());
    let path = settings.files.gossip.valid_ips.clone().or(own).or_else(|| usual(Realm::System));
    let accepted = path.map(|path| valid_ips::read(&path, TextSource::Anything)).transpose();
    let accepted = accepted.unwrap_or_else(|error| {
        console.warn(format_args!("publishing only hosts on this host's networks: {error}"));
        None
    });
    accepted.map(|(list, _)| list).unwrap_or_default().with_interfaces(addresses::networks())
}

fn owner(args: &DnsUpdateArgs, settings: &LoadedSettings, zone: &Zone) -> Result<Owner, Failure> {
    let name = args.name.as_deref().or(settings.files.dns.name.as_deref()).unwrap_or(NAME);
    Owner::parse(name, zone).map_err(|error| {
        let hint = match &error {
            NameError::Apex { .. } => "use a name inside the zone, such as --name peermon",
            NameError::Outside { .. } => "use a single label, a full name in the zone, or a different --zone",
            NameError::Empty(_) | NameError::LabelTooLong(_) | NameError::TooLong(_) | NameError::Character(_) => {
                "use a label such as --name peermon, or a full name in the zone"
            }
        };
        Failure::new(Exit::Usage, format_args!("--name: {error}"), hint)
    })
}

fn server(args: &DnsUpdateArgs, settings: &LoadedSettings) -> Result<Server, Failure> {
    let text = args.server.as_deref().or(settings.files.dns.server.as_deref()).unwrap_or(SERVER);
    match Machine::parse(text, Port::DNS) {
        Ok(Machine::Address(address)) => Ok(Server::Address(address)),
        Ok(Machine::Name(name, port)) => Ok(Server::Name(name.to_string(), port)),
        Err(error) => Err(Failure::new(
            Exit::Usage,
            format_args!("--server: {error}"),
            "use an address or a name, such as 127.0.0.1, [::1]:53 or ns1.example.edu",
        )),
    }
}

fn in_file(key: &str, error: &NameError) -> Failure {
    Failure::new(Exit::Usage, format_args!("[dns] {key}: {error}"), "fix that line in peermon.toml")
}

/// Loads the TSIG key, if one is configured.
fn key(args: &DnsUpdateArgs, settings: &LoadedSettings) -> Result<Option<TsigKey>, Failure> {
    let own = privileges::own_uid();
    let (path, uid) = match (&args.local_key, args.key_file.as_ref().or(settings.files.dns.key_file.as_ref())) {
        // Root may use the session key although BIND's user owns it.
        (Some(path), _) if own == 0 => (path, fs::symlink_metadata(path).map_or(own, |metadata| metadata.uid())),
        (Some(path), _) | (None, Some(path)) => (path, own),
        (None, None) => return Ok(None),
    };
    refuse_secret(path)?;
    let is_key = |text: &str| TsigKey::parse(text).is_ok();
    let text = secret::read(path, Trusted { uid, gid: None }, is_key).map_err(|error| unread(&error))?;
    let Some(text) = text else {
        let what = format!("key file {} does not exist", path.display());
        let hint = if args.local_key.is_some() {
            "set `update-policy local` for the zone, or pass BIND's session-keyfile with --local-key=FILE"
        } else {
            "create one with tsig-keygen -a hmac-sha256 peermon-key"
        };
        return Err(Failure::new(Exit::Usage, what, hint));
    };
    TsigKey::parse(&text).map(Some).map_err(|error| {
        let what = format!("the key file {} {error}", path.display());
        let hint = match error {
            TsigKeyError::Several(_) => "copy the key that you need into a separate file with mode 0600",
            TsigKeyError::Nameless => "use the matching .key file from dnssec-keygen, with mode 0600",
            TsigKeyError::Form
            | TsigKeyError::Dnssec
            | TsigKeyError::Weak(_)
            | TsigKeyError::Algorithm(_)
            | TsigKeyError::Name
            | TsigKeyError::Secret => {
                "create a key with tsig-keygen -a hmac-sha256 peermon-key (hmac-sha384 and hmac-sha512 also work)"
            }
        };
        Failure::new(Exit::Usage, what, hint)
    })
}

/// Rejects a key that was passed instead of a path, without echoing it.
fn refuse_secret(path: &Path) -> Result<(), Failure> {
    let looks_like_a_key = path.to_string_lossy().to_ascii_lowercase().starts_with("hmac-");
    if looks_like_a_key && path.to_string_lossy().matches(':').count() >= 2 && !path.exists() {
        let hint = "other users may have seen this key in the process list; create a new one in a file that only you can \
         read";
        return Err(Failure::new(Exit::Usage, "--key-file takes the name of a file, not the key", hint));
    }
    Ok(())
}

fn unread(error: &SecretError) -> Failure {
    let hint = match error {
        SecretError::Unreadable { path, user, owner: Some(owner), .. } if owner != user => {
            Some(format!("make it readable by user {user}: chown {user} {}", path.display()))
        }
        SecretError::Open { .. }
        | SecretError::Owner { .. }
        | SecretError::Link(_)
        | SecretError::Unreadable { .. } => error.hint(),
        SecretError::NotAFile(_) | SecretError::TooLarge(_) | SecretError::NotText(_) => None,
    };
    let hint = hint.unwrap_or_else(|| "use a text file that you own, with one key and mode 0600".to_owned());
    Failure::new(Exit::Usage, format_args!("key file: {error}"), hint)
}

/// Takes the lock for one name. Returns `None` if another run holds it.
fn take_lock(owner: &Owner, settings: &LoadedSettings) -> Result<Option<Lock>, ClaimError> {
    let folders = RuntimeFolders::of(&settings.environment, privileges::own_uid());
    let of_session = folders.session.filter(|folder| folder.parent().is_some_and(Path::is_dir));
    let mut name = format!("dns-{owner}.lock");
    name.drain(..name.len().saturating_sub(FILE_NAME_MAX));
    runtime::in_first(&of_session.map_or(folders.detached, |folder| vec![folder]), |folder| {
        let path = folder.join(&name);
        lock::take(&path).map_err(|error| ClaimError::Io { path, error })
    })
}

fn witness(table: &HostTable) -> Witness {
    Witness {
        own: table.own,
        isolated: table.isolated,
        up: Duration::from_secs(table.up_seconds),
        interval: Duration::from_millis(u64::from(table.interval_hundredths) * 10),
    }
}

fn doubtful(doubt: TableDoubt) -> Failure {
    let hint = match doubt {
        TableDoubt::Isolated => "the records were not changed; check connectivity with peermon doctor",
        TableDoubt::Young { .. } => "the records were not changed; try again later",
        TableDoubt::OnlyLate => "the records were not changed; check connectivity with peermon doctor",
    };
    Failure::new(Exit::NobodyEligible, doubt, hint)
}

/// A one-line summary of the change, truncated because hosts choose their own names.
fn changed(job: &Job, before: &BTreeSet<IpAddr>, after: &BTreeSet<IpAddr>, ranking: &Ranking<'_>) -> String {
    excerpt(&format!("{}: {}", job.owner, told(before, after, ranking)), SAID_MAX)
}

/// Lists the added and removed addresses with their hosts.
fn told(before: &BTreeSet<IpAddr>, after: &BTreeSet<IpAddr>, ranking: &Ranking<'_>) -> String {
    let has = |host: &HostView, address: &IpAddr| host.address == *address || host.addresses.contains(address);
    let whose = |address: &IpAddr| {
        if let Some(ranked) = ranking.eligible.iter().find(|ranked| has(ranked.host, address)) {
            return format!("{address} ({})", ranked.host.name);
        }
        match ranking.left_out.iter().find(|(host, _)| has(host, address)) {
            Some((host, why)) => format!("{address} ({}: {})", host.name, why.short()),
            None => address.to_string(),
        }
    };
    let list = |addresses: BTreeSet<&IpAddr>| addresses.into_iter().map(whose).collect::<Vec<_>>().join(", ");
    let added = list(after.difference(before).collect());
    let removed = list(before.difference(after).collect());
    match (added.as_str(), removed.as_str()) {
        ("", "") => "updated the TTL".to_owned(),
        (added, "") => format!("added {added}"),
        ("", removed) => format!("removed {removed}"),
        (added, removed) => format!("added {added}; removed {removed}"),
    }
}

/// Maps a DNS error to an exit code and a hint.
fn dns_failure(error: &DnsError) -> Failure {
    let (exit, hint) = match error {
        DnsError::NoSuchServer { .. } => (Exit::Network, "check the name, or pass an IP address to --server"),
        DnsError::NoAnswer { .. } => {
            (Exit::Network, "check that the zone's primary server is running, or specify it with --server")
        }
        DnsError::Forged { .. } => {
            (Exit::Network, "check that --server is the primary itself, not a proxy, and that it has the key")
        }
        DnsError::Unsigned { code, .. } => match code.as_str() {
            "NOTAUTH" | "REFUSED" => (
                Exit::Refused,
                "configure the same key name and secret for this zone on the server (PowerDNS: pdnsutil \
                 import-tsig-key)",
            ),
            "NOTIMP" => {
                (Exit::Refused, "check that --server is the zone's primary and supports signed dynamic updates")
            }
            "NOTZONE" => (Exit::Usage, "check that --zone matches a zone on the server and contains the name"),
            "SERVFAIL" => (Exit::Network, "check the server's log"),
            _ => (Exit::Failed, "check the server's log and that it supports TSIG"),
        },
        DnsError::Truncated { .. } | DnsError::NoTcp { .. } => {
            (Exit::Network, "allow TCP connections from this host to the server's DNS port")
        }
        DnsError::ServerFailed { .. } => {
            (Exit::Network, "check the server's log and that it can write to the zone's directory")
        }
        DnsError::Refused { code: "NOTIMP", .. } => {
            (Exit::Refused, "check that --server is the zone's primary and supports dynamic updates")
        }
        DnsError::Refused { .. } => (
            Exit::Refused,
            "allow the key (--key-file) or this host to update the name (update-policy or allow-update in \
             named.conf), and check that the zone is not frozen",
        ),
        DnsError::NotAuthoritative { .. } => (Exit::Refused, "check --zone, and that --server is its primary"),
        DnsError::BadKey { .. } => (
            Exit::Refused,
            "configure the same key on the server; with Knot, also check that the acl allows it to update the \
             name",
        ),
        DnsError::BadSignature { .. } => (Exit::Refused, "copy the key file from the server again"),
        DnsError::BadTime { .. } => {
            let hint = format!("synchronise both clocks with NTP ({})", services::typed("status", "chrony"));
            return Failure::new(Exit::Refused, error, hint);
        }
        DnsError::NotZone { .. } | DnsError::NoSuchName { .. } => {
            (Exit::Usage, "check that --zone matches a zone on the server and contains the name")
        }
        DnsError::Alias { .. } => (Exit::Usage, "remove the CNAME record, or use a different --name"),
        DnsError::Renamed { .. } => (Exit::Usage, "use a --name outside the DNAME's subtree"),
        DnsError::TooLarge(_) => (Exit::Failed, "delete the existing records with nsupdate, then try again"),
        DnsError::Other { .. } => (Exit::Failed, "check the server's log"),
    };
    // The message can quote an alias target from the server.
    Failure::new(exit, excerpt(&error.to_string(), SAID_MAX), hint)
}
