//! The SDKs work together on the same data. `build.rs` generates a test for each page with the marker `mixed`.

use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use coterie_manual::page::{Language, Page};
use coterie_manual::programs::{JavaSnippets, TypeScriptSnippets, build_go, build_python, python_command};
use coterie_manual::runner::run_mixed;

const GO_DIRECTORY: &str = concat!(env!("CARGO_TARGET_TMPDIR"), "/manual-go");
const PYTHON_DIRECTORY: &str = concat!(env!("CARGO_TARGET_TMPDIR"), "/manual-python");
const JAVA_DIRECTORY: &str = concat!(env!("CARGO_TARGET_TMPDIR"), "/manual-java");
const TYPESCRIPT_DIRECTORY: &str = concat!(env!("CARGO_TARGET_TMPDIR"), "/manual-typescript");
static GO: LazyLock<PathBuf> = LazyLock::new(|| build_go(Path::new(GO_DIRECTORY)).expect("the snippets compile"));
static PYTHON: LazyLock<PathBuf> =
    LazyLock::new(|| build_python(Path::new(PYTHON_DIRECTORY)).expect("the SDK installs"));
static JAVA: LazyLock<JavaSnippets> =
    LazyLock::new(|| JavaSnippets::build(Path::new(JAVA_DIRECTORY)).expect("the snippets compile"));
static TYPESCRIPT: LazyLock<TypeScriptSnippets> =
    LazyLock::new(|| TypeScriptSnippets::build(Path::new(TYPESCRIPT_DIRECTORY)).expect("the snippets compile"));

fn run(path: &str) -> anyhow::Result<()> {
    let (go, python, java, typescript) = (&*GO, &*PYTHON, &*JAVA, &*TYPESCRIPT);
    let languages = [Language::Rust, Language::Go, Language::Python, Language::Java, Language::TypeScript];
    run_mixed(&Page::read(path)?, &languages, |language, name| match language {
        Language::Rust => vec![env!("CARGO_BIN_EXE_coterie-manual-snippet").into(), name.into()],
        Language::Go => vec![go.into(), name.into()],
        Language::Python => python_command(python, PYTHON_DIRECTORY, name),
        Language::Java => java.command(name),
        Language::TypeScript => typescript.command(name),
        Language::Shell => unreachable!("it is not among the languages"),
    })
}

include!(concat!(env!("OUT_DIR"), "/mixed_tests.rs"));
