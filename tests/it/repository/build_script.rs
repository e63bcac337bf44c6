//! build.rs finds the commit in every form of the source.

use std::process::Command;

use crate::skip;
use crate::support::scratch::executable_tempdir;

/// Prints one line for each case: the version that the build script chose.
const SCRIPT: &str = r#"
rustc --edition 2024 -o script "$PROJECT/build.rs"
export CARGO_PKG_VERSION=9 PROFILE=release OUT_DIR=/t/release/build/p/out script=$PWD/script
export GIT_CONFIG_GLOBAL=/dev/null GIT_AUTHOR_NAME=a GIT_AUTHOR_EMAIL=a@b GIT_COMMITTER_NAME=a GIT_COMMITTER_EMAIL=a@b
unset GIT_DIR GIT_WORK_TREE GIT_INDEX_FILE CARGO_TARGET_DIR CDPATH
show() { echo "$1: $(cd "$2" && "$script" | sed -n "s/$hash/HASH/; s/.*LONG_VERSION=//p")"; }
git init --quiet repo && cd repo && mkdir packaging
cp "$PROJECT/.gitattributes" "$PROJECT/Cargo.toml" . && cp "$PROJECT/packaging/build" packaging
echo '$Format:%H$' >packaging/COMMIT
git add . && git commit --quiet --message first
hash=$(git rev-parse HEAD | cut -c1-7)
show checkout .
(PROFILE=debug; show dev .; "$script" | grep rerun)
(OUT_DIR=/t/optimised/build/p/out; show optimised .)
(OUT_DIR=/t/optimised/build/p/1f/out; show nested .)
(OUT_DIR=/optimised/build/t/release/build/p/1f/out; show release .)
mkdir copy archive tar crate
cp -R packaging copy && show copy copy
git archive HEAD | tar -xC archive && show archive archive
tar -xzf "$(packaging/build tar)" -C tar --strip-components=1 && show tar tar
printf '{\n  "git": {\n    "sha1": "%s"\n  }\n}' "$(git rev-parse HEAD)" >crate/.cargo_vcs_info.json && show crate crate
echo >>Cargo.toml && show modified .
"#;

#[test]
fn version_includes_git_hash_except_in_dev_builds() {
    if Command::new("git").arg("--version").output().is_err() {
        return skip::because("git is not installed");
    }
    let dir = executable_tempdir();
    let mut command = Command::new("sh");
    command.args(["-ec", SCRIPT]).env("PROJECT", env!("CARGO_MANIFEST_DIR")).current_dir(&dir);
    let output = command.output().unwrap();
    let expected = "checkout: 9 (HASH)\ndev: 9\ncargo::rerun-if-changed=build.rs\noptimised: 9\n\
                    nested: 9\nrelease: 9 (HASH)\ncopy: 9\n\
                    archive: 9 (HASH)\ntar: 9 (HASH)\ncrate: 9 (HASH)\nmodified: 9 (HASH-dirty)\n";
    assert_eq!(String::from_utf8_lossy(&output.stdout), expected, "{}", String::from_utf8_lossy(&output.stderr));
}

/// Only an exported archive may hold a hash, or every later archive would name that commit.
#[test]
fn commit_hash_placeholder_is_unexpanded_in_git_checkout() {
    let project = std::path::Path::new(env!("CARGO_MANIFEST_DIR"));
    if project.join(".git").exists() {
        assert_eq!(std::fs::read_to_string(project.join("packaging/COMMIT")).unwrap(), "$Format:%H$\n");
    }
}
