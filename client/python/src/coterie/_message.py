"""Direct messages to the members of a group, and their replies."""

import asyncio
from collections.abc import Iterable
from dataclasses import dataclass, field

from coterie._connection import Connection
from coterie._error import Error
from coterie._group_pages import FIRST_PAGE, complete
from coterie._handle import GroupPart
from coterie._resume import ReconnectingIterator
from coterie._stream import Stream
from coterie._types import MemberId
from coterie._value import Value, check_text, to_bytes
from coterie.v1 import coterie_pb2 as v1


@dataclass(frozen=True, kw_only=True)
class Messages(GroupPart):
    """A handle for direct messages to the members of a group. Any application can send them.

    Messages travel from sidecar to sidecar and are neither replicated nor stored. Senders and receivers must use the
    same `name`.
    """

    async def send(self, member: MemberId, value: Value) -> bytes | None:
        """Sends a message of at most 1 MiB to a member, and returns the reply, or `None` for an acknowledgement.

        After `member_unknown`, `not_receiving` or `member_unreachable`, the message was not delivered. After any other
        error it may have been, and sending it again can deliver it twice.
        """
        if not member:
            raise ValueError("member: 0 is not a member ID; use send_to_leader for the leader")
        return await self._send(member, to_bytes(value))

    async def send_to_leader(self, value: Value) -> bytes | None:
        """Sends a message to the leader, like `send`. If the group has no leader, waits for one."""
        return await self._send(None, to_bytes(value))

    async def send_to_owner(self, key: str, value: Value) -> bytes | None:
        """Sends a message to the owner of a key's shard, like `send`. Waits while the shard has no owner or moves.

        The owner handles it through the `receivers` of `Group.own_shards`.
        """
        check_text("key", key)
        message = v1.SendToOwnerRequest(
            group=self.group, partition_group=self.partition_group, key=key, connection=self.name, value=to_bytes(value)
        )
        response = await self.connection.once("Messages/SendToOwner", message, v1.SendResponse)
        return response.reply if response.HasField("reply") else None

    async def send_to_all(self, value: Value) -> dict[MemberId, bytes | Error | None]:
        """Sends a message to every member, at most 256 at a time. Returns each reply or error, in join order."""
        encoded = to_bytes(value)
        unread = v1.Group(name=self.group, partition_group=self.partition_group, next_page=FIRST_PAGE)
        group = await complete(self.connection, unread)

        permits = asyncio.Semaphore(256)  # half of a sidecar's limit

        async def send_one(member: int) -> bytes | Error | None:
            try:
                async with permits:
                    return await self._send(member, encoded)
            except Error as error:
                return error

        members = [member.id for member in group.members]
        replies = await asyncio.gather(*map(send_one, members))
        return {MemberId(member): reply for member, reply in zip(members, replies, strict=True)}

    async def _send(self, member: int | None, value: bytes) -> bytes | None:
        message = v1.SendRequest(
            group=self.group, partition_group=self.partition_group, member=member, connection=self.name, value=value
        )
        response = await self.connection.once("Messages/Send", message, v1.SendResponse)
        return response.reply if response.HasField("reply") else None

    def receive(self, member: MemberId) -> Receiver:
        """Returns a receiver for a member that joined through this client's sidecar.

        The first wait for a message registers it, which ends any earlier receiver of that member and name.
        """
        return Receiver(self, member)


@dataclass(frozen=True, slots=True)
class Message:
    """A received message. Its sender waits until you call `reply` or `ack`.

    Both fail with `message_unknown` if the sender has stopped waiting.
    """

    value: bytes
    """The message's payload."""
    _id: int = field(repr=False)
    _connection: Connection = field(repr=False)
    key: str = ""
    """The key of a message from `Messages.send_to_owner`; empty for any other."""
    _shard: int = field(default=0, repr=False)
    _token: int = field(default=0, repr=False)

    async def reply(self, value: Value | None) -> None:
        """Sends a reply. You may keep the message and reply later. `None` is the same as `ack`."""
        await self._respond(v1.ReplyRequest(message=self._id, value=None if value is None else to_bytes(value)))

    async def ack(self) -> None:
        """Acknowledges the message without a reply."""
        await self._respond(v1.ReplyRequest(message=self._id))

    async def _respond(self, message: v1.ReplyRequest) -> None:
        await self._connection.once("Messages/Reply", message, v1.ReplyResponse)


class Receiver(ReconnectingIterator[v1.ReceiveResponse, Message]):
    """An async iterator over one member's messages, returned by `Messages.receive`.

    It reconnects automatically, and ends when the member leaves or another receiver replaces it. It fails with
    `member_unknown` if the member is not known when the receiver first registers.
    """

    ends = frozenset({"member_unknown", "group_unknown"})

    def __init__(self, messages: Messages, member: MemberId) -> None:
        super().__init__(messages.connection)
        self._messages = messages
        self._member = member

    async def _register(self) -> None:
        """Registers the receiver ahead of the first wait, in one attempt."""
        stream = self._stream = self._open()
        if not await stream.opened():
            await stream.next()

    def _open(self) -> Stream[v1.ReceiveResponse]:
        messages = self._messages
        message = v1.ReceiveRequest(
            group=messages.group,
            partition_group=messages.partition_group,
            member=self._member,
            connection=messages.name,
        )
        return self._connection.open("Messages/Receive", message, v1.ReceiveResponse)

    def _decode(self, response: v1.ReceiveResponse) -> Iterable[Message]:
        if response.WhichOneof("kind") == "message":
            sent = response.message
            yield Message(sent.value, sent.message, self._connection, sent.key, sent.shard, sent.token)
        else:
            self._done = True
