"""Writes a Zensical project with the repository's pages and the files that they link: stage.py TREE PROJECT.

A linked source file or directory becomes a page, so the site needs no git host.
"""

import json
import os
import shutil
import sys
from functools import partial
from pathlib import Path
from urllib.parse import urlsplit

import dialect
import navigation

HERE = Path(__file__).resolve().parent
IMAGES = {".png", ".svg"}
LEXERS = {".proto": "protobuf", ".rs": "rust", "": "text"}
"""The lexers that a file's suffix does not name."""
UNSEARCHED = "---\nsearch:\n  exclude: true\nhide: [toc]\n---\n"


class Stage:
    """Copies files of `tree` into `docs`, and follows their links. Paths are relative to both."""

    def __init__(self, tree: Path, docs: Path) -> None:
        self.tree = tree
        self.docs = docs
        self.added: set[Path] = set()
        self.broken_links: list[str] = []

    def add(self, path: Path) -> None:
        if path in self.added:
            return
        self.added.add(path)

        source, copy = self.tree / path, self.docs / staged(path)
        copy.parent.mkdir(parents=True, exist_ok=True)
        if path.suffix in IMAGES:
            shutil.copyfile(source, copy)
        elif path.suffix == ".md":
            copy.write_text(dialect.translate(source.read_text(), partial(self.relink, path)))
        else:
            body = self.listing(path) if source.is_dir() else code_block(source)
            copy.write_text(f"{UNSEARCHED}# `{path}`\n\n{body}\n")

    def relink(self, page: Path, target: str) -> str:
        """Adds the file that a page links, and returns the link to its copy."""
        file, separator, anchor = target.partition("#")
        if not file or urlsplit(target).scheme:
            return target

        # Zensical checks anchors, but overlooks a missing source file.
        path = Path(os.path.normpath(page.parent / file))
        if path.is_absolute() or ".." in path.parts or not (self.tree / path).exists():
            self.broken_links.append(f"{page} links {target}, which is not in the repository")
            return target

        self.add(path)
        return os.path.relpath(staged(path), staged(page).parent) + separator + anchor

    def listing(self, directory: Path) -> str:
        """Returns links to a directory's files. It only names subdirectories, which may hold builds."""
        lines = []
        for entry in sorted((self.tree / directory).glob("[!.]*")):
            if entry.is_dir():
                lines.append(f"- `{entry.name}/`")
            else:
                lines.append(f"- [`{entry.name}`]({self.relink(directory, f'{directory.name}/{entry.name}')})")
        return "\n".join(lines)


def staged(path: Path) -> Path:
    """Returns where a file's copy goes."""
    if path.suffix == ".md" or path.suffix in IMAGES:
        return path
    # Zensical leaves out hidden directories.
    return Path("source", *(part.lstrip(".") for part in path.parent.parts), f"{path.name.lstrip('.')}.md")


def code_block(file: Path) -> str:
    text = file.read_text(errors="replace").rstrip()
    # The fence is longer than those in the file's comments.
    return f"``````{LEXERS.get(file.suffix, file.suffix[1:])}\n{text}\n``````"


def main(tree: Path, project: Path) -> None:
    try:
        sections = navigation.read(tree)
    except navigation.NavigationError as error:
        sys.exit(str(error))

    stage = Stage(tree, project / "docs")
    for page in navigation.pages(sections):
        stage.add(Path(page))
    if stage.broken_links:
        sys.exit("\n".join(stage.broken_links))

    shutil.copytree(HERE / "theme", stage.docs / "theme")
    settings = (HERE / "zensical.yml").read_text()
    (project / "zensical.yml").write_text(f"{settings}\nnav: {json.dumps(sections)}\n")


if __name__ == "__main__":
    main(*map(Path, sys.argv[1:]))
