//! Splits a long list across as few datagrams as possible.

use std::slice;

use crate::model::cbor::{Writer, header_len};

/// Holds a typical report without reallocation.
pub(super) const RECORD_BUFFER_BYTES: usize = 128;

/// Holds a typical datagram's list without reallocation.
const PART_BUFFER_BYTES: usize = 512;

/// A part of a list.
#[derive(Debug)]
pub(super) struct EncodedListPart {
    /// Where in the list the next part begins.
    pub end: usize,
    /// This part as an array.
    pub encoded_array: Vec<u8>,
}

/// How to write a list's elements, and which neighbours to keep in one part if possible.
#[derive(Clone, Copy, Debug)]
pub(super) struct ListFormat<T> {
    /// Writes one element. If it writes nothing, the element is omitted.
    pub write: fn(&mut Writer, &T),
    /// Whether an element should stay with the previous one.
    pub keep_together: fn(&T, &T) -> bool,
}

/// Splits `items`, in order, into one or more parts of at most `max_len` bytes. A single element that is longer is
/// omitted.
pub(super) fn split<T>(items: &[T], max_len: usize, list_format: ListFormat<T>) -> Vec<EncodedListPart> {
    let mut splitter = ListSplitter {
        max_len,
        count: 0,
        current_part_bytes: Writer::with_capacity(PART_BUFFER_BYTES),
        processed_item_count: 0,
        parts: Vec::new(),
    };

    for group in items.chunk_by(list_format.keep_together) {
        if !splitter.try_add_group(group, list_format.write) {
            for item in group {
                if !splitter.try_add_group(slice::from_ref(item), list_format.write) {
                    splitter.processed_item_count += 1;
                }
            }
        }
    }

    splitter.finish_part();
    splitter.parts
}

struct ListSplitter {
    max_len: usize,
    /// The elements of the current part, and their bytes.
    count: usize,
    current_part_bytes: Writer,
    /// The number of items processed.
    processed_item_count: usize,
    parts: Vec<EncodedListPart>,
}

impl ListSplitter {
    /// Adds all of `group` to one part. Returns false, adding nothing, if no part can hold it.
    fn try_add_group<T>(&mut self, group: &[T], write: fn(&mut Writer, &T)) -> bool {
        let mut bytes = Writer::with_capacity(RECORD_BUFFER_BYTES);
        let mut count = 0;
        for item in group {
            let previous_len = bytes.len();
            write(&mut bytes, item);
            count += usize::from(bytes.len() > previous_len);
        }

        if header_len(count) + bytes.len() > self.max_len {
            return false;
        }

        if header_len(self.count + count) + self.current_part_bytes.len() + bytes.len() > self.max_len {
            self.finish_part();
        }
        self.current_part_bytes.append_raw_bytes(bytes.as_bytes());
        self.count += count;
        self.processed_item_count += group.len();
        true
    }

    /// Ends the current part.
    fn finish_part(&mut self) {
        let mut encoded_array = Writer::with_capacity(header_len(self.count) + self.current_part_bytes.len());
        encoded_array.array_header(self.count);
        encoded_array.append_raw_bytes(self.current_part_bytes.as_bytes());
        self.parts.push(EncodedListPart { end: self.processed_item_count, encoded_array: encoded_array.into_bytes() });
        self.count = 0;
        self.current_part_bytes.clear();
    }
}
