//! Generates `docs/design/conformance.md` from the specification and the names of all Rust and Java tests.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};

const SPECIFICATION: &str = "docs/design/specification.md";
const PAGE: &str = "docs/design/conformance.md";
const UPDATE: &str = "UPDATE=1 cargo test -p coterie-conformance --lib table";

const JAVA_TESTS: &str = "client/java/client/src/test/java/dev/coterie";

/// The folders that are searched for tests.
const ROOTS: [&str; 9] =
    ["cli", JAVA_TESTS, "client/rust", "crds", "examples", "operator", "proto", "sidecar", "tests"];

/// For each cited number, such as `s31`: the files that cite it, each with its count of tests.
type Citations = BTreeMap<String, BTreeMap<String, usize>>;

fn repository() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

fn read(path: &Path) -> String {
    fs::read_to_string(path).unwrap_or_else(|error| panic!("read {}: {error}", path.display()))
}

/// Returns the sections of the specification that define numbers, each with its numbers in order.
fn sections() -> Vec<(String, Vec<String>)> {
    let text = read(&repository().join(SPECIFICATION));
    let section = |text: &str| {
        let anchors = text.split("<a id=\"").skip(1).filter_map(|rest| rest.split('"').next());
        let numbers: Vec<String> = anchors.filter(|anchor| is_number(anchor)).map(str::to_owned).collect();
        (!numbers.is_empty()).then(|| (text.lines().next().unwrap_or_default().to_owned(), numbers))
    };
    text.split("\n## ").filter_map(section).collect()
}

fn citations() -> Citations {
    let (root, mut citations) = (repository(), Citations::new());
    for file in ROOTS.iter().flat_map(|folder| source_files(&root.join(folder))) {
        let path = file.strip_prefix(&root).expect("the file is in the repository").display().to_string();
        for number in cited_numbers(&read(&file)) {
            *citations.entry(number.to_owned()).or_default().entry(path.clone()).or_default() += 1;
        }
    }
    citations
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

/// Lists files by folder, as in `` `sidecar/src`: api, router (2) ``.
fn list_files(files: &BTreeMap<String, usize>) -> String {
    let mut folders: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for (path, &count) in files {
        let path = path.strip_prefix("tests/conformance/tests/").unwrap_or(path).trim_end_matches(".rs");
        let (folder, name) = path.rsplit_once('/').unwrap_or((".", path));
        let (folder, name) = name.strip_suffix(".java").map_or((folder, name), |class| ("java", class));
        folders.entry(folder).or_default().push(if count == 1 { name.to_owned() } else { format!("{name} ({count})") });
    }
    let folders: Vec<_> = folders.iter().map(|(folder, names)| format!("`{folder}`: {}", names.join(", "))).collect();
    folders.join("; ")
}

fn render() -> String {
    let mut page = format!(
        "# Conformance

This page lists the files that test each number of the [specification](specification.md). It is generated from the
names of the tests, which start with the numbers that they cover:

```sh
git grep -E '(fn|void) ([sd][0-9]+_)*s31_'    # the tests of S31
{UPDATE}    # regenerate this page
```

Files are grouped by folder, without `.rs`. A count in parentheses means several tests. `wires`, `sdk` and `cluster` are in
`tests/conformance/tests` and run against real sidecar processes. The tests in `wires` run over unary gRPC, the gRPC
operation stream and HTTP. `java` stands for the classes in `client/java/client/src/test`, which test the Java SDK against a
real sidecar. A dash means that no test cites the number.
"
    );
    let citations = citations();
    for (title, numbers) in sections() {
        let _ = write!(page, "\n## {title}\n\n| number | tests |\n|---|---|\n");
        for number in numbers {
            let files = citations.get(&number).map_or_else(|| "–".to_owned(), list_files);
            let _ = writeln!(page, "| [{}](specification.md#{number}) | {files} |", number.to_uppercase());
        }
    }
    page
}

#[test]
fn the_conformance_page_is_current() {
    let (path, page) = (repository().join(PAGE), render());
    if std::env::var_os("UPDATE").is_some_and(|value| value == "1") {
        fs::write(&path, &page).expect("write the page");
    }
    assert!(read(&path) == page, "{PAGE} is stale; run: {UPDATE}");
}

#[test]
fn every_number_in_a_test_name_is_defined_once_in_the_specification() {
    let mut defined = BTreeSet::new();
    for number in sections().into_iter().flat_map(|(_, numbers)| numbers) {
        assert!(defined.insert(number.clone()), "{SPECIFICATION} defines {number} twice");
    }
    let mut undefined = citations();
    assert!(!undefined.is_empty(), "no test cites a number");
    undefined.retain(|number, _| !defined.contains(number));
    assert!(undefined.is_empty(), "{SPECIFICATION} lacks these cited numbers: {undefined:?}");
}

#[test]
fn numbers_are_read_from_the_start_of_a_function_name() {
    assert_eq!(cited_numbers("fn s8_d14_a_member_s9_leaves() {\nfn several_things() {"), ["s8", "d14"]);
    assert_eq!(cited_numbers("    async fn s23_first<W: Wire>() {\n fn helper() {"), ["s23"]);
    assert_eq!(cited_numbers("  @Test\n  void s6_d2_listeners() throws Exception {"), ["s6", "d2"]);
}
