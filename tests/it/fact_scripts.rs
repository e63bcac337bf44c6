//! Programs in facts.d: what they print, how they are kept apart, and which of them do not run.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use nix::unistd::geteuid;
use peermon::facts::{OwnFact, OwnValue};
use peermon::sensors::programs::{FactProgram, ProgramError, list};

use crate::support::trusted;

fn write(folder: &Path, name: &str, text: &str) -> PathBuf {
    let path = folder.join(name);
    fs::write(&path, format!("#!/bin/sh\n{text}\n")).unwrap();
    fs::set_permissions(&path, Permissions::from_mode(0o755)).unwrap();
    path
}

fn run(path: &Path) -> Result<Vec<OwnFact>, ProgramError> {
    FactProgram::open(path, geteuid().as_raw())?.run().map(|output| output.facts)
}

#[test]
fn what_a_program_prints_is_known_and_nothing_of_ours_reaches_it() {
    let Some(folder) = trusted::directory() else { return };
    let path = write(
        folder.path(),
        "a",
        "echo licences=12; echo; echo '# a word'; env | wc -l | sed 's/^ */variables=/'; pwd | sed 's/^/at=/'",
    );
    let facts = run(&path).unwrap();
    let text = |text: &str| Some(OwnValue::Text(text.to_owned()));
    let values: Vec<_> = facts.into_iter().map(|fact| (fact.key, fact.value)).collect();
    assert_eq!(values[0], ("licences".to_owned(), Some(OwnValue::Number(12.0))));
    assert!(matches!(values[1].1, Some(OwnValue::Number(count)) if count <= 5.0), "{values:?}");
    assert_eq!(values[2], ("at".to_owned(), text("/")));
}

#[test]
fn a_program_that_others_could_have_written_does_not_run() {
    let Some(folder) = trusted::directory() else { return };
    let ran = folder.path().join("ran");
    let path = write(folder.path(), "a", &format!("touch {}; echo a=1", ran.display()));
    for (changed, mode) in [(&path, 0o757), (&path, 0o775), (&folder.path().to_owned(), 0o777)] {
        let before = fs::metadata(changed).unwrap().permissions();
        fs::set_permissions(changed, Permissions::from_mode(mode)).unwrap();
        assert!(matches!(run(&path), Err(ProgramError::Writable(which)) if which == *changed), "{mode:o}");
        fs::set_permissions(changed, before).unwrap();
    }
    // One that lies where everybody writes, and a link to it.
    let open = tempfile::tempdir_in("/tmp").unwrap();
    let elsewhere = write(open.path(), "b", "echo b=1");
    assert!(matches!(run(&elsewhere), Err(ProgramError::Writable(_))));
    let link = folder.path().join("link");
    std::os::unix::fs::symlink(&elsewhere, &link).unwrap();
    assert!(matches!(run(&link), Err(ProgramError::Writable(_))));
    assert!(!ran.exists());
    run(&path).unwrap();
    assert!(ran.exists());
}

#[test]
fn a_program_that_hangs_ends_after_five_seconds_with_all_that_it_started() {
    let Some(folder) = trusted::directory() else { return };
    let alive = folder.path().join("alive");
    let path = write(folder.path(), "a", &format!("(sleep 7; touch {}) & sleep 60", alive.display()));
    let begin = Instant::now();
    assert!(matches!(run(&path), Err(ProgramError::TooSlow)));
    assert!((4..9).contains(&begin.elapsed().as_secs()), "{:?}", begin.elapsed());
    std::thread::sleep(Duration::from_secs(3));
    assert!(!alive.exists());
}

#[test]
fn what_fails_or_says_no_facts_is_an_error_and_says_which_line() {
    let Some(folder) = trusted::directory() else { return };
    assert!(matches!(run(&write(folder.path(), "a", "echo a=1; exit 3")), Err(ProgramError::Failed(_))));
    let mixed = write(folder.path(), "b", "echo a=1; echo 'Hello world'; echo b=2");
    let output = FactProgram::open(&mixed, geteuid().as_raw()).unwrap().run().unwrap();
    assert!(output.facts.len() == 2 && matches!(output.errors[..], [ProgramError::Line(2, _)]), "{output:?}");
    assert!(run(&write(folder.path(), "c", "yes a=1")).is_err(), "it prints for ever");
}

#[test]
fn only_files_that_can_be_run_are_programs_and_they_say_how_often() {
    let Some(folder) = trusted::directory() else { return };
    fs::write(folder.path().join("README"), "nothing").unwrap();
    let often = write(folder.path(), "b", "# every: 10s\necho a=1");
    let too_often = write(folder.path(), "a", "# every: 1s\necho a=1");
    let usual = write(folder.path(), "c", "echo a=1");
    assert_eq!(list(folder.path()), [too_often.clone(), often.clone(), usual.clone()]);
    let pause = |path: &Path| FactProgram::open(path, geteuid().as_raw()).unwrap().pause.as_secs();
    assert_eq!([&often, &too_often, &usual].map(|path| pause(path)), [10, 5, 60]);
}

#[test]
fn backup_copies_do_not_run() {
    let Some(folder) = trusted::directory() else { return };
    let paths = ["a.sh", "a.sh~", "a.dpkg-old", "a.rpmsave", "#a#"].map(|name| write(folder.path(), name, ""));
    assert_eq!(list(folder.path()), paths[..1]);
}

#[test]
fn interval_takes_units_and_warns_if_invalid() {
    let Some(folder) = trusted::directory() else { return };
    for (text, seconds, warns) in [("10m", 600, false), ("2H", 7_200, false), ("often", 60, true)] {
        let path = write(folder.path(), "a", &format!("# every: {text}"));
        let program = FactProgram::open(&path, geteuid().as_raw()).unwrap();
        assert_eq!((program.pause.as_secs(), program.warning.is_some()), (seconds, warns), "{text}");
    }
}
