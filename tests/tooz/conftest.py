"""Starts the sidecar, and counts the results: tooz skips the tests of whatever a driver lacks."""

import socket
from collections import Counter
from collections.abc import Iterator

import pytest
from coterie.testing import Sidecar
from local_cluster import PROGRAMS
from tooz import coordination

PASSING = {"TestAPI": 77, "TestPartitioner": 5}

NOT_APPLICABLE = {
    "test_heartbeat": "the SDK and the sidecar renew all leases, so the application has no heartbeat to call",
    "test_heartbeat_loop": "it runs that heartbeat in a thread",
    "test_timeout": "it expects a live, connected member to expire because it does not call that heartbeat",
    "test_watch_join_group_disappear": "it runs only on the classes of tooz's etcd, memcached and Redis drivers",
}
"""The tests that skip themselves, each with the reason."""


@pytest.fixture(scope="session")
def sidecar() -> Iterator[Sidecar]:
    with Sidecar(PROGRAMS / "coterie-sidecar") as sidecar:
        yield sidecar


@pytest.fixture(autouse=True)
def coordinators(sidecar: Sidecar, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """Points a test at the sidecar, and stops the coordinators that it leaves running."""
    created: list[coordination.CoordinationDriver] = []
    create = coordination.get_coordinator

    def get_coordinator(url: str, member_id: bytes) -> coordination.CoordinationDriver:
        # tooz assumes that nothing listens on port 1. That is certain only for a port which the test holds.
        if "//localhost:1/" in url:
            url = f"coterie://127.0.0.1:{refusing.getsockname()[1]}?timeout=1"
        created.append(create(url, member_id))
        return created[-1]

    monkeypatch.setenv("TOOZ_TEST_URL", sidecar.endpoint.replace("http:", "coterie:"))
    monkeypatch.setattr(coordination, "get_coordinator", get_coordinator)
    with socket.socket() as refusing:
        refusing.bind(("127.0.0.1", 0))
        yield

    for coordinator in created:
        if coordinator.is_started:
            coordinator.stop()


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--check-counts", action="store_true", help="fail unless exactly the expected tests pass")


def pytest_sessionfinish(session: pytest.Session) -> None:
    if not session.config.getoption("--check-counts"):
        return

    reporter = session.config.pluginmanager.get_plugin("terminalreporter")
    passed = dict(Counter(report.nodeid.split("::")[1] for report in reporter.getreports("passed")))
    skipped = sorted(report.nodeid.split("::")[2] for report in reporter.getreports("skipped"))

    reporter.write_line(f"\npassed: {passed}")
    for name in skipped:
        reporter.write_line(f"skipped {name}: {NOT_APPLICABLE.get(name, 'UNEXPECTED')}")
    if passed != PASSING or skipped != sorted(NOT_APPLICABLE):
        reporter.write_line(f"expected to pass {PASSING}, and to skip {sorted(NOT_APPLICABLE)}", red=True)
        session.exitstatus = pytest.ExitCode.TESTS_FAILED
