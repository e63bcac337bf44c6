//! Parses the output of TSIG key generators, ignoring text that is not part of a key.

use super::key::TsigKeyError;

/// A key as written in a file, not yet validated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Written {
    pub algorithm: String,
    pub name: String,
    pub secret: String,
}

/// A parser for one format: returns the key at the start of these words and the number of words consumed.
type KeyParser = fn(&[&str]) -> Result<Option<(Written, usize)>, TsigKeyError>;

const FORMS: [KeyParser; 5] = [block, settings, record, line, colons];

/// The distinct keys in `text`.
pub(super) fn keys(text: &str) -> Result<Vec<Written>, TsigKeyError> {
    // Some editors write a byte order mark.
    let words = words(text.trim_start_matches('\u{feff}'));
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    let mut found = Vec::new();
    let mut rest = words.as_slice();
    while !rest.is_empty() {
        let mut length = 1;
        for form in FORMS {
            if let Some((key, taken)) = form(rest)? {
                if !found.contains(&key) {
                    found.push(key);
                }
                length = taken;
                break;
            }
        }
        rest = &rest[length..];
    }
    Ok(found)
}

fn written(algorithm: &str, name: &str, secret: &str) -> Written {
    Written { algorithm: algorithm.to_owned(), name: name.to_owned(), secret: secret.to_owned() }
}

/// BIND's format, from tsig-keygen, ddns-confgen and rndc-confgen: `key NAME { algorithm A; secret S; };`
fn block(words: &[&str]) -> Result<Option<(Written, usize)>, TsigKeyError> {
    let ["key", name, "{", body @ ..] = words else { return Ok(None) };
    let end = body.iter().position(|word| *word == "}").ok_or(TsigKeyError::Form)?;
    let value = |key: &str| {
        let place = body[..end].iter().position(|word| *word == key)?;
        body[..end].get(place + 1).copied()
    };
    match (value("algorithm"), value("secret")) {
        (Some(algorithm), Some(secret)) => Ok(Some((written(algorithm, name, secret), end + 4))),
        _ => Err(TsigKeyError::Form),
    }
}

/// The format of Knot (`keymgr -t`) and NSD: `id: NAME`, `algorithm: A`, `secret: S`.
fn settings(words: &[&str]) -> Result<Option<(Written, usize)>, TsigKeyError> {
    let [a, a_value, b, b_value, c, c_value, ..] = words else { return Ok(None) };
    let pairs = [(a, a_value), (b, b_value), (c, c_value)];
    let value = |keys: &[&str]| pairs.iter().find(|(key, _)| keys.contains(key)).map(|(_, value)| **value);
    let parts = (value(&["algorithm:"]), value(&["id:", "name:"]), value(&["secret:"]));
    let (Some(algorithm), Some(name), Some(secret)) = parts else { return Ok(None) };
    Ok(Some((written(algorithm, name, secret), 6)))
}

/// The `NAME.key` file from dnssec-keygen in BIND up to 9.12: `NAME IN KEY 512 3 163 S`.
fn record(words: &[&str]) -> Result<Option<(Written, usize)>, TsigKeyError> {
    let (name, number, secret) = match words {
        ["Private-key-format:", ..] => return Err(TsigKeyError::Nameless),
        [_, "IN", "DNSKEY", ..] | [_, _, "IN", "DNSKEY", ..] => return Err(TsigKeyError::Dnssec),
        [name, "IN", "KEY", _, _, number, secret @ ..] | [name, _, "IN", "KEY", _, _, number, secret @ ..] => {
            (name, number, secret)
        }
        _ => return Ok(None),
    };
    let algorithm = match *number {
        "157" => "hmac-md5",
        "161" => "hmac-sha1",
        "163" => "hmac-sha256",
        "164" => "hmac-sha384",
        "165" => "hmac-sha512",
        _ => return Err(TsigKeyError::Dnssec),
    };
    // A long secret is written in several parts.
    Ok(Some((written(algorithm, name, &secret.concat()), words.len())))
}

/// PowerDNS's format, from pdnsutil: `NAME A S`.
fn line(words: &[&str]) -> Result<Option<(Written, usize)>, TsigKeyError> {
    match words {
        [name, algorithm, secret, ..] if is_algorithm(algorithm) && !name.ends_with(':') && *secret != ";" => {
            Ok(Some((written(algorithm, name, secret), 3)))
        }
        _ => Ok(None),
    }
}

/// The format of `dig -y` and `nsupdate -y`: `A:NAME:S`.
fn colons(words: &[&str]) -> Result<Option<(Written, usize)>, TsigKeyError> {
    let mut parts = words[0].splitn(3, ':');
    match (parts.next(), parts.next(), parts.next()) {
        (Some(algorithm), Some(name), Some(secret)) if is_algorithm(algorithm) => {
            Ok(Some((written(algorithm, name, secret), 1)))
        }
        _ => Ok(None),
    }
}

fn is_algorithm(word: &str) -> bool {
    word.get(..5).is_some_and(|front| front.eq_ignore_ascii_case("hmac-")) && !word.contains(':')
}

/// Splits named.conf syntax into words, `{`, `}` and `;`, dropping quotes and all three styles of comment.
fn words(text: &str) -> Vec<String> {
    let mut words = Vec::new();
    let mut word = String::new();
    let mut rest = text.chars().peekable();
    while let Some(letter) = rest.next() {
        match (letter, rest.peek()) {
            ('#', _) | ('/', Some('/')) if word.is_empty() => while rest.next_if(|letter| *letter != '\n').is_some() {},
            ('/', Some('*')) => {
                end(&mut word, &mut words);
                let mut before = ' ';
                for letter in rest.by_ref().skip(1) {
                    if (before, letter) == ('*', '/') {
                        break;
                    }
                    before = letter;
                }
            }
            ('"', _) => {
                while let Some(letter) = rest.next_if(|letter| *letter != '"') {
                    word.push(letter);
                }
                rest.next();
            }
            ('{' | '}' | ';', _) => {
                end(&mut word, &mut words);
                words.push(letter.to_string());
            }
            (letter, _) if letter.is_whitespace() => end(&mut word, &mut words),
            (letter, _) => word.push(letter),
        }
    }
    end(&mut word, &mut words);
    words
}

fn end(word: &mut String, words: &mut Vec<String>) {
    if !word.is_empty() {
        words.push(std::mem::take(word));
    }
}
