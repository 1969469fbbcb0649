"""The base class of the handles to groups, maps, locks, queues and messages."""

from dataclasses import dataclass, field, replace
from typing import Self

from coterie._connection import Connection
from coterie._request_id import RequestId


@dataclass(frozen=True, kw_only=True)
class Handle:
    """Names a primitive in the cluster. Creating a handle sends no request and holds nothing."""

    connection: Connection = field(repr=False)
    name: str
    partition_group: str = ""
    """The partition group that stores the primitive. Empty: the cluster's default."""
    request: RequestId | None = None

    def in_partition_group(self, partition_group: str) -> Self:
        """Returns a handle with the same name in another partition group."""
        return replace(self, partition_group=partition_group)

    def with_request(self, request: RequestId) -> Self:
        """Returns a handle for retrying the one write that failed with the code `unknown`.

        Pass `Error.request`, and the cluster applies the write once. Do not use the handle for other writes.
        """
        return replace(self, request=request)


@dataclass(frozen=True, kw_only=True)
class GroupPart(Handle):
    """Names a queue or the messages of a group."""

    group: str

    @classmethod
    def _of(cls, group: Handle, name: str, request: RequestId | None = None) -> Self:
        connection, partition_group = group.connection, group.partition_group
        return cls(connection=connection, partition_group=partition_group, group=group.name, name=name, request=request)
