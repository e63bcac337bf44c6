//! Converts parsed host-selection options back to arguments, in one spelling and order.

use crate::cli::args::ChooseArgs;
use crate::client::{DaemonSelector, Port};
use crate::model::parse::size;

/// The arguments that make another process choose in the same way. Sticky hosts are stored under their hash, so a
/// change of spelling would move users to other hosts.
pub(crate) fn host_selection_args(choose: &ChooseArgs, daemon: &DaemonSelector) -> Vec<String> {
    let ChooseArgs {
        cpu,
        mem,
        random,
        policy,
        cpu_delta,
        mem_delta,
        exclude,
        filters,
        pool,
        gpu,
        mem_free,
        cores,
        exclude_self,
        max_age,
        min,
        seed,
        strict: _,
        explain: _,
    } = choose;

    let excluded = sorted_unique(exclude.iter().flat_map(|list| &list.0).map(ToString::to_string));
    let flags = [("--cpu", cpu), ("--mem", mem), ("--random", random), ("--exclude-self", exclude_self)];
    let options = [
        policy.map(|policy| format!("--policy={policy}")),
        cpu_delta.map(|delta| format!("--cpu-delta={}", delta.0)),
        mem_delta.map(|delta| format!("--mem-delta={}", size::format_exact(delta.0))),
        (!exclude.is_empty()).then(|| format!("--exclude={}", excluded.join(","))),
        pool.as_ref().map(|pool| format!("--pool={pool}")),
        gpu.as_ref().map(|gpu| format!("--gpu={gpu}")),
        mem_free.map(|free| format!("--mem-free={}", size::format_exact(free.0))),
        cores.map(|cores| format!("--cores={}", cores.0)),
        max_age.map(|age| format!("--max-age={}", age.0.as_secs_f64())),
        min.map(|min| format!("--min={}", min.0)),
        seed.map(|seed| format!("--seed={}", seed.0)),
        match daemon {
            DaemonSelector::OfPort(Port::CLIENT) => None,
            DaemonSelector::OfPort(port) => Some(format!("--port={port}")),
            DaemonSelector::At(endpoint) => Some(format!("--socket={endpoint}")),
        },
    ];

    let flags = flags.into_iter().filter(|(_, is_set)| **is_set).map(|(flag, _)| flag.to_owned());
    let filters = filters.iter().map(|filter| format!("--where={}", filter.text()));
    sorted_unique(flags.chain(options.into_iter().flatten()).chain(filters))
}

fn sorted_unique(args: impl Iterator<Item = String>) -> Vec<String> {
    let mut args: Vec<String> = args.collect();
    args.sort_unstable();
    args.dedup();
    args
}
