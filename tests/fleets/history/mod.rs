//! The history of whole labs. `tests/nights.rs` runs all but `catching_up` in plain `cargo test`.

mod catching_up;
mod incidents;
mod lab;
mod truth;
mod weeks;
