//! Checks which modules may import which. docs/internals/architecture.md gives an overview.

mod imports;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use imports::SourceFile;

/// A module, its kind, and the modules that it may import.
type Layer = (&'static str, Kind, &'static [&'static str]);

/// The layers, lowest first. Each may import only earlier ones, and every top-level module must be listed.
///
/// A file or path belongs to the longest name that matches it, so permission to import `cli` does not cover
/// `cli::render`.
const LAYERS: &[Layer] = &[
    ("model", Kind::Pure, &[]),
    ("model::parse", Kind::Pure, &[]),
    ("model::cbor", Kind::Pure, &["model"]),
    ("model::reservation", Kind::Pure, &["model"]),
    ("facts", Kind::Pure, &["model", "model::parse", "model::cbor"]),
    ("wire", Kind::Pure, &["model", "model::cbor", "model::reservation", "facts"]),
    ("scheduler", Kind::Pure, &[]),
    ("scheduler::dispatch", Kind::Pure, &["model", "model::parse"]),
    ("scheduler::placement", Kind::Pure, &["model", "model::parse", "facts"]),
    ("scheduler::reservation", Kind::Pure, &["model", "model::reservation", "facts"]),
    // Only in unit tests.
    ("support", Kind::Io, &[]),
    ("os", Kind::Io, &["model", "model::parse", "support"]),
    ("sensors", Kind::Io, &["model", "model::parse", "model::reservation", "facts", "os"]),
    ("dns", Kind::Io, &["model", "os"]),
    ("cluster", Kind::Pure, &[]),
    ("cluster::rate_limit", Kind::Pure, &["model"]),
    ("cluster::auth", Kind::Pure, &["model"]),
    ("cluster::gossip", Kind::Pure, &["model", "cluster::rate_limit", "cluster::auth"]),
    ("cluster::session", Kind::Pure, &["model", "wire", "cluster::rate_limit", "cluster::auth"]),
    (
        "cluster::membership",
        Kind::Pure,
        &[
            "model",
            "model::reservation",
            "facts",
            "scheduler::reservation",
            "cluster::auth",
            "cluster::gossip",
            "cluster::session",
        ],
    ),
    ("cluster::job_list", Kind::Pure, &["model", "model::parse", "wire", "cluster::rate_limit"]),
    (
        "sim",
        Kind::Pure,
        &[
            "model",
            "facts",
            "scheduler::reservation",
            "cluster::auth",
            "cluster::gossip",
            "cluster::session",
            "cluster::membership",
        ],
    ),
    ("history", Kind::Pure, &["model", "model::cbor", "facts"]),
    (
        "config",
        Kind::Io,
        &["model", "model::parse", "facts", "scheduler::placement", "os", "sensors::checks", "cluster::session"],
    ),
    ("client", Kind::Io, &["model", "model::reservation", "facts", "wire", "os", "config"]),
    (
        "daemon",
        Kind::Io,
        &[
            "support",
            "model",
            "model::reservation",
            "facts",
            "wire",
            "scheduler::placement::advertised",
            "scheduler::placement::burst",
            "scheduler::placement::pending",
            "scheduler::reservation",
            "os",
            "sensors",
            "dns",
            "cluster::auth",
            "cluster::gossip",
            "cluster::session",
            "cluster::membership",
            "cluster::job_list",
            "history",
            "config",
        ],
    ),
    ("cli::render", Kind::Pure, &["model", "model::parse", "facts", "scheduler::placement"]),
    (
        "cli",
        Kind::Io,
        &[
            "model",
            "model::parse",
            "facts",
            "scheduler::placement",
            "os",
            "sensors",
            "history",
            "config",
            "client",
            "cli::render",
        ],
    ),
    (
        "launch",
        Kind::Io,
        &[
            "model",
            "model::parse",
            "model::reservation",
            "facts",
            "scheduler::dispatch",
            "scheduler::placement",
            "scheduler::reservation",
            "os",
            "config",
            "client",
            "cli::render",
            "cli",
        ],
    ),
    (
        "jobs",
        Kind::Io,
        &[
            "model",
            "model::reservation",
            "facts",
            "scheduler::dispatch",
            "scheduler::placement",
            "scheduler::reservation",
            "os",
            "sensors",
            "config",
            "client",
            "cli::render",
            "cli",
            "launch",
        ],
    ),
    ("dashboard", Kind::Pure, &[]),
    (
        "dashboard::tui",
        Kind::Io,
        &["model", "model::parse", "facts", "scheduler::placement", "os", "client", "cli::render", "cli"],
    ),
    (
        "dashboard::web",
        Kind::Io,
        &["model", "model::parse", "facts", "scheduler::placement", "os", "client", "cli::render", "cli"],
    ),
    ("admin", Kind::Pure, &[]),
    (
        "admin::deploy",
        Kind::Io,
        &["model", "os", "cluster::session", "config", "client", "cli::render", "cli", "launch"],
    ),
    (
        "admin::doctor",
        Kind::Io,
        &[
            "model",
            "facts",
            "scheduler::placement",
            "os",
            "sensors",
            "dns",
            "cluster::gossip",
            "cluster::session",
            "config",
            "client",
            "daemon",
            "cli::render",
            "cli::console",
            "cli::daemon_commands",
            "cli::down_hosts",
            "cli::hidden_network",
            "cli::demo",
            "cli::settings",
            "launch",
        ],
    ),
    (
        "commands",
        Kind::Io,
        &[
            "model",
            "model::parse",
            "model::reservation",
            "facts",
            "scheduler::dispatch",
            "scheduler::placement",
            "os",
            "sensors",
            "dns",
            "cluster::gossip",
            "history",
            "cluster::session",
            "sim",
            "config",
            "client",
            "daemon",
            "cli::render",
            "cli",
            "launch",
            "jobs",
            "dashboard::tui",
            "dashboard::web",
            "admin::deploy",
            "admin::doctor",
        ],
    ),
];

/// The two sides of a job run on different hosts, and neither may import the other.
const JOB_SIDES: [&str; 2] = ["jobs::caller", "jobs::execution"];

/// The parts of `cluster::gossip`, lowest first. Each may import only earlier ones, which rules out cycles.
const GOSSIP_LAYERS: &[&str] = &[
    "settings",
    "interface",
    "test_records",
    "state",
    "context",
    "contacts",
    "diagnostics",
    "failure",
    "broadcast",
    "validate",
    "repair",
    "join",
    "local",
    "node",
];

/// Sources of I/O and nondeterminism, which a pure module must not name. The lists in clippy.toml catch calls; this one
/// catches imports.
const IMPURE_PATHS: &[&str] = &[
    "dirs",
    "nix",
    "procfs",
    "rand::random",
    "rand::rng",
    "rand::rngs",
    "sd_notify",
    "signal_hook",
    "socket2",
    "std::collections::HashMap",
    "std::collections::HashSet",
    "std::env",
    "std::fs",
    "std::io::stderr",
    "std::io::stdin",
    "std::io::stdout",
    "std::net::TcpListener",
    "std::net::TcpStream",
    "std::net::ToSocketAddrs",
    "std::net::UdpSocket",
    "std::os",
    "std::process",
    "std::thread",
    "std::time::Instant",
    "std::time::SystemTime",
    "tracing",
    "tracing_subscriber",
];

/// The prefix of the lints that enforce clippy.toml.
const PURITY_LINTS: &str = "clippy::disallowed_";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    /// Computes values from values.
    Pure,
    /// May use files, sockets, clocks and threads.
    Io,
}

static SOURCES: LazyLock<Vec<SourceFile>> = LazyLock::new(|| {
    let root = source_dir();
    let parse =
        |path: PathBuf| SourceFile::parse(path.strip_prefix(&root).unwrap(), &fs::read_to_string(&path).unwrap());
    let pattern = format!("{}/**/*.rs", glob::Pattern::escape(root.to_str().unwrap()));
    glob::glob(&pattern).unwrap().map(Result::unwrap).map(parse).collect()
});

#[test]
fn modules_import_only_allowed_layers() {
    let describe = |file: &SourceFile| {
        violations(file).iter().map(|violation| format!("{}: {violation}", file.path.display())).collect::<Vec<_>>()
    };
    let found: Vec<String> = SOURCES.iter().flat_map(describe).collect();
    assert!(found.is_empty(), "forbidden imports:\n{}", found.join("\n"));
}

#[test]
fn layers_depend_only_on_earlier_layers() {
    assert_eq!(upward_dependencies(LAYERS), [""; 0]);
    assert_eq!(
        upward_dependencies(&[("model", Kind::Pure, &["os::clock"]), ("os", Kind::Io, &[])]),
        ["model -> os::clock"]
    );
    let mut top_level: Vec<&str> = LAYERS.iter().map(|(name, ..)| name.split("::").next().unwrap()).collect();
    top_level.dedup();
    assert_eq!(top_level.len(), BTreeSet::from_iter(&top_level).len(), "a module is split: {top_level:?}");
}

#[test]
fn every_allowed_dependency_is_used() {
    assert_eq!(unused_dependencies(LAYERS), [""; 0], "remove them from LAYERS");
    assert_eq!(
        unused_dependencies(&[("model", Kind::Pure, &["os"]), ("facts", Kind::Pure, &["model"])]),
        ["model -> os"]
    );
}

#[test]
fn forbidden_import_is_detected() {
    let gossip = "cluster/gossip/context.rs";
    check_planted(gossip, "use crate::wire::datagram;", "cluster::gossip -> wire::datagram");
    check_planted(gossip, "use crate::facts::Load;", "cluster::gossip -> facts::Load");
    check_planted(gossip, "use crate::{model::NodeId as _, os};", "cluster::gossip -> os");
    check_planted(gossip, "fn now() -> u64 { crate::os::clock::now() }", "cluster::gossip -> os::clock::now");
    check_planted(gossip, "use super::super::session;", "cluster::gossip -> cluster::session");
    check_planted(gossip, "use crate::cluster::*;", "cluster::gossip -> cluster::*");
    check_planted("model/node.rs", "mod inner { use super::super::super::wire; }", "model -> wire");
    check_planted("daemon/mod.rs", "use crate::scheduler::placement::rank;", "daemon -> scheduler::placement::rank");
    check_planted("cli/render/mod.rs", "use super::console;", "cli::render -> cli::console");
    check_planted("admin/doctor/mod.rs", "use crate::jobs;", "admin::doctor -> jobs");
    check_planted("os/mod.rs", "use crate as everything;", "os -> *");
    check_planted("os/mod.rs", "use crate::*;", "os -> *");
    check_planted("main.rs", "use peermon::daemon;", "main -> peermon::daemon");
    check_planted("lib.rs", "pub mod util;", "add util to LAYERS");
}

#[test]
fn paths_in_macros_and_attributes_are_detected() {
    for code in [
        "fn f() { assert!(matches!(1, [crate::os::X])); }",
        "fn f() { vec![super::os::X::<u8>(); 2]; }",
        "macro_rules! m { () => { $crate::os::X }; }",
        "proptest! { use crate::{model::NodeId, os::X}; }",
        "fn f() { crate::os::X!(); }",
        "#[command(after_help = crate::os::X)] struct S;",
        "#[serde(with = \"crate::os::X\")] struct S;",
    ] {
        check_planted("wire/mod.rs", code, "wire -> os::X");
    }
}

#[test]
fn imports_between_local_and_remote_job_code_are_detected() {
    check_planted(
        "jobs/caller/remote.rs",
        "use crate::jobs::execution::holder;",
        "jobs::caller -> jobs::execution::holder",
    );
    check_planted("jobs/execution/mod.rs", "use super::caller;", "jobs::execution -> jobs::caller");
}

#[test]
fn io_in_pure_module_is_detected() {
    for (file, code, expected) in [
        (
            "cluster/gossip/mod.rs",
            "use std::{fmt, time::{Duration, Instant}};",
            "cluster::gossip uses std::time::Instant",
        ),
        ("wire/mod.rs", "fn f() { std::thread::yield_now() }", "wire uses std::thread::yield_now"),
        (
            "scheduler/placement/mod.rs",
            "use std::collections::HashMap;",
            "scheduler::placement uses std::collections::HashMap",
        ),
        ("cluster/session/mod.rs", "use tracing::info;", "cluster::session uses tracing::info"),
        ("cli/render/csv.rs", "use std::fs;", "cli::render uses std::fs"),
        ("model/parse/mod.rs", "use std::env;", "model::parse uses std::env"),
        ("sim/mod.rs", "#![allow(clippy::disallowed_methods)]", "sim allows clippy::disallowed_methods"),
    ] {
        check_planted(file, code, expected);
    }
}

/// A module inherits its parent's `allow`, so a pure module inside an I/O module must deny those lints again.
#[test]
fn pure_modules_inherit_no_lint_exemptions() {
    for (name, ..) in LAYERS.iter().filter(|(_, kind, _)| *kind == Kind::Pure) {
        let file = SOURCES.iter().find(|file| file.module == *name).unwrap();
        for parent in SOURCES.iter().filter(|parent| parent.module.is_empty() || is_within(name, &parent.module)) {
            for lint in parent.allowed_lints.iter().filter(|lint| lint.starts_with(PURITY_LINTS)) {
                assert!(
                    file.denied_lints.contains(lint),
                    "{name} inherits allow({lint}) from {}",
                    parent.path.display()
                );
            }
        }
    }
}

#[test]
fn comments_and_strings_are_not_imports() {
    let code = r##"
        // use crate::os::clock;
        /* crate::daemon /* nested */ crate::os */
        /// [`crate::commands`]
        const A: &str = "crate::os \" crate::os";
        const B: &str = concat!(r#"crate::os"#, '"');
        pub(in crate::cluster) fn same<'a>(a: &'a str) -> &'a str { a }
    "##;
    assert_eq!(violations(&SourceFile::parse(Path::new("cluster/gossip/mod.rs"), code)), [""; 0]);
}

/// Gossip relays facts as opaque bytes, so adding a fact must not change it or its tests.
#[test]
fn gossip_code_never_mentions_host_fact_fields() {
    let facts = fact_field_names();
    assert!(["load1_hundredths", "cores", "memory_total_mib", "labels"].iter().all(|fact| facts.contains(*fact)));
    for file in gossip_files() {
        let named: Vec<&String> = file.identifiers.intersection(&facts).collect();
        assert!(named.is_empty(), "{} names {named:?}", file.path.display());
    }
}

#[test]
fn gossip_has_no_import_cycles() {
    for file in gossip_files() {
        assert_eq!(gossip_violations(file), [""; 0], "{} uses a higher layer", file.path.display());
    }
}

#[test]
fn import_cycle_in_gossip_module_is_detected() {
    for (code, expected) in [
        ("use crate::cluster::gossip::{state::groups, join::seeds};", "join"),
        ("use super::super::context::Context;", "context"),
        ("use crate::cluster::gossip::Node;", "Node"),
        ("impl Node {}", "Node"),
    ] {
        let file = SourceFile::parse(Path::new("cluster/gossip/state/roster.rs"), code);
        assert_eq!(gossip_violations(&file), [expected]);
    }
}

fn source_dir() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("src")
}

/// Expects exactly one violation if `file` contains `code`.
#[track_caller]
fn check_planted(file: &str, code: &str, expected: &str) {
    assert_eq!(violations(&SourceFile::parse(Path::new(file), code)), [expected], "`{code}` in {file}");
}

/// Whether `path` is `module` or something in it.
fn is_within(path: &str, module: &str) -> bool {
    path.strip_prefix(module).is_some_and(|rest| rest.is_empty() || rest.starts_with("::"))
}

fn layer_of(path: &str) -> Option<&'static Layer> {
    LAYERS.iter().filter(|(name, ..)| is_within(path, name)).max_by_key(|(name, ..)| name.len())
}

/// Whether permission to import `dependency` covers `path`.
fn covers(dependency: &str, path: &str) -> bool {
    is_within(path, dependency) && layer_of(path) == layer_of(dependency)
}

fn violations(file: &SourceFile) -> Vec<String> {
    if file.module.is_empty() {
        return root_violations(file);
    }
    let Some((name, kind, dependencies)) = layer_of(&file.module) else {
        return vec![format!("add {} to LAYERS", file.module)];
    };
    let side_of = |path: &str| JOB_SIDES.into_iter().find(|side| is_within(path, side));
    let mut found = Vec::new();
    for path in file.crate_paths() {
        if !covers(name, path) && !dependencies.iter().any(|dependency| covers(dependency, path)) {
            found.push(format!("{name} -> {path}"));
        } else if let (Some(from), Some(to)) = (side_of(&file.module), side_of(path))
            && from != to
        {
            found.push(format!("{from} -> {path}"));
        }
    }
    if *kind == Kind::Pure {
        // That one module only converts between strings and bytes.
        let paths = file.paths.iter().filter(|path| !is_within(path, "std::os::unix::ffi"));
        let impure = paths.filter(|path| IMPURE_PATHS.iter().any(|impure| is_within(path, impure)));
        found.extend(impure.map(|path| format!("{name} uses {path}")));
        let exemptions = file.allowed_lints.iter().filter(|lint| lint.starts_with(PURITY_LINTS));
        found.extend(exemptions.map(|lint| format!("{name} allows {lint}")));
    }
    found
}

/// main.rs may use only `commands`, and lib.rs may declare only known layers.
fn root_violations(file: &SourceFile) -> Vec<String> {
    let imports = file.paths.iter().filter(|path| is_within(path, "peermon") && !is_within(path, "peermon::commands"));
    let unknown = file.submodules.iter().filter(|module| layer_of(module).is_none());
    imports
        .map(|path| format!("main -> {path}"))
        .chain(unknown.map(|module| format!("add {module} to LAYERS")))
        .collect()
}

/// The dependencies in `layers` for which `select(layer name, dependency)` is true.
fn select_dependencies(layers: &[Layer], select: impl Fn(&str, &str) -> bool) -> Vec<String> {
    let all = layers.iter().flat_map(|(name, _, dependencies)| dependencies.iter().map(move |to| (*name, *to)));
    all.filter(|(from, to)| select(from, to)).map(|(from, to)| format!("{from} -> {to}")).collect()
}

fn upward_dependencies(layers: &[Layer]) -> Vec<String> {
    let rank = |path: &str| layers.iter().position(|(name, ..)| covers(name, path)).unwrap();
    select_dependencies(layers, |from, to| rank(to) >= rank(from))
}

fn unused_dependencies(layers: &[Layer]) -> Vec<String> {
    select_dependencies(layers, |from, to| {
        let files = SOURCES.iter().filter(|file| covers(from, &file.module));
        !files.flat_map(SourceFile::crate_paths).any(|path| covers(to, path))
    })
}

fn gossip_files() -> Vec<&'static SourceFile> {
    let files: Vec<_> = SOURCES.iter().filter(|file| is_within(&file.module, "cluster::gossip")).collect();
    assert!(!files.is_empty());
    files
}

/// The part of `cluster::gossip` that contains `path`.
fn gossip_part(path: &str) -> Option<&str> {
    path.strip_prefix("cluster::gossip::")?.split("::").next()
}

/// The higher gossip layers that a file imports, and any use of `Node` outside `gossip::node`.
fn gossip_violations(file: &SourceFile) -> Vec<&str> {
    let Some(part) = gossip_part(&file.module) else { return Vec::new() };
    let rank = |name: &str| GOSSIP_LAYERS.iter().position(|layer| *layer == name);
    assert!(rank(part).is_some(), "add {part} to GOSSIP_LAYERS");
    let higher = file.crate_paths().filter_map(gossip_part).filter(|target| rank(target) > rank(part));
    higher.chain((part != "node" && file.identifiers.contains("Node")).then_some("Node")).collect()
}

/// The public fields of the structs that hold a host's facts.
fn fact_field_names() -> BTreeSet<String> {
    let file = syn::parse_file(&fs::read_to_string(source_dir().join("facts/body.rs")).unwrap()).unwrap();
    let fields = file.items.into_iter().filter_map(|item| match item {
        syn::Item::Struct(item) if item.ident == "Load" || item.ident == "HostFacts" => Some(item.fields),
        _ => None,
    });
    let public = fields.flatten().filter(|field| matches!(field.vis, syn::Visibility::Public(_)));
    // Gossip has its own fields with these names: a flag in the report's header, and the opaque bytes of the metadata.
    let shared_names = ["not_offered", "metadata_facts"];
    public.map(|field| field.ident.unwrap().to_string()).filter(|name| !shared_names.contains(&name.as_str())).collect()
}
