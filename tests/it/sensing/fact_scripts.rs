//! Scripts in facts.d: their output, their isolation, and which of them are not run.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use nix::unistd::geteuid;
use peermon::facts::{CustomFact, CustomValue};
use peermon::sensors::programs::{FactProgram, ProgramError, list_programs};

use crate::command::write_executable;
use crate::support::trusted;
use crate::support::wait::{ensure, eventually};

fn write_script(dir: &Path, name: &str, text: &str) -> PathBuf {
    let path = dir.join(name);
    write_executable(&path, &format!("#!/bin/sh\n{text}\n"));
    path
}

fn run_script(path: &Path) -> Result<Vec<CustomFact>, ProgramError> {
    FactProgram::open(path, geteuid().as_raw())?.run().map(|output| output.facts)
}

#[test]
fn script_runs_in_clean_environment_and_reports_facts() {
    let Some(dir) = trusted::trusted_tempdir() else { return };
    let path = write_script(
        dir.path(),
        "a",
        "echo licences=12; echo; echo '# a word'; env | wc -l | sed 's/^ */variables=/'; pwd | sed 's/^/at=/'",
    );
    let facts = run_script(&path).unwrap();
    let text = |text: &str| Some(CustomValue::Text(text.to_owned()));
    let values: Vec<_> = facts.into_iter().map(|fact| (fact.key, fact.value)).collect();
    assert_eq!(values[0], ("licences".to_owned(), Some(CustomValue::Number(12.0))));
    assert!(matches!(values[1].1, Some(CustomValue::Number(count)) if count <= 5.0), "{values:?}");
    assert_eq!(values[2], ("at".to_owned(), text("/")));
}

#[test]
fn script_writable_by_others_is_not_run() {
    let Some(dir) = trusted::trusted_tempdir() else { return };
    let marker = dir.path().join("ran");
    let path = write_script(dir.path(), "a", &format!("touch {}; echo a=1", marker.display()));
    for (changed_path, mode) in [(&path, 0o757), (&path, 0o775), (&dir.path().to_owned(), 0o777)] {
        let original_permissions = fs::metadata(changed_path).unwrap().permissions();
        fs::set_permissions(changed_path, Permissions::from_mode(mode)).unwrap();
        assert!(
            matches!(run_script(&path), Err(ProgramError::WritableByOthers(writable_path)) if writable_path == *changed_path),
            "{mode:o}"
        );
        fs::set_permissions(changed_path, original_permissions).unwrap();
    }
    // A script in a world-writable directory, and a symlink to it.
    let world_writable_dir = tempfile::tempdir_in("/tmp").unwrap();
    let untrusted_script = write_script(world_writable_dir.path(), "b", "echo b=1");
    assert!(matches!(run_script(&untrusted_script), Err(ProgramError::WritableByOthers(_))));
    let link = dir.path().join("link");
    std::os::unix::fs::symlink(&untrusted_script, &link).unwrap();
    assert!(matches!(run_script(&link), Err(ProgramError::WritableByOthers(_))));
    assert!(!marker.exists());
    run_script(&path).unwrap();
    assert!(marker.exists());
}

#[test]
fn script_of_another_user_is_not_run() {
    let Some(dir) = trusted::trusted_tempdir() else { return };
    let path = write_script(dir.path(), "a", "echo a=1");
    // Root is always trusted, so it gives the script away.
    let owner = if geteuid().is_root() { 12_345 } else { geteuid().as_raw() };
    std::os::unix::fs::chown(&path, Some(owner), None).unwrap();

    assert!(FactProgram::open(&path, owner).is_ok());
    assert!(matches!(FactProgram::open(&path, owner + 1), Err(ProgramError::WritableByOthers(_))));
}

#[test]
fn hanging_script_and_children_are_killed_after_5s() {
    let Some(dir) = trusted::trusted_tempdir() else { return };
    let pid_file = dir.path().join("pid");
    let path = write_script(dir.path(), "a", &format!("sleep 300 & echo $! >{}; sleep 30", pid_file.display()));

    let start = Instant::now();
    assert!(matches!(run_script(&path), Err(ProgramError::TimedOut)));
    assert!(start.elapsed() >= Duration::from_secs(5), "{:?}", start.elapsed());

    // A zombie has an empty command line.
    let command_line = format!("/proc/{}/cmdline", fs::read_to_string(pid_file).unwrap().trim());
    eventually(|| ensure(fs::read(&command_line).unwrap_or_default().is_empty(), "the child is still running"));
}

#[test]
fn script_failures_and_invalid_lines_are_errors() {
    let Some(dir) = trusted::trusted_tempdir() else { return };
    assert!(matches!(run_script(&write_script(dir.path(), "a", "echo a=1; exit 3")), Err(ProgramError::Failed(_))));
    let partly_invalid = write_script(dir.path(), "b", "echo a=1; echo 'Hello world'; echo b=2");
    let output = FactProgram::open(&partly_invalid, geteuid().as_raw()).unwrap().run().unwrap();
    assert!(output.facts.len() == 2 && matches!(output.errors[..], [ProgramError::InvalidLine(2, _)]), "{output:?}");
    assert!(run_script(&write_script(dir.path(), "c", "yes a=1")).is_err(), "endless output must fail");
}

#[test]
fn only_executable_scripts_are_listed_and_intervals_parsed() {
    let Some(dir) = trusted::trusted_tempdir() else { return };
    fs::write(dir.path().join("README"), "nothing").unwrap();
    let every_10s = write_script(dir.path(), "b", "# every: 10s\necho a=1");
    let every_1s = write_script(dir.path(), "a", "# every: 1s\necho a=1");
    let default_interval = write_script(dir.path(), "c", "echo a=1");
    assert_eq!(list_programs(dir.path()), [every_1s.clone(), every_10s.clone(), default_interval.clone()]);
    let interval_seconds = |path: &Path| FactProgram::open(path, geteuid().as_raw()).unwrap().interval.as_secs();
    assert_eq!([&every_10s, &every_1s, &default_interval].map(|path| interval_seconds(path)), [10, 5, 60]);
}

#[test]
fn backup_copies_of_scripts_are_ignored() {
    let Some(dir) = trusted::trusted_tempdir() else { return };
    let paths = ["a.sh", "a.sh~", "a.dpkg-old", "a.rpmsave", "#a#"].map(|name| write_script(dir.path(), name, ""));
    assert_eq!(list_programs(dir.path()), paths[..1]);
}

#[test]
fn script_interval_accepts_units_and_warns_if_invalid() {
    let Some(dir) = trusted::trusted_tempdir() else { return };
    for (text, seconds, warns) in [("10m", 600, false), ("2H", 7_200, false), ("often", 60, true)] {
        let path = write_script(dir.path(), "a", &format!("# every: {text}"));
        let program = FactProgram::open(&path, geteuid().as_raw()).unwrap();
        assert_eq!((program.interval.as_secs(), program.warning.is_some()), (seconds, warns), "{text}");
    }
}
