//! Man pages and completions: made from the parser's definitions, checked in, and the same as what is made now.
//! `PEERMON_BLESS=1 cargo test generated_files` writes them anew.

use std::collections::BTreeMap;
use std::env;
use std::fs;
use std::path::{Path, PathBuf};

use clap_mangen::Man;
use peermon::commands::invocation::Program;
use peermon::commands::manual::{self, Page};
use peermon::config::FileSettings;
use peermon::facts::{FIELDS, Field, Unit, Value};

use crate::completion_files;
use crate::rows::{host, talkative, without_figures};

/// Set to 1 where the files are to be written.
const BLESS: &str = "PEERMON_BLESS";

#[test]
fn man_pages_are_what_the_parser_says() {
    let mut pages = BTreeMap::new();
    for program in Program::ALL {
        let mut command = program.command();
        command.build();
        let subcommands: Vec<clap::Command> =
            command.get_subcommands().filter(|command| !command.is_hide_set()).cloned().collect();
        for subcommand in subcommands {
            let name = format!("peermon-{}", subcommand.get_name());
            for action in subcommand.get_subcommands().filter(|action| !action.is_hide_set()) {
                let name = format!("{name}-{}", action.get_name());
                pages.insert(format!("{name}.1"), man_page(action.clone().display_name(&name), &name));
            }
            pages.insert(format!("{name}.1"), man_page(subcommand.display_name(&name), &name));
        }
        pages.insert(format!("{}.1", program.name()), man_page(command, program.name()));
    }
    let described: Vec<String> = manual::PAGES.iter().map(|page| format!("{}.1", page.name)).collect();
    assert_eq!(pages.len(), described.len(), "{described:?} describe {:?}", pages.keys());
    check_files("packaging/man", &pages);
}

#[test]
fn completions_are_what_the_parser_says() {
    let mut completions = BTreeMap::new();
    for program in Program::ALL {
        completions.extend(completion_files::of(program));
    }
    check_files("completions", &completions);
}

#[test]
fn the_daemons_page_names_every_key_of_the_settings() {
    let page = manual::page("peermon-daemon").unwrap();
    let settings = page.sections.iter().find(|section| section.title == "SETTINGS").unwrap();
    for (table, key) in FileSettings::keys() {
        let tag = if table.is_empty() { key.to_owned() } else { format!("[{table}]") };
        let (_, text) = settings.items.iter().find(|(name, _)| *name == tag).unwrap_or_else(|| panic!("{tag}"));
        assert!(tag == key || text.split([' ', ',', ':', '.']).any(|word| word == key), "{tag} {key}");
    }
}

#[test]
fn the_python_library_has_the_programs_fields() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("packaging/python/peermonlib/__init__.py");
    let text = fs::read_to_string(&path).unwrap();
    let (before, rest) =
        text.split_once("cargo test generated_files writes them anew.\n").expect("the line above them");
    let (there, after) = rest.split_once("\n\n").expect("an empty line behind them");
    let made: Vec<String> = FIELDS.iter().map(python_attribute).collect();
    if is_blessed() {
        let new = format!("{before}cargo test generated_files writes them anew.\n{}\n\n{after}", made.join("\n"));
        fs::write(&path, new).unwrap();
    } else {
        assert_eq!(there.lines().collect::<Vec<_>>(), made, "{BLESS}=1 cargo test generated_files writes them anew");
    }
}

fn python_attribute(field: &Field) -> String {
    let kind = match field.unit {
        Unit::Text | Unit::State => "str",
        Unit::Texts => "List[str]",
        Unit::Labels => "Dict[str, str]",
        Unit::Amounts => "Dict[str, Optional[int]]",
        Unit::Facts => "Dict[str, Any]",
        Unit::Devices => "List[Dict[str, Any]]",
        Unit::Flag => "bool",
        Unit::Count | Unit::Bytes | Unit::Span => "int",
        Unit::Jobs | Unit::JobsPerCore | Unit::Age => "float",
    };
    let kind = if field.may_be_unknown { format!("Optional[{kind}]") } else { kind.to_owned() };
    format!("    {}: {kind}", field.name)
}

/// All that lists fields is made from the facts: whoever adds a field adds it to its fact and finds it everywhere.
#[test]
fn no_other_source_has_a_list_of_fields() {
    let sources = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    // Names that nothing else has.
    let distinct = FIELDS.iter().map(|field| field.name).filter(|name| name.contains('_') && *name != "uptime_seconds");
    let distinct: Vec<String> = distinct.map(|name| format!("\"{name}\"")).collect();
    assert!(distinct.len() >= 4, "{distinct:?}");
    let files = files_below(&sources);
    for name in distinct {
        let has_it = |file: &&PathBuf| fs::read_to_string(file).unwrap().contains(&name);
        let homes: Vec<&PathBuf> = files.iter().filter(has_it).collect();
        let is_fact = |file: &&PathBuf| file.strip_prefix(&sources).unwrap().starts_with("facts");
        assert!(homes.len() == 1 && homes.iter().all(is_fact), "{name}: {homes:?}");
    }
}

/// What a host does not know is null, ? and None, and what is always there has a type without None.
#[test]
fn a_field_that_may_be_unknown_says_so() {
    let unknown = without_figures(host("a"));
    for field in FIELDS {
        assert_eq!(field.of(&unknown) == Value::Unknown, field.may_be_unknown, "{field}");
        assert_ne!(field.of(&talkative(host("a"))), Value::Unknown, "{field}");
    }
}

fn files_below(folder: &Path) -> Vec<PathBuf> {
    let there = fs::read_dir(folder).unwrap().map(|item| item.unwrap().path());
    there.flat_map(|path| if path.is_dir() { files_below(&path) } else { vec![path] }).collect()
}

fn is_blessed() -> bool {
    env::var_os(BLESS).is_some_and(|value| value == "1")
}

/// Checks that `folder` holds exactly these files, or writes them.
#[track_caller]
fn check_files(folder: &str, files: &BTreeMap<String, String>) {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join(folder);
    if is_blessed() {
        fs::create_dir_all(&folder).unwrap();
        for (name, text) in files {
            fs::write(folder.join(name), text).unwrap();
        }
    }
    let there: Vec<PathBuf> = fs::read_dir(&folder).unwrap().map(|item| item.unwrap().path()).collect();
    let stray: Vec<&PathBuf> =
        there.iter().filter(|path| !files.contains_key(path.file_name().unwrap().to_str().unwrap())).collect();
    assert!(stray.is_empty(), "nothing makes these any more: {stray:?}");
    let drifted: Vec<&String> = files
        .iter()
        .filter(|(name, text)| fs::read_to_string(folder.join(name)).ok().as_ref() != Some(text))
        .map(|(name, _)| name)
        .collect();
    assert!(drifted.is_empty(), "{drifted:?} drifted: {BLESS}=1 cargo test generated_files writes them anew");
}

/// The page of one command: what clap_mangen makes of its definitions, and what src/commands/manual says.
fn man_page(command: clap::Command, name: &str) -> String {
    let page = manual::page(name).unwrap_or_else(|| panic!("src/commands/manual has no page {name}"));
    let mut usage = command.clone();
    let usage = usage.render_usage().to_string();
    let usage = usage.strip_prefix("Usage: ").expect("clap's usage").to_owned();
    let (has_options, has_subcommands) = (command.get_arguments().next().is_some(), command.has_subcommands());
    let version = env!("CARGO_PKG_VERSION");
    let man = Man::new(command).title(name).source(format!("peermon {version}")).manual("peermon");
    let mut text = Vec::new();
    man.render_title(&mut text).unwrap();
    man.render_name_section(&mut text).unwrap();
    text.extend(format!(".SH SYNOPSIS\n{}\n", roff(&usage)).into_bytes());
    man.render_description_section(&mut text).unwrap();
    for paragraph in page.description {
        text.extend(format!(".PP\n{}\n", roff(paragraph)).into_bytes());
    }
    if has_options {
        man.render_options_section(&mut text).unwrap();
    }
    if has_subcommands {
        man.render_subcommands_section(&mut text).unwrap();
    }
    text.extend(sections(page).into_bytes());
    String::from_utf8(text).unwrap()
}

fn sections(page: &Page) -> String {
    let mut text = String::new();
    for section in page.sections {
        text += &format!(".SH \"{}\"\n", section.title);
        for (tag, about) in section.items {
            text += &format!(".TP\n\\fB{}\\fR\n{}\n", roff(tag), roff(about));
        }
    }
    if !page.see_also.is_empty() {
        let pages: Vec<String> = page.see_also.iter().map(|page| bold_name(page)).collect();
        text += &format!(".SH \"SEE ALSO\"\n{}\n", pages.join(", "));
    }
    text
}

/// `name(1)` with the name set off.
fn bold_name(page: &str) -> String {
    let (name, section) = page.split_once('(').expect("name(section)");
    format!("\\fB{}\\fR({section}", roff(name))
}

/// Text in which roff sees nothing to do. A hyphen is what a user types, not a place to break.
fn roff(text: &str) -> String {
    let escaped = text.replace('\\', "\\e").replace('-', "\\-");
    if escaped.starts_with(['.', '\'']) { format!("\\&{escaped}") } else { escaped }
}
