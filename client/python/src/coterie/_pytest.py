"""The plugin that pytest loads through the package's entry point."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import ExitStack

import pytest

from ._client import connections_from_env
from .testing import Sidecar


@pytest.fixture
def coterie_sidecar(monkeypatch: pytest.MonkeyPatch) -> Iterator[Sidecar]:
    """A new, empty Coterie sidecar. Every `Client.from_env()` calls it, also an earlier one or a child process's."""
    with Sidecar() as sidecar, ExitStack() as restore:
        monkeypatch.setenv("COTERIE_ENDPOINT", sidecar.endpoint)
        monkeypatch.delenv("COTERIE_SOCKET", raising=False)

        for connection in tuple(connections_from_env):
            restore.callback(connection.point_at, connection.endpoint)
            connection.point_at(sidecar.endpoint)
        yield sidecar
