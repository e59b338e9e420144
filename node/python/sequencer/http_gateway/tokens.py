"""Finds the caller of a request in its bearer token.

Invariant: a caller comes only from a token whose signature, issuer, audience and expiry were checked, with a public key
of the issuer; or, under `sequencer dev`, from a plain name. No token is logged.
"""

import asyncio
import contextlib
import heapq
import logging
import math
import re
import sys
import time
import urllib.request
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, NamedTuple
from urllib.parse import urlsplit

from sequencer._text._json_texts import parse_json
from sequencer._text._text_files import read_small_file
from sequencer._text._user_agent import USER_AGENT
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
_CACHED_BYTES_MAX: Final = 96 << 20
"""Enough for 60,000 tokens of 1 KB."""
_ALGORITHMS: Final = (
    *(f"{kind}{bits}" for kind in ("RS", "PS", "ES") for bits in (256, 384, 512)),
    "ES256K",
    "EdDSA",
)
"""Each key admits only those of its type, or the one that it names."""
_EARLY_S: Final = 30
"""The clock of the issuer may be ahead by this much."""
_EXPIRED: Final = "The token has expired. Get a new one."
_PLAIN: Final = re.compile(r"([\w@-]{1,64})(?::([\w,-]*))?", re.ASCII)


class Caller(NamedTuple):
    """The claims of a token.

    Attributes:
        expires_s: Seconds since the Unix epoch.
        accounts: The values that the field `owner` of a route may have for this caller; maybe none.
    """

    name: str
    roles: tuple[str, ...]
    expires_s: float
    accounts: tuple[str, ...]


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
        self._keys: dict[str, jwt.PyJWK] = {}
        """By their text in the key set."""
        self._checked: dict[str, Caller] = {}
        self._expiries: list[tuple[float, str]] = []
        """A heap of the checked tokens."""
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

    def cached(self, token: str) -> Caller | None:
        """Return the caller in a token that has passed `caller_of`, and is still valid; otherwise None."""
        caller = self._checked.get(token)
        return caller if caller is not None and time.time() < caller.expires_s else None

    async def caller_of(self, token: str) -> Caller:
        """Return the caller in a token.

        Raises:
            Refusal: The token is missing or invalid.
        """
        caller = self._checked.get(token) or await self._check(token)
        if (now_s := time.time()) >= caller.expires_s:
            raise _unauthorized(_EXPIRED)
        if token not in self._checked:
            self._keep(token, caller, now_s)
        return caller

    def _keep(self, token: str, caller: Caller, now_s: float) -> None:
        """Cache a token. Expired ones leave, and while the cache is too large, those that expire next."""
        self._checked[token], expiries = caller, self._expiries
        self._checked_bytes += _bytes_of(token, caller)
        heapq.heappush(expiries, (caller.expires_s, token))
        while expiries and (expiries[0][0] <= now_s or self._checked_bytes > _CACHED_BYTES_MAX):
            _, first = heapq.heappop(expiries)
            self._checked_bytes -= _bytes_of(first, self._checked.pop(first))
        if len(token) > HEADERS_BYTES_MAX / 2 and not self._has_warned:
            self._has_warned = True
            facts = {"token_bytes": len(token), "headers_bytes_max": HEADERS_BYTES_MAX}
            _LOG.warning(
                "a token is near the limit of the headers; give it fewer claims", extra={"facts": facts}
            )

    async def _check(self, token: str) -> Caller:
        if self._trusts_names and (found := _PLAIN.fullmatch(token)):
            return Caller(found[1], tuple(filter(None, (found[2] or "").split(","))), math.inf, (found[1],))
        if not token or (settings := self._settings) is None:
            example = "ann`, with any name" if self._trusts_names else "TOKEN`"
            raise _unauthorized(f"Send the header `Authorization: Bearer {example}.")
        # It loads slowly, and `sequencer dev` may never need it.
        import jwt

        try:
            name = jwt.get_unverified_header(token).get("kid")
            claims = self._signed_claims(token, name, settings)
            if claims is None and (name is None or all(one.key_id != name for one in self._keys.values())):
                await self._refresh(settings)
                claims = self._signed_claims(token, name, settings)
                if claims is None and self.failures:
                    raise Refusal(
                        "unavailable", "The keys of the token's issuer are not available. Repeat the request."
                    )
            if claims is None:
                raise _unauthorized("No key of the issuer has signed this token.")
            return _caller_in(claims, settings)
        except jwt.ExpiredSignatureError:
            raise _unauthorized(_EXPIRED) from None
        except jwt.InvalidIssuerError:
            raise _unauthorized(f"The claim `iss` of the token must be {settings.issuer}.") from None
        except jwt.MissingRequiredClaimError as error:
            raise _unauthorized(f"The token lacks the claim `{error.claim}`.") from None
        except (jwt.PyJWTError, ValueError, TypeError, OverflowError, RecursionError) as error:
            raise _unauthorized(f"The token is not valid: {type(error).__name__}.") from None

    def _signed_claims(self, token: str, name: object, settings: TokenSettings) -> dict[str, Any] | None:
        """Try each key that `kid` does not rule out; return None if none has signed the token."""
        import jwt

        for key in self._keys.values():
            if name is None or key.key_id in (None, name):
                with contextlib.suppress(jwt.InvalidSignatureError, jwt.InvalidAlgorithmError):
                    # `_caller_in` checks audience and caller.
                    return jwt.decode(
                        token,
                        key,
                        _ALGORITHMS,
                        {
                            "require": ["exp", "iss"],
                            "verify_aud": False,
                            "verify_sub": False,
                            "verify_jti": False,
                        },
                        issuer=settings.issuer,
                        leeway=_EARLY_S,
                    )
        return None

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
                keys = await asyncio.to_thread(_read_keys, settings.keys)
        except Exception as error:  # noqa: BLE001  # the issuer may send anything
            if not self.failures:
                facts = {"keys": settings.keys, "why": f"{type(error).__name__}: {error}"}
                _LOG.error("the keys for tokens cannot be read; check tokens.keys", extra={"facts": facts})
            self.failures += 1
            return
        self.failures = 0
        if self._keys.keys() - keys.keys():
            # The tokens of a withdrawn key end with it.
            self._checked, self._expiries, self._checked_bytes = {}, [], 0
        self._keys = keys


class _NoRedirects(urllib.request.HTTPRedirectHandler):
    """A redirect could leave TLS."""

    def redirect_request(self, *_: object) -> None:
        return None


def _read_keys(source: str) -> dict[str, jwt.PyJWK]:
    import jwt

    if (url := urlsplit(source)).scheme:
        proxies = urllib.request.ProxyHandler({} if url.hostname in LOOPBACK else None)
        opener = urllib.request.build_opener(proxies, _NoRedirects)
        opener.addheaders = [("User-Agent", USER_AGENT), ("Accept", "application/json, */*")]
        with opener.open(source, timeout=_FETCH_S) as answer:
            document = answer.read(_KEYS_BYTES_MAX)
    else:
        document = source.encode() if source.startswith("{") else read_small_file(Path(source))
    keys = {}
    for one in parse_json(document)["keys"]:
        # With a shared secret or a private key, whoever reads the keys could sign.
        if one.get("kty") != "oct" and "d" not in one and one.get("use", "sig") == "sig":
            with contextlib.suppress(jwt.PyJWTError):
                keys[repr(sorted(one.items()))] = jwt.PyJWK(one)
    if not keys:
        raise ValueError("the key set has no public key for signatures")
    return keys


def _caller_in(claims: dict[str, Any], settings: TokenSettings) -> Caller:
    # The access tokens of Cognito have no `aud`.
    audience = settings.audience_claim or (
        "client_id" if "aud" not in claims and "client_id" in claims else "aud"
    )
    if settings.audience not in _names(_claim(claims, audience)):
        raise _unauthorized(f"The claim `{audience}` of the token must have {settings.audience}.")
    name = _claim(claims, settings.caller)
    if not (names := _names([name])):
        raise _unauthorized(
            f"The claim `{settings.caller}` of the token must be an integer, or have 1 to {NAME_LENGTH_MAX} printable "
            "characters."
        )
    roles = _claim(claims, settings.roles)
    roles = roles.split() if isinstance(roles, str) else roles if isinstance(roles, list) else ()
    return Caller(
        names[0],
        tuple(one for one in roles if isinstance(one, str) and one.isprintable()),
        float(claims["exp"]),
        _names(_claim(claims, settings.accounts)) if settings.accounts else names,
    )


def _claim(claims: object, path: str) -> object:
    """Follow the dots of a path. A name may have dots of its own, as a URL has; the longest one counts."""
    if not isinstance(claims, dict):
        return None
    name = path
    while name not in claims and "." in name:
        name = name.rpartition(".")[0]
    return claims.get(name) if name == path else _claim(claims.get(name), path[len(name) + 1 :])


def _names(claim: object) -> tuple[str, ...]:
    """Return the texts and integers in a claim or in its list. A text is never split: its parts may be other names."""
    texts = (str(one) for one in (claim if isinstance(claim, list) else [claim]) if type(one) in (str, int))
    return tuple(dict.fromkeys(one for one in texts if 0 < len(one) <= NAME_LENGTH_MAX and one.isprintable()))


def _bytes_of(token: str, caller: Caller) -> int:
    """Return the memory of an entry of the cache, with its places in the dict and the heap."""
    texts = (token, caller.name, *caller.roles, *caller.accounts)
    return 320 + sum(map(sys.getsizeof, texts)) + 8 * len(texts)


def _unauthorized(detail: str) -> Refusal:
    return Refusal("unauthorized", detail)
