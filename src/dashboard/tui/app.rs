//! The event loop. A separate thread polls the daemon, so that a slow reply does not delay the keys.

use std::io::{self, Write};
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;
use std::{env, thread};

use crossbeam::channel::{self, Receiver, Sender};
use nix::sys::signal::{Signal, raise};
use ratatui::crossterm::event::{Event, KeyEventKind, poll, read};

use super::listing::{Listing, View};
use super::screen::{EventLoopAction, Screen};
use super::terminal::RawTerminal;
use crate::cli::args::ClientArgs;
use crate::cli::exit::Failure;
use crate::cli::host_query::HostQuery;
use crate::cli::job_list::{JobListCache, OwnGpuCache};
use crate::cli::local_consumers::LocalConsumers;
use crate::cli::render::{ColourStyle, consumers, history, host_details};
use crate::cli::trends::{LoadTrendByHost, TrendCache};
use crate::cli::{down_hosts, time};
use crate::client::HostTable;
use crate::model::job::JobList;
use crate::model::job_list::JobScope;
use crate::model::{HistoryQuery, HostName};
use crate::os::clock;
use crate::os::fs::atomic_file;

/// The redraw interval, and the shortest refresh interval.
const REDRAW_INTERVAL: Duration = Duration::from_millis(250);

/// The result of one poll.
struct Update {
    table: HostTable,
    trends: LoadTrendByHost,
    /// `None` unless they are needed.
    jobs: Option<Result<Arc<JobList>, Failure>>,
    /// What follows the details of this machine: the user's own processes, or why they cannot be read.
    local_text: String,
}

type PollResult = Result<Update, Failure>;

/// The data that the screen needs besides the host table.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Needs {
    own_gpus: bool,
    jobs: bool,
    local_consumers: bool,
}

impl Needs {
    fn of(screen: &Screen) -> Self {
        let Listing { view, table, .. } = &screen.listing;
        let details = screen.host_shown_in_details();
        Self {
            own_gpus: *view == View::Gpus || details.is_some(),
            jobs: *view == View::Jobs || details.is_some(),
            local_consumers: table.hosts.iter().any(|host| host.id == table.own && Some(&host.name) == details),
        }
    }
}

/// Runs until the user quits.
pub(crate) fn run(screen: Screen, query: &HostQuery, client: &ClientArgs, interval: Duration) -> io::Result<()> {
    let mut needs = Needs::of(&screen);
    let (updates, refresh_sender) = start_polling(query.clone(), needs, interval.max(REDRAW_INTERVAL))?;
    let mut app = App {
        screen,
        query,
        client,
        terminal: RawTerminal::open()?,
        host_history_text: String::new(),
        local_text: String::new(),
    };

    loop {
        updates.try_iter().for_each(|update| app.update(update));
        app.terminal.0.draw(|frame| app.screen.draw(clock::now(), frame.area(), frame.buffer_mut()))?;

        let event = if poll(REDRAW_INTERVAL)? { Some(read()?) } else { None };
        let action = match event {
            Some(Event::Key(key)) if key.kind != KeyEventKind::Release => app.screen.handle_key(key),
            Some(Event::Mouse(mouse)) => {
                app.screen.handle_mouse(mouse);
                EventLoopAction::None
            }
            Some(Event::Resize(..)) => EventLoopAction::Refresh,
            _ => EventLoopAction::None,
        };

        match action {
            EventLoopAction::None if Needs::of(&app.screen) == needs => continue,
            EventLoopAction::Quit => return Ok(()),
            EventLoopAction::None | EventLoopAction::Refresh => {}
            EventLoopAction::Suspend => app.terminal.run_with_terminal_restored(|| raise(Signal::SIGTSTP))??,
            EventLoopAction::ShowDetails(name) => app.load_host_details(name),
            EventLoopAction::Login(name) => app.run_subcommand("ssh", &[format!("--host={name}")])?,
            EventLoopAction::Drain(names, reason) => {
                app.run_subcommand("drain", &[names, vec![format!("--reason={reason}")]].concat())?
            }
            EventLoopAction::Undrain(names) => app.run_subcommand("undrain", &names)?,
            EventLoopAction::Write(file, names) => {
                app.screen.status_message = match atomic_file::replace(file.as_ref(), &(names.join("\n") + "\n")) {
                    Ok(()) => format!("wrote {} to {file}", super::table::format_host_count(names.len())),
                    Err(error) => format!("cannot write {file}: {error}"),
                };
            }
        }

        needs = Needs::of(&app.screen);
        let _ = refresh_sender.send(needs);
    }
}

/// Returns the updates, and a channel that requests one immediately. Other hosts are asked only if the view needs it.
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
    let mut fetch = move |needs: Needs| -> PollResult {
        let mut reply = query.fetch_host_table()?;
        let mut table = reply.table;
        let mut local_text = String::new();
        if needs.local_consumers
            && let Some(host) = table.hosts.iter_mut().find(|host| host.id == table.own)
        {
            match local_consumers.replace_published(host, &mut reply.client) {
                Ok(None) => {}
                Ok(Some(own)) => local_text = consumers::format_own(&own, ColourStyle::Plain) + "\n",
                Err(message) => local_text = format!("Note: {message}\n\n"),
            }
        }

        if needs.own_gpus {
            let result = own_gpus.annotate_own_gpus(&query, &mut table);
            // The details report by themselves that jobs cannot be listed.
            if !needs.jobs {
                result?;
            }
        }
        down_hosts::append_expired_hosts(&query, &mut table);

        let trends = trends.fetch(&query).unwrap_or_default();
        let jobs = if needs.jobs { Some(jobs.fetch(&query)) } else { None };
        Ok(Update { table, trends, jobs, local_text })
    };

    thread::Builder::new().name("poll".to_owned()).spawn(move || {
        while sender.send(fetch(needs)).is_ok() {
            needs = requests.recv_timeout(interval).into_iter().chain(requests.try_iter()).last().unwrap_or(needs);
        }
    })?;
    Ok((updates, refresh_sender))
}

struct App<'a> {
    screen: Screen,
    query: &'a HostQuery,
    client: &'a ClientArgs,
    terminal: RawTerminal,
    /// The history section of the open details.
    host_history_text: String,
    local_text: String,
}

impl App<'_> {
    fn update(&mut self, update: PollResult) {
        self.screen.error = update.as_ref().err().map(|failure| format!("Stale data: {}", failure.message));
        if let Ok(Update { table, trends, jobs, local_text }) = update {
            self.local_text = local_text;
            if let Some(jobs) = jobs {
                self.screen.jobs.update(jobs.map_err(|failure| failure.message));
            }
            self.screen.listing.update(clock::now(), table, trends);
            self.render_host_details();
        }
    }

    fn load_host_details(&mut self, name: HostName) {
        let row = self.screen.listing.table.hosts.iter().find(|host| host.name == name);
        let cores = row.and_then(|host| host.cores).map(u64::from);
        let charts = match self.query.fetch_history(&HistoryQuery::Host(name)) {
            Ok(reply) => reply.hosts.first().map(|host| history::sparklines(&host.day, cores, self.screen.theme.ascii)),
            Err(failure) => Some(format!("  unavailable: {}", failure.message)),
        };
        self.host_history_text = charts.map(|charts| format!("History (up to 24 h)\n{charts}")).unwrap_or_default();
        self.render_host_details();
    }

    fn render_host_details(&mut self) {
        let Some(name) = self.screen.host_shown_in_details() else { return };
        let table = &self.screen.listing.table;
        let ranking = self.query.rank(table);
        let jobs = self.screen.jobs.list();
        let render = |host| {
            host_details::host(
                host,
                jobs.and_then(Result::ok),
                &ranking,
                self.screen.width(),
                time::format_local_time,
                ColourStyle::Plain,
            ) + "\n"
        };

        let mut text: String = table.hosts.iter().filter(|host| host.name == *name).map(render).collect();
        if let Some(Err(message)) = jobs {
            text = format!("{text}Cannot list jobs: {message}\n\n");
        }
        if Needs::of(&self.screen).local_consumers {
            text += &self.local_text;
        }
        self.screen.set_details(text, &self.host_history_text);
    }

    /// Runs another peermon command on the terminal.
    fn run_subcommand(&mut self, name: &str, arguments: &[String]) -> io::Result<()> {
        let mut command = Command::new(env::current_exe()?);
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
