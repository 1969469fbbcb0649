"""Plays the steps of an HTTP recording. `sidecar/tests/http_recording.rs` explains them.

Here the output of a step is JSON, so that a later release can add fields, and `let` takes a path in that JSON.
`forget` drops the variables, because another partition may use the same numbers as IDs.
To record a release: python recording.py SIDECAR <STEPS >recordings/COMMIT.txt
"""

import json
import os
import re
import socket
import subprocess
import sys
import time
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from functools import reduce
from itertools import takewhile
from operator import getitem
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, BinaryIO
from urllib.parse import unquote_to_bytes

HEADERS = ("content-type", "coterie-code", "coterie-retry", "coterie-revision")
TIMEOUT_S = 30
POLL_S = 0.05

CONFIGURATION = """
cluster:
  name: local
  local-member: {name: member-1}
  members: {member-1: {type: persistent, address: "127.0.0.1:%d"}}
data-directory: data
api: {port: %d, socket: socket}
health: {port: %d}
management-group: {type: raft, members: [member-1]}
partition-groups: {data: {type: raft, partitions: 3, members: [member-1]}}
"""
"""Terms and IDs depend on the number of partitions, whose default differs between releases."""


class Player:
    """The open requests and the variables of a recording."""

    def __init__(self, port: int) -> None:
        self.port = port
        self.open: dict[str, BinaryIO] = {}
        self.variables: dict[str, str] = {}
        self.varying: set[str] = set()
        self.last_output: Any = None

    def play(self, steps: Iterable[str]) -> Iterator[tuple[str, Any]]:
        """Yields each step with its masked output, which is `None` if the step reads nothing."""
        for step in steps:
            try:
                output = self.run(re.sub(r"\$(\w+)\$", lambda name: self.variables[name[1]], step))
            except Exception as error:
                raise AssertionError(f"`{step}` failed after {self.last_output}") from error
            if output is not None:
                self.last_output = output
            yield step, self.mask(output)

    def run(self, step: str) -> Any:
        verb, _, rest = step.partition(" ")
        name, _, argument = rest.partition(" ")
        match verb:
            case "" | "#":
                pass
            case "varies":
                self.varying.update(rest.split())
            case "let":
                self.variables[name] = reduce(getitem, argument.split("."), self.last_output)
            case "forget":
                self.variables.clear()
            case "open":
                self.open[name] = self.send(argument)
            case "head":
                return read_head(self.open[name])
            case "event":
                return read_event(self.open[name], argument)
            case "finish":
                return read_response(self.open.pop(name))
            case _:
                return read_response(self.send(step))
        return None

    def send(self, request: str) -> BinaryIO:
        """Sends a request as HTTP/1.0, whose response is not chunked."""
        head, _, text = request.partition(" << ")
        line, *headers = head.split(" | ")
        body = unquote_to_bytes(text)
        lines = [f"{line} HTTP/1.0", "Host: localhost", f"Content-Length: {len(body)}", *headers, "", ""]
        with socket.create_connection(("127.0.0.1", self.port), TIMEOUT_S) as connection:
            connection.sendall("\r\n".join(lines).encode() + body)
            return connection.makefile("rb")  # keeps the connection open

    def mask(self, value: Any, field: str = "") -> Any:
        """Replaces each varying value with its kind. An ID that a variable holds appears as that variable."""
        if isinstance(value, dict):
            return {name: self.mask(item, name) for name, item in value.items()}
        if isinstance(value, list):
            return [self.mask(item, field) for item in value]
        if field not in self.varying or not isinstance(value, str) or value in ("", "0"):
            return value
        kind = "member" if field in ("id", "leader") else field
        names = (f"${name}$" for name, known in self.variables.items() if name.startswith(kind) and known == value)
        return next(names, "NUMBER" if value.isdigit() else "TEXT")


def read_fields(stream: BinaryIO) -> dict[str, str]:
    """Reads lines of `name: value` up to an empty one."""
    lines = takewhile(bool, (line.decode().strip() for line in stream))
    return {name: value for name, _, value in (line.partition(": ") for line in lines)}


def read_head(stream: BinaryIO) -> dict[str, Any]:
    status, headers = int(stream.readline().split()[1]), read_fields(stream)
    return {"status": status, **{name: headers[name] for name in HEADERS if name in headers}}


def read_response(stream: BinaryIO) -> dict[str, Any]:
    with stream:
        head, body = read_head(stream), stream.read()
    is_json = body and head.get("content-type", "").endswith("json")
    return {**head, "body": json.loads(body) if is_json else body.decode("latin-1")}


def read_event(stream: BinaryIO, kind: str) -> Any:
    """Reads the next event whose name starts with `kind`, skipping heartbeats."""
    while fields := read_fields(stream):
        if "event" in fields and fields["event"].startswith(kind):
            return {**fields, "data": json.loads(fields["data"])}
    return "end of stream"


@contextmanager
def start(sidecar: Path) -> Iterator[Player]:
    """Runs a new cluster of one, and yields its player."""
    with ExitStack() as stack:
        listeners = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(3)]
        peer, api, health = (listener.getsockname()[1] for listener in listeners)
    env = {name: value for name, value in os.environ.items() if not name.startswith("COTERIE_")}
    with TemporaryDirectory() as folder:
        Path(folder, "coterie.yaml").write_text(CONFIGURATION % (peer, api, health))
        with subprocess.Popen([sidecar.resolve(), "run", "--config=coterie.yaml"], cwd=folder, env=env) as process:
            try:
                deadline = time.monotonic() + TIMEOUT_S
                while not is_ready(health):
                    assert process.poll() is None, "the sidecar ended before it was ready"
                    assert time.monotonic() < deadline, "the sidecar is not ready"
                    time.sleep(POLL_S)  # waits for a condition
                yield Player(api)
            finally:
                process.kill()


def is_ready(health_port: int) -> bool:
    with suppress(OSError):
        return bool(Player(health_port).run("GET /readyz")["status"] == 200)
    return False


def is_step(line: str) -> bool:
    return not line.startswith("  ")


if __name__ == "__main__":
    with start(Path(sys.argv[1])) as player:
        for step, output in player.play(filter(is_step, sys.stdin.read().splitlines())):
            print(step if output is None else f"{step}\n  {json.dumps(output, separators=(',', ':'))}")
