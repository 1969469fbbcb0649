"""A wall clock for other processes, which a test can step."""

from __future__ import annotations

import platform
from pathlib import Path

LIBRARY = Path(f"/usr/lib/{platform.machine()}-linux-gnu/faketime/libfaketimeMT.so.1")


class FakeClock:
    """The clock of the processes that run with `variables`. It is so many hours ahead."""

    def __init__(self, folder: Path, *, hours: int) -> None:
        assert LIBRARY.exists(), "libfaketime is missing: sudo apt-get install --no-install-recommends libfaketime"
        self._file = folder / "clock"
        self.variables = {
            "LD_PRELOAD": str(LIBRARY),
            "FAKETIME_TIMESTAMP_FILE": str(self._file),
            "FAKETIME_NO_CACHE": "1",
            "FAKETIME_DONT_FAKE_MONOTONIC": "1",
            "FAKETIME_FORCE_MONOTONIC_FIX": "0",
        }
        self.set(hours=hours)

    def set(self, *, hours: int) -> None:
        following = self._file.with_suffix(".next")
        following.write_text(f"{hours:+}h")
        following.replace(self._file)
