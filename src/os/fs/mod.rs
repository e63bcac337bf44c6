//! Reading, locking and atomically replacing files.

pub mod fuse;
pub mod lock;
pub mod new_file;
pub mod runtime;
pub mod secret;
pub mod text_file;
