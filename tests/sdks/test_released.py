"""What a sidecar of machine version 7 lacks, and no fallback can replace."""

from __future__ import annotations

import pytest

from protocol import fails, until
from sdk import Client, Queue


@pytest.mark.sidecar_up_to(7)
async def test_shards_and_sequences_are_refused_and_not_ignored(queue: Queue, here: Client, name: str) -> None:
    group = here.group(name)
    for call in (
        group.own_shards(2),
        group.shards(),
        group.watch_shards(),
        group.messages("chat").send_to_owner("key", "hello"),
        queue.submit(sequence="ada"),
    ):
        with fails("not_in_this_version"):
            await call
    assert await here.queues(name) == []
    await until(group.member_ids, [])
