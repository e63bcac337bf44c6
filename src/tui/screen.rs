//! What the keys do, and what is on the screen beside the table. Pure: keys go in, wishes come out.

use ratatui::buffer::Buffer;
use ratatui::crossterm::event::{KeyCode, KeyEvent, KeyModifiers, MouseButton, MouseEvent, MouseEventKind};
use ratatui::layout::Rect;
use ratatui::style::{Modifier, Style};

use super::listing::{Listing, ShownHosts};
use super::table::{self, Look};
use crate::cmd::top::args::SortKey;
use crate::model::{NodeId, Timestamp};

/// Of the lab one drain takes so much: a slip of the finger empties it no further.
const HOSTS_PER_DRAIN: usize = 5;

/// Lines that are no hosts: totals, headings, keys.
const FRAME: u16 = 3;

const KEYS: &str = "Enter ssh  / filter  Space tag  s page  w write  d drain  ? help  q quit";
const KEYS_READONLY: &str = "Enter ssh  / filter  Space tag  s page  w write  ? help  q quit";

const HELP: &str = "\
arrows, j, k, PgUp, PgDn, Home, End   another host
/ \\ F4     only hosts where this is so (gpus_free >= 2), or with this in their name
B N C M g U A   sort: best, name, CPU load, memory, GPUs, users, age; again: the other way round; < > the next column
Space      tag, for w and d
Enter      ssh to the host, and back afterwards
s          all that is known of it
w          write a host file of the tagged
d          drain the tagged, after a question
r          look again now
q          out
";

/// What the loop around it is to do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum TopWish {
    Nothing,
    Quit,
    Suspend,
    Renew,
    /// Log in there.
    Visit(String),
    /// Show all that is known of it.
    Page(NodeId),
    /// These names, into that file.
    Write(String, Vec<String>),
    /// These hosts, for that reason.
    Drain(Vec<String>, String),
}

/// What keys are for at the moment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
enum Mode {
    #[default]
    Table,
    Filter(String),
    FileName(String),
    Reason(String),
    /// Until any key.
    Text(String),
}

/// The whole screen.
#[derive(Debug)]
pub(crate) struct TopScreen {
    pub listing: Listing,
    look: Look,
    is_readonly: bool,
    mode: Mode,
    /// Of the first line that is shown.
    first: usize,
    /// Why the table is old.
    pub trouble: Option<String>,
    /// What came of the last wish.
    pub note: String,
    area: Rect,
}

impl TopScreen {
    pub fn new(listing: Listing, look: Look, is_readonly: bool) -> Self {
        let (mode, note, area) = (Mode::Table, String::new(), Rect::ZERO);
        Self { listing, look, is_readonly, mode, first: 0, trouble: None, note, area }
    }

    /// Shows `text` until a key is pressed.
    pub fn show(&mut self, text: String) {
        self.mode = Mode::Text(text);
    }

    fn room(&self) -> usize {
        self.area.height.saturating_sub(FRAME).max(1).into()
    }

    pub fn press(&mut self, key: KeyEvent) -> TopWish {
        self.note.clear();
        let control = key.modifiers.contains(KeyModifiers::CONTROL);
        match (key.code, control) {
            (KeyCode::Char('c'), true) => return TopWish::Quit,
            (KeyCode::Char('z'), true) => return TopWish::Suspend,
            _ => {}
        }
        match std::mem::take(&mut self.mode) {
            Mode::Table => self.press_in_table(key.code),
            Mode::Text(_) => TopWish::Nothing,
            Mode::Filter(text) => self.type_filter(text, key.code),
            Mode::FileName(text) => match typed(text, key.code) {
                Typing::Goes(text) => self.stay(Mode::FileName(text)),
                Typing::Done(file) if !file.is_empty() => TopWish::Write(file, self.names()),
                Typing::Done(_) | Typing::Given => TopWish::Nothing,
            },
            Mode::Reason(text) => match typed(text, key.code) {
                Typing::Goes(text) => self.stay(Mode::Reason(text)),
                Typing::Done(reason) if !reason.trim().is_empty() => TopWish::Drain(self.names(), reason),
                Typing::Done(_) | Typing::Given => TopWish::Nothing,
            },
        }
    }

    fn stay(&mut self, mode: Mode) -> TopWish {
        self.mode = mode;
        TopWish::Nothing
    }

    fn names(&self) -> Vec<String> {
        self.listing.meant().iter().map(|host| host.name.to_string()).collect()
    }

    fn type_filter(&mut self, text: String, key: KeyCode) -> TopWish {
        let text = match typed(text, key) {
            Typing::Goes(text) => {
                self.mode = Mode::Filter(text.clone());
                text
            }
            Typing::Done(text) => text,
            Typing::Given => String::new(),
        };
        self.listing.want(ShownHosts::typed(&text, &self.listing.table.hosts));
        TopWish::Nothing
    }

    fn press_in_table(&mut self, key: KeyCode) -> TopWish {
        let (row, page) = (self.listing.row(), self.room());
        match key {
            KeyCode::Up | KeyCode::Char('k') => self.listing.select(row.saturating_sub(1)),
            KeyCode::Down | KeyCode::Char('j') => self.listing.select(row + 1),
            KeyCode::PageUp => self.listing.select(row.saturating_sub(page)),
            KeyCode::PageDown => self.listing.select(row + page),
            KeyCode::Home => self.listing.select(0),
            KeyCode::End => self.listing.select(usize::MAX),
            KeyCode::Char('/' | '\\') | KeyCode::F(4) => self.mode = Mode::Filter(String::new()),
            KeyCode::Char('B') => self.listing.sort_by(SortKey::Best),
            KeyCode::Char('N') => self.listing.sort_by(SortKey::Name),
            KeyCode::Char('C') => self.listing.sort_by(SortKey::Load),
            KeyCode::Char('M') => self.listing.sort_by(SortKey::Memory),
            KeyCode::Char('g' | 'P') => self.listing.sort_by(SortKey::Gpus),
            KeyCode::Char('U') => self.listing.sort_by(SortKey::Users),
            KeyCode::Char('A') => self.listing.sort_by(SortKey::Age),
            KeyCode::Char('<') => self.sort_beside(-1),
            KeyCode::Char('>') => self.sort_beside(1),
            KeyCode::Char(' ') => {
                let chosen = self.listing.chosen().map(|host| host.id);
                if let Some(id) = chosen.filter(|id| !self.listing.tagged.remove(id)) {
                    self.listing.tagged.insert(id);
                }
                self.listing.select(row + 1);
            }
            KeyCode::Enter => {
                return self.listing.chosen().map_or(TopWish::Nothing, |host| TopWish::Visit(host.name.to_string()));
            }
            KeyCode::Char('s') => return self.listing.chosen().map_or(TopWish::Nothing, |host| TopWish::Page(host.id)),
            KeyCode::Char('w') if !self.listing.rows.is_empty() => self.mode = Mode::FileName("hosts".to_owned()),
            KeyCode::Char('d') if !self.is_readonly => self.ask_to_drain(),
            KeyCode::Char('?' | 'h') => self.show(HELP.to_owned()),
            KeyCode::Char('r') => return TopWish::Renew,
            KeyCode::Char('q') | KeyCode::F(10) => return TopWish::Quit,
            KeyCode::Esc => {
                self.listing.tagged.clear();
                self.listing.want(ShownHosts::All);
            }
            _ => {}
        }
        TopWish::Nothing
    }

    fn ask_to_drain(&mut self) {
        let (meant, all) = (self.listing.meant().len(), self.listing.table.hosts.len());
        let most = (all / HOSTS_PER_DRAIN).max(1);
        if meant > most {
            self.note =
                format!("{meant} of {all} hosts are more than a fifth of the lab: drain them with peermon drain");
        } else if meant > 0 {
            self.mode = Mode::Reason(String::new());
        }
    }

    /// By the next column that one can sort by.
    fn sort_beside(&mut self, step: isize) {
        let columns = table::columns(&self.listing, self.area.width.into());
        let keys: Vec<SortKey> = columns.iter().filter_map(|(column, _)| column.sort()).collect();
        let at = keys.iter().position(|key| *key == self.listing.sort).map_or(0, |at| at.wrapping_add_signed(step));
        if let Some(key) = keys.get(at) {
            self.listing.sort_by(*key);
        }
    }

    /// A click on a heading sorts, one on a host chooses it.
    pub fn click(&mut self, mouse: MouseEvent) {
        let row = self.listing.row();
        match mouse.kind {
            MouseEventKind::ScrollUp => self.listing.select(row.saturating_sub(1)),
            MouseEventKind::ScrollDown => self.listing.select(row + 1),
            MouseEventKind::Down(MouseButton::Left) if mouse.row == 1 => {
                let columns = table::columns(&self.listing, self.area.width.into());
                let column = table::column_at(&columns, mouse.column.into());
                column.and_then(|column| column.sort()).into_iter().for_each(|key| self.listing.sort_by(key));
            }
            MouseEventKind::Down(MouseButton::Left) if (2..self.area.height.saturating_sub(1)).contains(&mouse.row) => {
                self.listing.select(self.first + usize::from(mouse.row) - 2);
            }
            _ => {}
        }
    }

    pub fn draw(&mut self, now: Timestamp, area: Rect, buffer: &mut Buffer) {
        self.area = area;
        if let Mode::Text(text) = &self.mode {
            for (line, text) in (area.y..area.bottom()).zip(text.lines()) {
                buffer.set_stringn(area.x, line, text, area.width.into(), Style::new());
            }
            return;
        }
        let (row, room) = (self.listing.row(), self.room());
        self.first = self.first.min(row).max((row + 1).saturating_sub(room));
        self.first = self.first.min(self.listing.rows.len().saturating_sub(room));
        let line = |y: u16, text: &str, style: Style, buffer: &mut Buffer| {
            if y < area.bottom() {
                buffer.set_stringn(
                    area.x,
                    y,
                    format!("{text:width$}", width = usize::from(area.width)),
                    area.width.into(),
                    style,
                );
            }
        };
        let (top, style) = match &self.trouble {
            Some(trouble) => (trouble.clone(), Style::new().add_modifier(Modifier::REVERSED | Modifier::BOLD)),
            None => (table::totals(&self.listing), Style::new()),
        };
        line(area.y, &top, style, buffer);
        let table = Rect { y: area.y + 1, height: area.height.saturating_sub(2), ..area };
        table::draw(&self.listing, now, self.first, table, self.look, buffer);
        line(area.bottom().saturating_sub(1), &self.footer(), Style::new().add_modifier(Modifier::DIM), buffer);
    }

    fn footer(&self) -> String {
        let meant = || self.names().join(", ");
        match &self.mode {
            Mode::Filter(text) => format!("/{text}_   {} hosts", self.listing.rows.len()),
            Mode::FileName(text) => format!("write {} into: {text}_", meant()),
            Mode::Reason(text) => format!("drain {}, because: {text}_   (Esc: do not)", meant()),
            Mode::Table | Mode::Text(_) if !self.note.is_empty() => self.note.clone(),
            Mode::Table | Mode::Text(_) if self.is_readonly => KEYS_READONLY.to_owned(),
            Mode::Table | Mode::Text(_) => KEYS.to_owned(),
        }
    }
}

/// What a key makes of a line that is being typed.
enum Typing {
    Goes(String),
    Done(String),
    Given,
}

fn typed(mut text: String, key: KeyCode) -> Typing {
    match key {
        KeyCode::Enter => return Typing::Done(text),
        KeyCode::Esc => return Typing::Given,
        KeyCode::Backspace => drop(text.pop()),
        KeyCode::Char(char) => text.push(char),
        _ => {}
    }
    Typing::Goes(text)
}
