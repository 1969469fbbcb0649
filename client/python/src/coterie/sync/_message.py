"""Direct messages to the members of a group."""

import coterie as aio
from coterie.sync._wrap import Field, Handle, StreamIterator, Wrapper, blocking, handle


class Message(Wrapper[aio.Message]):
    """A received message. Its sender waits until you call `reply` or `ack`; see `coterie.Message`."""

    value = Field[bytes]()
    key = Field[str]()
    reply = blocking(aio.Message.reply)
    ack = blocking(aio.Message.ack)


class Receiver(StreamIterator[aio.Receiver, Message]):
    """An iterator over one member's messages; see `coterie.Receiver`."""

    def _wrap(self, item: aio.Message) -> Message:
        return Message(item)


class Messages(Handle[aio.Messages]):
    """A handle for direct messages; see `coterie.Messages`."""

    group = Field[str]()
    send = blocking(aio.Messages.send)
    send_to_leader = blocking(aio.Messages.send_to_leader)
    send_to_owner = blocking(aio.Messages.send_to_owner)
    send_to_all = blocking(aio.Messages.send_to_all)
    receive = handle(aio.Messages.receive, Receiver)
