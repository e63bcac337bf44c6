//! The top-level command line. Man pages and completions are generated from these definitions.

use clap::{ArgAction, Parser, Subcommand};

use crate::commands::daemon::args::DaemonArgs;
use crate::commands::demo::args::DemoArgs;
use crate::commands::keygen::args::KeygenArgs;

use super::cancel::args::CancelArgs;
use super::completions::args::CompletionsArgs;
use super::connect::args::ConnectArgs;
use super::dns_update::args::DnsUpdateArgs;
use super::doctor::args::DoctorArgs;
use super::drain::args::{DrainArgs, UndrainArgs};
use super::gpus::args::GpusArgs;
use super::history::args::{EventsArgs, HistoryArgs};
use super::hold::args::HoldArgs;
use super::inventory::args::InventoryArgs;
use super::invite::args::{InviteArgs, JoinArgs};
use super::jobs::args::JobsArgs;
use super::limit::args::LimitArgs;
use super::logs::args::LogsArgs;
use super::mpigen::args::MpigenArgs;
use super::net::args::NetArgs;
use super::query::args::QueryArgs;
use super::rerun::args::RerunArgs;
use super::run::args::RunArgs;
use super::sense::args::SenseArgs;
use super::serve::args::ServeArgs;
use super::settings::args::SettingsArgs;
use super::setup::args::SetupArgs;
use super::show::args::ShowArgs;
use super::simulate::args::SimulateArgs;
use super::ssh::args::SshArgs;
use super::ssh_config::args::SshConfigArgs;
use super::status::args::StatusArgs;
use super::top::args::TopArgs;
use super::upgrade_check::args::UpgradeCheckArgs;
use super::wait::args::WaitArgs;
use super::workers::args::WorkersArgs;

/// Find and use idle hosts in a Linux lab, with no central server
#[derive(Debug, Parser)]
#[command(name = "peermon", version, disable_help_subcommand = true, arg_required_else_help = true)]
#[command(disable_version_flag = true)]
pub struct Cli {
    /// Print the version
    #[arg(short = 'v', short_alias = 'V', long, action = ArgAction::Version)]
    pub version: Option<bool>,
    /// The subcommand.
    #[command(subcommand)]
    pub command: Command,
}

/// The subcommands of `peermon`.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Monitor this host and exchange metrics with its peers
    Daemon(Box<DaemonArgs>),
    /// List available hosts, best first
    #[command(alias = "list")]
    Query(Box<QueryArgs>),
    /// Show a live view of all hosts
    Top(TopArgs),
    /// Show the daemon's health and the hosts in each state
    Status(StatusArgs),
    /// Serve a dashboard, a JSON API and Prometheus metrics
    Serve(ServeArgs),
    /// Show a host's past metrics, or summarise all hosts
    History(HistoryArgs),
    /// List when hosts joined, left, failed or were drained
    Events(EventsArgs),
    /// Print an Ansible inventory
    Inventory(InventoryArgs),
    /// Show the details of one host
    Show(ShowArgs),
    /// List GPUs and their state
    Gpus(Box<GpusArgs>),
    /// Log in to the best host
    Ssh(Box<SshArgs>),
    /// Run a command on the best host or the next free GPU
    Run(Box<RunArgs>),
    /// List your jobs, or everyone's
    Jobs(JobsArgs),
    /// Print the output of a detached job
    Logs(LogsArgs),
    /// End your waiting or running jobs
    Cancel(CancelArgs),
    /// Slow down, pause or release your queued jobs
    Limit(LimitArgs),
    /// Wait for detached jobs and return their exit status
    Wait(WaitArgs),
    /// Submit failed or cancelled detached jobs again
    Rerun(Box<RerunArgs>),
    /// Keep a command running on N idle hosts
    Workers(Box<WorkersArgs>),
    /// Start a job and hold its reservation (internal)
    #[command(hide = true)]
    Hold(HoldArgs),
    /// Make 'ssh lab', scp, rsync and git use the best host
    SshConfig(SshConfigArgs),
    /// Relay a laptop's ssh connection to the best host
    Connect(Box<ConnectArgs>),
    /// Write an MPI host file of the best hosts
    Mpigen(Box<MpigenArgs>),
    /// Point a DNS name to the best hosts
    DnsUpdate(Box<DnsUpdateArgs>),
    /// Stop sending new work to hosts
    Drain(DrainArgs),
    /// Return drained hosts to service
    Undrain(UndrainArgs),
    /// Deploy a private network over ssh, without root
    Net(NetArgs),
    /// Read, change or check peermon.toml
    Settings(SettingsArgs),
    /// Run sensors and report to the daemon (internal)
    #[command(hide = true)]
    Sense(SenseArgs),
    /// Run a step of install.sh (internal)
    #[command(hide = true)]
    Setup(SetupArgs),
    /// Generate a shared cluster key
    Keygen(KeygenArgs),
    /// Print a code that lets another host join this network
    Invite(InviteArgs),
    /// Join a network with a code from 'peermon invite'
    Join(JoinArgs),
    /// Diagnose problems and suggest fixes
    Doctor(DoctorArgs),
    /// Generate shell completions
    Completions(CompletionsArgs),
    /// List the versions in use and check their compatibility
    UpgradeCheck(UpgradeCheckArgs),
    /// Simulate a network of any size
    Simulate(Box<SimulateArgs>),
    /// Start a demo network on this machine
    Demo(DemoArgs),
}

#[cfg(test)]
mod tests {
    use clap::{Args, CommandFactory};

    use super::*;
    use crate::cli::args::ChooseArgs;

    #[test]
    fn clap_definitions_are_consistent() {
        Cli::command().debug_assert();
    }

    #[test]
    fn option_ids_match_clap_arguments() {
        let command = ChooseArgs::augment_args(clap::Command::new("choose"));
        let ids: Vec<&str> = command.get_arguments().map(|argument| argument.get_id().as_str()).collect();
        assert_eq!(ids, ChooseArgs::OPTION_IDS);
    }
}
