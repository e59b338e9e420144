"""Two real gateways in front of a real cluster, with signed tokens of several callers. The tests share them."""

import asyncio
import contextlib
import hashlib
import json
import re
import signal
import socket
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from itertools import islice

import httpx2
import jwt
import pytest
from playwright.async_api import expect
from sequencer import Request
from sequencer._native import Client as NativeClient
from sequencer._records._bodies import replaced_body
from sequencer.admin import Admin, Connection
from sequencer.client.blocking import Client
from sequencer.errors import NoAnswerError
from sequencer.types import FrameKind
from support import expected
from support.alert_series import rules
from support.exchange.browser import chromium_running, shot
from support.http.shop import OPENING, Booked, Transfer
from support.http.site import GATEWAY, ROUTES, SERVICE, Issuer, Site, write_shop
from support.processes.dev_cluster import WAIT_S, wait_for

pytestmark = pytest.mark.essential


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    with Site(tmp_path_factory.mktemp("shop"), "--nodes=1", "--durability=memory") as found:
        yield found


@pytest.fixture(scope="module")
def gateways(site):
    """The second one has tight limits, and writes integers as text."""
    tight = {"RATE": 20, "TIMEOUT": 1, "INTEGERS": "text", "BODY": 2**21}
    return [one.ready() for one in (site.gateway(), site.gateway("--drain=600", **tight))]


@pytest.fixture(scope="module")
def chromium():
    with chromium_running() as one:
        yield one


@pytest.fixture
def gateway(gateways):
    return gateways[0]


def problem(answer):
    assert answer.headers["content-type"] == "application/problem+json"
    assert answer.json()["status"] == answer.status_code
    return answer.status_code, answer.json()["code"]


def repeated(send):
    """Repeat a request as the guide says."""
    return wait_for(lambda: None if (it := send()).status_code in (429, 503) else it, "an answer")


def obstacle(gateway, word):
    """Wait until a gateway is not ready for a reason that names a word, and return that reason."""
    return wait_for(lambda: word in (text := getattr(gateway.probe(), "text", "")) and text, word)


def sent(gateway, caller, key, rest):
    """Return a connection that has sent the start of a transfer, and then `rest`."""
    head = "".join(f"{name}: {value}\r\n" for name, value in gateway.headers(caller, key).items())
    connection = socket.create_connection(("127.0.0.1", gateway.port), WAIT_S)
    connection.sendall(f"POST /transfers HTTP/1.1\r\nHost: a\r\n{head}{rest}".encode())
    return connection


def gateway_findings(site):
    done = site.cluster.run_here("doctor", "--check", "services", "-o", "json")
    return [one["code"] for one in json.loads(done.stdout)["findings"] if "gateway" in one["code"]]


def keys_in(blocks, count):
    return [one["data"]["key"] for one in islice((it for it in blocks if "data" in it), count)]


def test_a_key_runs_once_through_both_gateways_and_belongs_to_its_caller(site, gateways):
    def pay(number):
        gateway, caller, memo = gateways[number % 2], f"a{number % 3}", ("", "later")[number % 3 % 2]
        answer = repeated(lambda: gateway.pay(caller, "same", 7, memo=memo))
        return answer.status_code, caller, answer.json()["account"], int(answer.json()["balance"])

    with ThreadPoolExecutor(6) as threads:
        assert set(threads.map(pay, range(12))) == {(201, f"a{n}", f"a{n}", OPENING - 7) for n in range(3)}
    reused = gateways[0].pay("a0", "same", 8, memo="")
    assert problem(reused) == (422, "key_reused")
    assert reused.json()["answer_status"] == 201
    assert reused.json()["answer"] == {"key": "same", "account": "a0", "balance": OPENING - 7}
    assert [one.balance("a0") for one in gateways] == [OPENING - 7, str(OPENING - 7)]
    assert b"eyJ" not in site.cluster.run_here("subscribe", "--no-follow").stdout.encode()


def test_a_token_with_a_thousand_groups_is_taken_in_pieces_and_warns(gateway):
    headers = gateway.headers("many", "groups", roles=[f"{one:036}" for one in range(1000)])
    body = '{"target": "till", "cents": 1}'
    lines = "".join(f"{name}: {value}\r\n" for name, value in headers.items())
    with socket.create_connection(("127.0.0.1", gateway.port), WAIT_S) as one:
        one.sendall(f"POST /transfers HTTP/1.1\r\nHost: localhost\r\n{lines}".encode())
        # The limit applies only to a head that is incomplete, and the gateway has read it when it answers another.
        assert gateway.balance("many") == OPENING
        one.sendall(f"Content-Length: {len(body)}\r\n\r\n{body}".encode())
        assert one.recv(12) == b"HTTP/1.1 201"
    assert gateway.client.get("/balance", headers=headers).json()["cents"] == OPENING - 1
    assert gateway.log.read_text().count("token_bytes") == 1


def test_a_command_runs_from_its_whole_body_or_not_at_all(gateway):
    body = '{"target": "till", "cents": 1}'
    chunk = f"Transfer-Encoding: chunked\r\n\r\n{len(body):x}\r\n{body}\r\n"
    # Each of these bodies is valid JSON as far as it has come.
    for rest in (f"Content-Length: {len(body) + 1}\r\n\r\n{body}", chunk, f"{chunk}no size\r\n"):
        with sent(gateway, "whole", "cut", rest) as one:
            one.shutdown(socket.SHUT_WR)
            assert one.recv(12) in (b"HTTP/1.1 400", b"")
    # Java's client offers this upgrade with each first request.
    h2c = "Connection: Upgrade, HTTP2-Settings\r\nUpgrade: h2c\r\nHTTP2-Settings: AAEAAEAA\r\n"
    length = f"Content-Length: {len(body)}\r\n\r\n"
    ways = [
        (h2c + length + body, ""),
        (h2c + chunk, "0\r\n\r\n"),
        (length, body),
        (length + body[:9], body[9:]),
    ]
    for number, (first, later) in enumerate(ways):
        with sent(gateway, "whole", str(number), first) as one:
            assert gateway.client.get("/healthz").is_success
            one.sendall(later.encode())
            assert one.recv(12) == b"HTTP/1.1 201"
    assert gateway.balance("whole") == OPENING - len(ways)


def test_an_empty_body_is_not_taken_for_the_defaults(gateway):
    headers = gateway.headers("empty", "k") | {"Content-Type": "application/json"}
    assert "is empty" in gateway.client.post("/transfers", headers=headers).json()["detail"]
    assert (
        "is empty"
        in gateway.client.post("/transfers", headers=gateway.headers("empty", "k")).json()["detail"]
    )
    assert gateway.client.post("/touch", headers=headers).status_code == 202


def test_a_light_caller_passes_the_first_burst_of_another(site):
    gateway, body = site.gateway(RATE=100).ready(), '{"target": "till", "cents": 1, "memo": "slow"}'
    rest = f"Content-Length: {len(body)}\r\nConnection: close\r\n\r\n{body}"
    callers = ["heavy"] * 60 + ["light"]
    connections = [sent(gateway, caller, f"k{n}", rest[:-1]) for n, caller in enumerate(callers)]
    for one in connections[:-1]:
        one.sendall(b"}")
    assert gateway.client.get("/healthz").is_success
    connections[-1].sendall(b"}")
    positions = []
    for one in connections:
        with one, one.makefile() as answer:
            positions += map(int, re.findall(r"sequencer-position: (\d+)", text := answer.read()))
    assert text.startswith("HTTP/1.1 201") and positions[-1] < max(positions)
    gateway.kill()


def test_the_digest_of_a_request_is_that_of_the_first_release_with_keys(site, gateway):
    body = b'{"target":"\\u00e4", "lines":[{"price":1.50}], "cents":3}'
    assert gateway.client.post(
        "/tr%61nsfers", content=body, headers=gateway.headers("digest", "k")
    ).is_success
    # Release 0.4.0 has hashed this text.
    digest = hashlib.sha256(
        '["POST","/transfers",{"cents":3,"lines":[{"price":"1.50"}],"target":"ä"}]'.encode()
    )
    with Client.from_directory(site.cluster.directory) as client, client.open_session("digest") as session:
        repeat = Transfer(Request("k", "digest", (), digest.hexdigest()[:32]), "digest", "other", 9)
        assert session.call("shop", repeat, Booked).balance == OPENING - 3


def test_the_access_log_has_caller_route_and_position_and_nothing_that_a_client_has_written(site, gateway):
    paid = gateway.pay("logged", "private-key", memo="private-memo")
    asked = gateway.client.get(
        "/accounts/private?in_euros=true", headers=gateway.headers("logged", roles=["staff"])
    )
    assert gateway.client.get("/private").status_code == 404
    with gateway.client.stream("GET", "/events", params={"access_token": site.issuer.token("logged")}):
        pass

    def look():
        lines = map(json.loads, gateway.access_log.read_text().split("\n")[:-1])
        return own if len(own := [one for one in lines if one["caller"] == "logged"]) == 3 else None

    positions = [int(one.headers["sequencer-position"]) for one in (paid, asked)]
    assert 0 < positions[0] < positions[1]
    assert [(one["route"], one["status"], one["position"]) for one in wait_for(look, "three lines")] == [
        ("POST /transfers", 201, positions[0]),
        ("GET /accounts/{account}", 200, positions[1]),
        ("GET /events", 200, None),
    ]
    text = gateway.access_log.read_text()
    assert "no_such_route" in text
    assert not re.search("private|eyJ|in_euros", text)


def test_a_stopping_process_answers_its_open_requests_on_both_kinds_of_address(site):
    gateway, body = site.gateway("--host=::").ready(), '{"target": "till", "cents": 1}'
    for host in ("127.0.0.1", "[::1]"):
        assert [
            gateway.client.get(f"http://{host}:{gateway.port}/{it}z").text for it in ("ready", "health")
        ] == ["ok\n"] * 2
    with sent(gateway, "last", "k", f"Expect: 100-continue\r\nContent-Length: {len(body)}\r\n\r\n") as one:
        assert one.recv(100).startswith(b"HTTP/1.1 100")
        gateway.process.terminate()

        def is_closed():
            with socket.socket() as probe:
                return probe.connect_ex(("127.0.0.1", gateway.port)) or None

        wait_for(is_closed, "the closed port")
        one.sendall(body.encode())
        assert one.recv(12) == b"HTTP/1.1 201"
    assert gateway.process.wait(WAIT_S) == 0
    assert json.loads(gateway.access_log.read_text())["status"] == 201


def test_refusals_failures_and_open_requests_are_told_apart(site, gateways):
    first, tight = gateways
    for _ in range(2):
        refused = first.pay("b", "much", 1001)
        assert (refused.status_code, refused.json()) == (402, {"reason": "too much"})
        assert problem(first.pay("b", "bug", memo="bug")) == (500, "not_handled")
    waiting = wait_for(
        lambda: ((it := tight.pay("b", "open", memo="never")).json()["code"] == "in_progress" and it) or None,
        "it",
    )
    assert (waiting.status_code, waiting.headers["retry-after"]) == (503, "1")
    reused = [first.pay("b", key).json() for key in ("much", "bug", "open")]
    assert [(one["code"], one.get("answer_status")) for one in reused] == [
        ("key_reused", it) for it in (402, 500, None)
    ]
    assert first.client.post("/touch", headers=first.headers("b")).status_code == 202
    assert first.balance("b") == OPENING
    metrics = first.probe("/metrics").text
    assert 'route="POST /transfers",status="500"} 2' in metrics
    alerted = {name for rule in rules().values() for name in re.findall(r"sequencer_http_\w+", rule["expr"])}
    assert alerted and all(f"\n{name}{{" in metrics for name in alerted)


def test_a_program_waits_for_its_own_key(site):
    with Client.from_directory(site.cluster.directory) as client, client.open_session("own") as session:

        def pay(key, memo, **options):
            return session.call("shop", Transfer(Request(key), "c", "till", 1, memo), Booked, **options)

        with ThreadPoolExecutor(8) as threads:
            answers = list(threads.map(lambda n: pay(f"k{n % 8}", "later", timeout_s=WAIT_S), range(16)))
        assert [one.key for one in answers] == [f"k{n % 8}" for n in range(16)]
        assert {one.balance for one in answers} == set(range(OPENING - 8, OPENING))
        with pytest.raises(NoAnswerError):
            pay("open", "never", timeout_s=0.3)


def test_only_a_checked_token_names_a_caller(site, gateway):
    claims = jwt.decode(site.issuer.token("d"), options={"verify_signature": False})
    wrong = [{"iss": "x"}, {"aud": "x"}, {"exp": time.time() - 1}, *({name: None} for name in claims)]
    tokens = [
        *(site.issuer.token("d", **one) for one in wrong),
        site.issuer.token(""),
        Issuer("first").token("d"),
        jwt.encode(claims, None, "none", {"kid": "first"}),
        jwt.encode(claims, jwt.Key.load("s" * 32, "HS256"), "HS256", {"kid": "first"}),
        "d",
        "",
    ]
    for token in tokens:
        answer = gateway.client.get("/balance", headers={"Authorization": f"Bearer {token}".strip()})
        assert problem(answer) == (401, "unauthorized"), token
    assert problem(gateway.client.get("/balance", params={"access_token": site.issuer.token("d")}))[0] == 401
    assert problem(gateway.client.get("/accounts/e", headers=gateway.headers("d"))) == (403, "forbidden")
    staff = gateway.headers("d", roles=["staff"])
    assert gateway.client.get("/accounts/e?in_euros=true", headers=staff).json() == {"cents": OPENING // 100}
    assert problem(gateway.client.get("/balance?account=e", headers=gateway.headers("d")))[0] == 400
    for forged in ({"source": "e"}, {"request": {"key": "k", "caller": "e"}}):
        assert problem(gateway.pay("d", "k", **forged)) == (400, "invalid_request")


def test_a_new_key_of_the_issuer_is_fetched_and_a_withdrawn_one_ends(site, tmp_path):
    keys, second = tmp_path / "keys.json", Issuer("second")
    gateway = site.gateway(KEYS=keys)
    expected.expect(wait_for(gateway.probe, "its probe").text)
    keys.write_text(json.dumps({"keys": [site.issuer.public]}))
    old, new = ({"Authorization": f"Bearer {one.token('f')}"} for one in (site.issuer, second))
    assert gateway.ready().client.get("/balance", headers=old).is_success
    keys.write_text(json.dumps({"keys": [second.public]}))
    wait_for(lambda: gateway.client.get("/balance", headers=new).is_success or None, "the new key")
    assert problem(gateway.client.get("/balance", headers=old))[0] == 401
    gateway.kill()


def test_each_limit_refuses_only_its_caller(gateways):
    first, tight = gateways
    post, headers = first.client.post, first.headers("g", "k")
    assert problem(post("/transfers", content=b" " * 4097, headers=headers)) == (413, "body_too_large")
    assert problem(post("/transfers", content=iter([b" " * 3000] * 2), headers=headers))[0] == 413
    assert problem(post("/transfers", content=b"[" * 2000, headers=headers)) == (400, "invalid_request")
    assert problem(first.pay("g", None)) == problem(first.pay("g", "a b")) == (400, "invalid_request")
    assert problem(first.client.get("/transfers")) == (405, "wrong_method")
    assert problem(first.client.get("/balance/")) == (404, "no_such_route")
    # This body passes the gateway, and exceeds a frame.
    assert problem(repeated(lambda: tight.pay("g", "large", memo="x" * (2**21 - 99))))[0] == 413
    with (
        sent(tight, "g", "k", "Content-Length: 9\r\n\r\n{") as slow,
        sent(tight, "g", "k", "Content-Length: 9\r\n\r\n") as silent,
        sent(tight, "", "k", "Content-Length: 9\r\n\r\n") as stranger,
    ):
        # Each connection ends with its answer.
        answers = [b"".join(iter(partial(one.recv, 4096), b"")) for one in (slow, silent, stranger)]
        assert [one.split()[1] for one in answers] == [b"408", b"408", b"401"]
    asking = {"headers": tight.headers("g"), "url": "/accounts/g"}
    with ThreadPoolExecutor(4) as threads:
        wait_for(
            lambda: 429 in threads.map(lambda _: tight.client.get(**asking).status_code, range(60)) or None,
            "429",
        )
    assert tight.client.get("/accounts/g", headers=tight.headers("h")).status_code == 403
    with contextlib.ExitStack() as stack:
        for _ in range(3):
            stack.enter_context(first.events("g"))
        assert first.client.get("/events", headers=headers).text.startswith(": too_many_streams:")
        stack.enter_context(first.events("h"))
    wait_for(
        lambda: 'open_streams{gateway="api"} 0' in first.probe("/metrics").text or None, "closed streams"
    )


def test_a_stream_has_the_events_of_its_caller_once_and_resumes_anywhere(site, gateway):
    with gateway.events("i") as blocks:
        start = next(blocks)["id"]
        for number in range(3):
            for caller in "ji":
                gateway.pay(caller, f"{caller}{number}")
                gateway.pay(caller, f"{caller}{number}")
        first = next(one for one in blocks if "data" in one)
        assert first["event"] == "Booked"
        assert [first["data"]["key"], *keys_in(blocks, 2)] == ["i0", "i1", "i2"]
    # The new process has not seen these events.
    late = site.gateway().ready()
    for number, one in enumerate((gateway, late), 3):
        with one.events("i", first["id"]) as resumed, one.events("j", start) as other:
            gateway.pay("i", f"i{number}")
            assert keys_in(resumed, number) == [f"i{n}" for n in range(1, number + 1)]
            assert keys_in(other, 3) == ["j0", "j1", "j2"]
        for wrong, refusal in (("9" * 12, (410, "cannot_resume")), ("x", (400, "invalid_request"))):
            assert problem(one.client.get(f"/events?after={wrong}", headers=one.headers("k"))) == refusal
    late.kill()


def test_a_stream_ends_with_its_token(gateway):
    def look():
        with contextlib.suppress(httpx2.HTTPStatusError), gateway.events("l", exp=time.time() + 2) as blocks:
            return list(blocks)

    assert all("data" not in one for one in wait_for(look, "the end of a stream"))


def test_only_listed_sites_may_call_and_they_may_send_any_header(gateway):
    listed, names = "https://app.example.com", "authorization,idempotency-key,traceparent"
    asking = {"Access-Control-Request-Method": "POST", "Access-Control-Request-Headers": names}
    admitted, refused = (
        gateway.client.options("/transfers", headers={"Origin": one, **asking})
        for one in (listed, "https://example.org")
    )
    assert (admitted.status_code, admitted.headers["access-control-allow-headers"]) == (200, names)
    assert "POST" in admitted.headers["access-control-allow-methods"]
    assert problem(refused) == (403, "forbidden")
    assert "access-control-allow-origin" not in refused.headers
    # A page must be able to read a refusal too.
    for answer in (admitted, gateway.client.get("/balance", headers={"Origin": listed})):
        assert answer.headers["access-control-allow-origin"] == listed
        assert "Sequencer-Position" in answer.headers["access-control-expose-headers"]


def test_a_browser_pays_and_shows_the_balance_live(site, gateway, chromium):
    async def story():
        async with chromium.page(gateway.port, width=420) as page:
            await page.goto(f"{gateway.url}/docs")
            await page.fill("#token", site.issuer.token("m"))
            events, transfer = page.locator("#events"), page.locator("#transfer")
            await events.get_by_text("Follow").click()
            await expect(events.get_by_role("status")).to_have_attribute("data-state", "open")
            await transfer.locator("textarea").fill('{"target": "<img src=x>", "cents": 250}')
            await transfer.get_by_text("Send").click()
            await expect(transfer.locator("pre")).to_contain_text("201")
            await expect(events.locator("pre")).to_contain_text(f'"balance":{OPENING - 250}')
            await asyncio.to_thread(gateway.pay, "m", "elsewhere", 50)
            await expect(events.locator("pre")).to_contain_text(f'"balance":{OPENING - 300}')
            await shot(page, "http-docs")
            await page.fill("#token", site.issuer.token("zoë"))
            await expect(page.locator("form :is(pre, [role=status]):not(:empty)")).to_have_count(0)
            await events.get_by_text("Follow").click()
            await expect(events.locator("[data-state=open]")).to_contain_text("zoë")
            for caller in ("m", "zoë"):
                await asyncio.to_thread(gateway.pay, caller, "after", 1)
            await expect(events.locator("pre")).to_have_text(re.compile(r'^Booked {[^}]*"zoë"[^}]*}\s*$'))

    chromium.run(story())


def test_its_page_the_console_and_doctor_notice_a_stopped_gateway(site, gateways, chromium):
    async def story():
        async with (
            chromium.page(f"{first.url}/docs") as docs,
            chromium.page(site.cluster.console) as console,
        ):
            await docs.fill("#token", site.issuer.token("s"))
            await docs.locator("#events").get_by_text("Follow").click()
            stream = docs.locator("#events").get_by_role("status")
            state = console.get_by_role("row").filter(has_text="gateway").locator(".badge")
            await expect(stream).to_have_attribute("data-state", "open")
            await expect(state).to_have_text("up")
            for one in gateways:
                one.process.send_signal(signal.SIGSTOP)
            try:
                await expect(stream).to_have_attribute("data-state", "waiting")
                await expect(state).to_have_text("down")
                await expect(console.locator(".notice.failed")).to_contain_text("schema forget api")
                assert await asyncio.to_thread(gateway_findings, site) == ["gateway_down"]
                await shot(docs, "http-docs-stopped")
                await shot(console, "gateway-down")
            finally:
                for one in gateways:
                    one.process.send_signal(signal.SIGCONT)
            await expect(stream).to_have_attribute("data-state", "open")
            await expect(state).to_have_text("up")
            assert await asyncio.to_thread(gateway_findings, site) == ["gateways_run"]
            first.kill()
            try:
                await expect(stream).to_have_attribute("data-state", "waiting")
                await asyncio.to_thread(repeated, lambda: second.pay("s", "meanwhile"))
            finally:
                first.start()
                await asyncio.to_thread(first.ready)
            await expect(docs.locator("#events pre")).to_contain_text("meanwhile")

    first, second = gateways
    chromium.run(story())


def test_changed_code_waits_until_the_service_reads_its_commands(site, gateway, tmp_path):
    catalogue = site.cluster.ask_here("schema", "list")
    assert '"api"' in json.dumps(catalogue)
    code = write_shop(tmp_path, site.issuer) / "shop.py"
    code.write_text(code.read_text().replace("    target: str\n", "    target: int\n"))
    changed = site.gateway(FOLDER=tmp_path)
    expected.expect(obstacle(changed, "Transfer"))
    assert changed.probe("/role").json()["wait_reason"] == "conflict"
    with pytest.raises(httpx2.ConnectError):
        changed.balance("n")
    changed.kill()
    assert site.cluster.ask_here("schema", "list") == catalogue


def test_a_gateway_is_not_ready_while_no_service_reads_the_version_of_its_command(site, tmp_path):
    code = write_shop(tmp_path, site.issuer) / "shop.py"
    code.write_text(code.read_text().replace("schema=106", "schema=106, version=2"))
    (tmp_path / "pyproject.toml").write_text(SERVICE + (GATEWAY + ROUTES).replace("http.api", "http.early"))
    early = site.gateway(FOLDER=tmp_path)
    assert obstacle(early, "version 2 of Touch")
    early.kill()


def test_a_gateway_is_not_ready_while_clients_may_not_send_a_command(site, tmp_path):
    code = write_shop(tmp_path, site.issuer) / "shop.py"
    code.write_text(code.read_text().replace("schema=106", "schema=116"))
    (tmp_path / "pyproject.toml").write_text(SERVICE + (GATEWAY + ROUTES).replace("http.api", "http.new"))
    new = site.gateway(FOLDER=tmp_path)
    expected.expect(obstacle(new, "116"), numbers=True)
    new.kill()


def test_a_stream_is_refused_in_front_of_an_event_that_the_gateway_cannot_read(site, gateway, tmp_path):
    code = write_shop(tmp_path, site.issuer) / "shop.py"
    code.write_text(code.read_text().replace("    balance: int\n", "    balance: str\n"))
    events = '[tool.sequencer.http.api.routes]\n"GET /events" = { events = ["Booked"], owner = "account" }'
    tables = (GATEWAY + events).replace("http.api", "http.other").replace('may_halt = ["shop"]', "")
    (tmp_path / "pyproject.toml").write_text(SERVICE + tables)
    with gateway.events("q") as blocks:
        before = next(blocks)["id"]
    gateway.pay("r", "k")
    other = site.gateway(FOLDER=tmp_path).ready()
    with other.events("q") as blocks:
        seen = next(blocks)["id"]
        gateway.pay("r", "live")
        assert all("data" not in one for one in blocks)
    for after in (before, seen):
        answer = other.client.get(f"/events?after={after}", headers=other.headers("q"))
        assert problem(answer) == (410, "cannot_resume")
    other.kill()
    site.cluster.ask_here("schema", "forget", "other")
    assert [
        one.name for one in Admin(Connection.from_directory(site.cluster.directory)).leader().gateways
    ] == ["api"]


def test_a_process_that_drains_ends_its_streams_and_still_answers(gateways):
    _, tight = gateways
    with tight.events("o") as blocks:
        next(blocks)
        tight.process.send_signal(signal.SIGTERM)
        assert all("data" not in one for one in blocks)
    assert tight.probe().status_code == tight.client.get("/readyz").status_code == 503
    answer = repeated(lambda: tight.pay("o", "k"))
    assert (answer.status_code, answer.headers["connection"]) == (201, "close")


def test_a_replaced_cluster_serves_nothing(site, gateway):
    with Client.from_directory(site.cluster.directory) as client:
        inner = client._inner
        native = NativeClient(inner._cluster, inner._addresses, role="operator")
    native.command(FrameKind.RETENTION, replaced_body())
    wait_for(lambda: any(one[0] == "answer" for one in native.poll(0.05)) or None, "the closing")
    wait_for(lambda: gateway.pay("p", "k").json().get("code") == "inactive" or None, "the refusal")
    assert problem(gateway.client.get("/balance", headers=gateway.headers("p"))) == (503, "inactive")
    assert [gateway.client.get(one).status_code for one in ("/readyz", "/healthz")] == [503, 200]
