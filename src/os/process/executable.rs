//! Finds this program's file, which an upgrade may have replaced since the process started.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::PathBuf;
use std::{env, io};

/// The path at which this program was installed, without the mark that the kernel appends once the file is replaced.
pub(crate) fn installed_path() -> io::Result<PathBuf> {
    let path = env::current_exe()?;
    let bytes = path.as_os_str().as_bytes();
    Ok(OsStr::from_bytes(bytes.strip_suffix(b" (deleted)").unwrap_or(bytes)).into())
}

/// The installed program, or the running one if that was removed. Only this process can run the result.
pub(crate) fn runnable_path() -> PathBuf {
    installed_path().ok().filter(|path| path.exists()).unwrap_or_else(|| "/proc/self/exe".into())
}
