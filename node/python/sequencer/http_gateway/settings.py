"""The fields of a table below `tool.sequencer.http`; docs/reference/http.md describes them."""

import os
import re
from collections.abc import Mapping
from typing import Annotated, Final, Literal

from msgspec import Meta, Struct

from sequencer._configuration import Configuration
from sequencer._project import HTTP_POD_FIELDS, PROJECT_FILE, HttpEntry

_Positive = Annotated[int, Meta(ge=1)]
_Text = Annotated[str, Meta(min_length=1)]
STATUS_WITHOUT_ANSWER: Final = 202
DEV_ISSUER: Final = "sequencer-dev"
DEV_KEYS_VARIABLE: Final = "SEQUENCER_DEV_ISSUER"
"""Has the key set of `dev_issuer`, for a gateway without `tokens`."""
_ORIGIN: Final = re.compile(r"[a-z][a-z0-9+.-]*://([a-z0-9_.-]+|\[[0-9a-f:]+\])(:[1-9][0-9]{0,4})?")
_DEFAULT_PORT: Final = re.compile("http://.*:80|https://.*:443")


class TokenSettings(Struct, frozen=True):
    """Who issues the tokens of callers.

    Attributes:
        keys: The issuer's public keys as a JSON Web Key Set, or its URL or file.
        caller, roles: Claims with the name of the caller, and with its roles. Dots lead into objects.
        accounts: Claim with the accounts that a caller owns. Without it, a caller owns the account of its name.
        audience_claim: Claim that must have `audience`. Without it, `aud`; or `client_id` if a token has no `aud`.
    """

    issuer: _Text
    audience: _Text
    keys: _Text
    caller: _Text = "sub"
    roles: _Text = "roles"
    accounts: str = ""
    audience_claim: str = ""


class Limits(Struct, frozen=True):
    """Limits of one process. `rate` counts the requests of one caller in a second, and `streams` its open ones."""

    body_bytes: _Positive = 65_536
    depth: Annotated[int, Meta(ge=1, le=100)] = 16
    rate: Annotated[float, Meta(gt=0)] = 100.0
    streams: _Positive = 16
    timeout_s: Annotated[float, Meta(gt=0, le=300)] = 10.0


class RouteSettings(Struct, frozen=True):
    """One route, which has one of `command`, `query` and `events`."""

    command: str = ""
    query: str = ""
    events: tuple[str, ...] = ()
    answers: dict[str, Annotated[int, Meta(ge=200, le=499)]] = {}
    owner: str = ""
    role: str = ""
    everybody: bool = False
    repeats: Literal["", "harmless"] = ""
    service: str = ""


class HttpSettings(Struct, frozen=True):
    """One gateway."""

    routes: Annotated[dict[str, RouteSettings], Meta(min_length=1)]
    port: Annotated[int, Meta(ge=0, le=65_535)] = 8000
    tokens: TokenSettings | None = None
    may_halt: tuple[str, ...] = ()
    limits: Limits = Limits()
    origins: tuple[str, ...] = ()
    integers: Literal["number", "text"] = "number"
    docs: bool = True


def read_settings(
    entry: HttpEntry, variables: Mapping[str, str] = os.environ, *, may_lack_variables: bool = False
) -> HttpSettings:
    """Return the settings in a table, with its variables replaced.

    Raises:
        ConfigError: A field is unknown or invalid, or a variable is not set.
    """
    table = {key: value for key, value in entry.table.items() if key not in HTTP_POD_FIELDS}
    if keys := variables.get(DEV_KEYS_VARIABLE):
        if "tokens" in table:
            raise entry.error(
                f"it has tokens, so it refuses the issuer of `sequencer token`. Remove {DEV_KEYS_VARIABLE}: write the "
                "manifests without --dev."
            )
        table["tokens"] = {"issuer": DEV_ISSUER, "audience": DEV_ISSUER, "keys": keys}
    found = Configuration(table, f"[{entry.path}] in {PROJECT_FILE}", variables=variables)
    found.check_variables(may_be_missing=may_lack_variables)
    settings = found.convert(HttpSettings)
    assert isinstance(settings, HttpSettings)  # noqa: S101  # it is the type that was asked for
    # A missing variable has left a gap in its text.
    for origin in () if may_lack_variables and "${" in str(table.get("origins")) else settings.origins:
        if origin != "*" and (not _ORIGIN.fullmatch(origin) or _DEFAULT_PORT.fullmatch(origin)):
            raise entry.error(
                f'no browser sends the origin "{origin}". List each site as in "https://app.example.com" or '
                '"http://localhost:5173": in lower-case ASCII, with no wildcard, last slash or default port.'
            )
    return settings
