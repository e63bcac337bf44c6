//! The fuzz corpus matches the current formats. tests/fleets/fuzz.rs mutates it, which needs an optimised build.

#[path = "../../fuzz/bodies/mod.rs"]
mod bodies;
#[path = "fuzz/seeds.rs"]
mod seeds;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use bodies::TARGETS;

/// The corpus is part of every clone, so it must stay small.
const CORPUS_MAX_BYTES: u64 = 300 << 10;

/// Set to 1 to regenerate the seeds after a format change.
const BLESS: &str = "PEERMON_BLESS";

#[test]
fn corpus_seeds_match_current_formats() {
    for seed in seeds::all() {
        let path = corpus_dir(seed.target).join(&seed.name);
        if std::env::var_os(BLESS).is_some_and(|value| value == "1") {
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(&path, &seed.bytes).unwrap();
        }
        let stored = fs::read(&path).unwrap_or_default();
        assert!(stored == seed.bytes, "{} is out of date: regenerate it with {BLESS}=1", path.display());
        let target = TARGETS.into_iter().find(|target| target.name == seed.target).unwrap();
        assert!((target.body)(&seed.bytes), "{} is rejected by its target", path.display());
    }
}

#[test]
fn corpus_stays_small() {
    let dirs = TARGETS.iter().map(|target| corpus_dir(target.name));
    let sizes = dirs.flat_map(|dir| fs::read_dir(dir).unwrap()).map(|file| file.unwrap().metadata().unwrap().len());
    let size: u64 = sizes.sum();
    assert!(size <= CORPUS_MAX_BYTES, "{size} bytes: `cargo fuzz cmin` keeps what is needed");
}

#[test]
fn libfuzzer_targets_match_built_in_fuzz_targets() {
    let dir = fuzz_dir();
    let stems = |dir: &str, extension: &str| -> BTreeSet<String> {
        let entries = fs::read_dir(fuzz_dir().join(dir)).unwrap();
        let names = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap());
        names.filter_map(|name| name.strip_suffix(extension).map(str::to_owned)).collect()
    };
    let names: BTreeSet<String> = TARGETS.iter().map(|target| target.name.to_owned()).collect();
    assert_eq!(stems("fuzz_targets", ".rs"), names);
    assert_eq!(stems("corpus", ""), names);
    let (manifest, readme) =
        [".libfuzzer/Cargo.toml", "README.md"].map(|file| fs::read_to_string(dir.join(file)).unwrap()).into();
    for name in names {
        assert!(manifest.contains(&format!("path = \"../fuzz_targets/{name}.rs\"")), "{name} is not in Cargo.toml");
        assert!(readme.contains(&format!("| `{name}` |")), "{name} is not in README.md");
        let source = fs::read_to_string(dir.join(format!("fuzz_targets/{name}.rs"))).unwrap();
        assert!(source.contains(&format!("peermon_fuzz::{name}(")), "{source}");
    }
}

/// `cargo install --git` searches every directory that is not hidden, and fails if two packages have binaries.
#[test]
fn repository_has_no_nested_cargo_manifests() {
    let root = glob::Pattern::escape(env!("CARGO_MANIFEST_DIR"));
    let options = glob::MatchOptions { require_literal_leading_dot: true, ..glob::MatchOptions::new() };
    for dir in ["benches", "examples", "packaging", "src", "tests"] {
        let found = glob::glob_with(&format!("{root}/{dir}/**/Cargo.toml"), options).unwrap().map(Result::unwrap);
        // Git does not track the JavaScript tools.
        let manifests: Vec<_> = found.filter(|path| path.iter().all(|part| part != "node_modules")).collect();
        assert!(manifests.is_empty(), "{manifests:?}");
    }
}

fn fuzz_dir() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fuzz")
}

fn corpus_dir(target: &str) -> PathBuf {
    fuzz_dir().join("corpus").join(target)
}
