//! Reports the limitations of static musl builds.

use std::path::Path;

use crate::cli::render::doctor::{CheckVerdict, Finding};

/// The additional finding of a musl build.
pub(crate) fn judge() -> Option<Finding> {
    cfg!(target_env = "musl").then(|| judge_musl(Path::new("/proc/driver/nvidia/version").exists()))
}

fn judge_musl(has_nvidia: bool) -> Finding {
    let check = "c-library";
    if has_nvidia {
        return Finding {
            check,
            verdict: CheckVerdict::Warn,
            says: "this musl build cannot load NVIDIA's management library".into(),
            fix: Some("install the glibc build (its name ends in -linux-gnu)".into()),
        };
    }
    let says = "musl build: NIS, LDAP and sssd are not used to look up hosts or users";
    Finding { check, verdict: CheckVerdict::Ok, says: says.into(), fix: None }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_static_build_is_no_trouble_but_where_a_library_has_to_be_loaded() {
        assert_eq!(judge_musl(false).verdict, CheckVerdict::Ok);
        let finding = judge_musl(true);
        assert!(finding.verdict == CheckVerdict::Warn && finding.fix.is_some(), "{finding:?}");
        assert_eq!(judge().is_some(), cfg!(target_env = "musl"));
    }
}
