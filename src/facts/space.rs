//! Publishes a host's swap use, and its free space in `/tmp` and the directories of `sense.paths`.
//!
//! The sizes are sent in a coarse form. The free space is also sent precisely, in a second fact, because the layout of
//! the first is released and cannot change.

use super::body::HostFacts;
use super::fact::{Fact, FactKind};
use super::fields::{Field, HostDetailSection, Unit, Value, number};
use super::varint::amount;
use crate::model::HostView;
use crate::model::cbor::{Reader, Writer};

/// The coarse sizes, one logarithmic byte each. Layout: swap, `/tmp`, and each directory's size, name length and name.
const FACT_NUMBER: u32 = 22;

/// Layout: the free KiB of `/tmp` and each directory, as optional CBOR integers.
const PRECISE_FACT_NUMBER: u32 = 50;

/// The precise free space is broadcast when it changes by one part in this many.
const PRECISE_CHANGE_DIVISOR: u64 = 32;

/// The name under which the free space of `/tmp` is reported.
pub const TMP_DIR_NAME: &str = "tmp";

/// Maximum number of additional directories. Their names share the host metadata with the labels.
pub const MONITORED_DIRS_MAX: usize = 4;
/// Maximum length of a directory's name.
pub const DIR_NAME_LEN_MAX: usize = 12;

pub(super) const DISK_SPACE_FACT: Fact =
    Fact::optional(FACT_NUMBER, FactKind::Metadata, FIELDS, |bytes| read(bytes).is_some(), is_urgent_change);

pub(super) const PRECISE_SPACE_FACT: Fact = Fact::optional(
    PRECISE_FACT_NUMBER,
    FactKind::Metadata,
    &[],
    |bytes| read_precise(bytes).is_some(),
    is_urgent_precise_change,
);

const FIELDS: &[Field] = &[
    Field::new("swap_used_bytes", "SWAPPED", "swap space in use, rounded down by up to a sixth", Unit::Bytes, |host| {
        number(from_host(host).and_then(|space| space.swap_used))
    })
    .with_detail_row(HostDetailSection::Memory, "Swap used")
    .may_be_unknown(),
    Field::new("tmp_free_bytes", "TMP", "free space in /tmp", Unit::Bytes, |host| {
        number(from_host(host).and_then(|space| space.free.first().and_then(|(_, free)| *free)))
    })
    .with_detail_row(HostDetailSection::Disks, "Free in /tmp")
    .may_be_unknown(),
    Field::new(
        "free",
        "DISK FREE",
        "free space in the directories configured as sense.paths",
        Unit::NamedByteCounts,
        |host| {
            let dirs = from_host(host).map(|space| space.free).unwrap_or_default();
            Value::NamedByteCounts(dirs.into_iter().skip(1).map(|(name, free)| (name.to_owned(), free)).collect())
        },
    )
    .with_detail_row(HostDetailSection::Disks, "Free space"),
];

/// Sizes in bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DiskSpace<'a> {
    /// `None` if unknown.
    pub swap_used: Option<u64>,
    /// Free space by name. [`TMP_DIR_NAME`] comes first, even if its value is unknown.
    pub free: Vec<(&'a str, Option<u64>)>,
}

/// The values that `host` reports.
#[must_use]
pub fn from_host(host: &HostView) -> Option<DiskSpace<'_>> {
    let mut space = read(host.further.get(FACT_NUMBER)?)?;
    let precise_sizes = host.further.get(PRECISE_FACT_NUMBER).and_then(read_precise).unwrap_or_default();
    for ((_, free), precise) in space.free.iter_mut().zip(precise_sizes) {
        *free = precise.or(*free);
    }
    Some(space)
}

/// The free bytes in the named directory, if `host` reports them.
#[must_use]
pub fn free_bytes_in_dir(host: &HostView, name: &str) -> Option<u64> {
    from_host(host)?.free.into_iter().find(|(dir_name, _)| *dir_name == name).and_then(|(_, free)| free)
}

impl DiskSpace<'_> {
    /// Adds the values to this host's facts if any is known.
    pub fn add_to_facts(&self, facts: &mut HostFacts) {
        let tmp_free_bytes = self.free.iter().find(|(name, _)| *name == TMP_DIR_NAME).and_then(|(_, free)| *free);
        let dirs = self.free.iter().filter(|(name, _)| *name != TMP_DIR_NAME).take(MONITORED_DIRS_MAX);

        let mut bytes = vec![amount::write(self.swap_used), amount::write(tmp_free_bytes)];
        let mut precise = Writer::default();
        write_precise(&mut precise, tmp_free_bytes);
        for (name, free) in dirs {
            write_precise(&mut precise, *free);
            bytes.extend([amount::write(*free), name.len() as u8]);
            bytes.extend(name.bytes());
        }

        if bytes != [amount::UNKNOWN_SIZE_CODE; 2] {
            facts.metadata_facts.put(FACT_NUMBER, &bytes);
            facts.metadata_facts.put(PRECISE_FACT_NUMBER, &precise.into_bytes());
        }
    }
}

/// As in the coarse form, less than 1 MiB counts as nothing.
fn write_precise(out: &mut Writer, bytes: Option<u64>) {
    out.optional_uint(bytes.map(|bytes| if bytes < 1 << 20 { 0 } else { bytes >> 10 }));
}

fn read_precise(bytes: &[u8]) -> Option<[Option<u64>; 1 + MONITORED_DIRS_MAX]> {
    let mut reader = Reader::new(bytes);
    let mut sizes = [None; 1 + MONITORED_DIRS_MAX];
    for size in &mut sizes {
        if !reader.is_empty() {
            *size = reader.optional_uint::<u64>().ok()?.map(|kib| kib.saturating_mul(1 << 10));
        }
    }
    Some(sizes)
}

fn is_urgent_precise_change(published: &HostFacts, current: &HostFacts) -> bool {
    let sizes =
        |facts: &HostFacts| facts.metadata_facts.get(PRECISE_FACT_NUMBER).and_then(read_precise).unwrap_or_default();
    sizes(published).into_iter().zip(sizes(current)).any(|pair| match pair {
        (Some(published), Some(current)) => published.abs_diff(current) > current / PRECISE_CHANGE_DIVISOR,
        (published, current) => published != current,
    })
}

fn read(bytes: &[u8]) -> Option<DiskSpace<'_>> {
    let [swap_used, tmp_size_code, rest @ ..] = bytes else { return None };
    let mut free = vec![(TMP_DIR_NAME, amount::read(*tmp_size_code))];
    let mut rest = rest;
    while let [code, len, remainder @ ..] = rest {
        let (name, next) = remainder.split_at_checked(usize::from(*len))?;
        let name = str::from_utf8(name).ok().filter(|name| is_valid_dir_name(name))?;
        free.push((name, amount::read(*code)));
        rest = next;
    }

    if !rest.is_empty() || free.len() > 1 + MONITORED_DIRS_MAX {
        return None;
    }
    Some(DiskSpace { swap_used: amount::read(*swap_used), free })
}

/// Whether this is a valid directory name, which must be usable in an expression.
#[must_use]
pub fn is_valid_dir_name(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'_';
    (1..=DIR_NAME_LEN_MAX).contains(&name.len()) && name.bytes().all(is_allowed) && name != TMP_DIR_NAME
}

/// Whether the directories have changed, or a size has doubled, halved, or become known or unknown.
fn is_urgent_change(published: &HostFacts, current: &HostFacts) -> bool {
    let published = published.metadata_facts.get(FACT_NUMBER);
    let current = current.metadata_facts.get(FACT_NUMBER);
    let (Some(published), Some(current)) = (published.and_then(read), current.and_then(read)) else {
        return published != current;
    };

    let names = |space: &DiskSpace<'_>| space.free.iter().map(|(name, _)| (*name).to_owned()).collect::<Vec<_>>();
    let encoded_sizes = |space: &DiskSpace<'_>| -> Vec<u8> {
        std::iter::once(space.swap_used).chain(space.free.iter().map(|(_, free)| *free)).map(amount::write).collect()
    };
    names(&published) != names(&current)
        || encoded_sizes(&published)
            .into_iter()
            .zip(encoded_sizes(&current))
            .any(|(published, current)| amount::is_significant_change(published, current))
}
