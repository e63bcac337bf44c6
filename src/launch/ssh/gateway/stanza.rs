//! `peermon ssh-config print`: the laptop's ssh configuration.

use std::net::Ipv6Addr;
use std::path::PathBuf;
use std::str::FromStr;
use std::{env, fmt, fs};

use super::GatewayOptions;
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::client::Port;
use crate::launch::ssh::{alias, canonical_args};
use crate::model::HostName;
use crate::os::shell;

/// Overrides what the laptop may have configured for logins to the gateway: a terminal, forwardings and a command.
const PROXY_OPTIONS: &str = "-Tax -o ClearAllForwardings=yes -o RemoteCommand=none";

/// `[USER@]HOST[:PORT]`, as for `ssh -J`.
#[derive(Clone, Debug)]
pub struct Gateway {
    user: Option<String>,
    host: String,
    port: Option<Port>,
}

impl FromStr for Gateway {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (user, rest) = text.rsplit_once('@').map_or((None, text), |(user, rest)| (Some(user), rest));
        let (host, port) = match rest.rsplit_once(':') {
            Some((host, port)) if !host.contains(':') || host.ends_with(']') => (host, Some(port)),
            Some(_) | None => (rest, None),
        };
        let host = host.strip_circumfix('[', ']').unwrap_or(host);

        let is_host = host.parse::<HostName>().is_ok() || host.parse::<Ipv6Addr>().is_ok();
        if !is_host || user.is_some_and(|user| user.is_empty() || user.starts_with('-') || user.contains([',', '/'])) {
            return Err("expected [USER@]HOST[:PORT]".to_owned());
        }

        let port = port.map(Port::from_str).transpose().map_err(|error| error.to_string())?;
        Ok(Self { user: user.map(str::to_owned), host: host.to_owned(), port })
    }
}

/// As arguments of ssh.
impl fmt::Display for Gateway {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(port) = self.port {
            write!(f, "-p {port} ")?;
        }
        if let Some(user) = &self.user {
            write!(f, "{}@", quote_for_local_shell(user))?;
        }
        f.write_str(&self.host)
    }
}

/// Prints the stanza, which defines two aliases: `NAME`, and `NAME-new`, which chooses the best host again instead of
/// returning to the previous one. It spells out the executable and the daemon, because sshd runs commands without a
/// login profile.
pub(crate) fn print_ssh_config_stanza(
    name: &HostName,
    gateway: &Gateway,
    options: &GatewayOptions,
    console: &Console,
) -> Result<Exit, Failure> {
    if [name.to_string(), format!("{name}-new")].iter().any(|alias| alias.eq_ignore_ascii_case(&gateway.host)) {
        let message = format!("the alias and the gateway are both named '{}'", gateway.host);
        return Err(Failure::new(Exit::Usage, message, "choose another alias with --name"));
    }

    let query = alias::check_options(&options.choose, &options.client, console)?;
    // Finds a wrong port or a misspelt label now instead of at each login.
    query.fetch_and_print_warnings(console).map_err(|failure| options.add_port_hint(failure))?;
    options.print_gpu_notice(console);

    let mut args = canonical_args::host_selection_args(&options.choose, &query.daemon);
    args.extend(options.ssh_port.map(|port| format!("--ssh-port={port}")));
    let arguments: String = args.iter().map(|arg| format!(" {}", shell::quote(arg))).collect();
    let program = shell::quote_path(&executable_path_keeping_symlink()?);
    let remote_command = |command: &str| {
        format!("ssh {PROXY_OPTIONS} {gateway} {}", quote_for_local_shell(&format!("{program} {command}{arguments}")))
    };
    let proxy_line = |command: &str| format!("    ProxyCommand {}", remote_command(command).replace('%', "%%"));

    let mut lines = vec![
        // The file that this is appended to may lack a final newline.
        String::new(),
        "# From peermon ssh-config print. To fetch or update the host keys, run:".to_owned(),
        format!("#   {} > ~/.ssh/known_hosts.{name}", remote_command(&format!("ssh-config keys --name={name}"))),
        format!("Host {name}"),
        proxy_line("connect"),
        format!("Host {name}-new"),
        proxy_line("connect --new"),
        "    ControlPath none".to_owned(),
        format!("Host {name} {name}-new"),
        format!("    HostKeyAlias {name}"),
        format!("    UserKnownHostsFile ~/.ssh/known_hosts.{name}"),
        "    StrictHostKeyChecking yes".to_owned(),
        // Otherwise ssh would delete the other hosts' keys as outdated.
        "    UpdateHostKeys no".to_owned(),
    ];
    let user = gateway.user.clone().or_else(|| env::var("USER").ok()).filter(|user| !user.is_empty());
    lines.extend(user.map(|user| format!("    User {}", quote_for_local_shell(&user))));

    if lines.iter().any(|line| line.contains(char::is_control)) {
        let message = "control characters cannot be used in an ssh_config file";
        return Err(Failure::new(Exit::Usage, message, "remove tabs and line breaks from the options"));
    }
    console.print(&(lines.join("\n") + "\n"))?;
    Ok(Exit::Success)
}

/// Quotes one word for the laptop's shell. Double quotes keep the single quotes for the gateway's shell readable.
fn quote_for_local_shell(text: &str) -> String {
    let shell_word = shell::quote(text);
    if shell_word == text || text.contains(['"', '$', '`', '\\', '!']) { shell_word } else { format!("\"{text}\"") }
}

/// This executable's absolute path. A symbolic link is kept, because an upgrade may change its target.
fn executable_path_keeping_symlink() -> Result<PathBuf, Failure> {
    let target = alias::executable_path()?;
    let argv0 = PathBuf::from(env::args_os().next().unwrap_or_default());
    let search_path = env::var_os("PATH").unwrap_or_default();
    let mut paths = env::split_paths(&search_path).map(|directory| directory.join(&argv0));
    let link = paths.find(|path| path.is_absolute() && fs::canonicalize(path).is_ok_and(|resolved| resolved == target));
    Ok(link.unwrap_or(target))
}
