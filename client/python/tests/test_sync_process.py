"""The synchronous client in a process that forks, gets a signal or exits."""

from __future__ import annotations

import asyncio
import signal
import subprocess
import sys
from pathlib import Path

import pytest
from support import until_waiting

from coterie import Client

PROGRAMS = [sys.executable, str(Path(__file__).with_name("sync_programs.py"))]


@pytest.mark.parametrize(
    ("program", "prints"),
    [
        pytest.param("prefork", "1 3 False forked 4 5", id="children use the client, but not what the parent holds"),
        pytest.param("fork_beside_threads", "True " * 5, id="a fork loses no call of other threads"),
        pytest.param("terminated", "7", id="a signal handler stops a worker gracefully"),
        pytest.param("sharded", "1", id="an exit waits for the last checkpoint of a shard"),
        pytest.param("untidy", "1", id="the exit waits for nothing that is open or stuck"),
    ],
)
def test_a_program_ends_cleanly(endpoints: list[str], name: str, program: str, prints: str) -> None:
    command = [*PROGRAMS, program, endpoints[0], name]
    ran = subprocess.run(command, capture_output=True, text=True, timeout=50, check=False)
    assert (ran.returncode, ran.stderr, ran.stdout.split()) == (0, "", prints.split())


async def test_ctrl_c_cancels_a_blocking_call_and_the_client_still_works(clients: list[Client], name: str) -> None:
    lock = clients[0].lock(name)
    async with lock:
        arguments = [*PROGRAMS, "interrupted", clients[1].endpoint, name]
        program = await asyncio.create_subprocess_exec(*arguments, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        assert program.stdout is not None
        try:
            await until_waiting(lock, 1)
            program.send_signal(signal.SIGINT)
            assert await program.stdout.readline() == b"interrupted 1\n"
            await until_waiting(lock, 0)
            await program.communicate(b"\n")
        finally:
            if program.returncode is None:
                program.kill()
    assert program.returncode == 0
