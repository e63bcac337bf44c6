//! `peermon query`: prints the local daemon's host table.

pub mod args;
mod health;
pub mod manual;
pub(super) mod monitoring;
pub(super) mod status;

use std::cell::Cell;
use std::collections::BTreeSet;
use std::time::Duration;

use super::history;
use crate::cli::args::ChooseArgs;
use crate::cli::console::Console;
use crate::cli::down_hosts;
use crate::cli::exit::{Exit, Failure};
use crate::cli::host_query::{HostCounts, Question, TableAnswer, nobody};
use crate::cli::reminder;
use crate::cli::render::monitoring::MonitoringFormat;
use crate::cli::render::names::Naming;
use crate::cli::render::{self, Style, table};
use crate::cli::settings::LoadedSettings;
use crate::cli::watch::{self, Picture};
use crate::client::HostTable;
use crate::config::values::{Count, Seconds};
use crate::facts::{self, FIELDS, Field};
use crate::launch::reserve::{Purpose, Reserver, patience};
use crate::model::{Hanging, HostView};
use crate::scheduler::placement::{Filter, Policy, Ranking, SortKey};
use args::{CompletedWords, FieldArg, OutputFormat, QueryArgs};

/// The shortest `--watch` interval, which limits the load on the daemon.
const PAUSE_MIN: Duration = Duration::from_millis(100);

/// The output format.
enum Format {
    /// These columns, or the default ones if empty.
    Table(Vec<Field>),
    Names(Naming),
    Folded(Naming),
    Json(Vec<Field>),
    Csv(Vec<Field>),
    Count,
}

/// The host selection and output options.
struct Query {
    format: Format,
    /// Whether hosts are shown by name or address.
    naming: Naming,
    style: Style,
    question: Question,
    count: Option<usize>,
    sort: Vec<SortKey>,
    all: bool,
    only_self: bool,
}

/// Runs the query and prints the result.
pub fn run(args: QueryArgs, console: &Console) -> Result<Exit, Failure> {
    if args.fields.iter().any(|field| matches!(field, FieldArg::Help)) {
        console.print(&facts::help())?;
        return Ok(Exit::Done);
    }
    if args.health {
        return health::run(&args.client);
    }
    if let Some(words) = args.words {
        return console.print(&completed(words, &args, console)?).map(|()| Exit::Done);
    }
    if let Some(filter) = args.check.as_ref().or(args.check_limit.as_ref()) {
        let holds = holds_here(filter, &args, console);
        return match (args.check.is_some(), holds) {
            (true, holds) => holds.map(|holds| if holds { Exit::Done } else { Exit::NobodyEligible }),
            (false, holds) => {
                holds.map(|holds| if holds { Exit::Done } else { Exit::Failed }).map_err(Failure::for_a_limit)
            }
        };
    }
    if let Some(at) = &args.at {
        return history::then(at, &args, console);
    }
    let pause = args.watch.map(pause).transpose()?;
    if let Some(format) = monitoring_format(&args) {
        return monitoring::run(format, &args, console);
    }
    let look: Box<dyn Fn() -> Result<Picture, Failure>> = if args.status {
        let settings = LoadedSettings::read(console)?;
        let daemon = settings.daemon(&args.client)?;
        let form = status::StatusFormat::of(&args, console)?;
        Box::new(move || status::picture(&settings, &daemon, form))
    } else {
        let mut query = Query::new(&args, console)?;
        let awaited = Cell::new(None);
        if args.wait.is_some() {
            let mut reserver = Reserver::new(args.choose.gpu.as_ref(), patience(args.wait), Purpose::Listing);
            let wanted = query.count.unwrap_or(1);
            awaited.set(Some(reserver.wait_for(&mut query.question, wanted, |_| 0, console)?));
        }
        // Reminders are only for interactive use.
        let is_read = pause.is_none() && console.is_watched();
        Box::new(move || {
            let mut answer = awaited.take().map_or_else(|| query.question.look(), Ok)?;
            let environment = &query.question.settings.environment;
            answer
                .warnings
                .extend(is_read.then(|| reminder::of_an_open_network(&mut answer.client, environment)).flatten());
            let silent = is_read.then(|| reminder::of_silent_hosts(&answer.table.hosts, environment)).flatten();
            answer.warnings.extend(silent);
            Ok(query.picture(answer))
        })
    };
    match (pause, &args.write) {
        (pause, Some(path)) => watch::into_file(&look, pause, path, console),
        (None, None) => watch::once(&look, console),
        (Some(pause), None) => watch::for_ever(&look, pause, console),
    }
}

/// Whether this host matches `filter`.
fn holds_here(filter: &Filter, args: &QueryArgs, console: &Console) -> Result<bool, Failure> {
    let choose = ChooseArgs { filters: vec![filter.clone()], ..args.choose.clone() };
    let question = Question::read(&choose, &args.client, Policy::CLASSIC_MEMORY_STEP_KIB, console)?;
    let table = question.look()?.table;
    let own = table.hosts.iter().find(|host| host.id == table.own);
    Ok(own.is_some_and(|own| filter.accepts(own) == Some(true)))
}

/// Completion candidates, one per line.
fn completed(words: CompletedWords, args: &QueryArgs, console: &Console) -> Result<String, Failure> {
    let question = Question::read(&args.choose, &args.client, Policy::CLASSIC_MEMORY_STEP_KIB, console)?;
    let words: BTreeSet<String> = match words {
        CompletedWords::Pool => question.settings.files.pool.0.keys().cloned().collect(),
        CompletedWords::Where => {
            let hosts = question.look().map(|answer| answer.table.hosts).unwrap_or_default();
            let labels = hosts.iter().flat_map(|host| &host.labels).map(|label| format!("label.{}", label.key()));
            FIELDS.iter().map(|field| field.name.to_owned()).chain(labels).collect()
        }
    };
    Ok(words.into_iter().map(|word| word + "\n").collect())
}

fn pause(Seconds(pause): Seconds) -> Result<Duration, Failure> {
    if pause < PAUSE_MIN {
        let least = PAUSE_MIN.as_secs_f64();
        return Err(Failure::new(Exit::Usage, format_args!("the --watch interval must be at least {least}s"), ""));
    }
    Ok(pause)
}

impl Query {
    fn new(args: &QueryArgs, console: &Console) -> Result<Self, Failure> {
        let question = Question::read(&args.choose, &args.client, Policy::CLASSIC_MEMORY_STEP_KIB, console)?;
        Ok(Self {
            format: format(args, console)?,
            naming: naming(args),
            style: console.style(),
            question,
            count: args.num.map(|Count(count)| count as usize),
            sort: args.sort.clone(),
            all: args.all || args.choose.filters.iter().any(Filter::requires_unavailable),
            only_self: args.only_self,
        })
    }

    fn picture(&self, answer: TableAnswer) -> Picture {
        let TableAnswer { mut table, mut warnings, .. } = answer;
        // The history has no addresses to print.
        if self.all && !self.only_self && self.naming == Naming::Names {
            down_hosts::add(&self.question, &mut table);
        }
        let ranking = self.question.rank(&table);
        let is_meant = |host: &&HostView| !self.only_self || host.id == table.own;
        let mut rows: Vec<&HostView> = ranking.eligible.iter().map(|ranked| ranked.host).filter(is_meant).collect();
        let eligible = rows.len();
        if self.all {
            rows.extend(self.question.not_offered(&ranking, &table).into_iter().filter(is_meant));
        }
        SortKey::sort(&self.sort, &mut rows);
        rows.truncate(self.count.unwrap_or(usize::MAX));
        let text = match &self.format {
            Format::Table(fields) => {
                table::hosts(&rows, &table::columns(fields, self.naming, &table.hosts), self.style)
            }
            Format::Names(naming) => render::names::hosts(&rows, *naming),
            Format::Folded(naming) => folded(&rows, *naming),
            Format::Json(fields) => {
                let own = table.hosts.iter().find(|host| host.id == table.own).map(|host| &host.name);
                render::json::hosts(own, table.interval_hundredths, &rows, fields)
            }
            Format::Csv(fields) => render::csv::hosts(&rows, fields),
            Format::Count => format!("{}\n", rows.len()),
        };
        let isolated = "the daemon has no contact with any peer, so its metrics may be stale; run 'peermon status'";
        let hangs = |hanging: &Hanging| {
            format!(
                "{} has been blocked for {}; run 'peermon status'",
                hanging.what,
                render::units::age(hanging.since_hundredths)
            )
        };
        warnings.extend(table.isolated.then(|| isolated.to_owned()));
        warnings.extend(table.hanging.iter().map(hangs));
        let explanation = self.question.explanation(&ranking, self.naming);
        let shortfall = self.shortfall(rows.len(), eligible, &ranking, &table);
        Picture { text, explanation, warnings, shortfall }
    }

    /// The error to report if too few hosts were found.
    fn shortfall(&self, rows: usize, eligible: usize, ranking: &Ranking<'_>, table: &HostTable) -> Option<Failure> {
        let own = ranking.left_out.iter().find(|(host, _)| self.only_self && !self.all && host.id == table.own);
        if let Some((_, why)) = own {
            return Some(nobody(format_args!("this host is not eligible ({why})"), table));
        }
        let found = HostCounts { eligible, rows, least: usize::from(!self.all), wanted: self.count };
        self.question.shortfall(&found, ranking, table)
    }
}

fn folded(rows: &[&HostView], naming: Naming) -> String {
    if rows.is_empty() {
        return String::new();
    }
    let names: Vec<String> = rows.iter().map(|host| naming.of(host)).collect();
    render::fold::fold(names.iter().map(String::as_str)) + "\n"
}

/// The monitoring plugin format, if one was requested.
fn monitoring_format(args: &QueryArgs) -> Option<MonitoringFormat> {
    match args.output? {
        OutputFormat::Nagios => Some(MonitoringFormat::Nagios),
        OutputFormat::Checkmk => Some(MonitoringFormat::Checkmk),
        OutputFormat::Table | OutputFormat::Names | OutputFormat::Json | OutputFormat::Csv => None,
    }
}

fn naming(args: &QueryArgs) -> Naming {
    if args.ip { Naming::Addresses } else { Naming::Names }
}

fn format(args: &QueryArgs, console: &Console) -> Result<Format, Failure> {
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
    let or_all = |fields: Vec<Field>| if fields.is_empty() { FIELDS.to_vec() } else { fields };
    let is_read = console.is_terminal() && args.write.is_none();
    let output = match (args.json, args.output) {
        (true, _) => OutputFormat::Json,
        (false, Some(output)) => output,
        (false, None) if !fields.is_empty() || is_read => OutputFormat::Table,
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
        OutputFormat::Json => Ok(Format::Json(or_all(fields))),
        OutputFormat::Csv => Ok(Format::Csv(or_all(fields))),
        // `monitoring::run` handles these before a query is built.
        OutputFormat::Nagios | OutputFormat::Checkmk => Ok(Format::Count),
    }
}
