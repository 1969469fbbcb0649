"""The suite's options and the fixtures. Each scenario runs once for each language and kind of sidecar."""

from __future__ import annotations

import subprocess
from collections.abc import AsyncIterator, Iterator
from contextlib import AsyncExitStack
from pathlib import Path
from uuid import uuid4

import pytest
from local_cluster import local_cluster

from cluster import RESTART_DELAY, SIDECARS, Cluster
from languages import BIN, LANGUAGES, SUITE, Language
from sdk import Client, Queue
from table import Stopwatch, rows
from world import SharedDriver, World

KINDS = ["members", "clients"]


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--language", action="append", choices=list(LANGUAGES), help="an SDK to test; default: all")
    parser.addoption("--sidecars", action="append", choices=KINDS, help="the sidecars that it calls; default: both")


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    if "world" in metafunc.fixturenames:
        languages = metafunc.config.getoption("language") or list(LANGUAGES)
        metafunc.parametrize("language", languages, indirect=True, scope="session")
        kinds = metafunc.config.getoption("sidecars") or KINDS
        is_cell = metafunc.definition.get_closest_marker("cell")
        metafunc.parametrize("kind", [kind for kind in kinds if kind == "clients" or not is_cell])


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    """Prints after how long the work has moved, for each language."""
    tables: dict[str, dict[tuple[str, str], str]] = {}
    for report in terminalreporter.getreports("passed"):
        if timed := dict(report.user_properties).get("cell"):
            language, cell, stopwatch = timed
            tables.setdefault(language, {})[cell] = f"{stopwatch.seconds:.1f} s" if stopwatch.seconds else "stays"

    for language, cells in tables.items():
        terminalreporter.write_line("\n" + "\n".join(rows(language, cells)))


@pytest.fixture(scope="session")
def language(request: pytest.FixtureRequest) -> Language:
    chosen = LANGUAGES[request.param]
    if chosen.build:
        subprocess.run(chosen.build, cwd=SUITE / request.param, check=True)
    require(Path(chosen.run[0]))
    return chosen


@pytest.fixture(scope="session")
def cluster(pytestconfig: pytest.Config) -> Iterator[Cluster]:
    clients = SIDECARS if "clients" in (pytestconfig.getoption("sidecars") or KINDS) else 0
    options = [f"--members={SIDECARS}", f"--clients={clients}", f"--restart-delay={RESTART_DELAY}"]
    with local_cluster(*options, sidecar=BIN / "coterie-sidecar") as running:
        yield Cluster(running)


def require(program: Path) -> None:
    if program.is_absolute() and not program.exists():
        pytest.exit(f"there is no {program}: run `cargo build --workspace --bins`, or set COTERIE_BIN", returncode=2)


@pytest.fixture(scope="session")
async def shared_driver(language: Language) -> AsyncIterator[SharedDriver]:
    shared = SharedDriver(language)
    yield shared
    await shared.discard()


@pytest.fixture
async def world(cluster: Cluster, shared_driver: SharedDriver, kind: str) -> AsyncIterator[World]:
    async with AsyncExitStack() as cleanup:
        world = World(cluster, cluster.sidecars(kind), shared_driver.language, await shared_driver.get(), cleanup)
        yield world
        await world.repair()
        await shared_driver.reset()


@pytest.fixture(autouse=True)
def stopwatch(request: pytest.FixtureRequest) -> Stopwatch:
    stopwatch = Stopwatch()
    if cell := request.node.get_closest_marker("cell"):
        request.node.user_properties.append(("cell", (request.node.callspec.params["language"], cell.args, stopwatch)))
    return stopwatch


@pytest.fixture
def name() -> str:
    """A name that no other scenario uses."""
    return f"test-{uuid4()}"


@pytest.fixture
async def here(world: World) -> Client:
    """A client of the first sidecar, over TCP."""
    return await world.connect(world.sidecars[0].api)


@pytest.fixture
async def there(world: World) -> Client:
    """A client of the second sidecar, over its Unix socket."""
    return await world.connect(f"unix:{world.sidecars[1].socket}")


@pytest.fixture
async def queue(here: Client, name: str) -> Queue:
    """The queue `tasks` of a new group, through the first sidecar."""
    await here.group(name).create()
    return here.group(name).queue()
