//! Lists the command-line interface. The `record` script also compiles this file against a release's library.

use std::collections::BTreeSet;

use peermon::commands::invocation::Program;

/// One line for each command, option spelling and enumerated value, including hidden ones.
pub fn all() -> BTreeSet<String> {
    let mut lines = BTreeSet::new();
    for program in Program::ALL {
        let mut command = program.command();
        command.build();
        list(program.name(), &command, &mut lines);
    }
    lines
}

fn list(path: &str, command: &clap::Command, lines: &mut BTreeSet<String>) {
    lines.insert(path.to_owned());
    for arg in command.get_arguments() {
        let longs = arg.get_long().into_iter().chain(arg.get_all_aliases().unwrap_or_default());
        let shorts = arg.get_short().into_iter().chain(arg.get_all_short_aliases().unwrap_or_default());
        let names = longs.map(|long| format!("--{long}")).chain(shorts.map(|short| format!("-{short}")));
        let count = arg.get_num_args().expect("the command is built");
        for name in names.chain(arg.get_index().map(|index| format!("ARG{index}"))) {
            if count.min_values() == 0 {
                lines.insert(format!("{path} {name}"));
            }
            if count.takes_values() {
                lines.insert(format!("{path} {name} VALUE"));
                for value in arg.get_possible_values() {
                    lines.extend(value.get_name_and_aliases().map(|value| format!("{path} {name}={value}")));
                }
            }
        }
    }
    for subcommand in command.get_subcommands() {
        for name in subcommand.get_all_aliases().chain([subcommand.get_name()]) {
            list(&format!("{path} {name}"), subcommand, lines);
        }
    }
}
