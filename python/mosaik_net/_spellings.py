"""Gives equal keys one spelling, because a collection compares keys by their bytes.

The results are stored, so they must never change.
"""

import contextlib
from collections import abc
from datetime import datetime, time, timedelta, timezone
from decimal import Decimal
from typing import Any

from ._conversions import FROZEN_DICT, Convert

# A whole number that ends in more zeros is written with an exponent.
_MAX_TRAILING_ZEROS = 100


def unified(value: Any) -> Any:
    """Returns the value that stands for all equal ones. Leaves the value's parts as they are."""
    if isinstance(value, Decimal):
        return _decimal(value)
    if isinstance(value, float):
        return value or 0.0
    if isinstance(value, datetime | time) and (offset := value.utcoffset()):
        # At the ends of the type's range, there may be no such time in UTC.
        with contextlib.suppress(OverflowError, ValueError):
            if isinstance(value, datetime):
                return value.astimezone(timezone.utc)
            return _time(value, offset)
    if isinstance(value, (dict, FROZEN_DICT)):
        return {key: value[key] for key in in_one_order(value)}
    return value


def _decimal(number: Decimal) -> Decimal:
    """Drops the zeros after the last digit. `normalize` would also round, and give `1E+2`."""
    sign, digits, exponent = number.as_tuple()
    if not isinstance(exponent, int):
        return number
    significant = tuple(bytes(digits).rstrip(b"\0"))
    if not significant:
        return Decimal(0)
    exponent += len(digits) - len(significant)
    zeros = exponent if 0 < exponent <= _MAX_TRAILING_ZEROS else 0
    return Decimal((sign, significant + (0,) * zeros, exponent - zeros))


def _time(clock: time, offset: timedelta) -> time:
    """Moves to the zone that is nearest to UTC. Equal times never lie across a midnight."""
    local = timedelta(hours=clock.hour, minutes=clock.minute, seconds=clock.second)
    hours, rest = divmod(local - offset, timedelta(hours=1))
    hour = min(max(hours, 0), 23)
    minute, second = divmod(rest.seconds, 60)
    return time(hour, minute, second, clock.microsecond, timezone(timedelta(hours=hour - hours)))


def in_one_order(elements: abc.Iterable[Any]) -> list[Any]:
    """Like `_conversions.ordered`, also for elements that are ordered only in part, as sets are."""
    listed = sorted(elements, key=_description)
    with contextlib.suppress(TypeError):
        return sorted(listed)
    return listed


def _description(value: object) -> str:
    if isinstance(value, abc.Set):
        return f"frozenset({{{', '.join(sorted(map(_description, value)))}}})"
    if isinstance(value, tuple):
        return f"({', '.join(map(_description, value))})"
    return repr(unified(value))


def without_hint(simplify: Convert, value: Any) -> Any:
    """Unifies a value and all its parts. `simplify` converts an object to built-in types."""
    value = unified(value)
    if value is None or isinstance(value, str | int | float | bytes | bytearray | memoryview):
        return value
    if isinstance(value, dict):
        return {
            without_hint(simplify, key): without_hint(simplify, part) for key, part in value.items()
        }
    if isinstance(value, list | tuple | abc.Set):
        parts = in_one_order(value) if isinstance(value, abc.Set) else value
        return tuple(without_hint(simplify, part) for part in parts)
    return without_hint(simplify, simplify(value))
