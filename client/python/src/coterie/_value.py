"""The values of entries, tasks, messages and replies."""

Value = bytes | bytearray | memoryview | str
"""Text is sent as UTF-8. Values are read back as bytes."""

REASON_LENGTH_MAX = 1_024
"""The characters of an error's text that are sent. The sidecar keeps fewer."""


def to_bytes(value: Value, field: str = "value") -> bytes:
    """Encodes a value. Rejects `None`, which protobuf would turn into an empty value."""
    if type(value) is bytes:
        return value
    if isinstance(value, str):
        return value.encode()
    if isinstance(value, bytes | bytearray | memoryview):
        return bytes(value)
    fix = 'pass b"" for an empty value' if value is None else "serialize it first, for example with json.dumps"
    raise TypeError(f"{field}: must be bytes or str, not {type(value).__name__}; {fix}")


def check_text(field: str, text: object) -> None:
    """Rejects anything but text, for which protobuf's error would name no field."""
    if not isinstance(text, str):
        raise TypeError(f"{field}: must be str, not {type(text).__name__}; convert it with str()")


def key_to_wire(key: str) -> str:
    """Rejects by name what protobuf would reject without one. It accepts UTF-8 in `bytes`, and `None` as no key."""
    if not isinstance(key, str) and not isinstance(key, bytes | None):
        check_text("key", key)
    return key


def reason_to_wire(text: str) -> str:
    return text[:REASON_LENGTH_MAX].encode(errors="replace").decode()
