"""Webhooks reach a real HTTP server, and the reference library of Standard Webhooks accepts their signatures."""

import asyncio
import base64
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import msgspec
import pytest
import standardwebhooks
from sequencer.connectors.webhook import Webhook, WebhookConfig
from sequencer.errors import ConfigError
from sequencer.reader import EffectRefused, Retry, StopReading, handles
from sequencer.state_machine import message
from sequencer.testing import MemoryLog
from support.expected import expect_error

OLD, NEW, OTHER = ("whsec_" + base64.b64encode(bytes([one]) * 24).decode() for one in range(3))


@message(schema=301)
class Paid(msgspec.Struct, frozen=True):
    to: str


class Hooks(Webhook):
    @handles(Paid)
    def paid(self, paid, delivery):
        self.post("payment.made", paid, delivery)
        self.post("balance.changed", None, delivery)


class Receiver(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_POST(self):
        body = self.rfile.read(int(self.headers["content-length"]))
        self.server.requests.append((self.path, body, dict(self.headers)))
        self.close_connection = self.server.hangs_up
        if self.server.status:
            self.send_response(self.server.status)
            self.send_header("retry-after", self.server.retry_after)
            self.send_header("location", "/elsewhere")
            self.send_header("content-length", "0")
            self.end_headers()

    def date_time_string(self):
        return "Sun, 06 Nov 1994 08:50:00 GMT"

    def log_message(self, *_):
        pass


@pytest.fixture
def server():
    with ThreadingHTTPServer(("127.0.0.1", 0), Receiver) as server:
        server.requests, server.status, server.hangs_up, server.retry_after = [], 204, False, ""
        server.hooks = Hooks(
            WebhookConfig(url=f"http://127.0.0.1:{server.server_port}/in?a=b", secret=f"{OLD} {NEW}")
        )
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        yield server
        server.shutdown()
        thread.join()


@pytest.mark.parametrize("hangs_up", [False, True])
def test_both_secrets_verify_and_a_repeat_has_the_same_id(server, hangs_up):
    server.hangs_up, log = hangs_up, MemoryLog()
    tested = log.read(server.hooks)
    log.publish(Paid("zoë"))
    tested.rebuild()
    path, body, headers = server.requests[0]
    assert path == "/in?a=b"
    for secret in (OLD, NEW):
        assert standardwebhooks.Webhook(secret).verify(body, headers) == {
            "type": "payment.made",
            "timestamp": "2025-06-15T15:06:40Z",
            "data": {"to": "zoë"},
        }
    with pytest.raises(standardwebhooks.WebhookVerificationError):
        standardwebhooks.Webhook(OTHER).verify(body, headers)
    ids = [headers["webhook-id"] for *_, headers in server.requests]
    assert ids[:2] == ids[2:] and ids[0] != ids[1] and "." not in "".join(ids)


def test_a_business_key_gives_the_same_id_at_another_position(server):
    class Keyed(Webhook):
        @handles(Paid)
        def paid(self, paid, delivery):
            self.post("payment.made", paid, delivery, key=paid.to)
            self.post("balance.changed", None, delivery, key=paid.to)

    server.hangs_up, log = True, MemoryLog()
    log.read(keyed := Keyed(server.hooks.config))
    for to in ("zoë. \r\n", "ann", "zoë. \r\n"):
        log.publish(Paid(to))
    with expect_error(ValueError):
        log.publish(Paid(""))
    asyncio.run(keyed.close())
    for _, body, headers in server.requests:
        standardwebhooks.Webhook(NEW).verify(body, headers)
    ids = [headers["webhook-id"] for *_, headers in server.requests]
    assert ids[:2] == ids[4:] and len(set(ids)) == 4 and "." not in "".join(ids)


@pytest.mark.parametrize(
    ("status", "error"), [(422, EffectRefused), (503, Retry), (401, Retry), (302, Retry), (0, Retry)]
)
def test_only_a_status_about_the_message_counts_against_it(server, status, error):
    server.status, server.hangs_up = status, True
    log = MemoryLog()
    log.read(server.hooks)
    with pytest.raises(error) as raised:
        log.publish(Paid("ann"))
    assert len(server.requests) == 1 and "a=b" not in str(raised.value)


@pytest.mark.parametrize(
    ("url", "secret"),
    [
        *(
            (url, OLD)
            for url in ("example.com", "ftp://a/", "http://a:x/", "http://u:p@a/", "http://a/b c", "http://[")
        ),
        *(("http://a/", secret) for secret in ("", "whsec_c2hvcnQ=", "whsec_not base64")),
    ],
)
def test_an_invalid_setting_is_refused_without_printing_it(url, secret):
    with pytest.raises(ConfigError) as raised:
        Hooks(WebhookConfig(url=url, secret=secret))
    assert raised.value.path == ("url" if secret == OLD else "secret")
    assert "u:p" not in str(raised.value) and "c2hvcnQ" not in str(raised.value)


def test_two_events_of_one_handler_never_share_an_id(server):
    class Twice(Webhook):
        @handles(Paid)
        def paid(self, paid, delivery):
            for side in ("from", "to"):
                key = {"keyed": side, "one key": "same"}.get(paid.to)
                self.post("leg.booked", 500 if paid.to == "equal" else side, delivery, key=key)

    log = MemoryLog()
    log.read(Twice(server.hooks.config))
    for to in ("keyed", "plain", "equal"):
        log.publish(Paid(to))
    with expect_error(StopReading):
        log.publish(Paid("one key"))
    ids = [headers["webhook-id"] for _, _, headers in server.requests]
    assert len(set(ids)) == len(ids) == 7


@pytest.mark.parametrize(
    ("status", "asked", "wait_s"),
    [
        (429, "120", 120),
        (413, "1.5", 1.5),
        (503, "Sun, 06 Nov 1994 08:51:00 GMT", 60),
        (503, "Sunday, 06-Nov-94 08:51:00 GMT", 60),
        (503, "Sun Nov  6 08:51:00 1994", 60),
        *((503, one, 0) for one in ("Sun, 06 Nov 1994 08:00:00 GMT", "6 Nov 99999 08:00 GMT", "-5", "²", "")),
    ],
)
def test_retry_after_is_seconds_or_a_date_by_the_clock_of_the_receiver(server, status, asked, wait_s):
    server.status, server.retry_after, log = status, asked, MemoryLog()
    log.read(server.hooks)
    with pytest.raises(Retry) as raised:
        log.publish(Paid("ann"))
    assert raised.value.retry_after_s == wait_s


def test_headers_come_from_the_configuration_and_from_the_handler(server):
    class Signed(Webhook):
        @handles(Paid)
        def paid(self, paid, delivery):
            self.post("one", paid, delivery)
            self.post("two", paid, delivery, headers={"AUTHORIZATION": "Bearer b", "User-Agent": "shop"})

    log = MemoryLog()
    log.read(Signed(msgspec.structs.replace(server.hooks.config, headers={"Authorization": "Bearer a\n"})))
    log.publish(Paid("ann"))
    sent = [(one["authorization"], one["user-agent"].split("/")[0]) for *_, one in server.requests]
    assert sent == [("Bearer a", "sequencer"), ("Bearer b", "shop")]


@pytest.mark.parametrize(
    "headers", [{"Key: hidden": ""}, {"Key": "hidden\r\nA: b"}, {"Webhook-Id": "hidden"}]
)
def test_an_invalid_header_is_refused_without_printing_it(headers):
    with pytest.raises(ConfigError) as raised:
        Hooks(WebhookConfig(url="http://127.0.0.1/", secret=OLD, headers=headers))
    assert raised.value.path == "headers" and "hidden" not in str(raised.value)


@pytest.mark.parametrize("bases", [(), (WebhookConfig,)])
@pytest.mark.parametrize("own", [{}, {"headers": ["column"]}, {"headers": {"column": "a"}}])
def test_a_class_keeps_the_fields_of_its_own_configuration(server, bases, own):
    values = {"url": server.hooks.config.url, "secret": OLD, "timeout_s": 5, **own}
    config = msgspec.defstruct("Own", list(values), bases=bases, kw_only=True)(**values)
    log = MemoryLog()
    log.read(Hooks(config))
    log.publish(Paid("ann"))
    assert server.requests and not any("column" in one for *_, one in server.requests)
