"""The processes that faults hit, and calls to them."""

from __future__ import annotations

import signal
import subprocess
from collections.abc import Iterable, Sequence
from contextlib import closing, suppress
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from typing import Any, Protocol

import psutil

from pod import HOST, PATIENCE


class Victim(Protocol):
    def send(self, number: signal.Signals) -> None: ...

    def restart(self) -> None:
        """Follows a signal that ends the process, and returns when a new process runs."""


def http(port: int, path: str, method: str = "GET", body: str | None = None, timeout: float = 5) -> str | None:
    """Returns the body of a successful response."""
    with suppress(OSError, HTTPException), closing(HTTPConnection(HOST, port, timeout=timeout)) as connection:
        connection.request(method, path, body)
        response = connection.getresponse()
        return response.read().decode() if response.status == 200 else None
    return None


def send_to_all(processes: Iterable[psutil.Process], number: signal.Signals) -> None:
    for process in processes:
        with suppress(psutil.NoSuchProcess):
            process.send_signal(number)


class Daemon:
    """A child process with a log file. It has its own session, so that Ctrl-C reaches only its owner."""

    def __init__(self, command: Sequence[str | Path], log: Path, **options: Any) -> None:
        self._command, self._log, self._options = command, log, options
        self._start()

    def _start(self) -> None:
        with self._log.open("ab") as log:
            self.process = subprocess.Popen(
                self._command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True, **self._options
            )

    def check_alive(self) -> None:
        assert self.process.poll() is None, f"a process has exited with {self.process.returncode}: see {self._log}"

    def send(self, number: signal.Signals) -> None:
        self.check_alive()
        self.process.send_signal(number)

    def restart(self) -> None:
        self.process.wait(PATIENCE)
        self._start()

    def close(self) -> None:
        self.process.kill()
        self.process.wait()
