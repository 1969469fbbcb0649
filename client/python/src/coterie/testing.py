"""Runs a real sidecar for the tests of an application. With pytest, ask for the fixture `coterie_sidecar`."""

import json
import os
import subprocess
import threading
from typing import Self

from ._types import Term, Token

__all__ = ["Sidecar", "SidecarError"]


class SidecarError(Exception):
    """The sidecar of a test cannot start, has ended, or has refused a command."""


class Sidecar:
    """An empty cluster of one member, on a free port. It stops with `stop`, its `with` block or this process.

    Its terms and tokens have 16 digits, so a store that keeps only 32 bits of them fails in the test. The
    methods block for a few milliseconds and never wait for the application, so a coroutine may call them.
    """

    endpoint: str
    """The URL of the API. Give it to a child process as `COTERIE_ENDPOINT`."""

    def __init__(self, program: str | os.PathLike[str] | None = None) -> None:
        """Starts `program`, else `COTERIE_SIDECAR`, else `coterie-sidecar` in `PATH`, and waits until it is ready."""
        program = program or os.environ.get("COTERIE_SIDECAR") or "coterie-sidecar"
        command = [program, "dev", "--fixture", "--port", "0"]
        try:
            self._process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0)
        except OSError as error:
            fix = "put coterie-sidecar into PATH, or set COTERIE_SIDECAR to its path"
            raise SidecarError(f"cannot start {program}: {error.strerror}; {fix}") from None

        self._turn = threading.Lock()
        try:
            self.endpoint = self._read("endpoint")
        except BaseException:
            self.stop()
            raise

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()

    def stop(self) -> None:
        """Kills the sidecar. Its data is gone."""
        with self._process:
            self._process.kill()

    def take_lead(self, group: str) -> Term:
        """Makes a rival the leader of a group, and returns its term.

        The leader and the waiting candidates lose their memberships without warning, as after a pause.
        """
        return Term(self._call("take_lead", group))

    def return_lead(self, group: str) -> None:
        """Makes the rival leave the group, so that the next candidate leads."""
        self._call("return_lead", group)

    def take_lock(self, lock: str) -> Token:
        """Makes a rival the holder of a lock, and returns its token.

        The holder loses the lock without warning, and so does each waiter as soon as it gets it.
        """
        return Token(self._call("take_lock", lock))

    def return_lock(self, lock: str) -> None:
        """Makes the rival release the lock."""
        self._call("return_lock", lock)

    def _call(self, command: str, name: str) -> int:
        assert self._process.stdin is not None
        with self._turn:
            if self._process.poll() is not None:
                raise SidecarError("the sidecar has been stopped")
            self._process.stdin.write(json.dumps({"command": command, "name": name}).encode() + b"\n")
            return int(self._read("token"))

    def _read(self, field: str) -> str:
        assert self._process.stdout is not None
        line = self._process.stdout.readline()
        if not line:
            raise SidecarError(f"the sidecar has ended with status {self._process.wait()}; its standard error says why")

        answer: dict[str, str] = json.loads(line)
        if "error" in answer:
            raise SidecarError(answer["error"])
        return answer[field]
