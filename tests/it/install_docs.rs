//! The documented installation commands avoid world-writable directories.

use std::fs;
use std::path::Path;

/// Where everybody can put something before root does.
const SHARED: [&str; 3] = ["/tmp/", "/var/tmp/", "/dev/shm/"];

#[test]
fn no_document_has_root_install_from_or_into_a_folder_that_others_can_write() {
    let project = Path::new(env!("CARGO_MANIFEST_DIR"));
    let docs = fs::read_dir(project.join("docs")).unwrap().map(|entry| entry.unwrap().path());
    let pages = docs.chain([project.join("README.md"), project.join("install.sh")]);
    for page in pages.filter(|page| page.is_file()) {
        let text = String::from_utf8_lossy(&fs::read(&page).unwrap()).into_owned();
        for line in text.lines().filter(|line| line.contains("install") || line.contains("--destdir")) {
            let shared = SHARED.iter().find(|folder| line.contains(*folder));
            assert_eq!(shared, None, "{}: {line}", page.display());
        }
    }
}
