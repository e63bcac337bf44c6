//! Requests and answers of HTTP/1.1, as far as this program speaks it: GET and HEAD, one request for each connection. Pure.

use std::fmt::Write as _;
use std::io::Write as _;
use std::net::IpAddr;

use flate2::Compression;
use flate2::write::GzEncoder;
use sha2::{Digest, Sha256};

/// Longest head of a request: browsers send one or two thousand bytes.
pub(crate) const HEAD_MAX: usize = 8 << 10;

/// Lines of one.
const HEADERS_MAX: usize = 64;

/// A shorter body is sent as it is.
const ZIPPED_MIN: usize = 1_000;

/// What is asked.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct HttpRequest {
    pub is_head: bool,
    /// Without what follows a question mark.
    pub path: String,
    pub query: Vec<(String, String)>,
    pub host: Option<String>,
    pub known_tag: Option<String>,
    pub wants_open_metrics: bool,
    pub takes_gzip: bool,
}

/// What is answered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct HttpAnswer {
    pub status: &'static str,
    pub kind: &'static str,
    pub body: String,
}

impl HttpAnswer {
    pub fn of(kind: &'static str, body: String) -> Self {
        Self { status: "200 OK", kind, body }
    }

    pub fn error(status: &'static str, why: &str) -> Self {
        Self { status, kind: "text/plain; charset=utf-8", body: format!("{why}\n") }
    }
}

/// The request at the beginning of `bytes`. `None`: it is not whole yet.
pub(crate) fn request(bytes: &[u8]) -> Option<Result<HttpRequest, HttpAnswer>> {
    let mut headers = [httparse::EMPTY_HEADER; HEADERS_MAX];
    let mut parsed = httparse::Request::new(&mut headers);
    match parsed.parse(bytes) {
        Ok(httparse::Status::Complete(_)) => {}
        Ok(httparse::Status::Partial) if bytes.len() < HEAD_MAX => return None,
        Ok(httparse::Status::Partial) | Err(httparse::Error::TooManyHeaders) => {
            return Some(Err(HttpAnswer::error("431 Request Header Fields Too Large", "the request is too long")));
        }
        Err(_) => return Some(Err(HttpAnswer::error("400 Bad Request", "this is no HTTP request"))),
    }
    let is_head = match parsed.method {
        Some("GET") => false,
        Some("HEAD") => true,
        _ => {
            return Some(Err(HttpAnswer::error(
                "405 Method Not Allowed",
                "only GET and HEAD: nothing is changed here",
            )));
        }
    };
    let header = |name: &str| {
        let found = parsed.headers.iter().find(|header| header.name.eq_ignore_ascii_case(name));
        found.and_then(|header| str::from_utf8(header.value).ok()).map(str::to_owned)
    };
    let (path, query) = parsed.path.unwrap_or("/").split_once('?').unwrap_or((parsed.path.unwrap_or("/"), ""));
    let pair = |pair: &str| {
        let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
        (key.to_owned(), value.to_owned())
    };
    Some(Ok(HttpRequest {
        is_head,
        path: path.to_owned(),
        query: query.split('&').filter(|part| !part.is_empty()).map(pair).collect(),
        host: header("host"),
        known_tag: header("if-none-match"),
        wants_open_metrics: header("accept").is_some_and(|accept| accept.contains("application/openmetrics-text")),
        takes_gzip: header("accept-encoding").is_some_and(|encodings| encodings.contains("gzip")),
    }))
}

impl HttpRequest {
    pub fn value(&self, key: &str) -> Option<&str> {
        self.query.iter().find(|(found, _)| found == key).map(|(_, value)| value.as_str())
    }

    /// A parameter that is none of these.
    pub fn stranger(&self, known: &[&str]) -> Option<&str> {
        self.query.iter().map(|(key, _)| key.as_str()).find(|key| !known.contains(key))
    }

    /// Whether the browser means this server: a page of somebody else's whose name leads here now (DNS rebinding) sends that name. An address of
    /// one's own is no such name.
    pub fn is_for(&self, names: &[String], is_here: impl Fn(IpAddr) -> bool) -> bool {
        let Some(host) = &self.host else { return true };
        let name = host.strip_prefix('[').and_then(|rest| rest.split_once(']')).map(|(address, _)| address);
        let name = name.unwrap_or_else(|| host.rsplit_once(':').map_or(host.as_str(), |(name, _)| name));
        match name.parse::<IpAddr>() {
            Ok(address) => address.is_loopback() || is_here(address),
            Err(_) => names.iter().any(|known| known.eq_ignore_ascii_case(name)),
        }
    }
}

/// All bytes of an answer. Whoever has the same already is told no more than that.
pub(crate) fn bytes(request: Option<&HttpRequest>, answer: &HttpAnswer, policy: &str) -> Vec<u8> {
    let hash = Sha256::digest(answer.body.as_bytes());
    // The same for all encodings, so a weak one.
    let tag = hash[..8].iter().fold("W/\"".to_owned(), |mut tag, byte| {
        write!(tag, "{byte:02x}").expect("a String takes all");
        tag
    }) + "\"";
    let is_known = request.and_then(|request| request.known_tag.as_deref()).is_some_and(|known| known.contains(&tag));
    let is_known = is_known && answer.status == "200 OK";
    let status = if is_known { "304 Not Modified" } else { answer.status };
    let takes_gzip = request.is_some_and(|request| request.takes_gzip && !request.is_head) && !is_known;
    let zipped = Some(&answer.body).filter(|body| takes_gzip && body.len() >= ZIPPED_MIN).and_then(|body| zip(body));
    let encoding = if zipped.is_some() { "Content-Encoding: gzip\r\n" } else { "" };
    let body = zipped.as_deref().unwrap_or(answer.body.as_bytes());
    let head = format!(
        "HTTP/1.1 {status}\r\nContent-Type: {}\r\nContent-Length: {}\r\n{encoding}Vary: Accept-Encoding\r\nETag: {tag}\r\nCache-Control: no-cache\r\nContent-Security-Policy: {policy}\r\n\
         X-Content-Type-Options: nosniff\r\nCross-Origin-Resource-Policy: same-origin\r\nReferrer-Policy: no-referrer\r\nConnection: close\r\n\r\n",
        answer.kind,
        if is_known { 0 } else { body.len() },
    );
    let is_short = is_known || request.is_some_and(|request| request.is_head);
    [head.as_bytes(), if is_short { &[] } else { body }].concat()
}

/// As quickly as can be: a table is asked for every two seconds.
fn zip(body: &str) -> Option<Vec<u8>> {
    let mut encoder = GzEncoder::new(Vec::with_capacity(body.len() / 4), Compression::fast());
    encoder.write_all(body.as_bytes()).and_then(|()| encoder.finish()).ok()
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use super::*;

    fn asked(text: &str) -> HttpRequest {
        request(text.as_bytes()).unwrap().unwrap()
    }

    #[test]
    fn get_and_head_are_understood_and_all_else_is_refused() {
        let asked = asked("GET /sd?port=9100&all HTTP/1.1\r\nHost: localhost:9180\r\nIf-None-Match: \"x\"\r\n\r\n");
        assert_eq!((asked.path.as_str(), asked.value("port"), asked.value("all")), ("/sd", Some("9100"), Some("")));
        let refused = |text: &str| request(text.as_bytes()).unwrap().unwrap_err().status;
        assert_eq!(refused("POST / HTTP/1.1\r\n\r\n"), "405 Method Not Allowed");
        assert_eq!(refused("SSH-2.0-OpenSSH\r\n\r\n"), "400 Bad Request");
        assert_eq!(
            refused(&format!("GET / HTTP/1.1\r\nX: {}", "y".repeat(HEAD_MAX))),
            "431 Request Header Fields Too Large"
        );
        assert!(request(b"GET / HTTP/1.1\r\nHost: loc").is_none());
    }

    #[test]
    fn a_page_of_somebody_else_whose_name_leads_here_is_refused() {
        let (names, own) = (["lab.example.edu".to_owned()], "192.0.2.7".parse::<IpAddr>().unwrap());
        let is_for = |host: &str| {
            asked(&format!("GET / HTTP/1.1\r\nHost: {host}\r\n\r\n")).is_for(&names, |address| address == own)
        };
        for host in ["127.0.0.1:9180", "[::1]:9180", "lab.example.edu", "LAB.example.edu:80", "192.0.2.7"] {
            assert!(is_for(host), "{host}");
        }
        for host in ["evil.example", "192.0.2.8", "lab.example.edu.evil.example:9180"] {
            assert!(!is_for(host), "{host}");
        }
    }

    #[test]
    fn what_is_long_is_zipped_for_who_can_open_it() {
        let answer = HttpAnswer::of("text/plain", "host ".repeat(1_000));
        let request = asked("GET / HTTP/1.1\r\nAccept-Encoding: br, gzip\r\n\r\n");
        let said = bytes(Some(&request), &answer, "none");
        let place = said.windows(4).position(|four| four == b"\r\n\r\n").unwrap() + 4;
        let mut body = String::new();
        flate2::read::GzDecoder::new(&said[place..]).read_to_string(&mut body).unwrap();
        assert!(body == answer.body && said.len() < 600, "{} bytes", said.len());
        assert!(bytes(None, &answer, "none").len() > 5_000);
    }

    #[test]
    fn who_has_it_already_is_told_only_that() {
        let answer = HttpAnswer::of("text/plain", "hosts".to_owned());
        let text = String::from_utf8(bytes(None, &answer, "none")).unwrap();
        let tag = text.lines().find_map(|line| line.strip_prefix("ETag: ")).unwrap().to_owned();
        assert!(text.ends_with("\r\n\r\nhosts"));
        let again = HttpRequest { known_tag: Some(tag), ..HttpRequest::default() };
        let text = String::from_utf8(bytes(Some(&again), &answer, "none")).unwrap();
        assert!(text.starts_with("HTTP/1.1 304 ") && text.ends_with("\r\n\r\n"));
    }
}
