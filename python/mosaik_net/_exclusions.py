"""Finds stored values that a write would reset, because their class excludes the field."""

from collections.abc import Callable
from dataclasses import replace
from typing import Any

from . import _native
from ._errors import UnreadableError, WrongTypeError
from ._shapes import Part, codec, table

Guard = Callable[[_native.Data], None]
"""Raises `WrongTypeError` if a stored value must not be replaced."""


class _NotDefaultError(Exception):
    """The excluded field of this name has another value than its default."""


def _checking(part: Part) -> Part:
    """Returns a part that checks a class's excluded fields, before its validators change them."""
    excluded = [
        (it.attribute, it.substitute, codec(it.hint)) for it in part.members if it.substitute
    ]

    def lift(fields: dict[str, Any]) -> object:
        for name, substitute, of in excluded:
            # A default such as an `f32` changes when it is encoded.
            if name in fields and not of.encode(fields[name]).is_same(
                of.encode(substitute(fields[name]))
            ):
                raise _NotDefaultError(name)
        return part.lift(fields) if part.lift else fields

    return replace(part, is_positional=False, lift=lift) if excluded else part


def guard(hint: object) -> Guard | None:
    """Returns `None` if no class within the hint excludes a field."""
    parts = table(hint)
    if not any(member.substitute for part in parts for member in part.members):
        return None
    # This codec only decodes, so it simplifies nothing.
    checking = _native.Codec([*map(_checking, parts)], lambda it: it, [], None)

    def check(stored: _native.Data) -> None:
        try:
            checking.decode(stored)
        except UnreadableError as error:
            if not isinstance(error.__cause__, _NotDefaultError):
                raise
            raise WrongTypeError(
                f"the write would reset the stored field {error.__cause__}, which its class "
                "excludes; remove `exclude`, or write through `lossy()`"
            ) from None

    return check
