//! Arguments of `peermon ssh`.

use std::ffi::OsString;
use std::str::FromStr;

use clap::Args;

use crate::cli::args::{ChooseArgs, ClientArgs};
use crate::commands::help;
use crate::config::values::{Count, WaitTime};
use crate::launch::ssh::options::SshOptions;
use crate::model::HostName;

const EXAMPLES: &[(&str, &str)] = &[
    ("smarterSSH", "Open a shell on the best host."),
    ("smarterSSH alice@ -- make -j8", "Run a command there as alice."),
    ("smarterSSH ada@ad.example.com@", "Log in with a domain user name."),
    ("smarterSSH -c", "Choose by CPU load only."),
    ("smarterSSH --gpu 2x24G -- python train.py", "Run a command with two 24 GB GPUs."),
    ("smarterSSH --gpu h200 --wait 2h", "Wait up to two hours for an H200."),
    ("smarterSSH ada@gpu", "Log in as ada to the best host in [pool.gpu]."),
    ("smarterSSH --back", "Return to your previous host."),
    ("smarterSSH --recent", "Find the host where you left tmux running."),
    ("smarterSSH -i -v -n 20", "List the 20 best hosts in a table."),
    ("smarterSSH --print -- uptime", "Print the ssh command without running it."),
];

/// `peermon ssh`, `smarterSSH`
#[derive(Clone, Debug, Args)]
#[command(after_long_help = help::format_examples(EXAMPLES), mut_args(help::show_original_option))]
pub struct SshArgs {
    /// List the best hosts instead of logging in
    #[arg(short, long)]
    pub info: bool,
    /// Try at most N hosts [default: all tied for best, plus 5]; with -i, list N [default: 1]
    #[arg(short, long, visible_alias = "n", value_name = "N", allow_hyphen_values = true)]
    pub num: Option<Count>,
    /// Show the candidate hosts and how they are probed
    #[arg(short, long)]
    pub verbose: bool,
    /// Use IP addresses instead of names
    #[arg(short = 'I', long = "ip", visible_alias = "IP")]
    pub ip: bool,
    /// Print the ssh command without connecting or reserving
    #[arg(long, conflicts_with = "info")]
    pub print: bool,
    /// Skip the check that the host's sshd answers
    #[arg(long, hide_short_help = true)]
    pub no_probe: bool,
    /// Do not count this login as pending load
    #[arg(long, hide_short_help = true)]
    pub no_pending: bool,
    /// Queue until a host is available, for at most TIME (such as 10m)
    #[arg(long, value_name = "TIME", num_args = 0..=1, conflicts_with_all = ["info", "print"])]
    pub wait: Option<Option<WaitTime>>,
    /// Prefer your usual host while it is nearly as good as the best
    #[arg(long, hide_short_help = true)]
    pub sticky: bool,
    /// Connect to this host, however busy it is
    #[arg(long, hide_short_help = true, value_name = "NAME", conflicts_with_all = ["info", "wait", "sticky", "back"])]
    pub host: Option<HostName>,
    /// Return to the host you used last
    #[arg(long, conflicts_with_all = ["info", "wait", "sticky"])]
    pub back: bool,
    /// List the hosts of your open sessions and recent logins
    #[arg(long, conflicts_with_all = ["info", "print", "wait", "sticky", "back", "host", "target", "command"])]
    pub recent: bool,
    /// Identify NVIDIA GPUs by UUID instead of index
    #[arg(long, requires = "gpu", hide_short_help = true)]
    pub gpu_uuid: bool,
    /// Host selection.
    #[command(flatten)]
    pub choose: ChooseArgs,
    /// Daemon selection.
    #[command(flatten)]
    pub client: ClientArgs,
    /// Options for ssh.
    #[command(flatten)]
    pub ssh: SshOptions,
    /// Log in as USER, or choose from POOL: ada@, @gpu or ada@gpu
    #[arg(value_name = "[USER]@[POOL]")]
    pub target: Option<LoginTarget>,
    /// Run this command instead of a shell
    #[arg(value_name = "COMMAND", last = true)]
    pub command: Vec<OsString>,
}

/// `[USER]@[POOL]`
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoginTarget {
    /// The login name.
    pub user: Option<String>,
    /// The pool to choose from.
    pub pool: Option<String>,
}

impl FromStr for LoginTarget {
    type Err = &'static str;

    /// Splits at the last `@`, as ssh does, because domain user names contain one.
    fn from_str(input: &str) -> Result<Self, &'static str> {
        let string_if_non_empty = |text: &str| Some(text.to_owned()).filter(|text| !text.is_empty());
        match input
            .rsplit_once('@')
            .map(|(user, pool)| Self { user: string_if_non_empty(user), pool: string_if_non_empty(pool) })
        {
            None => Err("expected USER@ or @POOL; use --host NAME for a particular host, and put a command after --"),
            Some(Self { user: None, pool: None }) => Err("expected a user name before the @ or a pool after it"),
            Some(target) => Ok(target),
        }
    }
}

impl SshArgs {
    /// The selection options, including a pool given after `@`.
    #[must_use]
    pub fn choose_args(&self) -> ChooseArgs {
        let pool = self.target.as_ref().and_then(|target| target.pool.clone());
        ChooseArgs { pool: pool.or_else(|| self.choose.pool.clone()), ..self.choose.clone() }
    }

    /// Whether the host filters have no effect, because `--host` or `--back` names the host. The exception is `--gpu`
    /// without `--print`: it reserves GPUs, and the reservation checks the filters even on a named host.
    pub(crate) fn ignores_filters(&self) -> bool {
        (self.host.is_some() || self.back) && (self.choose.gpu.is_none() || self.print)
    }
}
