//! Checks of the repository itself: its layers, scripts, documentation and generated files.

mod build_script;
mod ci_stages;
mod completion_files;
mod generated_files;
mod install_docs;
#[cfg(feature = "full-tests")]
mod layering;
mod man_pages;
mod msrv;
mod notices;
mod protocol_docs;
mod release_workflow;
