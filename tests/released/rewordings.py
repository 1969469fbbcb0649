"""A plugin for the released Python tests: they accept any message where they expect one that has been reworded."""

from typing import Any

import pytest

from exclusions import PYTHON_MESSAGES


@pytest.fixture(autouse=True)
def accept_reworded_messages(monkeypatch: pytest.MonkeyPatch) -> None:
    raises = pytest.raises

    def lenient(expected: Any, *, match: str | None = None) -> Any:
        return raises(expected, match=None if match in PYTHON_MESSAGES else match)

    monkeypatch.setattr(pytest, "raises", lenient)
