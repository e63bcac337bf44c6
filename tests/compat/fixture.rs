//! Reading, writing and comparing fixtures.

use std::collections::BTreeSet;
use std::fs;
use std::io::Read;
use std::path::{Path, PathBuf};

use ciborium::Value;

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/compat/fixtures");

/// The releases that have a directory of fixtures, oldest first.
const RELEASES: &[&str] = &[
    "e0050a6", "11a464b", "3373d26", "9c0b05fd", "061e0e00", "3ec7c9e7", "c744625e", "c542d0c5", "2ff35741",
    "66d9daf4", "3596dc41", "35a56bf9", "9469f4a2", "56c2fd65", "2534b8a8", "e14253e7",
];

/// The oldest release that must work beside this version. Earlier ones have only the fixtures of their stored files.
const OLDEST_COMPATIBLE_RELEASE: &str = "e14253e7";

pub fn directory(release: &str) -> PathBuf {
    Path::new(ROOT).join(release)
}

/// The directories of `first` and all later releases. Without the feature `full-tests`, only the latest is checked.
pub fn releases_since(first: &str) -> impl Iterator<Item = PathBuf> {
    let position = RELEASES.iter().position(|release| *release == first).expect(first);
    let start = if cfg!(feature = "full-tests") { position } else { RELEASES.len() - 1 };
    RELEASES[start..].iter().copied().map(directory)
}

/// The directories of the releases whose traffic and output are recorded.
pub fn compatible_releases() -> impl Iterator<Item = PathBuf> {
    releases_since(OLDEST_COMPATIBLE_RELEASE)
}

pub fn read(path: &Path) -> String {
    let text = fs::read_to_string(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    assert!(!text.is_empty(), "{} is empty", path.display());
    text
}

pub fn write_lines(path: &Path, lines: impl IntoIterator<Item = String>) {
    fs::write(path, lines.into_iter().map(|line| line + "\n").collect::<String>()).unwrap();
}

/// Checks that `current` has every line of the list `name`, which all releases share.
pub fn check(name: &str, current: &BTreeSet<String>) -> Result<(), String> {
    let recorded = read(&Path::new(ROOT).join(name));
    // A JSON value that was null has no recorded type, so any type matches it.
    let untyped: BTreeSet<&str> = current.iter().filter_map(|line| Some(line.rsplit_once(" (")?.0)).collect();
    let missing: Vec<&str> =
        recorded.lines().filter(|line| !current.contains(*line) && !untyped.contains(line)).collect();
    if missing.is_empty() { Ok(()) } else { Err(format!("released, but now missing ({name}): {}", missing.join("; "))) }
}

/// Whether `new` equals `old`, apart from added map entries and appended array elements.
pub fn extends(new: &Value, old: &Value) -> bool {
    match (new, old) {
        (Value::Array(new), Value::Array(old)) => {
            new.len() >= old.len() && new.iter().zip(old).all(|(new, old)| extends(new, old))
        }
        (Value::Map(new), Value::Map(old)) => {
            old.iter().all(|(key, old)| new.iter().any(|(name, new)| name == key && extends(new, old)))
        }
        _ => new == old,
    }
}

pub fn json_extends(new: &str, old: &str) -> bool {
    extends(&serde_json::from_str(new).unwrap(), &serde_json::from_str(old).unwrap())
}

/// Calls `change` on the value of every map entry, at any depth, whose key is one of `keys`.
pub fn visit(value: &mut Value, keys: &[&str], change: &impl Fn(&mut Value)) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(|item| visit(item, keys, change)),
        Value::Map(entries) => {
            for (key, item) in entries {
                if key.as_text().is_some_and(|key| keys.contains(&key)) {
                    change(item);
                } else {
                    visit(item, keys, change);
                }
            }
        }
        _ => {}
    }
}

/// Sets every map entry named `key` to `new`.
pub fn replace(value: &mut Value, key: &str, new: &Value) {
    visit(value, &[key], &|item| *item = new.clone());
}

/// Reduces the numbers and strings stored under `keys` to their type, because they vary between runs.
pub fn mask(value: &mut Value, keys: &[&str]) {
    fn erase(value: &mut Value) {
        match value {
            Value::Integer(_) => *value = 0.into(),
            Value::Text(text) => text.clear(),
            Value::Array(items) => items.iter_mut().for_each(erase),
            Value::Map(entries) => entries.iter_mut().for_each(|(_, item)| erase(item)),
            _ => {}
        }
    }
    visit(value, keys, &erase);
}

/// Reads a four-byte big-endian length and that many bytes. The client protocol and the job channel share this framing.
pub fn read_frame(stream: &mut impl Read) -> Option<Vec<u8>> {
    let mut header = [0; 4];
    stream.read_exact(&mut header).ok()?;
    let mut body = vec![0; u32::from_be_bytes(header) as usize];
    stream.read_exact(&mut body).ok()?;
    Some([&header[..], &body].concat())
}

pub fn cbor(frame: &[u8]) -> Value {
    ciborium::from_reader(&frame[4..]).unwrap()
}

pub fn to_frame(value: &Value) -> Vec<u8> {
    let mut body = Vec::new();
    ciborium::into_writer(value, &mut body).unwrap();
    [&u32::try_from(body.len()).unwrap().to_be_bytes()[..], &body].concat()
}

pub fn to_hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

pub fn from_hex(text: &str) -> Vec<u8> {
    let digits: String = text.split_whitespace().collect();
    (0..digits.len()).step_by(2).map(|at| u8::from_str_radix(&digits[at..at + 2], 16).unwrap()).collect()
}

#[test]
fn fixture_check_allows_additions_but_not_removals() {
    let mut flags = crate::flags::all();
    flags.remove("peermon query --json");
    assert!(check("flags.txt", &flags).unwrap_err().contains("peermon query --json"));

    let old = r#"{"a":[1,2]}"#;
    assert!(json_extends(r#"{"b":0,"a":[1,2,3]}"#, old));
    for changed in [r#"{"b":[1,2]}"#, r#"{"a":[1]}"#, r#"{"a":[2,1]}"#, r#"{"a":[1,"2"]}"#] {
        assert!(!json_extends(changed, old), "{changed}");
    }
}
