"""A plugin for the first release's Python tests: they accept any message where they expect a reworded one."""

from typing import Any

import pytest

from excluded.commit_c794394 import PYTHON_MESSAGES


@pytest.fixture(autouse=True)
def accept_reworded_messages(monkeypatch: pytest.MonkeyPatch) -> None:
    raises = pytest.raises

    def lenient(expected: Any, *, match: str | None = None) -> Any:
        return raises(expected, match=None if match in PYTHON_MESSAGES else match)

    monkeypatch.setattr(pytest, "raises", lenient)
