//! `peermon status`: the state of the daemon and a summary of the hosts.

pub mod args;

use super::query::status::{self, StatusFormat};
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cli::render::table;
use crate::cli::settings::LoadedSettings;
use crate::cli::{down_hosts, watch};
use crate::client::Client;
use args::StatusArgs;

/// Prints the status.
pub fn run(args: &StatusArgs, console: &Console) -> Result<Exit, Failure> {
    let settings = LoadedSettings::load(console)?;
    let daemon = settings.daemon(&args.client)?;
    let format = if args.json { StatusFormat::Json } else { StatusFormat::Text(console.colour_style()) };
    let exit = watch::print_once(|| status::fetch_status(&settings, &daemon, format), console)?;

    if !args.json {
        let host_table = settings.request(&daemon, Client::hosts)?.reply;
        let host_table = down_hosts::with_expired_hosts(&settings, &daemon, host_table);
        console.print(&format!("\n{}", table::format_hosts_by_state(&host_table.hosts, console.colour_style())))?;
    }
    Ok(exit)
}
