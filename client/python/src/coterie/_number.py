"""The number in a map entry."""

import codecs
import re

from coterie._error import Error
from coterie.map_event import Entry


def number_in(entry: Entry | None) -> int:
    """Reads a number. As the sidecar does, it accepts what shells and editors add."""
    if entry is None or not (text := entry.value.removeprefix(codecs.BOM_UTF8).strip()):
        return 0
    if not re.fullmatch(rb"[+-]?[0-9]{1,19}", text):
        raise Error("invalid_argument", f"the value of {entry.key!r} is not a decimal number")
    return int(text)
