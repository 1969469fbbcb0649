"""The two trees that the tests compare, and how they run programs."""

import os
import re
import subprocess
from collections.abc import Mapping
from pathlib import Path

PRESENT = Path(__file__).parents[2]
CACHE = PRESENT / "target/test-released"
RELEASED = CACHE / "tree"
"""The released commit, as run.sh extracts it."""
PROGRAMS = Path(os.environ["COTERIE_BIN"])
CARGO = os.environ.get("CARGO", "cargo")


def environment(**variables: str) -> dict[str, str]:
    """Returns this process's environment with `variables`, and without the developer's settings for Coterie."""
    kept = {name: value for name, value in os.environ.items() if not name.startswith("COTERIE_")}
    return {**kept, "COTERIE_BIN": str(PROGRAMS), **variables}


def run(*command: str | Path, cwd: Path = PRESENT, env: Mapping[str, str] = {}, stdin: str = "") -> str:
    """Returns the standard output of a command, which must succeed."""
    __tracebackhide__ = True
    done = subprocess.run(
        command, cwd=cwd, env=environment(**env), input=stdin, capture_output=True, text=True, check=False
    )
    if done.returncode != 0:
        line = " ".join(map(str, command))
        raise AssertionError(f"`{line}` exited with {done.returncode}:\n{done.stdout}{done.stderr}")
    return done.stdout


def code_blocks(page: Path, language: str) -> list[str]:
    """Returns the fenced blocks of a Markdown page."""
    return re.findall(rf"```{language}\n(.*?)```", page.read_text(), re.DOTALL)


def table_rows(page: Path) -> list[list[str]]:
    """Returns the cells of every table row of a Markdown page, without backticks."""
    rows = [line for line in page.read_text().splitlines() if line.startswith("|")]
    return [[cell.strip().replace("`", "") for cell in row.split("|")[1:-1]] for row in rows]
