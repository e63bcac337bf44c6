//! Real jobs without root: loopback daemons with stand-in GPUs, and a stand-in for ssh that runs the command locally.

mod amounts;
mod commands;
mod containers;
mod detach;
mod first;
mod fixture;
mod gpus;
mod limit;
mod listing;
mod local;
mod max_running;
mod mpi;
mod queue;
mod ranks;
mod results;
mod run;
mod saved_scripts;
mod signals;
mod slurm;
mod waiting;
mod workers;

/// Whether jobs for node1 go through the stand-in too. `local` repeats the tests without it.
const USES_SSH_TO_OWN_HOST: bool = true;
