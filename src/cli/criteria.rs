//! Builds the [`Criteria`] of a command from its flags, the environment and the settings files.

use super::args::ChooseArgs;
use crate::config::client::{VariableError, variable};
use crate::config::policy_name::PolicyName;
use crate::config::values::{Count, Delta, MemorySize, Seconds};
use crate::config::{Environment, file};
use crate::model::parse::hostlist::HostList;
use crate::model::parse::size;
use crate::scheduler::placement::{ClassicKey, Criteria, Filter, Policy};

/// The options do not select a policy.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ChooseError {
    /// `-c`, `-m` or `-r` was combined with a policy other than `classic`.
    #[error("--policy {0} cannot be used with -c, -m or -r")]
    TwoPolicies(PolicyName),
    /// The environment.
    #[error(transparent)]
    Variable(#[from] VariableError),
}

/// Merges flags, environment, files and defaults, in that order of precedence. `--exclude-self` is applied later, because only the
/// daemon knows this host's id.
///
/// `-c`, `-m` and `-r` override a configured policy, except that under `classic` they select its sort key.
/// `classic_memory_step_kib` differs between mpigen and the other commands, as it did in PeerMon 1.1.
pub(crate) fn criteria(
    flags: &ChooseArgs,
    environment: &Environment,
    files: &file::Choose,
    classic_memory_step_kib: u64,
) -> Result<Criteria, ChooseError> {
    let by_letters = by_letters(flags);
    if let (Some(policy), Some(_)) = (flags.policy.filter(|policy| *policy != PolicyName::Classic), by_letters) {
        return Err(ChooseError::TwoPolicies(policy));
    }
    let named = match flags.policy {
        None => variable("PEERMON_POLICY", environment.policy.as_deref())?.or(files.policy),
        Some(_) => flags.policy,
    };
    let name = match (named, by_letters) {
        (Some(PolicyName::Classic), _) => PolicyName::Classic,
        (_, Some(by_letters)) => by_letters,
        (named, None) => named.unwrap_or_default(),
    };
    let delta = flags.cpu_delta.or(files.cpu_delta).map_or(Policy::CPU_DELTA, |Delta(delta)| delta);
    let delta_bytes = flags.mem_delta.or(files.mem_delta).map_or(Policy::MEM_DELTA_BYTES, |MemorySize(bytes)| bytes);
    let policy = match name {
        PolicyName::Balanced => Policy::Balanced { delta },
        PolicyName::Cpu => Policy::Cpu { delta },
        PolicyName::Memory => Policy::Memory { delta_bytes },
        PolicyName::Random => Policy::Random,
        PolicyName::Classic => classic_key(flags)
            .map_or(Policy::Random, |key| Policy::Classic { key, memory_step_kib: classic_memory_step_kib }),
    };
    let exclude =
        if flags.exclude.is_empty() { files.exclude.clone() } else { Some(HostList::flatten(&flags.exclude)) };
    Ok(Criteria {
        filters: filters(flags),
        exclude: exclude.unwrap_or_default(),
        max_age: flags.max_age.or(files.max_age).map(|Seconds(span)| span),
        ..Criteria::all(policy)
    })
}

/// The filters of `--where`, `--gpu`, `--mem-free` and `--cores`.
fn filters(flags: &ChooseArgs) -> Vec<Filter> {
    let least = |field: &str, least: String| {
        format!("{field} >= {least}").parse().expect("a comparison of a field with a number is valid")
    };
    let memory = flags.mem_free.map(|MemorySize(bytes)| least("mem", size::exact(bytes)));
    let cores = flags.cores.map(|Count(cores)| least("cores", cores.to_string()));
    let gpus = flags.gpu.clone().map(Filter::of_gpus);
    flags.filters.iter().cloned().chain(gpus).chain(memory).chain(cores).collect()
}

/// The policy that `-c`, `-m` and `-r` select, if any is given.
fn by_letters(flags: &ChooseArgs) -> Option<PolicyName> {
    match (flags.random, flags.cpu, flags.mem) {
        (true, _, _) => Some(PolicyName::Random),
        (false, true, false) => Some(PolicyName::Cpu),
        (false, false, true) => Some(PolicyName::Memory),
        (false, true, true) => Some(PolicyName::Balanced),
        (false, false, false) => None,
    }
}

/// The sort key of PeerMon 1.1 for these flags; `None` for random order.
fn classic_key(flags: &ChooseArgs) -> Option<ClassicKey> {
    match (flags.random, flags.cpu, flags.mem) {
        (true, _, _) => None,
        (false, true, false) => Some(ClassicKey::Cpu),
        (false, false, true) => Some(ClassicKey::Memory),
        (false, true, true) | (false, false, false) => Some(ClassicKey::Both),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const STEP: u64 = Policy::CLASSIC_MEMORY_STEP_KIB;
    const BALANCED: Policy = Policy::Balanced { delta: Policy::CPU_DELTA };
    const CPU: Policy = Policy::Cpu { delta: Policy::CPU_DELTA };
    const MEMORY: Policy = Policy::Memory { delta_bytes: Policy::MEM_DELTA_BYTES };

    fn letters(text: &str) -> ChooseArgs {
        let [cpu, mem, random] = ['c', 'm', 'r'].map(|letter| text.contains(letter));
        ChooseArgs { cpu, mem, random, ..ChooseArgs::default() }
    }

    /// The short flags, `--policy`, `PEERMON_POLICY` and the file. An empty string means unset.
    #[track_caller]
    fn settle(given: [&str; 4]) -> Result<Policy, ChooseError> {
        let [typed, flag, environment, file] = given;
        let name = |text: &str| (!text.is_empty()).then(|| text.parse().unwrap());
        let flags = ChooseArgs { policy: name(flag), ..letters(typed) };
        let variable = (!environment.is_empty()).then(|| environment.into());
        let environment = Environment { policy: variable, ..Environment::default() };
        let file = file::Choose { policy: name(file), ..file::Choose::default() };
        criteria(&flags, &environment, &file, STEP).map(|criteria| criteria.policy)
    }

    #[track_caller]
    fn check(given: [&str; 4], expected: Policy) {
        assert_eq!(settle(given), Ok(expected), "{given:?}");
    }

    fn classic(key: ClassicKey) -> Policy {
        Policy::Classic { key, memory_step_kib: STEP }
    }

    #[test]
    fn letters_and_names_choose_the_policy_and_the_first_source_counts() {
        check(["", "", "", ""], BALANCED);
        check(["c", "", "", ""], CPU);
        check(["m", "", "", ""], MEMORY);
        check(["cm", "", "", ""], BALANCED);
        check(["r", "", "", ""], Policy::Random);
        check(["cr", "", "", ""], Policy::Random);
        check(["", "cpu", "mem", "random"], CPU);
        check(["", "", "mem", "random"], MEMORY);
        check(["", "", "", "random"], Policy::Random);
        check(["c", "", "mem", "random"], CPU);
    }

    #[test]
    fn classic_wherever_it_was_said_stays_so_under_letters() {
        for given in [["classic", "", ""], ["", "classic", ""], ["", "", "classic"]] {
            let [flag, environment, file] = given;
            check(["", flag, environment, file], classic(ClassicKey::Both));
            check(["cm", flag, environment, file], classic(ClassicKey::Both));
            check(["c", flag, environment, file], classic(ClassicKey::Cpu));
            check(["m", flag, environment, file], classic(ClassicKey::Memory));
            check(["r", flag, environment, file], Policy::Random);
        }
    }

    #[test]
    fn letters_beside_another_policy_are_two_policies() {
        for policy in ["balanced", "cpu", "mem", "random"] {
            let error = settle(["c", policy, "", ""]).expect_err("two policies");
            assert_eq!(error.to_string(), format!("--policy {policy} cannot be used with -c, -m or -r"));
        }
        let error = settle(["", "", "best", ""]).expect_err("no policy");
        assert_eq!(error.to_string(), "'best' is not a policy (balanced, cpu, mem, random, classic) (PEERMON_POLICY)");
    }

    #[test]
    fn differences_ages_and_hosts_to_leave_out_come_from_the_flags_or_else_from_the_files() {
        let files = file::Choose {
            policy: None,
            cpu_delta: Some(Delta(0.5)),
            mem_delta: Some(MemorySize(7)),
            max_age: Some("60".parse().unwrap()),
            exclude: Some(vec!["file".parse().unwrap()]),
        };
        let environment = Environment::default();
        let by_file = criteria(&ChooseArgs::default(), &environment, &files, STEP).unwrap();
        assert_eq!(
            by_file,
            Criteria {
                policy: Policy::Balanced { delta: 0.5 },
                exclude: vec!["file".parse().unwrap()],
                exclude_self: None,
                max_age: Some(Duration::from_secs(60)),
                filters: Vec::new(),
            }
        );
        let flags = ChooseArgs {
            mem_delta: Some(MemorySize(9)),
            exclude: vec!["flag".parse().unwrap()],
            max_age: Some("5".parse().unwrap()),
            ..letters("m")
        };
        let by_flag = criteria(&flags, &environment, &files, STEP).unwrap();
        assert_eq!(by_flag.policy, Policy::Memory { delta_bytes: 9 });
        assert_eq!(by_flag.exclude, ["flag".parse().unwrap()]);
        assert_eq!(by_flag.max_age, Some(Duration::from_secs(5)));
    }
}
