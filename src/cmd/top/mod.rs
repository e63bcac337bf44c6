//! `peermon top`: all machines on one screen. A client like any other; a thread asks the daemon, so that keys never wait for it.

pub mod args;
pub mod manual;

use std::io::{self, Stdout, Write};
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::time::Duration;
use std::{env, panic, process, thread};

use crossbeam::channel::{self, Receiver, Sender};
use nix::sys::signal::{Signal, raise};
use ratatui::Terminal;
use ratatui::backend::CrosstermBackend;
use ratatui::buffer::Buffer;
use ratatui::crossterm::event::{DisableMouseCapture, EnableMouseCapture, Event, KeyEventKind, poll, read};
use ratatui::crossterm::execute;
use ratatui::crossterm::terminal::{EnterAlternateScreen, LeaveAlternateScreen, disable_raw_mode, enable_raw_mode};
use ratatui::layout::Rect;
use signal_hook::consts::{SIGHUP, SIGTERM};
use signal_hook::iterator::Signals;
use terminal_size::{Width, terminal_size};

use crate::cli::ask::{self, Question};
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::client::HostTable;
use crate::config::values::Seconds;
use crate::model::{NodeId, PastQuestion};
use crate::os::{clock, new_file};
use crate::render::{Style, page, past};
use crate::tui::listing::{Listing, ShownHosts};
use crate::tui::screen::{TopScreen, TopWish};
use crate::tui::table;
use crate::tui::table::Look;
use args::TopArgs;

/// Whoever looks more often sees nothing more: reports come at their own pace.
const PAUSE_MIN: Duration = Duration::from_millis(250);

/// How often it is looked whether there are newer figures.
const GLANCE: Duration = Duration::from_millis(250);

/// The width of a picture that goes elsewhere than to a terminal.
const WIDTH: u16 = 100;

/// Shows all hosts until somebody has seen enough.
pub fn run(args: &TopArgs, console: &Console) -> Result<Exit, Failure> {
    let question = Question::of_all(&args.client, console)?;
    let table = question.look()?.table;
    if let Some(filter) = &args.filter {
        ask::know_names(std::slice::from_ref(filter), &table)?;
    }
    let wanted = args.filter.clone().map_or(ShownHosts::All, ShownHosts::Where);
    let listing = Listing::new(clock::now(), table, args.sort, wanted);
    let look = Look { colours: console.style() == Style::Colour, ascii: args.ascii };
    if args.once || !console.is_terminal() {
        return once(listing, look, console);
    }
    let Seconds(pause) = args.delay;
    let answers = ask_again_and_again(question.clone(), pause.max(PAUSE_MIN));
    let screen = TopScreen::new(listing, look, args.readonly);
    let mut top = Top { screen, question, answers, args };
    end_with_signals().map_err(failed)?;
    top.run().map_err(failed)
}

fn failed(error: io::Error) -> Failure {
    let hint = "peermon top --once prints one picture";
    Failure::new(Exit::Failed, format_args!("cannot draw on this terminal ({error})"), hint)
}

/// TERM and HUP end it from a thread of their own: whoever reads keys of a terminal that is gone reads for ever.
fn end_with_signals() -> io::Result<()> {
    let mut signals = Signals::new([SIGTERM, SIGHUP])?;
    thread::Builder::new().name("signals".to_owned()).spawn(move || {
        if signals.forever().next().is_some() {
            give_back();
            process::exit(i32::from(Exit::Done as u8));
        }
    })?;
    Ok(())
}

/// One picture, as a text.
fn once(listing: Listing, look: Look, console: &Console) -> Result<Exit, Failure> {
    let width = terminal_size().map_or(WIDTH, |(Width(width), _)| width);
    let height = u16::try_from(listing.rows.len() + 1).unwrap_or(u16::MAX);
    let mut buffer = Buffer::empty(Rect::new(0, 0, width, height));
    table::draw(&listing, listing.came, 0, buffer.area, look, &mut buffer);
    let lines: String = (0..height).map(|y| table::line(&buffer, y, look) + "\n").collect();
    console.print(&format!("{}\n{lines}", table::totals(&listing)))?;
    Ok(Exit::Done)
}

/// What the daemon says, or why it says nothing.
type TableAnswers = (Receiver<Result<HostTable, String>>, Sender<()>);

fn ask_again_and_again(question: Question, pause: Duration) -> TableAnswers {
    let (sender, answers) = channel::bounded(1);
    let (hurry, hurried) = channel::bounded(1);
    thread::spawn(move || {
        loop {
            let _ = hurried.recv_timeout(pause);
            let answer = question.look().map(|answer| answer.table).map_err(|failure| failure.what);
            if sender.send(answer).is_err() {
                return;
            }
        }
    });
    (answers, hurry)
}

struct Top<'a> {
    screen: TopScreen,
    question: Question,
    answers: TableAnswers,
    args: &'a TopArgs,
}

impl Top<'_> {
    fn run(&mut self) -> io::Result<Exit> {
        let mut terminal = OwnTerminal::take()?;
        loop {
            while let Ok(answer) = self.answers.0.try_recv() {
                match answer {
                    Ok(table) => {
                        self.screen.listing.renew(clock::now(), table);
                        self.screen.trouble = None;
                    }
                    Err(why) => self.screen.trouble = Some(format!("{why}; these are the last figures")),
                }
            }
            let (now, screen) = (clock::now(), &mut self.screen);
            terminal.0.draw(|frame| screen.draw(now, frame.area(), frame.buffer_mut()))?;
            if !poll(GLANCE)? {
                continue;
            }
            let wish = match read()? {
                Event::Key(key) if key.kind != KeyEventKind::Release => self.screen.press(key),
                Event::Mouse(mouse) => {
                    self.screen.click(mouse);
                    TopWish::Nothing
                }
                _ => TopWish::Nothing,
            };
            if wish == TopWish::Quit {
                return Ok(Exit::Done);
            }
            self.fulfil(wish, &mut terminal)?;
        }
    }

    fn fulfil(&mut self, wish: TopWish, terminal: &mut OwnTerminal) -> io::Result<()> {
        match wish {
            TopWish::Nothing | TopWish::Quit => {}
            TopWish::Suspend => terminal.lend(|| {
                let _ = raise(Signal::SIGTSTP);
            })?,
            TopWish::Renew => drop(self.answers.1.try_send(())),
            TopWish::Page(id) => {
                let text = self.page(id);
                self.screen.show(text);
            }
            TopWish::Visit(name) => self.call(terminal, &["ssh", "--host", &name], &format!("ssh to {name}"))?,
            TopWish::Drain(names, reason) => {
                let own = self.own_name();
                let mut words = vec!["drain"];
                // Its own host is reached without ssh.
                words.extend(
                    names.iter().map(String::as_str).filter(|name| names.len() > 1 || Some(*name) != own.as_deref()),
                );
                words.push(&reason);
                self.call(terminal, &words, "drain")?;
            }
            TopWish::Write(file, names) => {
                let lines: String = names.iter().map(|name| format!("{name}\n")).collect();
                self.screen.note = match new_file::replace(file.as_ref(), &lines) {
                    Ok(()) => format!("{file} has {} hosts", names.len()),
                    Err(error) => format!("cannot write {file}: {error}"),
                };
            }
        }
        Ok(())
    }

    fn own_name(&self) -> Option<String> {
        let table = &self.screen.listing.table;
        table.hosts.iter().find(|host| host.id == table.own).map(|host| host.name.to_string())
    }

    fn page(&self, id: NodeId) -> String {
        let table = &self.screen.listing.table;
        let ranking = self.question.rank(table);
        let host = table.hosts.iter().find(|host| host.id == id);
        let text = host.map(|host| page::host(host, &ranking, self.question.policy(), Style::Plain));
        let past = host.and_then(|host| self.question.past(&PastQuestion::Host(host.name.clone())).ok());
        let day = past.and_then(|lab| lab.hosts.first().map(|host| past::sparklines(&host.day, self.args.ascii)));
        format!("{}\nthe last day\n{}\n(any key)", text.unwrap_or_default(), day.unwrap_or_default())
    }

    /// Another command of this program has the terminal until it ends.
    fn call(&mut self, terminal: &mut OwnTerminal, words: &[&str], what: &str) -> io::Result<()> {
        let mut command = Command::new(env::current_exe()?);
        command.arg0("peermon").args(words);
        if let Some(port) = self.args.client.port {
            command.args(["--port", &port.to_string()]);
        }
        if let Some(socket) = &self.args.client.socket {
            command.args(["--socket", &socket.to_string()]);
        }
        let mut ended = Err(io::ErrorKind::Other.into());
        terminal.lend(|| {
            ended = command.status();
            if ended.as_ref().is_ok_and(|status| !status.success()) {
                // What it said is read before it is gone.
                let _ = write!(io::stderr(), "{what} has ended: press Enter ");
                let _ = io::stdin().read_line(&mut String::new());
            }
        })?;
        self.screen.note = match ended {
            Ok(status) if status.success() => String::new(),
            Ok(status) => format!("{what}: {status}"),
            Err(error) => format!("{what}: {error}"),
        };
        Ok(())
    }
}

/// The terminal, which is as it was when this value is gone, however that comes about.
struct OwnTerminal(Terminal<CrosstermBackend<Stdout>>);

impl OwnTerminal {
    fn take() -> io::Result<Self> {
        let before = panic::take_hook();
        panic::set_hook(Box::new(move |panic| {
            give_back();
            before(panic);
        }));
        begin()?;
        Ok(Self(Terminal::new(CrosstermBackend::new(io::stdout()))?))
    }

    /// Somebody else has it for a while.
    fn lend(&mut self, to: impl FnOnce()) -> io::Result<()> {
        give_back();
        to();
        begin()?;
        self.0.clear()
    }
}

fn begin() -> io::Result<()> {
    enable_raw_mode()?;
    execute!(io::stdout(), EnterAlternateScreen, EnableMouseCapture)
}

fn give_back() {
    let _ = execute!(io::stdout(), DisableMouseCapture, LeaveAlternateScreen, ratatui::crossterm::cursor::Show);
    let _ = disable_raw_mode();
}

impl Drop for OwnTerminal {
    fn drop(&mut self) {
        give_back();
    }
}
