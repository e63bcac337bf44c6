//! Sets `PEERMON_LONG_VERSION`, the text of `--version`: the version and, if it is known, the commit.
#![allow(clippy::disallowed_macros, clippy::disallowed_methods, reason = "Cargo's interface to build scripts")]

use std::path::Path;
use std::process::Command;
use std::{env, fs};

/// The files that the program is built from.
const SOURCES: [&str; 5] = ["src", "completions", "build.rs", "Cargo.toml", "Cargo.lock"];

/// `git archive` and `packaging/build tar` write the commit to this file.
const ARCHIVE_COMMIT_FILE: &str = "packaging/COMMIT";

/// The number of hexadecimal digits shown. Git's own abbreviation varies between clones.
const COMMIT_LEN: usize = 7;

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    let version = env::var("CARGO_PKG_VERSION").expect("Cargo sets the version");
    let commit = if is_development_build() { None } else { find_commit() };
    let suffix = commit.map_or_else(String::new, |commit| format!(" ({commit})"));
    println!("cargo::rustc-env=PEERMON_LONG_VERSION={version}{suffix}");
}

/// The profiles `dev` and `optimised` omit the commit, because every commit would recompile the crate and its tests.
fn is_development_build() -> bool {
    env::var("PROFILE").is_ok_and(|profile| profile == "debug") || is_profile("optimised")
}

fn is_profile(name: &str) -> bool {
    // PROFILE names only the base profile. OUT_DIR is below PROFILE/build, at a depth that depends on Cargo's version.
    let out_dir = env::var_os("OUT_DIR").unwrap_or_default();
    let build_dir = Path::new(&out_dir).ancestors().find(|dir| dir.ends_with("build"));
    build_dir.and_then(Path::parent).is_some_and(|dir| dir.ends_with(name))
}

fn find_commit() -> Option<String> {
    // Without this test, git would describe another repository that the source was unpacked in.
    if Path::new(".git").exists() { checkout_commit() } else { crate_commit().or_else(archive_commit) }
}

fn checkout_commit() -> Option<String> {
    SOURCES.into_iter().for_each(rerun_if_changed);
    for name in ["HEAD", "refs/heads", "packed-refs", "reftable"] {
        rerun_if_changed(&git(&["rev-parse", "--git-path", name])?);
    }
    let changes = git(&[&["status", "--porcelain", "--"][..], &SOURCES].concat())?;
    abbreviate(&git(&["rev-parse", "HEAD"])?, !changes.is_empty())
}

/// The commit that `cargo package` recorded.
fn crate_commit() -> Option<String> {
    let json: String = fs::read_to_string(".cargo_vcs_info.json").ok()?.split_whitespace().collect();
    abbreviate(json.split_once(r#""sha1":""#)?.1, json.contains(r#""dirty":true"#))
}

fn archive_commit() -> Option<String> {
    rerun_if_changed(ARCHIVE_COMMIT_FILE);
    let text = fs::read_to_string(ARCHIVE_COMMIT_FILE).ok()?;
    abbreviate(&text, text.contains("-dirty"))
}

/// Returns `None` unless `text` starts with a commit hash.
fn abbreviate(text: &str, is_dirty: bool) -> Option<String> {
    let hash = text.get(..COMMIT_LEN).filter(|hash| hash.bytes().all(|byte| byte.is_ascii_hexdigit()))?;
    Some(format!("{hash}{}", if is_dirty { "-dirty" } else { "" }))
}

fn git(args: &[&str]) -> Option<String> {
    let mut command = Command::new("git");
    // A hook of another repository may have set these variables.
    command.env_remove("GIT_DIR").env_remove("GIT_WORK_TREE").env_remove("GIT_INDEX_FILE");
    let output =
        command.arg("--no-optional-locks").args(args).output().ok().filter(|output| output.status.success())?;
    Some(String::from_utf8(output.stdout).ok()?.trim().to_owned())
}

fn rerun_if_changed(path: &str) {
    // Cargo treats a missing file as always changed.
    if Path::new(path).exists() {
        println!("cargo::rerun-if-changed={path}");
    }
}
