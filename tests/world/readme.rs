//! The examples and links of the README and the user pages.
//!
//! `sh` blocks run against a demo network. In a `console` block, each line after `$ ` runs on a terminal, and its output must have
//! the shape shown. Blocks marked `not run` need several hosts, so only their programs and options are checked.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs;
use std::path::Path;

use clap::error::ErrorKind;
use peermon::commands::invocation::Invocation;

use crate::doc_pages::page;
use crate::machine::{Machine, SOURCE};

/// What its readers see: without comments.
fn readme() -> String {
    let text = fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("README.md")).unwrap();
    let mut parts = text.split("<!--");
    let seen = parts.next().unwrap_or_default().to_owned();
    parts.fold(seen, |seen, part| seen + part.split_once("-->").expect("a comment ends").1)
}

/// What stands behind the opening fence, and the lines of the block.
pub struct Block {
    pub kind: String,
    pub lines: Vec<String>,
}

impl Block {
    /// What is typed: all lines, or in a transcript those with a prompt.
    fn commands(self) -> Vec<String> {
        let is_transcript = self.kind.starts_with("console");
        let typed = |line: String| match line.strip_prefix("$ ") {
            Some(typed) => Some(typed.to_owned()),
            None if is_transcript => None,
            None => Some(line),
        };
        self.lines.into_iter().filter_map(typed).collect()
    }
}

pub fn blocks(text: &str) -> Vec<Block> {
    let (mut blocks, mut open) = (Vec::new(), None::<(usize, Block)>);
    for line in text.lines() {
        let indent = line.len() - line.trim_start().len();
        match (line.trim_start().strip_prefix("```"), &mut open) {
            (Some(kind), None) => open = Some((indent, Block { kind: kind.to_owned(), lines: Vec::new() })),
            (Some(_), Some(_)) => blocks.extend(open.take().map(|(_, block)| block)),
            (None, Some((indent, block))) => block.lines.push(line.get(*indent..).unwrap_or_default().to_owned()),
            (None, None) => {}
        }
    }
    assert!(open.is_none(), "a block is not closed");
    blocks
}

/// A command of a transcript, and what the README says came of it.
fn typed(block: &Block) -> Vec<(&str, Vec<&str>)> {
    let mut typed = Vec::new();
    for line in &block.lines {
        match (line.strip_prefix("$ "), typed.last_mut()) {
            (Some(command), _) => typed.push((command, Vec::new())),
            (None, Some((_, output))) => output.push(line.as_str()),
            (None, None) => panic!("a transcript begins with a command, not with '{line}'"),
        }
    }
    typed
}

/// The lines, whatever the figures and numbered names in them are, with their units, and however wide the columns.
fn shapes<'a>(lines: impl IntoIterator<Item = &'a str>) -> BTreeSet<String> {
    lines.into_iter().map(shape).filter(|shape| !shape.is_empty()).collect()
}

fn shape(line: &str) -> String {
    const UNITS: [&str; 8] = ["s", "min", "h", "d", "bytes", "KiB", "MiB", "GiB"];
    let mut words: Vec<&str> = Vec::new();
    for word in line.split_whitespace() {
        let bare = word.trim_end_matches([',', '.', ';', ')']);
        let is_figure = word.contains(|char: char| char.is_ascii_digit());
        let follows = words.last() == Some(&"#");
        if !(follows && (is_figure || UNITS.contains(&bare))) {
            words.push(if is_figure { "#" } else { word });
        }
    }
    words.join(" ")
}

/// The machine of the reader, where peermon is installed and a demo runs.
struct Reader {
    machine: Machine,
    demo: String,
}

impl Reader {
    fn new() -> Option<Self> {
        let machine = Machine::new("ada")?;
        machine.install("--user");
        let demo = machine.demo("");
        Some(Self { machine, demo })
    }

    /// What `lines` print, typed one after another in the folder of this project.
    #[track_caller]
    fn said(&self, lines: &str) -> String {
        let socket = self.demo.lines().find(|line| line.contains("export PEERMON_SOCKET=")).unwrap();
        let before = r#"export PATH="$HOME/.local/bin:$PATH" PEERMON_BINARY=/mnt/peermon TERM=dumb"#;
        self.machine.said(&format!("set -e\ncd '{SOURCE}'\n{before}\n{socket}\n{lines}"))
    }

    #[track_caller]
    fn check_transcript(&self, command: &str, output: Vec<&str>) {
        let real = match command {
            "peermon demo" => self.demo.clone(),
            command => self.said(&format!("script -qec '{command}' /dev/null")),
        };
        let missing: Vec<String> = shapes(output).difference(&shapes(real.lines())).cloned().collect();
        assert!(missing.is_empty(), "{command}: nothing looks like {missing:#?} in\n{real}");
    }
}

#[test]
fn every_command_works_and_what_it_prints_looks_as_shown() {
    run_examples(blocks(&readme()));
}

#[test]
fn user_guide_examples_run() {
    run_examples(blocks(&page("user-guide.md")));
}

/// Its `sh` blocks need sshds and run in `net::typed`.
#[test]
fn quickstart_transcripts_match() {
    run_examples(blocks(&page("quickstart.md")).into_iter().filter(|block| block.kind != "sh"));
}

#[track_caller]
fn run_examples(examples: impl IntoIterator<Item = Block>) {
    let Some(reader) = Reader::new() else { return };
    let mut run = 0;
    for block in examples {
        match block.kind.as_str() {
            "sh" => {
                assert_ne!(reader.said(&block.lines.join("\n")), "", "{:?}", block.lines);
                run += 1;
            }
            "console" => typed(&block).into_iter().for_each(|(command, output)| {
                reader.check_transcript(command, output);
                run += 1;
            }),
            "toml" => {
                reader.said(&format!("cat >>~/.config/peermon/peermon.toml <<'END'\n{}\nEND", block.lines.join("\n")));
            }
            "sh not run" | "console not run" => {}
            other => panic!("a block of kind '{other}', which nothing checks"),
        }
    }
    assert!(run > 0, "the page has no executable example");
}

/// Upper bound on the resident memory of the shipped daemon in a small network.
const RESIDENT_MIB_MAX: f64 = 8.8;

#[test]
fn daemon_memory_is_bounded() {
    if std::env::var_os("PEERMON_TESTS_PORTABLE").is_none() {
        return crate::skip::because("needs the shipped program that .ci/release builds");
    }
    let program = fs::read(crate::command::binary()).unwrap();
    let names_it = program.windows(b"libm.so".len()).any(|bytes| bytes == b"libm.so");
    assert!(!names_it, "something takes a mathematical library into each daemon's memory");
    let Some(reader) = Reader::new() else { return };
    // A daemon among those of the demo, which has all of the table in memory.
    let status = reader.said("peermon query --status --json");
    let pid = status.split("\"pid\":").nth(1).and_then(|rest| rest.split([',', '}']).next()).unwrap();
    let memory =
        reader.machine.said(&format!("sed -n 's/^VmRSS:[[:space:]]*\\([0-9]*\\) kB/\\1/p' /proc/{pid}/status"));
    let memory = memory.trim().parse::<f64>().unwrap() / 1024.0;
    assert!(memory <= RESIDENT_MIB_MAX, "{memory} MiB");
}

/// Whatever stands as `peermon …`, `smarterSSH …` or `autoMPIgen …` in the text or first on a line of a block.
fn mentioned(text: &str) -> Vec<String> {
    let in_text = text.split('`').skip(1).step_by(2).map(str::to_owned);
    let in_blocks = blocks(text).into_iter().flat_map(|block| block.commands());
    let is_command = |line: &String| {
        let is_ours = ["peermon ", "smarterSSH ", "autoMPIgen "].iter().any(|name| line.starts_with(name));
        is_ours && !line.contains(['"', '|', '\n', '>', '&', '…'])
    };
    let without_comment = |line: String| line.split(" #").next().unwrap_or_default().trim().to_owned();
    in_text.chain(in_blocks).filter(is_command).map(without_comment).collect()
}

/// Checks a line of a block that is not run, as far as that goes without running it.
#[track_caller]
fn check_not_run(line: &str, options_of_install: &str) {
    let line = line.split(" #").next().unwrap_or_default();
    let mut words = line.split_whitespace().skip_while(|word| *word == "sudo");
    match words.next() {
        Some("./install.sh") => {
            for option in words.filter(|word| word.starts_with('-')) {
                assert!(options_of_install.contains(&format!("{option} ")), "{line}: no option {option}");
            }
        }
        // Each is parsed by another test.
        Some("peermon" | "smarterSSH" | "autoMPIgen") => {}
        Some("cargo") if words.next() == Some("bench") => {
            let bench = words.nth(1).unwrap_or_default();
            let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("benches").join(bench);
            assert!(path.is_dir() || path.with_extension("rs").is_file(), "{line}: no bench {bench}");
        }
        // Other programs.
        Some("apt" | "dnf" | "pip" | "cargo" | "parallel" | "scp" | "source" | "ssh") => {}
        Some(path) if path.contains('/') => {
            assert!(Path::new(env!("CARGO_MANIFEST_DIR")).join(path).is_file(), "{line}: no {path}");
        }
        Some(other) => assert!(other.starts_with('#'), "{line}: '{other}' is not known here"),
        None => {}
    }
}

#[test]
fn every_command_is_run_or_marked_as_not_run_and_then_one_that_exists() {
    let install = fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("install.sh")).unwrap();
    let text = [readme(), page("quickstart.md"), page("user-guide.md"), page("performance.md")].concat();
    let is_not_run = |block: &Block| block.kind.ends_with(" not run");
    for line in blocks(&text).into_iter().filter(is_not_run).flat_map(Block::commands) {
        check_not_run(&line, &install);
    }
    // Those in the running text too.
    let begin = ["./", "sudo ", "cargo ", "pip ", "packaging/build ", "benches/"];
    let in_text = text.split('`').skip(1).step_by(2).filter(|code| begin.iter().any(|word| code.starts_with(word)));
    in_text.for_each(|line| check_not_run(line, &install));
    // A block without a fence would be neither.
    let mut is_fenced = false;
    for line in text.lines() {
        is_fenced ^= line.starts_with("```");
        assert!(is_fenced || !line.starts_with("    "), "a command outside of a block: {line}");
    }
}

#[test]
fn every_command_line_that_is_mentioned_is_one_that_peermon_takes() {
    check_mentioned(&readme());
}

/// Checks each command line in `text`.
#[track_caller]
pub fn check_mentioned(text: &str) {
    let mentioned = mentioned(text);
    for line in &mentioned {
        let words = shlex::split(line).unwrap_or_else(|| panic!("unbalanced quotes: {line}"));
        let parsed = Invocation::of(words.into_iter().map(OsString::from)).parse().map_err(|error| error.kind());
        // The text calls commands by their names alone, which is not all that some of them want.
        let wants_more = [ErrorKind::MissingRequiredArgument, ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand];
        let is_name =
            line.split_whitespace().count() == 2 && parsed.as_ref().is_err_and(|kind| wants_more.contains(kind));
        assert!(parsed.is_ok() || is_name, "{line}: {parsed:?}");
    }
}

#[test]
fn every_link_to_a_file_leads_somewhere() {
    check_links(&readme(), "");
}

/// Checks each link of `text`, which lies in `folder`.
#[track_caller]
pub fn check_links(text: &str, folder: &str) {
    let links: Vec<&str> = text.split("](").skip(1).filter_map(|rest| rest.split(')').next()).collect();
    for link in links.iter().filter(|link| !link.contains("://")) {
        let (path, heading) = link.split_once('#').unwrap_or((link, ""));
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(folder).join(path);
        assert!(path.exists(), "{link}");
        if !heading.is_empty() {
            let page = if link.starts_with('#') { text.to_owned() } else { fs::read_to_string(&path).unwrap() };
            let headings: Vec<String> = page
                .lines()
                .filter_map(|line| Some(line.strip_prefix('#')?.trim_start_matches('#').trim()))
                .map(anchor)
                .collect();
            assert!(headings.iter().any(|known| known == heading), "{link}: {headings:?}");
        }
    }
}

/// What a heading is called in a link.
fn anchor(heading: &str) -> String {
    heading.to_lowercase().replace(' ', "-").replace(|char: char| !char.is_alphanumeric() && char != '-', "")
}

#[test]
fn examples_are_extracted() {
    let page = "Use `peermon top`.\n\n```console\n$ peermon query # best first\nnode1\n```\n\n  ```sh\n  smarterSSH -i\n  ```\n";
    assert_eq!(mentioned(page), ["peermon top", "peermon query", "smarterSSH -i"]);
    assert_eq!(typed(&blocks(page)[0]), [("peermon query # best first", vec!["node1"])]);
}

#[test]
fn broken_links_and_commands_are_detected() {
    check_links("### A heading\n[a](Cargo.toml) [b](#a-heading)", "");
    for page in ["[a](missing.md)", "[a](README.md#no-such-heading)", "[a](#missing)"] {
        assert!(std::panic::catch_unwind(|| check_links(page, "")).is_err(), "{page}");
    }
    assert!(std::panic::catch_unwind(|| check_mentioned("`peermon query --no-such-option`")).is_err());
}
