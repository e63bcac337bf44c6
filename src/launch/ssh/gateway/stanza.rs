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
        let host = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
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
            write!(f, "{}@", quoted(user))?;
        }
        f.write_str(&self.host)
    }
}

/// Prints the stanza. It spells out the executable and the daemon, because sshd runs commands without a login profile.
pub(crate) fn print(
    name: &HostName,
    via: &Gateway,
    options: &GatewayOptions,
    console: &Console,
) -> Result<Exit, Failure> {
    if [name.to_string(), format!("{name}-new")].iter().any(|alias| alias.eq_ignore_ascii_case(&via.host)) {
        let what = format!("the alias and the gateway are both named '{}'", via.host);
        return Err(Failure::new(Exit::Usage, what, "choose another alias with --name"));
    }
    let question = alias::check(&options.choose, &options.client, console)?;
    // Finds a wrong port or a misspelt label now instead of at each login.
    question.ask(console).map_err(|failure| options.explain_port(failure))?;
    options.explain_gpu(console);
    let mut words = canonical_args::of(&options.choose, &question.daemon);
    words.extend(options.ssh_port.map(|port| format!("--ssh-port={port}")));
    let arguments: String = words.iter().map(|word| format!(" {}", shell::word(word))).collect();
    let program = shell::path(&executable()?);
    let remote =
        |command: &str| format!("ssh {PROXY_OPTIONS} {via} {}", quoted(&format!("{program} {command}{arguments}")));
    let proxy = |command: &str| format!("    ProxyCommand {}", remote(command).replace('%', "%%"));
    let mut lines = vec![
        // The file that this is appended to may lack a final newline.
        String::new(),
        "# From peermon ssh-config print. To fetch or update the host keys, run:".to_owned(),
        format!("#   {} > ~/.ssh/known_hosts.{name}", remote(&format!("ssh-config keys --name={name}"))),
        format!("Host {name}"),
        proxy("connect"),
        format!("Host {name}-new"),
        proxy("connect --new"),
        "    ControlPath none".to_owned(),
        format!("Host {name} {name}-new"),
        format!("    HostKeyAlias {name}"),
        format!("    UserKnownHostsFile ~/.ssh/known_hosts.{name}"),
        "    StrictHostKeyChecking yes".to_owned(),
        // Otherwise ssh would delete the other hosts' keys as outdated.
        "    UpdateHostKeys no".to_owned(),
    ];
    let user = via.user.clone().or_else(|| env::var("USER").ok()).filter(|user| !user.is_empty());
    lines.extend(user.map(|user| format!("    User {}", quoted(&user))));
    if lines.iter().any(|line| line.contains(char::is_control)) {
        let what = "control characters cannot be used in an ssh_config file";
        return Err(Failure::new(Exit::Usage, what, "remove tabs and line breaks from the options"));
    }
    console.print(&(lines.join("\n") + "\n"))?;
    Ok(Exit::Done)
}

/// Quotes one word for the laptop's shell. Double quotes keep the single quotes for the gateway's shell readable.
fn quoted(text: &str) -> String {
    let word = shell::word(text);
    if word == text || text.contains(['"', '$', '`', '\\', '!']) { word } else { format!("\"{text}\"") }
}

/// This executable's absolute path. A symbolic link is kept, because an upgrade may change its target.
fn executable() -> Result<PathBuf, Failure> {
    let target = alias::executable()?;
    let called = PathBuf::from(env::args_os().next().unwrap_or_default());
    let search = env::var_os("PATH").unwrap_or_default();
    let mut paths = env::split_paths(&search).map(|directory| directory.join(&called));
    let link = paths.find(|path| path.is_absolute() && fs::canonicalize(path).is_ok_and(|found| found == target));
    Ok(link.unwrap_or(target))
}
