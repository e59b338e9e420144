"""Finds the caller of a request in its bearer token.

Invariant: a caller comes only from a token whose signature, issuer, audience and expiry were checked, with a public key
of the issuer; or, under `sequencer dev`, from a plain name. No token is logged.
"""

import asyncio
import logging
import math
import re
import time
import urllib.request
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, NamedTuple
from urllib.parse import urlsplit

import msgspec

from sequencer.http_gateway.refusals import Refusal
from sequencer.http_gateway.settings import TokenSettings
from sequencer.state_machine.requests import NAME_LENGTH_MAX

if TYPE_CHECKING:
    import jwt

_LOG = logging.getLogger(__name__)
LOOPBACK: Final = ("localhost", "127.0.0.1", "::1")
_REFRESH_S: Final = 300.0
_SOONEST_S: Final = 5.0
"""Shortest interval between two fetches, however many tokens name an unknown key."""
_FETCH_S: Final = 5.0
_KEYS_BYTES_MAX: Final = 1 << 20
HEADERS_BYTES_MAX: Final = 64 << 10
"""Request line and headers together. A token with 200 groups has about 11 KB."""
_CACHED_MAX: Final = 10_000
_CACHED_BYTES_MAX: Final = 16 << 20
_EARLY_S: Final = 30
"""The clock of the issuer may be ahead by this much."""
_PLAIN: Final = re.compile(r"([\w@-]{1,64})(?::([\w,-]*))?", re.ASCII)


class Caller(NamedTuple):
    """Name and roles in a token, and its expiry in seconds since the Unix epoch."""

    name: str
    roles: tuple[str, ...]
    expires_s: float


def check_key_source(keys: str) -> str:
    """Return why the keys cannot come from a URL or file; empty if they can."""
    url = urlsplit(keys)
    is_safe = url.scheme in ("", "https") or (url.scheme == "http" and url.hostname in LOOPBACK)
    return (
        ""
        if is_safe
        else "tokens.keys must be a file or an https URL, because whoever changes the keys is any caller"
    )


class Tokens:
    """The keys of one issuer, and the tokens that were checked with them.

    Args:
        settings: None admits no signed token.
        trusts_names: Whether `NAME` and `NAME:ROLE,ROLE` count as tokens too.

    Attributes:
        failures: Number of fetches of the keys that have failed in a row.
    """

    def __init__(self, settings: TokenSettings | None, *, trusts_names: bool) -> None:
        self._settings, self._trusts_names = settings, trusts_names
        self._keys: list[jwt.PyJWK] = []
        self._document = b""
        self._checked: dict[str, Caller] = {}
        self._checked_bytes = 0
        self._has_warned = False
        self._fetching: asyncio.Task[None] | None = None
        self._fetched_s = -math.inf
        self.failures = 0

    @property
    def is_ready(self) -> bool:
        """Whether any token could be valid."""
        return self._trusts_names or bool(self._keys)

    async def keep_fresh(self) -> None:
        """Fetch the keys again and again. While that fails, the last ones stay."""
        while self._settings is not None:
            await self._refresh(self._settings)
            await asyncio.sleep(_SOONEST_S if self.failures else _REFRESH_S)

    async def caller_of(self, token: str) -> Caller:
        """Return the caller in a token.

        Raises:
            Refusal: The token is missing or invalid.
        """
        if (caller := self._checked.get(token)) is None:
            caller = await self._check(token)
            if len(self._checked) >= _CACHED_MAX or self._checked_bytes >= _CACHED_BYTES_MAX:
                self._checked, self._checked_bytes = {}, 0
            self._checked[token] = caller
            self._checked_bytes += len(token)
            if len(token) > HEADERS_BYTES_MAX / 2 and not self._has_warned:
                self._has_warned = True
                facts = {"token_bytes": len(token), "headers_bytes_max": HEADERS_BYTES_MAX}
                _LOG.warning(
                    "a token is near the limit of the headers; give it fewer claims", extra={"facts": facts}
                )
        if time.time() >= caller.expires_s:
            raise _unauthorized("The token has expired. Get a new one.")
        return caller

    async def _check(self, token: str) -> Caller:
        if self._trusts_names and (found := _PLAIN.fullmatch(token)):
            return Caller(found[1], tuple(filter(None, (found[2] or "").split(","))), math.inf)
        if not token or (settings := self._settings) is None:
            example = "ann`, with any name" if self._trusts_names else "TOKEN`"
            raise _unauthorized(f"Send the header `Authorization: Bearer {example}.")
        # It loads slowly, and `sequencer dev` may never need it.
        import jwt

        try:
            name = jwt.get_unverified_header(token).get("kid")
            if not (keys := self._keys_named(name)):
                await self._refresh(settings)
                keys = self._keys_named(name)
            if len(keys) != 1 and self.failures:
                raise Refusal(
                    "unavailable", "The keys of the token's issuer are not available. Repeat the request."
                )
            if len(keys) != 1:
                raise _unauthorized("The token names no key of its issuer.")
            claims = jwt.decode(
                token,
                keys[0],
                [keys[0].algorithm_name],
                {"require": ["exp", "iss", "aud", "sub"]},
                issuer=settings.issuer,
                audience=settings.audience,
                leeway=_EARLY_S,
            )
            caller = Caller(claims["sub"], _roles_in(claims, settings.roles), float(claims["exp"]))
        except (jwt.PyJWTError, ValueError, TypeError, OverflowError, RecursionError) as error:
            raise _unauthorized(f"The token is not valid: {type(error).__name__}.") from None
        if not (0 < len(caller.name) <= NAME_LENGTH_MAX and caller.name.isprintable()):
            raise _unauthorized(
                f"The subject of the token must have 1 to {NAME_LENGTH_MAX} printable characters."
            )
        return caller

    def _keys_named(self, name: object) -> list[jwt.PyJWK]:
        return [one for one in self._keys if name is None or one.key_id == name]

    async def _refresh(self, settings: TokenSettings) -> None:
        """Wait for a fetch that is under way; or start one, unless the last one is recent."""
        if (
            self._fetching is None or self._fetching.done()
        ) and time.monotonic() - self._fetched_s >= _SOONEST_S:
            self._fetched_s, self._fetching = time.monotonic(), asyncio.create_task(self._fetch(settings))
        if self._fetching is not None:
            await asyncio.shield(self._fetching)

    async def _fetch(self, settings: TokenSettings) -> None:
        try:
            async with asyncio.timeout(_FETCH_S):
                document, keys = await asyncio.to_thread(_read_keys, settings.keys)
        except Exception as error:  # noqa: BLE001  # the issuer may send anything
            if not self.failures:
                facts = {"keys": settings.keys, "why": f"{type(error).__name__}: {error}"}
                _LOG.error("the keys for tokens cannot be read; check tokens.keys", extra={"facts": facts})
            self.failures += 1
            return
        self.failures = 0
        if document != self._document:
            # A key may have been withdrawn.
            self._document, self._keys, self._checked = document, keys, {}


class _NoRedirects(urllib.request.HTTPRedirectHandler):
    """A redirect could leave TLS."""

    def redirect_request(self, *_: object) -> None:
        return None


def _read_keys(source: str) -> tuple[bytes, list[jwt.PyJWK]]:
    import jwt

    if (url := urlsplit(source)).scheme:
        proxies = urllib.request.ProxyHandler({} if url.hostname in LOOPBACK else None)
        with urllib.request.build_opener(proxies, _NoRedirects).open(source, timeout=_FETCH_S) as answer:
            document = answer.read(_KEYS_BYTES_MAX)
    else:
        document = Path(source).read_bytes()
    # With a shared secret, whoever reads the keys could sign.
    public = [
        one
        for one in msgspec.json.decode(document)["keys"]
        if one.get("kty") != "oct" and one.get("use", "sig") == "sig"
    ]
    return document, jwt.PyJWKSet(public).keys


def _roles_in(claims: Any, path: str) -> tuple[str, ...]:  # noqa: ANN401  # JSON
    # The name of a claim may be a URL, with dots of its own.
    for part in [path] if path in claims else path.split("."):
        claims = claims.get(part) if isinstance(claims, dict) else None
    roles = claims.split() if isinstance(claims, str) else claims if isinstance(claims, list) else ()
    return tuple(one for one in roles if isinstance(one, str) and one.isprintable())


def _unauthorized(detail: str) -> Refusal:
    return Refusal("unauthorized", detail)
