"""What a sidecar of a release lacks, and no fallback can replace."""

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


@pytest.mark.sidecar_up_to(12)
async def test_halts_exclusive_schedules_and_fenced_reads_are_refused_and_not_ignored(
    queue: Queue, here: Client, name: str
) -> None:
    guard = await here.lock(name).acquire()
    for call in (
        queue.configure(halt_on_dead_letter=True),
        queue.set_schedule("tick", 0, interval_ms=1_000, forbid_overlap=True),
        here.map(name).fenced(guard["fence"]).get_fenced("checkpoint"),
    ):
        with fails("not_in_this_version"):
            await call
