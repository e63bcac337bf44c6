//! `peermon net`: a private network over a list of hosts, through ssh and without root.

pub mod args;

use crate::admin::deploy::fleet::SshOptions;
use crate::admin::deploy::ports::RequestedPorts;
use crate::admin::deploy::store::DataDir;
use crate::admin::deploy::{agent, down, logs, sharing, status, up};
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cli::settings::LoadedSettings;
use crate::config::ssh_hosts::{self, SshHost};
use crate::model::parse::hostlist::HostList;
use args::{NetAction, SshAccessArgs, UpArgs};

/// Runs the subcommand.
pub(super) fn run(action: &NetAction, console: &Console) -> Result<Exit, Failure> {
    let ssh = |args: &SshAccessArgs| ssh_options(args, console);
    match action {
        NetAction::Up(args) => {
            let ports = RequestedPorts { gossip: args.port, client: args.client_port };
            let sharing = up::SharingChanges {
                accounts: (args.no_share || !args.share.is_empty()).then_some(&args.share[..]),
                shows_users: (args.show_users || args.hide_users).then_some(args.show_users),
            };
            up::up(&requested_hosts(args)?, ports, sharing, &ssh(&args.access)?, console)
        }
        NetAction::Add(args) => up::add_hosts(&HostList::flatten(&args.hosts), &ssh(&args.access)?, console),
        NetAction::Status(args) => status::run(&ssh(&args.access)?, console),
        NetAction::Down(args) => down::run(&HostList::flatten(&args.hosts), args.purge, &ssh(&args.access)?, console),
        NetAction::Logs(args) => logs::run(&args.host, args.num.0, &ssh(&args.access)?, console),
        NetAction::Join(args) => {
            sharing::join(&args.owner, &HostList::flatten(&args.hosts), &ssh(&args.access)?, console)
        }
        NetAction::Leave => sharing::leave(console),
        NetAction::Hosts => {
            let hosts = DataDir::for_current_user()?.load_network()?.hosts;
            console.print(&hosts.iter().map(|host| format!("{}\n", host.host())).collect::<String>())?;
            Ok(Exit::Success)
        }
        NetAction::Agent => agent::run(console),
    }
}

fn ssh_options(args: &SshAccessArgs, console: &Console) -> Result<SshOptions, Failure> {
    let program = crate::launch::ssh::command::program(&LoadedSettings::load(console)?);
    Ok(SshOptions { program, user: args.user.clone(), ssh_args: args.ssh_args.clone(), jobs: args.jobs })
}

/// The hosts on the command line and in `--file`.
fn requested_hosts(args: &UpArgs) -> Result<Vec<SshHost>, Failure> {
    let mut hosts = HostList::flatten(&args.hosts);
    if let Some(file) = &args.file {
        let hosts_from_file = ssh_hosts::read(file);
        hosts.extend(
            hosts_from_file.map_err(|error| {
                Failure::new(Exit::Usage, error, "list one host per line, such as node1 or ada@node1")
            })?,
        );
    }

    let has_host_arguments = !args.hosts.is_empty() || args.file.is_some();
    if has_host_arguments && hosts.is_empty() {
        return Err(up::no_hosts_error("the list of hosts is empty"));
    }
    Ok(hosts)
}
