"""Each row of the table in docs/reference/values.md goes from each SDK to each other, and from a release's SDKs.

Each language has a program with the rows in its own types. It is not the driver, because it must also build with the
released SDK. It reads the lines `put,ROW,KEY` and `check,ROW,KEY`, and answers each with `ok` or with what went wrong.
"""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

import pytest
from coterie.sync import Client
from local_cluster import local_cluster

from languages import BIN, BUILT, LANGUAGES, ROOT, SUITE

pytestmark = pytest.mark.timeout(120, func_only=True)

RELEASE = "eeb1d3f"
SOURCES = ["go/values/main.go", "java/values/ValueTable.java", "python/values.py", "typescript/values.ts"]
ZONES = dict(zip(LANGUAGES, ["Asia/Tokyo", "America/Denver", "Asia/Kolkata", "UTC", "Pacific/Auckland"], strict=True))


def documented_forms() -> dict[str, list[object]]:
    """Returns the JSON forms of each row of the page's table."""
    table = (ROOT / "docs/reference/values.md").read_text().partition("| Value |")[2].partition("\n\n")[0]
    cells = [line.split("|") for line in table.splitlines()[2:]]
    return {row[1].strip(): [json.loads(form) for form in re.findall("`(.*?)`", row[-2])] for row in cells}


FORMS = documented_forms()
ROWS = set(FORMS)
JAVA_ROWS = {"Date", "Timestamp", "sql.Date", "Calendar", "ZonedDateTime", "keys"}
RELEASED_ROWS = {
    "go": ROWS,
    "java": ROWS - {"instant"},
    "python": {"text", "nothing", "integer", "float", "record"},
    "rust": ROWS,
    "typescript": ROWS - {"integer", "set", "map", "bytes"},
}
"""The rows that each released SDK gets back from itself."""


@dataclass
class Program:
    name: str
    process: subprocess.Popen[str]

    def ask(self, action: str, row: str, writer: Program) -> str:
        assert self.process.stdout
        print(f"{action},{row},{writer.name}/{row}", file=self.process.stdin, flush=True)
        answer: str = self.process.stdout.readline()
        assert answer, f"{self.name} has exited"
        return answer.strip()


def faults(writer: Program, reader: Program, rows: set[str]) -> dict[str, str]:
    """Sends the rows, and returns what went wrong with those that did not arrive as they were."""
    assert rows
    answers = {row: writer.ask("put", row, writer) for row in rows}
    answers |= {row: reader.ask("check", row, writer) for row in rows if answers[row] == "ok"}
    return {row: answer for row, answer in answers.items() if answer != "ok"}


def build(language: str, tree: Path) -> list[str | Path]:
    """Builds a language's program with the SDK of this tree, and returns its command."""
    sources, target = tree / "tests/sdks" / language, tree / "target"
    match language:
        case "go":
            subprocess.run(["go", "build", "-o", target / "test-sdks/go-values", "./values"], cwd=sources, check=True)
            return [target / "test-sdks/go-values"]
        case "java":
            subprocess.run([tree / "client/java/build.sh", "values", sources / "values"], check=True)
            classes = f"{target}/java/coterie-client.jar:{target}/java/values"
            return ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", classes, "ValueTable"]
        case "python":
            return ["env", f"PYTHONPATH={tree}/client/python/src", sys.executable, sources / "values.py"]
        case "typescript":
            subprocess.run([tree / "client/typescript/build.sh", sources], check=True)
            return ["node", target / "typescript/driver/values.js"]
        case _:
            # One program stands for both trees, which saves compiling the released SDK.
            codecs = [(each / "client/rust/src/codec.rs").read_text() for each in (tree, ROOT)]
            released, present = (re.findall(r"serde_json::\w+", codec.partition("#[cfg(test)]")[0]) for codec in codecs)
            assert released == present, "Rust's codec has other forms: build the release's"
            return [BIN / "coterie-sdk-values"]


def chosen_languages(config: pytest.Config) -> list[str]:
    return config.getoption("language") or list(LANGUAGES)


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    for side in ("writer", "reader"):
        if side in metafunc.fixturenames:
            metafunc.parametrize(side, chosen_languages(metafunc.config))


@pytest.fixture(scope="module")
def endpoints() -> Iterator[dict[str, str]]:
    """A client sidecar for each language."""
    with local_cluster("--members=1", f"--clients={len(LANGUAGES)}") as cluster:
        yield {language: sidecar["api"] for language, sidecar in zip(LANGUAGES, cluster.sidecars[1:], strict=True)}


def programs(tree: Path, config: pytest.Config, endpoints: dict[str, str]) -> Iterator[dict[str, Program]]:
    with ExitStack() as cleanup:
        started = {}
        for language in chosen_languages(config):
            env = {**os.environ, "COTERIE_ENDPOINT": endpoints[language], "COTERIE_SOCKET": "", "TZ": ZONES[language]}
            command = build(language, tree)
            process = subprocess.Popen(command, env=env, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
            cleanup.callback(cleanup.enter_context(process).kill)
            started[language] = Program(language if tree == ROOT else f"released {language}", process)
        yield started


@pytest.fixture(scope="module")
def present(pytestconfig: pytest.Config, endpoints: dict[str, str]) -> Iterator[dict[str, Program]]:
    yield from programs(ROOT, pytestconfig, endpoints)


@pytest.fixture(scope="module")
def released(pytestconfig: pytest.Config, endpoints: dict[str, str]) -> Iterator[dict[str, Program]]:
    tree = BUILT / RELEASE
    subprocess.run(["tests/released/extract.sh", RELEASE, tree], cwd=ROOT, check=True)
    for source in SOURCES:
        copy = tree / "tests/sdks" / source
        copy.parent.mkdir(exist_ok=True)
        shutil.copy(SUITE / source, copy)
    yield from programs(tree, pytestconfig, endpoints)


def test_each_value_arrives_in_the_type_of_the_reader(present: dict[str, Program], writer: str, reader: str) -> None:
    assert faults(present[writer], present[reader], ROWS) == {}


def test_each_value_has_a_documented_form(present: dict[str, Program], endpoints: dict[str, str], writer: str) -> None:
    with Client(endpoints[writer]) as client:
        for row, forms in FORMS.items():
            assert present[writer].ask("put", row, present[writer]) == "ok"
            entry = client.map("values").get(f"{writer}/{row}")
            assert entry and json.loads(entry.value) in forms


def test_what_the_release_wrote_stays_readable(
    present: dict[str, Program], released: dict[str, Program], writer: str, reader: str
) -> None:
    rows = ROWS | JAVA_ROWS if writer == reader == "java" else ROWS
    readable = rows - faults(released[writer], released[reader], rows).keys()
    if writer == reader:
        assert readable == RELEASED_ROWS[writer] | (rows - ROWS)
    assert faults(released[writer], present[reader], readable) == {}
