"""Zensical has another dialect of Markdown than git hosts. Each page must read the same in both."""

import re
from pathlib import Path

import pytest
from bs4 import BeautifulSoup, Tag
from markdown_it import MarkdownIt

import navigation

TREE = Path(__file__).resolve().parents[1]


def outline(page: Tag) -> list[str]:
    """Returns the text of each heading, item, cell, emphasis and piece of code, and then all words."""
    elements = page.select("h1, h2, h3, h4, li, th, td, em, strong, code")
    return [f"{element.name}: {' '.join(element.text.split())}" for element in elements] + page.text.split()


@pytest.mark.parametrize("path", navigation.pages(navigation.read(TREE)))
def test_a_page_reads_as_on_a_git_host(path: str) -> None:
    hosted = BeautifulSoup(MarkdownIt().enable("table").render((TREE / path).read_text()), "html.parser")

    built = TREE / "target/site" / re.sub(r"\.md$", ".html", path.replace("README", "index"))
    (article,) = BeautifulSoup(built.read_text(), "html.parser").select("article")
    for addition in article.select(".headerlink, .tabbed-labels"):
        addition.decompose()

    assert outline(article) == outline(hosted)
    assert not article.select("[src*='//']"), "the page loads something from another host"
