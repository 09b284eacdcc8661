"""Checks of the arguments that several handles take."""

import os
from collections.abc import Iterable
from datetime import datetime
from typing import Any, TypeAlias, TypeVar

from ._errors import InvalidValueError

_T = TypeVar("_T")
File: TypeAlias = str | os.PathLike[str]
Several: TypeAlias = _T | Iterable[_T]


def several(given: object) -> list[Any]:
    """Accepts one value in place of a list, so that a string is not taken for its letters."""
    if isinstance(given, Iterable) and not isinstance(given, str):
        return list(given)
    return [given]


def named(name: str) -> str:
    if not isinstance(name, str) or not name.strip():
        raise InvalidValueError(f"expected a name that is not blank, found {name!r}")
    return name


def at_least(minimum: float, **settings: float | None) -> None:
    for name, value in settings.items():
        if value is not None and not (isinstance(value, int | float) and value >= minimum):
            raise InvalidValueError(f"{name} must be a number of at least {minimum}, not {value!r}")


def not_empty(**settings: str | bytes | None) -> None:
    """Refuses the usual value of an unset variable, which would make distinct things equal."""
    for name, value in settings.items():
        if isinstance(value, str | bytes) and not value:
            raise InvalidValueError(f"{name} is empty; pass None if there is none")


def write_id(id: str | bytes) -> bytes:
    if not isinstance(id, str | bytes):
        raise InvalidValueError(f"id must be str or bytes, not {id!r}")
    not_empty(id=id)
    return id.encode() if isinstance(id, str) else id


def timestamp(at: datetime | None) -> float | None:
    """Refuses a time without a zone, which would differ from one machine to the next."""
    if at is not None and not (isinstance(at, datetime) and at.utcoffset() is not None):
        raise InvalidValueError(f"`at` must be a datetime with a time zone, not {at!r}")
    return None if at is None else at.timestamp()


def terms(
    lease: float, backoff: tuple[float, float], max_attempts: int | None
) -> dict[str, object]:
    at_least(1, lease=lease, max_attempts=max_attempts)
    return {"lease": lease, "backoff": backoff, "max_attempts": max_attempts}
