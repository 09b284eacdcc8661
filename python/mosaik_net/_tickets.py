"""JSON Web Tokens as tickets."""

import json
import os
from collections.abc import Mapping
from typing import Any, TypeAlias

from . import _native
from ._arguments import File, Several, several
from ._errors import InvalidValueError


class Jwt:
    """A validator, which admits the peers whose ticket meets all of these conditions.

    The arguments are the settings of the tool's rules. `keys` is the file of a key set, and `key`
    that of a fixed public key. The files of `keys` and `revocations` are reloaded when they change.
    `peer_claim` needs `subject`, `claims`, or `audience` unless it is "aud". `allow_any_account`
    waives that, and admits every user and application of the identity provider.
    """

    def __init__(
        self,
        keys: File | None = None,
        *,
        name: str | None = None,
        key: Several[File] = (),
        issuer: Several[str] = (),
        audience: Several[str] = (),
        subject: str | None = None,
        claims: Mapping[str, Any] | None = None,
        peer_claim: str | None = None,
        revocations: File | None = None,
        max_lifetime: float | None = None,
        max_age: float | None = None,
        allow_non_expiring: bool = False,
        allow_bearers: bool = False,
        allow_any_account: bool = False,
    ) -> None:
        single = {
            "keys": keys,
            "name": name,
            "subject": subject,
            "peer-claim": peer_claim,
            "revocations": revocations,
        }
        repeatable: dict[str, Any] = {"key": key, "issuer": issuer, "audience": audience}
        times = {"max-lifetime": max_lifetime, "max-age": max_age}
        switches = {
            "allow-non-expiring": allow_non_expiring,
            "allow-bearers": allow_bearers,
            "allow-any-account": allow_any_account,
        }
        given = [(word, it) for word, it in single.items() if it is not None]
        given += [(word, it) for word, values in repeatable.items() for it in several(values)]
        given += [(word, f"{it}s") for word, it in times.items() if it is not None]
        given += [("claim", f"{claim}={json.dumps(it)}") for claim, it in (claims or {}).items()]
        for word, value in given:
            if not value:
                raise InvalidValueError(f"{word} is {value!r}; is a variable unset?")
        settings: list[tuple[str, str | None]] = [(word, os.fspath(it)) for word, it in given]
        # The text "false", as from a variable, must not switch a check off.
        settings += [(word, None) for word, is_on in switches.items() if is_on is True]
        self._validator = _native.Validator(settings)


Rules: TypeAlias = Several[Jwt]


def validators(rules: Rules) -> list[_native.Validator]:
    given: list[Jwt] = several(rules)
    if not all(isinstance(rule, Jwt) for rule in given):
        raise InvalidValueError(f"expected a Jwt or a list of them, found {rules!r}")
    return [rule._validator for rule in given]


def issue_ticket(
    key: File,
    peer: str,
    *,
    expires_in: float,
    issuer: str | None = None,
    audience: str | None = None,
    subject: str | None = None,
    claims: Mapping[str, Any] | None = None,
) -> str:
    """Signs a ticket for the node with the id `peer`. `key` is the file of a secret key."""
    standard = {"iss": issuer, "aud": audience, "sub": subject}
    given = {name: it for name, it in standard.items() if it is not None} | dict(claims or {})
    return _native.issue_ticket(key, peer, expires_in, json.dumps(given))
