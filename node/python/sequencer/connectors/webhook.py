"""Sends messages of the log to an HTTP endpoint, signed by the Standard Webhooks specification.

A webhook has no transaction, so each arrives at least once. Its header `webhook-id` is the same in each repeat, and
lets the receiver drop those. See docs/guides/readers.md.
"""

import base64
import binascii
import hashlib
import hmac
import http.client
import itertools
import re
import time
import zlib
from collections.abc import Mapping
from email.utils import mktime_tz, parsedate_tz
from http import HTTPStatus
from typing import Final
from urllib.parse import urlsplit

import msgspec

from sequencer._problems import Problem, Step
from sequencer._text._user_agent import USER_AGENT
from sequencer.connectors._added_fields import inherits_field
from sequencer.errors import ConfigError
from sequencer.reader import Delivery, EffectRefused, Reader, Retry, StopReading

__all__ = ["Webhook", "WebhookConfig"]

_SECRET_PREFIX: Final = "whsec_"  # noqa: S105  # only the prefix
_SECRET_BYTES_MIN: Final = 24
_ABOUT_THE_MESSAGE: Final = (
    HTTPStatus.BAD_REQUEST,
    HTTPStatus.REQUEST_ENTITY_TOO_LARGE,
    HTTPStatus.UNPROCESSABLE_ENTITY,
)
_ANSWER_BYTES_MAX: Final = 1 << 16
_OWN_HEADERS: Final = {
    "webhook-id",
    "webhook-timestamp",
    "webhook-signature",
    "content-length",
    "transfer-encoding",
}
_HEADER_NAME: Final = re.compile(r"[\w!#$%&'*+.^`|~-]+", re.ASCII)


class WebhookConfig(msgspec.Struct, frozen=True, kw_only=True):
    """Configuration of a `Webhook`. Derive from it to add fields."""

    url: str
    """The endpoint, with http or https. Redirects are not followed."""
    secret: str
    """`whsec_` and at least 24 random bytes in base64. During a change, give both with a space between."""
    timeout_s: float = 15.0
    """Longest silence of the endpoint."""
    headers: dict[str, str] = {}
    """Further headers of each request, such as `Authorization`. They may replace `User-Agent` and `Content-Type`."""


class Webhook(Reader):
    """Reader whose handlers call `post`. Write them without `async`; they run in a thread, one after another.

    Raises:
        ConfigError: The URL, a secret or a header is invalid.
    """

    config_type = WebhookConfig
    config: WebhookConfig

    def __init__(self, config: WebhookConfig) -> None:
        super().__init__(config)
        self._keys = [_key_of(secret) for secret in config.secret.split() or [""]]
        try:
            url = urlsplit(config.url)
            is_valid = url.scheme in ("http", "https") and url.hostname and url.port != 0 and not url.username
        except ValueError:
            is_valid = False
        if not is_valid or not config.url.isascii() or " " in config.url:
            raise ConfigError(
                "The URL of a webhook must look like https://example.com/hooks, without a user or password.",
                path="url",
            )
        self._url = urlsplit(config.url)
        self._common_headers = {
            "content-type": "application/json",
            "user-agent": USER_AGENT,
            **_checked(config.headers if inherits_field(config, WebhookConfig, "headers") else {}),
        }
        self._connection: http.client.HTTPConnection | None = None
        self._posted: tuple[Delivery | None, dict[str, bytes | None]] = None, {}
        """The current call of a handler, and its bodies by id. None stands for a delivered one without a key."""

    def post(
        self,
        kind: str,
        data: object,
        delivery: Delivery,
        *,
        key: str | None = None,
        headers: Mapping[str, str] | None = None,
    ) -> None:
        """Send `{"type": kind, "timestamp": ..., "data": data}` as JSON, and wait for a status of 2xx.

        Args:
            kind: Type of the event, such as `payment.settled`. Several events of one kind get ids by their order.
            data: Any value that msgspec can encode, such as the message itself.
            key: Names the event in place of `Delivery.key`, such as the id of a payment. The receiver drops all later
                events of this kind and key, also if a restore has given their messages another `Delivery.key`.
            headers: Headers beside or in place of the configured ones, such as a token that expires.

        Raises:
            ValueError: The key is empty.
            ConfigError: A header is invalid.
            StopReading: The endpoint is gone (410). Or the handler has posted other data with this kind and `key`, so
                the receiver would drop this one.
            EffectRefused: The endpoint refuses this message (400, 413, 422). If it keeps doing so, the reader stops.
            Retry, OSError: Any other failure. The host repeats the message until it succeeds, and obeys `Retry-After`.
        """
        if key == "":
            raise ValueError(
                "The key of a webhook is empty. Pass a text that names this event alone, or None."
            )
        body = msgspec.json.encode({"type": kind, "timestamp": delivery.time, "data": data})
        # The specification keeps full stops out of ids, because they separate the signed parts.
        event = delivery.key if key is None else hashlib.sha256(key.encode()).hexdigest()[:32]
        identifier, now = f"msg_{event}_{zlib.crc32(kind.encode()):08x}", str(int(time.time()))
        if self._posted[0] is not delivery:
            self._posted = delivery, {}
        posted = self._posted[1]
        if key is None:
            # A handler that repeats a failed post keeps its id.
            later = (f"{identifier}_{number}" for number in itertools.count(2))
            identifier = next(
                one for one in itertools.chain([identifier], later) if posted.get(one, body) == body
            )
        if posted.setdefault(identifier, body) != body:
            raise StopReading(
                f"The handler posts two events of the kind {kind} with one key, so the receiver would drop the second. "
                "Give the second another `key`. The first has been sent, so it must keep its kind and key."
            )
        signed = f"{identifier}.{now}.".encode() + body
        signatures = (base64.b64encode(hmac.digest(one, signed, "sha256")).decode() for one in self._keys)
        sent = {
            **self._common_headers,
            **_checked(headers or {}),
            "webhook-id": identifier,
            "webhook-timestamp": now,
            "webhook-signature": " ".join(f"v1,{one}" for one in signatures),
        }
        answer = self._send(body, sent)
        if not HTTPStatus.OK <= answer.status < HTTPStatus.MULTIPLE_CHOICES:
            raise self._failure_of(answer, delivery)
        if key is None:
            posted[identifier] = None

    async def close(self) -> None:
        """Drop the connection. A handler that still waits in its thread keeps its own."""
        connection, self._connection = self._connection, None
        if connection is not None:
            connection.close()

    def _failure_of(self, answer: http.client.HTTPResponse, delivery: Delivery) -> Exception:
        text = f"{self._url.hostname} answers the webhook with status {answer.status}"
        if answer.status == HTTPStatus.GONE:
            steps = (
                Step(
                    "Correct `url` and restart the reader, or run {command} once it is back.",
                    "reader retry",
                    (self.name,),
                ),
                Step(
                    "If it is gone for good, stop the reader and run {command}.",
                    "reader delete",
                    (self.name,),
                ),
            )
            problem = Problem("endpoint_gone", f"{text}: the endpoint wants no more requests.", {}, steps)
            return problem.error(StopReading, position=delivery.position)
        wait_s = _retry_after_s(answer.headers)
        # With Retry-After, 413 is temporary.
        is_temporary = wait_s and answer.status == HTTPStatus.REQUEST_ENTITY_TOO_LARGE
        if answer.status in _ABOUT_THE_MESSAGE and not is_temporary:
            return EffectRefused(text)
        return Retry(text, retry_after_s=wait_s)

    def _send(self, body: bytes, headers: dict[str, str]) -> http.client.HTTPResponse:
        url, kept = self._url, self._connection
        self._connection = None
        connect = http.client.HTTPSConnection if url.scheme == "https" else http.client.HTTPConnection
        connection = kept or connect(url.netloc, timeout=self.config.timeout_s)
        try:
            connection.request("POST", (url.path or "/") + f"?{url.query}" * bool(url.query), body, headers)
            with connection.getresponse() as answer:
                answer.read(_ANSWER_BYTES_MAX)
                is_complete = answer.isclosed()
        except (OSError, http.client.HTTPException) as error:
            connection.close()
            if kept is not None and isinstance(error, ConnectionError):
                # The endpoint has closed an idle connection.
                return self._send(body, headers)
            raise Retry(f"{url.hostname} does not answer the webhook ({type(error).__name__})") from error
        if is_complete:
            self._connection = connection
        else:
            connection.close()
        return answer


def _retry_after_s(headers: http.client.HTTPMessage) -> float:
    """Return the pause that an answer asks for; 0 for none. A date counts from the endpoint's own clock."""
    asked = str(headers.get("retry-after", "")).strip()
    if re.fullmatch(r"[0-9]+(\.[0-9]+)?", asked):
        return float(asked)
    return max(0.0, _time_s(asked) - (_time_s(str(headers.get("date", ""))) or time.time()))


def _time_s(date: str) -> float:
    try:
        parts = parsedate_tz(date)
        return 0.0 if parts is None else float(mktime_tz(parts))
    except ValueError, OverflowError:
        return 0.0


def _checked(headers: Mapping[str, str]) -> dict[str, str]:
    """Return headers with names in lower case, and without the line break with which a secret often ends."""
    found = {name.lower(): value.strip() for name, value in headers.items()}
    for name, value in found.items():
        if not _HEADER_NAME.fullmatch(name):
            raise ConfigError("The name of a header must be one word, such as X-Api-Key.", path="headers")
        if name in _OWN_HEADERS:
            raise ConfigError(f"A webhook sets the header {name} itself. Remove it.", path="headers")
        if not (value.isascii() and value.isprintable()):
            raise ConfigError(f"The header {name} must be one line of ASCII.", path="headers")
    return found


def _key_of(secret: str) -> bytes:
    try:
        key = base64.b64decode(secret.removeprefix(_SECRET_PREFIX), validate=True)
    except binascii.Error, ValueError:
        key = b""
    if len(key) < _SECRET_BYTES_MIN:
        raise ConfigError(
            f"The secret of a webhook must be {_SECRET_PREFIX} and at least {_SECRET_BYTES_MIN} bytes in base64. Make "
            f"one with `echo {_SECRET_PREFIX}$(openssl rand -base64 32)`.",
            path="secret",
        )
    return key
