//! Splits a long list across as few datagrams as possible.

use std::slice;

use crate::model::cbor::{Writer, head_len};

/// Holds a typical report without reallocation.
pub(super) const UNIT_CAPACITY: usize = 128;

/// The same for a typical bundle.
const PART_CAPACITY: usize = 512;

/// A part of a list.
#[derive(Debug)]
pub(super) struct Part {
    /// Where in the list the next part begins.
    pub end: usize,
    /// This part as an array.
    pub array: Vec<u8>,
}

/// How to write a list's elements, and which neighbours to keep in one part if possible.
#[derive(Clone, Copy, Debug)]
pub(super) struct Elements<T> {
    /// Writes one element. If it writes nothing, the element is omitted.
    pub write: fn(&mut Writer, &T),
    /// Whether an element should stay with the previous one.
    pub belongs: fn(&T, &T) -> bool,
}

/// Splits `items`, in order, into one or more parts of at most `room` bytes. A single element that is longer is
/// omitted.
pub(super) fn split<T>(items: &[T], room: usize, elements: Elements<T>) -> Vec<Part> {
    let mut parts = Parts { room, count: 0, written: Writer::with_room(PART_CAPACITY), taken: 0, parts: Vec::new() };
    for unit in items.chunk_by(elements.belongs) {
        if !parts.take(unit, elements.write) {
            for item in unit {
                if !parts.take(slice::from_ref(item), elements.write) {
                    parts.taken += 1;
                }
            }
        }
    }
    parts.close();
    parts.parts
}

struct Parts {
    room: usize,
    /// The elements of the current part, and their bytes.
    count: usize,
    written: Writer,
    /// The number of items processed.
    taken: usize,
    parts: Vec<Part>,
}

impl Parts {
    /// Adds all of `unit` to one part. Returns false, adding nothing, if no part can hold it.
    fn take<T>(&mut self, unit: &[T], write: fn(&mut Writer, &T)) -> bool {
        let mut bytes = Writer::with_room(UNIT_CAPACITY);
        let mut count = 0;
        for item in unit {
            let before = bytes.len();
            write(&mut bytes, item);
            count += usize::from(bytes.len() > before);
        }
        if head_len(count) + bytes.len() > self.room {
            return false;
        }
        if head_len(self.count + count) + self.written.len() + bytes.len() > self.room {
            self.close();
        }
        self.written.raw(bytes.as_bytes());
        self.count += count;
        self.taken += unit.len();
        true
    }

    /// Ends the current part.
    fn close(&mut self) {
        let mut array = Writer::with_room(head_len(self.count) + self.written.len());
        array.array(self.count);
        array.raw(self.written.as_bytes());
        self.parts.push(Part { end: self.taken, array: array.into_bytes() });
        self.count = 0;
        self.written.clear();
    }
}
