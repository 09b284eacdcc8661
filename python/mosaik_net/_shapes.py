"""Turns a type hint into the table from which the native codec builds a shape.

Parts are numbered in the order of their first use, and equal types share one, as for a Rust type.
A collection's id hashes the table of its keys, so both languages must arrive at the same one.
"""

import enum
import functools
import operator
import re
import sys
import types
import typing
from collections import abc
from dataclasses import dataclass, field
from datetime import date, datetime
from decimal import Decimal
from typing import Annotated, Any, Literal
from uuid import UUID

from . import _classes, _native
from ._hints import Length, Name, Wire, u8

Convert = abc.Callable[[Any], Any]


@dataclass
class Member:
    """An element, field or variant."""

    part: int | None
    """The index of its type, or `None` for a variant without content."""
    name: str = ""
    attribute: str = ""
    is_required: bool = True
    constant: object = None
    """The object that a variant without content stands for, or the class of another's content."""


@dataclass
class Part:
    kind: str
    label: str = ""
    """How error messages name the type."""
    members: list[Member] = field(default_factory=list)
    length: int = 0
    cls: Any = None
    """The class that values must have."""
    is_positional: bool = False
    """Whether `cls` takes the fields in order, which is faster than `lift`."""
    lower: Convert | None = None
    """Converts a value to the built-in type of `kind`."""
    lift: Convert | None = None
    """Reverses `lower`."""


def _datetime(text: str) -> datetime:
    # Python 3.10 reads neither `Z` nor nanoseconds.
    text = re.sub(r"\.(\d+)", lambda digits: f".{digits[1]:0<6.6}", text)
    return datetime.fromisoformat(text.replace("Z", "+00:00"))


def _day(day: date) -> str:
    if isinstance(day, datetime):
        raise TypeError("expected a date, found a datetime")
    return day.isoformat()


def _one_of(allowed: tuple[object, ...], value: object) -> object:
    if value not in allowed:
        raise ValueError(f"expected one of {allowed}, found {value!r}")
    return value


def _ordered(elements: abc.Set[Any]) -> list[Any]:
    """Gives equal sets equal bytes, which are those of a `BTreeSet` where possible."""
    try:
        return sorted(elements)
    except TypeError:
        return sorted(elements, key=repr)


_LEAVES: dict[object, str] = {
    Any: "anything",
    object: "anything",
    types.NoneType: "nothing",
    bool: "bool",
    int: "i64",
    float: "f64",
    str: "text",
    bytes: "bytes",
}
_LABELS = {
    "nothing": "None",
    "i64": "int of 64 bits",
    "f64": "float",
    "text": "str",
    "raw": "bytes",
}
# The forms that chrono, rust_decimal and uuid have in Rust.
_CONVERTED: dict[type, tuple[str, Convert, Convert]] = {
    datetime: ("text", datetime.isoformat, _datetime),
    date: ("text", _day, date.fromisoformat),
    Decimal: ("text", str, Decimal),
    UUID: ("bytes", lambda it: it.bytes, lambda it: UUID(bytes=it)),
}


def _unwrap(hint: Any) -> tuple[Any, dict[type, Any]]:
    """Strips annotations and aliases, and returns our markers by their class."""
    markers: dict[type, Any] = {}
    while True:
        if typing.get_origin(hint) in (Annotated, typing.Final):
            hint, *extras = typing.get_args(hint)
            markers = {type(it): it for it in extras} | markers
        elif type(hint).__name__ == "TypeAliasType":
            hint = hint.__value__
        elif hasattr(hint, "__supertype__"):
            hint = hint.__supertype__
        else:
            return types.NoneType if hint is None else hint, markers


def _alternatives(hint: Any) -> tuple[Any, ...]:
    is_union = typing.get_origin(hint) in (typing.Union, types.UnionType)
    return typing.get_args(hint) if is_union else (hint,)


def _variant_name(constant: object) -> str:
    if isinstance(constant, enum.Enum) and not isinstance(constant, enum.Flag):
        return constant.value if isinstance(constant.value, str) else constant.name
    if isinstance(constant, str):
        return constant
    raise TypeError(f"{constant!r} cannot name a variant; use a string or a member of an Enum")


class _Table:
    def __init__(self) -> None:
        self.parts: list[Part] = []
        # A list, because annotations need not be hashable.
        self._keys: list[object] = []

    def add(self, hint: Any) -> int:
        hint, markers = _unwrap(hint)
        if not isinstance(hint, abc.Hashable):
            raise TypeError(f"expected a type, found {hint!r}")
        kind = (
            markers[Wire].kind
            if Wire in markers
            else next((it for cls, it in _LEAVES.items() if cls is hint), "")
        )
        if kind == "raw" and self.parts:
            raise TypeError("Raw cannot be part of another type; use bytes")
        length = markers.get(Length)
        return self._intern((kind or hint, length), lambda: self._describe(hint, kind, length))

    def _intern(self, key: object, describe: abc.Callable[[], Part]) -> int:
        if key in self._keys:
            return self._keys.index(key)
        index = len(self.parts)
        self._keys.append(key)
        self.parts.append(Part("anything"))
        self.parts[index] = describe()
        return index

    def _members(self, *hints: Any) -> list[Member]:
        return [Member(self.add(hint)) for hint in hints]

    def _describe(self, hint: Any, kind: str, length: Length | None) -> Part:
        if length:
            part = self._describe(hint, "list" if hint is bytes else kind, None)
            if part.kind != "list":
                raise TypeError(f"Length applies to bytes and lists, not to {hint}")
            part.kind, part.length = "array", length.length
            part.label += f" of length {length.length}"
            return part
        if kind == "list":
            return Part(kind, "bytes", self._members(u8))
        if kind:
            return Part(kind, _LABELS.get(kind, kind))
        cls, arguments = typing.get_origin(hint) or hint, typing.get_args(hint)
        if cls is Literal and {type(it) for it in arguments} in ({int}, {bool}):
            check = functools.partial(_one_of, arguments)
            return Part(_LEAVES[type(arguments[0])], str(hint), lower=check, lift=check)
        if len(_alternatives(hint)) > 1 or cls is Literal or isinstance(cls, enum.EnumMeta):
            return self._union(_alternatives(hint))
        if cls in (dict, abc.Mapping, abc.MutableMapping):
            return Part("map", "dict", self._members(*arguments or (Any, Any)))
        if cls is tuple and arguments and arguments[-1] is not ...:
            members = self._members(*arguments)
            kind = "array" if all(it == members[0] for it in members) else "tuple"
            return Part(kind, f"tuple of length {len(members)}", members, len(members), lift=tuple)
        if cls in (list, tuple, abc.Sequence, abc.MutableSequence):
            return Part(
                "list",
                "list",
                self._members(*arguments[:1] or [Any]),
                lift=tuple if cls is tuple else list,
            )
        if cls in (set, frozenset):
            return Part(
                "list",
                "set",
                self._members(*arguments or [Any]),
                cls=abc.Set,
                lower=_ordered,
                lift=cls,
            )
        if cls in _CONVERTED:
            kind, lower, lift = _CONVERTED[cls]
            return Part(kind, cls.__name__, cls=cls, lower=lower, lift=lift)
        if isinstance(cls, type) and not arguments and (record := _classes.record(cls)):
            return self._struct(cls, record)
        raise TypeError(
            f"{hint!r} has no shape; use a built-in type, or a dataclass, TypedDict, "
            "Enum or Pydantic model without type parameters"
        )

    def _struct(self, cls: type, record: _classes.Record) -> Part:
        members = []
        for attribute, hint, is_required in record.fields:
            try:
                part = self.add(hint)
            except TypeError as error:
                raise TypeError(f"{cls.__name__}.{attribute}: {error}") from None
            bare, markers = _unwrap(hint)
            name = markers.get(Name, Name(attribute)).name
            is_optional = bare is not types.NoneType and types.NoneType in _alternatives(bare)
            members.append(
                Member(part, name, sys.intern(attribute), is_required and not is_optional)
            )
        return Part(
            "struct",
            cls.__name__,
            members,
            cls=cls if record.build else None,
            is_positional=record.is_positional,
            lift=record.build,
        )

    def _union(self, alternatives: tuple[Any, ...]) -> Part:
        if types.NoneType in alternatives:
            others: Any = tuple(it for it in alternatives if it is not types.NoneType)
            return Part("optional", members=self._members(functools.reduce(operator.or_, others)))
        members = [member for it in alternatives for member in self._variants(it)]
        if len({it.name for it in members}) < len(members):
            raise TypeError(f"two of {alternatives} have the same name; give one a mosaik.Name")
        labels = (repr(it.constant) if it.part is None else it.name for it in members)
        return Part("enum", "one of " + ", ".join(labels), members)

    def _variants(self, alternative: Any) -> list[Member]:
        hint, markers = _unwrap(alternative)
        cls = typing.get_origin(hint) or hint
        if Name not in markers and (cls is Literal or isinstance(cls, enum.EnumMeta)):
            return [
                Member(None, _variant_name(it), constant=it) for it in typing.get_args(hint) or hint
            ]
        name = markers.get(Name, Name(getattr(cls, "__name__", ""))).name
        record = _classes.record(cls) if isinstance(cls, type) else None
        if record and record.build and not record.fields:
            return [Member(None, name, constant=record.build({}))]
        return [
            Member(
                self.add(alternative), name, constant=dict if record and not record.build else cls
            )
        ]


_cached_record = functools.lru_cache(_classes.record)


def _simplify(value: Any) -> object:
    """Converts one level of a value without a hint to built-in types."""
    if isinstance(value, enum.Enum):
        return _variant_name(value)
    if isinstance(value, abc.Set):
        return _ordered(value)
    for cls, (_, lower, _) in _CONVERTED.items():
        if isinstance(value, cls):
            return lower(value)
    if record := _cached_record(value.__class__):
        return {
            _unwrap(hint)[1].get(Name, Name(it)).name: getattr(value, it)
            for it, hint, _ in record.fields
        }
    # The arrays and scalars of NumPy.
    if hasattr(value, "tolist"):
        return value.tolist()
    raise TypeError(f"cannot send an object of the class {type(value).__name__}")


def codec(hint: object) -> _native.Codec:
    table = _Table()
    table.add(hint)
    return _native.Codec(table.parts, _simplify)


def shape(hint: object) -> str:
    """Returns the type as peers see it, and as the tool's `--type` takes it."""
    return codec(hint).text()
