"""Fixtures: the site on loopback, and a page in Chromium."""

import os
import threading
from collections.abc import Iterator
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest
from playwright.sync_api import Browser, Page, expect, sync_playwright

expect.set_options(timeout=30_000)


@pytest.fixture(scope="session")
def tree() -> Path:
    return Path(__file__).resolve().parents[1]


@pytest.fixture(scope="session")
def site(tree: Path) -> Iterator[str]:
    """The site's URL. It has a path, as on a host that serves several projects."""
    with ThreadingHTTPServer(("127.0.0.1", 0), partial(SimpleHTTPRequestHandler, directory=tree / "target")) as server:
        threading.Thread(target=server.serve_forever).start()
        yield f"http://127.0.0.1:{server.server_port}/site/"
        server.shutdown()


@pytest.fixture(scope="session")
def browser() -> Iterator[Browser]:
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
def page(browser: Browser, site: str) -> Iterator[Page]:
    """A page that fails its test if a script throws, or a request fails or leaves the site."""
    faults: list[object] = []
    with browser.new_context(base_url=site, viewport={"width": 1400, "height": 900}) as context:
        context.on("weberror", lambda error: faults.append(error.error))
        context.on("request", lambda request: None if request.url.startswith(site) else faults.append(request))
        context.on("response", lambda response: None if response.status < 400 else faults.append(response))
        yield context.new_page()
    assert not faults
