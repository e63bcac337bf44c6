//! What can be typed: definitions only. Man pages and completions are made from these.

use clap::{ArgAction, Parser, Subcommand};

use crate::cmd::daemon::args::DaemonArgs;
use crate::cmd::demo::args::DemoArgs;
use crate::cmd::keygen::args::KeygenArgs;

use super::completions::args::CompletionsArgs;
use super::dns_update::args::DnsUpdateArgs;
use super::doctor::args::DoctorArgs;
use super::drain::args::{DrainArgs, UndrainArgs};
use super::history::args::{EventsArgs, HistoryArgs};
use super::inventory::args::InventoryArgs;
use super::invite::args::{InviteArgs, JoinArgs};
use super::mpigen::args::MpigenArgs;
use super::net::args::NetArgs;
use super::query::args::QueryArgs;
use super::sense::args::SenseArgs;
use super::serve::args::ServeArgs;
use super::settings::args::SettingsArgs;
use super::setup::args::SetupArgs;
use super::show::args::ShowArgs;
use super::simulate::args::SimulateArgs;
use super::ssh::args::{SshArgs, SshConfigArgs};
use super::top::args::TopArgs;
use super::upgrade_check::args::UpgradeCheckArgs;

/// Every host of a lab knows how busy all the others are, with no server.
#[derive(Debug, Parser)]
#[command(name = "peermon", version, disable_help_subcommand = true, arg_required_else_help = true)]
#[command(disable_version_flag = true)]
#[command(after_help = "`peermon -p 1288 ...` without a command is `peermon daemon -p 1288 ...`.")]
pub struct Cli {
    /// Print the version
    #[arg(short = 'v', short_alias = 'V', long, action = ArgAction::Version)]
    pub version: Option<bool>,
    /// What to do.
    #[command(subcommand)]
    pub command: Command,
}

/// The commands of the one binary.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Tell the other hosts how busy this one is, and keep the table of all
    Daemon(Box<DaemonArgs>),
    /// Print the table: who is there, and who has room
    Query(Box<QueryArgs>),
    /// All machines on one screen
    Top(TopArgs),
    /// The table for browsers, Prometheus and HAProxy
    Serve(ServeArgs),
    /// The last day of a host, also of one that is dead
    History(HistoryArgs),
    /// Who joined, left, died, was drained and came back, and when
    Events(EventsArgs),
    /// The hosts as Ansible's inventory
    Inventory(InventoryArgs),
    /// All that is known of one host
    Show(ShowArgs),
    /// Log in to the best host
    Ssh(Box<SshArgs>),
    /// Let `ssh lab`, scp, rsync and git go to the best host by themselves
    SshConfig(SshConfigArgs),
    /// Write an MPI host file of the best hosts
    Mpigen(Box<MpigenArgs>),
    /// Point a DNS name to the best hosts
    DnsUpdate(Box<DnsUpdateArgs>),
    /// Have hosts take no work, and say why
    Drain(DrainArgs),
    /// Have them take work again
    Undrain(UndrainArgs),
    /// A private network over a list of hosts, through ssh and without root
    Net(NetArgs),
    /// Read, change or check peermon.toml
    Settings(SettingsArgs),
    /// For service managers: reads GPUs, and tells the daemon
    #[command(hide = true)]
    Sense(SenseArgs),
    /// For install.sh
    #[command(hide = true)]
    Setup(SetupArgs),
    /// Make a key that closes a network
    Keygen(KeygenArgs),
    /// Let another machine into this network: prints a short code for it
    Invite(InviteArgs),
    /// Bring this machine into a network, with the code that peermon invite prints there
    Join(JoinArgs),
    /// Say what is wrong here, and how to fix it
    Doctor(DoctorArgs),
    /// Print what has a shell complete the words of all this
    Completions(CompletionsArgs),
    /// Which hosts run which version, and what a mixture means
    UpgradeCheck(UpgradeCheckArgs),
    /// Any number of hosts in virtual time: what a larger lab would be like
    Simulate(Box<SimulateArgs>),
    /// Try everything: real daemons with invented loads on this machine
    Demo(DemoArgs),
}

#[cfg(test)]
mod tests {
    use clap::{Args, CommandFactory};

    use super::*;
    use crate::cli::args::ChooseArgs;

    #[test]
    fn the_definitions_agree_with_each_other() {
        Cli::command().debug_assert();
    }

    #[test]
    fn every_choosing_option_is_among_those_that_go_with_no_status() {
        let command = ChooseArgs::augment_args(clap::Command::new("choose"));
        let ids: Vec<&str> = command.get_arguments().map(|argument| argument.get_id().as_str()).collect();
        assert_eq!(ids, ChooseArgs::OPTIONS);
    }
}
