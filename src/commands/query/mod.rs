//! `peermon query`: prints the local daemon's host table.

pub mod args;
mod check;
mod completion;
mod health;
mod host_list;
mod mode;
pub(super) mod monitoring;
pub(super) mod status;

use super::history;
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cli::settings::LoadedSettings;
use crate::cli::watch::{self, RenderedOutput};
use crate::config::values::Seconds;
use crate::facts;
use args::QueryArgs;
use host_list::HostListing;
use mode::Mode;
use status::StatusFormat;

/// Runs the query and prints the result.
pub fn run(args: QueryArgs, console: &Console) -> Result<Exit, Failure> {
    match Mode::resolve(&args, console)? {
        Mode::FieldHelp => console.print(&facts::field_list_help()).map(|()| Exit::Success),
        Mode::Health => health::run(&args.client),
        Mode::Completion(kind) => console.print(&completion::candidates(kind, &args, console)?).map(|()| Exit::Success),
        Mode::Check(filter) => check::run(filter, &args, console),
        Mode::PastTime(time) => history::run_query_at_past_time(time, &args, console),
        Mode::Monitoring(format) => monitoring::run(format, &args, console),
        Mode::Status => {
            let settings = LoadedSettings::load(console)?;
            let daemon = settings.daemon(&args.client)?;
            let format = StatusFormat::from_args(&args, console)?;
            output(|| status::fetch_status(&settings, &daemon, format), &args, console)
        }
        Mode::HostList(format) => {
            let mut list = HostListing::prepare(format, &args, console)?;
            output(|| list.fetch(), &args, console)
        }
    }
}

/// Prints the result of `fetch` or writes it to a file, repeatedly with `--watch`.
fn output(
    fetch: impl FnMut() -> Result<RenderedOutput, Failure>,
    args: &QueryArgs,
    console: &Console,
) -> Result<Exit, Failure> {
    let interval = args.watch.map(|Seconds(interval)| interval);
    let has_minimum = args.choose.min.is_some() || args.choose.strict && args.num.is_some();
    match (interval, &args.write) {
        (interval, Some(path)) => watch::write_to_file(fetch, interval, path, has_minimum, console),
        (None, None) => watch::print_once(fetch, console),
        (Some(interval), None) => watch::print_repeatedly(fetch, interval, console),
    }
}
