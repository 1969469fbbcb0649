"""Fixtures: a real cluster for all tests, clients for its three sidecars, and a proxy that injects faults."""

from __future__ import annotations

import os
import subprocess
from collections.abc import AsyncIterator, Iterator
from contextlib import AsyncExitStack
from pathlib import Path
from uuid import uuid4

import pytest
import pytest_asyncio
from support import ROOT, FaultProxy

from coterie import Client


@pytest.fixture(scope="session")
def endpoints(sidecars: list[list[str]]) -> list[str]:
    """The TCP endpoints of the three sidecars."""
    return [endpoint for _, endpoint, *_ in sidecars]


@pytest.fixture(scope="session")
def sockets(sidecars: list[list[str]]) -> list[str]:
    """The socket paths of the three sidecars."""
    return [socket for _, _, socket, *_ in sidecars]


@pytest.fixture(scope="session")
def sidecars() -> Iterator[list[list[str]]]:
    """Name, endpoint and socket of three members, or client sidecars, of a cluster that lives as long as the tests."""
    called = os.environ.get("COTERIE_TEST_SIDECARS") or "members"
    if called not in ("members", "clients"):
        pytest.exit(f"COTERIE_TEST_SIDECARS is `{called}`; use `members` or `clients`", returncode=2)
    prefix, clients = ("client-", 3) if called == "clients" else ("member-", 0)

    programs = Path(os.environ.get("COTERIE_BIN") or ROOT / "target/debug")
    if not (programs / "coterie").exists():
        pytest.exit(f"there is no {programs / 'coterie'}: run `cargo build --bins`, or set COTERIE_BIN", returncode=2)
    sidecar = f"--sidecar={programs / 'coterie-sidecar'}"
    command = [str(programs / "coterie"), "up", "--members=3", f"--clients={clients}", "--api-port=0", sidecar]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as cluster:
        try:
            assert cluster.stdout is not None
            output = []
            for line in cluster.stdout:
                output.append(line)
                if line.startswith("ready"):
                    break
            found = [line.split() for line in output if line.startswith(prefix)]
            assert len(found) == 3, "".join(output)
            yield found
        finally:
            cluster.terminate()


@pytest_asyncio.fixture
async def clients(endpoints: list[str]) -> AsyncIterator[list[Client]]:
    """One client per sidecar."""
    async with AsyncExitStack() as open_clients:
        yield [await open_clients.enter_async_context(Client(endpoint)) for endpoint in endpoints]


@pytest_asyncio.fixture
async def proxy(endpoints: list[str]) -> AsyncIterator[FaultProxy]:
    """A fault proxy in front of the first sidecar."""
    async with FaultProxy(endpoints[0]) as proxy:
        yield proxy


@pytest.fixture
def name() -> str:
    """A primitive name that no other test uses."""
    return f"test-{uuid4()}"
