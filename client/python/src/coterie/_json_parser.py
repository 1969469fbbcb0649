"""Parses JSON, and refuses what `json.loads` would drop or change."""

import json
from collections import Counter
from decimal import Decimal
from typing import Any

from coterie._json_floats import to_float


def _to_dict(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    if len(fields := dict(pairs)) < len(pairs):
        [(key, _)] = Counter(key for key, _ in pairs).most_common(1)
        raise ValueError(
            f"an object has the duplicate key {key!r:.60}; "
            "write distinct keys, or keep the last value with Codec(JSON.encode, json.loads)"
        )
    return fields


# `json.loads` builds a decoder for each call that has an option.
FLOATS = json.JSONDecoder(parse_float=to_float, object_pairs_hook=_to_dict)
DECIMALS = json.JSONDecoder(parse_float=Decimal, object_pairs_hook=_to_dict)


def parse(encoded: bytes | str, decoder: json.JSONDecoder = FLOATS) -> Any:
    """Reads no bytes as `None`."""
    if not encoded:
        return None
    text = encoded if isinstance(encoded, str) else encoded.decode(json.detect_encoding(encoded), "surrogatepass")
    return decoder.decode(text)
