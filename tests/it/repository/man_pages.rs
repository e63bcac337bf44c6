//! Renders man pages from the argument definitions and the text in `packaging/man/src/NAME.txt`.
//!
//! A text file starts with the paragraphs of the description, separated by empty lines. Sections follow:
//!
//! ```text
//! == EXIT STATUS
//! a term
//!     Its description, indented. Lines can be wrapped at any space.
//!
//! == SEE ALSO
//! peermon(1), ssh(1)
//! ```
//!
//! A line `@include PATH` inserts another file. In a section, `@examples` inserts the examples from the command's
//! `--help`, `@fields` the fields of `peermon query`, and `@keys` the keys of `peermon top`.

use std::fs;
use std::path::{Path, PathBuf};

use clap_mangen::Man;
use peermon::commands::TOP_KEYS;
use peermon::facts::FIELDS;

/// The parts of a man page that clap does not render.
pub struct Page {
    description: Vec<String>,
    pub sections: Vec<Section>,
    see_also: Vec<String>,
}

/// A titled list of terms and their descriptions.
pub struct Section {
    pub title: String,
    pub items: Vec<(String, String)>,
}

pub fn source_dir() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("packaging/man/src")
}

impl Page {
    /// Reads the text of the page `name`. `command` provides the examples.
    pub fn read(name: &str, command: &clap::Command) -> Self {
        let text = format!("\n{}", read_with_includes(&format!("{name}.txt")));
        let mut parts = text.split("\n== ");
        let paragraphs = parts.next().unwrap().split("\n\n").map(join_lines);
        let description = paragraphs.filter(|paragraph| !paragraph.is_empty()).collect();
        let mut page = Self { description, sections: Vec::new(), see_also: Vec::new() };
        for part in parts {
            let (title, body) = part.split_once('\n').unwrap_or_else(|| panic!("{name}: section {part} is empty"));
            if title == "SEE ALSO" {
                page.see_also = join_lines(body).split(", ").map(str::to_owned).collect();
            } else {
                page.sections.push(Section { title: title.to_owned(), items: parse_items(body, command) });
            }
        }
        page
    }
}

fn read_with_includes(file: &str) -> String {
    let path = source_dir().join(file);
    let text = fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    let expand = |line: &str| line.strip_prefix("@include ").map_or_else(|| format!("{line}\n"), read_with_includes);
    text.lines().map(expand).collect()
}

fn join_lines(text: &str) -> String {
    text.trim().lines().map(str::trim).collect::<Vec<_>>().join(" ")
}

fn parse_items(body: &str, command: &clap::Command) -> Vec<(String, String)> {
    let owned = |(term, description): (&str, &str)| (term.to_owned(), description.to_owned());
    let mut items = Vec::new();
    for line in body.lines() {
        match line {
            "" => {}
            "@examples" => items.extend(parse_items(&help_examples(command), command)),
            "@fields" => items.extend(FIELDS.iter().map(|field| owned((field.name, field.description)))),
            "@keys" => items.extend(TOP_KEYS.iter().copied().map(owned)),
            _ if line.starts_with(' ') => {
                let (_, description) = items.last_mut().unwrap_or_else(|| panic!("no term before: {line}"));
                *description = join_lines(&format!("{description}\n{line}"));
            }
            _ => items.push(owned((line, ""))),
        }
    }
    for (term, description) in &items {
        assert!(!description.is_empty(), "{}: '{term}' has no description", command.get_name());
    }
    items
}

/// The examples in the command's `--help`, in the format of a section.
fn help_examples(command: &clap::Command) -> String {
    let help = command.get_after_long_help().or(command.get_after_help()).map(ToString::to_string).unwrap_or_default();
    let (_, examples) =
        help.split_once("Examples:").unwrap_or_else(|| panic!("{} has no examples", command.get_name()));
    examples.replace("\n  ", "\n")
}

/// Renders the man page of one command from its clap definition and its text file.
pub fn man_page(command: clap::Command, name: &str) -> String {
    let page = Page::read(name, &command);
    let mut usage = command.clone();
    let usage = usage.render_usage().to_string();
    let usage = usage.strip_prefix("Usage: ").expect("clap's usage").to_owned();
    let (has_options, has_subcommands) = (command.get_arguments().next().is_some(), command.has_subcommands());
    let version = env!("CARGO_PKG_VERSION");
    // clap_mangen would omit the description of every option that -h hides.
    let command = command.mut_args(|argument| argument.hide_short_help(false));
    let man = Man::new(command).title(name).source(format!("peermon {version}")).manual("peermon");
    let mut text = Vec::new();
    man.render_title(&mut text).unwrap();
    man.render_name_section(&mut text).unwrap();
    text.extend(format!(".SH SYNOPSIS\n{}\n", escape_roff(&usage)).into_bytes());
    man.render_description_section(&mut text).unwrap();
    for paragraph in &page.description {
        text.extend(format!(".PP\n{}\n", escape_roff(paragraph)).into_bytes());
    }
    if has_options {
        man.render_options_section(&mut text).unwrap();
    }
    if has_subcommands {
        man.render_subcommands_section(&mut text).unwrap();
    }
    text.extend(render_sections(&page).into_bytes());
    let text = String::from_utf8(text).unwrap();
    assert!(!text.contains("\\fR\n\n.TP"), "{name} has an option without a description");
    text
}

fn render_sections(page: &Page) -> String {
    let mut text = String::new();
    for section in &page.sections {
        text += &format!(".SH \"{}\"\n", section.title);
        for (tag, description) in &section.items {
            text += &format!(".TP\n\\fB{}\\fR\n{}\n", escape_roff(tag), escape_roff(description));
        }
    }
    if !page.see_also.is_empty() {
        let pages: Vec<String> = page.see_also.iter().map(|page| bold_name(page)).collect();
        text += &format!(".SH \"SEE ALSO\"\n{}\n", pages.join(", "));
    }
    text
}

/// Formats `name(1)` with the name in bold.
fn bold_name(page: &str) -> String {
    let (name, section) = page.split_once('(').expect("name(section)");
    format!("\\fB{}\\fR({section}", escape_roff(name))
}

/// Escapes `text` for roff. Hyphens become literal minus signs, which are not line break points.
fn escape_roff(text: &str) -> String {
    let escaped = text.replace('\\', "\\e").replace('-', "\\-");
    if escaped.starts_with(['.', '\'']) { format!("\\&{escaped}") } else { escaped }
}
