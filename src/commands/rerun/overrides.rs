//! Applies the options of `rerun` to the command line of the original `run`.

use std::ffi::OsString;

use super::args::RerunArgs;
use crate::cli::exit::Failure;
use crate::cli::render::escape_to_one_line;
use crate::jobs::records::JobRecord;
use crate::model::job::Resources;
use crate::os::shell;

/// The position of the first option, after `peermon run`.
const FIRST_OPTION_INDEX: usize = 2;

pub(super) struct Overrides {
    /// Each option and its value.
    options: Vec<(&'static str, String)>,
    /// A rerun does not inherit `--first`.
    is_first: bool,
    /// The variables that carry the values of `--env`: `--env A=1` is passed on as `--env A` and `PEERMON_JOB_ENV_A=1`.
    pub variables: Vec<(String, OsString)>,
}

impl Overrides {
    pub fn new(args: &RerunArgs) -> Result<Self, Failure> {
        let amounts = [
            ("--time", &args.time),
            ("--memory", &args.memory),
            ("--gpu", &args.gpu),
            ("--cpus", &args.cpus),
            ("--max-running", &args.max_running),
        ];
        let mut options: Vec<_> =
            amounts.into_iter().filter_map(|(name, value)| Some((name, value.clone()?))).collect();
        options.extend(args.exclude.iter().map(|hosts| ("--exclude", hosts.clone())));
        options.extend(args.env.iter().map(|variable| ("--env", variable.name().to_owned())));

        let variables = args.env.iter().map(|variable| Ok((variable.carrier_name(), variable.value()?)));
        Ok(Self { options, is_first: args.first, variables: variables.collect::<Result<_, Failure>>()? })
    }

    /// Replaces options in a command line from which the job's command has been removed. `--env` only adds.
    pub fn apply(&self, arguments: &mut Vec<OsString>) {
        let mut words = arguments.split_off(FIRST_OPTION_INDEX.min(arguments.len())).into_iter();
        // The new options go first, because a final `--wait` would take what follows as its value.
        arguments.extend(self.options.iter().flat_map(|(name, value)| [(*name).into(), value.into()]));
        if self.is_first {
            arguments.push("--first".into());
        }

        while let Some(word) = words.next() {
            if word == "--first" {
                continue;
            }
            let text = word.to_string_lossy();
            let name = text.split('=').next().unwrap_or_default();
            if name == "--env" || self.options.iter().all(|(option, _)| *option != name) {
                arguments.push(word);
            } else if name == text {
                // The replaced option has no `=`, as in `--time 1h`, so drop its value too.
                words.next();
            }
        }
    }

    /// The command that submits the job from a shell, as far as its record tells.
    pub fn describe_command(&self, record: &JobRecord) -> String {
        let options =
            record.submission.as_ref().map_or_else(|| infer_options(record), |details| details.options.clone());
        let mut arguments =
            ["peermon", "run"].into_iter().map(OsString::from).chain(options.into_iter().map(Into::into)).collect();
        self.apply(&mut arguments);
        let mut words: Vec<String> = arguments.iter().map(|word| word.to_string_lossy().into_owned()).collect();
        words.extend(["--detach".to_owned(), "--".to_owned()].into_iter().chain(record.command.clone()));

        // The default log is in the job's directory.
        let log_directory = if has_default_log(record) { record.log.parent() } else { None };
        let log_directory = log_directory.map(|path| path.to_string_lossy().into_owned());
        let has_chdir = words.iter().take_while(|word| *word != "--").any(|word| word.starts_with("--chdir"));
        let directory = record.submission.as_ref().map(|details| details.directory.clone()).or(log_directory);
        let change_directory = match directory {
            Some(path) if !has_chdir => format!("cd {} && ", shell::quote(&path)),
            _ => String::new(),
        };
        escape_to_one_line(&(change_directory + &shell::join(&words)))
    }
}

fn has_default_log(record: &JobRecord) -> bool {
    record.log.ends_with(format!("peermon-{}.out", record.id))
}

/// The options of a job of an earlier release, which recorded neither the GPU model nor filters.
fn infer_options(record: &JobRecord) -> Vec<String> {
    let Resources { gpus, cpus, memory_mib, .. } = record.resources;
    let options = [
        (!record.name.is_empty()).then(|| format!("--name={}", record.name)),
        (record.host_count > 1).then(|| format!("--num={}", record.host_count)),
        (gpus > 0).then(|| format!("--gpu={gpus}")),
        (cpus > 0).then(|| format!("--cpus={cpus}")),
        (memory_mib > 0).then(|| format!("--memory={memory_mib}M")),
        record.time_limit_seconds.map(|seconds| format!("--time={seconds}s")),
        (!has_default_log(record)).then(|| format!("--log={}", record.log.display())),
    ];
    options.into_iter().flatten().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_are_replaced_and_variables_added() {
        let options = [("--time", "2h"), ("--gpu", "2"), ("--exclude", "c"), ("--env", "B")];
        let overrides = Overrides {
            options: options.map(|(name, value)| (name, value.to_owned())).into(),
            is_first: false,
            variables: Vec::new(),
        };
        let original =
            "peermon run --first --time=1h --gpu 1 --gpu-uuid --exclude a --env A --exclude=b --name=--time --wait --";
        let mut arguments: Vec<OsString> = original.split(' ').map(Into::into).collect();
        overrides.apply(&mut arguments);
        assert_eq!(
            arguments.join(" ".as_ref()),
            "peermon run --time 2h --gpu 2 --exclude c --env B --gpu-uuid --env A --name=--time --wait --"
        );
    }
}
