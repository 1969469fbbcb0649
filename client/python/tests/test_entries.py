"""Entries that end, additions, transactions, and the handles that count in an entry."""

from __future__ import annotations

from datetime import timedelta
from typing import Any

import pytest

from coterie import Change, Client, Error


async def test_a_wrong_duration_or_type_is_named_as_the_caller_wrote_it(clients: list[Client], name: str) -> None:
    entries, queue = clients[0].map(name), clients[0].group(name).queue("q")
    wrong: Any
    for wrong in (0, -1, 0.05, 400 * 24 * 3_600):
        with pytest.raises(Error, match=f"invalid_argument.*ttl: is {wrong} seconds; give 0.1 seconds"):
            await entries.put("k", "x", ttl=wrong)
    with pytest.raises(Error, match="period: is 0 seconds"):
        await entries.rate_limiter("k", 1, 0).try_acquire()
    with pytest.raises(Error, match="interval: is 0 seconds"):
        await queue.set_schedule("s", interval=0)
    wrong = timedelta(minutes=1)
    with pytest.raises(TypeError, match=r"ttl: must be a number of seconds.*total_seconds"):
        await entries.add("k", ttl=wrong)
    with pytest.raises(TypeError, match="key: must be str, not timedelta"):
        entries.rate_limiter(wrong, 1, 1)
    with pytest.raises(TypeError, match="key: must be str, not int"):
        await entries.put(5, "x")  # type: ignore[arg-type]
    with pytest.raises(TypeError, match="key: must be str, not timedelta"):
        Change.put(wrong, "x")
    with pytest.raises(TypeError, match="period: must be a number of seconds, not None"):
        await entries.rate_limiter("k", 1, None).try_acquire()  # type: ignore[arg-type]
    with pytest.raises(TypeError, match="time_zone: must be str"):
        await queue.set_schedule("s", cron="@daily", time_zone=wrong)
    with pytest.raises(ValueError, match=r'missed: .* give the text "one" or "none"'):
        await queue.set_schedule("s", interval=1, missed=wrong)
