//! The output of `--explain`: each host's cost and its terms, or why the host is excluded.

use super::names::HostNamingMode;
use super::table::{Alignment, Cell, Emphasis, format_rows};
use super::{ColourStyle, units};
use crate::facts::{UserPresence, lacks_sshd, recent_load};
use crate::model::parse::hostlist::natural_order;
use crate::scheduler::placement::dns_selection::SERVER_CPUS_MIN;
use crate::scheduler::placement::pending::unseen_load_hundredths;
use crate::scheduler::placement::{ClassicPolicySortKey, Cost, Policy, RankedHost, Ranking};

/// Lists the eligible hosts best first, then the excluded ones, then the formula and the seed that reproduces the
/// order.
#[must_use]
pub fn ranking(ranking: &Ranking<'_>, policy: &Policy, seed: u64, naming: HostNamingMode) -> String {
    let table = format_table(ranking, policy, naming);
    format!("{table}\n{}\n--seed {seed} reproduces this order.\n", describe_policy(policy, ranking))
}

/// Like [`ranking`], for hosts in the order of a DNS name. Under `balanced`, that order has its own rule and no seed.
#[must_use]
pub fn dns_name(hosts: &Ranking<'_>, policy: &Policy, seed: u64) -> String {
    let Policy::Balanced { tie_tolerance } = *policy else {
        return ranking(hosts, policy, seed, HostNamingMode::Names);
    };

    let table = format_table(hosts, policy, HostNamingMode::Names);
    format!(
        "{table}\n{}\n\
         Up to half of the name is reserved for hosts with {SERVER_CPUS_MIN} or more CPUs that are tied for best, unless they are much slower.\n\
         For the other places, the tied hosts with the fewest users per CPU after three more logins come first.\n\
         Each clock step (a 15% slower clock) counts as one user per 4 CPUs. Pending jobs add only to the cost.\n\
         'man peermon-dns-update' has the exceptions, the size of the name, and when a published host keeps its place.\n",
        describe_balanced_ties(tie_tolerance, hosts)
    )
}

fn format_table(ranking: &Ranking<'_>, policy: &Policy, naming: HostNamingMode) -> String {
    let heading_cell = |text: &str| Cell { text: text.to_owned(), emphasis: Emphasis::Heading };
    let mut rows = vec![["RANK", "NAME", "COST", "WHY"].map(heading_cell).to_vec()];

    for (index, ranked) in ranking.eligible.iter().enumerate() {
        let core_cap_note = reported_cores_if_capped(ranked)
            .map(|reported_cores| format!("; {reported_cores} cores capped at {} (8 times the median)", ranked.cores));
        let load_note = recent_load::high_load_explanation(ranked.host).map(|reason| format!("; {reason}"));
        let sshd_note = lacks_sshd(ranked.host).then(|| "; ranked last because its sshd is down".to_owned());
        let notes: String = core_cap_note.into_iter().chain(load_note).chain(sshd_note).collect();
        rows.push(vec![
            (index + 1).to_string().into(),
            naming.format_host(ranked.host).into(),
            format_cost(&ranked.cost).into(),
            (format_cost_terms(ranked, policy) + &format_tie_breaks(ranked) + &notes).into(),
        ]);
    }

    let mut excluded: Vec<_> = ranking.excluded.iter().collect();
    excluded
        .sort_by(|(a, _), (b, _)| a.state.cmp(&b.state).then_with(|| natural_order(a.name.as_str(), b.name.as_str())));
    for (host, reason) in excluded {
        let rank = Cell { text: "excluded".to_owned(), emphasis: Emphasis::Dim };
        rows.push(vec![rank, naming.format_host(host).into(), String::new().into(), reason.to_string().into()]);
    }

    format_rows(&rows, &[Alignment::Right, Alignment::Left, Alignment::Right, Alignment::Left], ColourStyle::Plain)
}

/// The total cost in a readable unit.
fn format_cost(cost: &Cost) -> String {
    match cost {
        Cost::Balanced { .. } | Cost::Cpu { .. } => format!("{:.3}", cost.total()),
        Cost::Memory { available_mib } => format!("-{}", units::format_mib(*available_mib)),
        Cost::Random => "0".to_owned(),
        Cost::Classic { .. } => cost.total().to_string(),
    }
}

/// The formula with the host's values filled in.
pub(super) fn format_cost_terms(ranked: &RankedHost<'_>, policy: &Policy) -> String {
    let RankedHost { host, cost, cores, .. } = ranked;
    let load = host.load1_hundredths.map_or("?".to_owned(), |load| units::format_hundredths(load.into()));
    let load = reported_cores_if_capped(ranked)
        .map_or(load.clone(), |reported_cores| format!("{load} * {cores}/{reported_cores}"));
    let pending_load = units::format_hundredths(unseen_load_hundredths(host).into());
    let console_penalty = if UserPresence::has_console_user_penalty(host) { " + 1 (console in use)" } else { "" };
    let memory = host.memory_available_mib;

    match *cost {
        Cost::Balanced { load_cost: crowding, memory_cost: scarcity } => {
            let memory_formula =
                memory.map_or("memory unknown: 1".to_owned(), |mib| format!("1 / {:.2}", f64::from(mib) / 1024.0));
            format!(
                "crowding {crowding:.3} = ({load} + {pending_load} + 1) / {cores}{console_penalty}; memory {scarcity:.3} = {memory_formula}"
            )
        }
        Cost::Cpu { load_per_core } => {
            format!("{load_per_core:.3} = ({load} + {pending_load}) / {cores}{console_penalty}")
        }
        Cost::Memory { .. } => memory.map_or("memory unknown".to_owned(), |mib| format!("{mib} MiB available")),
        Cost::Random => "all hosts are equal".to_owned(),
        Cost::Classic { cpu, memory: steps, .. } => {
            let Policy::Classic { key, .. } = policy else { return String::new() };
            let cpu = format!("cpu {cpu} from load {load} on {cores} cores");
            let memory = format!("mem {steps} from {} KiB", u64::from(memory.unwrap_or(0)) * 1024);
            match key {
                ClassicPolicySortKey::Cpu => cpu,
                ClassicPolicySortKey::Memory => memory,
                ClassicPolicySortKey::Both => format!("{cpu}; {memory}"),
            }
        }
    }
}

/// What ranks a host behind others of about the same cost: its users, its *stray tasks* (load beyond the best host's,
/// which counts as users for a login), and the number of steps by which its clock is slower than the fastest.
fn format_tie_breaks(ranked: &RankedHost<'_>) -> String {
    let mut text = String::new();
    let users = UserPresence::people(ranked.host).unwrap_or(0);
    if users > 0 && matches!(ranked.cost, Cost::Balanced { .. }) {
        text += &format!("; users {users}");
    }
    if let Some(tasks) = ranked.stray_tasks {
        text += &format!("; stray tasks {tasks}");
    }
    if ranked.speed_class > 0 {
        text += &format!("; clock step {}", ranked.speed_class);
    }
    text
}

/// The core count that a host reports, if it was capped.
fn reported_cores_if_capped(ranked: &RankedHost<'_>) -> Option<u32> {
    ranked.host.cores.filter(|reported_cores| *reported_cores > ranked.cores)
}

/// The formula of `balanced`, and which hosts are tied.
fn describe_balanced_ties(delta: f64, ranking: &Ranking<'_>) -> String {
    let size_note = if delta > 0.0 {
        "\nA host that costs more can also be tied if it is smaller but equally idle, or if it is much faster and has an idle core."
    } else {
        ""
    };
    let stray_note = if ranking.eligible.iter().any(|ranked| ranked.stray_tasks.is_some()) {
        "\nA host with up to half a task per CPU more than the best is tied too, and each such stray task counts as a user."
    } else {
        ""
    };
    format!(
        "balanced: (load + pending + 1) / cores + 1 / GiB of available memory; lower is better; costs within {delta} are tied.{size_note}{stray_note}"
    )
}

/// The formula, and the order of tied hosts.
fn describe_policy(policy: &Policy, ranking: &Ranking<'_>) -> String {
    let tie_breaking_note = "are tied and ordered at random";
    match *policy {
        Policy::Balanced { tie_tolerance } => {
            format!(
                "{}\n\
                 Among tied hosts, those with the fewest users per CPU come first, and similar ones are ordered at random.\n\
                 A pending job counts as a user, and each clock step (a 15% slower clock) as one user per 4 CPUs.\n\
                 'man peermon-query' has the exceptions to these rules.",
                describe_balanced_ties(tie_tolerance, ranking)
            )
        }
        Policy::Cpu { tie_tolerance: delta } => {
            let has_clock_steps = ranking.eligible.iter().any(|ranked| ranked.speed_class > 0);
            let clock_note = if has_clock_steps { ", faster clocks first" } else { "" };
            format!(
                "cpu: (load + pending) / cores; lower is better; costs within {delta} {tie_breaking_note}{clock_note}."
            )
        }
        Policy::Memory { tie_tolerance_bytes: delta_bytes } => {
            let delta = units::format_bytes(delta_bytes);
            format!("mem: available memory; more is better; amounts within {delta} {tie_breaking_note}.")
        }
        Policy::Random => format!("random: all hosts {tie_breaking_note}."),
        Policy::Classic { key, .. } => {
            let key = match key {
                ClassicPolicySortKey::Cpu => "cpu",
                ClassicPolicySortKey::Memory => "mem",
                ClassicPolicySortKey::Both => "floor(mem / (1 + cpu))",
            };
            format!("classic: {key}, as in PeerMon 1.1; lower is better; equal costs {tie_breaking_note}.")
        }
    }
}
