//! Free disk space and swap use, one byte each in the host metadata. A change is broadcast when a value doubles or
//! halves, at most once a minute.

use super::body::HostFacts;
use super::fact::{Fact, Kind};
use super::fields::{Field, Section, Unit, Value, number};
use super::varint::amount;
use crate::model::HostView;

const NUMBER: u32 = 22;

/// The name under which the free space of `/tmp` is reported.
pub const TMP: &str = "tmp";

/// Maximum number of additional directories. Their names share the host metadata with the labels.
pub const FOLDERS_MAX: usize = 4;
/// Maximum length of a directory's name.
pub const FOLDER_NAME_MAX: usize = 12;

pub(super) const FACT: Fact = Fact::further(NUMBER, Kind::Slow, FIELDS, |bytes| read(bytes).is_some(), is_news);

const FIELDS: &[Field] = &[
    Field::new("swap_used_bytes", "SWAPPED", "swap space in use", Unit::Bytes, |host| {
        number(of(host).and_then(|space| space.swap_used))
    })
    .shown_in(Section::Memory, "Swap used")
    .may_be_unknown(),
    Field::new("tmp_free_bytes", "TMP", "free space in /tmp, rounded down by up to a sixth", Unit::Bytes, |host| {
        number(of(host).and_then(|space| space.free.first().and_then(|(_, free)| *free)))
    })
    .shown_in(Section::Disks, "Free in /tmp")
    .may_be_unknown(),
    Field::new("free", "FREE", "free space in the directories configured as sense.paths", Unit::Amounts, |host| {
        let folders = of(host).map(|space| space.free).unwrap_or_default();
        Value::Amounts(folders.into_iter().skip(1).map(|(name, free)| (name.to_owned(), free)).collect())
    })
    .shown_in(Section::Disks, "Free space"),
];

/// Sizes in bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Space<'a> {
    /// `None` if unknown.
    pub swap_used: Option<u64>,
    /// Free space by name. [`TMP`] comes first, even if its value is unknown.
    pub free: Vec<(&'a str, Option<u64>)>,
}

/// The values that `host` reports.
#[must_use]
pub fn of(host: &HostView) -> Option<Space<'_>> {
    read(host.further.get(NUMBER)?)
}

/// The free bytes in the named directory, if `host` reports them.
#[must_use]
pub fn free_in(host: &HostView, name: &str) -> Option<u64> {
    of(host)?.free.into_iter().find(|(known, _)| *known == name).and_then(|(_, free)| free)
}

impl Space<'_> {
    /// Adds the values to this host's facts if any is known.
    pub fn tell(&self, facts: &mut HostFacts) {
        let tmp = self.free.iter().find(|(name, _)| *name == TMP).and_then(|(_, free)| *free);
        let folders = self.free.iter().filter(|(name, _)| *name != TMP).take(FOLDERS_MAX);
        let mut bytes = vec![amount::write(self.swap_used), amount::write(tmp)];
        for (name, free) in folders {
            bytes.extend([amount::write(*free), name.len() as u8]);
            bytes.extend(name.bytes());
        }
        if bytes != [amount::UNKNOWN; 2] {
            facts.more_slow.put(NUMBER, &bytes);
        }
    }
}

fn read(bytes: &[u8]) -> Option<Space<'_>> {
    let [swap_used, tmp, rest @ ..] = bytes else { return None };
    let (mut free, mut rest) = (vec![(TMP, amount::read(*tmp))], rest);
    while let [step, len, after @ ..] = rest {
        let (name, next) = after.split_at_checked(usize::from(*len))?;
        let name = str::from_utf8(name).ok().filter(|name| is_folder_name(name))?;
        free.push((name, amount::read(*step)));
        rest = next;
    }
    (rest.is_empty() && free.len() <= 1 + FOLDERS_MAX).then(|| Space { swap_used: amount::read(*swap_used), free })
}

/// Whether this is a valid directory name, which must be usable in an expression.
#[must_use]
pub fn is_folder_name(name: &str) -> bool {
    let is_letter = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'_';
    (1..=FOLDER_NAME_MAX).contains(&name.len()) && name.bytes().all(is_letter) && name != TMP
}

/// Compares the encoded sizes position by position.
fn is_news(told: &HostFacts, now: &HostFacts) -> bool {
    let (told, now) = (told.more_slow.get(NUMBER), now.more_slow.get(NUMBER));
    let (Some(told), Some(now)) = (told.and_then(read), now.and_then(read)) else { return told != now };
    let names = |space: &Space<'_>| space.free.iter().map(|(name, _)| (*name).to_owned()).collect::<Vec<_>>();
    let steps = |space: &Space<'_>| -> Vec<u8> {
        std::iter::once(space.swap_used).chain(space.free.iter().map(|(_, free)| *free)).map(amount::write).collect()
    };
    names(&told) != names(&now)
        || steps(&told).into_iter().zip(steps(&now)).any(|(told, now)| amount::is_news(told, now))
}
