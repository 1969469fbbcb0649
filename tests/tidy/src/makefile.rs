//! The Makefile's lists of packages and test binaries agree with the workspace.

use std::collections::BTreeSet;

use crate::{cargo, metadata, root};

fn values(variable: &str) -> Vec<String> {
    let makefile = std::fs::read_to_string(root().join("Makefile")).expect("read the Makefile");
    let list = makefile.lines().find_map(|line| line.strip_prefix(variable)?.strip_prefix(" := "));
    list.expect("the Makefile has the list").split_whitespace().map(str::to_owned).collect()
}

#[test]
fn some_target_runs_each_test_binary() {
    let metadata = metadata();
    let packages = metadata["packages"].as_array().unwrap();
    let targets = packages.iter().flat_map(|package| package["targets"].as_array().unwrap());
    let tests = targets.filter(|target| target["kind"][0] == "test");
    let names = tests.map(|test| test["name"].as_str().unwrap().to_owned());

    let listed = ["QUICK_TESTS", "SNIPPET_TESTS", "PROGRAM_TESTS"].map(values).concat();
    assert_eq!(BTreeSet::from_iter(listed), BTreeSet::from_iter(names));
}

#[test]
fn make_test_compiles_no_crate_with_other_features_than_the_whole_workspace() {
    let crates = |selection: &str| -> BTreeSet<String> {
        let tree = cargo(&format!("tree --locked --prefix none --format {{p}}:{{f}} --workspace {selection}"));
        tree.lines().map(|line| line.trim_end_matches(" (*)").to_owned()).collect()
    };
    let without_tools: Vec<_> = values("TOOLS").iter().map(|tool| format!("--exclude coterie-{tool}")).collect();

    let others = &crates(&without_tools.join(" ")) - &crates("");
    assert!(others.is_empty(), "add the missing features to tests/conformance/Cargo.toml: {others:#?}");
}
