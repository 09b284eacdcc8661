"""Looks through annotations, aliases and type parameters to the hints that they stand for."""

import functools
import operator
import types
import typing
from collections.abc import Callable
from typing import Annotated, Any, Literal

from ._hints import Length, Name, Wire


def special_name(hint: Any) -> object:
    """Names a form such as `Self`, which may come from `typing` or from `typing_extensions`."""
    return None if isinstance(hint, type) else getattr(hint, "_name", None)


def is_union(hint: Any) -> bool:
    return typing.get_origin(hint) in (typing.Union, types.UnionType)


def substitute(hint: Any, replace: Callable[[Any], Any]) -> Any:
    """Applies `replace` to the innermost parts of a hint."""
    origin: Any = typing.get_origin(hint)
    if origin is None or origin is Literal:
        return replace(hint)
    old = typing.get_args(hint)
    new = tuple(substitute(it, replace) for it in old)
    if all(map(operator.is_, old, new)):
        return hint
    if is_union(hint):
        return functools.reduce(operator.or_, new)
    return origin[new if len(new) > 1 else new[0]]


def _expand(alias: Any, arguments: tuple[Any, ...]) -> Any:
    given = dict(zip(alias.__type_params__, arguments, strict=False))

    def replace(part: Any) -> Any:
        if not isinstance(part, typing.TypeVar):
            return part
        has_default = getattr(part, "has_default", bool)()
        return given.get(part, getattr(part, "__default__", Any) if has_default else Any)

    return substitute(alias.__value__, replace)


def unwrap(hint: Any) -> tuple[Any, dict[type, Any]]:
    """Strips annotations and aliases, and returns our markers by their class."""
    markers: dict[type, Any] = {}
    while True:
        origin = typing.get_origin(hint)
        if origin in (Annotated, typing.Final):
            hint, *extras = typing.get_args(hint)
            markers = {type(it): it for it in extras} | markers
        elif type(origin or hint).__name__ == "TypeAliasType":
            hint = _expand(origin or hint, typing.get_args(hint))
        elif hasattr(hint, "__supertype__"):
            hint = hint.__supertype__
        else:
            return types.NoneType if hint is None else hint, markers


def alternatives(hint: Any) -> tuple[Any, ...]:
    return typing.get_args(hint) if is_union(hint) else (hint,)


def flattened(hint: Any) -> tuple[Any, ...]:
    """Like `alternatives`, with the members of nested unions that have no `Name`."""
    flat: list[Any] = []
    seen: list[Any] = []
    unseen = list(alternatives(hint))
    while unseen:
        if (member := unseen.pop(0)) in seen:
            continue
        seen.append(member)
        bare, markers = unwrap(member)
        if is_union(bare) and markers.keys().isdisjoint([Name, Wire, Length]):
            unseen[:0] = alternatives(bare)
        else:
            flat.append(member)
    return tuple(flat)
