"""Direct messages to members of a group, and their answers."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from dataclasses import dataclass, field

from coterie._connection import Connection
from coterie._error import Error
from coterie._handle import Handle
from coterie._resume import Resumed
from coterie._stream import Stream
from coterie._types import MemberId
from coterie._value import Value, to_bytes
from coterie.v1 import coterie_pb2 as v1


@dataclass(frozen=True, kw_only=True)
class Messages(Handle):
    """Messages from any application to members of a group, and their answers, under a `name` that both sides have
    agreed on. They go from sidecar to sidecar, and are neither replicated nor stored.
    """

    group: str

    async def send(self, member: MemberId, value: Value) -> bytes | None:
        """Gives a message of up to 1 MiB to a member, and waits for its answer; `None`: it said no more than that it
        has it.

        `member_unknown`, `not_receiving`, `member_unreachable`: the member did not get it. After any other error it may
        have got it, and a message that is sent again is another message.
        """
        if not member:
            raise ValueError("member: 0 is nobody")
        return await self._send(member, to_bytes(value))

    async def send_to_leader(self, value: Value) -> bytes | None:
        """The same to whoever leads; waits until somebody does."""
        return await self._send(0, to_bytes(value))

    async def send_to_all(self, value: Value) -> dict[MemberId, bytes | None | Error]:
        """The same to all members, up to 256 at once: what each of them answered, or why it did not, in the order of
        joining."""
        encoded = to_bytes(value)
        message = v1.GetGroupRequest(group=self.group, partition_group=self.partition_group)
        group = await self.connection.read("Groups/Get", message, v1.Group)

        places = asyncio.Semaphore(256)  # half of what a sidecar takes

        async def answer(member: int) -> bytes | None | Error:
            try:
                async with places:
                    return await self._send(member, encoded)
            except Error as error:
                return error

        members = [member.id for member in group.members]
        answers = await asyncio.gather(*map(answer, members))
        return {MemberId(member): answer for member, answer in zip(members, answers, strict=True)}

    async def _send(self, member: int, value: bytes) -> bytes | None:
        message = v1.SendRequest(
            group=self.group, partition_group=self.partition_group, member=member, connection=self.name, value=value
        )
        answer = await self.connection.once("Messages/Send", message, v1.SendResponse)
        return answer.reply if answer.HasField("reply") else None

    def receive(self, member: MemberId) -> Receiver:
        """Becomes the receiver of a member that joined through this client's sidecar, when it is first asked for a
        message. One that was there before ends."""
        return Receiver(self, member)


@dataclass(frozen=True, slots=True)
class Message:
    """A message that waits for an answer. Answering fails with `message_unknown` if nobody waits for it any more."""

    value: bytes
    """What was sent."""
    _id: int = field(repr=False)
    _connection: Connection = field(repr=False)

    async def reply(self, value: Value | None) -> None:
        """Answers it, now or later. `None` is the same as `ack`."""
        await self._answer(v1.ReplyRequest(message=self._id, value=None if value is None else to_bytes(value)))

    async def ack(self) -> None:
        """Says no more than that it was received."""
        await self._answer(v1.ReplyRequest(message=self._id))

    async def _answer(self, message: v1.ReplyRequest) -> None:
        await self._connection.once("Messages/Reply", message, v1.ReplyResponse)


class Receiver(Resumed[v1.ReceiveResponse, Message]):
    """What comes for a member under one name.

    Begins again by itself after a broken connection. Ends once the member has left, or another receives for it; fails
    with `member_unknown` if it never was a member there.
    """

    ends = frozenset({"member_unknown", "group_unknown"})

    def __init__(self, messages: Messages, member: MemberId) -> None:
        super().__init__(messages.connection)
        self._messages = messages
        self._member = member

    def _open(self) -> Stream[v1.ReceiveResponse]:
        messages = self._messages
        message = v1.ReceiveRequest(
            group=messages.group,
            partition_group=messages.partition_group,
            member=self._member,
            connection=messages.name,
        )
        return self._connection.open("Messages/Receive", message, v1.ReceiveResponse)

    def _take(self, said: v1.ReceiveResponse) -> Iterable[Message]:
        if said.WhichOneof("kind") == "message":
            yield Message(said.message.value, said.message.message, self._connection)
        else:
            self._over = True
