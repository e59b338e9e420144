"""Other systems decide about a promotion.

Input: an HTTP server on this host, whose answers about expressions were recorded from Prometheus 2.42. Checked: what
allows a promotion, what the servers are told, and that everything else prevents it with a reason.
"""

import http.server
import json
import threading
import urllib.parse
from collections.abc import Iterator

import pytest
from sequencer.canary import OutsideGate, ask_outside, read_outside_gate
from sequencer.environment import Response, Transport
from sequencer.errors import ConfigError
from sequencer.service._trial._outside_gates import OutsideGates
from support.environment import ManualClock, immediate
from support.expected import expect

CANARY = {"service": "accounts", "version": 2}
UP = {"metric": {"__name__": "up", "job": "self"}, "value": [1798004530.690, "1"]}
BAD = 'invalid parameter "query": 1:4: parse error: missing unit character in duration'
PROMETHEUS = {
    "up": (200, {"status": "success", "data": {"resultType": "vector", "result": [UP]}}),
    "up == 0": (200, {"status": "success", "data": {"resultType": "vector", "result": []}}),
    "3": (200, {"status": "success", "data": {"resultType": "scalar", "result": [1798004530.791, "3"]}}),
    "up[": (400, {"status": "error", "errorType": "bad_data", "error": BAD}),
}
RAW = {
    "/login": b"HTTP/1.0 302 Found\r\nLocation: /page\r\n\r\n",
    "/chunk": b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n20\r\ncut off",
    "/short": b"HTTP/1.0 200 OK\r\nContent-Length: 20\r\n\r\ncut off",
    "/refusal": b"HTTP/1.1 403 No\r\nTransfer-Encoding: chunked\r\n\r\n20\r\ncut off",
    "/other": b"SSH-2.0\r\n",
}


class Server(http.server.BaseHTTPRequestHandler):
    """Allows promotions of version 2, and answers expressions as Prometheus does."""

    def do_POST(self) -> None:
        """Answer a question."""
        body = self.rfile.read(int(self.headers["Content-Length"])).decode()
        if self.path in RAW:
            self.wfile.write(RAW[self.path])
            return
        if self.path == "/api/v1/query":
            status, answer = PROMETHEUS[urllib.parse.parse_qs(body)["query"][0]]
            text = json.dumps(answer)
        elif self.path == "/page":
            status, text = 200, "<html>"
        else:
            is_allowed = json.loads(body)["version"] == 2
            status, text = (200, "") if is_allowed else (403, "no changes before Monday\nand more")
        self.send_response(status)
        self.end_headers()
        self.wfile.write(text.encode())

    def do_GET(self) -> None:
        """Show a login page."""
        self.wfile.write(b"HTTP/1.0 200 OK\r\n\r\nPlease log in.")

    def log_message(self, *_: object) -> None:
        """Print nothing."""


@pytest.fixture(scope="module")
def url() -> Iterator[str]:
    """Run the server."""
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Server) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()


def test_a_server_allows_a_promotion_or_says_why_not(url: str) -> None:
    gate = read_outside_gate(f"calendar={url}/changes")
    assert ask_outside(gate, CANARY) == ""
    why = ask_outside(gate, CANARY | {"version": 3})
    assert "no changes before Monday" in why and "and more" not in why
    expect(why, numbers=True)


def test_an_expression_that_returns_series_prevents_it(url: str) -> None:
    def ask(expression: str) -> str:
        return ask_outside(read_outside_gate(f"errors={url} {expression}"), CANARY)

    assert ask("up == 0") == ""
    expect(ask("up"), numbers=True)
    expect(ask("3"))


def test_without_a_valid_answer_nothing_is_promoted(url: str) -> None:
    why = ask_outside(OutsideGate(name="a", url=url, query="up["), CANARY)
    assert BAD in why and "400" in why
    silent = http.server.HTTPServer(("127.0.0.1", 0), Server)
    port = silent.server_port
    silent.server_close()
    expect(ask_outside(OutsideGate(name="a", url=f"http://127.0.0.1:{port}"), CANARY))


@pytest.mark.parametrize(
    "text", ["", "calendar", "=http://a", "calendar=ftp://a", "calendar=http://", "a=b c"]
)
def test_other_forms_are_refused(text: str) -> None:
    with pytest.raises(ConfigError) as raised:
        read_outside_gate(text)
    assert raised.value.path == "gate" and "NAME=URL" in str(raised.value)


class Servers(Transport):
    """Answers with the status that the test has set for a URL, or raises an error that nobody expects."""

    def __init__(self, **statuses):
        self.statuses, self.asked = statuses, 0

    def request(self, method, url, *, body, **_):
        assert json.loads(body) == CANARY
        self.asked += 1
        return Response(self.statuses[url], b"closed")


def test_everything_is_closed_until_it_was_asked_and_rounds_have_a_pause() -> None:
    clock, servers = ManualClock(), Servers(one=200, two=403)
    gates = OutsideGates(
        [OutsideGate(name=name, url=name) for name in ("one", "two")], immediate(clock, servers)
    )
    assert set(gates.closed) == {"one", "two"}
    for _ in range(5):
        gates.turn(CANARY)
        clock.sleep(1)
    assert (list(gates.closed), servers.asked) == (["two"], 2)
    expect(gates.closed["two"], numbers=True)
    gates.turn(CANARY)
    assert servers.asked == 4


@pytest.mark.parametrize("path", RAW)
def test_a_redirect_or_a_broken_answer_closes_the_gate(url: str, path: str) -> None:
    expect(ask_outside(OutsideGate(name="a", url=url + path), CANARY))


def test_an_open_gate_closes_after_an_exception_and_when_its_answer_is_old() -> None:
    clock, servers = ManualClock(), Servers()
    # The second gate has the same name, and must not hide the first.
    gates = OutsideGates(
        [OutsideGate(name="a", url=url) for url in ("one", "two")], immediate(clock, servers)
    )
    both = {"one": 200, "two": 200}
    for servers.statuses, closed in ((both, []), ({"two": 200}, ["a"]), (both, [])):
        clock.sleep(5)
        gates.turn(CANARY)
        assert list(gates.closed) == closed
        assert all("KeyError('one')" in why for why in gates.closed.values())
    clock.sleep(31)
    assert list(gates.closed) == ["a"]
    expect(gates.closed["a"], numbers=True)
