"""Each page reads the same in Zensical's dialect of Markdown as on a git host, and its code fits a laptop's window."""

import re
from collections.abc import Iterator
from pathlib import Path

import pytest
from bs4 import BeautifulSoup, Tag
from markdown_it import MarkdownIt
from playwright.sync_api import Browser, Page

import navigation

TREE = Path(__file__).resolve().parents[1]
PAGES = navigation.pages(navigation.read(TREE))

WINDOW_PIXELS = 1280
UNWRAPPED_COLUMNS = 120
MEASURE_BLOCKS = """blocks => blocks.map(block => {
    // A tab that is not chosen would have no size.
    block.closest(".tabbed-block")?.style.setProperty("display", "block");
    const text = block.textContent;
    const hiddenPixels = block.scrollWidth - block.clientWidth;
    const {right, height} = block.getBoundingClientRect();
    block.style.whiteSpace = "pre";
    return {text, hiddenPixels, right, wraps: block.getBoundingClientRect().height < height};
})"""


@pytest.fixture(scope="module")
def window(browser: Browser, site: str) -> Iterator[Page]:
    """One window for all pages. Style sheets alone decide the widths, and pages load much faster without scripts."""
    with browser.new_page(base_url=site, java_script_enabled=False) as page:
        page.set_viewport_size({"width": WINDOW_PIXELS, "height": 800})
        yield page


def html_path(path: str) -> str:
    return re.sub(r"\.md$", ".html", path.replace("README", "index"))


def outline(page: Tag) -> list[str]:
    """Returns the text of each heading, item, cell, emphasis and piece of code, and then all words."""
    elements = page.select("h1, h2, h3, h4, li, th, td, em, strong, code")
    return [f"{element.name}: {' '.join(element.text.split())}" for element in elements] + page.text.split()


@pytest.mark.parametrize("path", PAGES)
def test_a_page_reads_as_on_a_git_host(path: str) -> None:
    hosted = BeautifulSoup(MarkdownIt().enable("table").render((TREE / path).read_text()), "html.parser")

    built = TREE / "target/site" / html_path(path)
    (article,) = BeautifulSoup(built.read_text(), "html.parser").select("article")
    for addition in article.select(".headerlink, .tabbed-labels"):
        addition.decompose()

    assert outline(article) == outline(hosted)
    assert not article.select("[src*='//']"), "the page loads something from another host"
    for image in article.select("img"):
        assert (built.parent / str(image["src"])).is_file()


@pytest.mark.parametrize("path", [path for path in PAGES if "```" in (TREE / path).read_text()])
def test_code_fits_the_window_and_only_very_long_lines_wrap(window: Page, path: str) -> None:
    window.goto(html_path(path))
    blocks = window.locator("article pre > code").evaluate_all(MEASURE_BLOCKS)
    assert blocks
    for block in blocks:
        longest_line = max(block["text"].expandtabs(4).splitlines(), key=len)
        assert block["hiddenPixels"] == 0, longest_line
        assert 0 < block["right"] <= WINDOW_PIXELS, longest_line
        assert not block["wraps"] or len(longest_line) > UNWRAPPED_COLUMNS, longest_line
