"""The client of one sidecar."""

from __future__ import annotations

import os
from collections.abc import AsyncIterator
from types import TracebackType
from typing import Self, TypeVar

from coterie._catalog import LockSummary, MapSummary, QueueSummary
from coterie._connection import Connection
from coterie._group import Group
from coterie._lock import Lock, lock_from_wire
from coterie._map import PAGE, Map
from coterie._queue import queue_from_wire
from coterie._types import GroupInfo, group_from_wire
from coterie.v1 import coterie_pb2 as v1

Page = TypeVar("Page", v1.ListGroupsResponse, v1.ListMapsResponse, v1.ListLocksResponse, v1.ListQueuesResponse)

DEFAULT_ENDPOINT = "http://127.0.0.1:7300"
"""Where the sidecar of this pod listens when nothing else is said."""


class Client:
    """A client of the sidecar at `http://host:port` or `unix:/path`. One for the whole program.

    It connects at first use and again after it broke, and belongs to the event loop of its first use. Every call ends
    within `timeout` seconds, at most 60; until then it is repeated if that can help, and a write is applied once.
    """

    def __init__(self, endpoint: str = DEFAULT_ENDPOINT, *, timeout: float = 5.0) -> None:
        self._connection = Connection(endpoint, timeout)

    @classmethod
    def from_env(cls, *, timeout: float = 5.0) -> Self:
        """A client of this pod's sidecar: `COTERIE_SOCKET` (a path) if set, else `COTERIE_ENDPOINT`, else
        `http://127.0.0.1:7300`. As every client it shows `COTERIE_TOKEN`, if that is set."""
        if socket := os.environ.get("COTERIE_SOCKET"):
            return cls("unix:" + socket.removeprefix("unix:"), timeout=timeout)
        return cls(os.environ.get("COTERIE_ENDPOINT") or DEFAULT_ENDPOINT, timeout=timeout)

    @property
    def endpoint(self) -> str:
        """Where this client looks for its sidecar."""
        return self._connection.endpoint

    def group(self, name: str) -> Group:
        """A handle of the group of this name. Asks nothing of the cluster."""
        return Group(connection=self._connection, name=name)

    def map(self, name: str) -> Map:
        """A handle of the map of this name. Asks nothing of the cluster."""
        return Map(connection=self._connection, name=name)

    def lock(self, name: str) -> Lock:
        """A handle of the lock of this name. Asks nothing of the cluster."""
        return Lock(connection=self._connection, name=name)

    async def groups(self, partition_group: str = "", *, prefix: str = "") -> tuple[GroupInfo, ...]:
        """The groups whose names begin with `prefix`, in one partition group or in all, by partition group and name.
        They are read in pages, so concurrent changes may show."""
        message = v1.ListGroupsRequest(partition_group=partition_group, prefix=prefix)
        pages = self._pages("Groups/List", message, v1.ListGroupsResponse)
        groups = [group async for page in pages for group in page.groups]
        # An older sidecar ignores the prefix.
        return tuple(group_from_wire(group) for group in groups if group.name.startswith(prefix))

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
        answer: type[Page],
    ) -> AsyncIterator[Page]:
        message.limit = PAGE
        while True:
            page = await self._connection.read(method, message, answer)
            yield page
            if not page.more:
                return
            message.after = page.next_after

    async def close(self) -> None:
        """Ends all that it has open, memberships too."""
        await self._connection.close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self.close()
