"""The conversion between an application's values and the bytes of tasks and replies."""

from __future__ import annotations

import dataclasses
import json
from collections.abc import Callable
from types import NoneType, UnionType
from typing import Any, Generic, Literal, TypeVar, Union, cast, get_args, get_origin, get_type_hints

from coterie._value import Value, to_bytes

T = TypeVar("T")


@dataclasses.dataclass(frozen=True)
class Codec(Generic[T]):
    """Two functions that convert values to and from bytes. They run on the event loop, so they must not block.

    `JSON` and `RAW` are predefined. For a Pydantic model, use `Codec(Mail.model_dump_json,
    Mail.model_validate_json)`.
    """

    encode: Callable[[T], Value]
    decode: Callable[[bytes], T]


def _to_json(value: Any) -> str:
    # Other languages cannot read NaN.
    return json.dumps(value, separators=(",", ":"), allow_nan=False, default=_fields)


def _fields(value: Any) -> dict[str, Any]:
    if not dataclasses.is_dataclass(value):
        raise TypeError(f"value: {type(value).__name__} has no JSON form; pass another codec, such as RAW")
    return {field.name: getattr(value, field.name) for field in dataclasses.fields(value)}


def _from_json(encoded: bytes) -> Any:
    return json.loads(encoded) if encoded else None


JSON: Codec[Any] = Codec(_to_json, _from_json)
"""JSON without a check of types. A dataclass is sent as an object and read as a `dict`. No bytes are read as `None`."""

RAW: Codec[bytes] = Codec(to_bytes, bytes)
"""Bytes as they are."""


def encode_reply(codec: Codec[T], result: T) -> bytes:
    """Encodes a handler's result. `None` is `null` in JSON, and no bytes for other codecs, which need not know it."""
    if result is None and codec.encode is not _to_json:
        return b""
    return to_bytes(codec.encode(result), "reply")


def json_codec(kind: type[T]) -> Codec[T]:
    """Returns a JSON codec that reads values of this type, and rejects others.

    The type is made of dataclasses, `list`, `dict` with `str` keys, unions, `Literal`, `str`, `int`, `float`, `bool`,
    `None` and `Any`. Fields that a dataclass does not have are ignored, so a producer may add some.
    """
    _check_supported(kind, set())
    return Codec(_to_json, lambda encoded: cast(T, _convert(_from_json(encoded), kind, "value")))


def _field_types(kind: Any) -> dict[str, Any]:
    hints = get_type_hints(kind)
    return {field.name: hints[field.name] for field in dataclasses.fields(kind) if field.init}


def _check_supported(kind: Any, seen: set[Any]) -> None:
    origin, parts = get_origin(kind), get_args(kind)
    if kind in seen or kind in (Any, str, int, float, bool, None, NoneType, list, dict) or origin is Literal:
        return
    if isinstance(kind, type) and dataclasses.is_dataclass(kind):
        seen.add(kind)
        parts = tuple(_field_types(kind).values())
    elif origin not in (list, Union, UnionType) and not (origin is dict and parts[:1] == (str,)):
        raise TypeError(f"json_codec cannot read {kind!r}; pass your own Codec(encode, decode)")
    for part in parts:
        _check_supported(part, seen)


def _convert(value: Any, kind: Any, path: str) -> Any:
    origin, parts = get_origin(kind), get_args(kind)
    if kind is Any or type(value) is kind or (kind is None and value is None) or (origin is Literal and value in parts):
        return value
    if kind is float and type(value) is int:
        return float(value)
    if origin is list and isinstance(value, list):
        return [_convert(item, parts[0], f"{path}[{index}]") for index, item in enumerate(value)]
    if origin is dict and isinstance(value, dict):
        return {key: _convert(item, parts[1], f"{path}.{key}") for key, item in value.items()}
    if isinstance(kind, type) and dataclasses.is_dataclass(kind) and isinstance(value, dict):
        fields = _field_types(kind).items()
        return kind(**{name: _convert(value[name], part, f"{path}.{name}") for name, part in fields if name in value})
    if origin in (Union, UnionType):
        for part in parts:
            try:
                return _convert(value, part, path)
            except (TypeError, ValueError):
                continue
    raise ValueError(f"{path}: must be {kind.__name__ if isinstance(kind, type) else kind}, not {type(value).__name__}")
