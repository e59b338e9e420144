"""Lets the pages of listed sites call the gateway. A token is no cookie, so no answer admits credentials."""

from collections.abc import Iterable
from typing import Final

from sequencer.http_gateway.refusals import Refusal
from sequencer.http_gateway.server import Exchange, Headers

_ANY: Final = b"*"
_VARY: Final = ((b"vary", b"Origin"),)
_EXPOSED: Final = b"access-control-expose-headers", b"Retry-After, Sequencer-Position, WWW-Authenticate"


class Cors:
    """The headers for the listed origins."""

    def __init__(self, origins: Iterable[str], methods: Iterable[str]) -> None:
        self._methods = ", ".join(sorted(set(methods))).encode()
        self._listed: dict[bytes, Headers] = {
            one: ((b"access-control-allow-origin", one), _EXPOSED, *_VARY) for one in map(str.encode, origins)
        }
        self._others: Headers = self._listed.get(_ANY, _VARY if self._listed else ())

    def headers(self, origin: bytes) -> Headers:
        """Return the headers of any answer to a request with this `Origin`, which may be empty."""
        return self._listed.get(origin, self._others)

    def answer_preflight(self, exchange: Exchange) -> None:
        """Admit the methods of the routes, and any header, such as those of tracing.

        Raises:
            Refusal: The origin is not listed.
        """
        if exchange.headers.get(b"origin") not in self._listed and _ANY not in self._listed:
            raise Refusal("forbidden", "This site is not among the `origins` of the gateway.")
        headers = [(b"access-control-allow-methods", self._methods), (b"access-control-max-age", b"600")]
        if asked := exchange.headers.get(b"access-control-request-headers"):
            headers.append((b"access-control-allow-headers", asked))
        exchange.answer(200, headers, b"")
