//! Reports the limitations of static musl builds in `peermon doctor`.

use std::path::Path;

use crate::cli::render::doctor::{CheckVerdict, Finding};

/// The additional finding of a musl build.
pub(crate) fn check_libc() -> Option<Finding> {
    if !cfg!(target_env = "musl") {
        return None;
    }
    Some(evaluate_musl_build(Path::new("/proc/driver/nvidia/version").exists()))
}

fn evaluate_musl_build(has_nvidia: bool) -> Finding {
    let check = "c-library";
    if has_nvidia {
        return Finding {
            check,
            verdict: CheckVerdict::Warn,
            message: "this musl build cannot load NVIDIA's management library".into(),
            fix: Some("install the glibc build (its name ends in -linux-gnu)".into()),
        };
    }
    let message = "musl build: NIS, LDAP and sssd are not used to look up hosts or users";
    Finding { check, verdict: CheckVerdict::Ok, message: message.into(), fix: None }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn musl_build_warns_only_with_nvidia_driver() {
        assert_eq!(evaluate_musl_build(false).verdict, CheckVerdict::Ok);
        let finding = evaluate_musl_build(true);
        assert!(finding.verdict == CheckVerdict::Warn && finding.fix.is_some(), "{finding:?}");
        assert_eq!(check_libc().is_some(), cfg!(target_env = "musl"));
    }
}
