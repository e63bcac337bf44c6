//! A caller of the API of e0050a6. The matches are exhaustive on purpose: a new variant would break such callers.

use std::path::Path;
use std::time::Duration;

use peermon::client::{
    Attempt, Candidate, Client, ClientError, Daemon, EXCHANGE_PATIENCE, HostTable, PassedOver, Place, Placement, Port,
};
use peermon::config::Environment;
use peermon::model::{Checkup, DaemonStatus, HostName, HostView, NodeId};

const _: fn() -> Result<Client, ClientError> = Client::find;
const _: Duration = EXCHANGE_PATIENCE;
const _: u16 = Port::CLIENT.get();

pub fn connect(socket: &Path) -> Result<Client, ClientError> {
    assert_eq!(Daemon::default(), Daemon::OfPort("1981".parse::<Port>().unwrap()));
    let place: Place = socket.to_str().unwrap().parse().unwrap();
    let client = Client::connect(&Daemon::At(place), &Environment::of_process())?;
    assert_eq!(client.daemon(), &Candidate::Unix(socket.to_owned()));
    assert!(client.passed_over().is_empty());
    Ok(client)
}

pub fn place_job(client: &mut Client) -> Result<String, Box<dyn std::error::Error + Send + Sync>> {
    let HostTable { own, hosts, .. } = client.hosts()?;
    let host: &HostView = hosts.iter().find(|host| host.is_offered()).ok_or("no host is available")?;
    assert_eq!(NodeId::from_bytes(*host.id.as_bytes()), own);
    client.place(&[Placement { id: host.id, count: 1 }])?;

    let status: DaemonStatus = client.status()?;
    assert_eq!(status.name, host.name.as_str().parse::<HostName>()?);
    let checkup: Checkup = client.checkup()?;
    assert_eq!(checkup.bound, Some(host.address));

    let (label, cores) = (&host.labels[0], host.cores.unwrap_or(0));
    Ok(format!("{} {} {}={} {cores} cores", host.name.short(), host.state.as_str(), label.key(), label.value()))
}

pub fn describe(error: ClientError) -> String {
    let attempt = |Attempt { at, why }| match why {
        PassedOver::Io(error) => format!("{at}: {:?}", error.kind()),
        PassedOver::Stranger { uid } => format!("{at}: user {uid}"),
        PassedOver::Unknown => at.to_string(),
    };
    match error {
        ClientError::Settings(text) | ClientError::Refused(text) => text,
        ClientError::NoDaemon(tried) | ClientError::Untrusted(tried) => tried.into_iter().map(attempt).collect(),
        ClientError::Timeout(daemon) | ClientError::OtherReply(daemon) => daemon.to_string(),
        ClientError::Io { daemon, error } => format!("{daemon}: {}", error.kind()),
        ClientError::Protocol { daemon, error } => format!("{daemon}: {error}"),
    }
}
