//! Looks up SRV records (RFC 2782) on the servers in resolv.conf(5), because getaddrinfo returns only addresses.

use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::time::Duration;

use domain::base::{Message, MessageBuilder, Name, Rtype};
use domain::rdata::Srv;

use super::message::DATAGRAM_BYTES_MAX;

/// The port of name servers.
const DNS_PORT: u16 = 53;

/// The timeout before the next server is tried.
const QUERY_TIMEOUT: Duration = Duration::from_secs(1);

/// Maximum domains and servers tried, as in the system resolver.
const SEARCH_DOMAINS_MAX: usize = 6;
const SERVERS_MAX: usize = 3;

/// Maximum records used.
const RECORDS_MAX: usize = 64;

/// This host's name servers and search domains.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct Resolvers {
    servers: Vec<SocketAddr>,
    search_domains: Vec<String>,
}

impl Resolvers {
    /// Parses resolv.conf. The last `search` or `domain` line wins.
    #[must_use]
    pub fn parse(text: &str) -> Self {
        let mut resolvers = Self::default();
        for line in text.lines() {
            let mut fields = line.split_whitespace();
            match fields.next() {
                Some("nameserver") => {
                    let address = fields.next().and_then(|field| field.parse::<IpAddr>().ok());
                    resolvers.servers.extend(address.map(|address| SocketAddr::new(address, DNS_PORT)));
                }
                Some("search" | "domain") => {
                    resolvers.search_domains =
                        fields.take(SEARCH_DOMAINS_MAX).map(|domain| domain.trim_end_matches('.').to_owned()).collect();
                }
                _ => {}
            }
        }

        resolvers.servers.truncate(SERVERS_MAX);
        resolvers
    }

    /// The hosts and ports of `service`, such as `_peermon._udp`, in the first domain that has it, in order of
    /// preference.
    #[must_use]
    pub fn lookup_srv(&self, service: &str, id: u16) -> Vec<(String, u16)> {
        let results = self.search_domains.iter().map(|domain| self.query_servers(&format!("{service}.{domain}"), id));
        results.into_iter().find(|targets| !targets.is_empty()).unwrap_or_default()
    }

    fn query_servers(&self, name: &str, id: u16) -> Vec<(String, u16)> {
        let Some(query) = build_query(name, id) else { return Vec::new() };
        let reply = self.servers.iter().find_map(|server| send_query_and_receive(*server, &query));
        reply.map(|response| parse_response(&query, response)).unwrap_or_default()
    }
}

fn build_query(name: &str, id: u16) -> Option<Vec<u8>> {
    let name: Name<Vec<u8>> = name.parse().ok()?;
    let mut builder = MessageBuilder::new_vec();
    builder.header_mut().set_id(id);
    builder.header_mut().set_rd(true);
    let mut query = builder.question();
    query.push((name, Rtype::SRV)).ok()?;
    Some(query.finish())
}

fn send_query_and_receive(server: SocketAddr, query: &[u8]) -> Option<Vec<u8>> {
    let bind_address = if server.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" };
    let socket = UdpSocket::bind(bind_address).ok()?;
    socket.connect(server).ok()?;
    socket.set_read_timeout(Some(QUERY_TIMEOUT)).ok()?;

    socket.send(query).ok()?;
    let mut response = vec![0; DATAGRAM_BYTES_MAX];
    let length = socket.recv(&mut response).ok()?;
    response.truncate(length);
    Some(response)
}

/// Parses a response if it matches the query.
fn parse_response(query: &[u8], response: Vec<u8>) -> Vec<(String, u16)> {
    let (Ok(query), Ok(response)) = (Message::from_octets(query), Message::from_octets(response)) else {
        return Vec::new();
    };
    if !response.is_answer(&query) {
        return Vec::new();
    }

    let Ok(records) = response.answer() else { return Vec::new() };
    let mut targets: Vec<(u16, String, u16)> = records
        .limit_to::<Srv<_>>()
        .filter_map(Result::ok)
        .map(|record| (record.data().priority(), record.data().target().to_string(), record.data().port()))
        // "." says that there is no such service.
        .filter(|(_, target, _)| !matches!(target.as_str(), "" | "."))
        .take(RECORDS_MAX)
        .collect();
    targets.sort();
    targets.into_iter().map(|(_, target, port)| (target, port)).collect()
}

#[cfg(test)]
mod tests {
    use domain::base::Ttl;
    use domain::base::iana::Rcode;

    use super::*;

    #[test]
    fn parses_resolv_conf_servers_and_domains() {
        let text = "# made by hand\nnameserver 192.0.2.53\nnameserver nonsense\ndomain old.test\nsearch cs.example.edu. example.edu\n\
                    nameserver 2001:db8::53\noptions ndots:1\n";
        let resolvers = Resolvers::parse(text);
        assert_eq!(resolvers.servers, ["192.0.2.53:53", "[2001:db8::53]:53"].map(|server| server.parse().unwrap()));
        assert_eq!(resolvers.search_domains, ["cs.example.edu", "example.edu"]);
        assert_eq!(Resolvers::parse("\u{fffd}\nsearch\n"), Resolvers::default());
    }

    #[test]
    fn sorts_srv_records_and_ignores_mismatched_response() {
        let query = build_query("_peermon._udp.lab.test", 7).unwrap();
        let response = |request: &[u8]| {
            let message = Message::from_octets(request.to_vec()).unwrap();
            let mut response = MessageBuilder::new_vec().start_answer(&message, Rcode::NOERROR).unwrap();
            for (priority, port, target) in [(20, 1300, "b.lab.test."), (10, 1288, "a.lab.test."), (0, 0, ".")] {
                let target: Name<Vec<u8>> = target.parse().unwrap();
                let owner: Name<Vec<u8>> = "_peermon._udp.lab.test".parse().unwrap();
                response.push((owner, Ttl::from_secs(30), Srv::new(priority, 0, port, target))).unwrap();
            }
            response.finish()
        };
        let targets = parse_response(&query, response(&query));
        assert_eq!(targets, [("a.lab.test".to_owned(), 1288), ("b.lab.test".to_owned(), 1300)]);
        let other = build_query("_peermon._udp.lab.test", 8).unwrap();
        assert_eq!(parse_response(&query, response(&other)), []);
        assert_eq!(parse_response(&query, vec![0; 5]), []);
    }
}
