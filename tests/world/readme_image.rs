//! docs/picture.svg, the recorded screen of `peermon top`. docs/picture/make draws it, and it must match current output.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::command::{Outcome, binary};
use crate::skip;

fn docs_path(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("docs").join(name)
}

fn read_doc(name: &str) -> String {
    fs::read_to_string(docs_path(name)).unwrap()
}

/// Runs Python. Returns `None` if it is not installed.
fn run_python(arguments: &[&str]) -> Option<Outcome> {
    let output = Command::new("python3").arg("-B").args(arguments).env("LC_ALL", "C.UTF-8").output().ok();
    if output.is_none() {
        skip::because("python3 is not installed");
    }
    output.map(Outcome::from)
}

/// Removes terminal colour codes.
fn strip_colours(text: &str) -> String {
    let mut parts = text.split("\x1b[");
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |text, part| text + part.split_once('m').expect("only colours are recorded").1)
}

/// The column headings of the table of hosts, up to those that depend on the width of the notes.
fn headings(text: &str) -> Vec<&str> {
    let line = text.lines().find(|line| line.contains(" NAME ")).expect("a table of hosts");
    line.split_whitespace().take_while(|word| *word != "AGE").collect()
}

#[test]
fn svg_is_well_formed_and_self_contained() {
    let code = "
import sys
from xml.etree import ElementTree
root = ElementTree.parse(sys.argv[1]).getroot()
print(root.tag)
for element in root.iter():
    if element.tag.endswith('}text'):
        print(''.join(element.itertext()))
";
    let Some(outcome) = run_python(&["-c", code, docs_path("picture.svg").to_str().unwrap()]) else { return };
    let recorded = strip_colours(&read_doc("picture/session.txt"));
    // The other characters are drawn as shapes.
    let letters = |text: &str| text.chars().filter(char::is_ascii_graphic).collect::<String>();
    assert_eq!(outcome.stderr, "");
    assert_eq!(letters(&outcome.stdout), format!("{{http://www.w3.org/2000/svg}}svg{}", letters(&recorded)));
    let svg = read_doc("picture.svg");
    assert_eq!(svg.matches("://").count(), 1, "the only URL is the SVG namespace");
    for external_reference in ["<script", "<image", "href", "@import", "@font-face", "url("] {
        assert!(!svg.contains(external_reference), "{external_reference}");
    }
    assert!(svg.contains("@media (prefers-color-scheme: dark)"));
}

#[test]
fn readme_screenshot_matches_current_output() {
    if skip::unless_installed(&["/usr/bin/tmux"]) {
        return;
    }
    // Record in a temporary directory, so that the committed files stay unchanged.
    let dir = tempfile::tempdir().unwrap();
    let script_dir = dir.path().join("docs/picture");
    fs::create_dir_all(&script_dir).unwrap();
    fs::copy(docs_path("picture/make"), script_dir.join("make")).unwrap();
    let output = Command::new("python3").arg("-B").arg(script_dir.join("make")).env("PEERMON", binary()).output();
    let Ok(output) = output else { return skip::because("python3 is not installed") };
    let Outcome { stdout, stderr, code } = output.into();
    let svg_path = dir.path().join("docs/picture.svg");
    assert_eq!((stdout.trim(), stderr.as_str(), code), (svg_path.to_str().unwrap(), "", Some(0)));
    let recorded = strip_colours(&fs::read_to_string(script_dir.join("session.txt")).unwrap());
    assert_eq!(headings(&recorded), headings(&strip_colours(&read_doc("picture/session.txt"))));
    assert!(recorded.lines().any(|line| line.contains(" node1 ") && line.contains(" dead ")), "{recorded}");
    assert!(fs::read_to_string(svg_path).unwrap().contains("</svg>"));
}
