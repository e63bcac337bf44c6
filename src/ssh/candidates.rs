//! Which hosts are tried in turn, and what came of them.

use crate::cli::ask::Question;
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cli::settings::LoadedSettings;
use crate::client::HostTable;
use crate::config::values::Count;
use crate::model::HostView;
use crate::os::probe::ProbeResult;
use crate::placement::{LeftOut, Ranking};

/// So many hosts are tried in turn where nothing is said, beside all that are as good as the best: these may have just gone down, or
/// only say that they are good.
const SPARE_TRIES: usize = 5;

/// And so many at most: where all are silent, a tenth of a second each, somebody waits for some seconds and not for minutes.
const TRIES_MAX: usize = 64;

/// Most hosts of which it is said why they were passed over.
const NAMED_MAX: usize = 8;

/// Leaves out all whose names fit none of `[ssh] names`, where that is set: a host chooses its name itself, and ssh's settings go by
/// names. Those that would have been better than the best that is left are named.
pub(crate) fn keep_own_names(question: &Question, ranking: &mut Ranking<'_>, console: Option<&Console>) {
    let Some(names) = &question.settings.files.ssh.names else { return };
    let is_own = |host: &HostView| names.iter().any(|pattern| pattern.fits(&host.name));
    let better = ranking.eligible.iter().take_while(|ranked| !is_own(ranked.host)).count();
    if let Some((first, console)) = ranking.eligible.first().filter(|_| better > 0).zip(console) {
        let others = if better == 1 { String::new() } else { format!(" and {} more", better - 1) };
        console.say(format_args!("passed over {}{others}: no such name in [ssh] names", first.host.name));
    }
    ranking.leave_out(&LeftOut::OtherName, |host| !is_own(host));
}

/// The hosts that are tried in turn, best first: as many as `num` or the settings say; else so many that a few that refuse keep nobody
/// out.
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

/// Whether ports are tried, where the command line does not forbid it.
pub(crate) fn probes(settings: &LoadedSettings) -> bool {
    settings.files.ssh.probe.unwrap_or(true)
}

/// Says that hosts which hang up are tried again for a while.
pub(crate) fn tell_wait(candidates: &[&HostView], answers: &[ProbeResult], console: &Console) {
    let named = candidates.iter().zip(answers).find_map(|(host, answer)| match answer {
        ProbeResult::HungUp(words) => Some((host, words)),
        _ => None,
    });
    if let Some((host, words)) = named {
        let said = if words.is_empty() { String::new() } else { format!(" ('{words}')") };
        console.say(format_args!("waiting for a moment: {} hangs up{said}", host.name));
    }
}

/// Hosts that were tried, best first.
#[derive(Debug)]
pub(crate) struct Tried<'a> {
    pub candidates: &'a [&'a HostView],
    /// At which port each was; 0 where it had no turn.
    pub ports: Vec<u16>,
    pub answers: &'a [ProbeResult],
}

impl Tried<'_> {
    /// Which one was taken. Better ones are named, and why each was not.
    pub fn taken(&self, console: &Console) -> Result<usize, Failure> {
        let taken = self.answers.iter().position(|answer| *answer == ProbeResult::Taken);
        let mut passed_over = 0;
        for (place, answer) in self.answers.iter().enumerate().take(taken.unwrap_or(self.answers.len())) {
            let port = self.ports[place];
            let why = match answer {
                ProbeResult::Refused => format!("refuses port {port}"),
                ProbeResult::Silent => format!("does not answer at port {port}"),
                ProbeResult::HoldsBack => format!("does not greet at port {port}"),
                ProbeResult::HungUp(words) if words.is_empty() => format!("hangs up at port {port}"),
                ProbeResult::HungUp(words) => format!("hangs up at port {port} ('{words}')"),
                ProbeResult::Nowhere => "has no address that ssh may use".to_owned(),
                ProbeResult::Taken | ProbeResult::NotTried => continue,
            };
            passed_over += 1;
            if passed_over <= NAMED_MAX {
                console.say(format_args!("passed over {}: it {why}", self.candidates[place].name));
            }
        }
        if passed_over > NAMED_MAX {
            console.say(format_args!("passed over {} more", passed_over - NAMED_MAX));
        }
        taken.ok_or_else(|| self.failure())
    }

    fn failure(&self) -> Failure {
        let mut ports: Vec<u16> = self.ports.iter().copied().filter(|port| *port != 0).collect();
        ports.sort_unstable();
        ports.dedup();
        let tried = match ports[..] {
            [one] => format!("port {one}"),
            _ => format!("ports {}", ports.iter().map(u16::to_string).collect::<Vec<_>>().join(", ")),
        };
        let what = match self.candidates {
            [one] => format!("{} takes no ssh connections (tried {tried})", one.name),
            several => format!("none of the {} best hosts takes ssh connections (tried {tried})", several.len()),
        };
        let hangs_up = self.answers.iter().any(|answer| matches!(answer, ProbeResult::HungUp(_)));
        let hint = if hangs_up {
            "an sshd that hangs up is full (MaxStartups) or keeps this address out for a while (PerSourcePenalties): wait a moment"
        } else {
            "-n tries more of them; -o Port=N tries another port; --no-probe goes on all the same"
        };
        Failure::new(Exit::Network, what, hint)
    }
}
