"""The clock of deadlines. `make test-python` also runs this where the machine seems to have slept for a day."""

import sys
from pathlib import Path

import pytest

from coterie import Deadline


@pytest.mark.skipif(sys.platform != "linux", reason="needs /proc")
def test_the_clock_counts_suspends() -> None:
    assert Deadline(float(Path("/proc/uptime").read_text().split()[0])).is_past()
