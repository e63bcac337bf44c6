//! Handles the keys and clicks of `peermon top`, and divides the window among its parts.

use std::path::Path;

use ratatui::buffer::Buffer;
use ratatui::crossterm::event::{KeyCode, KeyEvent, KeyModifiers, MouseButton, MouseEvent, MouseEventKind};
use ratatui::layout::Rect;
use ratatui::style::{Modifier, Style};
use ratatui::text::{Line, Span};
use ratatui::widgets::Widget;

use super::host_pane::{self, HostExtras};
use super::jobs::JobsView;
use super::listing::{Listing, SortKey, View};
use super::pager::{Pager, scroll_delta, wrap_text};
use super::table;
use super::theme::{BOLD, FAINT, FRAME_SIZE, Theme, frame, title};
use crate::cli::render::units::format_host_count;
use crate::facts::Problem;
use crate::model::{HostName, Timestamp};
use crate::scheduler::placement::Filter;

/// At most one in this many hosts can be drained at once, which limits the damage of a mistake.
const HOSTS_PER_ALLOWED_DRAIN: usize = 5;

/// The keys, for the help screen and the manual.
pub const KEY_HELP: &[(&str, &str)] = &[
    ("Up, Down, j, k", "Select a row (also PgUp, PgDn, Home, End and the mouse)"),
    ("Enter", "Log in to the selected host"),
    ("s", "Show its details and history"),
    ("Tab", "Switch between hosts, GPUs and jobs"),
    ("Left, Right", "Scroll the jobs sideways"),
    ("L", "Group by the next label"),
    ("/, \\, F4", "Filter by name, state, user, label, GPU model or expression"),
    ("Esc", "Clear tags and the typed filter, then command-line filters"),
    ("B N C M g U A", "Sort by best, name, CPU load, memory, GPUs, users or age"),
    ("same key again", "Reverse the order"),
    ("<, >", "Sort by the previous or next column (or click a heading)"),
    ("Space", "Tag a host for w, d and u"),
    ("w", "Write the tagged or selected hosts to a file"),
    ("d", "Drain them (at most a fifth of all hosts)"),
    ("u", "Undrain them"),
    ("r", "Refresh now"),
    ("?, h", "Show the keys"),
    ("Ctrl-Z", "Suspend"),
    ("q", "Quit"),
];

const LEGEND: &str = "\nBars show what is in use. DISK is the fullest local file system.\n\
    @ under USERS means that the console is in use.";

#[derive(Debug)]
pub(super) enum EventLoopAction {
    None,
    Quit,
    Suspend,
    Refresh,
    Login(HostName),
    ShowDetails,
    /// A file name and the hosts to write.
    Write(String, Vec<String>),
    /// The hosts and the reason.
    Drain(Vec<String>, String),
    Undrain(Vec<String>),
}

/// What receives the keys. Prompts hold their hosts, because a refresh can move the selection.
#[derive(Debug, Default)]
enum InputMode {
    #[default]
    Table,
    Filter,
    Write(Vec<String>, String),
    /// Asks before `Write` replaces a file.
    Replace(Vec<String>, String),
    Drain(Vec<String>, String),
    Undrain(Vec<String>),
    /// A host's details, or the help.
    Pager(Pager, Option<HostName>),
}

#[derive(Debug)]
pub(crate) struct Screen {
    pub listing: Listing,
    pub jobs: JobsView,
    pub theme: Theme,
    /// Why the last refresh failed.
    pub error: Option<String>,
    /// The result of the last action.
    pub status_message: String,
    is_readonly: bool,
    mode: InputMode,
    /// The history and notes that were last fetched. They may belong to a host that was selected earlier.
    pub(super) extras: Option<HostExtras>,
    /// Whether the table last left room for the selected host.
    has_host_pane: bool,
    window: Rect,
    /// The first visible row.
    first_row: usize,
    /// Where the rows were last drawn.
    area: Rect,
}

impl Screen {
    pub fn new(listing: Listing, theme: Theme, is_readonly: bool) -> Self {
        Self {
            listing,
            jobs: JobsView::default(),
            theme,
            error: None,
            status_message: String::new(),
            is_readonly,
            mode: InputMode::Table,
            extras: None,
            has_host_pane: false,
            window: Rect::ZERO,
            first_row: 0,
            area: Rect::ZERO,
        }
    }

    pub fn width(&self) -> usize {
        self.window.width.into()
    }

    /// The host whose details are open.
    pub fn host_shown_in_details(&self) -> Option<&HostName> {
        if let InputMode::Pager(_, name) = &self.mode { name.as_ref() } else { None }
    }

    /// The host in the details or in the pane below the table.
    pub(super) fn focused_host(&self) -> Option<&HostName> {
        match &self.mode {
            InputMode::Pager(_, name) => name.as_ref(),
            _ if self.has_host_pane => self.listing.selected_host().map(|host| &host.name),
            _ => None,
        }
    }

    /// The history and notes of the focused host, once they have been fetched.
    pub(super) fn focused_extras(&self) -> Option<&HostExtras> {
        self.extras.as_ref().filter(|extras| Some(&extras.name) == self.focused_host())
    }

    /// Replaces the text of the details, keeping the scroll position.
    pub fn set_details(&mut self, text: String) {
        if let InputMode::Pager(pager, _) = &mut self.mode {
            pager.text = text;
        }
    }

    pub(super) fn handle_key(&mut self, key: KeyEvent) -> EventLoopAction {
        self.status_message.clear();
        let code = match (key.code, key.modifiers.contains(KeyModifiers::CONTROL)) {
            (KeyCode::Char('c'), true) => return EventLoopAction::Quit,
            (KeyCode::Char('z'), true) => return EventLoopAction::Suspend,
            (KeyCode::Char('h'), true) => KeyCode::Backspace,
            (KeyCode::Char(_), true) => return EventLoopAction::None,
            (code, _) => code,
        };

        // Taking the mode returns to the table, so an arm that keeps a prompt or the pager open must set it again.
        match (std::mem::take(&mut self.mode), code) {
            (InputMode::Table, _) => return self.handle_table_key(code),
            (InputMode::Filter, KeyCode::Esc) => self.listing.set_search(String::new()),
            (InputMode::Write(names, file), KeyCode::Enter) if Path::new(&file).is_file() => {
                self.mode = InputMode::Replace(names, file);
            }
            (InputMode::Replace(names, file), KeyCode::Char('y' | 'Y')) => return EventLoopAction::Write(file, names),
            (InputMode::Write(names, file), KeyCode::Enter) if !file.is_empty() => {
                return EventLoopAction::Write(file, names);
            }
            (InputMode::Drain(names, reason), KeyCode::Enter) if !reason.trim().is_empty() => {
                return EventLoopAction::Drain(names, reason);
            }
            (InputMode::Undrain(names), KeyCode::Char('y' | 'Y')) => return EventLoopAction::Undrain(names),
            // These keys just return to the table. Any key but `y` declines a question.
            (_, KeyCode::Esc)
            | (InputMode::Undrain(_) | InputMode::Replace(..), _)
            | (InputMode::Filter, KeyCode::Enter)
            | (InputMode::Pager(..), KeyCode::Enter | KeyCode::Char('q' | 's' | '?')) => {}
            (InputMode::Filter, _) => {
                self.listing.set_search(apply_key_to_input(self.listing.search.clone(), code));
                self.mode = InputMode::Filter;
            }
            (InputMode::Write(names, file), _) => self.mode = InputMode::Write(names, apply_key_to_input(file, code)),
            (InputMode::Drain(names, reason), _) => {
                self.mode = InputMode::Drain(names, apply_key_to_input(reason, code))
            }
            (InputMode::Pager(mut pager, name), _) => {
                pager.scroll(code);
                self.mode = InputMode::Pager(pager, name);
            }
        }
        EventLoopAction::None
    }

    fn handle_table_key(&mut self, key: KeyCode) -> EventLoopAction {
        let selected_host = self.listing.selected_host().map(|host| host.name.clone());
        let targets = self.listing.tagged_or_selected_host_names();

        // Once the user acts on a host, the cursor stays with it wherever a refresh moves its row.
        if matches!(key, KeyCode::Enter | KeyCode::Char('s' | 'w' | 'd' | 'u')) && self.listing.view != View::Jobs {
            self.listing.select(self.listing.cursor);
        }

        match key {
            KeyCode::Char('/' | '\\') | KeyCode::F(4) => self.mode = InputMode::Filter,
            KeyCode::Tab | KeyCode::BackTab => {
                let next = self.listing.view.next();
                self.listing.set_view(if key == KeyCode::Tab { next } else { next.next() });
                return EventLoopAction::Refresh;
            }
            // The other character keys act on hosts, so the jobs view only passes them to its scrolling.
            KeyCode::Char(char) if self.listing.view == View::Jobs && !"?hrq".contains(char) => self.scroll(key),
            KeyCode::Char('L') if self.listing.labels().is_empty() => {
                self.status_message = "no host has labels".to_owned()
            }
            KeyCode::Char('L') => self.listing.group_by_next_label(),
            KeyCode::Char('B') => self.listing.sort_by(SortKey::Best),
            KeyCode::Char('N') => self.listing.sort_by(SortKey::Name),
            KeyCode::Char('C') => self.listing.sort_by(SortKey::Load),
            KeyCode::Char('M') => self.listing.sort_by(SortKey::Memory),
            KeyCode::Char('g' | 'P') => self.listing.sort_by(SortKey::Gpus),
            KeyCode::Char('U') => self.listing.sort_by(SortKey::Users),
            KeyCode::Char('A') => self.listing.sort_by(SortKey::Age),
            KeyCode::Char('<') => self.sort_by_adjacent_column(-1),
            KeyCode::Char('>') => self.sort_by_adjacent_column(1),
            KeyCode::Char(' ') => {
                if let Some(id) = self.listing.selected_host().map(|host| host.id) {
                    let was_tagged = self.listing.tagged_hosts.remove(&id);
                    if !was_tagged {
                        self.listing.tagged_hosts.insert(id);
                    }
                }
                self.scroll(KeyCode::Down);
            }
            KeyCode::Enter => return selected_host.map_or(EventLoopAction::None, EventLoopAction::Login),
            KeyCode::Char('s') => {
                if let Some(name) = selected_host {
                    self.mode = InputMode::Pager(Pager::default(), Some(name));
                    return EventLoopAction::ShowDetails;
                }
            }
            KeyCode::Char('d' | 'u') if self.is_readonly => self.status_message = "disabled by --readonly".to_owned(),
            KeyCode::Char('w' | 'd' | 'u') if targets.is_empty() => {
                self.status_message = "no host is selected".to_owned()
            }
            KeyCode::Char('w') => self.mode = InputMode::Write(targets, "hosts".to_owned()),
            KeyCode::Char('d') if targets.len() > (self.listing.table.hosts.len() / HOSTS_PER_ALLOWED_DRAIN).max(1) => {
                self.status_message = "use 'peermon drain' to drain more than a fifth of all hosts".to_owned();
            }
            KeyCode::Char('d') => self.mode = InputMode::Drain(targets, String::new()),
            KeyCode::Char('u') => self.mode = InputMode::Undrain(targets),
            KeyCode::Char('?' | 'h') => {
                let keys: String = KEY_HELP.iter().map(|(key, action)| format!("{key:<16}{action}\n")).collect();
                self.mode = InputMode::Pager(Pager::new(keys + LEGEND), None);
            }
            KeyCode::Char('r') => return EventLoopAction::Refresh,
            KeyCode::Char('q') | KeyCode::F(10) => return EventLoopAction::Quit,
            KeyCode::Esc => {
                if self.listing.search.is_empty() && self.listing.tagged_hosts.is_empty() {
                    self.listing.filters.clear();
                }
                self.listing.tagged_hosts.clear();
                self.listing.set_search(String::new());
            }
            _ => self.scroll(key),
        }
        EventLoopAction::None
    }

    fn scroll(&mut self, key: KeyCode) {
        if let InputMode::Pager(pager, _) = &mut self.mode {
            pager.scroll(key);
        } else if self.listing.view == View::Jobs {
            self.jobs.scroll(key);
        } else if let Some(rows) = scroll_delta(key, self.area.height.into()) {
            self.listing.select(self.listing.cursor.saturating_add_signed(rows));
        }
    }

    fn sort_by_adjacent_column(&mut self, step: isize) {
        let columns = table::columns(&self.listing, self.area.width.into());
        let keys: Vec<SortKey> = columns.iter().filter_map(|(column, _)| column.sort_key()).collect();
        let index =
            keys.iter().position(|key| *key == self.listing.sort).map_or(0, |index| index.wrapping_add_signed(step));
        if let Some(key) = keys.get(index) {
            self.listing.sort_by(*key);
        }
    }

    pub fn handle_mouse(&mut self, mouse: MouseEvent) {
        match mouse.kind {
            MouseEventKind::ScrollUp => self.scroll(KeyCode::Up),
            MouseEventKind::ScrollDown => self.scroll(KeyCode::Down),
            MouseEventKind::Down(MouseButton::Left)
                if matches!(self.mode, InputMode::Table) && self.listing.view != View::Jobs =>
            {
                if (self.area.y..self.area.bottom()).contains(&mouse.row) {
                    self.listing.select(self.first_row + usize::from(mouse.row - self.area.y));
                } else if self.area.y.checked_sub(1) == Some(mouse.row) && self.listing.view == View::Hosts {
                    let columns = table::columns(&self.listing, self.area.width.into());
                    let x = mouse.column.saturating_sub(self.area.x);
                    if let Some(key) = table::column_at(&columns, x.into()).and_then(table::Column::sort_key) {
                        self.listing.sort_by(key);
                    }
                }
            }
            _ => {}
        }
    }

    pub fn draw(&mut self, now: Timestamp, area: Rect, buffer: &mut Buffer) {
        if area.is_empty() {
            return;
        }
        self.window = area;
        let width = self.width();
        let draw_line = |buffer: &mut Buffer, y: u16, text: &str, modifier: Modifier| {
            table::draw_text(
                buffer,
                area.x,
                y,
                &format!("{text:width$}"),
                width,
                Style::reset().add_modifier(modifier),
            );
        };

        let (panels, _) = self.detail_panels();
        if let InputMode::Pager(pager, _) = &mut self.mode {
            let error_line_height = u16::from(self.error.is_some());
            let body = Rect {
                y: area.y + error_line_height,
                height: area.height.saturating_sub(error_line_height + 1),
                ..area
            };
            let footer = pager.draw(&panels, body, buffer);
            draw_line(buffer, body.bottom(), &footer, Modifier::REVERSED);
        } else {
            self.draw_overview(now, area, buffer);
            self.theme.replace_unsupported_symbols(buffer);
        }

        if let Some(error) = &self.error {
            draw_line(buffer, area.y, error, Modifier::REVERSED | Modifier::BOLD);
        }
    }

    /// Whether the text of the details would only repeat the panel of consumers.
    pub fn panels_list_all_consumers(&self) -> bool {
        let (_, lists_all_consumers) = self.detail_panels();
        lists_all_consumers
    }

    /// The panels above a host's details, if those are open, and whether they list all consumers. They leave a third of the
    /// window for the text.
    fn detail_panels(&self) -> (Buffer, bool) {
        let window = self.window;
        let Some(name) = self.host_shown_in_details() else { return (Buffer::default(), false) };
        let namesakes = self.listing.table.hosts.iter().filter(|host| host.name == *name);
        let Some(host) = namesakes.min_by_key(|host| host.age_hundredths) else { return (Buffer::default(), false) };

        let mut panels =
            Buffer::empty(Rect::new(0, 0, window.width, (window.height / 3 * 2).max(host_pane::HEIGHT_MIN)));
        let lists_all_consumers = host_pane::draw(host, self.focused_extras(), panels.area, self.theme, &mut panels);
        self.theme.replace_unsupported_symbols(&mut panels);
        (panels, lists_all_consumers)
    }

    /// Draws the header, the table, a pane for the selected host if there is room, and the footer. Of 30 lines below
    /// the header, ten hosts take 13 with their heading and frame. A footer of one line leaves 16 for the pane.
    fn draw_overview(&mut self, now: Timestamp, window: Rect, buffer: &mut Buffer) {
        let header_height = self.listing.header().draw(window, self.theme, buffer);
        let height = usize::from(window.height - header_height);
        let table_height = self.listing.rows.len() + 1 + usize::from(FRAME_SIZE);

        let footer = self.listing.gpu_notice() + &self.filter_status_text() + &self.prompt_text();
        let spare_height = height.saturating_sub(table_height + wrap_text(&footer, self.width()).len());
        self.has_host_pane = spare_height >= host_pane::HEIGHT_MIN.into() && self.listing.selected_host().is_some();
        let footer = self.selected_problem_text() + &footer;
        let footer = wrap_text(&footer, self.width());

        let body = Rect { y: window.y + header_height, height: height.saturating_sub(footer.len()) as u16, ..window };
        let table_area = if self.has_host_pane { Rect { height: table_height as u16, ..body } } else { body };
        self.draw_table(now, table_area, buffer);
        if self.has_host_pane
            && let Some(host) = self.listing.selected_host()
        {
            let pane = Rect { y: table_area.bottom(), height: spare_height as u16, ..body };
            host_pane::draw(host, self.focused_extras(), pane, self.theme, buffer);
        }

        let lists_keys = matches!(self.mode, InputMode::Table) && self.status_message.is_empty();
        let keys = if lists_keys { self.prompt_text() } else { String::new() };
        for (y, text) in (body.bottom()..window.bottom()).zip(footer) {
            let line = if text == keys { highlight_keys(text) } else { Line::styled(text, BOLD) };
            line.render(Rect { y, height: 1, ..window }, buffer);
        }
    }

    fn draw_table(&mut self, now: Timestamp, area: Rect, buffer: &mut Buffer) {
        // In a tiny window, the frame would leave no room for the rows.
        let has_frame = area.height >= FRAME_SIZE + 2;
        let inner = if has_frame { frame().inner(area) } else { area };
        self.area = Rect { y: inner.y + 1, height: inner.height.saturating_sub(1), ..inner };
        let height = usize::from(self.area.height);
        self.listing.keep_head_visible(height);
        let cursor = self.listing.cursor;
        let row_count = self.listing.rows.len();

        if has_frame {
            let mut block = frame();
            for (view, name) in [(View::Hosts, "Hosts"), (View::Gpus, "GPUs"), (View::Jobs, "Jobs")] {
                block = block.title(title(name, if view == self.listing.view { BOLD } else { FAINT }));
            }
            if row_count > height {
                block = block.title_bottom(title(&format!("row {}/{row_count}", cursor + 1), FAINT).right_aligned());
            }
            block.render(area, buffer);
        }
        if self.listing.view == View::Jobs {
            self.jobs.draw(&self.listing, inner, self.theme, buffer);
            if has_frame && let Some(text) = self.jobs.position_text() {
                let border = Rect { y: inner.bottom(), height: 1, ..inner };
                title(&text, FAINT).right_aligned().render(border, buffer);
            }
            return;
        }

        // Scroll just enough to show the cursor and the row above it, which may be a group heading.
        self.first_row = self.first_row.min(cursor.saturating_sub(1)).max((cursor + 1).saturating_sub(height));
        self.first_row = self.first_row.min(row_count.saturating_sub(height));
        self.listing.set_gpu_table_width(usize::from(inner.width).saturating_sub(table::TAG_MARKER_WIDTH));
        table::draw(&self.listing, now, self.first_row, inner, self.theme, buffer);

        if let Some(host) = self.listing.selected_host()
            && let Some(row) = self.area.rows().nth(cursor.saturating_sub(self.first_row))
        {
            table::draw_cursor(self.listing.domain().strip(host.name.as_str()), row, buffer);
        }
    }

    /// The worst problem of the selected host, for which a narrow table has no room.
    fn selected_problem_text(&self) -> String {
        if self.listing.view != View::Hosts || self.has_host_pane {
            return String::new();
        }
        let Some(host) = self.listing.selected_host() else { return String::new() };
        let name = self.listing.domain().strip(host.name.as_str());
        Problem::current_or_at_death(host).first().map(|problem| format!("{name}  {problem}\n")).unwrap_or_default()
    }

    /// The active filters and their error, or nothing if there are none.
    fn filter_status_text(&self) -> String {
        let Listing { filters, search, search_error, matching_host_indices: matching, table, .. } = &self.listing;
        let search_text = if matches!(self.mode, InputMode::Filter) { format!("{search}_") } else { search.clone() };
        let parts: Vec<&str> =
            filters.iter().map(Filter::text).chain([&*search_text]).filter(|text| !text.is_empty()).collect();

        match search_error {
            _ if parts.is_empty() => String::new(),
            _ if self.listing.view == View::Jobs => format!("Filter: {}\n", parts.join("; ")),
            Some(error) => format!("Filter: {}\nNot applied: {error}\n", parts.join("; ")),
            None => format!(
                "Filter: {}  ({} of {})\n",
                parts.join("; "),
                matching.len(),
                format_host_count(table.hosts.len())
            ),
        }
    }

    fn prompt_text(&self) -> String {
        let list = |names: &[String]| self.listing.domain().fold(names.iter().map(String::as_str));
        match &self.mode {
            InputMode::Filter if self.listing.view == View::Jobs => {
                "Type an id, name, user, state or host  Enter keep  Esc clear".to_owned()
            }
            InputMode::Filter => "Type a name, label or expression (gpus_free > 0)  Enter keep  Esc clear".to_owned(),
            InputMode::Write(names, file) => format!("Write {} to file: {file}_  (Esc cancels)", list(names)),
            InputMode::Replace(_, file) => format!("{file} exists. Replace it? (y/N)"),
            InputMode::Drain(names, reason) => format!("Reason for draining {}: {reason}_  (Esc cancels)", list(names)),
            InputMode::Undrain(names) => format!("Undrain {}? (y/N)", list(names)),
            InputMode::Table | InputMode::Pager(..) if !self.status_message.is_empty() => self.status_message.clone(),
            InputMode::Table | InputMode::Pager(..) if self.listing.view == View::Jobs => {
                "Up/Down/Left/Right scroll  / filter  Tab hosts  ? help  q quit".to_owned()
            }
            InputMode::Table | InputMode::Pager(..) => {
                let view = if self.listing.view == View::Hosts { "GPUs" } else { "jobs" };
                let drain = if self.is_readonly { "" } else { "d drain  " };
                format!("Enter ssh  s details  / filter  Tab {view}  L group  {drain}? help  q quit")
            }
        }
    }
}

/// `text` has pairs of a key and its action, separated by two spaces.
fn highlight_keys(text: &str) -> Line<'_> {
    let pairs = text.split("  ").filter_map(|pair| pair.split_once(' '));
    pairs.flat_map(|(key, action)| [Span::styled(key, BOLD), Span::raw(format!(" {action}  "))]).collect()
}

fn apply_key_to_input(mut text: String, key: KeyCode) -> String {
    match key {
        KeyCode::Backspace => {
            text.pop();
        }
        KeyCode::Char(char) => text.push(char),
        _ => {}
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::HostTable;
    use crate::facts::{Consumers, Drain, Gpu, Gpus, HostFacts};
    use crate::model::{HistorySpan, HostHistory, HostState, HostView, MetricSeries};

    /// One host that has something to show in every panel.
    fn screen(view: View) -> Screen {
        let mut facts = HostFacts::default();
        Gpus { trouble: None, list: vec![Gpu { model: "T4".to_owned(), ..Gpu::default() }] }.add_to_facts(&mut facts);
        Drain::new("ada", "fan", 0, None).add_to_facts(&mut facts);
        Consumers::default().add_to_facts(&mut facts, usize::MAX);

        let name: HostName = "node1".parse().unwrap();
        let mut host = HostView::without_metrics(name.clone(), [10, 0, 0, 1].into(), 1);
        host.state = HostState::Fresh;
        host.cores = Some(4);
        host.load1_hundredths = Some(900);
        host.further = facts.metadata_facts;
        facts.report_facts.iter().for_each(|(number, bytes)| host.further.put(number, bytes));

        let series = MetricSeries {
            figure: "load1_tenths".to_owned(),
            mean: vec![Some(0), None, Some(u16::MAX)],
            max: Vec::new(),
        };
        let recent = HistorySpan { step_seconds: 5, ended_seconds: 0, figures: vec![series] };
        let history = HostHistory { name: name.clone(), state: "up".to_owned(), recent, day: HistorySpan::default() };

        let table = HostTable {
            own: host.id,
            interval_hundredths: 500,
            isolated: false,
            up_seconds: 0,
            hanging: Vec::new(),
            hosts: vec![host],
        };
        let listing = Listing::new(Timestamp::ZERO, table, SortKey::Name, view, Vec::new());
        let extras = Some(HostExtras { name, history: Ok(history), notes: String::new() });
        Screen { extras, ..Screen::new(listing, Theme { has_colours: true, ascii: false }, false) }
    }

    #[test]
    fn any_window_size_can_be_drawn() {
        let step = if cfg!(feature = "full-tests") { 1 } else { 4 };
        for view in [View::Hosts, View::Gpus, View::Jobs] {
            let mut screen = screen(view);
            for width in (0..20).step_by(step).chain([40, 80, 180]) {
                for height in (0..32).step_by(step).chain([60, 120]) {
                    let mut buffer = Buffer::empty(Rect::new(0, 0, width, height));
                    screen.draw(Timestamp::ZERO, buffer.area, &mut buffer);

                    let text: String = buffer.content.iter().map(|cell| cell.symbol()).collect();
                    if view != View::Jobs && width >= 80 && height >= 4 {
                        assert!(text.contains("> node1"), "{width}x{height}: {text}");
                    }

                    screen.handle_key(KeyCode::Char('s').into());
                    screen.draw(Timestamp::ZERO, buffer.area, &mut buffer);
                    screen.handle_key(KeyCode::Esc.into());
                }
            }
        }
    }
}
