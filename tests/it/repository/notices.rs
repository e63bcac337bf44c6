//! Checks that `THIRD-PARTY-NOTICES` holds the licence of every crate linked into the executable, according to
//! `cargo metadata`. `PEERMON_BLESS=1 cargo test notices` regenerates it.

use std::collections::{BTreeMap, BTreeSet};
use std::env;
use std::fmt::Write;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;

const NOTICES_FILE: &str = "THIRD-PARTY-NOTICES";

/// The targets that packages are built for. Some crates are used on only one of them.
const TARGETS: [&str; 2] = ["x86_64-unknown-linux-gnu", "aarch64-unknown-linux-gnu"];

/// A crate that is linked into the executable.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Dependency {
    name: String,
    version: String,
    licence: String,
    authors: String,
    source_dir: PathBuf,
}

/// Returns all dependencies of the library and the executable, except build-time ones.
fn linked_dependencies() -> BTreeSet<Dependency> {
    let mut dependencies = BTreeSet::new();
    for target in TARGETS {
        let output = Command::new(env!("CARGO"))
            .args(["metadata", "--format-version=1", "--locked", "--filter-platform", target])
            .current_dir(env!("CARGO_MANIFEST_DIR"))
            .output()
            .unwrap();
        assert!(output.status.success(), "{output:?}");
        let metadata: Value = serde_json::from_slice(&output.stdout).unwrap();
        let list = |value: &Value| value.as_array().cloned().unwrap_or_default();
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let packages: BTreeMap<String, Value> =
            list(&metadata["packages"]).into_iter().map(|package| (text(&package["id"]), package)).collect();
        let nodes: BTreeMap<String, Value> =
            list(&metadata["resolve"]["nodes"]).into_iter().map(|node| (text(&node["id"]), node)).collect();
        let root = text(&metadata["resolve"]["root"]);
        let (mut pending, mut seen) = (vec![root.clone()], BTreeSet::new());
        while let Some(id) = pending.pop() {
            let package = &packages[&id];
            let kinds = list(&package["targets"]).into_iter().flat_map(|target| list(&target["kind"]));
            let is_macro = kinds.into_iter().any(|kind| kind == "proc-macro");
            if is_macro || !seen.insert(id.clone()) {
                continue;
            }
            for edge in list(&nodes[&id]["deps"]) {
                if list(&edge["dep_kinds"]).iter().any(|kind| kind["kind"].is_null()) {
                    pending.push(text(&edge["pkg"]));
                }
            }
            if id != root {
                let manifest = PathBuf::from(text(&package["manifest_path"]));
                dependencies.insert(Dependency {
                    name: text(&package["name"]),
                    version: text(&package["version"]),
                    licence: text(&package["license"]),
                    authors: list(&package["authors"]).iter().map(text).collect::<Vec<_>>().join(", "),
                    source_dir: manifest.parent().unwrap().to_owned(),
                });
            }
        }
    }
    dependencies
}

/// Returns a crate's licence texts. If it offers a choice that includes MIT, returns only that text and any notices.
fn licence_texts(dependency: &Dependency) -> Vec<String> {
    let mut names: Vec<String> = fs::read_dir(&dependency.source_dir)
        .unwrap()
        .map(|entry| entry.unwrap())
        .filter(|entry| entry.path().is_file())
        .map(|entry| entry.file_name().into_string().unwrap())
        .filter(|name| {
            let name = name.to_uppercase();
            ["LICENSE", "LICENCE", "COPYING", "COPYRIGHT", "NOTICE", "UNLICENSE"]
                .iter()
                .any(|kind| name.starts_with(kind))
        })
        .collect();
    names.sort();
    let is_multi_licensed = dependency.licence.contains(" OR ") || dependency.licence.contains('/');
    let mit_files: Vec<String> = names
        .iter()
        .filter(|name| name.contains("MIT") || name.to_uppercase().starts_with("NOTICE"))
        .cloned()
        .collect();
    if is_multi_licensed && mit_files.iter().any(|name| name.contains("MIT")) {
        names = mit_files;
    }
    let read = |name: &String| fs::read_to_string(dependency.source_dir.join(name)).unwrap();
    let tidy =
        |text: String| text.lines().map(str::trim_end).collect::<Vec<_>>().join("\n").trim_matches('\n').to_owned();
    names.iter().map(read).map(tidy).filter(|text| !text.is_empty()).collect()
}

/// Renders the file: the list of crates, then each licence text once with the crates that it covers.
fn render_notices() -> String {
    let dependencies = linked_dependencies();
    let mut out = String::from(
        "The executable of peermon holds code of the crates below, and of Rust's standard library (MIT OR Apache-2.0, Copyright \
         (c) The Rust Project Contributors). Their licences follow, each text once.\n\n",
    );
    let mut crates_by_text: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for dependency in &dependencies {
        let name = format!("{} {}", dependency.name, dependency.version);
        writeln!(out, "{name}: {}", dependency.licence).unwrap();
        let texts = licence_texts(dependency);
        // Some crates state their licence only in the manifest, so list their authors instead.
        if texts.is_empty() {
            writeln!(out, "    (no licence file in the crate; {})", dependency.authors).unwrap();
        }
        for text in texts {
            crates_by_text.entry(text).or_default().push(name.clone());
        }
    }
    let mut sorted: Vec<(Vec<String>, String)> =
        crates_by_text.into_iter().map(|(text, names)| (names, text)).collect();
    sorted.sort();
    for (names, text) in sorted {
        write!(out, "\n{}\n{}\n\n{text}\n", "-".repeat(80), names.join(", ")).unwrap();
    }
    out
}

#[test]
fn license_notices_cover_every_linked_crate() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(NOTICES_FILE);
    let generated = render_notices();
    for dependency in linked_dependencies() {
        assert!(!dependency.licence.is_empty(), "{dependency:?}");
        assert!(
            generated.contains(&format!("\n{} {}: {}\n", dependency.name, dependency.version, dependency.licence)),
            "{dependency:?}"
        );
    }
    if env::var_os("PEERMON_BLESS").is_some() {
        fs::write(&path, &generated).unwrap();
    }
    let committed = fs::read_to_string(&path).unwrap_or_default();
    assert!(committed == generated, "{NOTICES_FILE} is out of date: run PEERMON_BLESS=1 cargo test notices");
}
