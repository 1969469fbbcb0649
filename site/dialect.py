"""Translates a page from the Markdown of git hosts into that of Zensical."""

import re
import textwrap
from collections.abc import Callable

TAB_TITLES = {"rust": "Rust", "go": "Go", "python": "Python", "java": "Java", "ts": "TypeScript"}
"""The languages whose blocks are versions of one snippet. A manifest and the command below it are not."""

CODE_BLOCK = re.compile(
    r"^(?P<indent> *)(?P<fence>`{3,})(?P<language>\w*).*?\n(?P=indent)(?P=fence)$", re.MULTILINE | re.DOTALL
)
COMMENT = re.compile(r"^ *<!--.*?--> *$", re.MULTILINE | re.DOTALL)
CODE_SPAN_OR_LINK = re.compile(r'(`+)(?s:.+?)\1|(?P<target>(?<=\]\()[^)\s]+(?=\))|(?<=<img src=")[^"]+)')


def translate(page: str, relink: Callable[[str], str]) -> str:
    """Returns the page with tabs, and with the target that `relink` gives for each link."""
    parts: list[str] = []
    snippet: dict[str, str] = {}
    position = 0
    for block in CODE_BLOCK.finditer(page):
        text = prose(page[position : block.start()], relink)
        position = block.end()

        title = None if block["indent"] else TAB_TITLES.get(block["language"])
        if not snippet or text.strip() or not title or title in snippet:
            parts += [tabs(snippet), text]
            snippet = {}

        if title:
            snippet[title] = block[0]
        else:
            parts.append(indent(textwrap.dedent(block[0])) if block["indent"] else block[0])
    return "".join([*parts, tabs(snippet), prose(page[position:], relink)])


def prose(text: str, relink: Callable[[str], str]) -> str:
    text = COMMENT.sub("", text)
    # Zensical continues a list item only after four spaces.
    text = re.sub(r"^ {2,3}(?=\S)", "    ", text, flags=re.MULTILINE)
    return CODE_SPAN_OR_LINK.sub(lambda found: relink(found[0]) if found["target"] else found[0], text)


def tabs(snippet: dict[str, str]) -> str:
    """Returns a tab for each block, or a single block as it is."""
    if len(snippet) <= 1:
        return "".join(snippet.values())
    # `===!` starts a new set, even directly after another.
    return "\n===!" + "\n\n===".join(f' "{title}"\n\n{indent(block)}' for title, block in snippet.items()) + "\n"


def indent(text: str) -> str:
    return textwrap.indent(text, "    ")
