//! Selects the hosts to probe and reports those that failed.

use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cli::host_query::HostQuery;
use crate::cli::settings::LoadedSettings;
use crate::client::HostTable;
use crate::config::values::Count;
use crate::model::HostView;
use crate::os::net::probe::ProbeResult;
use crate::scheduler::placement::{ExclusionReason, Ranking};

/// Hosts tried beyond those tied for best, which may be down or misreport their load.
const EXTRA_CANDIDATES: usize = 5;

/// Bounds the delay to a few seconds if every host is silent.
const CANDIDATES_MAX: usize = 64;

/// Number of skipped hosts that are reported individually.
const REPORTED_HOSTS_MAX: usize = 8;

/// Excludes hosts that do not match `[ssh] names`: a host chooses its own name, and ssh applies settings by name.
/// Reports excluded hosts that ranked first.
pub(crate) fn exclude_untrusted_host_names(query: &HostQuery, ranking: &mut Ranking<'_>, console: Option<&Console>) {
    let is_trusted = |host: &HostView| is_name_allowed(query, host);
    let skipped_count = ranking.eligible.iter().take_while(|ranked| !is_trusted(ranked.host)).count();
    if skipped_count > 0
        && let Some(first) = ranking.eligible.first()
        && let Some(console) = console
    {
        let others = if skipped_count == 1 { String::new() } else { format!(" and {} more", skipped_count - 1) };
        console.info(format_args!("skipped {}{others}: not listed in [ssh] names", first.host.name));
    }

    ranking.exclude(&ExclusionReason::UntrustedName, |host| !is_trusted(host));
}

/// Whether `[ssh] names` is unset or lists the host.
pub(crate) fn is_name_allowed(query: &HostQuery, host: &HostView) -> bool {
    query.settings.files.ssh.allows_name(&host.name)
}

/// Returns the hosts to try, best first.
pub(crate) fn select_candidates<'a>(
    query: &HostQuery,
    table: &HostTable,
    ranking: &Ranking<'a>,
    max_candidates: Option<Count>,
) -> Result<Vec<&'a HostView>, Failure> {
    let count = |Count(count)| count as usize;
    query.check_enough_hosts(ranking, table, max_candidates.map(count))?;
    let default_count = || (ranking.count_tied_for_best(query.policy()) + EXTRA_CANDIDATES).min(CANDIDATES_MAX);
    Ok(ranking.best(max_candidates.or(query.settings.files.ssh.tries).map_or_else(default_count, count)))
}

/// Whether the settings allow probing.
pub(crate) fn is_probing_enabled(settings: &LoadedSettings) -> bool {
    settings.files.ssh.probe.unwrap_or(true)
}

/// Reports that hosts which closed the connection are being retried.
pub(crate) fn report_retry(candidates: &[&HostView], results: &[ProbeResult], console: &Console) {
    let first_closed_probe = candidates.iter().zip(results).find_map(|(host, result)| match result {
        ProbeResult::Closed(server_message) => Some((host, server_message)),
        _ => None,
    });
    if let Some((host, server_message)) = first_closed_probe {
        let detail = if server_message.is_empty() { String::new() } else { format!(" ('{server_message}')") };
        console.info(format_args!("{} closed the connection{detail}; retrying", host.name));
    }
}

/// The results of probing, best host first.
#[derive(Debug)]
pub(crate) struct ProbeResults<'a> {
    pub candidates: &'a [&'a HostView],
    /// The port of each host; 0 if it was not tried.
    pub ports: Vec<u16>,
    pub results: &'a [ProbeResult],
}

impl ProbeResults<'_> {
    /// Returns the index of the chosen host, and reports why better ones were skipped.
    pub fn chosen_index(&self, console: &Console) -> Result<usize, Failure> {
        let chosen = self.results.iter().position(|result| *result == ProbeResult::Chosen);

        let mut skipped_count = 0;
        for (index, result) in self.results.iter().enumerate().take(chosen.unwrap_or(self.results.len())) {
            let port = self.ports[index];
            let reason = match result {
                ProbeResult::Refused => format!("connection refused on port {port}"),
                ProbeResult::TimedOut => format!("no response on port {port}"),
                ProbeResult::NoBanner => format!("no ssh banner on port {port}"),
                ProbeResult::Closed(server_message) if server_message.is_empty() => {
                    format!("connection closed on port {port}")
                }
                ProbeResult::Closed(server_message) => format!("connection closed on port {port} ('{server_message}')"),
                ProbeResult::Unreachable => "no address in the requested family".to_owned(),
                ProbeResult::UnknownName(name) => format!("its HostName {name} does not resolve"),
                ProbeResult::Unresolved => "the lookup of its HostName got no answer".to_owned(),
                ProbeResult::Chosen | ProbeResult::NotTried => continue,
            };

            skipped_count += 1;
            if skipped_count <= REPORTED_HOSTS_MAX {
                console.info(format_args!("skipped {}: {reason}", self.candidates[index].name));
            }
        }
        if skipped_count > REPORTED_HOSTS_MAX {
            console.info(format_args!("skipped {} more", skipped_count - REPORTED_HOSTS_MAX));
        }

        chosen.ok_or_else(|| self.no_host_answered_error())
    }

    /// The error to report if no host answered.
    pub fn no_host_answered_error(&self) -> Failure {
        if let [ProbeResult::UnknownName(name), others @ ..] = self.results
            && others.iter().all(|result| matches!(result, ProbeResult::UnknownName(_)))
        {
            let message = format!("the name {name} does not resolve");
            return Failure::new(Exit::Network, message, "check HostName in your ssh configuration");
        }

        let mut ports: Vec<u16> = self.ports.iter().copied().filter(|port| *port != 0).collect();
        ports.sort_unstable();
        ports.dedup();
        let tried_ports_text = match ports[..] {
            [port] => format!("port {port}"),
            _ => format!("ports {}", ports.iter().map(u16::to_string).collect::<Vec<_>>().join(", ")),
        };

        let message = match self.candidates {
            [host] => format!("{} does not accept ssh connections (tried {tried_ports_text})", host.name),
            hosts => {
                format!("none of the {} best hosts accepts ssh connections (tried {tried_ports_text})", hosts.len())
            }
        };

        let was_closed = self.results.iter().any(|result| matches!(result, ProbeResult::Closed(_)));
        let hint = if was_closed {
            "try again shortly; sshd may be limiting connections (MaxStartups, PerSourcePenalties)"
        } else {
            "use -o Port=N for another port, or --no-probe to connect anyway"
        };
        Failure::new(Exit::Network, message, hint)
    }
}
