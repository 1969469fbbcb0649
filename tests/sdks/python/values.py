"""The table of values in Python's types. test_values.py has the protocol."""

import sys
from dataclasses import dataclass
from datetime import UTC, date, datetime, time, timedelta, timezone
from decimal import Decimal
from enum import Enum
from typing import Any
from uuid import UUID

from coterie.sync import Client, Map, json_codec
from pydantic import BaseModel


class State(Enum):
    PAID = "PAID"


@dataclass
class Item:
    name: str
    sizes: list[int]
    sold: bool


@dataclass
class File:
    data: bytes


class Payment(BaseModel):
    at: datetime
    state: State


class Order(BaseModel):
    payments: list[Payment]


INSTANT = datetime(2026, 5, 1, 10, 0, 0, 123_000, UTC)
ROWS: dict[str, tuple[Any, Any]] = {
    "text": (str, "grün <😀>"),
    "nothing": (str | None, None),
    "integer": (int, 9_007_199_254_740_993),
    "float": (float, 0.09090909090909091),
    "decimal": (Decimal, Decimal("19.99")),
    "instant": (datetime, INSTANT),
    "time with offset": (datetime, datetime(2026, 5, 1, 12, tzinfo=timezone(timedelta(hours=2)))),
    "day": (date, date(2026, 5, 1)),
    "time of day": (time, time(10, 30)),
    "duration": (timedelta, timedelta(minutes=-90)),
    "UUID": (UUID, UUID("01234567-89ab-4def-8123-456789abcdef")),
    "enum": (State, State.PAID),
    "set": (set[str], {"a"}),
    "map": (dict[int, str], {7: "a"}),
    "bytes": (File, File(b"\x00\xff")),
    "record": (Item, Item("desk", [1, 2], True)),
    "nested": (Order, Order(payments=[Payment(at=INSTANT, state=State.PAID)])),
}


def run(values: Map, action: str, row: str, key: str) -> None:
    kind, value = ROWS[row]
    codec = json_codec(kind)
    if action == "put":
        values.put(key, codec.encode(value))
        return

    entry = values.get(key)
    assert entry
    read = codec.decode(entry.value)
    assert (type(read), read) == (type(value), value), f"read {read!r}"


with Client.from_env() as client:
    for line in sys.stdin:
        try:
            run(client.map("values"), *line.strip().split(","))
            print("ok", flush=True)
        except Exception as error:
            print(repr(f"failed: {error}"), flush=True)
