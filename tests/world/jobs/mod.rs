//! `peermon run`, `peermon workers` and GPU reservations, through real sshds.

mod amounts;
mod broken_hosts;
mod bystanders;
mod cancellation;
mod chaos;
mod context;
mod current_openssh;
mod detached;
mod detached_kills;
mod differences;
mod dispatch;
mod endings;
mod full_home;
mod gpu_shares;
mod holder;
mod job_commands;
mod kerberos;
pub mod lab;
mod large_queues;
mod listing;
mod local;
mod max_running;
pub mod mpi;
mod next_morning;
mod open_output;
mod outages;
mod queue;
mod ranks;
mod releases;
mod reservations;
mod results;
mod retries;
mod reuse;
mod run;
mod service_outages;
mod slurm;
mod ssh_setup;
mod systemd;
mod time_limits;
mod walk_through;
mod workers;

#[test]
fn checks_notice_crashed_commands() {
    lab::run(include_str!("../checks.bash"));
}
