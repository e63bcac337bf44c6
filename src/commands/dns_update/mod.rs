//! `peermon dns-update`: points a DNS name at the best hosts with one conditional update. A failed update changes
//! nothing.
//!
//! `update` ranks the hosts, reads the name's records, and replaces them on the condition that they have not changed
//! since.

pub mod args;
mod cron;
mod hints;
mod key;
mod networks;
mod night;
mod preview;
mod reserved_names;
mod views;

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;

use crate::cli::console::Console;
use crate::cli::demo;
use crate::cli::exit::{Exit, Failure};
use crate::cli::host_query::HostQuery;
use crate::cli::host_table::is_lone_collector;
use crate::cli::render::{UNTRUSTED_LINE_CHARS_MAX, excerpt};
use crate::cli::settings::{DaemonRole, LoadedSettings};
use crate::client::HostTable;
use crate::config::paths::RuntimeDirs;
use crate::config::seeds::HostAddress;
use crate::config::values::{Count, Percent, Port, Timeout, Ttl};
use crate::dns::{AddressChange, AddressRecordSets, DnsClient, DnsError, NameError, OwnerName, Server, TsigKey, Zone};
use crate::model::{HostView, NetworkList};
use crate::os::entropy;
use crate::os::fs::lock::{self, Lock};
use crate::os::fs::runtime::{self, SocketSetupError};
use crate::os::process::privileges;
use crate::scheduler::placement::dns_selection::{AddressFamilies, DaemonHealth, DnsSelection, UnreliableTableReason};
use crate::scheduler::placement::{ExclusionReason, Policy, Ranking};
use args::{DnsUpdateArgs, FamilyArg};
use hints::{OTHER_NETWORKS_HINT, dns_failure, lookup_failure, update_failure};

const DEFAULT_DNS_LABEL: &str = "peermon";

/// With two addresses each, this many hosts still fit in one DNS message over TCP.
const MAX_HOST_COUNT: usize = 500;

const DEFAULT_SERVER: &str = "127.0.0.1";

/// Attempts at an update that conflicts with another updater.
const UPDATE_ATTEMPTS_MAX: usize = 2;

/// NAME_MAX. Longer lock file names are truncated.
const FILE_NAME_LENGTH_MAX: usize = 255;

/// Length limit for messages that quote a host or a server.
const MAX_MESSAGE_LENGTH: usize = UNTRUSTED_LINE_CHARS_MAX - "peermon dns-update: ".len();

const DRY_RUN_HINT: &str = "add --dry-run to see the records";

struct DnsUpdateOptions {
    owner: OwnerName,
    ttl: u32,
    host_selection: DnsSelection,
    has_explicit_family: bool,
    server: Server,
    has_explicit_server: bool,
    timeout: Duration,
}

/// How a run succeeded.
enum Outcome {
    Done,
    /// Another run holds the name's lock.
    Skipped,
}

/// Updates the name, or previews the update.
pub fn run(args: DnsUpdateArgs, console: &Console) -> Result<Exit, Failure> {
    if args.cron {
        return cron::run(&args, console);
    }
    update_or_preview(&args, console).map(|_| Exit::Success)
}

fn update_or_preview(args: &DnsUpdateArgs, console: &Console) -> Result<Outcome, Failure> {
    let mut query = HostQuery::from_args(&args.choose, &args.client, console)?;
    query.settings.suggested_role = DaemonRole::Collector;
    if !matches!(query.policy(), Policy::Balanced { .. }) {
        // Only `balanced` weighs a fast clock against users. Under `cpu`, the name would always point at the fastest
        // hosts.
        query.ignore_clocks();
    }
    query.min = query.min.or(query.settings.files.dns.min);
    let options = DnsUpdateOptions::from_args(args, &query.settings)?;

    let run = if args.dry_run { preview::run } else { update };
    run(args, options, &query, console)
}

fn update(
    args: &DnsUpdateArgs,
    mut options: DnsUpdateOptions,
    query: &HostQuery,
    console: &Console,
) -> Result<Outcome, Failure> {
    if demo::is_demo(&query.daemon) {
        let message = "the demo's simulated hosts cannot be published";
        return Err(Failure::new(Exit::NoEligibleHost, message, DRY_RUN_HINT));
    }

    let key = key::load_tsig_key(args, &query.settings)?;
    let _lock = match try_lock_dns_name(&options.owner, &query.settings) {
        Ok(Some(lock)) => Some(lock),
        Ok(None) => {
            console.info(format_args!("another run is updating {}; nothing to do", options.owner));
            return Ok(Outcome::Skipped);
        }
        Err(error) => {
            console.warn(format_args!("continuing without a lock: {error}"));
            None
        }
    };

    let table = query.fetch_and_print_warnings(console)?.table;
    if preview::is_loopback_network(&table) && !is_lone_collector(&table) {
        let message = "all known hosts have only loopback addresses, which are never published";
        return Err(Failure::new(Exit::NoEligibleHost, message, DRY_RUN_HINT));
    }

    let ranking = rank_publishable_hosts(&mut options, query, &table, console)?;
    if ranking.eligible.is_empty() && night::have_workers_stopped(query, &table) {
        return Ok(night::keep_records(&options.owner, console));
    }
    check_enough_hosts(&options, query, &ranking, &table)?;

    let mut dns_client = options.dns_client(key)?;
    let records = dns_client.read_addresses(&options.owner).map_err(|error| lookup_failure(&error, &options.owner))?;
    check_zone(&options.owner, &mut dns_client, console)?;
    let undo = update_dns_records(&options, query, &table, &ranking, records, &mut dns_client, console)?;

    if let Some(undo) = undo
        && !options.has_explicit_server
    {
        views::check_lab_sees(&undo, &table, &mut dns_client)?;
    }
    Ok(Outcome::Done)
}

/// Ranks the hosts that can be published, and fails if the table is unreliable. It also limits `options` to the
/// lab's networks and address families, unless the user chose them.
fn rank_publishable_hosts<'a>(
    options: &mut DnsUpdateOptions,
    query: &HostQuery,
    table: &'a HostTable,
    console: &Console,
) -> Result<Ranking<'a>, Failure> {
    let mut ranking = query.rank(table);
    if options.host_selection.networks.is_empty() {
        networks::limit_to_lab(&mut options.host_selection, &mut ranking, query, table, console)?;
    }
    options.host_selection.exclude_unpublishable_hosts(&mut ranking);
    if !options.has_explicit_family {
        options.host_selection.omit_rare_ipv6(&mut ranking);
    }
    options.host_selection.reorder(query.policy(), &mut ranking);
    console.print_stderr(&query.dns_explanation(&ranking));

    // A daemon that knows only its own host, which accepts no work, gets the error for too few hosts instead.
    if let Some(problem) = daemon_health(table).unreliable_table_reason(&ranking.eligible)
        && !is_lone_collector(table)
    {
        return Err(unreliable_table_error(problem));
    }
    Ok(ranking)
}

fn hosts_in_other_networks<'a>(ranking: &Ranking<'a>) -> Vec<&'a HostView> {
    let excluded = ranking.excluded.iter().filter(|(_, reason)| *reason == ExclusionReason::OtherNetwork);
    excluded.map(|(host, _)| *host).collect()
}

/// Fails if too few hosts can be published.
fn check_enough_hosts(
    options: &DnsUpdateOptions,
    query: &HostQuery,
    ranking: &Ranking<'_>,
    table: &HostTable,
) -> Result<(), Failure> {
    let requested = options.host_selection.count.unwrap_or(DnsSelection::BASE_COUNT);
    let mut result = query.check_enough_hosts(ranking, table, Some(requested));
    if let Err(failure) = &mut result
        && !hosts_in_other_networks(ranking).is_empty()
    {
        failure.hint = OTHER_NETWORKS_HINT.to_owned();
    }
    result
}

/// Fails if the server keeps the name in another zone than `--zone`.
fn check_zone(owner: &OwnerName, dns_client: &mut DnsClient, console: &Console) -> Result<(), Failure> {
    match dns_client.check_zone(owner) {
        Ok(()) => {}
        Err(error @ (DnsError::WrongZone { .. } | DnsError::Delegated { .. })) => return Err(dns_failure(&error)),
        Err(error) => console.warn(format_args!("could not check the zone: {error}")),
    }
    Ok(())
}

/// Updates the records if they differ from the selection. If another updater gets there first, reads the records and
/// chooses the hosts again, for one more attempt. If this run changed the name, returns the update that would undo that.
///
/// The server applies the update only if the name has the addresses last read. If those come from a wildcard, or must
/// not be replaced, it is told to require that the name itself has no addresses.
fn update_dns_records(
    options: &DnsUpdateOptions,
    query: &HostQuery,
    table: &HostTable,
    ranking: &Ranking<'_>,
    mut current_records: AddressRecordSets,
    dns_client: &mut DnsClient,
    console: &Console,
) -> Result<Option<AddressChange>, Failure> {
    let to_failure = |error: DnsError| dns_failure(&error);
    let mut is_wildcard = false;
    let mut previous_addresses = None;
    let mut attempts = 0;
    loop {
        daemon_health(table)
            .check_knows_published(&table.hosts, &current_records.addresses)
            .map_err(unreliable_table_error)?;

        let hosts = options.host_selection.choose(query.policy(), &ranking.eligible, &current_records.addresses);
        let after: BTreeSet<_> =
            hosts.iter().flat_map(|ranked| options.host_selection.addresses(ranked.host)).collect();
        if current_records.has_addresses_and_ttl(&after, options.ttl) {
            // Nothing needs to change. After a failed attempt, still report the change: either another updater made the
            // same one, or the reply to ours was lost.
            if let Some(before) = previous_addresses {
                console.notice(change_summary(options, &before, &after, ranking));
            }
            return Ok(None);
        }

        if attempts == 0 {
            reserved_names::check(&options.owner, &current_records.addresses, table, dns_client, console)?;
        }
        if attempts == UPDATE_ATTEMPTS_MAX {
            let message =
                format!("the update of {} conflicted with another change {UPDATE_ATTEMPTS_MAX} times", options.owner);
            let hint = "check that --server is the primary and whether another host updates the same name";
            return Err(Failure::new(Exit::Failed, message, hint));
        }

        let may_replace = reserved_names::may_replace(&current_records, options.ttl, query, table);
        let change = AddressChange {
            owner: options.owner.clone(),
            old_addresses: if may_replace && !is_wildcard {
                current_records.addresses.clone()
            } else {
                BTreeSet::new()
            },
            new_addresses: after,
            ttl: options.ttl,
        };
        if dns_client.apply_address_change(&change).map_err(|error| update_failure(&error, &change))? {
            console.notice(change_summary(options, &current_records.addresses, &change.new_addresses, ranking));
            return Ok(Some(AddressChange {
                owner: change.owner,
                old_addresses: change.new_addresses,
                new_addresses: change.old_addresses,
                ttl: current_records.ttls.first().copied().unwrap_or(options.ttl),
            }));
        }

        let latest_records = dns_client.read_addresses(&options.owner).map_err(to_failure)?;
        if let Some(target) = latest_records.alias {
            // A CNAME that came from a wildcard would not have failed the prerequisite.
            return Err(to_failure(DnsError::Alias { name: options.owner.to_string(), target }));
        }
        if latest_records == current_records && !may_replace {
            return Err(reserved_names::in_use_error(&options.owner, &current_records));
        }

        // If the prerequisite failed although the records are unchanged, they come from a wildcard (RFC 4592).
        is_wildcard = latest_records == current_records;
        previous_addresses = Some(std::mem::replace(&mut current_records, latest_records).addresses);
        attempts += 1;
    }
}

impl DnsUpdateOptions {
    fn from_args(args: &DnsUpdateArgs, settings: &LoadedSettings) -> Result<Self, Failure> {
        let files = &settings.files.dns;
        let zone = match (&args.zone, &files.zone) {
            (Some(zone), _) => zone.clone(),
            (None, Some(zone)) => zone.parse().map_err(|error: NameError| settings_error("zone", &error))?,
            (None, None) => {
                let hint = "pass --zone cs.example.edu, or set zone under [dns] in peermon.toml";
                return Err(Failure::new(Exit::Usage, "--zone is missing", hint));
            }
        };
        let owner = resolve_owner_name(args, settings, &zone)?;

        let count = args.num.or(files.count).map(|Count(count)| count as usize);
        if let Some(count) = count
            && count > MAX_HOST_COUNT
        {
            let message = format!("-n: too many hosts: {count} (maximum {MAX_HOST_COUNT})");
            return Err(Failure::new(Exit::Usage, message, "use a smaller number, or omit -n and dns.count"));
        }

        let hysteresis = args.hysteresis.or(files.hysteresis);
        let families = match args.family {
            Some(FamilyArg::V4) => AddressFamilies::V4,
            Some(FamilyArg::V6) => AddressFamilies::V6,
            Some(FamilyArg::Both) | None => AddressFamilies::Both,
        };
        Ok(Self {
            owner,
            ttl: args.ttl.or(files.ttl).unwrap_or(Ttl::DEFAULT).0,
            host_selection: DnsSelection {
                count,
                hysteresis: hysteresis.map_or(DnsSelection::DEFAULT_HYSTERESIS, |Percent(percent)| percent / 100.0),
                families,
                networks: NetworkList::new(args.only_network.clone()),
            },
            has_explicit_family: args.family.is_some(),
            server: resolve_server(args, settings)?,
            has_explicit_server: args.server.is_some() || files.server.is_some(),
            timeout: args.timeout.unwrap_or(Timeout::DEFAULT).0,
        })
    }

    fn dns_client(&self, key: Option<TsigKey>) -> Result<DnsClient, Failure> {
        DnsClient::new(&self.server, key, self.timeout, entropy::random_u64()).map_err(|error| dns_failure(&error))
    }
}

fn resolve_owner_name(args: &DnsUpdateArgs, settings: &LoadedSettings, zone: &Zone) -> Result<OwnerName, Failure> {
    let name = args.name.as_deref().or(settings.files.dns.name.as_deref()).unwrap_or(DEFAULT_DNS_LABEL);
    OwnerName::parse(name, zone).map_err(|error| {
        let hint = match &error {
            NameError::ZoneApex { .. } => "use a name inside the zone, such as --name peermon",
            NameError::OutsideZone { .. } => "use a single label, a full name in the zone, or a different --zone",
            NameError::Empty(_)
            | NameError::LabelTooLong(_)
            | NameError::TooLong(_)
            | NameError::InvalidCharacter(_) => "use a label such as --name peermon, or a full name in the zone",
        };
        Failure::new(Exit::Usage, format_args!("--name: {error}"), hint)
    })
}

fn resolve_server(args: &DnsUpdateArgs, settings: &LoadedSettings) -> Result<Server, Failure> {
    let text = args.server.as_deref().or(settings.files.dns.server.as_deref()).unwrap_or(DEFAULT_SERVER);
    match HostAddress::parse(text, Port::DNS) {
        Ok(HostAddress::Address(address)) => Ok(Server::Address(address)),
        Ok(HostAddress::Name(name, port)) => Ok(Server::Name(name.to_string(), port)),
        Err(error) => Err(Failure::new(
            Exit::Usage,
            format_args!("--server: {error}"),
            "use an address or a name, such as 127.0.0.1, [::1]:53 or ns1.example.edu",
        )),
    }
}

fn settings_error(key: &str, error: &NameError) -> Failure {
    Failure::new(Exit::Usage, format_args!("[dns] {key}: {error}"), "fix that line in peermon.toml")
}

/// Takes the lock for one name. Returns `None` if another run holds it.
fn try_lock_dns_name(owner: &OwnerName, settings: &LoadedSettings) -> Result<Option<Lock>, SocketSetupError> {
    let dirs = RuntimeDirs::for_user(&settings.environment, privileges::current_uid());
    let session_dir = dirs.session_daemon_dir.filter(|dir| dir.parent().is_some_and(Path::is_dir));
    let mut name = format!("dns-{owner}.lock");
    name.drain(..name.len().saturating_sub(FILE_NAME_LENGTH_MAX));

    runtime::run_in_first_usable_dir(&session_dir.map_or(dirs.detached_daemon_dirs, |dir| vec![dir]), |dir| {
        let path = dir.join(&name);
        lock::try_acquire(&path).map_err(|error| SocketSetupError::Io { path, error })
    })
}

fn daemon_health(table: &HostTable) -> DaemonHealth {
    DaemonHealth {
        local_id: table.own,
        is_isolated: table.isolated,
        uptime: Duration::from_secs(table.up_seconds),
        interval: Duration::from_millis(u64::from(table.interval_hundredths) * 10),
    }
}

fn unreliable_table_error(problem: UnreliableTableReason) -> Failure {
    let hint = match problem {
        UnreliableTableReason::Isolated => "the records were not changed; check connectivity with peermon doctor",
        UnreliableTableReason::RecentlyStarted { .. } => {
            "the records were not changed; try again later, or preview them with --dry-run"
        }
        UnreliableTableReason::AllStale => "the records were not changed; check connectivity with peermon doctor",
    };
    Failure::new(Exit::NoEligibleHost, problem, hint)
}

/// A one-line summary of the change, truncated because hosts choose their own names.
fn change_summary(
    options: &DnsUpdateOptions,
    before: &BTreeSet<IpAddr>,
    after: &BTreeSet<IpAddr>,
    ranking: &Ranking<'_>,
) -> String {
    let exclusions = match hosts_in_other_networks(ranking).len() {
        0 => String::new(),
        count => format!("; excluded: {count} in other networks (see --dry-run)"),
    };
    let changes = format!("{}: {}", options.owner, describe_changes(before, after, ranking));
    excerpt(&changes, MAX_MESSAGE_LENGTH - exclusions.len()) + &exclusions
}

/// Lists the added and removed addresses with their hosts.
fn describe_changes(before: &BTreeSet<IpAddr>, after: &BTreeSet<IpAddr>, ranking: &Ranking<'_>) -> String {
    let has_address = |host: &HostView, address: &IpAddr| host.address == *address || host.addresses.contains(address);
    let describe_address = |address: &IpAddr| {
        if let Some(ranked) = ranking.eligible.iter().find(|ranked| has_address(ranked.host, address)) {
            return format!("{address} ({})", ranked.host.name);
        }
        match ranking.excluded.iter().find(|(host, _)| has_address(host, address)) {
            Some((host, reason)) => format!("{address} ({}: {})", host.name, reason.short_label()),
            None => address.to_string(),
        }
    };

    let list =
        |addresses: BTreeSet<&IpAddr>| addresses.into_iter().map(describe_address).collect::<Vec<_>>().join(", ");
    let added = list(after.difference(before).collect());
    let removed = list(before.difference(after).collect());
    match (added.as_str(), removed.as_str()) {
        ("", "") => "updated the TTL".to_owned(),
        (added, "") => format!("added {added}"),
        ("", removed) => format!("removed {removed}"),
        (added, removed) => format!("added {added}; removed {removed}"),
    }
}
