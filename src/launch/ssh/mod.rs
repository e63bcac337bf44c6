//! Builds ssh command lines and connects to the chosen host.

pub mod alias;
mod banner;
pub mod candidates;
mod canonical_args;
pub mod command;
pub mod config_cache;
mod config_groups;
pub mod credentials;
pub mod deadline;
pub mod effective;
pub mod forwarding;
pub mod gateway;
pub mod handover;
mod known_hosts;
pub mod known_names;
pub mod last_host;
pub mod login_error;
pub mod options;
pub mod plain_logins;
pub mod recent_logins;
pub mod refusals;
pub mod remote_shell;
pub mod reuse;
pub mod route;
pub mod sticky;
pub mod unattended;
