//! The header: the CPUs, memory, GPUs and problems of the listed hosts.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use ratatui::buffer::Buffer;
use ratatui::layout::{Constraint, Layout, Rect};
use ratatui::text::{Line, Span};
use ratatui::widgets::{LineGauge, Padding, Widget};

use super::listing::Listing;
use super::table::format_totals;
use super::theme::{BOLD, FAINT, GPU_COLOUR, GREEN, LOAD_COLOUR, MEMORY_COLOUR, NORMAL, Theme, frame, title};
use crate::cli::attention;
use crate::cli::render::units::format_host_count;
use crate::cli::render::{gpus, units};
use crate::facts::{GpuState, Severity};
use crate::model::HostView;

/// A window with fewer rows shows only a line of totals.
const FRAMED_WINDOW_HEIGHT_MIN: u16 = 14;

/// In a window with fewer rows, the problems are written on the frame.
const ROOMY_WINDOW_HEIGHT_MIN: u16 = 30;

/// A narrower gauge has no room for its capacity.
const WIDE_GAUGE_WIDTH_MIN: u16 = 34;

/// If more hosts have the same problem, they are only counted.
const NAMED_HOSTS_MAX: usize = 2;

/// The sums of a resource over the hosts that report it.
#[derive(Clone, Copy, Debug, Default)]
struct Amount {
    used: f64,
    total: f64,
}

impl Amount {
    /// Adds one host. Its use is capped at its total, because an overloaded host cannot use the CPUs of another.
    fn add(&mut self, used: f64, total: f64) {
        self.used += used.min(total);
        self.total += total;
    }
}

#[derive(Debug, Default)]
pub(super) struct Header {
    totals: String,
    cpus: Amount,
    memory_mib: Amount,
    gpus: Amount,
    /// The hosts with each problem, worst first.
    problems: BTreeMap<(Reverse<Severity>, String), Vec<String>>,
}

impl Header {
    pub fn new(listing: &Listing) -> Self {
        let indices = &listing.matching_host_indices;
        let mut header = Self { totals: format_totals(listing, indices), ..Self::default() };
        let domain = listing.domain();
        for index in indices {
            let host = &listing.table.hosts[*index];
            for (severity, name) in attention::reasons(host, &listing.table) {
                header
                    .problems
                    .entry((Reverse(severity), name))
                    .or_default()
                    .push(domain.strip(host.name.as_str()).to_owned());
            }
            if host.state.is_available() {
                header.add_resources(host);
            }
        }
        header.problems.values_mut().for_each(|hosts| hosts.sort_unstable());
        header
    }

    fn add_resources(&mut self, host: &HostView) {
        if let Some((load, cores)) = host.load1_hundredths.zip(host.cores) {
            self.cpus.add(f64::from(load) / 100.0, cores.into());
        }
        if let Some((available, total)) = host.memory_available_mib.zip(host.memory_total_mib) {
            self.memory_mib.add(total.saturating_sub(available).into(), total.into());
        }
        for gpu in gpus::rows(host) {
            match gpu.state {
                GpuState::Reserved | GpuState::Busy => self.gpus.add(1.0, 1.0),
                GpuState::Free | GpuState::Unavailable => self.gpus.add(0.0, 1.0),
                GpuState::Failed | GpuState::Unknown => {}
            }
        }
    }

    /// Draws at the top of `window`, and returns the number of rows used.
    pub fn draw(&self, window: Rect, theme: Theme, buffer: &mut Buffer) -> u16 {
        if window.height < FRAMED_WINDOW_HEIGHT_MIN {
            Line::raw(&self.totals).render(window, buffer);
            return 1;
        }

        let is_roomy = window.height >= ROOMY_WINDOW_HEIGHT_MIN;
        let area = Rect { height: if is_roomy { 4 } else { 3 }, ..window };
        let block = frame().title(title(&self.totals, BOLD)).padding(Padding::horizontal(1));
        let inner = block.inner(area);
        block.render(area, buffer);

        self.draw_gauges(Rect { height: 1, ..inner }, theme, buffer);
        self.problem_line(theme).render(Rect { x: area.x + 1, y: inner.y + 1, height: 1, ..inner }, buffer);
        area.height
    }

    fn draw_gauges(&self, area: Rect, theme: Theme, buffer: &mut Buffer) {
        let mut gauges = vec![
            ("CPUs", self.cpus, self.cpus.total.to_string(), LOAD_COLOUR),
            ("Memory", self.memory_mib, units::format_bytes((self.memory_mib.total as u64) << 20), MEMORY_COLOUR),
        ];
        if self.gpus.total > 0.0 {
            gauges.push(("GPUs", self.gpus, self.gpus.total.to_string(), GPU_COLOUR));
        }

        let (used_symbol, free_symbol) = theme.bar_symbols();
        let areas = Layout::horizontal(vec![Constraint::Fill(1); gauges.len()]).spacing(3).split(area);
        for ((name, amount, capacity, colour), area) in gauges.into_iter().zip(areas.iter()) {
            let name = Span::styled(name, BOLD);
            if amount.total == 0.0 {
                (name + Span::raw(" unknown")).render(*area, buffer);
                continue;
            }

            let ratio = amount.used / amount.total;
            let mut label = name + Span::raw(format!(" {:3.0}%", ratio * 100.0));
            if area.width >= WIDE_GAUGE_WIDTH_MIN {
                label.push_span(format!(" of {capacity}"));
            }
            LineGauge::default()
                .ratio(ratio)
                .label(label)
                .filled_symbol(used_symbol)
                .filled_style(theme.foreground(colour))
                .unfilled_symbol(free_symbol)
                .unfilled_style(FAINT)
                .render(*area, buffer);
        }
    }

    fn problem_line(&self, theme: Theme) -> Line<'_> {
        let count: usize = self.problems.values().map(Vec::len).sum();
        if count == 0 {
            return title("No problems reported", theme.foreground(GREEN));
        }

        let mut line = title(&format!("{count} problem{}", if count == 1 { "" } else { "s" }), BOLD);
        for ((Reverse(severity), name), hosts) in &self.problems {
            let hosts = if hosts.len() > NAMED_HOSTS_MAX { format_host_count(hosts.len()) } else { hosts.join(", ") };
            line.push_span(Span::styled(format!(" {name}"), theme.severity(*severity)));
            line.push_span(Span::styled(format!(" ({hosts}) "), NORMAL));
        }
        line
    }
}
