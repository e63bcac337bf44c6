//! Turns a route's reply into an HTTP response: validators, compression and security headers.

use std::io::Write as _;

use flate2::Compression;
use flate2::write::GzEncoder;
use http_body_util::Full;
use hyper::body::Bytes;
use hyper::header::{self, HeaderMap, HeaderName};
use hyper::{Response, StatusCode};
use sha2::{Digest, Sha256};

/// A shorter body fits in one packet anyway.
const COMPRESSIBLE_BODY_BYTES_MIN: usize = 1_000;

/// Forbids inline code, other origins, and assigning strings to HTML sinks such as `innerHTML`.
const CONTENT_SECURITY_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src 'self'; \
    base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'";

pub(super) const TEXT_CONTENT_TYPE: &str = "text/plain; charset=utf-8";

/// The result of a route.
#[derive(Debug)]
pub(super) struct Reply {
    status: StatusCode,
    content_type: &'static str,
    body: String,
}

impl Reply {
    pub fn ok(content_type: &'static str, body: impl Into<String>) -> Self {
        Self { status: StatusCode::OK, content_type, body: body.into() }
    }

    pub fn json(body: String) -> Self {
        Self::ok("application/json", body)
    }

    pub fn error(status: StatusCode, message: &str) -> Self {
        Self { status, content_type: TEXT_CONTENT_TYPE, body: format!("{message}\n") }
    }

    pub fn unavailable(message: impl AsRef<str>) -> Self {
        Self::error(StatusCode::SERVICE_UNAVAILABLE, message.as_ref())
    }

    /// Builds the response to a request with these headers. hyper adds the date and length, and omits the body for HEAD.
    pub fn into_response(self, request: &HeaderMap) -> Response<Full<Bytes>> {
        let mut response = Response::builder()
            .status(self.status)
            .header(header::CONTENT_TYPE, self.content_type)
            .header(header::VARY, "Accept, Accept-Encoding")
            .header(header::CACHE_CONTROL, "no-cache")
            .header(header::CONTENT_SECURITY_POLICY, CONTENT_SECURITY_POLICY)
            .header(header::X_CONTENT_TYPE_OPTIONS, "nosniff")
            .header("cross-origin-resource-policy", "same-origin")
            .header(header::REFERRER_POLICY, "no-referrer");

        let mut body = self.body.into_bytes();
        if self.status == StatusCode::METHOD_NOT_ALLOWED {
            response = response.header(header::ALLOW, "GET, HEAD");
        }
        if self.status == StatusCode::OK {
            let tag = entity_tag(&body);
            // Weak, because both encodings share it.
            response = response.header(header::ETAG, format!("W/{tag}"));
            if header_items(request, header::IF_NONE_MATCH)
                .any(|client_tag| client_tag == "*" || client_tag.trim_start_matches("W/") == tag)
            {
                response = response.status(StatusCode::NOT_MODIFIED);
                body.clear();
            }
        }

        if body.len() >= COMPRESSIBLE_BODY_BYTES_MIN && header_accepts_token(request, header::ACCEPT_ENCODING, "gzip") {
            response = response.header(header::CONTENT_ENCODING, "gzip");
            body = gzip(&body);
        }
        response.body(Full::from(body)).expect("all header values are ASCII")
    }
}

/// Whether an Accept-style header lists `token` with a weight above zero.
pub(super) fn header_accepts_token(headers: &HeaderMap, name: HeaderName, token: &str) -> bool {
    let is_zero_qvalue =
        |(key, weight): (&str, &str)| key.eq_ignore_ascii_case("q") && weight.parse::<f32>() == Ok(0.0);
    header_items(headers, name).any(|item| {
        let mut parts = item.split(';').map(str::trim);
        parts.next().is_some_and(|value| value.eq_ignore_ascii_case(token))
            && !parts.filter_map(|parameter| parameter.split_once('=')).any(is_zero_qvalue)
    })
}

/// The items of a comma-separated header, which may be repeated.
fn header_items(headers: &HeaderMap, name: HeaderName) -> impl Iterator<Item = &str> {
    headers
        .get_all(name)
        .into_iter()
        .filter_map(|value| value.to_str().ok())
        .flat_map(|list| list.split(','))
        .map(str::trim)
}

pub(super) fn entity_tag(body: &[u8]) -> String {
    format!("\"{}\"", hex::encode(&Sha256::digest(body)[..8]))
}

/// Favours speed, because every open page polls.
fn gzip(body: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::with_capacity(body.len() / 4), Compression::fast());
    encoder.write_all(body).and_then(|()| encoder.finish()).expect("writing to a Vec cannot fail")
}
