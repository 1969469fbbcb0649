"""What one scenario has: the cluster, drivers, clients and proxies."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from contextlib import AsyncExitStack
from dataclasses import dataclass, field
from pathlib import Path

from proxy import Proxy

from cluster import Cluster, Sidecar
from fake_sidecar import FakeSidecar
from languages import Language
from protocol import Driver, Json
from sdk import Client

TIMEOUT_MS = 20_000
"""The timeout of a call. It outlasts an election and a restart on a busy machine."""


class SharedDriver:
    """One process for all scenarios of a language, because starting one takes longer than most scenarios."""

    def __init__(self, language: Language) -> None:
        self.language = language
        self._driver: Driver | None = None

    async def get(self) -> Driver:
        self._driver = self._driver or await Driver.start(self.language.run)
        return self._driver

    async def reset(self) -> None:
        """Readies the process for the next scenario. If it has crashed or hangs, only this scenario fails."""
        try:
            driver = await self.get()
            assert driver.is_running, "the driver has exited"
            await driver.reset()
        except AssertionError:
            await self.discard()
            raise

    async def discard(self) -> None:
        if self._driver:
            await self._driver.kill()
        self._driver = None


@dataclass
class World:
    cluster: Cluster
    sidecars: list[Sidecar]
    """The three members or client sidecars that the SDK calls."""
    language: Language
    driver: Driver
    _cleanup: AsyncExitStack
    _proxies: list[Proxy] = field(default_factory=list)
    _has_outage: bool = False
    _drained: list[Sidecar] = field(default_factory=list)

    async def connect(self, endpoint: str, *, timeout_ms: int = TIMEOUT_MS) -> Client:
        return await Client.connect(self.driver, endpoint, timeout_ms)

    async def spawn(self, endpoint: str | None = None, *, command: Sequence[str | Path] | None = None) -> Client:
        """Returns a client in a process of its own, to pause or kill. Default: the third sidecar."""
        driver = await Driver.start(command or self.language.run)
        self._cleanup.push_async_callback(driver.kill)
        return await Client.connect(driver, endpoint or self.sidecars[2].api, TIMEOUT_MS)

    async def proxied(self, *, timeout_ms: int = TIMEOUT_MS) -> tuple[Client, Proxy]:
        """Returns a client that reaches the third sidecar through a proxy."""
        proxy = await self._cleanup.enter_async_context(Proxy(self.sidecars[2].api))
        self._proxies.append(proxy)
        return await self.connect(proxy.endpoint, timeout_ms=timeout_ms), proxy

    async def faked(self) -> tuple[Client, FakeSidecar]:
        fake = await self._cleanup.enter_async_context(FakeSidecar())
        return await self.connect(fake.endpoint), fake

    def pause(self, sidecar: Sidecar) -> None:
        self._has_outage = True
        sidecar.pause()

    def kill(self, sidecar: Sidecar) -> None:
        self._has_outage = True
        sidecar.kill()

    def drain(self, sidecar: Sidecar) -> asyncio.Task[Json]:
        """Calls the preStop hook of a pod that stops."""
        self._drained.append(sidecar)
        return asyncio.create_task(sidecar.http("POST", "/v1/sidecar/drain"))

    async def repair(self) -> None:
        """Ends all faults of sidecars and connections."""
        for proxy in self._proxies:
            proxy.restore()
        while self._drained:
            self.kill(self._drained.pop())
        if self._has_outage:
            await self.cluster.recover()
            self._has_outage = False
