//! `peermon top`: a live table of hosts, GPUs or jobs.

pub mod args;

use crate::cli::args::ChooseArgs;
use crate::cli::console::Console;
use crate::cli::down_hosts;
use crate::cli::exit::{Exit, Failure};
use crate::cli::host_query::HostQuery;
use crate::cli::job_list::{JobListCache, OwnGpuCache};
use crate::cli::render::{ColourStyle, history};
use crate::cli::trends::TrendCache;
use crate::dashboard::tui::app;
use crate::dashboard::tui::jobs::JobsView;
use crate::dashboard::tui::listing::{Listing, View};
use crate::dashboard::tui::screen::Screen;
use crate::dashboard::tui::table;
use crate::dashboard::tui::theme::Theme;
use crate::model::job_list::JobScope;
use crate::os::clock;
use args::TopArgs;

/// The width of a snapshot if there is no terminal.
const DEFAULT_WIDTH: u16 = 100;

/// Runs until the user quits, or prints one snapshot.
pub fn run(args: &TopArgs, console: &Console) -> Result<Exit, Failure> {
    let TopArgs { filter, pool, gpu, .. } = args.clone();
    let choose = ChooseArgs { filters: filter.into_iter().collect(), pool, gpu, ..ChooseArgs::default() };
    let mut query = HostQuery::from_args(&choose, &args.client, console)?;

    let mut hosts = query.fetch_and_print_warnings(console)?.table;
    if args.view == View::Gpus {
        OwnGpuCache::annotate_own_gpus_or_warn(&query, &mut hosts, console);
    }
    down_hosts::append_expired_hosts(&query, &mut hosts);

    let mut listing = Listing::new(clock::now(), hosts, args.sort, args.view, query.take_filters());
    if let Some(label) = &args.group {
        listing.group_by(label).map_err(|error| Failure::new(Exit::Usage, error, ""))?;
    }

    let ascii = args.ascii || !history::is_utf8(&console.locale());
    let theme = Theme { has_colours: console.colour_style() == ColourStyle::Colour, ascii };
    let should_print_once = args.once || !console.is_terminal();
    if should_print_once && args.view == View::Jobs {
        let mut jobs = JobsView::default();
        jobs.update(Ok(JobListCache::new(JobScope::All).fetch(&query)?));
        console.print(&jobs.render_as_text(&listing))?;
    } else if should_print_once {
        let width = terminal_size::terminal_size().map_or(DEFAULT_WIDTH, |(width, _)| width.0);
        if usize::from(width) >= table::WIDE_LAYOUT_WIDTH_MIN {
            listing.trends = TrendCache::new().fetch(&query, &listing.table.hosts).unwrap_or_default();
        }
        console.print(&table::render_as_text(&listing, width, theme))?;
    } else {
        app::run(Screen::new(listing, theme, args.readonly), &query, &args.client, args.delay.0).map_err(|error| {
            Failure::new(Exit::Failed, format_args!("cannot use this terminal: {error}"), "try 'peermon top --once'")
        })?;
    }
    Ok(Exit::Success)
}
