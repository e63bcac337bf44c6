//! Decides where work goes: [`placement`] ranks hosts, and [`reservation`] grants their GPUs. This module does no I/O.

pub mod placement;
pub mod reservation;
