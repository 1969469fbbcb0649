"""The SDK in application servers, greenlets and pools of processes."""

from __future__ import annotations

import asyncio
import os
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

import pytest
from support import until_waiting

from coterie import Client

HERE, PROGRAMS = Path(__file__).parent, Path(sys.executable).parent

GUNICORN = "gunicorn --bind fd://{fd} --no-control-socket"
UWSGI = "pyuwsgi --http-socket fd://{fd} --master --need-app --module web_app:wsgi"
SERVERS = [
    pytest.param(f"{GUNICORN} --workers 2 web_app:wsgi", id="gunicorn sync"),
    pytest.param(f"{GUNICORN} --workers 2 --preload web_app:wsgi", id="gunicorn sync preloaded"),
    pytest.param(f"{GUNICORN} --threads 2 web_app:wsgi", id="gunicorn gthread"),
    pytest.param(f"{GUNICORN} --threads 2 --preload web_app:wsgi", id="gunicorn gthread preloaded"),
    pytest.param(f"{GUNICORN} -k gevent web_app:wsgi", id="gunicorn gevent"),
    pytest.param(f"{GUNICORN} -k gevent --preload web_app:wsgi", id="gunicorn gevent preloaded"),
    pytest.param("uvicorn --fd {fd} --lifespan off web_app:asgi", id="uvicorn"),
    pytest.param(f"{GUNICORN} -k uvicorn.workers.UvicornWorker --preload web_app:asgi", id="uvicorn preloaded"),
    pytest.param(f"{UWSGI} --threads 2 --lazy-apps", id="uwsgi"),
    pytest.param(f"{UWSGI} --processes 2", id="uwsgi preloaded"),
    pytest.param(f"{UWSGI} --processes 2 --py-call-uwsgi-fork-hooks", id="uwsgi preloaded with hooks"),
]


@contextmanager
def started(*command: str | Path, **options: Any) -> Iterator[subprocess.Popen[bytes]]:
    """Runs a program, and kills it with its children at the end."""
    with subprocess.Popen(command, cwd=HERE, process_group=0, **options) as program:
        try:
            yield program
        finally:
            with suppress(ProcessLookupError):
                os.killpg(program.pid, signal.SIGKILL)


async def get(address: tuple[str, int], path: str) -> bytes:
    reader, writer = await asyncio.open_connection(*address)
    writer.write(f"GET /{path} HTTP/1.0\r\nHost: localhost\r\n\r\n".encode())
    response = await reader.read()
    writer.close()
    return response.partition(b"\r\n\r\n")[2]


@pytest.mark.parametrize("server", SERVERS)
async def test_requests_wait_for_a_lock_side_by_side(clients: list[Client], name: str, server: str) -> None:
    environment = {**os.environ, "COTERIE_ENDPOINT": clients[1].endpoint, "COTERIE_SOCKET": "", "NAME": name}
    with socket.create_server(("127.0.0.1", 0)) as listener:
        program, *arguments = server.format(fd=listener.fileno()).split()
        with started(PROGRAMS / program, *arguments, env=environment, pass_fds=[listener.fileno()]):
            address, lock = listener.getsockname(), clients[0].lock(name)
            async with lock.acquire(ttl=60):
                requests = []
                for waiting in (1, 2):
                    requests.append(asyncio.create_task(get(address, "count")))
                    await until_waiting(lock, waiting)
            assert await asyncio.gather(*requests) == [b"1", b"2"]
            assert [await get(address, "count-async") for _ in range(2)] == [b"3", b"4"]


@pytest.mark.parametrize("library", ["gevent", "eventlet"])
def test_a_call_blocks_only_its_greenlet(endpoints: list[str], name: str, library: str) -> None:
    command = [sys.executable, str(HERE / "green_program.py"), library, endpoints[0], name]
    ran = subprocess.run(command, capture_output=True, text=True, timeout=50, check=False)
    assert (ran.returncode, ran.stdout.split()) == (0, ["timeout", "yields", "renewed", "greenlet", "logged"]), (
        ran.stderr
    )


def test_without_patches_a_call_in_the_main_greenlet_lets_the_others_run(endpoints: list[str], name: str) -> None:
    program = (
        "import gevent, sys; from coterie import sync\n"
        "latch = sync.Client(sys.argv[1]).map(sys.argv[2]).latch('open', 1)\n"
        "gevent.spawn(latch.count_down); latch.wait()"
    )
    subprocess.run([sys.executable, "-c", program, endpoints[0], name], timeout=50, check=True)


@pytest.mark.parametrize(
    ("style", "method"), [("sync", "fork"), ("asyncio", "fork"), ("sync", "spawn"), ("sync", "forkserver")]
)
async def test_a_handler_uses_and_ends_a_pool_of_processes(
    clients: list[Client], name: str, style: str, method: str
) -> None:
    group = clients[0].group(name)
    await group.create()
    with started(sys.executable, "pool_program.py", style, method, clients[1].endpoint, name) as worker:
        assert [await group.queue("files").typed().call(number) for number in (1, 2)] == [1, 2]
        worker.terminate()
        assert await asyncio.to_thread(worker.wait) == 0
