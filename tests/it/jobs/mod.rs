//! Real jobs without root: loopback daemons with stand-in GPUs, and a stand-in for ssh that runs the command locally.

mod amounts;
mod commands;
mod detach;
mod fixture;
mod gpus;
mod listing;
mod ranks;
mod run;
mod signals;
mod slurm;
mod waiting;
mod workers;
