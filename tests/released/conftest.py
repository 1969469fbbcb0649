"""A cluster of the present sidecar, and the run's last line."""

import subprocess
from collections.abc import Iterator

import pytest

from support import PROGRAMS, environment


@pytest.fixture(scope="module")
def endpoint() -> Iterator[str]:
    """The API of a cluster of one."""
    command = [f"{PROGRAMS}/coterie", "up", "--members=1", "--api-port=0", f"--sidecar={PROGRAMS}/coterie-sidecar"]
    with subprocess.Popen(command, env=environment(), stdout=subprocess.PIPE, text=True) as cluster:
        try:
            assert cluster.stdout is not None
            member = next(line for line in cluster.stdout if line.startswith("member-"))
            assert any(line.startswith("ready") for line in cluster.stdout), "the cluster ended before it was ready"
            yield member.split()[1]
        finally:
            cluster.terminate()


def pytest_unconfigure(config: pytest.Config) -> None:
    if reporter := config.pluginmanager.get_plugin("terminalreporter"):
        passed, failed, errors = (len(reporter.stats.get(outcome, [])) for outcome in ("passed", "failed", "error"))
        print(f"{passed} passed, {failed + errors} failed")
