"""Messages to members, and their replies."""

from __future__ import annotations

import asyncio

import pytest

from protocol import Failure, Like, Stream, fails, until
from sdk import Client, Member, Message, Messages
from world import World


async def registered(sender: Messages, member: Member, receiver: Stream[Message]) -> Stream[Message]:
    """Waits until a message reaches the receiver, and acknowledges that message."""

    async def is_received() -> bool:
        try:
            assert await sender.send(member["id"], "ready?") is None
        except Failure as failure:
            assert failure.code == "not_receiving"
            return False
        return True

    async def acknowledge() -> None:
        message = await receiver.next()
        assert message["value"] == "ready?"
        await message.reply(None)

    await asyncio.gather(until(is_received, True), acknowledge())
    return receiver


async def test_members_receive_messages_and_reply(here: Client, there: Client, name: str) -> None:
    first, second, deaf = await here.group(name).join(), await there.group(name).join(), await here.group(name).join()
    chat = there.group(name).messages("chat")
    of_first = await registered(chat, first, here.group(name).messages("chat").receive(first["id"]))
    of_second = await registered(chat, second, chat.receive(second["id"]))

    asking = chat.send_to_leader("who leads?")
    message = await of_first.next()
    await message.reply("I do")
    assert (message["value"], await asking) == ("who leads?", "I do")

    counting = chat.send_to_all("count")
    await (await of_second.next()).reply("2")
    await (await of_first.next()).reply("1")
    assert await counting == [
        {"member": first["id"], "reply": "1"},
        {"member": second["id"], "reply": "2"},
        {"member": deaf["id"], "error": Like(code="not_receiving")},
    ]


async def test_a_receiver_ends_with_its_member(here: Client, name: str) -> None:
    member, chat = await here.group(name).join(), here.group(name).messages("chat")
    receiver = await registered(chat, member, chat.receive(member["id"]))
    await member.leave()
    assert await receiver is None
    for call in (chat.send(member["id"], "still there?"), chat.receive(member["id"])):
        with fails("member_unknown"):
            await call


async def test_a_message_that_may_have_arrived_is_not_sent_again(world: World, here: Client, name: str) -> None:
    client, proxy = await world.proxied()
    member, chat = await here.group(name).join(), client.group(name).messages("chat")
    receiver = await registered(chat, member, here.group(name).messages("chat").receive(member["id"]))
    sending = chat.send(member["id"], "once")
    assert (await receiver.next())["value"] == "once"
    proxy.reset()
    with pytest.raises(Failure, match=r"^(unknown|disconnected) "):
        await sending
    await registered(chat, member, receiver)
