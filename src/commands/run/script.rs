//! Finds and reads the script that a job's command runs, if this host has it too.

use std::env;
use std::fs::File;
use std::io::{BufRead, BufReader, Read};
use std::path::{Path, PathBuf};

use nix::unistd::{AccessFlags, access};

use super::to_strings;
use crate::jobs::frames::JobSpec;
use crate::launch::command_line::{CommandLine, is_shell};
use crate::model::parse::text::decode;
use crate::os::fs::nfs;
use crate::os::fs::text_file::TEXT_FILE_BYTES_MAX;

pub(crate) struct Script {
    command: Vec<String>,
    /// The script's position in `command`.
    index: usize,
    reader: Reader,
    pub path: PathBuf,
    is_in_search_path: bool,
    pub text: String,
    /// Whether it has CRLF line ends, and a shell or the kernel will read them.
    pub has_harmful_crlf: bool,
}

/// What the command hands the script to.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Reader {
    /// The script is the program.
    Kernel,
    Shell,
    OtherInterpreter,
}

impl Script {
    pub fn find(spec: &JobSpec) -> Option<Self> {
        let command = to_strings(&spec.command);
        let line = CommandLine::parse(&spec.command)?;
        let index = line.target_index()?;
        let reader = match line.program {
            _ if index == line.wrappers.len() => Reader::Kernel,
            program if is_shell(program) => Reader::Shell,
            _ => Reader::OtherInterpreter,
        };

        // Search `PATH` only if the script is the program and has no slash. Otherwise, or if that finds nothing, its
        // path is relative to the job's directory.
        let is_searched = reader == Reader::Kernel && !command[index].contains('/');
        let search_path = if is_searched { env::var_os("PATH") } else { None };
        let start = Path::new(&spec.directory).join(&line.directory);
        let resolve = |directory: PathBuf| start.join(directory).join(&spec.command[index]);
        // An editor on another host may just have replaced the file.
        nfs::revalidate_parent(&resolve(PathBuf::new()));
        let found = search_path.iter().flat_map(env::split_paths).map(resolve).find(|path| path.is_file());
        let is_in_search_path = found.is_some();
        // Opening a named pipe would block.
        let path = found.or_else(|| Some(resolve(PathBuf::new())).filter(|path| path.is_file()))?;

        let mut file = BufReader::new(File::open(&path).ok()?).take(TEXT_FILE_BYTES_MAX);
        if file.fill_buf().ok()?.starts_with(b"\x7fELF") {
            return None;
        }
        let mut bytes = Vec::new();
        file.read_to_end(&mut bytes).ok()?;

        // A carriage return breaks the `#!` line of a script that is run directly, and any script that a shell reads.
        // It does no harm in `python job.py`.
        let needs_lf = reader != Reader::OtherInterpreter;
        let has_harmful_crlf = needs_lf && bytes.split(|byte| *byte == b'\n').next()?.ends_with(b"\r");
        Some(Self { command, index, reader, path, is_in_search_path, text: decode(&bytes), has_harmful_crlf })
    }

    pub fn name(&self) -> &str {
        &self.command[self.index]
    }

    /// Whether a shell reads it. That includes a script without `#!` that is run directly.
    pub fn is_shell_script(&self) -> bool {
        let interpreter_line = self.text.lines().next().and_then(|line| line.strip_prefix("#!"));
        let has_shell_line = interpreter_line.map(|line| line.split_whitespace().any(is_shell));
        self.reader == Reader::Shell || has_shell_line.unwrap_or(self.reader == Reader::Kernel)
    }

    /// The job's command without the script's arguments.
    pub fn invocation(&self) -> &[String] {
        &self.command[..=self.index]
    }

    /// The job's command, corrected for a suggested command line: unlike sbatch, peermon needs `./` and the permission
    /// to execute. `job.sh` becomes `./job.sh`, or `bash job.sh` if it is not executable and has no `#!` line.
    ///
    /// `changes_directory` means that the suggestion adds `--chdir`, so the script is named by its full path.
    pub fn runnable_command(&self, changes_directory: bool) -> Vec<String> {
        let mut command = self.command.clone();
        if changes_directory {
            command[self.index] = self.path.display().to_string();
        }
        if self.reader == Reader::Kernel && access(&self.path, AccessFlags::X_OK).is_err() {
            let interpreter = self.text.lines().next().and_then(|line| line.strip_prefix("#!")).unwrap_or("bash");
            command.splice(self.index..self.index, interpreter.split_whitespace().map(str::to_owned));
        } else if self.reader == Reader::Kernel && !self.is_in_search_path && !command[self.index].contains('/') {
            command[self.index].insert_str(0, "./");
        }
        command
    }
}
