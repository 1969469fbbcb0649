"""The FastAPI example, and the SDK among FastAPI's threads and event loops."""

import os
import subprocess
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import pytest
from fastapi import FastAPI
from fastapi.testclient import TestClient
from support import ROOT

from coterie import Client, sync


@pytest.mark.timeout(180)
@pytest.mark.usefixtures("programs_in_path")
def test_the_example_passes_its_own_tests() -> None:
    command = [sys.executable, "-m", "pytest", "-p", "no:cacheprovider", "-p", "no:asyncio"]
    subprocess.run(command, cwd=ROOT / "examples/fastapi", env={**os.environ, "BOOKING_INTERVAL_MS": "20"}, check=True)


def test_a_client_of_the_module_serves_a_test_client_with_a_loop_for_each_request(
    endpoints: list[str], name: str
) -> None:
    app, client = FastAPI(), Client(endpoints[0])

    @app.post("/visits")
    async def visit() -> int:
        async with client.lock(name):
            return await client.map(name).counter("visits").add()

    assert [TestClient(app).post("/visits").json() for _ in range(3)] == [1, 2, 3]


def test_a_dependency_that_ends_in_another_thread_releases_its_own_share(endpoints: list[str], name: str) -> None:
    semaphore = sync.Client(endpoints[0]).semaphore(name, 2)

    def dependency() -> Iterator[sync.Share]:
        with semaphore as share:
            yield share

    first, second = dependency(), dependency()
    with ThreadPoolExecutor(1) as other:
        shares = other.submit(lambda: next(first)).result(), next(second)
        next(first, None)
        assert [share.is_held() for share in shares] == [False, True]
        other.submit(lambda: next(second, None)).result()
    assert semaphore.get().shares == 0
