"""The JSON forms of bytes. Go writes base64, Pydantic writes UTF-8 text, and all others write a list of numbers.

Some text is both UTF-8 and base64. So a model's field that declares no form neither writes nor reads such text.
"""

import re
from binascii import a2b_base64, b2a_base64
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

from coterie._json_round_trip import InexactError

_BASE64 = re.compile(rb"(?:[A-Za-z0-9+/]{4})*+(?:[A-Za-z0-9+/]{2}(?:==)?|[A-Za-z0-9+/]{3}=?)?")
"""What another SDK's reader decodes. Java needs no padding."""
LIST_SCHEMAS = frozenset({"list", "tuple", "named-tuple", "set", "frozenset", "deque", "any"})


def read_octets(form: str | list[int]) -> bytes:
    """The numbers of an older Java SDK have a sign."""
    if isinstance(form, str):
        return a2b_base64(form, strict_mode=True)
    return bytes([number + 256 if -128 <= number < 0 else number for number in form])


def list_to_bytes(form: Any) -> Any:
    """Leaves every other form as it is."""
    return read_octets(form) if isinstance(form, list) and all(type(item) is int for item in form) else form


@dataclass(frozen=True)
class BytesField:
    """Converts one `bytes` field of a Pydantic model."""

    val_json_bytes: str | None
    ser_json_bytes: str | None
    union_schemas: frozenset[str]
    """The types of the core schemas in the union that the field is a choice of. They compete for its forms."""
    is_input_of_application: bool
    """A validator or an `__init__` gets the form before the field does, and expects Pydantic's text."""

    def read(self, form: Any) -> Any:
        """Runs before Pydantic's validator, which decodes the text that passes."""
        if isinstance(form, str) and self._is_ambiguous(form):
            encoding = self.ser_json_bytes or "base64"
            raise InexactError(
                f"{form!r:.60} may be {encoding} or UTF-8 text; "
                f'set val_json_bytes="{encoding}" or val_json_bytes="utf8" in the config of the model'
            )
        return list_to_bytes(form) if self._has_list_form() else form

    def write(self, value: Any) -> str | list[int]:
        """Keeps text where it is safe, because the model of an earlier SDK reads no list."""
        if not isinstance(value, bytes | bytearray):
            from pydantic_core import PydanticSerializationUnexpectedValue  # noqa: PLC0415

            raise PydanticSerializationUnexpectedValue("Expected `bytes`")  # A union then tries its next choice.
        if self.is_input_of_application or not self._has_list_form():
            return value.decode()

        if self._is_safe_as_text(value):
            with suppress(UnicodeDecodeError):
                return value.decode()
        return list(value)

    def _has_list_form(self) -> bool:
        return self.union_schemas.isdisjoint(LIST_SCHEMAS)

    def _is_ambiguous(self, text: str) -> bool:
        if not text or self.val_json_bytes or self.ser_json_bytes == "utf8":
            return False
        return self.ser_json_bytes is not None or _is_canonical_base64(text)

    def _is_safe_as_text(self, value: bytes | bytearray) -> bool:
        if self.val_json_bytes:
            return self.val_json_bytes == "utf8"
        if "str" in self.union_schemas:
            return False
        # Go skips line breaks in base64.
        return not (value and _BASE64.fullmatch(value.translate(None, b"\r\n")))


def _is_canonical_base64(text: str) -> bool:
    """Only such text can come from an encoder."""
    try:
        return b2a_base64(read_octets(text), newline=False).decode() == text
    except ValueError:
        return False
