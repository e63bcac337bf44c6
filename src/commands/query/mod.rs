//! `peermon query`: prints the local daemon's host table.

pub mod args;
mod check;
mod health;
pub(super) mod monitoring;
pub(super) mod status;

use std::cell::Cell;
use std::collections::BTreeSet;
use std::time::Duration;

use super::history;
use crate::cli::console::Console;
use crate::cli::down_hosts;
use crate::cli::exit::{Exit, Failure};
use crate::cli::host_query::option_checks::mistaken_free_field_warning;
use crate::cli::host_query::shortage::{HostCounts, no_eligible_host_error};
use crate::cli::host_query::{HostQuery, HostTableReply};
use crate::cli::host_table::{isolation_warning, local_host};
use crate::cli::reminder;
use crate::cli::render::monitoring::MonitoringFormat;
use crate::cli::render::names::HostNamingMode;
use crate::cli::render::{self, ColourStyle, table};
use crate::cli::settings::LoadedSettings;
use crate::cli::watch::{self, RenderedOutput};
use crate::client::HostTable;
use crate::config::values::{Count, Seconds};
use crate::facts::{self, FIELDS, Field};
use crate::launch::reserve::listing::wait_for_hosts;
use crate::model::{BlockedOperation, HostView};
use crate::scheduler::placement::{Filter, Ranking, SortKey};
use args::{CompletionKind, FieldArg, OutputFormat, QueryArgs};

/// The shortest `--watch` interval, which limits the load on the daemon.
const MIN_WATCH_INTERVAL: Duration = Duration::from_millis(100);

/// The output format.
enum Format {
    /// These columns, or the default ones if empty.
    Table(Vec<Field>),
    Names(HostNamingMode),
    Folded(HostNamingMode),
    Json(Vec<Field>),
    Csv(Vec<Field>),
    Count,
}

/// The host selection and output options.
struct HostListPrinter {
    format: Format,
    /// Whether hosts are shown by name or address.
    naming: HostNamingMode,
    style: ColourStyle,
    query: HostQuery,
    count: Option<usize>,
    sort: Vec<SortKey>,
    include_unavailable: bool,
    only_self: bool,
}

/// Runs the query and prints the result.
pub fn run(args: QueryArgs, console: &Console) -> Result<Exit, Failure> {
    if args.fields.iter().any(|field| matches!(field, FieldArg::Help)) {
        console.print(&facts::field_list_help())?;
        return Ok(Exit::Success);
    }
    if (args.checks || args.max_down.is_some()) && monitoring_format(&args).is_none() {
        let hint = "add --output nagios or --output checkmk";
        return Err(Failure::new(Exit::Usage, "--checks and --max-down apply only to monitoring output", hint));
    }

    if args.health {
        return health::run(&args.client);
    }
    if let Some(kind) = args.words {
        return console.print(&completion_candidates(kind, &args, console)?).map(|()| Exit::Success);
    }
    if let Some(filter) = args.check.as_ref().or(args.check_limit.as_ref()) {
        return check::run(filter, &args, console);
    }
    if let Some(time_arg) = &args.at {
        return history::run_query_at_past_time(time_arg, &args, console);
    }

    let interval = args.watch.map(watch_interval).transpose()?;
    if let Some(format) = monitoring_format(&args) {
        return monitoring::run(format, &args, console);
    }

    let fetch_output: Box<dyn Fn() -> Result<RenderedOutput, Failure>> = if args.status {
        let settings = LoadedSettings::load(console)?;
        let daemon = settings.daemon(&args.client)?;
        let format = status::StatusFormat::from_args(&args, console)?;
        Box::new(move || status::fetch_status(&settings, &daemon, format))
    } else {
        let mut printer = HostListPrinter::new(&args, console)?;
        let prefetched_reply = Cell::new(None);
        if let Some(limit) = args.wait {
            let gpus = args.choose.gpu.as_ref();
            let mut count = printer.count.unwrap_or(1);
            if args.only_self {
                let table = printer.query.fetch_host_table()?.table;
                printer.query.add_filter(&format!("name == '{}'", local_host(&table)?.name));
                count = 1;
            }
            let (reply, _) = wait_for_hosts(&mut printer.query, gpus, limit, count, |_, _| count, |_| 0, console)?;
            prefetched_reply.set(Some(reply));
        }

        // Reminders are only for interactive use.
        let is_interactive = interval.is_none() && console.is_stderr_terminal();
        Box::new(move || {
            let mut reply = prefetched_reply.take().map_or_else(|| printer.query.fetch_host_table(), Ok)?;
            if is_interactive {
                let environment = &printer.query.settings.environment;
                reply.warnings.extend(reminder::missing_cluster_key_warning(&mut reply.client, environment));
                reply.warnings.extend(reminder::old_version_hosts_warning(&reply.table.hosts, environment));
            }
            Ok(printer.render(reply))
        })
    };

    let has_minimum = args.choose.min.is_some() || args.choose.strict && args.num.is_some();
    match (interval, &args.write) {
        (interval, Some(path)) => watch::write_to_file(&fetch_output, interval, path, has_minimum, console),
        (None, None) => watch::print_once(&fetch_output, console),
        (Some(interval), None) => watch::print_repeatedly(&fetch_output, interval, console),
    }
}

/// Completion candidates, one per line.
fn completion_candidates(kind: CompletionKind, args: &QueryArgs, console: &Console) -> Result<String, Failure> {
    let query = HostQuery::from_args(&args.choose, &args.client, console)?;
    let hosts = || query.fetch_host_table().map(|reply| reply.table.hosts).unwrap_or_default();
    let label_keys = || hosts().into_iter().flat_map(|host| host.labels).map(|label| label.key().to_owned());

    let candidates: BTreeSet<String> = match kind {
        CompletionKind::Pool => query.settings.files.pool.0.keys().cloned().collect(),
        CompletionKind::Label => label_keys().collect(),
        CompletionKind::Where => FIELDS
            .iter()
            .map(|field| field.name.to_owned())
            .chain(label_keys().map(|key| format!("label.{key}")))
            .collect(),
        CompletionKind::Gpu => hosts().iter().flat_map(gpu_option_completions).collect(),
    };
    Ok(candidates.into_iter().map(|candidate| candidate + "\n").collect())
}

/// Values of `--gpu` that `host` can satisfy: counts, and models in a form that needs no quotes.
fn gpu_option_completions(host: &HostView) -> Vec<String> {
    let gpus = facts::Gpus::from_host(host).map(|gpus| gpus.list).unwrap_or_default();
    let models =
        gpus.iter().map(|gpu| gpu.model.to_ascii_lowercase().replace(|char: char| !char.is_ascii_alphanumeric(), "-"));
    let counts = (1..=gpus.len()).map(|count| count.to_string());
    counts.chain(models).filter(|request| request.parse::<facts::GpuRequest>().is_ok()).collect()
}

fn watch_interval(Seconds(watch_interval): Seconds) -> Result<Duration, Failure> {
    if watch_interval < MIN_WATCH_INTERVAL {
        let min_seconds = MIN_WATCH_INTERVAL.as_secs_f64();
        return Err(Failure::new(
            Exit::Usage,
            format_args!("the --watch interval must be at least {min_seconds}s"),
            "",
        ));
    }
    Ok(watch_interval)
}

impl HostListPrinter {
    fn new(args: &QueryArgs, console: &Console) -> Result<Self, Failure> {
        let query = HostQuery::from_args(&args.choose, &args.client, console)?;
        Ok(Self {
            format: resolve_format(args, console)?,
            naming: naming(args),
            style: console.colour_style(),
            query,
            count: args.num.map(|Count(count)| count as usize),
            sort: args.sort.clone(),
            include_unavailable: args.all || args.choose.filters.iter().any(Filter::matches_only_unavailable_hosts),
            only_self: args.only_self,
        })
    }

    fn render(&self, reply: HostTableReply) -> RenderedOutput {
        let HostTableReply { mut table, mut warnings, .. } = reply;
        // The history has no addresses to print.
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

        let text = match &self.format {
            Format::Table(fields) => {
                table::hosts(&rows, &table::columns_to_show(fields, self.naming, &table.hosts), self.style)
            }
            Format::Names(naming) => render::names::hosts(&rows, *naming),
            Format::Folded(naming) => folded_host_list(&rows, *naming),
            Format::Json(fields) => {
                let local_name = table.hosts.iter().find(|host| host.id == table.own).map(|host| &host.name);
                render::json::hosts(local_name, table.interval_hundredths, &rows, fields)
            }
            Format::Csv(fields) => render::csv::hosts(&rows, fields),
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

    /// The error to report if too few hosts were found.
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
            return Some(no_eligible_host_error(format_args!("this host is not eligible ({reason})"), table));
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

/// The monitoring plugin format, if one was requested.
pub(super) fn monitoring_format(args: &QueryArgs) -> Option<MonitoringFormat> {
    match args.output? {
        OutputFormat::Nagios => Some(MonitoringFormat::Nagios),
        OutputFormat::Checkmk => Some(MonitoringFormat::Checkmk),
        OutputFormat::Table | OutputFormat::Names | OutputFormat::Json | OutputFormat::Csv => None,
    }
}

fn naming(args: &QueryArgs) -> HostNamingMode {
    if args.ip { HostNamingMode::Addresses } else { HostNamingMode::Names }
}

fn resolve_format(args: &QueryArgs, console: &Console) -> Result<Format, Failure> {
    let naming = naming(args);
    if args.fold {
        return Ok(Format::Folded(naming));
    }
    if args.count {
        return Ok(Format::Count);
    }

    let fields: Vec<Field> = args
        .fields
        .iter()
        .filter_map(|field| match field {
            FieldArg::Help => None,
            FieldArg::Field(field) => Some(*field),
        })
        .collect();
    let all_fields_if_empty = |fields: Vec<Field>| if fields.is_empty() { FIELDS.to_vec() } else { fields };

    let is_interactive = console.is_terminal() && args.write.is_none();
    let output = match (args.json, args.output) {
        (true, _) => OutputFormat::Json,
        (false, Some(output)) => output,
        (false, None) if !fields.is_empty() || is_interactive => OutputFormat::Table,
        (false, None) => OutputFormat::Names,
    };

    match output {
        OutputFormat::Table => Ok(Format::Table(fields)),
        OutputFormat::Names if !fields.is_empty() => Err(Failure::new(
            Exit::Usage,
            "--fields cannot be used with --output names",
            "use --output csv for machine-readable columns",
        )),
        OutputFormat::Names => Ok(Format::Names(naming)),
        OutputFormat::Json => Ok(Format::Json(all_fields_if_empty(fields))),
        OutputFormat::Csv => Ok(Format::Csv(all_fields_if_empty(fields))),
        // `monitoring::run` handles these before a query is built.
        OutputFormat::Nagios | OutputFormat::Checkmk => Ok(Format::Count),
    }
}
