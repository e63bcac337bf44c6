//! Decides what a run of `peermon query` does.

use std::time::Duration;

use super::args::{CompletionKind, FieldArg, OutputFormat, QueryArgs};
use super::host_list::Format;
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cli::render::monitoring::MonitoringFormat;
use crate::config::values::Seconds;
use crate::scheduler::placement::Filter;

/// The shortest `--watch` interval, which limits the load on the daemon.
const MIN_WATCH_INTERVAL: Duration = Duration::from_millis(100);

/// The modes, in order of precedence.
pub(super) enum Mode<'a> {
    /// `--fields help`
    FieldHelp,
    /// `--health`
    Health,
    /// `--words`
    Completion(CompletionKind),
    /// `--check` or `--check-limit`
    Check(&'a Filter),
    /// `--at`
    PastTime(&'a str),
    /// `--output nagios` or `--output checkmk`
    Monitoring(MonitoringFormat),
    /// `--status`
    Status,
    /// The default.
    HostList(Format),
}

impl<'a> Mode<'a> {
    pub fn resolve(args: &'a QueryArgs, console: &Console) -> Result<Self, Failure> {
        if args.fields.iter().any(|field| matches!(field, FieldArg::Help)) {
            return Ok(Self::FieldHelp);
        }
        if (args.checks || args.max_down.is_some()) && !args.has_monitoring_output() {
            let hint = "add --output nagios or --output checkmk";
            return Err(Failure::new(Exit::Usage, "--checks and --max-down apply only to monitoring output", hint));
        }

        if args.health {
            return Ok(Self::Health);
        }
        if let Some(kind) = args.words {
            return Ok(Self::Completion(kind));
        }
        if let Some(filter) = args.check.as_ref().or(args.check_limit.as_ref()) {
            return Ok(Self::Check(filter));
        }
        if let Some(time) = &args.at {
            return Ok(Self::PastTime(time));
        }

        if args.watch.is_some_and(|Seconds(interval)| interval < MIN_WATCH_INTERVAL) {
            let message = format!("the --watch interval must be at least {}s", MIN_WATCH_INTERVAL.as_secs_f64());
            return Err(Failure::new(Exit::Usage, message, ""));
        }

        let is_interactive = console.is_terminal() && args.write.is_none();
        let format = match args.output {
            Some(OutputFormat::Nagios) => return Ok(Self::Monitoring(MonitoringFormat::Nagios)),
            Some(OutputFormat::Checkmk) => return Ok(Self::Monitoring(MonitoringFormat::Checkmk)),
            _ if args.status => return Ok(Self::Status),
            Some(OutputFormat::Table) => Format::Table,
            Some(OutputFormat::Names) => Format::Names,
            Some(OutputFormat::Json) => Format::Json,
            Some(OutputFormat::Csv) => Format::Csv,
            None if args.fold => Format::Folded,
            None if args.count => Format::Count,
            None if args.json => Format::Json,
            None if is_interactive || !args.fields.is_empty() => Format::Table,
            None => Format::Names,
        };
        Ok(Self::HostList(format))
    }
}
