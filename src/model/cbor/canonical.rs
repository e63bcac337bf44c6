//! Reads and writes canonical CBOR: shortest integers, definite lengths, and no maps, tags or floats except inside
//! embedded serde values.

use ciborium_ll::{Decoder, Encoder, Header, simple};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::limits::NESTING_MAX;

/// The only canonical encoding of null (RFC 8949, section 3.3).
const NULL_BYTE: u8 = 0xf6;

/// A decoding error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CborError {
    /// Not canonical CBOR of the expected shape.
    Malformed,
    /// A value outside its range, or a list longer than its limit.
    OutOfRange,
}

/// Writes a sequence of items.
#[derive(Debug, Default)]
pub(crate) struct Writer {
    bytes: Vec<u8>,
}

impl Writer {
    /// Preallocates this many bytes, which avoids repeated copying of large outputs.
    pub fn with_capacity(capacity: usize) -> Self {
        Self { bytes: Vec::with_capacity(capacity) }
    }

    pub fn into_bytes(self) -> Vec<u8> {
        self.bytes
    }

    pub fn as_bytes(&self) -> &[u8] {
        &self.bytes
    }

    pub fn len(&self) -> usize {
        self.bytes.len()
    }

    pub fn clear(&mut self) {
        self.bytes.clear();
    }

    /// Appends bytes that are already CBOR.
    pub fn append_raw_bytes(&mut self, bytes: &[u8]) {
        self.bytes.extend_from_slice(bytes);
    }

    pub fn uint(&mut self, number: impl Into<u64>) {
        self.write_header(Header::Positive(number.into()));
    }

    pub fn bool(&mut self, value: bool) {
        self.write_header(Header::Simple(if value { simple::TRUE } else { simple::FALSE }));
    }

    /// Writes a number, or null if it is unknown.
    pub fn optional_uint(&mut self, number: Option<impl Into<u64>>) {
        match number {
            Some(number) => self.uint(number),
            None => self.null(),
        }
    }

    pub fn null(&mut self) {
        self.write_header(Header::Simple(simple::NULL));
    }

    /// The head of an array; its elements follow.
    pub fn array_header(&mut self, len: usize) {
        self.write_header(Header::Array(Some(len)));
    }

    /// Writes an array of the `count` items that `write` adds, followed by `number` unless that is zero.
    pub fn array_with_added_number(&mut self, count: usize, number: u32, write: impl FnOnce(&mut Self)) {
        self.array_with_added_numbers(count, &[number], write);
    }

    /// The same with several numbers, of which trailing zeros are omitted.
    pub fn array_with_added_numbers(&mut self, count: usize, numbers: &[u32], write: impl FnOnce(&mut Self)) {
        let added_count = numbers.iter().rposition(|number| *number != 0).map_or(0, |index| index + 1);
        self.array_header(count + added_count);
        write(self);
        numbers[..added_count].iter().for_each(|number| self.uint(*number));
    }

    pub fn bytes(&mut self, bytes: &[u8]) {
        self.write_header(Header::Bytes(Some(bytes.len())));
        self.append_raw_bytes(bytes);
    }

    pub fn text(&mut self, text: &str) {
        self.write_concatenated_text(&[text]);
    }

    /// Writes several strings as one.
    pub fn write_concatenated_text(&mut self, parts: &[&str]) {
        self.write_header(Header::Text(Some(parts.iter().map(|part| part.len()).sum())));
        parts.iter().for_each(|part| self.append_raw_bytes(part.as_bytes()));
    }

    /// Writes a value through serde, as a map of its fields.
    pub fn serde_value(&mut self, value: &impl Serialize) {
        ciborium::into_writer(value, &mut self.bytes)
            .expect("writing to a Vec cannot fail, and all map keys are strings");
    }

    fn write_header(&mut self, header: Header) {
        Encoder::from(&mut self.bytes).push(header).expect("writing to a Vec cannot fail");
    }
}

/// Reads a sequence of items.
#[derive(Clone, Debug)]
pub(crate) struct Reader<'a> {
    rest: &'a [u8],
}

impl<'a> Reader<'a> {
    pub fn new(bytes: &'a [u8]) -> Self {
        Self { rest: bytes }
    }

    pub fn is_empty(&self) -> bool {
        self.rest.is_empty()
    }

    /// How many bytes are left.
    pub fn len(&self) -> usize {
        self.rest.len()
    }

    /// Fails if any bytes remain.
    pub fn expect_end(self) -> Result<(), CborError> {
        if self.rest.is_empty() { Ok(()) } else { Err(CborError::Malformed) }
    }

    pub fn uint<T: TryFrom<u64>>(&mut self) -> Result<T, CborError> {
        match self.read_header()? {
            Header::Positive(number) => T::try_from(number).map_err(|_| CborError::OutOfRange),
            _ => Err(CborError::Malformed),
        }
    }

    pub fn bool(&mut self) -> Result<bool, CborError> {
        match self.read_header()? {
            Header::Simple(simple::FALSE) => Ok(false),
            Header::Simple(simple::TRUE) => Ok(true),
            _ => Err(CborError::Malformed),
        }
    }

    /// Reads a number, or null if it is unknown.
    pub fn optional_uint<T: TryFrom<u64>>(&mut self) -> Result<Option<T>, CborError> {
        if self.null() { Ok(None) } else { self.uint().map(Some) }
    }

    /// Skips the next item if it is null.
    pub fn null(&mut self) -> bool {
        let is_null = self.rest.first() == Some(&NULL_BYTE);
        if is_null {
            self.rest = &self.rest[1..];
        }
        is_null
    }

    /// The head of an array: how many elements follow, each at least one byte.
    pub fn array_header(&mut self) -> Result<usize, CborError> {
        match self.read_header()? {
            Header::Array(Some(len)) if len <= self.rest.len() => Ok(len),
            _ => Err(CborError::Malformed),
        }
    }

    /// Reads the head of an array that must have `expected` elements.
    pub fn expect_array(&mut self, expected: usize) -> Result<(), CborError> {
        if self.array_header()? == expected { Ok(()) } else { Err(CborError::Malformed) }
    }

    /// Reads the first `known_count` elements of an array with `read`, and skips any that newer versions have appended.
    pub fn read_extensible_array<T>(
        &mut self,
        known_count: usize,
        read: impl FnOnce(&mut Self) -> Result<T, CborError>,
    ) -> Result<T, CborError> {
        let count = self.array_header()?;
        self.read_extensible_array_elements(count, known_count, read)
    }

    /// Does the same for an array of `count` elements whose head has been read.
    pub fn read_extensible_array_elements<T>(
        &mut self,
        count: usize,
        known_count: usize,
        read: impl FnOnce(&mut Self) -> Result<T, CborError>,
    ) -> Result<T, CborError> {
        let extra_count = count.checked_sub(known_count).ok_or(CborError::Malformed)?;
        let value = read(self)?;
        (0..extra_count).try_for_each(|_| self.skip_item())?;
        Ok(value)
    }

    /// Like [`Self::read_extensible_array_elements`], but also returns `N` numbers that follow the known elements.
    /// Those that an older version omits are zero.
    pub fn read_elements_and_added_numbers<T, const N: usize>(
        &mut self,
        count: usize,
        known_count: usize,
        read: impl FnOnce(&mut Self) -> Result<T, CborError>,
    ) -> Result<(T, [u32; N]), CborError> {
        let added_count = count.saturating_sub(known_count).min(N);
        self.read_extensible_array_elements(count, known_count + added_count, |reader| {
            let value = read(reader)?;
            let mut numbers = [0; N];
            for number in &mut numbers[..added_count] {
                *number = reader.uint()?;
            }
            Ok((value, numbers))
        })
    }

    /// Reads an array that [`Writer::array_with_added_number`] has written, by any version.
    pub fn read_array_with_added_number<T>(
        &mut self,
        known_count: usize,
        read: impl FnOnce(&mut Self) -> Result<T, CborError>,
    ) -> Result<(T, u32), CborError> {
        let count = self.array_header()?;
        let (value, [number]) = self.read_elements_and_added_numbers(count, known_count, read)?;
        Ok((value, number))
    }

    /// Reads a value through serde, in any encoding.
    pub fn serde_value<T: DeserializeOwned>(&mut self) -> Result<T, CborError> {
        ciborium::from_reader(&mut self.rest).map_err(|error| match error {
            ciborium::de::Error::Semantic(..) => CborError::OutOfRange,
            _ => CborError::Malformed,
        })
    }

    /// Whether the next item is a byte string.
    pub fn is_bytes(&self) -> bool {
        matches!(self.clone().read_header(), Ok(Header::Bytes(_)))
    }

    /// Whether the next item is false or true.
    pub fn is_bool(&self) -> bool {
        matches!(self.clone().read_header(), Ok(Header::Simple(simple::FALSE | simple::TRUE)))
    }

    pub fn bytes(&mut self) -> Result<&'a [u8], CborError> {
        match self.read_header()? {
            Header::Bytes(Some(len)) => self.take_bytes(len),
            _ => Err(CborError::Malformed),
        }
    }

    pub fn text(&mut self) -> Result<&'a str, CborError> {
        match self.read_header()? {
            Header::Text(Some(len)) => std::str::from_utf8(self.take_bytes(len)?).map_err(|_| CborError::Malformed),
            _ => Err(CborError::Malformed),
        }
    }

    /// Returns the remaining items, which only newer versions understand.
    pub fn remaining_items(&mut self) -> Result<&'a [u8], CborError> {
        let remaining = self.rest;
        while !self.is_empty() {
            self.skip_item()?;
        }
        Ok(remaining)
    }

    /// Skips one item of any canonical shape.
    pub fn skip_item(&mut self) -> Result<(), CborError> {
        self.skip_nested(NESTING_MAX)
    }

    fn skip_nested(&mut self, depth: usize) -> Result<(), CborError> {
        match self.read_header()? {
            Header::Positive(_) | Header::Negative(_) => Ok(()),
            Header::Simple(simple::FALSE | simple::TRUE | simple::NULL) => Ok(()),
            Header::Bytes(Some(len)) => self.take_bytes(len).map(drop),
            Header::Text(Some(len)) => {
                std::str::from_utf8(self.take_bytes(len)?).map(drop).map_err(|_| CborError::Malformed)
            }
            Header::Array(Some(len)) if depth > 0 => (0..len).try_for_each(|_| self.skip_nested(depth - 1)),
            Header::Array(_)
            | Header::Bytes(None)
            | Header::Text(None)
            | Header::Map(_)
            | Header::Tag(_)
            | Header::Float(_)
            | Header::Simple(_)
            | Header::Break => Err(CborError::Malformed),
        }
    }

    /// Reads the next head, which must use the shortest encoding.
    fn read_header(&mut self) -> Result<Header, CborError> {
        // Most items are small numbers, short strings and short arrays, whose head is one byte and always canonical.
        let short_header = match self.rest.first() {
            Some(&byte @ 0x00..0x18) => Some(Header::Positive(byte.into())),
            Some(&byte @ 0x40..0x58) => Some(Header::Bytes(Some((byte - 0x40).into()))),
            Some(&byte @ 0x60..0x78) => Some(Header::Text(Some((byte - 0x60).into()))),
            Some(&byte @ 0x80..0x98) => Some(Header::Array(Some((byte - 0x80).into()))),
            _ => None,
        };
        if let Some(header) = short_header {
            self.rest = &self.rest[1..];
            return Ok(header);
        }

        let mut decoder = Decoder::from(self.rest);
        let header = decoder.pull().map_err(|_| CborError::Malformed)?;
        let len = decoder.offset();
        if canonical_header_len(header) != Some(len) {
            return Err(CborError::Malformed);
        }
        self.take_bytes(len)?;
        Ok(header)
    }

    fn take_bytes(&mut self, len: usize) -> Result<&'a [u8], CborError> {
        let (taken, rest) = self.rest.split_at_checked(len).ok_or(CborError::Malformed)?;
        self.rest = rest;
        Ok(taken)
    }
}

/// The length of the shortest equivalent head, or `None` for types that are never canonical here.
fn canonical_header_len(header: Header) -> Option<usize> {
    match header {
        Header::Positive(number) | Header::Negative(number) => Some(encoded_number_len(number)),
        Header::Bytes(Some(len)) | Header::Text(Some(len)) | Header::Array(Some(len)) => Some(header_len(len)),
        Header::Simple(simple::FALSE | simple::TRUE | simple::NULL) => Some(1),
        Header::Bytes(None)
        | Header::Text(None)
        | Header::Array(None)
        | Header::Map(_)
        | Header::Tag(_)
        | Header::Float(_)
        | Header::Simple(_)
        | Header::Break => None,
    }
}

/// The length of the head of a string or array of this length.
pub(crate) fn header_len(len: usize) -> usize {
    encoded_number_len(len as u64)
}

/// The length of a number's shortest encoding.
fn encoded_number_len(number: u64) -> usize {
    match number {
        0..24 => 1,
        24..0x100 => 2,
        0x100..0x1_0000 => 3,
        0x1_0000..0x1_0000_0000 => 5,
        _ => 9,
    }
}

#[cfg(test)]
mod tests {
    use super::super::decode_hex;
    use super::*;

    #[track_caller]
    fn assert_item_validity(text: &str, accepted: bool) {
        let bytes = decode_hex(text);
        let outcome = Reader::new(&bytes).remaining_items();
        assert_eq!(outcome.is_ok(), accepted, "{text}");
    }

    #[test]
    fn only_shortest_encoding_is_accepted() {
        for shortest in ["17", "18 18", "19 0100", "1a 00010000", "1b 0000000100000000", "37", "38 18"] {
            assert_item_validity(shortest, true);
        }
        for longer in
            ["18 17", "19 00ff", "1a 0000ffff", "1b 00000000ffffffff", "38 17", "58 01 61", "78 01 61", "98 01 00"]
        {
            assert_item_validity(longer, false);
        }
    }

    #[test]
    fn rejects_maps_tags_floats_and_indefinite_lengths() {
        for accepted in ["f4", "f5", "f6", "43 616263", "63 616263", "83 00 f6 40", "80"] {
            assert_item_validity(accepted, true);
        }
        let floats = ["f9 0000", "f9 7e00", "fa 7fc00000", "fb 7ff8000000000000"];
        let indefinite = ["5f 41 61 ff", "7f 61 61 ff", "9f 00 ff", "bf ff", "ff"];
        let simple = ["f7", "e0", "f8 18", "f8 14", "f8 ff"];
        let other = ["a0", "a1 00 00", "c0 00", "c2 41 01", "1c", "1f", "fc", "62 ff ff", "61 80"];
        for rejected in [floats.as_slice(), &indefinite, &simple, &other].concat() {
            assert_item_validity(rejected, false);
        }
    }

    #[test]
    fn truncated_items_are_rejected() {
        for truncated in
            ["18", "19 01", "42 00", "62 61", "82 00", "9b ffffffffffffffff", "5b ffffffffffffffff", "81 81 81"]
        {
            assert_item_validity(truncated, false);
        }
    }

    #[test]
    fn arrays_nested_deeper_than_four_levels_are_rejected() {
        assert_item_validity("81 81 81 81 00", true);
        assert_item_validity("81 81 81 81 80", false);
        assert_item_validity(&"81".repeat(1_000), false);
    }

    #[test]
    fn integer_overflow_and_wrong_type_give_different_errors() {
        let read = |text: &str| Reader::new(&decode_hex(text)).uint::<u8>();
        assert_eq!((read("18 ff"), read("19 0100")), (Ok(255), Err(CborError::OutOfRange)));
        assert_eq!(
            (read("20"), read("f4"), read("")),
            (Err(CborError::Malformed), Err(CborError::Malformed), Err(CborError::Malformed))
        );
    }
}
