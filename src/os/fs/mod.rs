//! Reading, locking and atomically replacing files.

pub mod atomic_file;
pub mod fuse;
pub mod lock;
pub mod nfs;
pub mod runtime;
pub mod secret;
pub mod text_file;
