//! The jobs view: each user's totals, and below them the running and waiting jobs.

use std::collections::BTreeSet;
use std::sync::Arc;

use ratatui::buffer::Buffer;
use ratatui::crossterm::event::KeyCode;
use ratatui::layout::Rect;
use ratatui::style::{Modifier, Style};

use super::listing::Listing;
use super::pager::{line_break_offset, scroll_delta, wrap_text};
use super::table::draw_text;
use super::theme::{CYAN, Theme, YELLOW};
use crate::cli::down_hosts;
use crate::cli::render::ColourStyle;
use crate::cli::render::jobs::{self, JobRow};
use crate::model::job::{JobList, JobState, JobSummary};

/// The totals take at most this part of the screen.
const SCREEN_TO_TOTALS_HEIGHT_RATIO: usize = 3;

/// The columns by which Left and Right move the jobs.
const HORIZONTAL_SCROLL_STEP: usize = 20;

/// A table column that the window's edge cuts off is hidden if at most this many of its characters would show.
const PARTIAL_COLUMN_WIDTH_MAX: usize = 10;

/// Aligns a reason with the name of its job.
const REASON_INDENT: &str = "          ";

#[derive(Debug, Default)]
pub(crate) struct JobsView {
    /// `None` before the first reply. The error is a message.
    list: Option<Result<Arc<JobList>, String>>,
    title: String,
    notices: String,
    /// These two tables start with their headings, unless they are empty.
    totals: Vec<String>,
    jobs: Vec<String>,
    table_width: usize,
    /// For each line below the heading, whether its job waits.
    job_waiting_flags: Vec<bool>,
    /// The typed filter, the number of host filters and the width for which the text was made.
    last_rendered_filters: Option<(String, usize, usize)>,
    first_row: usize,
    /// Until the user scrolls, the view keeps the first waiting job in sight.
    has_scrolled: bool,
    first_column: usize,
    page_height: usize,
}

impl JobsView {
    /// Replaces the data, keeping the scroll position.
    pub fn update(&mut self, list: Result<Arc<JobList>, String>) {
        let is_same_list = matches!((&self.list, &list), (Some(Ok(old)), Ok(new)) if Arc::ptr_eq(old, new));
        if !is_same_list {
            self.last_rendered_filters = None;
        }
        self.list = Some(list);
    }

    /// The latest list, or why it could not be fetched.
    pub(super) fn list(&self) -> Option<Result<&JobList, &String>> {
        self.list.as_ref().map(Result::as_deref)
    }

    pub(super) fn scroll(&mut self, key: KeyCode) {
        match key {
            KeyCode::Left => self.first_column = self.first_column.saturating_sub(HORIZONTAL_SCROLL_STEP),
            KeyCode::Right => self.first_column += HORIZONTAL_SCROLL_STEP,
            _ => {
                self.first_row = self.first_row.saturating_add_signed(scroll_delta(key, self.page_height).unwrap_or(0));
                self.has_scrolled |= scroll_delta(key, self.page_height).is_some();
            }
        }
    }

    /// The visible part of the list, unless all of it fits.
    pub(super) fn position_text(&self) -> Option<String> {
        let line_count = self.job_waiting_flags.len();
        if line_count <= self.page_height {
            return None;
        }
        if self.page_height == 0 {
            return Some(format!("no room for {line_count} lines"));
        }
        Some(format!("lines {}-{} of {line_count}", self.first_row + 1, self.first_row + self.page_height))
    }

    pub fn render_as_text(&mut self, listing: &Listing) -> String {
        self.render(listing, usize::MAX);
        let title = self.notices.lines().fold(self.title.clone(), |text, notice| text + "\n" + notice);
        let parts = [title, self.totals.join("\n"), self.jobs.join("\n")];
        parts.into_iter().filter(|part| !part.is_empty()).collect::<Vec<_>>().join("\n\n") + "\n"
    }

    /// Draws the title, notices, totals and the jobs' heading, and then one page of jobs in the height that remains.
    /// Only the jobs scroll, and their heading follows them sideways.
    pub(super) fn draw(&mut self, listing: &Listing, area: Rect, theme: Theme, buffer: &mut Buffer) {
        self.render(listing, area.width.into());
        let width = usize::from(area.width);
        let height = usize::from(area.height);
        self.first_column = self.first_column.min(self.table_width.saturating_sub(width));
        let first_column = self.first_column;
        let visible_width = self.width_of_whole_columns(width);

        let plain = Style::new();
        let bold = Style::new().add_modifier(Modifier::BOLD);
        let mut lines = vec![(self.title.as_str(), plain)];
        lines.extend(wrap_text(&self.notices, width).into_iter().map(|line| (line, theme.foreground(YELLOW))));

        let totals_pane_height = self.totals.len().min((height / SCREEN_TO_TOTALS_HEIGHT_RATIO).max(2));
        let more_users_text = format!("({} more users)", self.totals.len() - totals_pane_height);
        if let (Some((heading, totals)), Some(jobs_heading)) =
            (self.totals[..totals_pane_height].split_first(), self.jobs.first())
        {
            lines.extend([("", plain), (heading.as_str(), bold)]);
            lines.extend(totals.iter().map(|line| (line.as_str(), plain)));
            lines.push((if totals_pane_height < self.totals.len() { &more_users_text } else { "" }, plain));
            lines.push((visible_part(jobs_heading, first_column, visible_width), bold));
        }

        self.page_height = height.saturating_sub(lines.len());
        if !self.has_scrolled {
            // If the first waiting job is beyond the first page, scroll until it is a third of the way down.
            let first_waiting = self.job_waiting_flags.iter().position(|is_waiting| *is_waiting).unwrap_or(0);
            self.first_row = if first_waiting < self.page_height { 0 } else { first_waiting - self.page_height / 3 };
        }
        self.first_row = self.first_row.min(self.job_waiting_flags.len().saturating_sub(self.page_height));
        let rows = self.jobs.iter().skip(1).zip(&self.job_waiting_flags).skip(self.first_row).take(self.page_height);
        let waiting = theme.foreground(CYAN);
        for (line, is_waiting) in rows {
            let line_width = if line.starts_with(REASON_INDENT) { width } else { visible_width };
            lines.push((visible_part(line, first_column, line_width), if *is_waiting { waiting } else { plain }));
        }

        for (y, (text, style)) in (area.y..area.bottom()).zip(lines) {
            draw_text(buffer, area.x, y, text, width, style);
        }
    }

    /// How much of `width` the jobs can use without ending in a fragment of a column.
    fn width_of_whole_columns(&self, width: usize) -> usize {
        // A cut is between two columns if the next two characters are blank in the heading and in every job's line.
        // Choose the widest such cut near the edge, or else the edge itself.
        let is_between_columns = |width: &usize| {
            let mut jobs = self.jobs.iter().filter(|line| !line.starts_with(REASON_INDENT));
            jobs.all(|line| visible_part(line, self.first_column + width, 2).trim().is_empty())
        };
        (width.saturating_sub(PARTIAL_COLUMN_WIDTH_MAX)..=width).rfind(is_between_columns).unwrap_or(width)
    }

    /// Makes the text if the data or the filters have changed. Host filters select among the running jobs only.
    fn render(&mut self, listing: &Listing, width: usize) {
        let filters = Some((listing.search.trim().to_lowercase(), listing.filters.len(), width));
        if self.last_rendered_filters == filters {
            return;
        }

        let list = match &self.list {
            Some(Ok(list)) => Arc::clone(list),
            _ => Arc::default(),
        };
        let passes_host_filters = |host: &&_| listing.filters.iter().all(|filter| filter.evaluate(host) == Some(true));
        let hosts: BTreeSet<_> =
            listing.table.hosts.iter().filter(passes_host_filters).map(|host| &host.name).collect();
        // A job that runs on no host, such as a waiting one, passes every host filter.
        let is_on_selected_host = |job: &JobSummary| {
            listing.filters.is_empty() || job.hosts.is_empty() || job.hosts.iter().any(|host| hosts.contains(host))
        };

        let matches = listing.typed_filter().jobs(&list.jobs);
        let is_match = |index: usize| matches.as_ref().map_or(true, |matches| matches[index]);
        let matching_jobs =
            list.jobs.iter().enumerate().filter(|(index, job)| is_on_selected_host(job) && is_match(*index));
        let domain = listing.domain();
        let rows: Vec<JobRow<'_>> = matching_jobs.map(|(_, job)| JobRow { domain, ..job.into() }).collect();

        let lines = |table: String| table.lines().map(str::to_owned).collect();
        self.totals = lines(jobs::format_totals(&jobs::totals_by_user(&rows), ColourStyle::Plain));
        self.jobs = lines(jobs::format_table(&rows, true, ColourStyle::Plain));
        self.job_waiting_flags = rows.iter().map(|row| row.summary.state == JobState::Waiting).collect();
        let notices = down_hosts::job_notices(&list, &listing.table);
        self.notices = notices.iter().map(|notice| format!("Note: {notice}\n")).collect();
        if let Err(error) = &matches {
            self.notices += &format!("Filter not applied: {error}\n");
        }

        let waiting = self.job_waiting_flags.iter().filter(|is_waiting| **is_waiting).count();
        let counts = format!("{} running, {waiting} waiting", rows.len() - waiting);
        self.title = match &self.list {
            None => "Asking the hosts for their jobs...".to_owned(),
            Some(Err(message)) => format!("Cannot list jobs: {message}"),
            Some(Ok(_)) if rows.len() < list.jobs.len() => {
                format!("{} of {} jobs: {counts}", rows.len(), list.jobs.len())
            }
            Some(Ok(_)) => format!("{} job{}: {counts}", rows.len(), if rows.len() == 1 { "" } else { "s" }),
        };
        self.last_rendered_filters = filters;

        if widest_line(&self.jobs) > width {
            self.move_reasons_below_jobs(width);
        }
        self.table_width = widest_line(&self.jobs);
    }

    /// Moves each job's REASON to indented lines below it, for a table that is wider than the window.
    fn move_reasons_below_jobs(&mut self, width: usize) {
        let Some(heading) = self.jobs.first().and_then(|heading| heading.strip_suffix("REASON")) else { return };
        let mut lines = vec![heading.trim_end().to_owned()];
        let mut waiting_flags = Vec::new();
        for (line, is_waiting) in self.jobs[1..].iter().zip(&self.job_waiting_flags) {
            let (job, reason) = line.split_at(line_break_offset(line, heading.len()).unwrap_or(line.len()));
            lines.push(job.trim_end().to_owned());
            for part in wrap_text(reason, width.saturating_sub(REASON_INDENT.len())) {
                lines.push(format!("{REASON_INDENT}{part}"));
            }
            waiting_flags.resize(lines.len() - 1, *is_waiting);
        }
        self.jobs = lines;
        self.job_waiting_flags = waiting_flags;
    }
}

fn widest_line(lines: &[String]) -> usize {
    lines.iter().map(|line| line.chars().count()).max().unwrap_or(0)
}

fn visible_part(line: &str, first_column: usize, width: usize) -> &str {
    let rest = skip_chars(line, first_column);
    &rest[..rest.len() - skip_chars(rest, width).len()]
}

fn skip_chars(line: &str, count: usize) -> &str {
    line.char_indices().nth(count).map_or("", |(offset, _)| &line[offset..])
}
