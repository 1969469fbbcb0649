"""The forms of ISO 8601 that other SDKs use, and that the standard library lacks."""

import re
from datetime import datetime, timedelta
from decimal import Decimal
from zoneinfo import ZoneInfo

# Java may give each part a sign. Pydantic writes 365 days as a year.
_DURATION = re.compile(r"(-?)P(?=.)(?:(\d+)Y)?(?:(-?\d+)D)?(?:T(?=.)(?:(-?\d+)H)?(?:(-?\d+)M)?(?:(-?[\d.]+)S)?)?")
_SECONDS_OF_PARTS = (365 * 86_400, 86_400, 3_600, 60, 1)


def format_duration(duration: timedelta) -> str:
    """Writes no days, whose length depends on a calendar for some readers."""
    length = abs(duration)
    hours, minutes = length.days * 24 + length.seconds // 3_600, length.seconds // 60 % 60
    seconds = f"{length.seconds % 60}.{length.microseconds:06}".rstrip("0").rstrip(".")

    parts = [part for part in (f"{hours}H", f"{minutes}M", f"{seconds}S") if part[:-1] != "0"]
    return ("PT" if length == duration else "-PT") + ("".join(parts) or "0S")


def parse_duration(text: str) -> timedelta:
    if not (match := _DURATION.fullmatch(text)):
        raise ValueError("it is no duration of ISO 8601")
    sign, *parts = match.groups()
    seconds = sum(Decimal(part or 0) * unit for part, unit in zip(parts, _SECONDS_OF_PARTS, strict=True))
    return timedelta(microseconds=int(seconds * 1_000_000)) * (-1 if sign else 1)


def parse_datetime(text: str) -> datetime:
    """Also reads a zone in brackets, as Java writes it. Rejects a mere date, so that a union can tell the two apart."""
    stamp, _, zone = text.partition("[")
    if ":" not in stamp:
        raise ValueError("it has no time")
    moment = datetime.fromisoformat(stamp)
    return moment.astimezone(ZoneInfo(zone.removesuffix("]"))) if zone and moment.tzinfo else moment
