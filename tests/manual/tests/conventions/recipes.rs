//! Every recipe of another system either says that it has no form here, or links to a snippet that a test checks.

use anyhow::Result;
use coterie_manual::links::{slug, targets};
use coterie_manual::page::{Language, Page};

const TABLES: &str = "docs/guides/coming-from.md";
/// The second cell of a row whose recipe has no form.
const NO_FORM: &str = "none";

/// Returns a link to each section of `page` that has a snippet which is run, and whose output is compared.
fn checked_forms(page: &Page) -> Vec<String> {
    let file = page.path.trim_start_matches("docs/guides/");
    let headings: Vec<_> = page.prose.lines().zip(1..).filter(|(text, _)| text.starts_with('#')).collect();

    let checked = page.steps(Language::Python).filter(|block| block.marker("prints").is_some());
    checked
        .filter_map(|block| headings.iter().rfind(|(_, line)| *line < block.line))
        .map(|(heading, _)| format!("{file}#{}", slug(heading.trim_start_matches('#'))))
        .collect()
}

/// Returns a sentence for each row without a checked form.
fn problems(tables: &Page, guides: &[Page]) -> Vec<String> {
    let checked: Vec<String> = guides.iter().flat_map(checked_forms).collect();

    let mut problems = Vec::new();
    for row in tables.prose.lines().filter(|text| text.starts_with("| ") && !text.starts_with("| Recipe |")) {
        let cell = row.split('|').nth(2).unwrap_or_default().trim();
        let links = targets(cell);
        if links.is_empty() && cell != NO_FORM {
            problems.push(format!("neither a link to a form nor `{NO_FORM}`: {row}"));
        }
        for (_, target) in links.iter().filter(|(_, target)| !checked.contains(target)) {
            problems.push(format!("{target} has no Python snippet with the marker `prints`: {row}"));
        }
    }
    problems
}

#[test]
fn every_form_in_the_tables_has_a_checked_snippet() -> Result<()> {
    let problems = problems(&Page::read(TABLES)?, &Page::manual()?);
    assert!(problems.is_empty(), "{}", problems.join("\n"));
    Ok(())
}

#[test]
fn a_row_is_reported_unless_its_form_is_run_and_checked() {
    let sections = "## Empty\n## Unchecked\n```python\na\n```\n## Good\n<!-- prints: a -->\n```python\na\n```\n";
    let guides = [
        Page::parse("docs/guides/run.md", &format!("<!-- run -->\n{sections}")),
        Page::parse("docs/guides/not-run.md", sections),
    ];
    let count = |cell: &str| problems(&Page::parse(TABLES, &format!("| a | {cell} | |\n")), &guides).len();

    assert_eq!(count(NO_FORM), 0);
    assert_eq!(count("[a](run.md#good)"), 0);
    for cell in ["[a](run.md#empty)", "[a](run.md#unchecked)", "[a](not-run.md#good)", "a lock"] {
        assert_eq!(count(cell), 1, "{cell}");
    }
}
