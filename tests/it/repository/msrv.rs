//! The minimum Rust version is consistent everywhere.

use std::fs;
use std::path::Path;

fn read_project_file(file: &str) -> String {
    fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(file)).unwrap()
}

/// Returns the `rust-version` in Cargo.toml, as MAJOR.MINOR.
fn minimum_version() -> String {
    let manifest = read_project_file("Cargo.toml");
    let declared = manifest.lines().find_map(|line| line.strip_prefix("rust-version = "));
    declared.unwrap().trim_matches('"').to_owned()
}

/// Returns every version that follows `Rust ` or `OLDEST_RUST=` in `text`.
fn mentioned_versions(text: &str) -> Vec<&str> {
    let suffixes = ["Rust ", "OLDEST_RUST="].into_iter().flat_map(|prefix| text.split(prefix).skip(1));
    suffixes
        .map(|rest| rest.split(|letter: char| !letter.is_ascii_digit() && letter != '.').next().unwrap_or_default())
        .map(|version| version.trim_end_matches('.'))
        .filter(|version| version.contains('.'))
        .collect()
}

#[test]
fn readme_and_installer_mention_correct_msrv() {
    let combined_text = ["README.md", "install.sh", "packaging/install/build.sh"].map(read_project_file).concat();
    let versions = mentioned_versions(&combined_text);
    assert!(!versions.is_empty() && versions.iter().all(|version| *version == minimum_version()), "{versions:?}");
}

#[test]
fn workflows_build_with_minimum_version() {
    let version = read_project_file(".github/rust-version");
    assert_eq!(version.rsplit_once('.').unwrap().0, minimum_version());
}
