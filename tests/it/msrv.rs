//! The minimum Rust version is consistent everywhere. `.ci/release oldest-rust` compiles with it.

use std::fs;
use std::path::Path;

fn text(file: &str) -> String {
    fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(file)).unwrap()
}

/// As Cargo.toml says it: MAJOR.MINOR.
fn oldest() -> String {
    let manifest = text("Cargo.toml");
    let said = manifest.lines().find_map(|line| line.strip_prefix("rust-version = "));
    said.unwrap().trim_matches('"').to_owned()
}

/// All that stands in `text` as a version of Rust: behind the word, or in the words of rustc.
fn said(text: &str) -> Vec<&str> {
    let behind = ["Rust ", "OLDEST_RUST="].into_iter().flat_map(|word| text.split(word).skip(1));
    behind
        .map(|rest| rest.split(|letter: char| !letter.is_ascii_digit() && letter != '.').next().unwrap_or_default())
        .map(|version| version.trim_end_matches('.'))
        .filter(|version| version.contains('.'))
        .collect()
}

fn number(version: &str) -> Vec<u32> {
    version.split('.').map(|part| part.parse().unwrap()).collect()
}

#[test]
fn no_dependency_needs_a_newer_rust() {
    let cargo = std::process::Command::new(env!("CARGO"))
        .args(["metadata", "--locked", "--offline", "--format-version", "1"])
        .args(["--filter-platform", "x86_64-unknown-linux-gnu"])
        .current_dir(env!("CARGO_MANIFEST_DIR"))
        .output()
        .unwrap();
    assert!(cargo.status.success(), "{}", String::from_utf8_lossy(&cargo.stderr));
    let metadata: serde_json::Value = serde_json::from_slice(&cargo.stdout).unwrap();
    let oldest = oldest();
    for package in metadata["packages"].as_array().unwrap() {
        if let Some(needed) = package["rust_version"].as_str() {
            assert!(number(needed)[..2] <= number(&oldest)[..2], "{} needs {needed}", package["name"]);
        }
    }
}

#[test]
fn readme_and_installer_name_the_minimum_version() {
    let all = ["README.md", "install.sh", "packaging/install/build.sh"].map(text).concat();
    let versions = said(&all);
    assert!(!versions.is_empty() && versions.iter().all(|version| *version == oldest()), "{versions:?}");
}
