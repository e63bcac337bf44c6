//! Selects the hosts to probe and reports those that failed.

use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cli::host_query::Question;
use crate::cli::settings::LoadedSettings;
use crate::client::HostTable;
use crate::config::values::Count;
use crate::model::HostView;
use crate::os::net::probe::ProbeResult;
use crate::scheduler::placement::{LeftOut, Ranking};

/// Hosts tried beyond those tied for best, which may be down or misreport their load.
const SPARE_TRIES: usize = 5;

/// Bounds the delay to a few seconds if every host is silent.
const TRIES_MAX: usize = 64;

/// Number of skipped hosts that are reported individually.
const NAMED_MAX: usize = 8;

/// Excludes hosts that do not match `[ssh] names`: a host chooses its own name, and ssh applies settings by name.
/// Reports excluded hosts that ranked first.
pub(crate) fn keep_trusted_names(question: &Question, ranking: &mut Ranking<'_>, console: Option<&Console>) {
    let Some(names) = &question.settings.files.ssh.names else { return };
    let is_own = |host: &HostView| names.iter().any(|pattern| pattern.fits(&host.name));
    let better = ranking.eligible.iter().take_while(|ranked| !is_own(ranked.host)).count();
    if let Some((first, console)) = ranking.eligible.first().filter(|_| better > 0).zip(console) {
        let others = if better == 1 { String::new() } else { format!(" and {} more", better - 1) };
        console.say(format_args!("skipped {}{others}: not listed in [ssh] names", first.host.name));
    }
    ranking.leave_out(&LeftOut::OtherName, |host| !is_own(host));
}

/// Returns the hosts to try, best first.
pub(crate) fn to_try<'a>(
    question: &Question,
    table: &HostTable,
    ranking: &Ranking<'a>,
    num: Option<Count>,
) -> Result<Vec<&'a HostView>, Failure> {
    let count = |Count(count)| count as usize;
    question.has_enough(ranking, table, num.map(count))?;
    let usual = || (ranking.equals(question.policy()) + SPARE_TRIES).min(TRIES_MAX);
    Ok(ranking.best(num.or(question.settings.files.ssh.tries).map_or_else(usual, count)))
}

/// Whether the settings allow probing.
pub(crate) fn probes(settings: &LoadedSettings) -> bool {
    settings.files.ssh.probe.unwrap_or(true)
}

/// Reports that hosts which closed the connection are being retried.
pub(crate) fn report_retry(candidates: &[&HostView], answers: &[ProbeResult], console: &Console) {
    let named = candidates.iter().zip(answers).find_map(|(host, answer)| match answer {
        ProbeResult::HungUp(words) => Some((host, words)),
        _ => None,
    });
    if let Some((host, words)) = named {
        let said = if words.is_empty() { String::new() } else { format!(" ('{words}')") };
        console.say(format_args!("{} closed the connection{said}; retrying", host.name));
    }
}

/// The results of probing, best host first.
#[derive(Debug)]
pub(crate) struct ProbeResults<'a> {
    pub candidates: &'a [&'a HostView],
    /// The port of each host; 0 if it was not tried.
    pub ports: Vec<u16>,
    pub answers: &'a [ProbeResult],
}

impl ProbeResults<'_> {
    /// Returns the index of the chosen host, and reports why better ones were skipped.
    pub fn taken(&self, console: &Console) -> Result<usize, Failure> {
        let taken = self.answers.iter().position(|answer| *answer == ProbeResult::Taken);
        let mut skipped = 0;
        for (place, answer) in self.answers.iter().enumerate().take(taken.unwrap_or(self.answers.len())) {
            let port = self.ports[place];
            let why = match answer {
                ProbeResult::Refused => format!("connection refused on port {port}"),
                ProbeResult::Silent => format!("no response on port {port}"),
                ProbeResult::HoldsBack => format!("no ssh banner on port {port}"),
                ProbeResult::HungUp(words) if words.is_empty() => format!("connection closed on port {port}"),
                ProbeResult::HungUp(words) => format!("connection closed on port {port} ('{words}')"),
                ProbeResult::Nowhere => "no address in the requested family".to_owned(),
                ProbeResult::Taken | ProbeResult::NotTried => continue,
            };
            skipped += 1;
            if skipped <= NAMED_MAX {
                console.say(format_args!("skipped {}: {why}", self.candidates[place].name));
            }
        }
        if skipped > NAMED_MAX {
            console.say(format_args!("skipped {} more", skipped - NAMED_MAX));
        }
        taken.ok_or_else(|| self.failure())
    }

    /// The error to report if no host answered.
    pub fn failure(&self) -> Failure {
        let mut ports: Vec<u16> = self.ports.iter().copied().filter(|port| *port != 0).collect();
        ports.sort_unstable();
        ports.dedup();
        let tried = match ports[..] {
            [one] => format!("port {one}"),
            _ => format!("ports {}", ports.iter().map(u16::to_string).collect::<Vec<_>>().join(", ")),
        };
        let what = match self.candidates {
            [one] => format!("{} does not accept ssh connections (tried {tried})", one.name),
            several => format!("none of the {} best hosts accepts ssh connections (tried {tried})", several.len()),
        };
        let hangs_up = self.answers.iter().any(|answer| matches!(answer, ProbeResult::HungUp(_)));
        let hint = if hangs_up {
            "try again shortly; sshd may be limiting connections (MaxStartups, PerSourcePenalties)"
        } else {
            "use -o Port=N for another port, or --no-probe to connect anyway"
        };
        Failure::new(Exit::Network, what, hint)
    }
}
