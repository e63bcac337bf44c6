//! Collects the paths that a source file names, in code, macro invocations and attributes.
//!
//! `use` trees are expanded, and `self` and `super` are resolved, so a path is found however it is written.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use proc_macro2::{Ident, TokenStream, TokenTree};
use syn::ext::IdentExt;
use syn::parse::{ParseStream, Parser};
use syn::visit::{self, Visit};
use syn::{ItemUse, LitStr, Token, UseTree};

/// What one file names.
#[derive(Debug, Default)]
pub struct SourceFile {
    /// The file's path below `src`.
    pub path: PathBuf,
    /// The file's module, such as `cluster::gossip`. It is empty for the crate roots.
    pub module: String,
    /// Imports and qualified paths. Those within the crate start with `crate`.
    pub paths: Vec<String>,
    /// The modules that the file declares.
    pub submodules: Vec<String>,
    pub identifiers: BTreeSet<String>,
    /// The clippy lints that the file allows.
    pub allowed_lints: Vec<String>,
    /// The clippy lints that the file denies.
    pub denied_lints: Vec<String>,
}

impl SourceFile {
    pub fn parse(path: &Path, text: &str) -> Self {
        let mut scope: Vec<String> = path.with_extension("").iter().map(|part| part.display().to_string()).collect();
        if path.ends_with("mod.rs") || path == Path::new("lib.rs") || path == Path::new("main.rs") {
            scope.pop();
        }
        let file = Self { path: path.to_owned(), module: scope.join("::"), ..Self::default() };
        let mut collector = Collector { file, scope, in_attribute: false };
        collector.visit_file(&syn::parse_file(text).unwrap_or_else(|error| panic!("{}: {error}", path.display())));
        collector.file
    }

    /// The paths within the crate, without `crate::`. An import of the crate root itself is `*`.
    pub fn crate_paths(&self) -> impl Iterator<Item = &str> {
        self.paths.iter().filter_map(|path| if path == "crate" { Some("*") } else { path.strip_prefix("crate::") })
    }
}

struct Collector {
    file: SourceFile,
    /// The current module, including inline modules.
    scope: Vec<String>,
    in_attribute: bool,
}

impl Collector {
    fn add_path(&mut self, mut segments: Vec<String>) {
        let relative = segments.iter().take_while(|segment| *segment == "self" || *segment == "super").count();
        if relative > 0 {
            let levels_up = segments.drain(..relative).filter(|segment| segment == "super").count();
            let base = &self.scope[..self.scope.len().saturating_sub(levels_up)];
            segments = [&["crate".to_owned()][..], base, &segments[..]].concat();
        }
        self.file.paths.push(segments.join("::"));
    }

    fn add_use_tree(&mut self, prefix: &[String], tree: &UseTree) {
        let with = |last: String| prefix.iter().cloned().chain([last]).collect::<Vec<_>>();
        match tree {
            UseTree::Path(path) => self.add_use_tree(&with(path.ident.to_string()), &path.tree),
            UseTree::Group(group) => group.items.iter().for_each(|tree| self.add_use_tree(prefix, tree)),
            UseTree::Glob(_) => self.add_path(with("*".to_owned())),
            UseTree::Name(syn::UseName { ident, .. }) | UseTree::Rename(syn::UseRename { ident, .. }) => {
                self.add_path(with(ident.to_string()));
            }
        }
    }

    /// Finds paths in the arguments of a macro or attribute, which need not be valid Rust.
    fn scan_tokens(&mut self, tokens: TokenStream) {
        let scan = |input: ParseStream| -> syn::Result<()> {
            while !input.is_empty() {
                self.scan_next(input)?;
            }
            Ok(())
        };
        scan.parse2(tokens).unwrap();
    }

    fn scan_next(&mut self, input: ParseStream) -> syn::Result<()> {
        if input.peek(Token![use]) && input.fork().parse::<ItemUse>().is_ok() {
            self.visit_item_use(&input.parse()?);
        } else if self.in_attribute && input.peek(LitStr) {
            // As in `#[serde(with = "crate::model::time")]`.
            if let Ok(path) = input.parse::<LitStr>()?.parse::<syn::Path>() {
                self.visit_path(&path);
            }
        } else if input.peek(Ident::peek_any) {
            let mut segments = vec![Ident::parse_any(input)?.to_string()];
            while input.peek(Token![::]) && input.peek3(Ident::peek_any) {
                input.parse::<Token![::]>()?;
                segments.push(Ident::parse_any(input)?.to_string());
            }
            self.file.identifiers.extend(segments.iter().cloned());
            if segments.len() > 1 {
                self.add_path(segments);
            }
        } else if let TokenTree::Group(group) = input.parse()? {
            self.scan_tokens(group.stream());
        }
        Ok(())
    }
}

impl Visit<'_> for Collector {
    fn visit_ident(&mut self, ident: &Ident) {
        self.file.identifiers.insert(ident.to_string());
    }

    fn visit_item_mod(&mut self, module: &syn::ItemMod) {
        self.file.submodules.push(module.ident.to_string());
        self.scope.push(module.ident.to_string());
        visit::visit_item_mod(self, module);
        self.scope.pop();
    }

    fn visit_item_use(&mut self, item: &ItemUse) {
        self.add_use_tree(&[], &item.tree);
        visit::visit_item_use(self, item);
    }

    fn visit_path(&mut self, path: &syn::Path) {
        if path.segments.len() > 1 {
            self.add_path(path.segments.iter().map(|segment| segment.ident.to_string()).collect());
        }
        visit::visit_path(self, path);
    }

    /// `pub(in crate::launch)` is not an import.
    fn visit_vis_restricted(&mut self, _: &syn::VisRestricted) {}

    fn visit_macro(&mut self, invocation: &syn::Macro) {
        self.visit_path(&invocation.path);
        self.scan_tokens(invocation.tokens.clone());
    }

    fn visit_meta_list(&mut self, list: &syn::MetaList) {
        self.visit_path(&list.path);
        let first = self.file.paths.len();
        self.in_attribute = true;
        self.scan_tokens(list.tokens.clone());
        self.in_attribute = false;
        // A lint in any attribute but `deny` counts as allowed, which covers `cfg_attr`.
        let SourceFile { paths, allowed_lints, denied_lints, .. } = &mut self.file;
        let lints = if list.path.is_ident("deny") { denied_lints } else { allowed_lints };
        lints.extend(paths[first..].iter().filter(|path| path.starts_with("clippy::")).cloned());
    }
}
