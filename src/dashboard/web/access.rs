//! Access control: the client's address (`--allow`) and the Host header (`--name`).

use std::net::{IpAddr, SocketAddr};
use std::path::Path;

use hyper::header::HOST;
use hyper::http::request::Parts;
use hyper::http::uri::Authority;
use hyper::{Method, StatusCode, Version};
use nix::unistd::gethostname;

use super::http::Reply;
use crate::model::NetworkList;
use crate::os::fs::text_file;
use crate::os::net::{addresses, socket_owner};
use crate::os::process::privileges;

/// A request with one of these headers was made for someone else.
const PROXY_HEADERS: [&str; 5] = ["forwarded", "via", "x-forwarded-for", "x-forwarded-host", "x-real-ip"];

/// The two ends of a TCP connection.
#[derive(Clone, Copy)]
pub(super) struct TcpEndpoints {
    pub client: SocketAddr,
    pub server: SocketAddr,
}

impl TcpEndpoints {
    pub fn client_address(self) -> IpAddr {
        self.client.ip().to_canonical()
    }

    /// Whether the user who runs this server made `request` on this machine, and so could run `ps` with the same rights.
    pub fn is_own_request(self, request: &Parts) -> bool {
        let is_proxied = PROXY_HEADERS.iter().any(|name| request.headers.contains_key(*name));
        !is_proxied && socket_owner::peer_uid(self.client, self.server) == Some(privileges::current_uid())
    }
}

/// The clients that are served, and the names under which they may address the server.
pub(crate) struct AccessPolicy {
    networks: NetworkList,
    names: Vec<String>,
}

impl AccessPolicy {
    /// Accepts `extra_names` as well as the names of this host.
    pub fn new(networks: NetworkList, extra_names: &[String]) -> Self {
        // Containers may lack either file.
        let read = |path: &str| text_file::read_lossy(Path::new(path)).unwrap_or_default();
        let mut names = [extra_names, &["localhost".to_owned()]].concat();
        if let Ok(name) = gethostname() {
            names.extend(local_host_names(&name.to_string_lossy(), &read("/etc/hosts"), &read("/etc/resolv.conf")));
        }
        Self { networks, names }
    }

    /// Whether `client` is served. `None` is a client of a Unix socket, which file permissions control.
    pub(super) fn allows_client(&self, client: Option<IpAddr>) -> bool {
        client.is_none_or(|address| address.is_loopback() || self.networks.accepts(address))
    }

    /// Returns the refusal if the request must not be served.
    pub(super) fn check_request_allowed(&self, request: &Parts, client: Option<IpAddr>) -> Result<(), Reply> {
        if !self.allows_client(client) {
            return Err(Reply::error(StatusCode::FORBIDDEN, "your address is not allowed (see peermon serve --allow)"));
        }

        let target = request_authority(request)?;
        if client.is_some() && target.is_some_and(|target| !self.is_local_name(target.host())) {
            return Err(Reply::error(
                StatusCode::MISDIRECTED_REQUEST,
                "unknown server name (see peermon serve --name)",
            ));
        }

        if request.method != Method::GET && request.method != Method::HEAD {
            return Err(Reply::error(StatusCode::METHOD_NOT_ALLOWED, "this server is read-only; use GET or HEAD"));
        }
        Ok(())
    }

    /// Whether `host` is a name or address of this server. This check prevents DNS rebinding, because a foreign page
    /// whose name resolves to this host still sends its own name.
    fn is_local_name(&self, host: &str) -> bool {
        match host.trim_matches(['[', ']']).parse::<IpAddr>() {
            Ok(address) => address.is_loopback() || addresses::is_bindable(address),
            Err(_) => self
                .names
                .iter()
                .any(|name| name.trim_end_matches('.').eq_ignore_ascii_case(host.trim_end_matches('.'))),
        }
    }
}

/// The server that a request addresses (RFC 9112, section 3.2). Only HTTP/1.0 may omit it.
fn request_authority(request: &Parts) -> Result<Option<Authority>, Reply> {
    let bad_host_header = || Reply::error(StatusCode::BAD_REQUEST, "the request needs exactly one valid Host header");
    let mut headers = request.headers.get_all(HOST).iter();
    let header = match (headers.next(), headers.next()) {
        (Some(host), None) => Some(Authority::try_from(host.as_bytes()).map_err(|_| bad_host_header())?),
        (None, _) if request.version == Version::HTTP_10 => None,
        _ => return Err(bad_host_header()),
    };
    Ok(request.uri.authority().cloned().or(header))
}

/// The short, fully qualified and mDNS forms of `name`. They come from local files, so startup never waits for DNS.
fn local_host_names(name: &str, hosts: &str, resolv_conf: &str) -> Vec<String> {
    fn tokens(line: &str) -> Vec<&str> {
        line.split(['#', ';']).next().unwrap_or_default().split_whitespace().collect()
    }

    let short_name = name.split('.').next().unwrap_or(name);
    let mut names = vec![name.to_owned(), short_name.to_owned(), format!("{short_name}.local")];

    for line in hosts.lines().map(tokens) {
        if line.iter().skip(1).any(|alias| alias.eq_ignore_ascii_case(name)) {
            names.extend(line[1..].iter().map(|alias| (*alias).to_owned()));
        }
    }
    for line in resolv_conf.lines().map(tokens) {
        if let ["search" | "domain", domains @ ..] = &line[..] {
            names.extend(domains.iter().map(|domain| format!("{short_name}.{domain}")));
        }
    }

    names
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_header_must_name_this_server() {
        let hosts = "10.0.0.1 node1.lab.example node1 # old.example\n10.0.0.2 node2.lab.example node2\n";
        let names = local_host_names("node1", hosts, "search cs.example\n");
        let access = AccessPolicy { networks: NetworkList::new(Vec::new()), names };
        for host in ["node1", "NODE1.lab.example.", "node1.cs.example", "node1.local", "127.0.0.1", "[::1]"] {
            assert!(access.is_local_name(host), "{host}");
        }
        for host in ["node2", "node2.local", "old.example", "node1.evil.example", "node1.lab.example.evil.example"] {
            assert!(!access.is_local_name(host), "{host}");
        }
    }

    #[test]
    fn clients_in_listed_networks_or_on_loopback_are_allowed() {
        let access =
            AccessPolicy { networks: NetworkList::new(vec!["192.0.2.0/25".parse().unwrap()]), names: Vec::new() };
        let allowed =
            ["192.0.2.7", "127.0.0.1", "192.0.2.200"].map(|client| access.allows_client(Some(client.parse().unwrap())));
        assert_eq!(allowed, [true, true, false]);
    }
}
