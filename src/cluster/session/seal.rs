//! The layout of an encrypted datagram: header, ciphertext and tag. docs/internals/cryptography.md explains the fields.

use aes_gcm_siv::aead::AeadInOut;
use aes_gcm_siv::{Nonce, Tag};

use super::keyring::Cipher;
use super::rejects::RejectReason;
use crate::model::SessionId;
use crate::wire::limits::{DATAGRAM_LEN_MAX, ENCRYPTION_OVERHEAD};

/// The first byte of every datagram. It cannot start any text, so text protocols are rejected.
const MAGIC: u8 = 0xb5;

/// The wire version, incremented when older hosts could not read the rest.
const VERSION: u8 = 2;

/// A version up to this much above ours is attributed to a newer peermon. Higher values are noise.
const NEWER_VERSION_GAP_MAX: u8 = 16;

/// Magic, version, kind, key id, session, counter.
const HEADER_LEN: usize = 16;

const AUTH_TAG_LEN: usize = 16;

const _: () = assert!(HEADER_LEN + AUTH_TAG_LEN == ENCRYPTION_OVERHEAD, "wire reserves room for this");

/// The placeholder for an unknown receiver session. Only hellos use it.
pub(super) const UNKNOWN_RECEIVER: u64 = 0;

/// The type of a datagram.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DatagramKind {
    /// A request for the receiver's session.
    Hello = 1,
    /// The response to a hello.
    Welcome = 2,
    /// A message.
    Data = 3,
}

/// The cleartext header before the ciphertext. All of it is authenticated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Header {
    pub kind: DatagramKind,
    /// The id of the encryption key.
    pub key_id: u8,
    /// The sender's session.
    pub session: SessionId,
    /// The counter, which forms the nonce together with the session.
    pub counter: u32,
}

impl Header {
    /// Parses the header of `datagram` if it is well-formed.
    pub fn read(datagram: &[u8]) -> Result<Self, RejectReason> {
        if datagram.len() > DATAGRAM_LEN_MAX {
            return Err(RejectReason::NotPeermon);
        }
        let (header, _) = datagram.split_first_chunk::<HEADER_LEN>().ok_or(RejectReason::NotPeermon)?;
        let [magic, version, kind, key_id, rest @ ..] = *header;
        if magic != MAGIC || datagram.len() < ENCRYPTION_OVERHEAD {
            return Err(RejectReason::NotPeermon);
        }

        if (1..VERSION).contains(&version) {
            return Err(RejectReason::OlderVersion);
        }
        if version != VERSION {
            let is_newer = (VERSION + 1..=VERSION + NEWER_VERSION_GAP_MAX).contains(&version);
            return Err(if is_newer { RejectReason::NewerVersion } else { RejectReason::NotPeermon });
        }

        let kind = match kind {
            1 => DatagramKind::Hello,
            2 => DatagramKind::Welcome,
            3 => DatagramKind::Data,
            _ => return Err(RejectReason::NotPeermon),
        };
        let [s0, s1, s2, s3, s4, s5, s6, s7, c0, c1, c2, c3] = rest;
        let session =
            SessionId::new(u64::from_be_bytes([s0, s1, s2, s3, s4, s5, s6, s7])).ok_or(RejectReason::NotPeermon)?;
        Ok(Self { kind, key_id, session, counter: u32::from_be_bytes([c0, c1, c2, c3]) })
    }

    /// The *refusal* of the hello with this header: the shortest possible welcome, which no host can decrypt.
    ///
    /// Its key id differs from the hello's, so that the receiver counts an unknown key. It does not depend on our keys.
    pub fn refusal(&self, session: SessionId) -> Vec<u8> {
        let header = Self { kind: DatagramKind::Welcome, key_id: !self.key_id, session, counter: 0 };
        [header.write(), [0; AUTH_TAG_LEN]].concat()
    }

    fn write(&self) -> [u8; HEADER_LEN] {
        let mut bytes = [0; HEADER_LEN];
        bytes[..4].copy_from_slice(&[MAGIC, VERSION, self.kind as u8, self.key_id]);
        bytes[4..12].copy_from_slice(&self.session.get().to_be_bytes());
        bytes[12..].copy_from_slice(&self.counter.to_be_bytes());
        bytes
    }

    fn nonce(&self) -> Nonce {
        let mut nonce = Nonce::default();
        nonce[..8].copy_from_slice(&self.session.get().to_be_bytes());
        nonce[8..].copy_from_slice(&self.counter.to_be_bytes());
        nonce
    }
}

/// Encrypts in this host's session, with a unique counter per datagram, and decrypts peers' datagrams.
#[derive(Clone, Debug)]
pub(super) struct DatagramEncryptor {
    session: SessionId,
    /// The next counter. A value beyond the counter's range means that the session is exhausted.
    counter: u64,
    /// The length-prefixed network name, which is authenticated with every datagram.
    network: Box<[u8]>,
}

impl DatagramEncryptor {
    pub fn new(network: &str, session: SessionId) -> Self {
        let length = u64::try_from(network.len()).unwrap_or(u64::MAX).to_be_bytes();
        Self { session, counter: 0, network: [&length, network.as_bytes()].concat().into() }
    }

    /// Begins a new session.
    pub fn start_session(&mut self, session: SessionId) {
        self.session = session;
        self.counter = 0;
    }

    pub fn session(&self) -> SessionId {
        self.session
    }

    /// The counter of the next datagram, unless the session is exhausted.
    pub fn counter(&self) -> Option<u32> {
        u32::try_from(self.counter).ok()
    }

    /// Skips all counters below `counter`.
    pub fn advance_datagram_counter(&mut self, counter: u32) {
        self.counter = self.counter.max(u64::from(counter));
    }

    /// Encrypts `plaintext` for the session `receiver`. Returns `None` if this session is exhausted.
    pub fn encrypt_datagram(
        &mut self,
        cipher: &Cipher,
        kind: DatagramKind,
        receiver: u64,
        plaintext: &[u8],
    ) -> Option<Vec<u8>> {
        let header = Header { kind, key_id: cipher.key_id, session: self.session, counter: self.counter()? };
        self.counter += 1;

        let mut datagram = Vec::with_capacity(ENCRYPTION_OVERHEAD + plaintext.len());
        datagram.extend(header.write());
        datagram.extend(plaintext);

        let tag = cipher
            .cipher
            .encrypt_inout_detached(
                &header.nonce(),
                &self.associated_data(&header, receiver),
                (&mut datagram[HEADER_LEN..]).into(),
            )
            .expect("a datagram is shorter than the 64 GiB of RFC 8452");
        datagram.extend(tag);
        Some(datagram)
    }

    /// Decrypts `datagram`, whose header is `header`, if it was encrypted with this cipher for `receiver`.
    pub fn decrypt_datagram(
        &self,
        cipher: &Cipher,
        header: &Header,
        receiver: u64,
        datagram: &[u8],
    ) -> Option<Vec<u8>> {
        let (ciphertext, tag) = datagram.get(HEADER_LEN..)?.split_last_chunk::<AUTH_TAG_LEN>()?;
        let mut text = ciphertext.to_vec();
        cipher
            .cipher
            .decrypt_inout_detached(
                &header.nonce(),
                &self.associated_data(header, receiver),
                text.as_mut_slice().into(),
                &Tag::from(*tag),
            )
            .ok()?;
        Some(text)
    }

    /// The associated data: header, network name and receiver's session.
    fn associated_data(&self, header: &Header, receiver: u64) -> Vec<u8> {
        [&header.write()[..], &self.network, &receiver.to_be_bytes()].concat()
    }
}
