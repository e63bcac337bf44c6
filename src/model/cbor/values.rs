//! Encoders and decoders for the values that both protocols share.

use std::collections::BTreeSet;
use std::net::IpAddr;

use crate::model::{HostName, Label, NodeId, Version};

use super::canonical::{CborError, Reader, Writer};
use super::limits::{CORES_MAX, PORT_MAX, SOFTWARE_VERSION_LEN_MAX};

impl Writer {
    /// 6 bytes.
    pub fn id(&mut self, id: NodeId) {
        self.bytes(id.as_bytes());
    }

    /// Two integers: incarnation and sequence.
    pub fn version(&mut self, version: Version) {
        self.uint(version.incarnation);
        self.uint(version.sequence);
    }

    /// 4 or 16 bytes. An IPv4-mapped IPv6 address is converted to IPv4.
    pub fn address(&mut self, address: IpAddr) {
        match address.to_canonical() {
            IpAddr::V4(v4) => self.bytes(&v4.octets()),
            IpAddr::V6(v6) => self.bytes(&v6.octets()),
        }
    }

    /// A CPU count. An implausibly large one is treated as unknown.
    pub fn cores(&mut self, cores: Option<u32>) {
        self.optional_uint(cores.filter(|cores| *cores <= CORES_MAX));
    }

    /// An array of `KEY=VALUE` strings.
    pub fn labels(&mut self, labels: &[Label]) {
        self.array_header(labels.len());
        for label in labels {
            self.write_concatenated_text(&[label.key(), "=", label.value()]);
        }
    }

    /// Text that is safe on a terminal. Other characters become question marks, and overlong text is truncated.
    pub fn printable_ascii_text(&mut self, text: &str, max: usize) {
        let is_printable_ascii = |char: char| char == ' ' || char.is_ascii_graphic();
        let plain: String =
            text.chars().take(max).map(|char| if is_printable_ascii(char) { char } else { '?' }).collect();
        self.text(&plain);
    }
}

impl Reader<'_> {
    pub fn id(&mut self) -> Result<NodeId, CborError> {
        self.bytes()?.try_into().map(NodeId::from_bytes).map_err(|_| CborError::Malformed)
    }

    pub fn version(&mut self) -> Result<Version, CborError> {
        Ok(Version { incarnation: self.uint()?, sequence: self.uint()? })
    }

    /// A unicast address: not unspecified, broadcast or multicast.
    pub fn address(&mut self) -> Result<IpAddr, CborError> {
        let address = self.unvalidated_address()?;
        let is_broadcast = matches!(address, IpAddr::V4(v4) if v4.is_broadcast());
        if address.is_unspecified() || address.is_multicast() || is_broadcast {
            return Err(CborError::OutOfRange);
        }
        Ok(address)
    }

    /// Any address, since a sender can put any source address in its datagram.
    pub fn unvalidated_address(&mut self) -> Result<IpAddr, CborError> {
        let bytes = self.bytes()?;
        let address = match (<[u8; 4]>::try_from(bytes), <[u8; 16]>::try_from(bytes)) {
            (Ok(v4), _) => IpAddr::from(v4),
            (_, Ok(v6)) => IpAddr::from(v6),
            _ => return Err(CborError::Malformed),
        };
        if address == address.to_canonical() { Ok(address) } else { Err(CborError::OutOfRange) }
    }

    /// A port that is not the highest, because the next one is used too.
    pub fn port(&mut self) -> Result<u16, CborError> {
        let port = self.uint()?;
        if (1..=PORT_MAX).contains(&port) { Ok(port) } else { Err(CborError::OutOfRange) }
    }

    pub fn cores(&mut self) -> Result<Option<u32>, CborError> {
        let cores = self.optional_uint()?;
        if cores.is_none_or(|cores| cores <= CORES_MAX) { Ok(cores) } else { Err(CborError::OutOfRange) }
    }

    pub fn name(&mut self) -> Result<HostName, CborError> {
        self.text()?.parse().map_err(|_| CborError::OutOfRange)
    }

    pub fn label(&mut self) -> Result<Label, CborError> {
        self.text()?.parse().map_err(|_| CborError::OutOfRange)
    }

    pub fn software_version(&mut self) -> Result<Box<str>, CborError> {
        self.printable_ascii_text(SOFTWARE_VERSION_LEN_MAX).map(Into::into)
    }

    /// Printable ASCII.
    pub fn printable_ascii_text(&mut self, max: usize) -> Result<&str, CborError> {
        let text = self.text()?;
        let is_plain = text.bytes().all(|byte| byte == b' ' || byte.is_ascii_graphic());
        if is_plain && text.len() <= max { Ok(text) } else { Err(CborError::OutOfRange) }
    }

    /// An array of at most `max` values.
    pub fn bounded_list<T>(
        &mut self,
        max: usize,
        mut read: impl FnMut(&mut Self) -> Result<T, CborError>,
    ) -> Result<Vec<T>, CborError> {
        let count = self.array_header()?;
        if count > max {
            return Err(CborError::OutOfRange);
        }

        // Avoid with_capacity: the declared length is untrusted.
        let mut values = Vec::new();
        for _ in 0..count {
            values.push(read(self)?);
        }
        Ok(values)
    }

    /// Like an array, but strictly ascending, so that a set has only one encoding.
    pub fn sorted_set<T: Ord>(
        &mut self,
        max: usize,
        read: impl FnMut(&mut Self) -> Result<T, CborError>,
    ) -> Result<Vec<T>, CborError> {
        let values = self.bounded_list(max, read)?;
        if values.array_windows().all(|[value, next]| value < next) { Ok(values) } else { Err(CborError::OutOfRange) }
    }
}

/// Fails if `values` contains duplicates.
pub(crate) fn check_unique<T: Ord>(values: impl ExactSizeIterator<Item = T>) -> Result<(), CborError> {
    let count = values.len();
    if count < 2 || values.collect::<BTreeSet<_>>().len() == count { Ok(()) } else { Err(CborError::OutOfRange) }
}
