//! Reads fuzz input as a list of actions. Any bytes are valid, and reads past the end return zero.

/// The unread part of the input.
#[derive(Debug)]
pub struct Script<'a>(&'a [u8]);

impl<'a> Script<'a> {
    /// Starts at the beginning of `bytes`.
    pub fn new(bytes: &'a [u8]) -> Self {
        Self(bytes)
    }

    /// Whether all input has been read.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Reads one byte.
    pub fn read_u8(&mut self) -> u8 {
        self.take(1).first().copied().unwrap_or(0)
    }

    /// Reads two bytes, big-endian.
    pub fn read_u16(&mut self) -> u16 {
        u16::from_be_bytes([self.read_u8(), self.read_u8()])
    }

    /// Reads a two-byte length and then that many bytes, or all that remain.
    pub fn read_bytes(&mut self) -> &'a [u8] {
        let len = self.read_u16();
        self.take(usize::from(len))
    }

    fn take(&mut self, len: usize) -> &'a [u8] {
        let (taken, rest) = self.0.split_at(len.min(self.0.len()));
        self.0 = rest;
        taken
    }
}
