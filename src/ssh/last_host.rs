//! Where somebody was last, for `smarterSSH --back`: a file of his own, which nobody else is told.

use std::fs;
use std::path::PathBuf;

use crate::cli::exit::{Exit, Failure};
use crate::client::HostTable;
use crate::config::Environment;
use crate::model::HostView;
use crate::os::new_file;

fn file(environment: &Environment) -> Option<PathBuf> {
    Some(environment.state_folder.as_ref()?.join("peermon/last-host"))
}

/// Where that cannot be remembered there is no way back, and nothing else is missing.
pub(crate) fn remember(environment: &Environment, host: &HostView) {
    if let Some(file) = file(environment) {
        let _ = new_file::make_folder_of(&file).and_then(|()| new_file::pass(&file, host.name.as_str()));
    }
}

/// That host, as long as it lives, however busy it is.
pub(crate) fn find<'a>(environment: &Environment, table: &'a HostTable) -> Result<&'a HostView, Failure> {
    let read = file(environment).and_then(|file| fs::read_to_string(file).ok());
    let Some(name) = read.map(|name| name.trim().to_owned()).filter(|name| !name.is_empty()) else {
        return Err(Failure::new(
            Exit::Usage,
            "it is not known where you were last",
            "without --back the best host is taken",
        ));
    };
    living(&name, "where you were last", table)
}

/// The host of that name, as long as it lives.
pub(crate) fn living<'a>(name: &str, which: &str, table: &'a HostTable) -> Result<&'a HostView, Failure> {
    let host = table.hosts.iter().find(|host| host.name.as_str() == name);
    host.filter(|host| host.state.is_offered()).ok_or_else(|| {
        let why = host.map_or_else(|| "not known any more".to_owned(), |host| host.state.as_str().to_owned());
        let what = format!("{}, {which}, is {why}", name.escape_debug());
        Failure::new(Exit::NobodyEligible, what, "without that the best host is taken")
    })
}
