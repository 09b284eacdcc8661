"""Turns a type hint into the table from which the native codec builds a shape.

Parts are numbered in the order of their first use, and equal types share one, as for a Rust type.
A collection's id hashes the table of its keys, so both languages must arrive at the same one.
"""

import contextlib
import enum
import functools
import itertools
import operator
import sys
import types
import typing
from collections import abc
from dataclasses import dataclass, field, replace
from typing import Any, Literal

from . import _classes, _conversions, _native, _spellings
from ._aliases import alternatives, flattened, is_union, unwrap
from ._conversions import FROZEN_DICT, Convert, ordered
from ._errors import InvalidValueError
from ._hints import Length, Name, Wire, u8

# Up to this many nested unions in a hint, every combination of their two names is recognized.
_MAX_COMBINED_UNIONS = 6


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
    substitute: Convert | None = None
    overrides_none: bool = False
    """Whether the field is optional, and its class has another default than `None`."""
    hint: Any = None
    """The type of a field."""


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
    may_change: bool = False
    """Whether a sender must try out that the value would arrive unchanged."""
    uses_enum_values: bool = False
    lower: Convert | None = None
    """Converts a value to the built-in type of `kind`."""
    lift: Convert | None = None
    """Reverses `lower`."""


def _one_of(allowed: tuple[object, ...], value: object) -> object:
    if value not in allowed:
        raise ValueError(f"expected one of {allowed}, found {value!r}")
    return value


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


def _variant_name(constant: object) -> str:
    if isinstance(constant, enum.Enum) and not isinstance(constant, enum.Flag):
        return constant.value if isinstance(constant.value, str) else constant.name
    if isinstance(constant, str):
        return constant
    raise TypeError(f"{constant!r} cannot name a variant; use a string or a member of an Enum")


class _Table:
    """Flattens unions, unless `name_union` names the variant for each nested one."""

    def __init__(self, name_union: abc.Callable[[Any], str] | None = None) -> None:
        self._name_union = name_union
        self._alternatives = alternatives if name_union else flattened
        self.parts: list[Part] = []
        # A list, because annotations need not be hashable.
        self._keys: list[object] = []

    def add(self, hint: Any) -> int:
        hint, markers = unwrap(hint)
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
        if len(self._alternatives(hint)) > 1 or cls is Literal or isinstance(cls, enum.EnumMeta):
            return self._union(self._alternatives(hint))
        if cls in (dict, abc.Mapping, abc.MutableMapping):
            return Part("map", "dict", self._members(*arguments or (Any, Any)))
        if cls is FROZEN_DICT:
            return Part("map", "dict", self._members(*arguments or (Any, Any)), lift=cls)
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
            members = self._members(*arguments or [Any])
            return Part(
                "list",
                "set",
                members,
                # Without a hint, a tuple arrives as a list, which no set can hold.
                may_change=any(it.kind == it.label == "anything" for it in self.parts),
                cls=abc.Set,
                lower=ordered,
                lift=cls,
            )
        if isinstance(cls, type) and (way := _conversions.of_hint(cls)):
            return Part(way.kind, cls.__name__, cls=way.cls, lower=way.lower, lift=way.lift)
        if isinstance(cls, type) and not arguments and (record := _classes.record(cls)):
            return self._struct(cls, record)
        raise TypeError(
            f"{hint!r} has no shape; use a built-in type, or a dataclass, TypedDict, "
            "Enum or Pydantic model without type parameters"
        )

    def _struct(self, cls: type, record: _classes.Record) -> Part:
        members = []
        for attribute, hint, is_required, substitute in record.fields:
            try:
                part = self.add(hint)
            except TypeError as error:
                raise TypeError(f"{cls.__name__}.{attribute}: {error}") from None
            bare, markers = unwrap(hint)
            name = markers.get(Name, Name(attribute)).name
            is_optional = bare is not types.NoneType and types.NoneType in self._alternatives(bare)
            is_required = is_required and not is_optional
            member = Member(part, name, sys.intern(attribute), is_required, None, substitute)
            member.overrides_none = is_optional and _classes.has_default(cls, attribute)
            member.hint = hint
            members.append(member)
        return Part(
            "struct",
            cls.__name__,
            members,
            cls=cls if record.build else None,
            is_positional=record.is_positional,
            may_change=record.may_change,
            uses_enum_values=bool(_classes.setting(cls, "use_enum_values")),
            lower=_classes.without_extras if _classes.setting(cls, "extra") == "allow" else None,
            lift=record.build,
        )

    def _union(self, choices: tuple[Any, ...]) -> Part:
        if types.NoneType in choices:
            others: Any = tuple(it for it in choices if it is not types.NoneType)
            return Part("optional", members=self._members(functools.reduce(operator.or_, others)))
        members = [member for it in choices for member in self._variants(it)]
        if len({it.name for it in members}) < len(members):
            raise TypeError(f"two of {choices} have the same name; give one a mosaik.Name")
        labels = (repr(it.constant) if it.part is None else it.name for it in members)
        return Part("enum", "one of " + ", ".join(labels), members)

    def _variants(self, alternative: Any) -> list[Member]:
        hint, markers = unwrap(alternative)
        cls = typing.get_origin(hint) or hint
        if Name not in markers and (cls is Literal or isinstance(cls, enum.EnumMeta)):
            return [
                Member(None, _variant_name(it), constant=it) for it in typing.get_args(hint) or hint
            ]
        name = markers.get(Name, Name(getattr(cls, "__name__", ""))).name
        if self._name_union and is_union(hint) and Name not in markers:
            name = self._name_union(hint)
        record = _classes.record(cls) if isinstance(cls, type) else None
        if record and record.build and not record.fields:
            return [Member(None, name, constant=record.build({}))]
        return [
            Member(
                self.add(alternative), name, constant=dict if record and not record.build else cls
            )
        ]


_cached_record = functools.lru_cache(_classes.record)


def _same(value: object) -> object:
    return value


def _unchanged(substitute: Convert, value: object) -> object:
    if substitute(value) != value:
        raise ValueError("a key cannot exclude a field, because different keys would become equal")
    return value


def _simplify(value: Any) -> object:
    """Converts one level of a value without a hint to built-in types."""
    if isinstance(value, enum.Enum):
        return _variant_name(value)
    if isinstance(value, abc.Set):
        return ordered(value)
    if conversion := _conversions.of_instances(value.__class__):
        return conversion.lower(value)
    if record := _cached_record(value.__class__):
        return _classes.extras(value) | {
            unwrap(hint)[1].get(Name, Name(it)).name: (other or _same)(getattr(value, it))
            for it, hint, _, other in record.fields
        }
    if isinstance(value, FROZEN_DICT):
        return dict(value)
    if hasattr(value, "tolist"):
        return _conversions.as_list(value)
    raise TypeError(f"cannot send an object of the class {type(value).__name__}")


def _unifying(part: Part) -> Part:
    """Returns a copy of a key's part that gives equal values one spelling."""
    lower = part.lower or _same
    if part.kind == "anything":
        return replace(part, lower=functools.partial(_spellings.without_hint, _simplify))
    if part.cls is abc.Set:
        return replace(part, lower=_spellings.in_one_order)
    if part.kind in ("text", "f32", "f64", "map"):
        return replace(part, lower=lambda value: lower(_spellings.unified(value)))
    return part


def _parts(hint: object, name_union: abc.Callable[[Any], str] | None = None) -> list[Part]:
    table = _Table(name_union)
    table.add(hint)
    return table.parts


def _nested_forms(hint: object) -> abc.Iterator[list[Part]]:
    """Yields the tables that release 0.6 gives a hint under any version of Python.

    That release names a nested union after its class. Since Python 3.14 that is `Union`. Before,
    it was `UnionType` for `A | B` of plain classes, and 3.14 no longer tells the spellings apart.
    """
    unions: list[Any] = []

    def number(union: Any) -> str:
        if union not in unions:
            unions.append(union)
        return str(unions.index(union))

    def usual(union: Any) -> str:
        is_special = (type(it).__module__ == "typing" for it in alternatives(union))
        return "Union" if any(is_special) else "UnionType"

    def chosen(names: abc.Sequence[str], union: Any) -> str:
        return names[unions.index(union)]

    with contextlib.suppress(TypeError):
        numbered = _parts(hint, number)
        if not unions:
            # Optionals may still be nested.
            yield numbered
            return
        choices: list[abc.Sequence[str]] = [[*map(usual, unions)], ["Union"] * len(unions)]
        if len(unions) <= _MAX_COMBINED_UNIONS:
            choices = [*itertools.product(["UnionType", "Union"], repeat=len(unions))]
        namings: list[Convert] = [functools.partial(chosen, it) for it in choices]
        for naming in [*namings, lambda it: typing.get_origin(it).__name__]:
            # Two variants may get the same name.
            with contextlib.suppress(TypeError):
                yield _parts(hint, naming)


def table(hint: object) -> list[Part]:
    try:
        return _parts(hint)
    except TypeError:
        # Members of different unions can have the same name, and must then stay nested.
        if forms := list(_nested_forms(hint)):
            return forms[0]
        raise


def codec(hint: object, is_key: bool = False) -> _native.Codec:
    def build(parts: list[Part], nested: list[_native.Codec]) -> _native.Codec:
        for member in (member for part in parts for member in part.members):
            if is_key and member.substitute:
                member.substitute = functools.partial(_unchanged, member.substitute)
        unifying = _native.Codec([*map(_unifying, parts)], _simplify, [], None) if is_key else None
        return _native.Codec(parts, _simplify, nested, unifying)

    nested = []
    for form in _nested_forms(hint):
        # No peer can have a form that is too large.
        with contextlib.suppress(InvalidValueError):
            nested.append(build(form, []))
    return build(table(hint), nested)


def shape(hint: object) -> str:
    """Returns the type as peers see it, and as the tool's `--type` takes it."""
    return codec(hint).text()
