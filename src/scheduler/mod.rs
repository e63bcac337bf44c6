//! Decides where work goes: [`placement`] ranks hosts, [`reservation`] grants their GPUs, and [`dispatch`] decides when a job
//! is tried. This module does no I/O.

pub mod dispatch;
pub mod placement;
pub mod reservation;
