/*
 * Separates the code that a daemon runs from the code of the other commands. build.rs passes this file to the linker for
 * release builds.
 *
 * Linux maps the 64 KiB around every page of code that is used. If both kinds are mixed, nearly the whole program becomes
 * resident in every daemon. The patterns match module paths in both of Rust's mangling schemes, and the first match counts.
 * A function in the wrong section costs only memory, which the test daemon_memory_is_bounded checks.
 */
SECTIONS {
    /* What a daemon needs of the code that the next section would take. */
    .text.daemon : {
        *(.text.*peermon*commands*daemon* .text.*peermon*commands*invocation* .text.*peermon*commands4main*)
        *(.text.*8commands4help* .text.*9placement7pending* .text.*serde_spanned*)
        *(.text.*toml*6config4file* .text.*6config4file*toml* .text.*find_suspicious_val* .text.*Option*ValueDeserializer*)
        *(.text.*7cluster7history*ciborium* .text.*ciborium*7cluster7history* .text.*IgnoredAny* .text.*HostCapacity*)
        *(.text.*deserialize_from_str* .text.*HelperProcessKind* .text.*EscapeGuard* .text.*3str5lossy*)

        /* Sorting a short list, and rebalancing a tree. */
        *(.text.*insertion_sort* .text.*insert_tail*)
        *(.text.*BalancingContext*7cluster* .text.*fix_right_border*)

        /* The compiler merges equal instances of these, under the name of any one. */
        *(.text.*7raw_vec* .text.*9drop_slow* .text.*4hash3sip* .text.*8hash_one* .text.*10start_recv* .text.*10dying_next*)
        *(.text.*drop_in_place*BTreeMap* .text.*drop_in_place*MutexGuard* .text.*5Error6source* .text.*5Mutex*4lock*)
    }
    .text.clients : {
        /* Every job starts several processes that run only this code. */
        *(.text.*8commands4hold* .text.*6launch3job9execution*)

        *(.text.*8commands* .text.*peermon..commands..*)
        *(.text.*6launch* .text.*peermon..launch..*)
        *(.text.*7peermon5admin* .text.*peermon..admin..*)
        *(.text.*9dashboard* .text.*peermon..dashboard..*)
        *(.text.*7peermon3dns* .text.*peermon..dns..*)
        *(.text.*7peermon3cli* .text.*peermon..cli..*)
        *(.text.*7peermon6client* .text.*peermon..client..*)
        *(.text.*9scheduler8dispatch* .text.*9scheduler9placement* .text.*peermon..scheduler..placement..*)
        *(.text.*7cluster3sim* .text.*peermon..cluster..sim..*)
        *(.text.*7peermon6config4edit* .text.*toml_edit*)
        *(.text.*ratatui* .text.*crossterm* .text.*kasuari*)
        *(.text.*tokio* .text.*hyper* .text.*4http* .text.*miniz_oxide* .text.*6domain* .text.*serde_json* .text.*jiff*)
        *(.text.*nvml* .text.*NvidiaDriver* .text.*GpuReader* .text.*clap_builder6output* .text.*clap_builder5error*)
        *(.text.*backtrace_rs* .text.*gimli* .text.*addr2line* .text.*rustc_demangle*)
        *(.text.*14encode_request* .text.*12decode_reply* .text.*9ssh_hosts* .text.*5parse4time* .text.*4glob*)
        *(.text.*8kerberos* .text.*7process7context* .text.*3net5probe* .text.*3gpu3smi* .text.*spake2* .text.*7pairing*)

        /* Generic code with many instances, of which a daemon uses few. */
        *(.text.*4core5slice4sort* .text.*BalancingContext* .text.*5btree3fix*)
        *(.text.*8ciborium2de*7peermon[1-9]* .text.*7peermon[1-9]*8ciborium2de*)
        *(.text.*4toml2de*ValueDeserializer* .text.*3fmt5Debug*)

        /* A daemon uses more of these, so they are kept together. The decoders that are left are for primitive types. */
        *(.text.*7flavors4zero* .text.*7flavors5array* .text.*procfs*7process*)
        *(.text.*8ciborium2de*)
    }
    /* A daemon wakes with cold caches, so what it runs for every datagram is kept together. */
    .text.gossip : {
        *(.text.*7peermon6daemon4core* .text.*7peermon6daemon3net* .text.*7peermon2os5clock* .text.*7peermon2os6poller*)
        *(.text.*7peermon5model6id_map* .text.*7peermon5model4node* .text.*7peermon5model4time* .text.*7peermon5model4cbor*)
        *(.text.*ciborium_ll* .text.*7peermon4wire8datagram* .text.*7peermon4wire6record*)
        *(.text.*7peermon6daemon7sensors* .text.*7peermon5facts4body* .text.*udivti3*)
        *(.text.*3aes* .text.*aes_gcm_siv* .text.*7polyval* .text.*6sha256* .text.*7peermon7cluster4auth*)
        *(.text.*7peermon7cluster7session* .text.*7peermon7cluster10membership* .text.*7peermon7cluster6gossip*)
    }
} INSERT AFTER .text;
