//! Tells the user when agent or X11 forwarding is withheld from a host.

use super::command::{LoginSettings, passthrough_args};
use crate::cli::console::Console;

/// Reports the `keywords` that were set to `no`, except those that the command line enables, because it takes precedence.
pub(crate) fn report_disabled_forwardings(keywords: &[&str], login: &LoginSettings, reason: &str, console: &Console) {
    let args = passthrough_args(&login.options);
    let is_requested =
        |keyword: &str| args.iter().filter_map(|arg| arg.to_str()).any(|arg| arg_sets_option(arg, keyword));
    let disabled_forwardings: Vec<&str> = keywords.iter().copied().filter(|keyword| !is_requested(keyword)).collect();

    if !disabled_forwardings.is_empty() {
        console.info(format_args!(
            "disabled {} because {reason}; list trusted names in [ssh] names",
            disabled_forwardings.join(" and "),
        ));
    }
}

/// Whether an argument of ssh sets the option `keyword`.
fn arg_sets_option(arg: &str, keyword: &str) -> bool {
    let name = match arg {
        "-A" => "ForwardAgent",
        "-X" | "-Y" => "ForwardX11",
        _ => arg.trim_start_matches("-o").trim_start().split(['=', ' ']).next().unwrap_or_default(),
    };
    name.eq_ignore_ascii_case(keyword)
}
