//! The Java snippets of each page do what the page says. `build.rs` generates a test for each page.

use std::path::Path;
use std::sync::LazyLock;

use coterie_manual::page::{Language, Page};
use coterie_manual::programs::JavaSnippets;
use coterie_manual::runner::run_snippets;

const DIRECTORY: &str = concat!(env!("CARGO_TARGET_TMPDIR"), "/manual-java");
static SNIPPETS: LazyLock<JavaSnippets> =
    LazyLock::new(|| JavaSnippets::build(Path::new(DIRECTORY)).expect("the snippets compile"));

fn run(path: &str) -> anyhow::Result<()> {
    let snippets = &*SNIPPETS;
    run_snippets(&Page::read(path)?, Language::Java, |name| snippets.command(name))
}

include!(concat!(env!("OUT_DIR"), "/java_tests.rs"));
