//! Live views of the cluster: [`tui`] in a terminal and [`web`] in a browser.

pub mod tui;
pub mod web;
