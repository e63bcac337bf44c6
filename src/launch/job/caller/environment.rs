//! The directory and the environment variables that a job inherits from its caller.

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs, io};

/// Passed on if set, together with all `CONDA_*` variables.
const INHERITED_VARIABLES: [&str; 3] = ["PATH", "VIRTUAL_ENV", "VIRTUAL_ENV_PROMPT"];

/// Prefix of the variables into which [`hide_values`] moves values. With it they cannot affect peermon or ssh.
const HIDDEN_PREFIX: &str = "PEERMON_JOB_ENV_";

/// The value of `--env`: `NAME` or `NAME=VALUE`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Variable {
    name: String,
    value: Option<OsString>,
}

impl Variable {
    pub(crate) fn parse(text: &OsStr) -> Result<Self, &'static str> {
        let mut parts = text.as_bytes().splitn(2, |byte| *byte == b'=');
        let name = parts.next().unwrap_or_default();
        let is_identifier = name.iter().all(|byte| byte.is_ascii_alphanumeric() || *byte == b'_');
        if !is_identifier || name.first().is_none_or(u8::is_ascii_digit) {
            return Err("expected NAME or NAME=VALUE; repeat --env for each variable");
        }
        let value = parts.next().map(|value| OsStr::from_bytes(value).to_owned());
        Ok(Self { name: String::from_utf8_lossy(name).into_owned(), value })
    }
}

/// If any `--env` has a value, executes this program again with the values moved into its environment, where `ps` does not
/// show them to other users. The last `command_len` arguments are left alone.
pub(crate) fn hide_values(variables: &[Variable], command_len: usize) -> io::Result<()> {
    let mut args: Vec<OsString> = env::args_os().collect();
    let mut hidden = Vec::new();
    for index in 1..args.len().saturating_sub(command_len) {
        let prefix = if args[index - 1] == "--env" { "" } else { "--env=" };
        let text = args[index].as_bytes().strip_prefix(prefix.as_bytes()).map(OsStr::from_bytes);
        let variable = text.and_then(|text| Variable::parse(text).ok()).filter(|variable| variables.contains(variable));
        if let Some(Variable { name, value: Some(value) }) = variable {
            args[index] = format!("{prefix}{name}").into();
            hidden.push((format!("{HIDDEN_PREFIX}{name}"), value));
        }
    }
    if hidden.is_empty() {
        return Ok(());
    }
    Err(Command::new(env::current_exe()?).arg0(&args[0]).args(&args[1..]).envs(hidden).exec())
}

/// Returns the job's variables, or the name of a requested one that is not set.
pub(crate) fn variables(requested: &[Variable]) -> Result<Vec<(OsString, OsString)>, &str> {
    let is_inherited = |name: &str| INHERITED_VARIABLES.contains(&name) || name.starts_with("CONDA_");
    let mut variables: Vec<_> = env::vars_os().filter(|(name, _)| name.to_str().is_some_and(is_inherited)).collect();
    for Variable { name, value } in requested {
        let value =
            value.clone().or_else(|| env::var_os(format!("{HIDDEN_PREFIX}{name}"))).or_else(|| env::var_os(name));
        variables.push((name.into(), value.ok_or(name.as_str())?));
    }
    Ok(variables)
}

/// Returns the job's directory. `$PWD` is preferred, because the resolved path of a shared directory can differ by host.
pub(crate) fn directory(chdir: Option<&Path>) -> io::Result<PathBuf> {
    if let Some(absolute) = chdir.filter(|path| path.is_absolute()) {
        return Ok(absolute.to_owned());
    }
    let identity = |path: &Path| fs::metadata(path).ok().map(|metadata| (metadata.dev(), metadata.ino()));
    let is_current = |path: &PathBuf| path.is_absolute() && identity(path) == identity(Path::new("."));
    let mut directory = env::var_os("PWD").map(PathBuf::from).filter(is_current).map_or_else(env::current_dir, Ok)?;
    directory.extend(chdir);
    Ok(directory)
}
