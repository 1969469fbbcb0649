"""What the build accepts and rejects, with a manual of a few pages."""

import re
import subprocess
from pathlib import Path

import pytest
from bs4 import BeautifulSoup

FILES = {
    "README.md": "# Front\n",
    "docs/README.md": "# Index\n\n## Start\n\n- [Guide](guide.md)\n- [Architecture](../ARCHITECTURE.md)\n",
    "ARCHITECTURE.md": "# Architecture\n\n## Design pages\n\n| Subject | Pages |\n|---|---|\n"
    "| State | [log](docs/design/log.md) |\n",
    "docs/guide.md": "# Guide\n",
    "docs/design/log.md": "# Log\n",
}


def build(tree: Path, changes: dict[str, str]) -> subprocess.CompletedProcess[str]:
    for path, text in (FILES | changes).items():
        (tree / path).parent.mkdir(parents=True, exist_ok=True)
        (tree / path).write_text(text)
    script = Path(__file__).with_name("build.sh")
    return subprocess.run([script, tree], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)


def guide(tree: Path, text: str, others: dict[str, str] | None = None) -> BeautifulSoup:
    done = build(tree, {"docs/guide.md": f"# Guide\n\n{text}", **(others or {})})
    assert done.returncode == 0, done.stdout
    return BeautifulSoup((tree / "target/site/docs/guide.html").read_text(), "html.parser")


def blocks(*languages: str) -> str:
    return "".join(f"<!-- prints: a -->\n```{language}\na\n\n\tb\n```\n\n" for language in languages)


@pytest.mark.parametrize(
    ("path", "text", "message"),
    [
        ("docs/new.md", "# New\n", "omits docs/new.md: link it in docs/README.md"),
        ("docs/design/new.md", "# New\n", 'omits docs/design/new.md: link it under "Design pages"'),
        ("docs/README.md", FILES["docs/README.md"] + "- [Gone](gone.md)\n", "lists docs/gone.md"),
        ("ARCHITECTURE.md", "# Architecture\n", 'no table of links under "Design pages"'),
        ("docs/guide.md", "[a](gone.md)\n", "docs/guide.md links gone.md"),
        ("docs/guide.md", "[a](design/log.md#gone)\n", "anchor does not exist"),
        ("docs/guide.md", "[a](../src/gone.rs)\n", "links ../src/gone.rs"),
        ("docs/guide.md", "![a](gone.png)\n", "links gone.png"),
    ],
    ids=["omitted", "omitted design", "listed but gone", "no table", "page", "anchor", "source", "image"],
)
def test_a_fault_fails_the_build(tmp_path: Path, path: str, text: str, message: str) -> None:
    done = build(tmp_path, {path: text})
    assert done.returncode != 0
    assert message in re.sub(r"\x1b\[[0-9;]*m", "", done.stdout)
    assert not (tmp_path / "target/site").exists()


def test_only_consecutive_versions_of_a_snippet_become_tabs(tmp_path: Path) -> None:
    text = blocks("console", "rust", "go", "python", "java", "ts", "go", "python")
    text += "Then:\n\n" + blocks("rust", "yaml", "sh")
    page = guide(tmp_path, text)

    sets = [[label.text for label in labels.select("label")] for labels in page.select(".tabbed-labels")]
    assert sets == [["Rust", "Go", "Python", "Java", "TypeScript"], ["Go", "Python"]]
    assert [code.text for code in page.select("pre code")] == ["a\n\n\tb\n"] * 11


def test_a_linked_source_file_is_part_of_the_site(tmp_path: Path) -> None:
    page = guide(tmp_path, "[file](../.ci/run.sh) and `f[T](../.ci/run.sh)`\n", {".ci/run.sh": "echo '<b>'\n"})
    assert [code.text for code in page.select("article code")] == ["f[T](../.ci/run.sh)"]

    (link,) = page.select("article p a")
    source = BeautifulSoup((tmp_path / "target/site/docs" / str(link["href"])).read_text(), "html.parser")
    assert [code.text for code in source.select("pre code")] == ["echo '<b>'\n"]
