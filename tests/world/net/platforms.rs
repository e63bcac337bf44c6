//! Hosts whose platform differs from the workstation's each get an executable that runs there.

use std::fs;

use super::ssh_lab::{Homes, SshLab};
use crate::portable::{self, GLIBC, MUSL};

#[test]
fn old_glibc_host_gets_the_portable_build() {
    check_deployment(GLIBC, &[("getconf", "echo glibc 2.17")]);
}

#[test]
fn musl_host_gets_the_static_build() {
    check_deployment(MUSL, &[("getconf", "exit 1"), ("ldd", "echo \"musl libc (x86_64)\" >&2; exit 1")]);
}

/// node1 matches the workstation, node2 and node3 need the build for `triple`, and node4 has no matching build.
fn check_deployment(triple: &str, stubs: &[(&str, &str)]) {
    let Some(portable) = portable::shipped_executable(triple) else { return };
    let Some(lab) = SshLab::new(4, Homes::Separate) else { return };
    fs::copy(&portable, lab.workstation.path("/mnt").join(portable.file_name().unwrap())).unwrap();
    // The workstation needs a native build, because a portable one would deploy itself.
    fs::copy(env!("CARGO_BIN_EXE_peermon"), lab.workstation.path("/mnt/peermon")).unwrap();
    lab.workstation.stdout_of("strip /mnt/peermon");
    let stub_program = |host: usize, program: &str, script: &str| {
        let file = format!("/tmp/{program}");
        lab.stdout_on(
            host,
            &format!(
                "printf '#!/bin/sh\\n{script}\\n' >{file}; chmod 755 {file}; mount --bind {file} /usr/bin/{program}"
            ),
        );
    };
    for (program, script) in stubs {
        stub_program(2, program, script);
        stub_program(3, program, script);
    }
    stub_program(4, "uname", "echo Linux aarch64");
    let up = lab.run_as("ada", "peermon net up node1 node2 node3 node4");
    assert_eq!(up.code, Some(5), "{up:?}");
    assert!(up.stderr.contains("node4: the host runs Linux aarch64"), "{}", up.stderr);
    assert!(up.stderr.contains("packaging/build portable aarch64-unknown-linux-gnu"), "{}", up.stderr);
    let expected_builds = [(1, lab.workstation.path("/mnt/peermon")), (2, portable.clone()), (3, portable)];
    for (host, program) in expected_builds {
        let deployed_hash = lab.stdout_on(host, "sha256sum </home/ada/.local/share/peermon/net/bin/peermon");
        let source_hash =
            lab.workstation.stdout_of(&format!("sha256sum </mnt/{}", program.file_name().unwrap().to_str().unwrap()));
        assert_eq!(deployed_hash, source_hash, "node{host}");
        assert_eq!(lab.daemons(host, "ada").len(), 1);
    }
    assert_eq!(lab.stdout_as("ada", "peermon net status").matches("sees 2 peers\n").count(), 3);
}
