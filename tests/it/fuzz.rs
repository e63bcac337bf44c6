//! The fuzz corpus matches the current formats. tests/fleets/fuzz.rs mutates it, which needs an optimised build.

#[path = "../fuzz/bodies/mod.rs"]
mod bodies;
#[path = "fuzz/seeds.rs"]
mod seeds;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use bodies::TARGETS;

/// Everybody who clones the sources gets the corpus.
const CORPUS_MAX: u64 = 300 << 10;

/// Set to write the seeds anew, where a format has changed.
const BLESS: &str = "PEERMON_BLESS";

#[test]
fn seeds_are_those_of_the_formats_of_today() {
    for seed in seeds::all() {
        let path = corpus_folder(seed.target).join(&seed.name);
        if std::env::var_os(BLESS).is_some_and(|value| value == "1") {
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(&path, &seed.bytes).unwrap();
        }
        let found = fs::read(&path).unwrap_or_default();
        assert!(found == seed.bytes, "{} is of another format: {BLESS}=1 writes it anew", path.display());
        let target = TARGETS.into_iter().find(|target| target.name == seed.target).unwrap();
        assert!((target.body)(&seed.bytes), "{} is not taken", path.display());
    }
}

#[test]
fn the_corpus_stays_small() {
    let folders = TARGETS.iter().map(|target| corpus_folder(target.name));
    let sizes =
        folders.flat_map(|folder| fs::read_dir(folder).unwrap()).map(|file| file.unwrap().metadata().unwrap().len());
    let size: u64 = sizes.sum();
    assert!(size <= CORPUS_MAX, "{size} bytes: `cargo fuzz cmin` keeps what is needed");
}

#[test]
fn libfuzzer_has_the_same_targets() {
    let folder = fuzz_folder();
    let stems = |folder: &str, extension: &str| -> BTreeSet<String> {
        let entries = fs::read_dir(fuzz_folder().join(folder)).unwrap();
        let names = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap());
        names.filter_map(|name| name.strip_suffix(extension).map(str::to_owned)).collect()
    };
    let names: BTreeSet<String> = TARGETS.iter().map(|target| target.name.to_owned()).collect();
    assert_eq!(stems("fuzz_targets", ".rs"), names);
    assert_eq!(stems("corpus", ""), names);
    let (manifest, readme) =
        ["Cargo.toml", "README.md"].map(|file| fs::read_to_string(folder.join(file)).unwrap()).into();
    for name in names {
        assert!(manifest.contains(&format!("path = \"fuzz_targets/{name}.rs\"")), "{name} is not in Cargo.toml");
        assert!(readme.contains(&format!("| `{name}` |")), "{name} is not in README.md");
        let source = fs::read_to_string(folder.join(format!("fuzz_targets/{name}.rs"))).unwrap();
        assert!(source.contains(&format!("peermon_fuzz::{name}(")), "{source}");
    }
}

fn fuzz_folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fuzz")
}

fn corpus_folder(target: &str) -> PathBuf {
    fuzz_folder().join("corpus").join(target)
}
