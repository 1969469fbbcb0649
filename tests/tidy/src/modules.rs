//! The modules of a crate import each other in one direction only.
//!
//! The rule holds between siblings, at every level of the tree, and a module counts together with its descendants. A
//! child may use its parent, which is how Rust splits one type's methods over several files.

use std::collections::{BTreeMap, BTreeSet};

use crate::imports::{ModulePath, imports};
use crate::{Source, sources};

/// The layers of `sidecar/backend/src`, from the top. Each may use only those after it.
const SIDECAR_LAYERS: &[&str] = &[
    "node",
    "api_backend",
    "services",
    "cluster",
    "applications",
    "routing",
    "membership",
    "transport",
    "storage",
    "base",
];

/// For each import between two subtrees: the two siblings at their roots, and one such import as an example.
type SiblingImports = BTreeMap<(String, String), String>;

fn sibling_imports(imports: BTreeSet<(ModulePath, ModulePath)>) -> SiblingImports {
    let between_siblings = |(from, to): (ModulePath, ModulePath)| {
        let level = from.iter().zip(&to).position(|(from, to)| from != to)?;
        let siblings = (from[..=level].join("::"), to[..=level].join("::"));
        Some((siblings, format!("{} uses {}", from.join("::"), to.join("::"))))
    };
    imports.into_iter().filter_map(between_siblings).collect()
}

/// Returns the imports that lie on a circle.
fn circular(imports: &SiblingImports) -> Vec<&String> {
    let reaches = |start: &String, goal: &String| {
        let (mut visited, mut open) = (BTreeSet::new(), vec![start]);
        while let Some(module) = open.pop() {
            let used = imports.keys().filter(|(from, _)| from == module).map(|(_, to)| to);
            open.extend(used.filter(|to| visited.insert(*to)));
        }
        visited.contains(goal)
    };
    imports.iter().filter(|((from, to), _)| reaches(to, from)).map(|(_, example)| example).collect()
}

#[test]
fn no_crate_of_the_product_has_an_import_circle() {
    let sources = sources();
    let roots = sources.iter().filter_map(|source| source.path.strip_suffix("/Cargo.toml"));
    let crates: Vec<String> =
        roots.filter(|root| !root.starts_with("tests/")).map(|root| format!("{root}/src")).collect();
    assert!(crates.iter().any(|src| src == "sidecar/src"), "the crates were not found: {crates:?}");
    let mut circles = Vec::new();
    for src in &crates {
        let imports = sibling_imports(imports(&sources, src));
        circles.extend(circular(&imports).into_iter().map(|import| format!("{src}: {import}")));
    }
    assert!(circles.is_empty(), "these imports form circles; move what is shared down:\n{}", circles.join("\n"));
}

#[test]
fn a_layer_of_the_sidecar_uses_only_the_layers_below_it() {
    let depth = |layer: &String| {
        let depth = SIDECAR_LAYERS.iter().position(|known| known == layer);
        depth
            .unwrap_or_else(|| panic!("add `{layer}` to SIDECAR_LAYERS and to the table in sidecar/backend/src/lib.rs"))
    };
    let imports = sibling_imports(imports(&sources(), "sidecar/backend/src"));
    assert!(imports.contains_key(&("services".to_owned(), "routing".to_owned())), "the imports were not found");
    let between_layers = imports.iter().filter(|((from, _), _)| !from.contains("::"));
    let upwards: Vec<&String> =
        between_layers.filter(|((from, to), _)| depth(from) > depth(to)).map(|(_, example)| example).collect();
    assert!(upwards.is_empty(), "these imports point upwards: {upwards:#?}");
}

#[test]
fn a_circle_is_found_through_reexports_macros_and_descendants_but_not_through_tests() {
    let circles = |b: &str| {
        let files = [("lib", "pub use a::A;"), ("a", "pub struct A;"), ("a/inner", "use crate::{b::B};"), ("b", b)];
        let sources = files.map(|(file, text)| Source { path: format!("src/{file}.rs"), text: text.to_owned() });
        circular(&sibling_imports(imports(&sources, "src"))).into_iter().cloned().collect::<Vec<_>>()
    };
    for b in ["use crate::A;", "use super::a::*;", "fn f() { crate::a::f() }", "fn f() { m!(x: crate::a::A); }"] {
        assert_eq!(circles(b), ["a::inner uses b", "b uses a"], "{b}");
    }
    for b in ["use other::a::A;", "fn f(a: u8) -> u8 { a }", "mod tests { use crate::A; }"] {
        assert!(circles(b).is_empty(), "{b}");
    }
}

#[test]
fn the_imports_of_an_inline_module_do_not_hide_the_items_of_its_file() {
    let files =
        [("lib", ""), ("a", "use crate::b::B; pub struct A; mod inner { use super::A; }"), ("b", "use crate::a::A;")];
    let sources = files.map(|(file, text)| Source { path: format!("src/{file}.rs"), text: text.to_owned() });
    assert_eq!(circular(&sibling_imports(imports(&sources, "src"))), ["a uses b", "b uses a"]);
}
