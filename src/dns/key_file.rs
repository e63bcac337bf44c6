//! Parses the output of TSIG key generators, ignoring text that is not part of a key.

use super::key::TsigKeyError;

/// A key as written in a file, not yet validated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct RawKey {
    pub algorithm: String,
    pub name: String,
    pub secret: String,
}

/// A parser for one format: returns the key at the start of these tokens and the number of tokens consumed.
type KeyParser = fn(&[&str]) -> Result<Option<(RawKey, usize)>, TsigKeyError>;

const PARSERS: [KeyParser; 5] =
    [parse_bind_block, parse_knot_settings, parse_key_record, parse_pdns_line, parse_colon_format];

/// The distinct keys in `text`.
pub(super) fn parse_keys(text: &str) -> Result<Vec<RawKey>, TsigKeyError> {
    // Some editors write a byte order mark.
    let tokens = tokenize(text.trim_start_matches('\u{feff}'));
    let tokens: Vec<&str> = tokens.iter().map(String::as_str).collect();

    let mut distinct_keys = Vec::new();
    let mut rest = tokens.as_slice();
    while !rest.is_empty() {
        let mut length = 1;
        for parser in PARSERS {
            if let Some((key, consumed)) = parser(rest)? {
                if !distinct_keys.contains(&key) {
                    distinct_keys.push(key);
                }
                length = consumed;
                break;
            }
        }
        rest = &rest[length..];
    }
    Ok(distinct_keys)
}

fn raw_key(algorithm: &str, name: &str, secret: &str) -> RawKey {
    RawKey { algorithm: algorithm.to_owned(), name: name.to_owned(), secret: secret.to_owned() }
}

/// BIND's format, from tsig-keygen, ddns-confgen and rndc-confgen: `key NAME { algorithm A; secret S; };`
fn parse_bind_block(tokens: &[&str]) -> Result<Option<(RawKey, usize)>, TsigKeyError> {
    let ["key", name, "{", body @ ..] = tokens else { return Ok(None) };
    let end = body.iter().position(|token| *token == "}").ok_or(TsigKeyError::UnknownFormat)?;
    let value = |key: &str| {
        let index = body[..end].iter().position(|token| *token == key)?;
        body[..end].get(index + 1).copied()
    };
    match (value("algorithm"), value("secret")) {
        (Some(algorithm), Some(secret)) => Ok(Some((raw_key(algorithm, name, secret), end + 4))),
        _ => Err(TsigKeyError::UnknownFormat),
    }
}

/// The format of Knot (`keymgr -t`) and NSD: `id: NAME`, `algorithm: A`, `secret: S`.
fn parse_knot_settings(tokens: &[&str]) -> Result<Option<(RawKey, usize)>, TsigKeyError> {
    let [key1, value1, key2, value2, key3, value3, ..] = tokens else { return Ok(None) };
    let pairs = [(key1, value1), (key2, value2), (key3, value3)];
    let value = |keys: &[&str]| pairs.iter().find(|(key, _)| keys.contains(key)).map(|(_, value)| **value);
    let parts = (value(&["algorithm:"]), value(&["id:", "name:"]), value(&["secret:"]));
    let (Some(algorithm), Some(name), Some(secret)) = parts else { return Ok(None) };
    Ok(Some((raw_key(algorithm, name, secret), 6)))
}

/// The `NAME.key` file from dnssec-keygen in BIND up to 9.12: `NAME IN KEY 512 3 163 S`.
fn parse_key_record(tokens: &[&str]) -> Result<Option<(RawKey, usize)>, TsigKeyError> {
    let (name, algorithm_number, secret) = match tokens {
        ["Private-key-format:", ..] => return Err(TsigKeyError::MissingName),
        [_, "IN", "DNSKEY", ..] | [_, _, "IN", "DNSKEY", ..] => return Err(TsigKeyError::DnssecKey),
        [name, "IN", "KEY", _, _, algorithm_number, secret @ ..]
        | [name, _, "IN", "KEY", _, _, algorithm_number, secret @ ..] => (name, algorithm_number, secret),
        _ => return Ok(None),
    };

    let algorithm = match *algorithm_number {
        "157" => "hmac-md5",
        "161" => "hmac-sha1",
        "163" => "hmac-sha256",
        "164" => "hmac-sha384",
        "165" => "hmac-sha512",
        _ => return Err(TsigKeyError::DnssecKey),
    };
    // A long secret is written in several parts.
    Ok(Some((raw_key(algorithm, name, &secret.concat()), tokens.len())))
}

/// PowerDNS's format, from pdnsutil: `NAME A S`.
fn parse_pdns_line(tokens: &[&str]) -> Result<Option<(RawKey, usize)>, TsigKeyError> {
    // The guard excludes `algorithm: A` and `algorithm A;`, which belong to other formats.
    match tokens {
        [name, algorithm, secret, ..]
            if is_hmac_algorithm_name(algorithm) && !name.ends_with(':') && *secret != ";" =>
        {
            Ok(Some((raw_key(algorithm, name, secret), 3)))
        }
        _ => Ok(None),
    }
}

/// The format of `dig -y` and `nsupdate -y`: `A:NAME:S`.
fn parse_colon_format(tokens: &[&str]) -> Result<Option<(RawKey, usize)>, TsigKeyError> {
    let mut parts = tokens[0].splitn(3, ':');
    match (parts.next(), parts.next(), parts.next()) {
        (Some(algorithm), Some(name), Some(secret)) if is_hmac_algorithm_name(algorithm) => {
            Ok(Some((raw_key(algorithm, name, secret), 1)))
        }
        _ => Ok(None),
    }
}

fn is_hmac_algorithm_name(token: &str) -> bool {
    token.get(..5).is_some_and(|prefix| prefix.eq_ignore_ascii_case("hmac-")) && !token.contains(':')
}

/// Splits named.conf syntax into words, `{`, `}` and `;`, dropping quotes and all three styles of comment.
fn tokenize(text: &str) -> Vec<String> {
    let mut tokens = Vec::new();
    let mut token = String::new();
    let mut rest = text.chars().peekable();
    while let Some(character) = rest.next() {
        match (character, rest.peek()) {
            ('#', _) | ('/', Some('/')) if token.is_empty() => {
                while rest.next_if(|character| *character != '\n').is_some() {}
            }
            ('/', Some('*')) => {
                finish_token(&mut token, &mut tokens);
                let mut previous = ' ';
                for character in rest.by_ref().skip(1) {
                    if (previous, character) == ('*', '/') {
                        break;
                    }
                    previous = character;
                }
            }
            ('"', _) => {
                while let Some(character) = rest.next_if(|character| *character != '"') {
                    token.push(character);
                }
                rest.next();
            }
            ('{' | '}' | ';', _) => {
                finish_token(&mut token, &mut tokens);
                tokens.push(character.to_string());
            }
            (character, _) if character.is_whitespace() => finish_token(&mut token, &mut tokens),
            (character, _) => token.push(character),
        }
    }

    finish_token(&mut token, &mut tokens);
    tokens
}

fn finish_token(token: &mut String, tokens: &mut Vec<String>) {
    if !token.is_empty() {
        tokens.push(std::mem::take(token));
    }
}
