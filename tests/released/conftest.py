"""A cluster of the present sidecar, and the run's last line."""

from collections.abc import Iterator

import pytest
from local_cluster import local_cluster

from support import environment


@pytest.fixture(scope="module")
def endpoint() -> Iterator[str]:
    """The API of a cluster of one."""
    with local_cluster("--members=1", env=environment()) as cluster:
        yield cluster.sidecars[0]["api"]


def pytest_unconfigure(config: pytest.Config) -> None:
    if reporter := config.pluginmanager.get_plugin("terminalreporter"):
        passed, failed, errors = (len(reporter.stats.get(outcome, [])) for outcome in ("passed", "failed", "error"))
        print(f"{passed} passed, {failed + errors} failed")
