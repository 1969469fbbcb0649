"""The conversion between an application's values and the bytes of tasks and replies."""

import dataclasses
from collections.abc import Callable
from typing import Any, overload

from coterie._json_parser import parse
from coterie._json_reader import TypedJson
from coterie._json_writer import to_json
from coterie._value import Value, to_bytes


@dataclasses.dataclass(frozen=True)
class Codec[T]:
    """Two functions that convert values to and from bytes. They run on the event loop, so they must not block.

    `JSON` and `RAW` are predefined, and `json_codec` returns the codec of a type.
    """

    encode: Callable[[T], Value]
    decode: Callable[[bytes], T]


JSON: Codec[Any] = Codec(to_json, parse)
"""JSON without types. It writes like `json_codec`, but reads a model as a `dict`, and no bytes as `None`."""

RAW: Codec[bytes] = Codec(to_bytes, bytes)
"""Bytes as they are."""


def encode_reply[T](codec: Codec[T], result: T) -> bytes:
    """Encodes a handler's result. `None` is `null` in JSON, and no bytes for other codecs, which need not know it."""
    is_json = codec.encode is to_json or isinstance(getattr(codec.encode, "__self__", None), TypedJson)
    if result is None and not is_json:
        return b""
    return to_bytes(codec.encode(result), "reply")


@overload
def json_codec[T](kind: type[T]) -> Codec[T]: ...
@overload
def json_codec(kind: object) -> Codec[Any]: ...
def json_codec(kind: object) -> Codec[Any]:
    """Returns a JSON codec that reads values of this type, and rejects others.

    The type is made of Pydantic models, dataclasses, `TypedDict`, `NamedTuple`, collections, unions, `Literal`, `Enum`,
    the types of `datetime`, `UUID`, `Decimal`, paths, IP addresses, `str`, `int`, `float`, `bool`, `None` and `Any`. A
    class may also have fields of `bytes`. Fields that a class does not have are ignored, so a producer may add some.
    """
    typed = TypedJson(kind)
    return Codec(typed.encode, typed.decode)
