"""Conditions for a promotion that other systems decide: an HTTP server, or an expression in Prometheus."""

import http.client
import json
import urllib.parse
from typing import Final

import msgspec

from sequencer.environment import SYSTEM, Environment
from sequencer.errors import CertificateRefusedError, ConfigError, UnavailableError

NOT_ASKED: Final = "it was not asked yet"
_TIMEOUT_S: Final = 5.0
_ANSWER_BYTES_MAX: Final = 1 << 20
_TEXT_MAX: Final = 200


class OutsideGate(msgspec.Struct, frozen=True, kw_only=True):
    """Condition that another system decides.

    Attributes:
        name: Name in reports.
        url: Address to ask. It gets a POST with a JSON object that describes the canary. Any status from 200 to 299
            allows the promotion; with other ones, the first line of the answer is shown as the reason. Redirects are
            not followed.
        query: If there is one, `url` is a Prometheus server, and this expression is evaluated there, as in an alert:
            the promotion is allowed while it returns no series.
    """

    name: str
    url: str
    query: str = ""


def read_outside_gate(text: str) -> OutsideGate:
    """Parse `NAME=URL` or `NAME=URL EXPRESSION`.

    Raises:
        ConfigError: The text has another form, or the URL does not begin with http:// or https://.
    """
    name, _, rest = text.partition("=")
    url, _, query = rest.strip().partition(" ")
    found = urllib.parse.urlsplit(url)
    if not name.strip() or found.scheme not in {"http", "https"} or not found.hostname:
        raise ConfigError(
            f"{text!r} is not a condition. Write NAME=URL, or NAME=URL EXPRESSION for an expression in Prometheus. "
            "The URL begins with http:// or https://.",
            path="gate",
        )
    return OutsideGate(name=name.strip(), url=url, query=query.strip())


def ask_outside(gate: OutsideGate, canary: dict[str, object], *, environment: Environment = SYSTEM) -> str:
    """Ask another system whether a canary may be promoted; return why not, or an empty text.

    If there is no valid answer, the promotion is not allowed.
    """
    if gate.query:
        url = f"{gate.url.rstrip('/')}/api/v1/query"
        data = urllib.parse.urlencode({"query": gate.query}).encode()
        kind = "application/x-www-form-urlencoded"
    else:
        url, data, kind = gate.url, json.dumps(canary).encode(), "application/json"
    try:
        answer = environment.transport.request(
            "POST",
            url,
            body=data,
            headers={"Content-Type": kind},
            timeout_s=_TIMEOUT_S,
            bytes_max=_ANSWER_BYTES_MAX,
            is_outside=True,
        )
    except (UnavailableError, CertificateRefusedError) as error:
        if isinstance(error.__cause__, http.client.HTTPException):
            return f"{url} gives a broken answer: {error.__cause__!r:.{_TEXT_MAX}}"
        return f"{url} does not answer: {error.__cause__ or error}"
    if 200 <= answer.status < 300:
        return _judge_series(answer.body) if gate.query else ""
    # A redirect often leads to a login page, whose status is 200.
    if (location := answer.headers.get("location")) is not None:
        return (
            f"it redirects to {location:.{_TEXT_MAX}}, and a gate must answer itself (status {answer.status})"
        )
    return f"{_reason_in(answer.body) or answer.reason} (status {answer.status})"


def _reason_in(text: bytes) -> str:
    """Return the error that Prometheus names, or the first line of another answer."""
    try:
        return str(json.loads(text)["error"])[:_TEXT_MAX]
    except ValueError, LookupError, TypeError:
        return text.decode(errors="replace").strip().partition("\n")[0][:_TEXT_MAX]


def _judge_series(text: bytes) -> str:
    """Judge an answer of Prometheus, whose format its documentation of the HTTP API describes."""
    try:
        data = json.loads(text)["data"]
        kind, found = data["resultType"], data["result"]
        if kind != "vector":
            return f"the expression returns a {kind}; write a comparison, as in an alert"
        if not found:
            return ""
        labels = ", ".join(f"{name}={value}" for name, value in sorted(found[0]["metric"].items()))
        more = f", and {len(found) - 1} others" if len(found) > 1 else ""
        return f"{found[0]['value'][1]} for {{{labels}}}{more}"[:_TEXT_MAX]
    except ValueError, LookupError, TypeError, AttributeError:
        return f"the answer is not one of Prometheus: {text[:80].decode(errors='replace')}"
