"""The description of a migration."""

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

from ._tickets import Rules


@dataclass(frozen=True, kw_only=True)
class Predecessor:
    """The map or queue to migrate from, with the types and settings that opened it."""

    key: object = Any
    value: object = Any
    """The type of a map's values, or of a queue's jobs."""
    version: int = 1
    secret: str | None = field(default=None, repr=False)
    require_ticket: Rules = ()
    require_writer_ticket: Rules = ()
    convert: Callable[[Any, Any], tuple[Any, Any]] | None = None
    """Takes a key and a value, and returns the new ones. Without it, they must fit as they are.

    It runs in the opening thread, at least twice for each entry, and must give the same result.
    """
    changing_meaning: bool = False
    """Refuses handles without a version afterwards, as after a change from euros to cents."""
    allow_missing_predecessor: bool = False
    """Without servers, starts empty if no node has the old data, even if its nodes are down."""
