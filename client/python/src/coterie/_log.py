"""The SDK's log."""

import json
import logging

log = logging.getLogger("coterie")


def quoted(value: object) -> str:
    """Quotes a name or other text, so that it adds no field and no line to the log."""
    return json.dumps(str(value), ensure_ascii=False)
