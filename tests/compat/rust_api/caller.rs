//! A caller of the released API. The matches are exhaustive on purpose: a new variant would break such callers.

use std::path::Path;
use std::time::Duration;

use peermon::client::{
    Attempt, Client, ClientError, DRAIN_NOT_SAVED_MESSAGE, DaemonEndpoint, DaemonLocation, DaemonSelector, DrainOrder,
    EXCHANGE_TIMEOUT, Environment, HostTable, Placement, Port, SkipReason,
};
use peermon::model::{Checkup, DaemonStatus, HistoryQuery, HistoryReply, HostName, HostView, NodeId};

const _: fn() -> Result<Client, ClientError> = Client::find;
const _: Duration = EXCHANGE_TIMEOUT;
const _: u16 = Port::CLIENT.get();

pub fn connect(socket: &Path) -> Result<Client, ClientError> {
    assert_eq!(DaemonSelector::default(), DaemonSelector::OfPort("1981".parse::<Port>().unwrap()));
    let place: DaemonLocation = socket.to_str().unwrap().parse().unwrap();
    let client = Client::connect(&DaemonSelector::At(place), &Environment::of_process())?;
    assert_eq!(client.daemon(), &DaemonEndpoint::Unix(socket.to_owned()));
    assert!(client.skipped_listeners().is_empty());
    Ok(client)
}

pub fn place_job(client: &mut Client) -> Result<String, Box<dyn std::error::Error + Send + Sync>> {
    let HostTable { own, hosts, .. } = client.hosts()?;
    let host: &HostView = hosts.iter().find(|host| host.is_available()).ok_or("no host is available")?;
    assert_eq!(NodeId::from_bytes(*host.id.as_bytes()), own);
    client.place(&[Placement { id: host.id, count: 1 }])?;

    let status: DaemonStatus = client.status()?;
    assert_eq!(status.name, host.name.as_str().parse::<HostName>()?);
    let checkup: Checkup = client.checkup()?;
    assert_eq!(checkup.bound, Some(host.address));

    let (label, cores) = (&host.labels[0], host.cores.unwrap_or(0));
    Ok(format!("{} {} {}={} {cores} cores", host.name.short(), host.state.as_str(), label.key(), label.value()))
}

pub fn drain(client: &mut Client, reason: &str) -> Result<(), ClientError> {
    // Compiled clients look for this text in the daemon's reply.
    assert_eq!(DRAIN_NOT_SAVED_MESSAGE, "it is so until the daemon ends, and not remembered");
    assert!(client.is_trusted() && !client.status()?.is_gossip_stalled());
    assert_eq!(client.daemon_pid(), i32::try_from(client.status()?.pid).ok());
    let history: HistoryReply = client.history(&HistoryQuery::Events)?;
    assert!(history.events.iter().all(|event| event.what != "drained"));
    client.drain(Some(DrainOrder { by: "admin".into(), reason: reason.into(), until: None }))
}

pub fn describe(error: ClientError) -> String {
    let attempt = |Attempt { at, why }| match why {
        SkipReason::Io(error) => format!("{at}: {:?}", error.kind()),
        SkipReason::Stranger { uid } => format!("{at}: user {uid}"),
        SkipReason::Unknown => at.to_string(),
    };
    match error {
        ClientError::Settings(text) | ClientError::Refused(text) => text,
        ClientError::NoDaemon(tried) | ClientError::Untrusted(tried) => tried.into_iter().map(attempt).collect(),
        ClientError::Timeout(daemon) | ClientError::OtherReply(daemon) => daemon.to_string(),
        ClientError::Io { daemon, error } => format!("{daemon}: {}", error.kind()),
        ClientError::Protocol { daemon, error } => format!("{daemon}: {error}"),
    }
}
