//! Live views of the cluster: [`tui`] in a terminal and [`web`] in a browser.

pub(crate) mod tui;
pub(crate) mod web;
