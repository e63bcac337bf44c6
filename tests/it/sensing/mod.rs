//! What a daemon measures on its host, and how that reaches its peers.

mod disk_space;
mod fact_scripts;
mod healthy_hosts;
mod host_facts;
mod host_state;
mod slow_host;
