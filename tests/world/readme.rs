//! The examples and links of the README and the user pages.
//!
//! `sh` blocks run against a demo network. In a `console` block, each line after `$ ` runs on a terminal, and its
//! output must have the shape shown. `bash` blocks need several hosts, so only their programs and options are
//! checked here.

use std::ffi::OsString;
use std::fs;
use std::path::Path;

use clap::error::ErrorKind;
use peermon::commands::invocation::Invocation;

use crate::doc_pages::read_page;
use crate::machine::{Machine, SOURCE};
use crate::support::wait::eventually;
use crate::transcripts::{compare_output, parse_transcript};

/// Returns the README without HTML comments.
fn readme() -> String {
    let text = fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("README.md")).unwrap();
    let mut parts = text.split("<!--");
    let visible = parts.next().unwrap_or_default().to_owned();
    parts.fold(visible, |visible, part| visible + part.split_once("-->").expect("every comment is closed").1)
}

/// A fenced code block: the text after the opening fence, and its lines.
pub struct Block {
    pub kind: String,
    pub lines: Vec<String>,
}

impl Block {
    /// Returns the commands: all lines, or in a transcript those with a prompt.
    fn commands(self) -> Vec<String> {
        let is_transcript = self.kind.starts_with("console");
        let command_of = |line: String| match line.strip_prefix("$ ") {
            Some(command) => Some(command.to_owned()),
            None if is_transcript => None,
            None => Some(line),
        };
        self.lines.into_iter().filter_map(command_of).collect()
    }
}

pub fn code_blocks(text: &str) -> Vec<Block> {
    let (mut blocks, mut current_block) = (Vec::new(), None::<(usize, Block)>);
    for line in text.lines() {
        let indent = line.len() - line.trim_start().len();
        match (line.trim_start().strip_prefix("```"), &mut current_block) {
            (Some(kind), None) => current_block = Some((indent, Block { kind: kind.to_owned(), lines: Vec::new() })),
            (Some(_), Some(_)) => blocks.extend(current_block.take().map(|(_, block)| block)),
            (None, Some((indent, block))) => block.lines.push(line.get(*indent..).unwrap_or_default().to_owned()),
            (None, None) => {}
        }
    }
    assert!(current_block.is_none(), "a block is not closed");
    blocks
}

/// A machine on which peermon is installed. Commands use a demo instead of the installed daemon.
struct ExampleRunner {
    machine: Machine,
    demo_output: String,
}

impl ExampleRunner {
    fn new() -> Option<Self> {
        let machine = Machine::new("ada")?;
        machine.install("--user");
        let demo_output = machine.start_demo("");
        Some(Self { machine, demo_output })
    }

    /// Runs `script` in the project directory and returns its output.
    #[track_caller]
    fn run(&self, script: &str) -> String {
        let export_socket = self.demo_output.lines().find(|line| line.contains("export PEERMON_SOCKET=")).unwrap();
        let exports = r#"export PATH="$HOME/.local/bin:$PATH" PEERMON_BINARY=/mnt/peermon TERM=dumb LC_ALL=C.UTF-8"#;
        self.machine.stdout_of(&format!("set -e\ncd '{SOURCE}'\n{exports}\n{export_socket}\n{script}"))
    }

    #[track_caller]
    fn run_on_terminal(&self, command: &str) -> String {
        match command {
            "peermon demo" => self.demo_output.clone(),
            command => self.run(&format!("script -qec {} /dev/null", shlex::try_quote(command).unwrap())),
        }
    }

    #[track_caller]
    fn check_transcript(&self, block: &Block) {
        for (command, documented) in parse_transcript(block) {
            let compare = || compare_output(command, &documented, &self.run_on_terminal(command));
            if command.starts_with("peermon ") || command.starts_with("smarterSSH ") {
                // Some columns, such as GPU IDLE, appear only once the demo has run for a few seconds.
                eventually(compare);
            } else {
                compare().unwrap_or_else(|error| panic!("{error}"));
            }
        }
    }

    #[track_caller]
    fn run_examples(&self, examples: impl IntoIterator<Item = Block>) {
        let mut examples_run = 0;
        for block in examples {
            let text = block.lines.join("\n");
            match block.kind.as_str() {
                "sh" => {
                    assert_ne!(self.run(&text), "", "{text}");
                    examples_run += 1;
                }
                "console" => {
                    self.check_transcript(&block);
                    examples_run += 1;
                }
                "toml" => {
                    self.run(&format!("cat >>~/.config/peermon/peermon.toml <<'END'\n{text}\nEND"));
                }
                "bash" | "crontab" | "ssh_config" => {}
                other => panic!("unknown kind of code block: '{other}'"),
            }
        }
        assert!(examples_run > 0, "the page has no executable example");
    }
}

#[test]
fn readme_examples_run() {
    run_examples(code_blocks(&readme()));
}

#[test]
fn demo_has_no_note_about_unresolved_names() {
    let Some(runner) = ExampleRunner::new() else { return };
    assert!(!runner.run_on_terminal("peermon mpigen -v -n 3 hosts").contains("resolve"));
}

/// Other tests run the `sh` blocks of these pages.
#[test]
fn guide_transcripts_match_demo() {
    let Some(runner) = ExampleRunner::new() else { return };
    for page in ["jobs.md", "monitoring.md", "troubleshooting.md"] {
        runner.run_examples(code_blocks(&read_page(page)).into_iter().filter(|block| block.kind == "console"));
    }
}

/// This page drains a host, so it gets its own demo. `doc_pages` runs its `sh` blocks.
#[test]
fn admin_guide_transcripts_match_demo() {
    run_examples(code_blocks(&read_page("admin.md")).into_iter().filter(|block| block.kind == "console"));
}

#[test]
fn user_guide_examples_run() {
    run_examples(code_blocks(&read_page("user-guide.md")));
}

/// Its `sh` blocks need sshds and run in `net::typed`.
#[test]
fn quickstart_transcripts_match_actual_output() {
    run_examples(code_blocks(&read_page("quickstart.md")).into_iter().filter(|block| block.kind != "sh"));
}

#[track_caller]
fn run_examples(examples: impl IntoIterator<Item = Block>) {
    let Some(runner) = ExampleRunner::new() else { return };
    runner.run_examples(examples);
}

/// Upper bound on the private memory of the shipped daemon in a small network. Its resident code varies with the page cache.
const PRIVATE_MIB_MAX: f64 = 1.2;

#[test]
fn daemon_memory_is_bounded() {
    if std::env::var_os("PEERMON_TESTS_PORTABLE").is_none() {
        return crate::skip::because("needs the shipped program that .ci/release builds");
    }
    let Some(runner) = ExampleRunner::new() else { return };
    // Measure one of the demo's daemons, which holds the whole table.
    let status = runner.run("peermon query --status --json");
    let pid = status.split("\"pid\":").nth(1).and_then(|rest| rest.split([',', '}']).next()).unwrap();
    let memory =
        runner.machine.stdout_of(&format!("sed -n 's/^RssAnon:[[:space:]]*\\([0-9]*\\) kB/\\1/p' /proc/{pid}/status"));
    let memory = memory.trim().parse::<f64>().unwrap() / 1024.0;
    assert!(memory <= PRIVATE_MIB_MAX, "{memory} MiB");
}

/// Returns every `peermon`, `smarterSSH` or `autoMPIgen` command line in inline code or in a code block.
fn mentioned_commands(text: &str) -> Vec<String> {
    let in_text = text.split('`').skip(1).step_by(2).map(str::to_owned);
    let in_blocks = code_blocks(text).into_iter().flat_map(|block| block.commands());
    let is_command = |line: &String| {
        let is_peermon_command = ["peermon ", "smarterSSH ", "autoMPIgen "].iter().any(|name| line.starts_with(name));
        is_peermon_command && !line.contains(['"', '|', '\n', '>', '&', '…'])
    };
    let without_comment = |line: String| line.split(" #").next().unwrap_or_default().trim().to_owned();
    let in_blocks = in_blocks.map(|line| line.trim_end_matches(" &&").to_owned());
    in_text.chain(in_blocks).filter(is_command).map(without_comment).collect()
}

/// Checks a line of a `bash` block as far as possible without running it.
#[track_caller]
fn check_unexecuted_command(line: &str, install_script: &str) {
    let line = line.split(" #").next().unwrap_or_default();
    let mut args = line.split_whitespace().skip_while(|word| *word == "sudo" || word.starts_with("PEERMON_BINARY="));
    match args.next() {
        Some("./install.sh") => {
            for option in args.filter(|word| word.starts_with('-')) {
                assert!(install_script.contains(&format!("{option} ")), "{line}: no option {option}");
            }
        }
        // Another test parses these.
        Some("peermon" | "smarterSSH" | "autoMPIgen") => {}
        // The installed program, which some systems' sudo finds only by its full path.
        Some("/usr/local/bin/peermon") => {
            let arguments: Vec<&str> = args.collect();
            check_mentioned_commands(&format!("`peermon {}`", arguments.join(" ")));
        }
        Some("cargo") if args.next() == Some("bench") => {
            let bench = args.nth(1).unwrap_or_default();
            let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("benches").join(bench);
            assert!(path.is_dir() || path.with_extension("rs").is_file(), "{line}: no bench {bench}");
        }
        // Other programs.
        Some("apt" | "dnf" | "pip" | "cargo" | "mpirun" | "parallel" | "scp" | "source" | "ssh") => {}
        // `install_paths` and `one_name` run these.
        Some("for" | "mkdir" | "ssh-copy-id" | "ssh-keygen") => {}
        Some(path) if path.contains('/') => {
            assert!(Path::new(env!("CARGO_MANIFEST_DIR")).join(path).is_file(), "{line}: no {path}");
        }
        Some(other) => assert!(other.starts_with('#'), "{line}: '{other}' is an unknown command"),
        None => {}
    }
}

#[test]
fn bash_examples_use_valid_commands() {
    let install = fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("install.sh")).unwrap();
    let pages = ["quickstart.md", "user-guide.md", "performance.md", "internals/simulations.md"];
    let text = readme() + &pages.map(read_page).concat();
    for line in code_blocks(&text).into_iter().filter(|block| block.kind == "bash").flat_map(Block::commands) {
        check_unexecuted_command(&line, &install);
    }
    // Also check commands in inline code.
    let command_prefixes = ["./", "sudo ", "cargo ", "pip ", "packaging/build ", "benches/"];
    let in_text = text
        .split('`')
        .skip(1)
        .step_by(2)
        .filter(|code| command_prefixes.iter().any(|prefix| code.starts_with(prefix)));
    in_text.for_each(|line| check_unexecuted_command(line, &install));
    // An indented block without a fence would be neither run nor checked.
    let mut is_fenced = false;
    for line in text.lines() {
        is_fenced ^= line.starts_with("```");
        assert!(is_fenced || !line.starts_with("    "), "a command outside of a block: {line}");
    }
}

#[test]
fn readme_command_lines_parse() {
    check_mentioned_commands(&readme());
}

/// Checks each command line in `text`.
#[track_caller]
pub fn check_mentioned_commands(text: &str) {
    let commands = mentioned_commands(text);
    for line in &commands {
        let args = shlex::split(line).unwrap_or_else(|| panic!("unbalanced quotes: {line}"));
        let parsed = Invocation::from_argv(args.into_iter().map(OsString::from)).parse().map_err(|error| error.kind());
        // The text may refer to a command by its name alone, without its required arguments.
        let missing_argument_errors =
            [ErrorKind::MissingRequiredArgument, ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand];
        let is_bare_command_name = line.split_whitespace().count() == 2
            && parsed.as_ref().is_err_and(|kind| missing_argument_errors.contains(kind));
        assert!(parsed.is_ok() || is_bare_command_name, "{line}: {parsed:?}");
    }
}

#[test]
fn readme_file_links_resolve() {
    check_links(&readme(), "");
}

/// Checks each link in `text`, relative to `dir`.
#[track_caller]
pub fn check_links(text: &str, dir: &str) {
    let links: Vec<&str> = text.split("](").skip(1).filter_map(|rest| rest.split(')').next()).collect();
    for link in links.iter().filter(|link| !link.contains("://")) {
        let (path, heading) = link.split_once('#').unwrap_or((link, ""));
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(dir).join(path);
        assert!(path.exists(), "{link}");
        if !heading.is_empty() {
            let page = if link.starts_with('#') { text.to_owned() } else { fs::read_to_string(&path).unwrap() };
            let headings: Vec<String> = page
                .lines()
                .filter_map(|line| Some(line.strip_prefix('#')?.trim_start_matches('#').trim()))
                .map(anchor)
                .collect();
            assert!(headings.iter().any(|existing| existing == heading), "{link}: {headings:?}");
        }
    }
}

/// Returns the anchor by which a link refers to `heading`.
fn anchor(heading: &str) -> String {
    heading.to_lowercase().replace(' ', "-").replace(|char: char| !char.is_alphanumeric() && char != '-', "")
}

#[test]
fn examples_are_extracted_from_markdown() {
    let page = "Use `peermon top`.\n\n```console\n$ peermon query # best first\nnode1\n```\n\n  ```sh\n  smarterSSH -i\n  ```\n";
    assert_eq!(mentioned_commands(page), ["peermon top", "peermon query", "smarterSSH -i"]);
    assert_eq!(parse_transcript(&code_blocks(page)[0]), [("peermon query # best first", vec!["node1"])]);
}

#[test]
fn broken_links_and_commands_are_detected() {
    check_links("### A heading\n[a](Cargo.toml) [b](#a-heading)", "");
    for page in ["[a](missing.md)", "[a](README.md#no-such-heading)", "[a](#missing)"] {
        assert!(std::panic::catch_unwind(|| check_links(page, "")).is_err(), "{page}");
    }
    assert!(std::panic::catch_unwind(|| check_mentioned_commands("`peermon query --no-such-option`")).is_err());
}
