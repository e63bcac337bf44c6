//! Compares the transcripts in the manual with real output.
//!
//! Each line after `$ ` runs on a terminal. A transcript may omit lines, but each line that it shows must have the shape
//! of a line of the output. `readme` runs the `console` blocks in the demo. The `console lab` blocks run here, on hosts
//! with real sshds.

use std::collections::BTreeSet;

use crate::doc_pages::read_page;
use crate::jobs::lab::run_on_network;
use crate::readme::{Block, code_blocks};

/// What `lab.bash` prints before the output of each command.
const SEPARATOR: &str = "=== next command ===";

const JOB_ID_LENGTH: usize = 8;

/// Returns each command of a transcript with its documented output.
pub fn parse_transcript(block: &Block) -> Vec<(&str, Vec<&str>)> {
    let mut entries = Vec::new();
    for line in &block.lines {
        match (line.strip_prefix("$ "), entries.last_mut()) {
            (Some(command), _) => entries.push((command, Vec::new())),
            (None, Some((_, output))) => output.push(line.as_str()),
            (None, None) => panic!("a transcript begins with a command, not with '{line}'"),
        }
    }
    entries
}

pub fn compare_output(command: &str, documented: &[&str], actual: &str) -> Result<(), String> {
    let missing = missing_lines(documented, actual);
    if !missing.is_empty() {
        return Err(format!("{command}: no line matches {missing:#?} in\n{actual}"));
    }
    Ok(())
}

/// Returns the documented lines whose shape does not occur in `actual`.
fn missing_lines<'a>(documented: &[&'a str], actual: &str) -> Vec<&'a str> {
    let mut shapes = BTreeSet::from([String::new()]);
    // A progress line is erased before the result is printed.
    for line in actual.replace("\x1b[K", "\n").lines() {
        // Any of a line's random job ids may happen to have no digit. The ids in the manual all have one.
        let mut variants = vec![line.to_owned()];
        for word in line.split_whitespace() {
            if word.len() == JOB_ID_LENGTH && word.bytes().all(|byte| byte.is_ascii_lowercase()) {
                let replaced: Vec<String> = variants.iter().map(|variant| variant.replace(word, "0")).collect();
                variants.extend(replaced);
            }
        }
        shapes.extend(variants.iter().map(|variant| shape(variant)));
    }

    documented.iter().copied().filter(|line| !shapes.contains(&shape(line))).collect()
}

/// Normalises a line for comparison, ignoring numbers, numbered names, sparklines, units and column widths.
fn shape(line: &str) -> String {
    const UNITS: [&str; 8] = ["s", "min", "h", "d", "bytes", "KiB", "MiB", "GiB"];
    let mut words: Vec<&str> = Vec::new();
    for word in line.split_whitespace() {
        let bare = word.trim_end_matches([',', '.', ';', ')']);
        let is_number = word.contains(|char: char| matches!(char, '0'..='9' | '▁'..='█'));
        let follows_number = words.last() == Some(&"#");
        if !(follows_number && (is_number || UNITS.contains(&bare))) {
            words.push(if is_number { "#" } else { word });
        }
    }
    words.join(" ")
}

/// Runs `setup_script` in a new lab, and then checks the page's `console lab` blocks in order.
#[track_caller]
fn check_in_lab(page: &str, setup_script: &str) {
    let blocks = code_blocks(&read_page(page));
    let entries: Vec<_> =
        blocks.iter().filter(|block| block.kind == "console lab").flat_map(parse_transcript).collect();
    assert!(!entries.is_empty(), "{page} has no transcript");

    let mut script = [include_str!("../jobs/detached.bash"), include_str!("lab.bash"), setup_script].join("\n");
    for (command, _) in &entries {
        script += &format!("\nrun_on_terminal {}", shlex::try_quote(command).unwrap());
    }
    let Some(screen) = run_on_network(&script) else { return };

    let outputs: Vec<&str> = screen.split(SEPARATOR).skip(1).collect();
    assert_eq!(outputs.len(), entries.len(), "{screen}");
    for ((command, documented), actual) in entries.iter().zip(outputs) {
        compare_output(command, documented, actual).unwrap_or_else(|error| panic!("{error}"));
    }
}

#[test]
fn jobs_guide_output_matches() {
    check_in_lab("jobs.md", "");
}

#[test]
fn gpu_group_output_matches() {
    check_in_lab("gpu-group.md", "run_sweep");
}

#[test]
fn slurm_guide_output_matches() {
    let batch_script = code_blocks(&read_page("slurm.md"))[0].lines.join("\n");
    check_in_lab("slurm.md", &format!("EXPECTED_STATUS=125\ncat >array.sh <<'END'\n{batch_script}\nEND"));
}

#[test]
fn two_ids_without_digits_match() {
    assert!(missing_lines(&["job yoe2pc6x is retried as y2pan2yy"], "job evapwfbq is retried as ocacccia").is_empty());
}

#[test]
fn changed_columns_are_detected() {
    let documented = ["ID  NAME  AGE", "d4xc5il2  nap  3 min 2 s"];
    assert!(missing_lines(&documented, "ID NAME AGE\r\nevapwfbq nap 1 s\r\n1 job").is_empty());

    for header in ["ID NAME", "ID AGE NAME", "ID NAME TIME", "ID NAME AGE EXIT"] {
        assert_eq!(missing_lines(&documented, &format!("{header}\nv2r4ympn nap 1 s")), [documented[0]]);
    }
}
