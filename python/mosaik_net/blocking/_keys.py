# Generated from `_aio/_keys.py` by `python/unasync.py`. Do not edit.
# fmt: off
"""Chooses the spelling under which a map or a queue has a key."""

from collections.abc import Sequence

from .. import _native
from ._waiting import run

Spellings = tuple[_native.Data, _native.Data | None]
"""A key in the spelling that all equal keys share, and as it was given if that differs."""


def stored_keys(
    handle: _native.Map | _native.Queue, keys: Sequence[Spellings]
) -> list[_native.Data]:
    """Prefers a given spelling that has an entry, as one from Rust or an earlier release may."""
    chosen = [unified for unified, _ in keys]
    others = {at: given for at, (_, given) in enumerate(keys) if given is not None}
    if others:
        found = run(handle.contains_each(list(others.values())))
        for (at, given), is_stored in zip(others.items(), found, strict=True):
            if is_stored:
                chosen[at] = given
    return chosen


def stored_key(handle: _native.Map | _native.Queue, key: Spellings) -> _native.Data:
    """Like `stored_keys`, for one key."""
    unified, given = key
    return unified if given is None else (stored_keys(handle, [key]))[0]
