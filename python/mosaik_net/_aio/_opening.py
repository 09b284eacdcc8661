"""Opens collections, and converts their entries during a migration."""

from collections.abc import Callable

from .. import _native
from .._arguments import at_least, named, not_empty
from .._errors import Error, InvalidValueError
from .._hints import T
from .._predecessor import Predecessor
from .._shapes import codec
from .._tickets import Rules, validators
from ._waiting import run


def _identity(
    version: int | None, secret: str | None, rules: Rules, writer_rules: Rules
) -> dict[str, object]:
    at_least(1, version=version)
    not_empty(secret=secret)
    return {
        "version": version,
        "secret": secret,
        "require_ticket": validators(rules),
        "require_writer_ticket": validators(writer_rules),
    }


def collection(
    name: str,
    version: int | None,
    keep: bool,
    secret: str | None,
    rules: Rules,
    writer_rules: Rules,
    timeout: float,
    min_voters: int | None = None,
) -> dict[str, object]:
    at_least(0, timeout=timeout)
    if min_voters is not None and (isinstance(min_voters, bool) or min_voters not in range(1, 6)):
        raise InvalidValueError(f"min_voters must be from 1 to 5, not {min_voters!r}")
    identity = _identity(version, secret, rules, writer_rules)
    stated = {"keep": keep, "min_voters": min_voters, "timeout": timeout}
    return {"name": named(name), **stated, **identity}


async def opened(
    start: Callable[..., "_native.Operation[T]"],
    node: _native.Node,
    keys: _native.Codec,
    values: _native.Codec,
    settings: dict[str, object],
    old: Predecessor | None,
    is_queue: bool = False,
) -> T:
    if old is None:
        return await run(start(node, keys, values, settings, None))
    if not isinstance(old, Predecessor):
        raise InvalidValueError(f"migrating_from must be a Predecessor, not {old!r}")
    version = settings["version"] or old.version
    if old.changing_meaning and version == old.version:
        raise InvalidValueError(f"changing_meaning needs a version above {old.version}")
    old_keys, old_values = codec(old.key, is_key=True), codec(old.value)
    identity = _identity(old.version, old.secret, old.require_ticket, old.require_writer_ticket)
    options: dict[str, object] = {
        "is_queue": is_queue,
        "converts": old.convert is not None,
        "changing_meaning": old.changing_meaning,
        "allow_missing_predecessor": old.allow_missing_predecessor,
    }
    migration = _native.Migration(old_keys, old_values, settings | identity, options)
    forms = [old_keys, *old_keys.nested]
    cause: Exception | None = None
    opening = start(node, keys, values, settings | {"version": version}, migration)
    try:
        while old.convert is not None and (request := await run(migration.next(node))):
            form, key, value, entry = request
            try:
                pair = old.convert(forms[form].decode(key), old_values.decode(value))
                if not isinstance(pair, tuple) or len(pair) != 2:
                    raise TypeError("convert must return a tuple of a key and a value")
                unified, _ = keys.encode_key(pair[0])
                entry.replace(unified, values.encode(pair[1]))
            except Exception as error:
                cause = error
                entry.fail(repr(error))
        return await run(opening)
    except Error as error:
        raise error from cause
    finally:
        opening.cancel()
