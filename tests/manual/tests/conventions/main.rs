//! Rules that hold for all pages.

mod recipes;

use std::fs;

use anyhow::Result;
use coterie_manual::links;
use coterie_manual::page::{Block, Language, Page, root};

/// The README is the first screen or two; everything else belongs in docs/.
const README_LINES_MAX: usize = 90;

#[test]
fn every_relative_link_and_anchor_resolves() -> Result<()> {
    let broken: Vec<String> = Page::all()?.iter().flat_map(links::broken).collect();
    assert!(broken.is_empty(), "{}", broken.join("\n"));
    Ok(())
}

#[test]
fn the_readme_is_short() -> Result<()> {
    let lines = fs::read_to_string(root().join("README.md"))?.lines().count();
    assert!(lines <= README_LINES_MAX, "README.md has {lines} lines");
    Ok(())
}

#[test]
fn every_shell_block_is_run_or_names_its_test() -> Result<()> {
    let mut problems = Vec::new();
    for page in Page::manual()? {
        for block in &page.blocks {
            problems
                .extend(check(&page, block).err().map(|problem| format!("{}:{}: {problem}", page.path, block.line)));
        }
    }
    assert!(problems.is_empty(), "{}\nSee tests/manual/src/lib.rs for the markers.", problems.join("\n"));
    Ok(())
}

fn check(page: &Page, block: &Block) -> Result<(), String> {
    if block.info.is_empty() {
        return Err("the fence names no language".to_owned());
    }
    if let Some(path) = block.marker("copy-of") {
        let is_copy = fs::read_to_string(root().join(path)).is_ok_and(|text| text.contains(&block.text));
        return if is_copy { Ok(()) } else { Err(format!("{path} does not contain this block")) };
    }
    match block.marker("tested-by").or(page.marker("page-tested-by")) {
        Some(test) => check_test_exists(test),
        None if block.language() != Some(Language::Shell) || page.marker("run").is_some() => Ok(()),
        None => Err("no test runs this block".to_owned()),
    }
}

fn check_test_exists(marker: &str) -> Result<(), String> {
    let (path, words) = marker.split_once(' ').unwrap_or((marker, ""));
    if path.is_empty() || !root().join(path).exists() {
        return Err(format!("the test `{path}` does not exist"));
    }
    let contains_words = fs::read_to_string(root().join(path)).unwrap_or_default().contains(words);
    if contains_words { Ok(()) } else { Err(format!("{path} does not contain `{words}`")) }
}
