"""The plugin that pytest loads through the package's entry point."""

import asyncio
import time
from collections.abc import Iterator
from functools import partial

import pytest

from ._client import connections_from_env
from .testing import Sidecar

# freezegun replaces every global that is the function itself.
_real_monotonic = partial(time.monotonic)


@pytest.fixture
def coterie_sidecar(monkeypatch: pytest.MonkeyPatch) -> Iterator[Sidecar]:
    """A new, empty Coterie sidecar. Every `Client.from_env()` calls it, also an earlier one or a child process's."""
    # The sidecar's leases run out in real time. Under freezegun, an event loop would never renew them.
    monkeypatch.setattr(asyncio.BaseEventLoop, "time", lambda _: _real_monotonic())
    with Sidecar() as sidecar:
        monkeypatch.setenv("COTERIE_ENDPOINT", sidecar.endpoint)
        monkeypatch.delenv("COTERIE_SOCKET", raising=False)
        _reset_clients(sidecar)
        yield sidecar
        # The clients keep this endpoint, so that work which outlives the test cannot reach a developer's sidecar.
        _reset_clients(sidecar)


def _reset_clients(sidecar: Sidecar) -> None:
    for connection in tuple(connections_from_env):
        connection.reset(sidecar.endpoint)
