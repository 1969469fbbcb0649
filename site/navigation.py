"""Reads the site's navigation from the tables of README.md and ARCHITECTURE.md."""

import re
from pathlib import Path

Navigation = list[dict[str, "str | Navigation"]]
"""Zensical's form: each entry maps a title to a page's path, or to further entries."""

FRONT_PAGE = "README.md"
DESIGN_PAGES = "docs/design/"
REQUIRED = ["ARCHITECTURE.md", "CONTRIBUTING.md", "SECURITY.md", "client/*/README.md", "docs/**/*.md"]


class NavigationError(Exception):
    """The tables and the pages disagree."""


def read(tree: Path) -> Navigation:
    """Returns a section for each row of the README's table, and one for the design pages."""
    design: Navigation = [
        {subject: [{title[0].upper() + title[1:]: page} for title, page in links]}
        for subject, links in table(tree / "ARCHITECTURE.md", "Design pages")
    ]

    # A page has one place, and that of a design page is among the others.
    placed = {DESIGN_PAGES, *pages(design)}
    navigation: Navigation = [{"Overview": FRONT_PAGE}]
    for subject, links in table(tree / FRONT_PAGE, "Documentation"):
        section: Navigation = []
        for title, target in links:
            if target not in placed:
                placed.add(target)
                section.append({title: directory(tree, target) if target.endswith("/") else target})
        navigation.append({subject: section})
    navigation.append({"Design": design})

    check(tree, set(pages(navigation)))
    return navigation


def pages(navigation: Navigation) -> list[str]:
    """Returns the paths of all pages."""
    values = (value for entry in navigation for value in entry.values())
    return [page for value in values for page in ([value] if isinstance(value, str) else pages(value))]


def table(page: Path, heading: str) -> list[tuple[str, list[tuple[str, str]]]]:
    """Returns the rows below a heading, each as its first cell and the titles and files of its links."""
    section = page.read_text().partition(f"\n## {heading}\n")[2].partition("\n## ")[0]
    rows = re.findall(r"^\| ([^|]+) \|(.*\]\(.*)", section, re.MULTILINE)
    if not rows:
        raise NavigationError(f'{page.name} has no table of links under "{heading}"')
    return [(subject, re.findall(r"\[([^]]+)\]\(([^)#]+)", links.replace("`", ""))) for subject, links in rows]


def directory(tree: Path, path: str) -> Navigation:
    """Returns the pages of a directory, titled by their names."""
    return [{page.stem: path + page.name} for page in sorted((tree / path).glob("*.md"))]


def check(tree: Path, listed: set[str]) -> None:
    required = {page.relative_to(tree).as_posix() for pattern in REQUIRED for page in tree.glob(pattern)}
    problems = [f"the navigation lists {page}, which does not exist" for page in listed if not (tree / page).is_file()]
    for page in required - listed:
        place = '"Design pages" in ARCHITECTURE.md' if page.startswith(DESIGN_PAGES) else '"Documentation" in README.md'
        problems.append(f"the navigation omits {page}: link it under {place}")
    if problems:
        raise NavigationError("\n".join(sorted(problems)))
