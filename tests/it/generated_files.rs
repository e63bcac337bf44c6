//! Checks that the committed man pages and completions match the parser's definitions.
//! `PEERMON_BLESS=1 cargo test generated_files` regenerates them.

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
use crate::rows::{host, with_all_facts, without_metrics};

/// Set to 1 to regenerate the files.
const BLESS: &str = "PEERMON_BLESS";

#[test]
fn man_pages_are_up_to_date() {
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
    let manual_pages: Vec<String> = manual::PAGES.iter().map(|page| format!("{}.1", page.name)).collect();
    assert_eq!(pages.len(), manual_pages.len(), "{manual_pages:?} describe {:?}", pages.keys());
    check_files("packaging/man", &pages);
}

#[test]
fn completions_are_up_to_date() {
    let mut completions = BTreeMap::new();
    for program in Program::ALL {
        completions.extend(completion_files::scripts_for(program));
    }
    check_files("completions", &completions);
}

#[test]
fn daemon_man_page_lists_every_setting() {
    let page = manual::page("peermon-daemon").unwrap();
    let settings = page.sections.iter().find(|section| section.title == "SETTINGS").unwrap();
    for (table, key) in FileSettings::keys() {
        let tag = if table.is_empty() { key.to_owned() } else { format!("[{table}]") };
        let (_, text) = settings.items.iter().find(|(name, _)| *name == tag).unwrap_or_else(|| panic!("{tag}"));
        assert!(tag == key || text.split([' ', ',', ':', '.']).any(|word| word == key), "{tag} {key}");
    }
}

#[test]
fn python_library_fields_are_up_to_date() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("packaging/python/peermonlib/__init__.py");
    let text = fs::read_to_string(&path).unwrap();
    let (before, rest) =
        text.split_once("cargo test generated_files writes them anew.\n").expect("the marker line above the fields");
    let (committed, after) = rest.split_once("\n\n").expect("an empty line after the fields");
    let generated: Vec<String> = FIELDS.iter().map(python_attribute).collect();
    if should_bless() {
        let updated =
            format!("{before}cargo test generated_files writes them anew.\n{}\n\n{after}", generated.join("\n"));
        fs::write(&path, updated).unwrap();
    } else {
        assert_eq!(
            committed.lines().collect::<Vec<_>>(),
            generated,
            "regenerate with {BLESS}=1 cargo test generated_files"
        );
    }
}

fn python_attribute(field: &Field) -> String {
    let kind = match field.unit {
        Unit::Text | Unit::State => "str",
        Unit::TextList => "List[str]",
        Unit::Labels => "Dict[str, str]",
        Unit::Amounts => "Dict[str, Optional[int]]",
        Unit::Facts => "Dict[str, Any]",
        Unit::Devices => "List[Dict[str, Any]]",
        Unit::Flag => "bool",
        Unit::Count | Unit::Bytes | Unit::Seconds => "int",
        Unit::Jobs | Unit::JobsPerCore | Unit::Age => "float",
    };
    let kind = if field.may_be_unknown { format!("Optional[{kind}]") } else { kind.to_owned() };
    format!("    {}: {kind}", field.name)
}

/// Every list of fields is derived from the facts, so a new field has to be added in one place only.
#[test]
fn field_names_are_defined_only_in_facts() {
    let sources = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    // Use only names that are unlikely to appear for other reasons.
    let distinctive_names =
        FIELDS.iter().map(|field| field.name).filter(|name| name.contains('_') && *name != "uptime_seconds");
    let distinctive_names: Vec<String> = distinctive_names.map(|name| format!("\"{name}\"")).collect();
    assert!(distinctive_names.len() >= 4, "{distinctive_names:?}");
    let files = list_files_recursively(&sources);
    for name in distinctive_names {
        let contains_name = |file: &&PathBuf| fs::read_to_string(file).unwrap().contains(&name);
        let defining_files: Vec<&PathBuf> = files.iter().filter(contains_name).collect();
        let is_in_facts_dir = |file: &&PathBuf| file.strip_prefix(&sources).unwrap().starts_with("facts");
        assert!(defining_files.len() == 1 && defining_files.iter().all(is_in_facts_dir), "{name}: {defining_files:?}");
    }
}

/// An unknown value is shown as null, ? or None. A field that is always known has a non-optional type.
#[test]
fn may_be_unknown_flag_matches_field_values() {
    let without_metrics = without_metrics(host("a"));
    for field in FIELDS {
        assert_eq!(field.value(&without_metrics) == Value::Unknown, field.may_be_unknown, "{field}");
        assert_ne!(field.value(&with_all_facts(host("a"))), Value::Unknown, "{field}");
    }
}

fn list_files_recursively(dir: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).unwrap().map(|item| item.unwrap().path());
    entries.flat_map(|path| if path.is_dir() { list_files_recursively(&path) } else { vec![path] }).collect()
}

fn should_bless() -> bool {
    env::var_os(BLESS).is_some_and(|value| value == "1")
}

/// Checks that `dir` holds exactly these files. With `PEERMON_BLESS=1`, writes them first.
#[track_caller]
fn check_files(dir: &str, files: &BTreeMap<String, String>) {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join(dir);
    if should_bless() {
        fs::create_dir_all(&dir).unwrap();
        for (name, text) in files {
            fs::write(dir.join(name), text).unwrap();
        }
    }
    let existing: Vec<PathBuf> = fs::read_dir(&dir).unwrap().map(|item| item.unwrap().path()).collect();
    let stray: Vec<&PathBuf> =
        existing.iter().filter(|path| !files.contains_key(path.file_name().unwrap().to_str().unwrap())).collect();
    assert!(stray.is_empty(), "these files are no longer generated: {stray:?}");
    let outdated: Vec<&String> = files
        .iter()
        .filter(|(name, text)| fs::read_to_string(dir.join(name)).ok().as_ref() != Some(text))
        .map(|(name, _)| name)
        .collect();
    assert!(outdated.is_empty(), "{outdated:?} are out of date: run {BLESS}=1 cargo test generated_files");
}

/// Renders the man page of one command from its clap definition and its text in src/commands/manual.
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
    text.extend(format!(".SH SYNOPSIS\n{}\n", escape_roff(&usage)).into_bytes());
    man.render_description_section(&mut text).unwrap();
    for paragraph in page.description {
        text.extend(format!(".PP\n{}\n", escape_roff(paragraph)).into_bytes());
    }
    if has_options {
        man.render_options_section(&mut text).unwrap();
    }
    if has_subcommands {
        man.render_subcommands_section(&mut text).unwrap();
    }
    text.extend(render_sections(page).into_bytes());
    String::from_utf8(text).unwrap()
}

fn render_sections(page: &Page) -> String {
    let mut text = String::new();
    for section in page.sections {
        text += &format!(".SH \"{}\"\n", section.title);
        for (tag, description) in section.items {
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
