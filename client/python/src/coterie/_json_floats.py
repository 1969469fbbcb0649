"""Refuses a number that `float` would turn into infinity, zero or another integer."""

from decimal import Decimal
from math import isinf
from sys import float_info

from coterie._json_round_trip import InexactError

_EXACT_INTEGER_MAX = 2**53
_DIGITS_TO_ZEROS = bytes.maketrans(b'123456789[-"', b"000000000   ")
_LONG_INTEGER = b" " + b"0" * len(str(_EXACT_INTEGER_MAX))


def to_float(number: str | Decimal) -> float:
    rounded = float(number)
    if isinf(rounded) or (not rounded and Decimal(number)):
        raise ValueError(f"a float cannot hold {number!s:.60}; send it as text")
    return rounded


def integer_to_float(integer: int) -> float:
    if abs(integer) <= _EXACT_INTEGER_MAX:
        return float(integer)

    # Go and TypeScript write a large float as its shortest digits and zeros, such as 4611686018427388000 for 2.0**62.
    if abs(integer) <= float_info.max and integer in (rounded := float(integer), Decimal(repr(rounded))):
        return rounded
    raise InexactError(f"a float cannot hold {integer!s:.60}; declare int | float, or send a float")


def check_float_as_integer(number: float) -> None:
    if abs(number) >= _EXACT_INTEGER_MAX:
        raise InexactError(f"{number} may have been rounded; send an integer without a fraction or an exponent")


def may_have_long_integer(dumped: str) -> bool:
    """Searches the output of `json.dumps`, whose separators end in a space. A regular expression is much slower."""
    return _LONG_INTEGER in b" " + dumped.encode().translate(_DIGITS_TO_ZEROS)
