/*
 * Separates the code that a daemon runs from the code of the other commands. build.rs passes this file to the linker for
 * release builds.
 *
 * Linux maps the 64 KiB around every page of code that is used. If both kinds are mixed, nearly the whole program becomes
 * resident in every daemon. The patterns match mangled function names, and the first match counts. A function in the wrong
 * section costs only memory.
 */
SECTIONS {
    .text.daemon : {
        *(.text.*peermon*commands*daemon* .text.*peermon*commands*invocation* .text.*peermon*commands4main*)
    }
    .text.clients : {
        *(.text.*7peermon8commands* .text.*peermon..commands..*)
        *(.text.*7peermon6launch* .text.*peermon..launch..*)
        *(.text.*7peermon5admin* .text.*peermon..admin..*)
        *(.text.*7peermon9dashboard* .text.*peermon..dashboard..*)
        *(.text.*7peermon3dns* .text.*peermon..dns..*)
        *(.text.*7peermon3cli6render* .text.*peermon..cli..render..*)
        *(.text.*7peermon3cli10host_query* .text.*peermon..cli..host_query..*)
        *(.text.*7peermon7cluster3sim* .text.*peermon..cluster..sim..*)
        *(.text.*7peermon6config4edit* .text.*toml_edit*)
        *(.text.*ratatui* .text.*crossterm* .text.*kasuari*)
        *(.text.*5tokio* .text.*tokio..* .text.*5hyper* .text.*hyper..* .text._ZN4http*)
        *(.text.*serde_json* .text.*nvml_wrapper* .text._ZN6domain* .text.*domain..* .text.*miniz_oxide*)
        *(.text.*backtrace_rs* .text.*gimli* .text.*addr2line* .text.*rustc_demangle*)
    }
} INSERT AFTER .text;
