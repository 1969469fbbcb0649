"""The plugin that pytest loads through the package's entry point."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from .testing import Sidecar


@pytest.fixture
def coterie_sidecar(monkeypatch: pytest.MonkeyPatch) -> Iterator[Sidecar]:
    """A new, empty Coterie sidecar. `Client.from_env()` finds it, also in child processes."""
    with Sidecar() as sidecar:
        monkeypatch.setenv("COTERIE_ENDPOINT", sidecar.endpoint)
        monkeypatch.delenv("COTERIE_SOCKET", raising=False)
        yield sidecar
