//! Looks up SRV records (RFC 2782) on the servers in resolv.conf(5), because getaddrinfo returns only addresses.

use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::time::Duration;

use domain::base::{Message, MessageBuilder, Name, Rtype};
use domain::rdata::Srv;

use super::message::DATAGRAM_MAX;

/// The port of name servers.
const PORT: u16 = 53;

/// The timeout before the next server is tried.
const PATIENCE: Duration = Duration::from_secs(1);

/// Maximum domains and servers tried, as in the system resolver.
const DOMAINS_MAX: usize = 6;
const SERVERS_MAX: usize = 3;

/// Maximum records used.
const PLACES_MAX: usize = 64;

/// This host's name servers and search domains.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct Resolvers {
    servers: Vec<SocketAddr>,
    domains: Vec<String>,
}

impl Resolvers {
    /// Parses resolv.conf. The last `search` or `domain` line wins.
    #[must_use]
    pub fn parse(text: &str) -> Self {
        let mut found = Self::default();
        for line in text.lines() {
            let mut words = line.split_whitespace();
            match words.next() {
                Some("nameserver") => {
                    let address = words.next().and_then(|word| word.parse::<IpAddr>().ok());
                    found.servers.extend(address.map(|address| SocketAddr::new(address, PORT)));
                }
                Some("search" | "domain") => {
                    found.domains =
                        words.take(DOMAINS_MAX).map(|domain| domain.trim_end_matches('.').to_owned()).collect();
                }
                _ => {}
            }
        }
        found.servers.truncate(SERVERS_MAX);
        found
    }

    /// The hosts and ports of `service`, such as `_peermon._udp`, in the first domain that has it, in order of
    /// preference.
    #[must_use]
    pub fn places_of(&self, service: &str, number: u16) -> Vec<(String, u16)> {
        let asked = self.domains.iter().map(|domain| self.ask(&format!("{service}.{domain}"), number));
        asked.into_iter().find(|places| !places.is_empty()).unwrap_or_default()
    }

    fn ask(&self, name: &str, number: u16) -> Vec<(String, u16)> {
        let Some(question) = question(name, number) else { return Vec::new() };
        let answers = self.servers.iter().find_map(|server| exchange(*server, &question));
        answers.map(|answer| read(&question, answer)).unwrap_or_default()
    }
}

fn question(name: &str, number: u16) -> Option<Vec<u8>> {
    let name: Name<Vec<u8>> = name.parse().ok()?;
    let mut builder = MessageBuilder::new_vec();
    builder.header_mut().set_id(number);
    builder.header_mut().set_rd(true);
    let mut question = builder.question();
    question.push((name, Rtype::SRV)).ok()?;
    Some(question.finish())
}

fn exchange(server: SocketAddr, question: &[u8]) -> Option<Vec<u8>> {
    let any = if server.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" };
    let socket = UdpSocket::bind(any).ok()?;
    socket.connect(server).ok()?;
    socket.set_read_timeout(Some(PATIENCE)).ok()?;
    socket.send(question).ok()?;
    let mut answer = vec![0; DATAGRAM_MAX];
    let length = socket.recv(&mut answer).ok()?;
    answer.truncate(length);
    Some(answer)
}

/// Parses a response if it matches the query.
fn read(question: &[u8], answer: Vec<u8>) -> Vec<(String, u16)> {
    let (Ok(question), Ok(answer)) = (Message::from_octets(question), Message::from_octets(answer)) else {
        return Vec::new();
    };
    if !answer.is_answer(&question) {
        return Vec::new();
    }
    let Ok(records) = answer.answer() else { return Vec::new() };
    let mut places: Vec<(u16, String, u16)> = records
        .limit_to::<Srv<_>>()
        .filter_map(Result::ok)
        .map(|record| (record.data().priority(), record.data().target().to_string(), record.data().port()))
        // "." says that there is no such service.
        .filter(|(_, target, _)| !matches!(target.as_str(), "" | "."))
        .take(PLACES_MAX)
        .collect();
    places.sort();
    places.into_iter().map(|(_, target, port)| (target, port)).collect()
}

#[cfg(test)]
mod tests {
    use domain::base::Ttl;
    use domain::base::iana::Rcode;

    use super::*;

    #[test]
    fn resolv_conf_names_servers_and_domains() {
        let text = "# made by hand\nnameserver 192.0.2.53\nnameserver nonsense\ndomain old.test\nsearch cs.example.edu. example.edu\n\
                    nameserver 2001:db8::53\noptions ndots:1\n";
        let found = Resolvers::parse(text);
        assert_eq!(found.servers, ["192.0.2.53:53", "[2001:db8::53]:53"].map(|server| server.parse().unwrap()));
        assert_eq!(found.domains, ["cs.example.edu", "example.edu"]);
        assert_eq!(Resolvers::parse("\u{fffd}\nsearch\n"), Resolvers::default());
    }

    #[test]
    fn an_answer_names_hosts_and_ports_the_most_wanted_first_and_one_to_another_question_none() {
        let asked = question("_peermon._udp.lab.test", 7).unwrap();
        let answer = |to: &[u8]| {
            let message = Message::from_octets(to.to_vec()).unwrap();
            let mut answer = MessageBuilder::new_vec().start_answer(&message, Rcode::NOERROR).unwrap();
            for (priority, port, target) in [(20, 1300, "b.lab.test."), (10, 1288, "a.lab.test."), (0, 0, ".")] {
                let target: Name<Vec<u8>> = target.parse().unwrap();
                let owner: Name<Vec<u8>> = "_peermon._udp.lab.test".parse().unwrap();
                answer.push((owner, Ttl::from_secs(30), Srv::new(priority, 0, port, target))).unwrap();
            }
            answer.finish()
        };
        let places = read(&asked, answer(&asked));
        assert_eq!(places, [("a.lab.test".to_owned(), 1288), ("b.lab.test".to_owned(), 1300)]);
        let other = question("_peermon._udp.lab.test", 8).unwrap();
        assert_eq!(read(&asked, answer(&other)), []);
        assert_eq!(read(&asked, vec![0; 5]), []);
    }
}
