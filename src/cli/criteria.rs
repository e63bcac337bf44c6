//! Builds the [`SelectionCriteria`] of a command from its flags, the environment and the settings files.

use super::args::ChooseArgs;
use crate::config::client::{EnvVariableError, parse_env_variable};
use crate::config::policy_name::PolicyName;
use crate::config::values::{CostDelta, Count, MemorySize, Seconds};
use crate::config::{Environment, file};
use crate::model::parse::hostlist::HostList;
use crate::model::parse::size;
use crate::scheduler::placement::{ClassicPolicySortKey, Filter, Policy, SelectionCriteria};

/// The options do not select a policy.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum CriteriaError {
    /// `-c`, `-m` or `-r` was combined with a policy other than `classic`.
    #[error("--policy {0} cannot be used with -c, -m or -r")]
    ConflictingPolicies(PolicyName),
    /// `PEERMON_POLICY` is invalid.
    #[error(transparent)]
    InvalidEnvVariable(#[from] EnvVariableError),
}

/// Merges flags, environment, files and defaults, in that order of precedence. `--exclude-self` is applied later, because only the
/// daemon knows this host's id. `--exclude` adds to the configured list.
///
/// `-c`, `-m` and `-r` override a configured policy, except that under `classic` they select its sort key.
/// `classic_memory_step_kib` differs between mpigen and the other commands, as it did in PeerMon 1.1.
pub(crate) fn build_criteria(
    flags: &ChooseArgs,
    environment: &Environment,
    files: &file::Choose,
    classic_memory_step_kib: u64,
) -> Result<SelectionCriteria, CriteriaError> {
    let short_flag_policy = policy_from_short_flags(flags);
    if let (Some(policy), Some(_)) = (flags.policy.filter(|policy| *policy != PolicyName::Classic), short_flag_policy) {
        return Err(CriteriaError::ConflictingPolicies(policy));
    }

    let configured_policy = match flags.policy {
        None => parse_env_variable("PEERMON_POLICY", environment.policy.as_deref())?.or(files.policy),
        Some(_) => flags.policy,
    };
    let name = match (configured_policy, short_flag_policy) {
        (Some(PolicyName::Classic), _) => PolicyName::Classic,
        (_, Some(short_flag_policy)) => short_flag_policy,
        (configured_policy, None) => configured_policy.unwrap_or_default(),
    };

    let cpu_tie_tolerance = flags
        .cpu_delta
        .or(files.cpu_delta)
        .map_or(Policy::DEFAULT_CPU_TIE_TOLERANCE, |CostDelta(cpu_tie_tolerance)| cpu_tie_tolerance);
    let memory_tie_tolerance_bytes =
        flags.mem_delta.or(files.mem_delta).map_or(Policy::DEFAULT_MEM_TIE_TOLERANCE_BYTES, |MemorySize(bytes)| bytes);
    let policy = match name {
        PolicyName::Balanced => Policy::Balanced { tie_tolerance: cpu_tie_tolerance },
        PolicyName::Cpu => Policy::Cpu { tie_tolerance: cpu_tie_tolerance },
        PolicyName::Memory => Policy::Memory { tie_tolerance_bytes: memory_tie_tolerance_bytes },
        PolicyName::Random => Policy::Random,
        PolicyName::Classic => classic_sort_key(flags)
            .map_or(Policy::Random, |key| Policy::Classic { key, memory_step_kib: classic_memory_step_kib }),
    };

    let mut exclude = files.exclude.clone().unwrap_or_default();
    exclude.extend(HostList::flatten(&flags.exclude));
    Ok(SelectionCriteria {
        // The CPU's clock does not matter for work on GPUs.
        prefers_faster_hosts: flags.gpu.is_none(),
        filters: build_filters(flags),
        exclude,
        max_age: flags.max_age.or(files.max_age).map(|Seconds(duration)| duration),
        ..SelectionCriteria::unfiltered(policy)
    })
}

/// The filters of `--where`, `--gpu`, `--mem-free` and `--cores`.
fn build_filters(flags: &ChooseArgs) -> Vec<Filter> {
    let minimum_filter = |field: &str, min: String| {
        format!("{field} >= {min}").parse().expect("a comparison of a field with a number is valid")
    };
    let memory = flags.mem_free.map(|MemorySize(bytes)| minimum_filter("mem", size::format_exact(bytes)));
    let cores = flags.cores.map(|Count(cores)| minimum_filter("cores", cores.to_string()));
    let gpu_filter = flags.gpu.clone().map(Filter::for_gpus);
    flags.filters.iter().cloned().chain(gpu_filter).chain(memory).chain(cores).collect()
}

/// The policy that `-c`, `-m` and `-r` select, if any is given.
fn policy_from_short_flags(flags: &ChooseArgs) -> Option<PolicyName> {
    match (flags.random, flags.cpu, flags.mem) {
        (true, _, _) => Some(PolicyName::Random),
        (false, true, false) => Some(PolicyName::Cpu),
        (false, false, true) => Some(PolicyName::Memory),
        (false, true, true) => Some(PolicyName::Balanced),
        (false, false, false) => None,
    }
}

/// The sort key of PeerMon 1.1 for these flags; `None` for random order.
fn classic_sort_key(flags: &ChooseArgs) -> Option<ClassicPolicySortKey> {
    match (flags.random, flags.cpu, flags.mem) {
        (true, _, _) => None,
        (false, true, false) => Some(ClassicPolicySortKey::Cpu),
        (false, false, true) => Some(ClassicPolicySortKey::Memory),
        (false, true, true) | (false, false, false) => Some(ClassicPolicySortKey::Both),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const MEMORY_STEP_KIB: u64 = Policy::CLASSIC_MEMORY_STEP_KIB;
    const BALANCED_POLICY: Policy = Policy::Balanced { tie_tolerance: Policy::DEFAULT_CPU_TIE_TOLERANCE };
    const CPU_POLICY: Policy = Policy::Cpu { tie_tolerance: Policy::DEFAULT_CPU_TIE_TOLERANCE };
    const MEMORY_POLICY: Policy = Policy::Memory { tie_tolerance_bytes: Policy::DEFAULT_MEM_TIE_TOLERANCE_BYTES };

    fn short_flags(text: &str) -> ChooseArgs {
        let [cpu, mem, random] = ['c', 'm', 'r'].map(|letter| text.contains(letter));
        ChooseArgs { cpu, mem, random, ..ChooseArgs::default() }
    }

    /// The short flags, `--policy`, `PEERMON_POLICY` and the file. An empty string means unset.
    #[track_caller]
    fn resolve_policy(sources: [&str; 4]) -> Result<Policy, CriteriaError> {
        let [letters, flag, environment, file] = sources;
        let name = |text: &str| (!text.is_empty()).then(|| text.parse().unwrap());
        let flags = ChooseArgs { policy: name(flag), ..short_flags(letters) };
        let policy_variable = (!environment.is_empty()).then(|| environment.into());
        let environment = Environment { policy: policy_variable, ..Environment::default() };
        let file = file::Choose { policy: name(file), ..file::Choose::default() };
        build_criteria(&flags, &environment, &file, MEMORY_STEP_KIB).map(|criteria| criteria.policy)
    }

    #[track_caller]
    fn assert_resolved_policy(sources: [&str; 4], expected: Policy) {
        assert_eq!(resolve_policy(sources), Ok(expected), "{sources:?}");
    }

    fn classic_policy(key: ClassicPolicySortKey) -> Policy {
        Policy::Classic { key, memory_step_kib: MEMORY_STEP_KIB }
    }

    #[test]
    fn highest_priority_setting_selects_ranking_policy() {
        assert_resolved_policy(["", "", "", ""], BALANCED_POLICY);
        assert_resolved_policy(["c", "", "", ""], CPU_POLICY);
        assert_resolved_policy(["m", "", "", ""], MEMORY_POLICY);
        assert_resolved_policy(["cm", "", "", ""], BALANCED_POLICY);
        assert_resolved_policy(["r", "", "", ""], Policy::Random);
        assert_resolved_policy(["cr", "", "", ""], Policy::Random);
        assert_resolved_policy(["", "cpu", "mem", "random"], CPU_POLICY);
        assert_resolved_policy(["", "", "mem", "random"], MEMORY_POLICY);
        assert_resolved_policy(["", "", "", "random"], Policy::Random);
        assert_resolved_policy(["c", "", "mem", "random"], CPU_POLICY);
    }

    #[test]
    fn short_flags_select_sort_key_of_classic_policy() {
        for sources in [["classic", "", ""], ["", "classic", ""], ["", "", "classic"]] {
            let [flag, environment, file] = sources;
            assert_resolved_policy(["", flag, environment, file], classic_policy(ClassicPolicySortKey::Both));
            assert_resolved_policy(["cm", flag, environment, file], classic_policy(ClassicPolicySortKey::Both));
            assert_resolved_policy(["c", flag, environment, file], classic_policy(ClassicPolicySortKey::Cpu));
            assert_resolved_policy(["m", flag, environment, file], classic_policy(ClassicPolicySortKey::Memory));
            assert_resolved_policy(["r", flag, environment, file], Policy::Random);
        }
    }

    #[test]
    fn conflicting_or_unknown_policy_is_rejected() {
        for policy in ["balanced", "cpu", "mem", "random"] {
            let error = resolve_policy(["c", policy, "", ""]).expect_err("two policies");
            assert_eq!(error.to_string(), format!("--policy {policy} cannot be used with -c, -m or -r"));
        }
        let error = resolve_policy(["", "", "best", ""]).expect_err("no policy");
        assert_eq!(error.to_string(), "'best' is not a policy (balanced, cpu, mem, random, classic) (PEERMON_POLICY)");
    }

    #[test]
    fn flags_override_file_settings() {
        let files = file::Choose {
            policy: None,
            cpu_delta: Some(CostDelta(0.5)),
            mem_delta: Some(MemorySize(7)),
            max_age: Some("60".parse().unwrap()),
            exclude: Some(vec!["file".parse().unwrap()]),
        };
        let environment = Environment::default();
        let from_file = build_criteria(&ChooseArgs::default(), &environment, &files, MEMORY_STEP_KIB).unwrap();
        assert_eq!(
            from_file,
            SelectionCriteria {
                policy: Policy::Balanced { tie_tolerance: 0.5 },
                prefers_faster_hosts: true,
                counts_stray_load: false,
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
            ..short_flags("m")
        };
        let from_flags = build_criteria(&flags, &environment, &files, MEMORY_STEP_KIB).unwrap();
        assert_eq!(from_flags.policy, Policy::Memory { tie_tolerance_bytes: 9 });
        assert_eq!(from_flags.exclude, ["file".parse().unwrap(), "flag".parse().unwrap()]);
        assert_eq!(from_flags.max_age, Some(Duration::from_secs(5)));
    }
}
