//! The TypeScript snippets of each page do what the page says. `build.rs` generates a test for each page.

use std::path::Path;
use std::sync::LazyLock;

use coterie_manual::page::{Language, Page};
use coterie_manual::programs::TypeScriptSnippets;
use coterie_manual::runner::run_snippets;

const DIRECTORY: &str = concat!(env!("CARGO_TARGET_TMPDIR"), "/manual-typescript");
static SNIPPETS: LazyLock<TypeScriptSnippets> =
    LazyLock::new(|| TypeScriptSnippets::build(Path::new(DIRECTORY)).expect("the snippets compile"));

fn run(path: &str) -> anyhow::Result<()> {
    let snippets = &*SNIPPETS;
    run_snippets(&Page::read(path)?, Language::TypeScript, |name| snippets.command(name))
}

include!(concat!(env!("OUT_DIR"), "/typescript_tests.rs"));
