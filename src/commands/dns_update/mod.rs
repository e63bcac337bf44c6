//! `peermon dns-update`: points a DNS name at the best hosts with one conditional update. A failed update changes
//! nothing.

pub mod args;
mod hints;
mod key;
pub mod manual;

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;

use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cli::host_query::Question;
use crate::cli::render::names::Naming;
use crate::cli::render::{OTHERS_LINE_MAX, excerpt};
use crate::cli::settings::LoadedSettings;
use crate::client::HostTable;
use crate::config::paths::{DaemonPaths, Realm, RuntimeFolders};
use crate::config::seeds::Machine;
use crate::config::values::{Count, Percent, Port, Timeout, Ttl};
use crate::config::{TextSource, valid_ips};
use crate::dns::{Change, DnsClient, DnsError, NameError, Owner, Server, Zone, nsupdate};
use crate::model::{HostView, NetworkList, can_be_told};
use crate::os::entropy;
use crate::os::fs::lock::{self, Lock};
use crate::os::fs::runtime::{self, ClaimError};
use crate::os::net::addresses;
use crate::os::process::privileges;
use crate::scheduler::placement::dns_selection::{Families, Publishing, TableDoubt, Witness};
use crate::scheduler::placement::{LeftOut, Policy, Ranking};
use args::{DnsUpdateArgs, FamilyArg};
use hints::{dns_failure, lookup_failure};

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
    let key = key::load(&args, settings)?;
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
    let mut found = talk.read(&job.owner).map_err(|error| lookup_failure(&error, &job.owner))?;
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
