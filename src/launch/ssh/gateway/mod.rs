//! Gives a laptop that has only OpenSSH an alias for the best host. Everything here runs on the gateway, a lab host
//! that the laptop can reach.
//!
//! `stanza` prints the laptop's configuration, whose `ProxyCommand` runs `connect` here. `keys` lists the host keys to
//! trust.

pub mod connect;
pub mod keys;
mod relay;
pub mod stanza;

use std::ffi::OsString;

use clap::Args;

use super::command::program;
use super::effective::EffectiveConfig;
use crate::cli::args::{ChooseArgs, ClientArgs};
use crate::cli::console::Console;
use crate::cli::demo;
use crate::cli::exit::{Exit, Failure};
use crate::cli::host_query::HostQuery;
use crate::cli::settings::gossip_port_hint;
use crate::client::Port;
use crate::model::HostView;

/// The options that `connect`, `ssh-config print` and `ssh-config keys` share.
#[derive(Clone, Debug, Args)]
pub struct GatewayOptions {
    /// Reach the hosts' sshd on PORT [default: from the gateway's ssh configuration]
    #[arg(long, value_name = "PORT", allow_hyphen_values = true)]
    pub ssh_port: Option<Port>,
    /// Host selection.
    #[command(flatten)]
    pub choose: ChooseArgs,
    /// Daemon selection.
    #[command(flatten)]
    pub client: ClientArgs,
}

impl GatewayOptions {
    fn host_query(&self, console: &Console) -> Result<HostQuery, Failure> {
        let query = HostQuery::for_login(&self.choose, &self.client, console)?;
        demo::require_real_hosts(&query.daemon)?;
        Ok(query)
    }

    /// The gateway's ssh configuration for `host`, or the defaults if it has no ssh client.
    fn effective_config(&self, query: &HostQuery, host: &HostView) -> EffectiveConfig {
        let options: Vec<OsString> = self.ssh_port.iter().map(|port| format!("-p{port}").into()).collect();
        let effective = EffectiveConfig::for_destination(&program(&query.settings), &options, host.name.as_str());
        EffectiveConfig { port: self.ssh_port.map_or(effective.port, Port::get), ..effective }
    }

    /// Adds a hint for users who took `-p` for ssh's port option.
    fn add_port_hint(&self, failure: Failure) -> Failure {
        if failure.exit != Exit::NoDaemon {
            return failure;
        }
        let Some(port) = self.client.port else { return failure };
        if gossip_port_hint(port).is_some() {
            return failure;
        }
        Failure { hint: format!("{}; for the hosts' ssh port, use --ssh-port {port}", failure.hint), ..failure }
    }

    fn print_gpu_notice(&self, console: &Console) {
        if self.choose.gpu.is_some() {
            console.info("--gpu only filters hosts and reserves nothing; use 'peermon run --gpu' for a reservation");
        }
    }
}
