//! The documented installation commands avoid world-writable directories.

use std::fs;
use std::path::Path;

/// Directories in which any user can create a file before root does.
const WORLD_WRITABLE_DIRS: [&str; 3] = ["/tmp/", "/var/tmp/", "/dev/shm/"];

#[test]
fn install_commands_avoid_world_writable_dirs() {
    let project = Path::new(env!("CARGO_MANIFEST_DIR"));
    let docs = fs::read_dir(project.join("docs")).unwrap().map(|entry| entry.unwrap().path());
    let pages = docs.chain([project.join("README.md"), project.join("install.sh")]);
    for page in pages.filter(|page| page.is_file()) {
        let text = String::from_utf8_lossy(&fs::read(&page).unwrap()).into_owned();
        for line in text.lines().filter(|line| line.contains("install") || line.contains("--destdir")) {
            let unsafe_dir = WORLD_WRITABLE_DIRS.iter().find(|dir| line.contains(*dir));
            assert_eq!(unsafe_dir, None, "{}: {line}", page.display());
        }
    }
}
