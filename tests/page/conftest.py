"""Fixtures: clusters of real sidecars, and a page in Chromium."""

import json
import os
import signal
import subprocess
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from urllib.request import ProxyHandler, Request, build_opener

import pytest
from playwright.sync_api import expect, sync_playwright

TARGET = Path(__file__).resolve().parents[2] / "target"

expect.set_options(timeout=30_000)


@dataclass
class Sidecar:
    url: str
    pid: int

    def call(self, method, path, **body):
        request = Request(f"{self.url}/v1/{path}", json.dumps(body).encode(), method=method)
        with build_opener(ProxyHandler({})).open(request, timeout=30) as response:
            return json.load(response)

    def join(self, group, **metadata):
        return self.call("POST", f"groups/{group}/members", metadata=metadata, ttl_ms=300_000)["member"]["id"]

    def kill(self):
        os.kill(self.pid, signal.SIGKILL)


@pytest.fixture
def start():
    """Starts a cluster whose killed members stay down, and returns its sidecars."""
    program = Path(os.environ.get("COTERIE_BIN") or TARGET / "debug") / "coterie"

    def start(members, **environment):
        command = [program, "up", f"--members={members}", "--api-port=0", "--restart-delay=600s"]
        process = subprocess.Popen(command, stdout=subprocess.PIPE, text=True, env=os.environ | environment)
        running.enter_context(process)
        running.callback(process.terminate)
        rows = []
        for line in process.stdout:
            if line.startswith("ready"):
                column = next(row for row in rows if row[:1] == ["MEMBER"]).index("PID")
                return [Sidecar(row[1], int(row[column])) for row in rows if row and row[0].startswith("member-")]
            rows.append(line.split())
        pytest.fail(f"the cluster did not start: {rows}")

    with ExitStack() as running:
        yield start


@pytest.fixture(scope="session")
def browser():
    # No name resolves, so the browser's own services reach nothing.
    flags = [
        "--disable-gpu",
        "--disable-quic",
        "--no-proxy-server",
        "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
    ]
    with sync_playwright() as playwright:
        yield playwright.chromium.launch(executable_path=os.environ["CHROMIUM"], args=flags)


@pytest.fixture
def page(browser):
    """A page that fails its test if its script throws."""
    errors = []
    with browser.new_context(viewport={"width": 1040, "height": 600}, locale="en-GB") as context:
        page = context.new_page()
        page.on("pageerror", lambda error: errors.append(error))
        yield page
    assert not errors


@pytest.fixture
def picture(page):
    """Saves a picture of the page in target/page."""
    return lambda name: page.screenshot(path=TARGET / f"page/{name}.png", full_page=True, caret="initial")
