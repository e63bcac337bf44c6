//! Builds ssh command lines and connects to the chosen host.
//!
//! For a login or a job, `candidates` selects the hosts to try, and `route` finds each one's address in ssh's
//! `effective` configuration. `command` builds the arguments, and `handover` gives ssh the connection that probed the
//! host. `alias` and `gateway` let a plain `ssh lab` reach the best host.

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
