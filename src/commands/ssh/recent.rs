//! `smarterSSH --recent`: lists the hosts where the user still has a session, and those of their recorded logins.

use std::collections::BTreeSet;

use crate::cli::args::ClientArgs;
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cli::render::fold::fold_with_domains;
use crate::cli::render::table;
use crate::cli::render::units::format_duration;
use crate::cli::settings::{DaemonAnswer, LoadedSettings, client_failure};
use crate::cli::{attention, down_hosts};
use crate::client::{Client, ClientError};
use crate::config::Environment;
use crate::jobs::caller::status::io_error_mapper;
use crate::launch::ssh::recent_logins::{self, RecentLogin};
use crate::model::HostName;
use crate::model::job::JobList;
use crate::model::job_list::JobScope;
use crate::os::clock;

/// The recorded logins need no daemon, so they are printed even if the hosts cannot be asked.
pub(super) fn list(args: &ClientArgs, console: &Console) -> Result<Exit, Failure> {
    let logins = recent_logins::load(&Environment::of_process()).map_err(io_error_mapper("read your recent logins"))?;
    let answers = match ask_hosts(args, console) {
        Ok(answers) => Some(answers),
        Err(failure) => {
            console.warn(format_args!("open sessions are not listed: {}", failure.message));
            None
        }
    };

    let rows = rows(&logins, answers.as_ref());
    if rows.len() > 1 {
        console.print(&table::format_plain(&rows))?;
        console.info("use --host NAME to return to one of them");
    } else if answers.is_some() {
        console.info("no logins are recorded, and no host reports a session of yours");
    } else {
        console.info("no logins are recorded");
    }

    if let Some(JobList { silent_hosts, .. }) = &answers
        && !silent_hosts.is_empty()
    {
        let names = fold_with_domains(silent_hosts.iter().map(HostName::as_str));
        console.warn(format_args!("{names} did not answer, so sessions there are not listed"));
    }
    Ok(Exit::Success)
}

/// Hosts report a user's sessions together with that user's jobs.
fn ask_hosts(args: &ClientArgs, console: &Console) -> Result<JobList, Failure> {
    let settings = LoadedSettings::load(console)?;
    let daemon = settings.daemon(args)?;
    let DaemonAnswer { mut client, reply: status, warnings } = settings.request(&daemon, Client::status)?;
    warnings.iter().for_each(|warning| console.warn(warning));
    if !status.keyed {
        return Err(Failure::new(Exit::Refused, "the network has no cluster key", ""));
    }

    list_own_jobs(&mut client).map_err(|error| client_failure(&error, &daemon))
}

/// Also counts a host as silent if it has been missing for too long to be in the table. A suspended desktop keeps its
/// sessions.
fn list_own_jobs(client: &mut Client) -> Result<JobList, ClientError> {
    let mut table = client.hosts()?;
    down_hosts::merge_expired_hosts(&mut table, &client.down_hosts()?.hosts);
    let missing_hosts = table.hosts.iter().filter(|host| attention::is_missing(host, &table));

    let mut list = client.list_jobs(JobScope::Own)?;
    list.silent_hosts.extend(missing_hosts.map(|host| host.name.clone()));
    list.silent_hosts.sort();
    list.silent_hosts.dedup();
    Ok(list)
}

/// The headings, the hosts with a session, and then the other hosts of `logins`. Each part has the newest first.
fn rows(logins: &[RecentLogin], answers: Option<&JobList>) -> Vec<Vec<String>> {
    let mut sessions = answers.map_or_default(|answers| answers.own_sessions.clone());
    sessions.sort_by_key(|(_, age_seconds)| *age_seconds);

    let open_hosts = sessions.iter().map(|(host, age_seconds)| (host, Some(*age_seconds)));
    let mut hosts: Vec<_> = open_hosts.chain(logins.iter().map(|login| (&login.host, None))).collect();
    let mut seen_hosts = BTreeSet::new();
    hosts.retain(|(host, _)| seen_hosts.insert(*host));

    let mut headings = vec!["HOST".to_owned(), "LAST LOGIN".to_owned()];
    headings.extend(answers.map(|_| "STILL OPEN".to_owned()));
    let mut rows = vec![headings];
    for (host, age_seconds) in hosts {
        let mut row = vec![host.to_string(), describe_login(host, logins)];
        row.extend(answers.map(|answers| describe_session(host, age_seconds, answers)));
        rows.push(row);
    }
    rows
}

fn describe_login(host: &HostName, logins: &[RecentLogin]) -> String {
    match logins.iter().find(|login| login.host == *host) {
        Some(login) => format!("{} ago", format_duration(clock::wall_seconds().saturating_sub(login.unix_seconds))),
        None => "-".to_owned(),
    }
}

fn describe_session(host: &HostName, age_seconds: Option<u32>, answers: &JobList) -> String {
    match age_seconds {
        Some(seconds) => format!("for {}", format_duration(seconds.into())),
        None if answers.silent_hosts.contains(host) => "?".to_owned(),
        None => "-".to_owned(),
    }
}
