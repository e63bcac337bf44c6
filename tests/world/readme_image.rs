//! docs/picture.svg, the README's recorded session. docs/picture/make draws it, and it must match current output.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::command::{Outcome, binary};
use crate::demo::Demo;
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

/// Returns the column headings of every table in `text`.
fn headings(text: &str) -> Vec<Vec<&str>> {
    text.lines().filter(|line| line.starts_with("NAME ")).map(|line| line.split_whitespace().collect()).collect()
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
    assert_eq!(
        (outcome.stdout, outcome.stderr),
        (format!("{{http://www.w3.org/2000/svg}}svg\n{recorded}"), String::new())
    );
    let svg = read_doc("picture.svg");
    assert_eq!(svg.matches("://").count(), 1, "the only URL is the SVG namespace");
    for external_reference in ["<script", "<image", "href", "@import", "@font-face", "url("] {
        assert!(!svg.contains(external_reference), "{external_reference}");
    }
    assert!(svg.contains("@media (prefers-color-scheme: dark)"));
}

#[test]
fn readme_screenshot_matches_current_output() {
    let recorded = strip_colours(&read_doc("picture/session.txt"));
    let demo = Demo::start(12);
    let current_output = demo.query(&["--output", "table"]);
    let recorded_headings = headings(&recorded);
    assert_eq!((recorded_headings.len(), headings(&current_output).len()), (1, 1), "{current_output}");
    assert!(
        recorded_headings.iter().all(|heading| heading == &headings(&current_output)[0]),
        "{recorded_headings:?}, but the current output is:\n{current_output}"
    );
    demo.stop();
    let commands: Vec<&str> = recorded.lines().filter_map(|line| line.strip_prefix("$ ")).collect();
    assert!(
        commands[0] == "peermon top --once" && commands.iter().any(|line| line.starts_with("kill -9 ")),
        "{commands:?}"
    );
    assert!(recorded.lines().any(|line| line.starts_with("node1 ") && line.contains(" dead ")), "{recorded}");
}

#[test]
fn readme_screenshot_script_generates_svg() {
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
    assert_eq!(headings(&recorded).len(), 1, "{recorded}");
    assert!(fs::read_to_string(svg_path).unwrap().contains("</svg>"));
}
