//! Waits until the local daemon sees all members of the network.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::thread;
use std::time::{Duration, Instant};

use super::AgentError;
use super::host_dirs::Site;
use crate::admin::deploy::protocol::{AgentAnswer, NamedHost};
use crate::client::{Client, Daemon, HostTable, Port};
use crate::config::Environment;
use crate::model::HostState;

/// Polling interval.
const PAUSE: Duration = Duration::from_millis(100);

pub(crate) fn meet(
    site: &Site,
    port: Port,
    members: &[NamedHost],
    timeout: Duration,
) -> Result<AgentAnswer, AgentError> {
    let look = || {
        let client = Client::connect(&Daemon::OfPort(port), &Environment::of_process());
        let table = client.and_then(|mut client| client.hosts());
        // logind may have killed the daemon when the session that started it closed.
        match site.living(Some(port)) {
            Some(_) => Ok(table.map(|table| unseen(members, &table))),
            None => Err(AgentError::new("linger", "the daemon was killed when its login session ended")),
        }
    };
    let missing = watch(look, timeout)?;
    let mut query = site.command(site.folder.program());
    query.args(["query", "--all", "--output", "table", "-p", &port.to_string()]);
    let table = query.output().map(|said| said.stdout).unwrap_or_default();
    Ok(AgentAnswer::Met { missing, table: String::from_utf8_lossy(&table).into_owned() })
}

/// Polls until no member is missing or the timeout expires. If a poll fails, the previous result stands.
fn watch<E: Display>(
    mut look: impl FnMut() -> Result<Result<Vec<NamedHost>, E>, AgentError>,
    timeout: Duration,
) -> Result<Vec<NamedHost>, AgentError> {
    let begin = Instant::now();
    let mut known = None;
    loop {
        let seen = look()?;
        let is_over = begin.elapsed() >= timeout;
        match (seen, known) {
            (Ok(missing), _) | (Err(_), Some(missing)) if is_over || missing.is_empty() => return Ok(missing),
            (Err(error), None) if is_over => return Err(AgentError::new("daemon", error)),
            (seen, before) => known = seen.ok().or(before),
        }
        thread::sleep(PAUSE);
    }
}

/// The members that are not alive in `table`.
fn unseen(members: &[NamedHost], table: &HostTable) -> Vec<NamedHost> {
    let living = table.hosts.iter().filter(|host| matches!(host.state, HostState::Fresh | HostState::Late));
    let seen: BTreeSet<NamedHost> =
        living.map(|host| NamedHost { name: host.name.to_string(), address: host.address.to_string() }).collect();
    members.iter().filter(|member| !seen.contains(member)).cloned().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_daemon_that_has_no_time_at_the_end_still_sees_whom_it_saw() {
        let far = vec![NamedHost { name: "node2".into(), address: "10.9.0.2".into() }];
        let mut answers = vec![Err("busy"), Ok(far.clone()), Err("busy")].into_iter();
        let missing = watch(|| Ok(answers.next().unwrap_or(Err("busy"))), PAUSE * 4).unwrap();
        assert_eq!(missing, far);
        assert_eq!(watch(|| Ok(Err("busy")), PAUSE).unwrap_err().1, "busy");
        assert_eq!(watch(|| Ok(Ok::<_, String>(Vec::new())), Duration::MAX).unwrap(), []);
    }
}
