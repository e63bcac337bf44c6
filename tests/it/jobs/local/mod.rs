//! Repeats the job tests that concern neither transport, with a node1 that ssh cannot reach.
#![allow(clippy::duplicate_mod, reason = "the same tests run over both transports")]

#[cfg(feature = "full-tests")]
#[path = "../amounts.rs"]
mod amounts;
#[cfg(feature = "full-tests")]
#[path = "../detach.rs"]
mod detach;
#[cfg_attr(not(feature = "full-tests"), allow(dead_code, reason = "most of its users are omitted"))]
#[path = "../fixture.rs"]
mod fixture;
#[cfg(feature = "full-tests")]
#[path = "../gpus.rs"]
mod gpus;
#[cfg(feature = "full-tests")]
#[path = "../ranks.rs"]
mod ranks;
#[path = "../run.rs"]
mod run;
#[cfg(feature = "full-tests")]
#[path = "../saved_scripts.rs"]
mod saved_scripts;
#[cfg(feature = "full-tests")]
#[path = "../signals.rs"]
mod signals;
#[cfg(feature = "full-tests")]
#[path = "../slurm.rs"]
mod slurm;
#[cfg(feature = "full-tests")]
#[path = "../waiting.rs"]
mod waiting;
#[cfg(feature = "full-tests")]
#[path = "../workers.rs"]
mod workers;

mod non_blocking;
mod transport;

const USES_SSH_TO_OWN_HOST: bool = false;
