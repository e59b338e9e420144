"""The answers that the gateway gives by itself, as `application/problem+json` (RFC 9457).

Invariant: only `not_handled` and `key_reused`, which come from the service, are definite for a key. Any other speaks of
one attempt, while an earlier one may have run. So no text advises a new key.
"""

from http import HTTPStatus
from typing import Final

import msgspec

STATUSES: Final = {
    "invalid_request": 400,
    "unauthorized": 401,
    "forbidden": 403,
    "no_such_route": 404,
    "wrong_method": 405,
    "body_too_slow": 408,
    "cannot_resume": 410,
    "body_too_large": 413,
    "key_reused": 422,
    "rate_limited": 429,
    "too_many_keys": 429,
    "too_many_streams": 429,
    "not_handled": 500,
    "unexpected_answer": 500,
    "in_progress": 503,
    "unknown_result": 503,
    "overloaded": 503,
    "unavailable": 503,
    "inactive": 503,
}
"""Status of each code. A contract test compares this with docs/reference/http.md."""
REPEATED: Final = (429, 503)
"""Statuses that tell in `Retry-After` when to repeat a request."""
CONTENT_TYPE: Final = "application/problem+json"
NO_STORE: Final = b"cache-control", b"no-store"
POSITION: Final = b"sequencer-position"


class Refusal(Exception):  # an outcome, not an error
    """Ends a request. Its text goes to an outsider, so it names nothing of the cluster.

    Attributes:
        members: Further members of the problem.
        position: Position of the request's command, if it has entered the log.
    """

    def __init__(self, code: str, detail: str, *, wait_s: int = 1, position: int | None = None) -> None:
        super().__init__(detail)
        self.code, self.status, self._wait_s = code, STATUSES[code], wait_s
        self.members: dict[str, object] = {}
        self.position = position

    @property
    def body(self) -> bytes:
        """The problem as JSON."""
        title, detail = HTTPStatus(self.status).phrase, str(self).encode(errors="replace").decode()[:500]
        return msgspec.json.encode(
            {"title": title, "status": self.status, "code": self.code, "detail": detail, **self.members}
        )

    @property
    def headers(self) -> list[tuple[bytes, bytes]]:
        """Its headers, except for the length."""
        found = [(b"content-type", CONTENT_TYPE.encode()), NO_STORE]
        if self.position is not None:
            found.append((POSITION, b"%d" % self.position))
        if self.status in REPEATED:
            found.append((b"retry-after", b"%d" % self._wait_s))
        elif self.status == HTTPStatus.UNAUTHORIZED:
            found.append((b"www-authenticate", b"Bearer"))
        return found


class KeyReused(Refusal):
    """Another request of this caller has used the key.

    Attributes:
        first: The answer of that request, if the service has sent it.
    """

    def __init__(self, first: tuple[int, int, bytes] | None, position: int) -> None:
        text = (
            "A request with this Idempotency-Key has run already, with another method, path or body. If this one is "
            "meant as its repeat, you are done: with another key, it would run twice."
        )
        super().__init__("key_reused", text, position=position)
        self.first = first


def invalid(detail: str) -> Refusal:
    """Return the refusal of a request that its caller must correct."""
    return Refusal("invalid_request", detail)
