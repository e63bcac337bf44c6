//! Repeats the job tests that concern neither transport, with a node1 that ssh cannot reach.
#![allow(clippy::duplicate_mod, reason = "the same tests run over both transports")]

#[path = "../amounts.rs"]
mod amounts;
#[path = "../detach.rs"]
mod detach;
#[path = "../fixture.rs"]
mod fixture;
#[path = "../gpus.rs"]
mod gpus;
#[path = "../ranks.rs"]
mod ranks;
#[path = "../run.rs"]
mod run;
#[path = "../signals.rs"]
mod signals;
#[path = "../slurm.rs"]
mod slurm;
#[path = "../waiting.rs"]
mod waiting;
#[path = "../workers.rs"]
mod workers;

mod transport;

const USES_SSH_TO_OWN_HOST: bool = false;
