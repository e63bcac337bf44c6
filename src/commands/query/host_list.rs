//! The default mode of `peermon query`: lists hosts, best first.

use super::args::{FieldArg, QueryArgs};
use crate::cli::console::Console;
use crate::cli::down_hosts;
use crate::cli::exit::{Exit, Failure};
use crate::cli::host_query::option_checks::mistaken_free_field_warning;
use crate::cli::host_query::shortage::HostCounts;
use crate::cli::host_query::{HostQuery, HostTableReply};
use crate::cli::host_table::{isolation_warning, local_host};
use crate::cli::render::fold::CommonDomain;
use crate::cli::render::names::HostNamingMode;
use crate::cli::render::{self, ColourStyle, table};
use crate::cli::watch::RenderedOutput;
use crate::client::HostTable;
use crate::config::values::{Count, WaitTime};
use crate::facts::{FIELDS, Field, GpuRequest};
use crate::launch::reserve::HostSelectionRound;
use crate::launch::reserve::listing::wait_for_hosts;
use crate::model::{BlockedOperation, HostView};
use crate::scheduler::placement::RankedHost;
use crate::scheduler::placement::{Filter, Ranking, SortKey};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Format {
    Table,
    Names,
    Folded,
    Json,
    Csv,
    Count,
}

pub(super) struct HostListing {
    format: Format,
    /// The columns, or the format's default ones if empty.
    fields: Vec<Field>,
    naming: HostNamingMode,
    style: ColourStyle,
    query: HostQuery,
    count: Option<usize>,
    sort: Vec<SortKey>,
    include_unavailable: bool,
    only_self: bool,
    /// The reply that ended `--wait`, until it is rendered.
    awaited_reply: Option<HostTableReply>,
}

impl HostListing {
    /// Validates the options. With `--wait`, it returns once enough hosts are eligible.
    pub fn prepare(format: Format, args: &QueryArgs, console: &Console) -> Result<Self, Failure> {
        let query = HostQuery::from_args(&args.choose, &args.client, console)?;
        if format == Format::Names && !args.fields.is_empty() {
            let hint = "use --output csv for machine-readable columns";
            return Err(Failure::new(Exit::Usage, "--fields cannot be used with --output names", hint));
        }

        let fields = args.fields.iter().filter_map(|field| match field {
            FieldArg::Help => None,
            FieldArg::Field(field) => Some(*field),
        });
        let mut list = Self {
            format,
            fields: fields.collect(),
            naming: if args.ip { HostNamingMode::Addresses } else { HostNamingMode::Names },
            style: args.colour_style(console),
            query,
            count: args.num.map(|Count(count)| count as usize),
            sort: args.sort.clone(),
            include_unavailable: args.all || args.choose.filters.iter().any(Filter::matches_only_unavailable_hosts),
            only_self: args.only_self,
            awaited_reply: None,
        };
        if let Some(limit) = args.wait {
            list.wait(args.choose.gpu.as_ref(), limit, console)?;
        }
        Ok(list)
    }

    fn wait(&mut self, gpus: Option<&GpuRequest>, limit: Option<WaitTime>, console: &Console) -> Result<(), Failure> {
        let mut count = self.count.unwrap_or(1);
        if self.only_self {
            let table = self.query.fetch_host_table()?.table;
            self.query.add_filter(&format!("name == '{}'", local_host(&table)?.name));
            count = 1;
        }

        // The closures exist for callers that wait for CPUs. A listing always needs `count` hosts and no CPUs. After
        // the wait, the query selects only the hosts that were obtained.
        let choose_hosts = |_: &HostQuery, _: &mut HostSelectionRound<'_>| count;
        let count_missing_cpus = |_: &[RankedHost<'_>]| 0;
        let (reply, _) =
            wait_for_hosts(&mut self.query, gpus, limit, count, choose_hosts, count_missing_cpus, console)?;
        self.awaited_reply = Some(reply);
        Ok(())
    }

    pub fn fetch(&mut self) -> Result<RenderedOutput, Failure> {
        let reply = match self.awaited_reply.take() {
            Some(reply) => reply,
            None => self.query.fetch_and_check_options()?,
        };
        Ok(self.render(reply))
    }

    fn render(&self, reply: HostTableReply) -> RenderedOutput {
        let HostTableReply { mut table, mut warnings, .. } = reply;
        // Add the down hosts that only the history knows, except with `-I`, because their addresses may be unknown.
        if self.include_unavailable && !self.only_self && self.naming == HostNamingMode::Names {
            down_hosts::append_expired_hosts(&self.query, &mut table);
        }

        let ranking = self.query.rank(&table);
        let is_selected = |host: &&HostView| !self.only_self || host.id == table.own;
        let mut rows: Vec<&HostView> = ranking.eligible.iter().map(|ranked| ranked.host).filter(is_selected).collect();
        let eligible = rows.len();
        if self.include_unavailable {
            rows.extend(self.query.unavailable_hosts(&ranking, &table).into_iter().filter(is_selected));
        }
        SortKey::sort(&self.sort, &mut rows);
        rows.truncate(self.count.unwrap_or(usize::MAX));

        let fields = if self.fields.is_empty() { &FIELDS[..] } else { &self.fields };
        let text = match self.format {
            Format::Table => {
                let columns = table::columns_to_show(&self.fields, self.naming, &table.hosts);
                // Columns that the user has selected are printed whole.
                let domain =
                    if self.fields.is_empty() { CommonDomain::of(&table.hosts) } else { CommonDomain::default() };
                table::hosts_without_domain(&rows, &columns, domain, self.style)
            }
            Format::Names => render::names::hosts(&rows, self.naming),
            Format::Folded => folded_host_list(&rows, self.naming),
            Format::Json => {
                let local_name = table.own_host().map(|host| &host.name);
                render::json::hosts(local_name, table.interval_hundredths, &rows, fields)
            }
            Format::Csv => render::csv::hosts(&rows, fields),
            Format::Count => format!("{}\n", rows.len()),
        };

        let format_blocked_io_warning = |blocked: &BlockedOperation| {
            format!(
                "{} has been blocked for {}; run 'peermon status'",
                blocked.what,
                render::units::format_age(blocked.since_hundredths)
            )
        };
        warnings.extend(isolation_warning(&table).map(str::to_owned));
        if self.sort.iter().any(|key| key.is_field("free")) {
            warnings.extend(mistaken_free_field_warning(&table));
        }
        warnings.extend(table.hanging.iter().map(format_blocked_io_warning));

        let explanation = self.query.explanation(&ranking, self.naming);
        let shortfall = self.shortfall_error(rows.len(), eligible, &ranking, &table);
        RenderedOutput { text, explanation, warnings, incomplete_result_error: shortfall }
    }

    fn shortfall_error(
        &self,
        rows: usize,
        eligible: usize,
        ranking: &Ranking<'_>,
        table: &HostTable,
    ) -> Option<Failure> {
        if self.only_self
            && !self.include_unavailable
            && let Some((_, reason)) = ranking.excluded.iter().find(|(host, _)| host.id == table.own)
        {
            return Some(self.query.too_few_hosts_error(format_args!("this host is not eligible ({reason})"), table));
        }

        let counts = HostCounts {
            eligible,
            listed_host_count: rows,
            min_hosts: usize::from(!self.include_unavailable),
            requested: self.count,
        };
        self.query.host_shortage_error(&counts, ranking, table)
    }
}

fn folded_host_list(rows: &[&HostView], naming: HostNamingMode) -> String {
    if rows.is_empty() {
        return String::new();
    }
    let names: Vec<String> = rows.iter().map(|host| naming.format_host(host)).collect();
    render::fold::fold_host_names(names.iter().map(String::as_str)) + "\n"
}
