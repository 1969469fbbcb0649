//! Finds out which modules of a crate use which, from the paths in its source.

use std::collections::{BTreeMap, BTreeSet};

use proc_macro2::{TokenStream, TokenTree};
use syn::visit::{self, Visit};

use crate::Source;

/// A path such as `["routing", "router"]`. The crate's root module is the empty path.
pub(crate) type ModulePath = Vec<String>;

/// How many re-exports in a row are followed. The bound ends aliases that name themselves, such as `use bytes::Bytes as bytes`.
const REEXPORTS_MAX: u32 = 8;

/// The paths that one module mentions, outside its tests.
#[derive(Default)]
struct Module {
    paths: Vec<Vec<String>>,
    /// The names that its `use` items bind.
    aliases: BTreeMap<String, Vec<String>>,
    /// The modules that are written within it. Their `super` is this module.
    inline: Vec<(String, Module)>,
}

/// Returns each pair of a module and a module that it uses. A re-exported name counts for the module that defines it.
pub(crate) fn imports(sources: &[Source], src: &str) -> BTreeSet<(ModulePath, ModulePath)> {
    let mut modules = BTreeMap::new();
    for source in sources.iter().filter(|source| source.is_rust()) {
        let Some(file) = source.path.strip_prefix(src).and_then(|file| file.strip_suffix(".rs")) else { continue };
        let parts = file.split('/').filter(|part| !["", "mod", "lib", "main"].contains(part));
        let path: ModulePath = parts.map(str::to_owned).collect();
        if !path.iter().any(|part| part.ends_with("tests")) {
            let syntax = syn::parse_file(&source.text).unwrap_or_else(|error| panic!("{}: {error}", source.path));
            let mut module = Module::default();
            module.visit_file(&syntax);
            module.add_to(&mut modules, path);
        }
    }
    let mut imports = BTreeSet::new();
    for (from, module) in &modules {
        let used = module.paths.iter().map(|path| resolve(&modules, from, path, REEXPORTS_MAX));
        imports.extend(used.filter(|to| to != from).map(|to| (from.clone(), to)));
    }
    imports
}

/// Returns the module that `path` leads to from the module `from`. A path into another crate stays at `from`.
fn resolve(modules: &BTreeMap<ModulePath, Module>, from: &ModulePath, path: &[String], reexports: u32) -> ModulePath {
    let mut at = from.clone();
    for segment in path {
        let child = [at.as_slice(), std::slice::from_ref(segment)].concat();
        let alias = modules.get(&at).and_then(|module| module.aliases.get(segment));
        match (segment.as_str(), alias) {
            ("crate", _) => at.clear(),
            ("super", _) => drop(at.pop()),
            ("self", _) => {}
            _ if modules.contains_key(&child) => at = child,
            (_, Some(alias)) if reexports > 0 => at = resolve(modules, &at, alias, reexports - 1),
            _ => break,
        }
    }
    at
}

impl Module {
    fn add_to(self, modules: &mut BTreeMap<ModulePath, Self>, path: ModulePath) {
        for (name, inline) in self.inline {
            inline.add_to(modules, [path.as_slice(), &[name]].concat());
        }
        // `lib.rs` and `main.rs` have the same path.
        let module = modules.entry(path).or_default();
        module.paths.extend(self.paths);
        module.aliases.extend(self.aliases);
    }

    fn add_use(&mut self, prefix: &[String], tree: &syn::UseTree) {
        let extended = |name: &syn::Ident| [prefix, &[name.to_string()]].concat();
        let (path, alias) = match tree {
            syn::UseTree::Path(path) => return self.add_use(&extended(&path.ident), &path.tree),
            syn::UseTree::Group(group) => return group.items.iter().for_each(|tree| self.add_use(prefix, tree)),
            syn::UseTree::Glob(_) => (prefix.to_vec(), None),
            syn::UseTree::Name(name) if name.ident == "self" => (prefix.to_vec(), prefix.last().cloned()),
            syn::UseTree::Name(name) => (extended(&name.ident), Some(name.ident.to_string())),
            syn::UseTree::Rename(rename) => (extended(&rename.ident), Some(rename.rename.to_string())),
        };
        self.aliases.extend(alias.map(|alias| (alias, path.clone())));
        self.paths.push(path);
    }

    /// Collects the paths in the arguments of a macro, which `syn` does not parse.
    fn add_tokens(&mut self, tokens: TokenStream) {
        let (mut path, mut colons) = (Vec::new(), 0);
        for token in tokens {
            match token {
                TokenTree::Punct(punct) if punct.as_char() == ':' => colons += 1,
                TokenTree::Ident(name) => {
                    if std::mem::take(&mut colons) != 2 {
                        self.add_path(std::mem::take(&mut path));
                    }
                    path.push(name.to_string());
                }
                TokenTree::Group(group) => self.add_tokens(group.stream()),
                TokenTree::Punct(_) | TokenTree::Literal(_) => colons = 0,
            }
        }
        self.add_path(path);
    }

    /// A single name is a local item or a variable, or its `use` item is counted already.
    fn add_path(&mut self, path: Vec<String>) {
        if path.len() > 1 {
            self.paths.push(path);
        }
    }
}

impl Visit<'_> for Module {
    fn visit_item_use(&mut self, item: &syn::ItemUse) {
        self.add_use(&[], &item.tree);
    }

    fn visit_path(&mut self, path: &syn::Path) {
        self.add_path(path.segments.iter().map(|segment| segment.ident.to_string()).collect());
        visit::visit_path(self, path);
    }

    fn visit_macro(&mut self, call: &syn::Macro) {
        self.add_tokens(call.tokens.clone());
        self.visit_path(&call.path);
    }

    /// `pub(in crate::a)` uses nothing.
    fn visit_visibility(&mut self, _: &syn::Visibility) {}

    fn visit_item_mod(&mut self, item: &syn::ItemMod) {
        if item.content.is_some() && !item.ident.to_string().ends_with("tests") {
            let mut inline = Self::default();
            visit::visit_item_mod(&mut inline, item);
            self.inline.push((item.ident.to_string(), inline));
        }
    }
}
