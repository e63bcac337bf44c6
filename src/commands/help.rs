//! The layout of `peermon --help`: commands grouped by task, then examples.

use clap::Command;

use super::manual;

/// Headings and their commands, in display order. All other commands appear under [`ADMINISTRATION`].
const GROUPS: [(&str, &[&str]); 3] = [
    ("Everyday use", &["top", "query", "gpus", "show", "status", "history", "events", "demo"]),
    ("Running work", &["ssh", "run", "workers", "mpigen", "ssh-config", "connect"]),
    ("Integrations", &["serve", "dns-update", "inventory", "completions"]),
];

const ADMINISTRATION: &str = "Administration";

/// Replaces clap's flat list of subcommands with the grouped one.
pub(super) fn with_grouped_help(command: Command) -> Command {
    let (heading, literal) = (command.get_styles().get_header(), command.get_styles().get_literal());
    let visible = || command.get_subcommands().filter(|subcommand| !subcommand.is_hide_set()).map(Command::get_name);
    let width = visible().map(str::len).max().unwrap_or(0);
    let ungrouped: Vec<&str> = visible().filter(|name| GROUPS.iter().all(|(_, names)| !names.contains(name))).collect();
    let mut template = "{about}\n\n{usage-heading} {usage}\n".to_owned();
    for (title, names) in GROUPS.into_iter().chain([(ADMINISTRATION, &ungrouped[..])]) {
        template += &format!("\n{heading}{title}:{heading:#}\n");
        for subcommand in names.iter().filter_map(|name| command.find_subcommand(name)) {
            let about = subcommand.get_about().unwrap_or_default();
            template += &format!("  {literal}{:width$}{literal:#}  {about}\n", subcommand.get_name());
        }
    }
    template += &format!("\n{heading}Options:{heading:#}\n{{options}}{{after-help}}");
    command.help_template(template).after_help(format!(
        "Use 'peermon COMMAND -h' for a command's common options and '--help' for all.\n\
         Options without a command start the daemon, as in 'peermon -p 1288'.\n\n{}",
        manual::examples("peermon")
    ))
}
