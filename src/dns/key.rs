//! The key that signs updates (TSIG, RFC 8945).

use std::fmt;

use domain::base::Name;
use domain::tsig::{Algorithm, Key, KeyName};
use domain::utils::base64;

use super::key_file::{self, RawKey};

/// Minimum secret length in bytes: half an hmac-sha256 digest. RFC 2104, 3, recommends a full digest, which is what
/// tsig-keygen and keymgr generate.
const SECRET_BYTES_MIN: usize = 16;

/// Why a text contains no usable key. The error never reveals the secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TsigKeyError {
    /// The format is not recognised.
    #[error("contains neither a key block nor ALGORITHM:NAME:SECRET")]
    UnknownFormat,
    /// There are several keys, with these names.
    #[error("contains more than one key ({0})")]
    MultipleKeys(String),
    /// It is the `.private` file of a pair.
    #[error("is a .private file, which lacks the key's name")]
    MissingName,
    /// It is not a TSIG key.
    #[error("contains a DNSSEC key, not a TSIG key")]
    DnssecKey,
    /// The algorithm is too weak.
    #[error("uses {0}, which is too weak")]
    WeakAlgorithm(&'static str),
    /// The algorithm is unknown.
    #[error("uses the unknown algorithm '{0}'")]
    UnknownAlgorithm(String),
    /// The key name is invalid.
    #[error("has a key name that is not a valid DNS name")]
    InvalidName,
    /// The secret is not base64, or is too short.
    #[error("has an invalid secret (expected at least {SECRET_BYTES_MIN} bytes in base64)")]
    InvalidSecret,
}

/// A key and its name. Formatting shows only the name and the algorithm.
#[derive(Clone)]
pub struct TsigKey(Key);

impl TsigKey {
    /// Parses the contents of a key file.
    pub fn parse(text: &str) -> Result<Self, TsigKeyError> {
        let keys = key_file::parse_keys(text)?;
        let [RawKey { algorithm, name, secret }] = keys.as_slice() else {
            let names: Vec<String> = keys.iter().map(|key| format!("'{}'", excerpt(&key.name))).collect();
            return Err(if names.is_empty() {
                TsigKeyError::UnknownFormat
            } else {
                TsigKeyError::MultipleKeys(names.join(", "))
            });
        };

        let algorithm = parse_strong_algorithm(algorithm)?;
        let name: KeyName = name.parse().map_err(|_| TsigKeyError::InvalidName)?;
        let secret: Vec<u8> = base64::decode(secret).map_err(|_| TsigKeyError::InvalidSecret)?;
        if secret.len() < SECRET_BYTES_MIN {
            return Err(TsigKeyError::InvalidSecret);
        }
        Key::new(algorithm, &secret, name, None, None).map(Self).map_err(|_| TsigKeyError::InvalidSecret)
    }

    /// Its name.
    #[must_use]
    pub fn name(&self) -> String {
        Name::to_string(self.0.name())
    }
}

impl AsRef<Key> for TsigKey {
    fn as_ref(&self) -> &Key {
        &self.0
    }
}

impl fmt::Debug for TsigKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "TsigKey({} {})", self.0.algorithm(), self.name())
    }
}

fn parse_strong_algorithm(algorithm: &str) -> Result<Algorithm, TsigKeyError> {
    match algorithm.trim_end_matches('.').to_ascii_lowercase().as_str() {
        "hmac-sha256" => Ok(Algorithm::Sha256),
        "hmac-sha384" => Ok(Algorithm::Sha384),
        "hmac-sha512" => Ok(Algorithm::Sha512),
        "hmac-sha1" => Err(TsigKeyError::WeakAlgorithm("hmac-sha1")),
        "hmac-md5" | "hmac-md5.sig-alg.reg.int" => Err(TsigKeyError::WeakAlgorithm("hmac-md5")),
        // An unknown word may be a secret in the wrong place.
        other if other.starts_with("hmac-") => Err(TsigKeyError::UnknownAlgorithm(excerpt(other))),
        _ => Err(TsigKeyError::UnknownFormat),
    }
}

/// Truncates a word for an error message.
fn excerpt(word: &str) -> String {
    const EXCERPT_LENGTH: usize = 40;
    word.escape_debug().take(EXCERPT_LENGTH).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECRET: &str = "MTIzNDU2Nzg5MDEyMzQ1Njc4OTAxMjM0NTY3ODkwMTI=";

    #[track_caller]
    fn assert_parses_to(text: &str, expected: &str) {
        let parsed = TsigKey::parse(text).map(|key| format!("{key:?}"));
        assert_eq!(parsed.as_deref(), Ok(expected), "{text}");
    }

    #[test]
    fn parses_tsig_keys_in_bind_block_and_colon_formats() {
        let expected = "TsigKey(hmac-sha256 peermon-key)";
        assert_parses_to(
            &format!("key \"peermon-key\" {{\n\talgorithm hmac-sha256;\n\tsecret \"{SECRET}\";\n}};\n"),
            expected,
        );
        assert_parses_to(&format!("key peermon-key{{secret {SECRET};algorithm HMAC-SHA256;}}"), expected);
        assert_parses_to(
            &format!("# one\n// two\n/* three {{ */ key peermon-key {{ algorithm hmac-sha256; secret {SECRET}; }};"),
            expected,
        );
        assert_parses_to(&format!("hmac-sha256:peermon-key:{SECRET}\n"), expected);
        assert_parses_to(&format!("# ours\nhmac-sha256:peermon-key.:{SECRET}\n"), expected);
        assert_parses_to(&format!("hmac-sha384:k:{SECRET}"), "TsigKey(hmac-sha384 k)");
        assert_parses_to(
            &format!("key k {{ algorithm hmac-sha512; secret \"{SECRET}\"; }};"),
            "TsigKey(hmac-sha512 k)",
        );
    }

    #[test]
    fn tsig_key_is_found_in_key_generator_output() {
        let block = format!("key \"k\" {{\n\talgorithm hmac-sha256;\n\tsecret \"{SECRET}\";\n}};\n");
        let yaml = format!("key:\n  - id: k\n    algorithm: hmac-sha256\n    secret: {SECRET}\n");
        for text in [
            // ddns-confgen
            format!(
                "# To activate this key, place\n{block}\n# Then\nupdate-policy {{\n\tgrant k zonesub ANY;\n}};\n\n# After\nnsupdate -k <keyfile>\n"
            ),
            // rndc-confgen
            format!(
                "# Start of rndc.conf\n{block}\noptions {{ default-key \"k\"; }};\n# key \"k\" {{ algorithm hmac-sha256; }};\n"
            ),
            // An excerpt of named.conf, with the same key twice.
            format!("{block}{block}zone x {{ type primary; allow-update {{ key k; }}; }};\n"),
            format!("\u{feff}{}", block.replace('\n', "\r\n")),
            // keymgr, with and without its first line; NSD and Unbound
            format!("# hmac-sha256:k:{SECRET}\n{yaml}"),
            format!("{yaml}acl:\n  - id: updates\n    key: k\n    action: update\n"),
            format!("key:\n    name: \"k\"\n    secret: \"{SECRET}\"\n    algorithm: hmac-sha256\n"),
            // pdnsutil generate-tsig-key, list-tsig-keys
            format!("Create new TSIG key k hmac-sha256 {SECRET}\n"),
            format!("k. hmac-sha256. {SECRET}\n"),
            // older versions of dnssec-keygen
            format!("k. IN KEY 512 3 163 {} {}\n", &SECRET[..20], &SECRET[20..]),
            format!("k. 3600 IN KEY 512 3 163 {SECRET}\n"),
        ] {
            assert_parses_to(&text, "TsigKey(hmac-sha256 k)");
        }
    }

    #[test]
    fn rejects_invalid_keys_without_leaking_secret() {
        let block = |algorithm: &str, secret: &str| format!("key k {{ algorithm {algorithm}; secret \"{secret}\"; }};");
        for (text, error) in [
            (block("hmac-sha1", SECRET), TsigKeyError::WeakAlgorithm("hmac-sha1")),
            (block("hmac-md5", SECRET), TsigKeyError::WeakAlgorithm("hmac-md5")),
            (format!("HMAC-MD5.SIG-ALG.REG.INT:k:{SECRET}"), TsigKeyError::WeakAlgorithm("hmac-md5")),
            (block("hmac-sha3", SECRET), TsigKeyError::UnknownAlgorithm("hmac-sha3".to_owned())),
            (block("hmac-sha256", "MTIzNDU2"), TsigKeyError::InvalidSecret),
            (block("hmac-sha256", &SECRET[1..]), TsigKeyError::InvalidSecret),
            (
                block("hmac-sha256", SECRET) + &format!("key other {{ algorithm hmac-sha256; secret {SECRET}; }};"),
                TsigKeyError::MultipleKeys("'k', 'other'".to_owned()),
            ),
            ("key k { algorithm hmac-sha256; };".to_owned(), TsigKeyError::UnknownFormat),
            (format!("key k {{ algorithm hmac-sha256; secret {SECRET};"), TsigKeyError::UnknownFormat),
            (format!("lab.test. 30 IN DNSKEY 257 3 13 {SECRET}"), TsigKeyError::DnssecKey),
            (format!("lab.test. IN KEY 512 3 8 {SECRET}"), TsigKeyError::DnssecKey),
            (format!("k. IN KEY 512 3 157 {SECRET}"), TsigKeyError::WeakAlgorithm("hmac-md5")),
            (
                format!("Private-key-format: v1.3\nAlgorithm: 163 (HMAC_SHA256)\nKey: {SECRET}\n"),
                TsigKeyError::MissingName,
            ),
            ("include \"/etc/bind/peermon.key\";".to_owned(), TsigKeyError::UnknownFormat),
            (format!("k:{SECRET}"), TsigKeyError::UnknownFormat),
            (format!("{SECRET}:k:hmac-sha256"), TsigKeyError::UnknownFormat),
            (format!("hmac-sha256:a..b:{SECRET}"), TsigKeyError::InvalidName),
            (SECRET.to_owned(), TsigKeyError::UnknownFormat),
            (String::new(), TsigKeyError::UnknownFormat),
        ] {
            let actual = TsigKey::parse(&text).expect_err(&text);
            assert_eq!(actual, error, "{text}");
            assert!(!actual.to_string().contains(&SECRET[1..9]), "{actual}");
        }
    }
}
