//! The event loop of `peermon top`. A separate thread polls the daemon, so that a slow reply does not delay the keys.

use std::io::{self, Write};
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use crossbeam::channel::{self, Receiver, Sender};
use nix::sys::signal::{Signal, raise};
use ratatui::crossterm::event::{Event, KeyEventKind, poll, read};

use super::charts::HistoryResult;
use super::host_pane::HostExtras;
use super::listing::View;
use super::screen::{EventLoopAction, Screen};
use super::terminal::RawTerminal;
use crate::cli::args::ClientArgs;
use crate::cli::exit::Failure;
use crate::cli::host_query::HostQuery;
use crate::cli::job_list::{JobListCache, OwnGpuCache};
use crate::cli::local_consumers::LocalConsumers;
use crate::cli::render::units::format_host_count;
use crate::cli::render::{ColourStyle, consumers, history, host_details};
use crate::cli::trends::{LoadTrendByHost, TrendCache};
use crate::cli::{down_hosts, time};
use crate::client::HostTable;
use crate::facts::Gpus;
use crate::model::job::JobList;
use crate::model::job_list::JobScope;
use crate::model::{HistoryQuery, HostName, HostView};
use crate::os::fs::atomic_file;
use crate::os::process::executable;
use crate::os::{clock, threads};

/// The redraw interval, and the shortest refresh interval.
const REDRAW_INTERVAL: Duration = Duration::from_millis(250);

/// While the charts of a newly selected host are missing, their arrival is checked this often per redraw interval.
const CHECKS_WHILE_LOADING: u32 = 16;

struct Update {
    table: HostTable,
    trends: LoadTrendByHost,
    /// `None` unless they are needed.
    jobs: Option<Result<Arc<JobList>, Failure>>,
    extras: Option<HostExtras>,
}

type PollResult = Result<Update, Failure>;

/// The data that the screen needs besides the host table.
#[derive(Clone, PartialEq, Eq)]
struct Needs {
    own_gpus: bool,
    jobs: bool,
    focused_host: Option<HostName>,
}

impl Needs {
    fn of(screen: &Screen) -> Self {
        let view = screen.listing.view;
        Self {
            own_gpus: view == View::Gpus && screen.host_shown_in_details().is_none(),
            jobs: view == View::Jobs || screen.host_shown_in_details().is_some(),
            focused_host: screen.focused_host().cloned(),
        }
    }
}

pub(crate) fn run(screen: Screen, query: &HostQuery, client: &ClientArgs, interval: Duration) -> io::Result<()> {
    let mut needs = Needs::of(&screen);
    let (updates, refresh_sender) = start_polling(query.clone(), needs.clone(), interval.max(REDRAW_INTERVAL))?;
    let mut app = App { screen, query, client, terminal: RawTerminal::open()? };

    let mut should_refresh = false;
    loop {
        updates.try_iter().for_each(|update| app.update(update));
        app.terminal.0.draw(|frame| app.screen.draw(clock::now(), frame.area(), frame.buffer_mut()))?;

        // Check the needs after drawing, which decides whether the selected host has a pane whose data must be fetched.
        if should_refresh || Needs::of(&app.screen) != needs {
            needs = Needs::of(&app.screen);
            let _ = refresh_sender.send(needs.clone());
        }

        let is_loading = needs.focused_host.is_some() && app.screen.focused_extras().is_none();
        let action = match next_event(&updates, is_loading)? {
            Some(Event::Key(key)) if key.kind != KeyEventKind::Release => app.screen.handle_key(key),
            Some(Event::Mouse(mouse)) => {
                app.screen.handle_mouse(mouse);
                EventLoopAction::None
            }
            Some(Event::Resize(..)) => EventLoopAction::Refresh,
            _ => EventLoopAction::None,
        };

        should_refresh = !matches!(action, EventLoopAction::None);
        match action {
            EventLoopAction::Quit => return Ok(()),
            EventLoopAction::None | EventLoopAction::Refresh => {}
            EventLoopAction::Suspend => app.terminal.run_with_terminal_restored(|| raise(Signal::SIGTSTP))??,
            EventLoopAction::ShowDetails => app.render_host_details(),
            EventLoopAction::Login(name) => app.run_subcommand("ssh", &[format!("--host={name}")])?,
            EventLoopAction::Drain(names, reason) => {
                app.run_subcommand("drain", &[names, vec![format!("--reason={reason}")]].concat())?
            }
            EventLoopAction::Undrain(names) => app.run_subcommand("undrain", &names)?,
            EventLoopAction::Write(file, names) => {
                app.screen.status_message = match atomic_file::replace(file.as_ref(), &(names.join("\n") + "\n")) {
                    Ok(()) => format!("wrote {} to {file}", format_host_count(names.len())),
                    Err(error) => format!("cannot write {file}: {error}"),
                };
            }
        }
    }
}

/// Waits for input. Returns `None` when it is time to redraw.
fn next_event(updates: &Receiver<PollResult>, is_loading: bool) -> io::Result<Option<Event>> {
    let check_count = if is_loading { CHECKS_WHILE_LOADING } else { 1 };
    for _ in 0..check_count {
        if poll(REDRAW_INTERVAL / check_count)? {
            return read().map(Some);
        }
        if !updates.is_empty() {
            break;
        }
    }
    Ok(None)
}

/// Starts the thread that fetches the host table, and whatever else the screen `needs`. Returns the updates, and a
/// channel that changes the needs and requests an update at once.
fn start_polling(
    query: HostQuery,
    mut needs: Needs,
    interval: Duration,
) -> io::Result<(Receiver<PollResult>, Sender<Needs>)> {
    let (sender, updates) = channel::bounded(1);
    let (refresh_sender, requests) = channel::unbounded();

    let mut trends = TrendCache::new();
    let mut own_gpus = OwnGpuCache::new();
    let mut jobs = JobListCache::new(JobScope::All);
    let mut local_consumers = LocalConsumers::default();
    let mut fetch = move |needs: &Needs| -> PollResult {
        let mut reply = query.fetch_host_table()?;
        let mut table = reply.table;
        let is_focused = |host: &HostView| Some(&host.name) == needs.focused_host.as_ref();
        // `notes` is extra text for the *focused* host, whose details or pane are on screen.
        let mut notes = String::new();
        if let Some(host) = table.hosts.iter_mut().find(|host| host.id == table.own && is_focused(host)) {
            match local_consumers.replace_published(host, &mut reply.client) {
                Ok(None) => {}
                Ok(Some(own)) => notes = consumers::format_own(&own, ColourStyle::Plain) + "\n",
                Err(message) => notes = format!("Note: {message}\n\n"),
            }
        }

        // Mark the user's own GPUs. A failure fails the whole update in the GPU view, but elsewhere only adds a note.
        if needs.own_gpus {
            own_gpus.annotate_own_gpus(&query, &mut table)?;
        } else if table.hosts.iter().any(|host| is_focused(host) && Gpus::has_unidentified_user(host))
            && let Err(failure) = own_gpus.annotate_own_gpus(&query, &mut table)
        {
            notes += &format!("Cannot find out which GPUs are yours: {}\n\n", failure.message);
        }
        down_hosts::append_expired_hosts(&query, &mut table);

        let trends = trends.fetch(&query, &table.hosts).unwrap_or_default();
        let jobs = if needs.jobs { Some(jobs.fetch(&query)) } else { None };
        let extras =
            needs.focused_host.clone().map(|name| HostExtras { history: fetch_history(&query, &name), name, notes });
        Ok(Update { table, trends, jobs, extras })
    };

    threads::spawn_named("poll", move || {
        while sender.send(fetch(&needs)).is_ok() {
            // Wait for the interval or a refresh request. Of several requests, only the latest matters.
            needs = requests.recv_timeout(interval).into_iter().chain(requests.try_iter()).last().unwrap_or(needs);
        }
    })?;
    Ok((updates, refresh_sender))
}

fn fetch_history(query: &HostQuery, name: &HostName) -> HistoryResult {
    let reply = query.fetch_history(&HistoryQuery::Host(name.clone())).map_err(|failure| failure.message)?;
    reply.hosts.into_iter().next().ok_or_else(|| "nothing is recorded for this host".to_owned())
}

struct App<'a> {
    screen: Screen,
    query: &'a HostQuery,
    client: &'a ClientArgs,
    terminal: RawTerminal,
}

impl App<'_> {
    fn update(&mut self, update: PollResult) {
        self.screen.error = update.as_ref().err().map(|failure| format!("Stale data: {}", failure.message));
        if let Ok(Update { table, trends, jobs, extras }) = update {
            self.screen.extras = extras;
            if let Some(jobs) = jobs {
                self.screen.jobs.update(jobs.map_err(|failure| failure.message));
            }
            self.screen.listing.update(clock::now(), table, trends);
            self.render_host_details();
        }
    }

    fn render_host_details(&mut self) {
        let Some(name) = self.screen.host_shown_in_details() else { return };
        let table = &self.screen.listing.table;
        let ranking = self.query.rank(table);
        let jobs = self.screen.jobs.list();
        let options = host_details::Options {
            lists_consumers: !self.screen.panels_list_all_consumers(),
            width: self.screen.width(),
            format_date: time::format_local_time,
            style: ColourStyle::Plain,
        };
        let render = |host| host_details::host(host, jobs.and_then(Result::ok), &ranking, options) + "\n";

        let mut text: String = table.hosts.iter().filter(|host| host.name == *name).map(render).collect();
        if let Some(Err(message)) = jobs {
            text = format!("{text}Cannot list jobs: {message}\n\n");
        }

        let extras = self.screen.focused_extras();
        let cores = table.hosts.iter().find(|host| host.name == *name).and_then(|host| host.cores).map(u64::from);
        let charts = match extras.map(|extras| &extras.history) {
            Some(Ok(host)) => history::sparklines(&host.day, cores, self.screen.theme.ascii),
            Some(Err(message)) => format!("  unavailable: {message}"),
            None => "  loading...".to_owned(),
        };
        let notes = extras.map_or("", |extras| &extras.notes);
        self.screen.set_details(format!("{text}{notes}History (up to 24 h)\n{charts}"));
    }

    /// Runs another peermon command on the terminal.
    fn run_subcommand(&mut self, name: &str, arguments: &[String]) -> io::Result<()> {
        let mut command = Command::new(executable::runnable_path());
        command.arg0("peermon").arg(name).args(arguments);
        command.args(self.client.port.map(|port| format!("--port={port}")));
        command.args(self.client.socket.as_ref().map(|socket| format!("--socket={socket}")));

        self.screen.status_message = self.terminal.run_with_terminal_restored(|| match command.status() {
            Ok(status) if status.success() => String::new(),
            Ok(status) => {
                // Keep the error on screen until the user has read it.
                let _ = write!(io::stderr(), "Press Enter to return to top ");
                let _ = io::stdin().read_line(&mut String::new());
                format!("{name}: {status}")
            }
            Err(error) => format!("{name}: {error}"),
        })?;
        Ok(())
    }
}
