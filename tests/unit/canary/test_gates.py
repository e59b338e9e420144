"""Other systems decide about a promotion.

Input: an HTTP server on this host, whose answers about expressions were recorded from Prometheus 2.42. Checked: what
allows a promotion, what the servers are told, and that everything else prevents it with a reason.
"""

import http.server
import json
import queue
import threading
import urllib.parse
from collections.abc import Iterator

import pytest
from sequencer.canary import OutsideGate, ask_outside, read_outside_gate
from sequencer.errors import ConfigError
from sequencer.service._outside_gates import OutsideGates
from support.processes.dev_cluster import wait_for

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
    assert ask_outside(gate, CANARY | {"version": 3}) == "no changes before Monday (status 403)"


@pytest.mark.parametrize(
    ("expression", "answer"),
    [
        ("up == 0", ""),
        ("up", "1 for {__name__=up, job=self}"),
        ("3", "the expression returns a scalar; write a comparison, as in an alert"),
    ],
)
def test_an_expression_that_returns_series_prevents_it(url: str, expression: str, answer: str) -> None:
    assert ask_outside(read_outside_gate(f"errors={url} {expression}"), CANARY) == answer


def test_without_a_valid_answer_nothing_is_promoted(url: str) -> None:
    assert ask_outside(OutsideGate(name="a", url=url, query="up["), CANARY) == f"{BAD} (status 400)"
    silent = http.server.HTTPServer(("127.0.0.1", 0), Server)
    port = silent.server_port
    silent.server_close()
    assert "does not answer" in ask_outside(OutsideGate(name="a", url=f"http://127.0.0.1:{port}"), CANARY)


@pytest.mark.parametrize(
    "text", ["", "calendar", "=http://a", "calendar=ftp://a", "calendar=http://", "a=b c"]
)
def test_other_forms_are_refused(text: str) -> None:
    with pytest.raises(ConfigError, match="Write NAME=URL"):
        read_outside_gate(text)


def test_everything_is_closed_until_it_was_asked_and_nobody_is_asked_without_a_canary() -> None:
    asked, answers = threading.Event(), {"one": "", "two": "closed"}
    canary: dict[str, object] | None = None

    def ask(gate: OutsideGate, about: dict[str, object]) -> str:
        assert about == CANARY
        if gate.name == "two":
            asked.set()
        return answers[gate.name]

    looked = threading.Event()

    def describe() -> dict[str, object] | None:
        looked.set()
        return canary

    gates = OutsideGates(
        [OutsideGate(name=name, url="http://127.0.0.1") for name in answers], describe, ask=ask, pause_s=0.001
    )
    assert looked.wait(10)
    assert set(gates.closed) == {"one", "two"}
    assert not asked.is_set()
    canary = CANARY
    assert asked.wait(10)
    gates.close()
    gates._thread.join(10)
    assert gates.closed == {"two": "closed"}


@pytest.mark.parametrize("path", RAW)
def test_a_redirect_or_a_broken_answer_closes_the_gate(url: str, path: str) -> None:
    why = "redirects to /page" if path == "/login" else "broken answer"
    assert why in ask_outside(OutsideGate(name="a", url=url + path), CANARY)


def test_an_open_gate_closes_after_an_exception_and_when_its_answer_is_old() -> None:
    answers: queue.Queue[str | None] = queue.Queue()
    now_s = 0.0

    def ask(gate: OutsideGate, _: dict[str, object]) -> str:
        if gate.url == "open":
            return ""
        if (answer := answers.get()) is None:
            raise LookupError
        return answer

    # The second gate has the same name, and must not hide the first.
    both = [OutsideGate(name="a", url=url) for url in ("asked", "open")]
    gates = OutsideGates(both, lambda: CANARY, ask=ask, pause_s=0.001, clock=lambda: now_s)
    for answer, closed in (("", {}), (None, {"a": "it could not be asked: LookupError()"}), ("", {})):
        answers.put(answer)
        wait_for(lambda closed=closed: gates.closed == closed or None, f"the verdict {closed}")
    now_s = 31.0
    assert gates.closed == {"a": "its last answer is more than 30 s old"}
    gates.close()
    answers.put("")
