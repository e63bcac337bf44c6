//! Keeps a user on one host across connections, for `peermon connect` and sticky aliases.
//!
//! Filters and load apply only when a host is chosen, so a user's own work never causes a move.

pub mod lease;
mod store;

use std::time::Duration;
use std::{fs, io};

use super::candidates::{exclude_untrusted_host_names, select_candidates};
use super::{canonical_args, refusals};
use crate::cli::args::{ChooseArgs, ClientArgs};
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cli::host_query::{HostQuery, report_job_placements};
use crate::cli::render::names::HostNamingMode;
use crate::client::{Client, HostTable};
use crate::config::values::Count;
use crate::facts::drain_of;
use crate::model::{HostState, HostView};
use lease::StickyHostLease;
use store::{HostChoiceStore, SavedHostChoice};

/// How long a host is kept after the last connection: a working day.
const IDLE_TIMEOUT: Duration = Duration::from_hours(8);

/// A daemon younger than this may not have heard of every host yet.
const GOSSIP_CONVERGENCE_SECONDS: u64 = 30;

/// Chooses the host for one connection. While a sticky chooser exists, others with the same options wait.
pub(crate) struct HostChooser<'a> {
    query: &'a HostQuery,
    console: &'a Console,
    store: Option<HostChoiceStore>,
    /// The stored choice, unless it has expired.
    previous_choice: Option<SavedHostChoice>,
    /// Whether to rank the hosts even if the previous one is usable.
    pub should_reselect_host: bool,
    pub should_add_pending_load: bool,
}

impl<'a> HostChooser<'a> {
    /// A chooser that neither reads nor stores a choice.
    pub fn stateless(query: &'a HostQuery, console: &'a Console) -> Self {
        Self {
            query,
            console,
            store: None,
            previous_choice: None,
            should_reselect_host: false,
            should_add_pending_load: true,
        }
    }

    /// Loads the choice for these options. Storage errors are warnings, so that a user over quota can still log in.
    pub fn sticky(query: &'a HostQuery, choose: &ChooseArgs, console: &'a Console) -> Self {
        let store = match open_store(query, choose) {
            Ok(store) => Some(store),
            Err(failure) => {
                console.warn(format_args!("{}; connections may reach different hosts", failure.message));
                None
            }
        };

        let previous_choice = store.as_ref().and_then(|store| {
            store.read().unwrap_or_else(|error| {
                console.warn(format_args!("cannot read {} ({error}); choosing again", store.host_file().display()));
                None
            })
        });
        // `idle_time` is `None` while a connection is open, and such a choice never expires.
        let previous_choice = previous_choice.filter(|record| record.idle_time.is_none_or(|idle| idle < IDLE_TIMEOUT));
        Self { store, previous_choice, ..Self::stateless(query, console) }
    }

    /// Calls `try_connect` with the previous host alone and, if that fails, with the best other hosts.
    pub fn choose<T>(
        &self,
        max_candidates: Option<Count>,
        mut try_connect: impl FnMut(&[&HostView]) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let Self { query, console, .. } = *self;
        let previous_choice = if self.should_reselect_host { None } else { self.previous_choice.as_ref() };
        let table = match (query.fetch_and_print_warnings(console), previous_choice) {
            (Err(failure), Some(record)) if failure.exit == Exit::NoDaemon && self.is_host_name_trusted(record) => {
                console.warn(format_args!("{}; using your previous host {}", failure.message, record.name));
                return try_connect(&[&placeholder_host(record)]);
            }
            (reply, _) => reply?.table,
        };

        let mut ranking = query.rank(&table);
        console.print_stderr(&query.explanation(&ranking, HostNamingMode::Names));

        let mut previous_failure = None;
        if let Some(record) = previous_choice {
            // The outer result says whether the host is worth trying, and the inner one whether the connection
            // succeeded.
            match self.check_previous_host(record, &table).map(|host| try_connect(&[&host])) {
                Ok(Ok(connected)) => return Ok(connected),
                Ok(Err(failure)) => {
                    ranking.eligible.retain(|ranked| ranked.host.name != record.name);
                    previous_failure = Some(failure);
                }
                Err(reason) => console.info(format_args!("your previous host {} is {reason}", record.name)),
            }
        }

        exclude_untrusted_host_names(query, &mut ranking, Some(console));
        refusals::demote_refusing_hosts(
            &refusals::refusing_hosts(&query.settings.environment),
            &mut ranking,
            Some(console),
        );

        try_connect(
            &select_candidates(query, &table, &ranking, max_candidates)
                .map_err(|failure| previous_failure.unwrap_or(failure))?,
        )
    }

    /// Returns the previous host, or the reason to leave it. While a connection is open, only the probe decides whether
    /// the host is down, because a stopped daemon does not end ssh sessions.
    fn check_previous_host(&self, record: &SavedHostChoice, table: &HostTable) -> Result<HostView, &'static str> {
        if !self.is_host_name_trusted(record) {
            return Err("not listed in [ssh] names");
        }

        let same_name_hosts = table.hosts.iter().filter(|host| host.name == record.name);
        let has_open_connection = record.idle_time.is_none();
        // Of several hosts with that name, prefer a live one, and then the one with the stored address.
        match same_name_hosts.min_by_key(|host| (!host.state.is_available(), host.address != record.address)) {
            None if has_open_connection || table.up_seconds < GOSSIP_CONVERGENCE_SECONDS => {
                Ok(placeholder_host(record))
            }
            None => Err("down"),
            Some(host) if has_open_connection => Ok(host.clone()),
            Some(host) if matches!(host.state, HostState::Dead | HostState::Left) => Err("down"),
            Some(host) if drain_of(host).is_some() => Err("drained"),
            Some(host) if host.not_offered || host.collector => Err("not accepting work"),
            Some(host) => Ok(host.clone()),
        }
    }

    fn is_host_name_trusted(&self, record: &SavedHostChoice) -> bool {
        self.query.settings.files.ssh.allows_name(&record.name)
    }

    /// Records a connection to `host`. Only a change of host counts as pending load.
    pub fn record_chosen_host(self, host: &HostView) -> Option<StickyHostLease> {
        let is_new_host = self.previous_choice.as_ref().is_none_or(|record| record.name != host.name);
        // Probing can outlast the daemon's deadline for the first connection.
        if is_new_host
            && self.should_add_pending_load
            && let Ok(mut client) = Client::connect(&self.query.daemon, &self.query.settings.environment)
        {
            report_job_placements(&mut client, [(host, 1)]);
        }

        let store = self.store?;
        if is_new_host || self.should_reselect_host {
            self.console.info(format_args!("using {}", host.name));
        }
        if is_new_host && !store.is_locked() {
            self.console.warn("another connection is stuck while choosing, and may reach a different host");
        }

        let warn = |error: &io::Error| {
            let path = store.host_file();
            let message = format!("cannot write {} ({error}); connections may reach different hosts", path.display());
            self.console.warn(message);
        };
        store.write(host).inspect_err(warn).ok()
    }
}

fn open_store(query: &HostQuery, choose: &ChooseArgs) -> Result<HostChoiceStore, Failure> {
    let directory = HostChoiceStore::directory(
        &query.settings.environment,
        &canonical_args::host_selection_args(choose, &query.daemon),
    )
    .ok_or_else(|| Failure::new(Exit::Failed, "cannot find your home directory", "set HOME to an absolute path"))?;
    HostChoiceStore::open(directory.clone())
        .map_err(|error| Failure::new(Exit::Failed, format_args!("cannot use {} ({error})", directory.display()), ""))
}

/// `peermon ssh-config forget`: makes the next connection with these options choose again.
pub(crate) fn forget_saved_host(choose: &ChooseArgs, client: &ClientArgs, console: &Console) -> Result<Exit, Failure> {
    let store = open_store(&HostQuery::from_args(choose, client, console)?, choose)?;
    let path = store.host_file();
    fs::remove_file(&path).map(|()| Exit::Success).map_err(|error| match error.kind() {
        io::ErrorKind::NotFound => {
            let hint = "give the same options for choosing hosts as the alias has";
            Failure::new(Exit::Failed, "no host is stored for these options", hint)
        }
        _ => Failure::new(Exit::Failed, format_args!("cannot remove {} ({error})", path.display()), ""),
    })
}

/// A row for a stored host that the daemon does not list.
fn placeholder_host(record: &SavedHostChoice) -> HostView {
    HostView {
        state: HostState::Suspect,
        not_offered: true,
        ..HostView::without_metrics(record.name.clone(), record.address, 0)
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::config::FileSettings;
    use crate::model::NodeId;

    #[test]
    fn unlisted_previous_host_is_not_used() {
        let console = Console::new("test");
        let (files, _) = FileSettings::parse(Path::new("peermon.toml"), "ssh.names = ['listed']").unwrap();
        let query = HostQuery::without_daemon(files, &console);
        let table = HostTable {
            own: NodeId::from_u64(0),
            interval_hundredths: 100,
            isolated: false,
            up_seconds: 60,
            hosts: Vec::new(),
            hanging: Vec::new(),
        };

        for (name, is_used) in [("listed", true), ("unlisted", false)] {
            let record =
                SavedHostChoice { name: name.parse().unwrap(), address: [127, 0, 0, 1].into(), idle_time: None };
            let mut chooser = HostChooser::stateless(&query, &console);
            assert_eq!(chooser.check_previous_host(&record, &table).is_ok(), is_used);

            chooser.previous_choice = Some(record);
            assert_eq!(chooser.choose(None, |_| Ok(())).is_ok(), is_used, "without a daemon");
        }
    }
}
