//! Compares the numbers of the specification with those that the names of all Rust and Java tests cite.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

const SPECIFICATION: &str = "docs/design/specification.md";

const JAVA_TESTS: &str = "client/java/client/src/test/java/dev/coterie";

/// The folders that are searched for tests.
const ROOTS: [&str; 9] =
    ["cli", JAVA_TESTS, "client/rust", "crds", "examples", "operator", "proto", "sidecar", "tests"];

fn repository() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

fn read(path: &Path) -> String {
    fs::read_to_string(path).unwrap_or_else(|error| panic!("read {}: {error}", path.display()))
}

fn defined() -> Vec<String> {
    let text = read(&repository().join(SPECIFICATION));
    let anchors = text.split("<a id=\"").skip(1).filter_map(|rest| rest.split('"').next());
    anchors.filter(|anchor| is_number(anchor)).map(str::to_owned).collect()
}

fn cited() -> BTreeSet<String> {
    let files = ROOTS.iter().flat_map(|folder| source_files(&repository().join(folder)));
    files.flat_map(|file| cited_numbers(&read(&file)).into_iter().map(str::to_owned).collect::<Vec<_>>()).collect()
}

fn source_files(folder: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for entry in fs::read_dir(folder).unwrap_or_else(|error| panic!("list {}: {error}", folder.display())) {
        let path = entry.expect("a directory entry").path();
        if path.is_dir() && !path.ends_with("target") {
            files.extend(source_files(&path));
        } else if path.extension().is_some_and(|extension| extension == "rs" || extension == "java") {
            files.push(path);
        }
    }
    files
}

/// Returns the numbers with which the function names of a source file start. `s8_s11_leaves` has two.
fn cited_numbers(source: &str) -> Vec<&str> {
    let lines = source.lines().map(|line| line.trim_start().trim_start_matches("async "));
    let names = lines.filter_map(|line| line.strip_prefix("fn ").or_else(|| line.strip_prefix("void ")));
    names.flat_map(|name| name.split('_').take_while(|word| is_number(word))).collect()
}

fn is_number(word: &str) -> bool {
    word.strip_prefix(['s', 'd']).is_some_and(|digits| digits.parse::<u32>().is_ok())
}

#[test]
fn each_number_of_the_specification_is_defined_once_and_has_a_test() {
    let mut undefined = cited();
    assert!(!undefined.is_empty(), "no test cites a number");
    for number in defined() {
        assert!(undefined.remove(&number), "no test cites {number}, or {SPECIFICATION} defines it twice");
    }
    assert!(undefined.is_empty(), "{SPECIFICATION} lacks these cited numbers: {undefined:?}");
}

#[test]
fn numbers_are_read_from_the_start_of_a_function_name() {
    assert_eq!(cited_numbers("fn s8_d14_a_member_s9_leaves() {\nfn several_things() {"), ["s8", "d14"]);
    assert_eq!(cited_numbers("    async fn s23_first<W: Wire>() {\n fn helper() {"), ["s23"]);
    assert_eq!(cited_numbers("  @Test\n  void s6_d2_listeners() throws Exception {"), ["s6", "d2"]);
}
