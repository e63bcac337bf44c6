//! `peermon show`: prints the details of one host.

pub mod args;
pub mod manual;

use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cli::host_query::{Question, unknown_host_hint};
use crate::cli::render::{host_details, json};
use crate::cli::{down_hosts, time};
use crate::facts::FIELDS;
use crate::model::HostView;
use args::ShowArgs;

/// Prints every host with the given name or address.
pub fn run(args: &ShowArgs, console: &Console) -> Result<Exit, Failure> {
    let question = Question::of_all(&args.client, console)?;
    let mut table = question.ask(console)?.table;
    down_hosts::add(&question, &mut table);
    let found: Vec<&HostView> = table.hosts.iter().filter(|host| args.host.matches(host)).collect();
    if found.is_empty() {
        let typed = args.host.to_string();
        let hint = unknown_host_hint(&typed, &table);
        return Err(Failure::new(Exit::NobodyEligible, format_args!("unknown host '{typed}'"), hint));
    }
    if args.json {
        let own = table.hosts.iter().find(|host| host.id == table.own).map(|host| &host.name);
        console.print(&json::hosts(own, table.interval_hundredths, &found, &FIELDS))?;
        return Ok(Exit::Done);
    }
    let ranking = question.rank(&table);
    let pages: Vec<String> = found
        .into_iter()
        .map(|host| host_details::host(host, &ranking, question.policy(), time::shown, console.style()))
        .collect();
    console.print(&pages.join("\n"))?;
    Ok(Exit::Done)
}
