//! Checks that the committed man pages and completions match the parser's definitions.
//! `PEERMON_BLESS=1 cargo test generated_files` regenerates them.

use std::collections::BTreeMap;
use std::env;
use std::fs;
use std::path::{Path, PathBuf};

use peermon::commands::invocation::Program;
use peermon::config::FileSettings;
use peermon::facts::{FIELDS, Field, Unit, Value};

use super::completion_files;
use super::man_pages::{self, man_page};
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
    let sources = file_paths(&man_pages::source_dir());
    let has_page =
        |source: &&PathBuf| pages.contains_key(source.with_extension("1").file_name().unwrap().to_str().unwrap());
    let unused: Vec<&PathBuf> = sources.iter().filter(|source| !has_page(source)).collect();
    assert!(unused.is_empty(), "these files describe no command: {unused:?}");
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
    let page = man_pages::Page::read("peermon-daemon", &Program::Peermon.command());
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
        Unit::NamedByteCounts => "Dict[str, Optional[int]]",
        Unit::Facts => "Dict[str, Any]",
        Unit::GpuList | Unit::ConsumerList => "List[Dict[str, Any]]",
        Unit::Flag => "bool",
        Unit::Count | Unit::Bytes | Unit::ByteRate | Unit::Seconds => "int",
        Unit::Jobs | Unit::JobsPerCore | Unit::Age => "float",
    };
    let kind = if field.may_be_unknown { format!("Optional[{kind}]") } else { kind.to_owned() };
    format!("    {}: {kind}", field.name)
}

/// Every list of fields is derived from the facts, so a new field has to be added in one place only.
#[test]
fn field_names_are_defined_only_in_facts_module() {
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
fn only_optional_fields_can_be_unknown() {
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

/// The files directly in `dir`.
fn file_paths(dir: &Path) -> Vec<PathBuf> {
    fs::read_dir(dir).unwrap().map(|item| item.unwrap().path()).filter(|path| !path.is_dir()).collect()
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
    let existing = file_paths(&dir);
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
