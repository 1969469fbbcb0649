"""Typed values as JSON."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Literal

import pytest

from coterie import JSON, json_codec
from coterie._value import to_bytes


@dataclass
class Order:
    item: str
    price: float = 0
    state: Literal["new", "paid"] = "new"
    parts: list[Order] = field(default_factory=list)
    counts: dict[str, int] | None = None


def test_a_dataclass_comes_back_as_it_was_sent() -> None:
    order, codec = Order("desk", 1.5, "paid", [Order("leg")], {"legs": 4}), json_codec(Order)
    assert codec.decode(to_bytes(codec.encode(order))) == order
    assert codec.decode(b'{"item": "desk", "price": 2, "added": true}') == Order("desk", 2.0)
    assert JSON.decode(b"") is None


@pytest.mark.parametrize(
    ("encoded", "reason"),
    [
        (b"{}", "item"),
        (b"[]", "value: must be Order, not list"),
        (b'{"item": "a", "parts": [{"item": 1}]}', r"value.parts\[0\].item: must be str, not int"),
        (b'{"item": "a", "price": true}', "value.price"),
        (b'{"item": "a", "state": "lost"}', "value.state"),
        (b'{"item": "a", "counts": {"legs": "4"}}', "value.counts"),
    ],
)
def test_a_value_of_another_type_is_rejected_with_its_path(encoded: bytes, reason: str) -> None:
    with pytest.raises((TypeError, ValueError), match=reason):
        json_codec(Order).decode(encoded)


def test_a_type_without_a_json_form_is_rejected_at_once() -> None:
    with pytest.raises(TypeError, match="cannot read"):
        json_codec(list[bytes])
    with pytest.raises(TypeError, match="RAW"):
        JSON.encode(b"bytes")
