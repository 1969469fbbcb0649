"""Writes values as the JSON that all SDKs read. docs/reference/values.md has the forms."""

import dataclasses
import json
import re
from collections import deque
from collections.abc import Callable, Mapping, Set
from datetime import date, time, timedelta
from decimal import Decimal
from enum import Enum
from functools import lru_cache
from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network
from pathlib import PurePath
from types import NoneType
from typing import Any
from uuid import UUID
from zoneinfo import ZoneInfo

from coterie._json_pydantic import is_field_type, is_model, model_adapter
from coterie._json_round_trip import CACHED_CLASSES_MAX
from coterie._json_times import format_duration

TEXT_TYPES = (UUID, Decimal, PurePath, ZoneInfo, IPv4Address, IPv6Address, IPv4Network, IPv6Network)
"""`str` writes these, and their constructors read them."""
SCALAR_TYPES = (str, int, float, bool, NoneType)

_FORMS: list[tuple[type | tuple[type, ...], Callable[[Any], Any]]] = [
    (Enum, lambda member: member.value),
    ((date, time), lambda moment: moment.isoformat()),
    (timedelta, format_duration),
    (TEXT_TYPES, str),
    (Mapping, dict),
    # Equal sets have equal bytes in every process.
    (Set, lambda items: sorted(items, key=repr)),
    ((deque, bytes, bytearray), list),
]
_SCALAR_KEY_END = re.compile(r':(?<=[-+."0-9uls][0-9el]":)(?:(?<=[0-9]":)|(?<="true":|"null":)|(?<="false":))')
"""Finds a key that may be the text of a number, a `bool` or `None`. The first lookbehind rules out most keys fast."""


def to_json(value: Any) -> str:
    if isinstance(value, (bytes, bytearray)):
        raise _no_form(value)
    try:
        text = _encode(value)
    except TypeError:
        # The encoder has no hook for keys. Few values need this walk.
        text = _encode(_with_scalar_keys(value))

    # The encoder writes both 1 and "1" as "1", and a reader keeps only the last.
    if _SCALAR_KEY_END.search(text):
        _check_keys(text)
    return text


def _form(value: Any) -> Any:
    """Converts one level of a value that `json` does not know."""
    if isinstance(value, Decimal) and not value.is_finite():
        raise ValueError(f"value: JSON has no {value}; use None in its place")
    if (convert := _converter(value.__class__)) is None:
        raise _no_form(value)
    return convert(value)


@lru_cache(CACHED_CLASSES_MAX)
def _converter(kind: Any) -> Callable[[Any], Any] | None:
    # The SDK's handles have this method, because a handler may return one.
    if hasattr(kind, "_json_value"):
        return lambda handle: handle._json_value()
    if is_model(kind):
        return model_adapter(kind).write
    if dataclasses.is_dataclass(kind):
        names = [field.name for field in dataclasses.fields(kind)]
        return lambda value: {name: getattr(value, name) for name in names}

    convert = next((convert for kinds, convert in _FORMS if issubclass(kind, kinds)), None)
    return model_adapter(kind).write if convert is None and is_field_type(kind) else convert


def _no_form(value: Any) -> TypeError:
    return TypeError(f"value: {type(value).__name__} has no JSON form; pass another codec, such as RAW")


def _with_scalar_keys(value: Any) -> Any:
    if isinstance(value, SCALAR_TYPES):
        return value
    if isinstance(value, list | tuple):
        return [_with_scalar_keys(item) for item in value]
    if isinstance(value, dict):
        return _unique([(_scalar_key(key), _with_scalar_keys(item)) for key, item in value.items()])
    return _with_scalar_keys(_form(value))


def _scalar_key(key: Any) -> Any:
    if not isinstance(form := _with_scalar_keys(key), SCALAR_TYPES):
        raise TypeError(f"value: {type(key).__name__} cannot be a key in JSON; use a list of pairs")
    return form


def _unique(pairs: list[tuple[Any, Any]]) -> dict[Any, Any]:
    if len(fields := dict(pairs)) < len(pairs):
        raise ValueError("value: two keys have the same text in JSON; use keys of one type")
    return fields


_check_keys = json.JSONDecoder(object_pairs_hook=_unique).decode
# Other languages cannot read NaN.
_encode = json.JSONEncoder(separators=(",", ":"), allow_nan=False, default=_form).encode
