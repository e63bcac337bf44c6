//! Hosts of other kinds than the desk: each gets a program that runs there.

use std::fs;

use super::ssh_lab::{Homes, Village};
use crate::portable::{self, GLIBC, MUSL};

#[test]
fn old_glibc_host_gets_the_portable_build() {
    check_deployment(GLIBC, &[("getconf", "echo glibc 2.17")]);
}

#[test]
fn musl_host_gets_the_static_build() {
    check_deployment(MUSL, &[("getconf", "exit 1"), ("ldd", "echo \"musl libc (x86_64)\" >&2; exit 1")]);
}

/// node1 is like the desk, node2 and node3 need the program for `triple`, and there is no program for node4.
fn check_deployment(triple: &str, stand_ins: &[(&str, &str)]) {
    let Some(portable) = portable::program(triple) else { return };
    let Some(village) = Village::new(4, Homes::Separate) else { return };
    fs::copy(&portable, village.desk.path("/mnt").join(portable.file_name().unwrap())).unwrap();
    // The desk needs a native build: a portable one would send itself.
    fs::copy(env!("CARGO_BIN_EXE_peermon"), village.desk.path("/mnt/peermon")).unwrap();
    village.desk.said("strip /mnt/peermon");
    let answers = |host: usize, program: &str, lines: &str| {
        let file = format!("/tmp/{program}");
        village.did_on(
            host,
            &format!(
                "printf '#!/bin/sh\\n{lines}\\n' >{file}; chmod 755 {file}; mount --bind {file} /usr/bin/{program}"
            ),
        );
    };
    for (program, lines) in stand_ins {
        answers(2, program, lines);
        answers(3, program, lines);
    }
    answers(4, "uname", "echo Linux aarch64");
    let up = village.types("ada", "peermon net up node1 node2 node3 node4");
    assert_eq!(up.code, Some(5), "{up:?}");
    assert!(up.stderr.contains("node4: the host runs Linux aarch64"), "{}", up.stderr);
    assert!(up.stderr.contains("packaging/build portable aarch64-unknown-linux-gnu"), "{}", up.stderr);
    let got = [(1, village.desk.path("/mnt/peermon")), (2, portable.clone()), (3, portable)];
    for (host, program) in got {
        let there = village.did_on(host, "sha256sum </home/ada/.local/share/peermon/net/bin/peermon");
        let sent = village.desk.said(&format!("sha256sum </mnt/{}", program.file_name().unwrap().to_str().unwrap()));
        assert_eq!(there, sent, "node{host}");
        assert_eq!(village.daemons(host, "ada").len(), 1);
    }
    assert_eq!(village.does("ada", "peermon net status").matches("sees 2 peers\n").count(), 3);
}
