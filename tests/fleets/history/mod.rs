//! The history of whole labs. `tests/nights.rs` runs `incidents` in plain `cargo test`.

mod absences;
mod alarms;
mod catching_up;
mod incidents;
mod lab;
mod month;
mod truth;
mod weeks;
