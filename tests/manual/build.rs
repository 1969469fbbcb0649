//! Generates the Rust snippets' program, and one test for each page and language.

use std::path::PathBuf;
use std::{env, fs, io};

#[expect(dead_code, unreachable_pub, reason = "the library uses the rest of the module")]
#[path = "src/page.rs"]
mod page;

use page::{Block, Language, Page};

fn main() -> io::Result<()> {
    for path in page::READMES.into_iter().chain(["docs"]) {
        println!("cargo::rerun-if-changed={}", page::manual_root().join(path).display());
    }
    let out = PathBuf::from(env::var_os("OUT_DIR").expect("cargo sets OUT_DIR"));
    let pages = Page::manual()?;
    let (mixed, plain): (Vec<_>, Vec<_>) = pages.iter().partition(|page| page.marker("mixed").is_some());
    fs::write(out.join("mixed_tests.rs"), mixed.into_iter().map(test).collect::<String>())?;
    for (name, language) in [
        ("shell", Language::Shell),
        ("rust", Language::Rust),
        ("go", Language::Go),
        ("python", Language::Python),
        ("java", Language::Java),
        ("typescript", Language::TypeScript),
    ] {
        let pages = plain.iter().copied().filter(|page| page.steps(language).next().is_some());
        fs::write(out.join(format!("{name}_tests.rs")), pages.map(test).collect::<String>())?;
    }
    fs::write(out.join("snippets.rs"), program(&pages))
}

fn test(page: &Page) -> String {
    format!("#[test]\nfn {}() -> anyhow::Result<()> {{\n    run({:?})\n}}\n", page.identifier(), page.path)
}

/// Returns one module for each Rust snippet, and the table `SNIPPETS` of their entry points.
fn program(pages: &[Page]) -> String {
    let (mut modules, mut table) = (String::new(), String::new());
    for (name, block) in pages.iter().flat_map(|page| page.snippets(Language::Rust)) {
        let source = with_main(block);
        modules += &format!("mod {name} {{\n{source}\npub(super) const MAIN: super::Main = main;\n}}\n");
        table += &format!("({name:?}, {name}::MAIN),\n");
    }
    format!("{modules}const SNIPPETS: &[(&str, Main)] = &[\n{table}];\n")
}

fn with_main(block: &Block) -> String {
    if block.text.contains("fn main()") {
        return block.text.clone();
    }
    if let Some((imports, test)) = block.text.split_once("#[tokio::test]\nasync fn ") {
        let (_name, function) = test.split_once('(').expect("a function has parameters");
        return format!("{imports}#[tokio::main]\nasync fn main({function}");
    }
    format!(
        "#[tokio::main]\nasync fn main() -> Result<(), Box<dyn std::error::Error>> {{\n\
         let client = coterie_client::Client::from_env()?;\n{}Ok(())\n}}",
        block.text
    )
}
