"""The client for one sidecar."""

from __future__ import annotations

import os
from collections.abc import AsyncIterator
from types import TracebackType
from typing import TYPE_CHECKING, Self, TypeVar
from weakref import WeakSet

from coterie._catalog import LockSummary, MapSummary, QueueSummary
from coterie._connection import Connection
from coterie._entries import PAGE
from coterie._error import Error
from coterie._group import Group
from coterie._group_pages import complete
from coterie._lock import Lock, lock_from_wire
from coterie._map import Map
from coterie._queue import queue_from_wire
from coterie._semaphore import ReadWriteLock, Semaphore
from coterie._status import Status, status_from_wire
from coterie._types import GroupInfo, group_from_wire
from coterie.v1 import coterie_pb2 as v1

if TYPE_CHECKING:
    from opentelemetry.trace import TracerProvider

Page = TypeVar("Page", v1.ListGroupsResponse, v1.ListMapsResponse, v1.ListLocksResponse, v1.ListQueuesResponse)

DEFAULT_ENDPOINT = "http://127.0.0.1:7300"
"""The sidecar's default address."""

connections_from_env: WeakSet[Connection] = WeakSet()
"""The connections to the sidecar that the environment named. The pytest fixture points them at its own."""


def endpoint_from_env() -> str:
    if socket := os.environ.get("COTERIE_SOCKET"):
        return "unix:" + socket.removeprefix("unix:")
    return os.environ.get("COTERIE_ENDPOINT") or DEFAULT_ENDPOINT


class Client:
    """A client for the sidecar at `http://host:port` or `unix:/path`. One client is enough for a whole program.

    The client connects on first use, and reconnects automatically. Each event loop and each forked child that uses it
    gets a connection of its own. If `COTERIE_TOKEN` is set, the client sends it with every request.

    Each call completes within `timeout` seconds, at most 60. Until then it is retried if that can help, and the cluster
    applies a write once.

    With an OpenTelemetry `tracer_provider`, each request inside a span of the application gets a span, and the sidecar
    continues the trace.
    """

    def __init__(
        self, endpoint: str = DEFAULT_ENDPOINT, *, timeout: float = 5.0, tracer_provider: TracerProvider | None = None
    ) -> None:
        self._connection = Connection(endpoint, timeout, tracer_provider)
        if endpoint == endpoint_from_env():
            connections_from_env.add(self._connection)

    @classmethod
    def from_env(cls, *, timeout: float = 5.0, tracer_provider: TracerProvider | None = None) -> Self:
        """Creates a client for this pod's sidecar.

        The address is the socket path in `COTERIE_SOCKET`, else `COTERIE_ENDPOINT`, else `http://127.0.0.1:7300`.
        """
        endpoint = endpoint_from_env()
        if tracer_provider is None:
            # The constructor of a subclass may lack that parameter.
            return cls(endpoint, timeout=timeout)
        return cls(endpoint, timeout=timeout, tracer_provider=tracer_provider)

    @property
    def endpoint(self) -> str:
        """The address of this client's sidecar."""
        return self._connection.endpoint

    def group(self, name: str) -> Group:
        """Returns a handle to the named group. Sends no request."""
        return Group(connection=self._connection, name=name)

    def map(self, name: str) -> Map:
        """Returns a handle to the named map. Sends no request."""
        return Map(connection=self._connection, name=name)

    def lock(self, name: str) -> Lock:
        """Returns a handle to the named lock. Sends no request."""
        return Lock(connection=self._connection, name=name)

    def semaphore(self, name: str, of: int) -> Semaphore:
        """Returns a handle to the named lock as a semaphore with `of` permits. Sends no request."""
        return Semaphore(connection=self._connection, name=name, of=of)

    def read_write_lock(self, name: str) -> ReadWriteLock:
        """Returns a handle to the named lock for many readers or one writer. Sends no request."""
        return ReadWriteLock(connection=self._connection, name=name)

    async def status(self) -> Status:
        """Reads the cluster as this client's sidecar sees it. It works in every state of the sidecar."""
        status = await self._connection.read("ClusterInfo/Status", v1.StatusRequest(), v1.StatusResponse)
        return status_from_wire(status)

    async def groups(self, partition_group: str = "", *, prefix: str = "") -> tuple[GroupInfo, ...]:
        """Lists the groups whose names start with `prefix`, in one partition group or in all.

        The list is sorted by partition group and name. It is read page by page, so it may reflect concurrent changes.
        """
        message = v1.ListGroupsRequest(partition_group=partition_group, prefix=prefix, paged=True)
        groups = []
        async for page in self._pages("Groups/List", message, v1.ListGroupsResponse):
            for item in page.groups:
                try:
                    groups.append(group_from_wire(await complete(self._connection, item)))
                except Error as error:
                    if error.code != "group_unknown":
                        raise
        return tuple(groups)

    async def maps(self, partition_group: str = "", *, prefix: str = "") -> tuple[MapSummary, ...]:
        """Lists maps, like `groups`."""
        message = v1.ListMapsRequest(partition_group=partition_group, prefix=prefix)
        pages = self._pages("Maps/ListMaps", message, v1.ListMapsResponse)
        maps = [item async for page in pages for item in page.maps]
        return tuple(MapSummary(item.name, item.partition_group, item.entries) for item in maps)

    async def locks(self, partition_group: str = "", *, prefix: str = "") -> tuple[LockSummary, ...]:
        """Lists the locks that are held, like `groups`."""
        message = v1.ListLocksRequest(partition_group=partition_group, prefix=prefix)
        pages = self._pages("Locks/ListLocks", message, v1.ListLocksResponse)
        locks = [lock async for page in pages for lock in page.locks]
        return tuple(LockSummary(lock.name, lock.partition_group, lock_from_wire(lock)) for lock in locks)

    async def queues(self, partition_group: str = "", *, group: str = "", prefix: str = "") -> tuple[QueueSummary, ...]:
        """Lists the queues of one group or of all, like `groups`."""
        message = v1.ListQueuesRequest(partition_group=partition_group, group=group, prefix=prefix)
        pages = self._pages("Tasks/ListQueues", message, v1.ListQueuesResponse)
        found = [item async for page in pages for item in page.queues]
        return tuple(QueueSummary(item.name, item.group, item.partition_group, queue_from_wire(item)) for item in found)

    async def _pages(
        self,
        method: str,
        message: v1.ListGroupsRequest | v1.ListMapsRequest | v1.ListLocksRequest | v1.ListQueuesRequest,
        response_type: type[Page],
    ) -> AsyncIterator[Page]:
        message.limit = PAGE
        while True:
            page = await self._connection.read(method, message, response_type)
            yield page
            if not page.more:
                return
            message.after = page.next_after

    async def close(self, *, grace: float | None = None) -> None:
        """Closes the connections, which ends the client's streams, memberships and locks.

        It first cancels the work of leaders and shard owners, and stops workers. It waits for that work, for running
        handlers, and for other tasks to leave the blocks of their locks, so that no successor starts beside them. The
        wait lasts at most `grace` seconds. `None`: the client's timeout.
        """
        await self._connection.close(grace)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self.close()
