"""Fixtures: a real cluster for all tests, clients for its three sidecars, and a proxy that injects faults."""

from __future__ import annotations

import os
from collections.abc import AsyncIterator, Iterator
from contextlib import AsyncExitStack
from typing import Any
from uuid import uuid4

import pytest
import pytest_asyncio
from local_cluster import local_cluster
from proxy import Proxy
from support import ROOT

from coterie import Client


@pytest.fixture(scope="session")
def endpoints(sidecars: list[dict[str, Any]]) -> list[str]:
    """The TCP endpoints of the three sidecars."""
    return [sidecar["api"] for sidecar in sidecars]


@pytest.fixture(scope="session")
def sockets(sidecars: list[dict[str, Any]]) -> list[str]:
    """The socket paths of the three sidecars."""
    return [sidecar["socket"] for sidecar in sidecars]


@pytest.fixture(scope="session")
def sidecars() -> Iterator[list[dict[str, Any]]]:
    """Three members, or client sidecars, of a cluster that lives as long as the tests."""
    called = os.environ.get("COTERIE_TEST_SIDECARS") or "members"
    if called not in ("members", "clients"):
        pytest.exit(f"COTERIE_TEST_SIDECARS is `{called}`; use `members` or `clients`", returncode=2)

    with local_cluster("--members=3", f"--clients={3 if called == 'clients' else 0}") as cluster:
        yield cluster.sidecars[-3:]


@pytest_asyncio.fixture
async def clients(endpoints: list[str]) -> AsyncIterator[list[Client]]:
    """One client per sidecar."""
    async with AsyncExitStack() as open_clients:
        yield [await open_clients.enter_async_context(Client(endpoint)) for endpoint in endpoints]


@pytest_asyncio.fixture
async def proxy(endpoints: list[str]) -> AsyncIterator[Proxy]:
    """A fault proxy in front of the first sidecar."""
    async with Proxy(endpoints[0]) as proxy:
        yield proxy


@pytest.fixture
def name() -> str:
    """A primitive name that no other test uses."""
    return f"test-{uuid4()}"


@pytest.fixture
def programs_in_path(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", os.environ.get("COTERIE_BIN") or str(ROOT / "target/debug"))
