"""Fixtures: clusters of real sidecars, and a page in Chromium."""

import json
import os
import shutil
import signal
import subprocess
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from urllib.request import ProxyHandler, Request, build_opener

import pytest
from local_cluster import local_cluster
from playwright.sync_api import expect, sync_playwright

ROOT = Path(__file__).resolve().parents[2]
PICTURES_OF_THE_MANUAL = ("healthy", "quorum-lost")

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

    def start(members, **environment):
        cluster = local_cluster(f"--members={members}", "--restart-delay=600s", env=os.environ | environment)
        return [Sidecar(sidecar["api"], sidecar["pid"]) for sidecar in running.enter_context(cluster).sidecars]

    with ExitStack() as running:
        yield start


@pytest.fixture(scope="session")
def browser():
    chromium = shutil.which(os.environ.get("CHROMIUM") or "chromium")
    assert chromium, "Chromium is missing: sudo apt-get install chromium, or set CHROMIUM to its path"

    # No name resolves, so the browser's own services reach nothing.
    flags = [
        "--disable-gpu",
        "--disable-quic",
        "--no-proxy-server",
        "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
    ]
    with sync_playwright() as playwright:
        yield playwright.chromium.launch(executable_path=chromium, args=flags)


@pytest.fixture
def page(browser):
    """A page that fails its test if its script throws."""
    errors = []
    with browser.new_context(viewport={"width": 1040, "height": 600}, locale="en-GB") as context:
        page = context.new_page()
        page.on("pageerror", errors.append)
        yield page
    assert not errors


@pytest.fixture
def picture(page):
    """Saves a picture of the page in target/page. With UPDATE=1, it also rewrites the manual's copy."""

    def save(name):
        path = ROOT / f"target/page/{name}.png"
        page.screenshot(path=path, full_page=True, caret="initial")
        if os.environ.get("UPDATE") and name in PICTURES_OF_THE_MANUAL:
            copy = ROOT / f"docs/images/page-{name}.png"
            subprocess.run(["pngquant", "--force", "--nofs", "--strip", "--output", copy, "128", path], check=True)

    return save
