//! Warns of options that a command's mode does not use. They are no usage errors, because scripts may pass them.

use super::args::Command;
use super::invocation::Invocation;
use super::query::args::QueryArgs;
use super::ssh::args::SshArgs;
use crate::cli::console::Console;

// Options are listed by their long names.
const RANKING: &str = "cpu mem random policy cpu-delta mem-delta seed";
const EXCLUSIONS: &str = "exclude exclude-self max-age";
const REQUIREMENTS: &str = "where pool mem-free cores";
const COUNTS: &str = "num min strict";

/// A mode as the warning names it, and the lists of options that it ignores.
type Mode = (&'static str, &'static [&'static str]);

pub(super) fn warn(command: &Command, invocation: &Invocation, console: &Console) {
    match command {
        Command::Query(args) => warn_for_modes::<QueryArgs>(&query_modes(args), invocation, console),
        Command::Ssh(args) => warn_for_modes::<SshArgs>(&ssh_modes(args), invocation, console),
        _ => {}
    }
}

fn warn_for_modes<A: clap::Args>(modes: &[Mode], invocation: &Invocation, console: &Console) {
    for (mode, lists) in modes {
        for option in invocation.given_options::<A>() {
            if lists.iter().flat_map(|list| list.split(' ')).any(|ignored| ignored == option) {
                console.warn(format_args!("--{option} has no effect with {mode}"));
            }
        }
    }
}

fn query_modes(args: &QueryArgs) -> Vec<Mode> {
    let mut modes: Vec<Mode> = Vec::new();
    if args.health {
        modes.push(("--health", &["wait check check-limit"]));
    } else if args.status {
        modes.push(("--status", &["wait"]));
    } else if args.check.is_some() || args.check_limit.is_some() {
        modes.push(("--check or --check-limit", &[RANKING, EXCLUSIONS, COUNTS, "explain write at"]));
    } else if args.has_monitoring_output() {
        modes.push(("monitoring output", &[RANKING, "all fields sort ip wait strict explain"]));
        if args.choose.min.is_some() {
            modes.push(("monitoring output and --min", &["num"]));
        } else if args.num.is_none() && !args.choose.has_requirements() {
            modes.push(("monitoring output, unless --min is given", &[EXCLUSIONS]));
        }
    }
    modes
}

fn ssh_modes(args: &SshArgs) -> Vec<Mode> {
    let mut modes: Vec<Mode> = Vec::new();
    if args.recent {
        modes.push(("--recent", &[RANKING, EXCLUSIONS, REQUIREMENTS, COUNTS, "gpu explain ip"]));
    } else if args.ignores_filters() {
        modes.push(("--host or --back", &[RANKING, EXCLUSIONS, REQUIREMENTS, COUNTS]));
    } else if args.host.is_some() || args.back {
        // With `--gpu` and without `--print`, the reservation checks the filters even on a named host.
        modes.push(("--host or --back", &[RANKING, COUNTS, "max-age"]));
    } else if args.target.as_ref().is_some_and(|target| target.pool.is_some()) {
        modes.push(("@POOL", &["pool"]));
    }
    if args.info {
        modes.push(("--info", &["sticky"]));
    }
    modes
}
