//! Filters, sorts and groups the rows of `peermon top`, and tracks the selection.
//!
//! Rows move at each refresh, so the cursor follows a host instead of a position. For example, the user moves to lab3,
//! which makes it the *chosen* row. If a refresh hides lab3, the cursor goes to the first row and follows that host. It
//! returns when lab3 is listed again.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use clap::ValueEnum;

use super::header::Header;
use super::table::ColumnContents;
use crate::cli::down_hosts;
use crate::cli::render::fold::CommonDomain;
use crate::cli::render::gpus::{self, GpuRow};
use crate::cli::search::Search;
use crate::cli::trends::LoadTrendByHost;
use crate::client::HostTable;
use crate::facts::{Gpus, UserPresence};
use crate::model::parse::hostlist::natural_order;
use crate::model::{HostName, HostView, NodeId, Timestamp};
use crate::scheduler::placement::{Filter, Policy, SelectionCriteria, rank};

/// The order of the hosts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum SortKey {
    /// Best host first
    #[default]
    Best,
    /// By name
    Name,
    /// Highest load per core first
    Load,
    /// Least available memory first
    Memory,
    /// Most free GPUs first
    Gpus,
    /// Most users first
    Users,
    /// Oldest metrics first
    Age,
}

/// What the table lists.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum View {
    /// One row per host
    Hosts,
    /// One row per GPU
    Gpus,
    /// One row per running or waiting job, with totals per user
    Jobs,
}

impl View {
    /// The view that Tab leads to.
    pub(super) fn next(self) -> Self {
        match self {
            Self::Hosts => Self::Gpus,
            Self::Gpus => Self::Jobs,
            Self::Jobs => Self::Hosts,
        }
    }
}

/// One line of the table. Numbers are indices into the host table.
#[derive(Debug)]
pub(crate) enum Row {
    Group { title: String, hosts: Vec<usize> },
    Host(usize),
    Gpu { host: usize, text: String, gpu: Box<GpuRow> },
}

/// Identifies a row while the rows move. It holds a name, because the id of a down host changes when the daemon restarts.
#[derive(Clone, Debug)]
struct Anchor {
    host: HostName,
    /// The position among the rows of that host.
    offset: usize,
}

/// The host table and its arrangement on screen.
#[derive(Debug)]
pub(crate) struct Listing {
    pub table: HostTable,
    pub trends: LoadTrendByHost,
    pub fetched_at: Timestamp,
    pub sort: SortKey,
    is_reversed: bool,
    pub view: View,
    group: Option<String>,
    /// The filters from the command line.
    pub filters: Vec<Filter>,
    /// The typed filter. It has no effect while it is invalid.
    pub search: String,
    pub search_error: Option<String>,
    /// The GPUs of each host that the typed filter matches. `None` unless it is valid and filters the GPU view.
    matching_gpus: Option<Vec<Vec<GpuRow>>>,
    host_indices_by_name: Vec<usize>,
    pub matching_host_indices: Vec<usize>,
    pub rows: Vec<Row>,
    pub gpu_heading: String,
    /// The width for which the GPU table is laid out.
    gpu_table_width: usize,
    pub cursor: usize,
    /// The row that the user chose. The cursor is on it whenever it is listed.
    chosen: Option<Anchor>,
    /// The row under the cursor, which the cursor follows while no chosen row is listed.
    current: Option<Anchor>,
    pub tagged_hosts: BTreeSet<NodeId>,
    /// These two depend on every host, so they are not computed again for each key.
    header: OnceCell<Header>,
    column_contents: OnceCell<ColumnContents>,
}

impl Listing {
    pub fn new(fetched_at: Timestamp, table: HostTable, sort: SortKey, view: View, filters: Vec<Filter>) -> Self {
        let mut listing = Self {
            table,
            trends: LoadTrendByHost::new(),
            fetched_at,
            sort,
            is_reversed: false,
            view,
            group: None,
            filters,
            search: String::new(),
            search_error: None,
            matching_gpus: None,
            host_indices_by_name: Vec::new(),
            matching_host_indices: Vec::new(),
            rows: Vec::new(),
            gpu_heading: String::new(),
            gpu_table_width: usize::MAX,
            cursor: 0,
            chosen: None,
            current: None,
            tagged_hosts: BTreeSet::new(),
            header: OnceCell::new(),
            column_contents: OnceCell::new(),
        };

        listing.sort_indices_by_name();
        listing.refresh_rows_and_cursor();
        listing
    }

    /// Replaces the data, keeping the selection and tags.
    pub fn update(&mut self, now: Timestamp, table: HostTable, trends: LoadTrendByHost) {
        self.table = table;
        self.trends = trends;
        self.fetched_at = now;
        self.header.take();
        self.column_contents.take();
        self.sort_indices_by_name();
        self.refresh_rows_and_cursor();
    }

    pub(super) fn header(&self) -> &Header {
        self.header.get_or_init(|| Header::new(self))
    }

    pub(super) fn column_contents(&self) -> &ColumnContents {
        self.column_contents.get_or_init(|| ColumnContents::new(&self.table.hosts))
    }

    pub fn set_gpu_table_width(&mut self, width: usize) {
        if self.gpu_table_width != width {
            self.gpu_table_width = width;
            self.build_rows();
        }
    }

    /// Sorts by `sort`, or reverses the order if that is the current key.
    pub fn sort_by(&mut self, sort: SortKey) {
        self.is_reversed = self.sort == sort && !self.is_reversed;
        self.sort = sort;
        self.restart_at_first_row();
    }

    pub fn set_search(&mut self, text: String) {
        self.search = text;
        self.header.take();
        self.refresh_rows_and_cursor();

        // The row under the cursor becomes the chosen one if the user had chosen any, or if the filter finds exactly
        // one host. It then stays selected when the filter is cleared.
        let has_found_one = !self.search.is_empty() && self.matching_host_indices.len() == 1;
        if (self.chosen.is_some() || has_found_one) && self.view != View::Jobs {
            self.chosen = self.current.clone();
        }
    }

    /// A filter for hosts means nothing for jobs, so it is cleared between those views.
    pub fn set_view(&mut self, view: View) {
        if (view == View::Jobs) != (self.view == View::Jobs) {
            self.search.clear();
        }
        self.view = view;
        self.current = None;
        self.header.take();
        self.refresh_rows_and_cursor();
    }

    pub(super) fn typed_filter(&self) -> Search<'_> {
        Search { text: &self.search, table: &self.table, show_users: true }
    }

    /// A line that names the down hosts whose GPUs the GPU view lacks, or nothing.
    pub(super) fn gpu_notice(&self) -> String {
        if self.view != View::Gpus {
            return String::new();
        }
        let notice = down_hosts::gpu_notice(&self.table.hosts, &self.table);
        notice.map(|notice| format!("Note: {notice}\n")).unwrap_or_default()
    }

    /// The domain that the screen omits from host names.
    pub fn domain(&self) -> CommonDomain<'_> {
        CommonDomain::of(&self.table.hosts)
    }

    pub fn labels(&self) -> BTreeSet<&str> {
        self.table.hosts.iter().flat_map(|host| &host.labels).map(|label| label.key()).collect()
    }

    /// Groups by `label`. Fails if no host has it.
    pub fn group_by(&mut self, label: &str) -> Result<(), String> {
        let label = label.trim_prefix("label.");
        let known_labels = Vec::from_iter(self.labels());
        let Some(key) = known_labels.iter().find(|key| key.eq_ignore_ascii_case(label)) else {
            let known_labels = if known_labels.is_empty() { "none".to_owned() } else { known_labels.join(", ") };
            return Err(format!("no host has the label '{}' (known labels: {known_labels})", label.escape_debug()));
        };

        self.group = Some((*key).to_owned());
        self.restart_at_first_row();
        Ok(())
    }

    /// Groups by the next label, or by none after the last.
    pub fn group_by_next_label(&mut self) {
        let next = self.labels().into_iter().find(|key| Some(*key) > self.group.as_deref()).map(str::to_owned);
        self.group = next;
        self.restart_at_first_row();
    }

    /// The host in `row`, unless that is a group heading.
    pub fn host(&self, row: usize) -> Option<&HostView> {
        match self.rows.get(row)? {
            Row::Host(host) | Row::Gpu { host, .. } => Some(&self.table.hosts[*host]),
            Row::Group { .. } => None,
        }
    }

    /// Moves the cursor to `row` as the user's choice.
    pub fn select(&mut self, row: usize) {
        self.move_cursor(row);
        if self.current.is_some() {
            self.chosen = self.current.clone();
        }
    }

    /// Keeps the table from scrolling to follow a host that the user has not chosen. If such a host takes the cursor
    /// beyond the first `height` rows, the cursor returns to the top.
    pub fn keep_head_visible(&mut self, height: usize) {
        if self.cursor >= height && self.find_row(self.chosen.as_ref()).is_none() {
            self.move_cursor(0);
        }
    }

    /// Moves the cursor to `row`. A group heading is skipped in the direction of travel, or downwards if it is the
    /// first row.
    fn move_cursor(&mut self, row: usize) {
        let row = row.min(self.rows.len().saturating_sub(1));
        self.cursor = match self.rows.get(row) {
            Some(Row::Group { .. }) if (1..self.cursor).contains(&row) => row - 1,
            Some(Row::Group { .. }) => row + 1,
            _ => row,
        };
        self.current = self.selected_host().map(|host| Anchor {
            host: host.name.clone(),
            offset: self.row_indices_of_host(&host.name).take_while(|row| *row < self.cursor).count(),
        });
    }

    pub fn selected_host(&self) -> Option<&HostView> {
        self.host(self.cursor)
    }

    /// The names of the tagged hosts, or of the selected host if none is tagged.
    pub fn tagged_or_selected_host_names(&self) -> Vec<String> {
        if self.tagged_hosts.is_empty() {
            return self.selected_host().iter().map(|host| host.name.to_string()).collect();
        }
        let tagged_hosts = self.table.hosts.iter().filter(|host| self.tagged_hosts.contains(&host.id));
        tagged_hosts.map(|host| host.name.to_string()).collect()
    }

    pub fn age_seconds(&self, now: Timestamp, host: &HostView) -> u64 {
        (Duration::from_millis(host.age_hundredths.saturating_mul(10)) + now.since(self.fetched_at)).as_secs()
    }

    fn row_indices_of_host(&self, name: &HostName) -> impl Iterator<Item = usize> {
        (0..self.rows.len()).filter(move |row| self.host(*row).is_some_and(|host| host.name == *name))
    }

    fn find_row(&self, anchor: Option<&Anchor>) -> Option<usize> {
        let Anchor { host, offset } = anchor?;
        // If the host has fewer rows than before, this is its last one.
        self.row_indices_of_host(host).take(offset + 1).last()
    }

    fn restart_at_first_row(&mut self) {
        self.chosen = None;
        self.current = None;
        self.refresh_rows_and_cursor();
    }

    /// Starts from the previous order, which a refresh rarely changes, so this usually takes one pass.
    fn sort_indices_by_name(&mut self) {
        let hosts = &self.table.hosts;
        if self.host_indices_by_name.len() != hosts.len() {
            self.host_indices_by_name = (0..hosts.len()).collect();
        }
        self.host_indices_by_name.sort_by(|a, b| {
            let (a, b) = (&hosts[*a], &hosts[*b]);
            natural_order(a.name.as_str(), b.name.as_str()).then(a.id.cmp(&b.id))
        });
    }

    fn refresh_rows_and_cursor(&mut self) {
        // The jobs view has its own rows. The selected host is kept for when the user switches back.
        if self.view == View::Jobs {
            self.rows.clear();
            self.search_error = None;
            self.matching_host_indices =
                (0..self.table.hosts.len()).filter(|index| self.passes_filters(*index)).collect();
            return;
        }

        self.filter_and_sort();
        self.build_rows();
        let row = self.find_row(self.chosen.as_ref()).or_else(|| self.find_row(self.current.as_ref()));
        self.move_cursor(row.unwrap_or(0));
    }

    fn passes_filters(&self, index: usize) -> bool {
        self.filters.iter().all(|filter| filter.evaluate(&self.table.hosts[index]) == Some(true))
    }

    /// For each host, whether the typed filter matches it or, in the GPU view, one of its GPUs.
    fn apply_search(&mut self) -> Result<Vec<bool>, String> {
        self.matching_gpus = None;
        if self.view != View::Gpus || self.search.trim().is_empty() {
            return self.typed_filter().hosts();
        }

        let matching_gpus = self.typed_filter().gpus()?;
        Ok(self.matching_gpus.insert(matching_gpus).iter().map(|gpus| !gpus.is_empty()).collect())
    }

    fn filter_and_sort(&mut self) {
        let search_matches = self.apply_search();
        let is_match =
            |index: &usize| search_matches.as_ref().map_or(true, |flags| flags[*index]) && self.passes_filters(*index);
        self.matching_host_indices = self.host_indices_by_name.iter().copied().filter(is_match).collect();
        self.search_error = search_matches.err();

        let hosts = &self.table.hosts;
        // The sorts are stable, so names break ties.
        let keys: Vec<f64> = hosts.iter().map(|host| sort_value(self.sort, host)).collect();
        self.matching_host_indices.sort_by(|a, b| keys[*b].total_cmp(&keys[*a]));
        if self.sort == SortKey::Best {
            let ranking = rank(hosts, &SelectionCriteria::unfiltered(Policy::Balanced { tie_tolerance: 0.0 }), 0);
            let rank_by_host: BTreeMap<NodeId, usize> =
                ranking.eligible.iter().map(|ranked| ranked.host.id).zip(0..).collect();
            self.matching_host_indices
                .sort_by_cached_key(|index| rank_by_host.get(&hosts[*index].id).copied().unwrap_or(usize::MAX));
        }
        if self.is_reversed {
            self.matching_host_indices.reverse();
        }

        // A down host shows no readings, so it is last in either direction.
        if matches!(self.sort, SortKey::Load | SortKey::Memory | SortKey::Gpus | SortKey::Users) {
            self.matching_host_indices.sort_by_key(|index| !hosts[*index].state.is_available());
        }
    }

    fn build_rows(&mut self) {
        let hosts = &self.table.hosts;
        let domain = CommonDomain::of(hosts);
        let gpu_rows = |index: &usize| {
            let mut rows = match &self.matching_gpus {
                Some(matching_gpus) => matching_gpus[*index].clone(),
                None => gpus::rows(&hosts[*index]),
            };
            for gpu in &mut rows {
                gpu.host = domain.strip(&gpu.host).to_owned();
            }
            rows
        };
        let group_label_value = |index: &usize| {
            hosts[*index]
                .labels
                .iter()
                .find(|label| Some(label.key()) == self.group.as_deref())
                .map(|label| label.value())
        };

        let mut listed_indices = self.matching_host_indices.clone();
        listed_indices.retain(|index| self.view == View::Hosts || !gpu_rows(index).is_empty());
        // Bring each group together, with the hosts that lack the label last. The order within a group stays.
        listed_indices.sort_by(|a, b| match (group_label_value(a), group_label_value(b)) {
            (Some(a), Some(b)) => natural_order(a, b).then(a.cmp(b)),
            (a, b) => a.is_none().cmp(&b.is_none()),
        });

        // One table for all groups keeps the columns aligned.
        let gpu_table = gpus::format_table_within(
            self.gpu_table_width,
            &listed_indices.iter().flat_map(gpu_rows).collect::<Vec<_>>(),
        );
        let mut lines = gpu_table.lines().map(str::to_owned);
        self.gpu_heading = lines.next().unwrap_or_default();

        self.rows.clear();
        for group in listed_indices.chunk_by(|a, b| group_label_value(a) == group_label_value(b)) {
            if let Some(key) = &self.group {
                let title =
                    group_label_value(&group[0]).map_or_else(|| format!("no {key}"), |value| format!("{key}={value}"));
                self.rows.push(Row::Group { title, hosts: group.to_vec() });
            }
            for &host in group {
                match self.view {
                    View::Jobs => {}
                    View::Hosts => self.rows.push(Row::Host(host)),
                    View::Gpus => {
                        let rows = gpu_rows(&host).into_iter().zip(lines.by_ref());
                        self.rows.extend(rows.map(|(gpu, text)| Row::Gpu { host, text, gpu: Box::new(gpu) }));
                    }
                }
            }
        }
    }
}

/// Higher values sort first, and unknown ones last.
fn sort_value(sort: SortKey, host: &HostView) -> f64 {
    let value = match sort {
        SortKey::Best | SortKey::Name => None,
        SortKey::Age => Some(host.age_hundredths as f64),
        _ if !host.state.is_available() => None,
        SortKey::Load => host.load1_hundredths.map(|load| f64::from(load) / f64::from(host.cores.unwrap_or(1).max(1))),
        SortKey::Memory => host.memory_available_mib.map(|free| -f64::from(free)),
        SortKey::Gpus => Gpus::free_on(host).map(|free| free as f64),
        SortKey::Users => UserPresence::from_host(host).map(|presence| f64::from(presence.users)),
    };
    value.unwrap_or(f64::NEG_INFINITY)
}
