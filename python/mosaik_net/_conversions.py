"""The classes that are sent as text or bytes, and other conversions of single values."""

import builtins
import enum
import functools
import numbers
import re
import reprlib
from collections import abc
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from typing import Any, NamedTuple
from uuid import UUID

Convert = abc.Callable[[Any], Any]
FROZEN_DICT: Any = getattr(builtins, "frozendict", dict)

_DURATION = re.compile(
    r"([-+]?)P(?=.)(?:(\d+)W)?(?:(\d+)D)?(?:T(?=.)(?:(\d+)H)?(?:(\d+)M)?(?:(\d+)(?:\.(\d+))?S)?)?"
)


class Conversion(NamedTuple):
    kind: str
    cls: type
    to_wire: Convert
    lift: Convert

    def lower(self, value: Any) -> object:
        """Refuses a subclass's value that the class cannot hold, such as pandas' nanoseconds."""
        lowered = self.to_wire(value)
        if type(value) is not self.cls and _local(self.lift(lowered)) != _local(value):
            raise ValueError(f"{value!r} would arrive as {self.lift(lowered)!r}")
        return lowered


def _local(value: object) -> object:
    # In the hour that a time zone repeats, no time equals that of another zone.
    return value.replace(tzinfo=None) if isinstance(value, datetime) else value


def _readable(text: str) -> str:
    # Python 3.10 reads neither `Z` nor nanoseconds.
    return re.sub(r"\.(\d+)", lambda digits: f".{digits[1]:0<6.6}", text).replace("Z", "+00:00")


def _day(day: date) -> str:
    if isinstance(day, datetime):
        raise TypeError("expected a date, found a datetime")
    return day.isoformat()


def _time(clock: time) -> str:
    if clock.tzinfo is not None and clock.utcoffset() is None:
        raise ValueError(f"the zone {clock.tzinfo} has no offset without a date")
    return time.isoformat(clock)


def _duration_text(span: timedelta) -> str:
    micros = (span.days * 86_400 + span.seconds) * 10**6 + span.microseconds
    seconds, fraction = divmod(abs(micros), 10**6)
    minutes, seconds = divmod(seconds, 60)
    digits = [*map(str, divmod(minutes, 60)), f"{seconds}.{fraction:06}".rstrip("0").rstrip(".")]
    parts = "".join(it + unit for it, unit in zip(digits, "HMS", strict=True) if it != "0")
    return f"{'-' * (micros < 0)}PT{parts or '0S'}"


def _duration(text: str) -> timedelta:
    if not (match := _DURATION.fullmatch(text)):
        raise ValueError(f"expected a duration such as PT1M30S, found {shown(text)}")
    sign, *amounts, fraction = match.groups("0")
    seconds = sum(
        int(it) * unit for it, unit in zip(amounts, (604_800, 86_400, 3_600, 60, 1), strict=True)
    )
    return timedelta(microseconds=int(f"{sign}{seconds}{fraction:0<6.6}"))


def _zoned(is_aware: bool, moment: datetime) -> str:
    if (moment.utcoffset() is not None) != is_aware:
        raise ValueError(f"expected a datetime {'with' if is_aware else 'without'} a time zone")
    return datetime.isoformat(moment)


# The forms that chrono, jiff, rust_decimal and uuid have in Rust.
_STANDARD = {
    it.cls: it
    for it in [
        Conversion(
            "text", datetime, datetime.isoformat, lambda it: datetime.fromisoformat(_readable(it))
        ),
        Conversion("text", date, _day, date.fromisoformat),
        Conversion("text", time, _time, lambda it: time.fromisoformat(_readable(it))),
        Conversion("text", timedelta, _duration_text, _duration),
        Conversion("text", Decimal, str, Decimal),
        Conversion("uuid", UUID, lambda it: it.bytes, lambda it: UUID(bytes=it)),
    ]
}
# By name, because the package does not depend on Pydantic.
_PYDANTIC = {
    "AwareDatetime": _STANDARD[datetime]._replace(to_wire=functools.partial(_zoned, True)),
    "NaiveDatetime": _STANDARD[datetime]._replace(to_wire=functools.partial(_zoned, False)),
    **dict.fromkeys(["PastDatetime", "FutureDatetime"], _STANDARD[datetime]),
    **dict.fromkeys(["PastDate", "FutureDate"], _STANDARD[date]),
    "EmailStr": Conversion("text", str, str, str),
}
_URLS = {"Url", "MultiHostUrl", "_BaseUrl", "_BaseMultiHostUrl"}


def of_hint(cls: type) -> Conversion | None:
    names = [it.__name__ for it in cls.__mro__ if it.__module__.startswith("pydantic")]
    if _URLS.intersection(names):
        return Conversion("text", cls, str, cls)
    return _PYDANTIC.get(names[0]) if names else _STANDARD.get(cls)


@functools.lru_cache
def of_instances(cls: type) -> Conversion | None:
    return next(filter(None, map(of_hint, cls.__mro__)), None)


def ordered(elements: abc.Set[Any]) -> list[Any]:
    """Gives equal sets equal bytes, which are those of a `BTreeSet` where possible."""
    try:
        return sorted(elements)
    except TypeError:
        return sorted(elements, key=repr)


def as_dict(value: Any) -> dict[Any, Any] | None:
    """Copies a frozen dictionary, or a subclass unless it holds more than its entries show."""
    if not isinstance(value, (dict, FROZEN_DICT)):
        return None
    if (copy := dict(value)) != value:
        raise ValueError(f"this {type(value).__name__} does not equal a dict of its entries")
    return copy


def as_list(array: Any) -> object:
    """Converts the arrays and scalars of NumPy and of the standard library."""
    unit = str(array.dtype) if type(array).__module__.startswith("numpy") else ""
    if re.fullmatch(r"(datetime|timedelta)64\[\d*[npfa]s]|timedelta64(\[\d*[YM]])?", unit):
        raise ValueError(f"{unit} would arrive as a number; convert it to the unit 'us'")
    return array.tolist()


class _Brief(reprlib.Repr):
    def repr_instance(self, value: Any, level: int) -> str:
        simple = (numbers.Number, enum.Enum, bytes, *_STANDARD)
        if value is None or isinstance(value, simple):
            return repr(value)
        return f"an object of the class {type(value).__name__}"


_BRIEF = _Brief()
_BRIEF.maxlevel, _BRIEF.maxstring, _BRIEF.maxlong = 3, 100, 100


def shown(value: object) -> str:
    """Describes a value in an error message, in bounded time."""
    text = _BRIEF.repr(value)
    return text if len(text) <= 48 else f"{text[:48]}..."
