//! Decides which jobs run the same program, so that the result of one says something about another.

use super::command_line::{CommandLine, Launcher, find_launcher, has_script_extension};
use super::shell_text;

/// A text that is equal for similar commands: the name of the Python module, script or program. Directories and digits
/// do not count, because a series of jobs may have a generated script each. For example,
/// `python3 runs/train_07.py --lr=0.1` gives `train_.py`.
#[must_use]
pub fn program(command: &[String]) -> String {
    // Split the arguments into words, because the argument of `sh -c` is a command line too. Words with `=`, such as
    // `--lr=0.1` or `SEED=3`, are dropped.
    let mut words = shell_text::words(&command.join(" "));
    words.retain(|word| !word.contains('='));

    // Skip everything before the first Python launcher, if there is one: `sh -c 'cd run7 && python -m lab.train'` gives
    // `lab.train`. A `-m` after the script is the script's own option, so `python fit.py -m fast` gives `fit.py`.
    let python = words.iter().position(|word| find_launcher(word) == Some(Launcher::Python));
    let words = &words[python.unwrap_or(0)..];
    let script = words.iter().position(has_script_extension);
    let module = python.and_then(|_| find_module(&words[..script.unwrap_or(words.len())]));

    // With a module, the script counts too, because the module may run it or read it as its configuration:
    // `python -m pdb fit.py` gives `pdbfit.py`. With no module and no script, the first word that is not an
    // interpreter, a wrapper or one of their options counts: `nice ./sim2 10` gives `sim`.
    let file = if module.is_some() { script } else { script.or_else(|| find_target(words)) };
    let file_name = file.and_then(|index| words[index].rsplit('/').next());
    module.into_iter().chain(file_name).flat_map(str::chars).filter(|character| !character.is_ascii_digit()).collect()
}

/// The position of what runs, where `words` has the argument of `sh -c` already split.
fn find_target(words: &[String]) -> Option<usize> {
    let line = CommandLine::parse(words)?;
    let index = line.target_index()?;
    if line.shell_code().is_some() { Some(index + find_target(&words[index..])?) } else { Some(index) }
}

fn find_module(words: &[String]) -> Option<&str> {
    let index = words.iter().position(|word| word.starts_with("-m") || word == "--module")?;
    match words[index].strip_prefix("-m") {
        None | Some("") => words.get(index + 1).map(String::as_str),
        attached => attached,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_program_counts() {
        for line in [
            "./PROGRAM VALUE",
            "./PROGRAM -m VALUE",
            "bash VALUE/PROGRAM.sh",
            "env MODEL=VALUE timeout 5h ./PROGRAM",
            "python -u PROGRAM.py -m VALUE",
            "python3.12 -mPROGRAM VALUE",
            "python -um PROGRAM VALUE",
            "python -m PROGRAM config.py VALUE",
            "python -m torch.distributed.run PROGRAM.py VALUE",
            "conda run -n lab torchrun --standalone -m lab.PROGRAM VALUE",
        ] {
            let of = |name, value| {
                let line = line.replace("PROGRAM", name).replace("VALUE", value);
                let direct = program(&line.split(' ').map(str::to_owned).collect::<Vec<_>>());
                assert_eq!(direct, program(&["sh".to_owned(), "-c".to_owned(), line]));
                direct
            };
            assert_eq!(of("train1", "small"), of("train22", "large"), "{line}");
            assert_ne!(of("train", "small"), of("plot", "small"), "{line}");
        }
    }
}
