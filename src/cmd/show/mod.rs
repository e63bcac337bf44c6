//! `peermon show`: a page about one host.

pub mod args;
pub mod manual;

use crate::cli::ask::Question;
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::config::nearest;
use crate::facts::FIELDS;
use crate::model::HostView;
use crate::render::{json, page};
use args::ShowArgs;

/// Prints all that is known of the host.
pub fn run(args: &ShowArgs, console: &Console) -> Result<Exit, Failure> {
    let question = Question::of_all(&args.client, console)?;
    let table = question.ask(console)?.table;
    let found: Vec<&HostView> = table.hosts.iter().filter(|host| args.host.matches(host)).collect();
    if found.is_empty() {
        let typed = args.host.to_string();
        let names: Vec<&str> = table.hosts.iter().map(|host| host.name.as_str()).collect();
        let meant = nearest(&typed, &names)
            .map_or("peermon query --all lists them".to_owned(), |name| format!("did you mean '{name}'?"));
        let meant = format!("peermon history {typed} tells of one that is gone; {meant}");
        return Err(Failure::new(Exit::NobodyEligible, format_args!("no host is called {typed}"), meant));
    }
    if args.json {
        let own = table.hosts.iter().find(|host| host.id == table.own).map(|host| &host.name);
        console.print(&json::hosts(own, table.interval_hundredths, &found, &FIELDS))?;
        return Ok(Exit::Done);
    }
    let ranking = question.rank(&table);
    let pages: Vec<String> =
        found.into_iter().map(|host| page::host(host, &ranking, question.policy(), console.style())).collect();
    console.print(&pages.join("\n"))?;
    Ok(Exit::Done)
}
