"""The payments guide runs as printed: from `curl` to a webhook, a row in SQLite and PostgreSQL, and a record in Kafka.

Real: `sequencer dev --example payments` with all its processes, PostgreSQL and Kafka. Only ports and URLs differ from
the page. Beyond the page, the test sends concurrent repeats, bad requests and a webhook with a wrong signature.
"""

import contextlib
import os
import signal
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import asyncpg
import httpx2
from sequencer.local import free_ports
from support.kafka.broker import running_broker
from support.processes.dev_cluster import WAIT_S, wait_for
from support.processes.needs import need
from support.readers.postgres import PostgresServer, query
from support.shown_output import Guide, blocks

PAGE = "docs/guides/payments.md"
BODY = {"payee": "acct-2", "cents": 100}
TOKEN = {"Authorization": "Bearer acct-1"}


def commands(section):
    return "".join(block.commands for block in blocks(PAGE) if block.section == section)


@contextlib.contextmanager
def first_terminal(directory):
    """Run the page's command until Ctrl-C, and give a function that waits for a line of its output."""
    output = directory / "terminal.log"
    with output.open("wb") as file:
        script = ["bash", "-c", f"exec {commands('Start it')}"]
        dev = subprocess.Popen(script, cwd=directory, stdin=subprocess.DEVNULL, stdout=file, stderr=file)

    def line_with(text):
        def look():
            assert dev.poll() is None
            return next((one for one in output.read_text().splitlines() if text in one), None)

        return wait_for(look, text)

    try:
        # More than a dozen processes start, so each step has a time limit of its own.
        for step in (
            "is the leader",
            "of accounts answers",
            "hooks/a is active",
            "receiver listens",
            "Ready",
        ):
            line_with(step)
        yield line_with
    except BaseException as error:
        error.add_note(output.read_text()[-4000:])
        raise
    finally:
        dev.send_signal(signal.SIGINT)
        code = dev.wait(WAIT_S)
    assert code == 0


def post(url, **options):
    return httpx2.post(url, trust_env=False, timeout=WAIT_S, **options)


def pay(port, key):
    """Repeat a request as the page says."""

    def look():
        answer = post(
            f"http://127.0.0.1:{port}/payments", json=BODY, headers=TOKEN | {"Idempotency-Key": key}
        )
        return None if answer.status_code == 503 else (answer.status_code, answer.json()["payment"]["id"])

    return wait_for(look, "an answer")


def settled(url):
    with contextlib.suppress(asyncpg.UndefinedTableError):
        return query(url, "SELECT count(*), sum(cents) FROM payments WHERE status = 'settled'")[0]


def check_refusals(port, receiver_port):
    url, key = f"http://127.0.0.1:{port}/payments", TOKEN | {"Idempotency-Key": "bad"}
    assert post(url, json=BODY, headers=TOKEN).status_code == 400
    for change in (
        *({"cents": one} for one in (-1, 1.5, 2**64)),
        *({"payee": one} for one in ("Ann", "acct-2\n")),
        {"payer": "acct-3"},
    ):
        assert post(url, json=BODY | change, headers=key).status_code == 400, change
    assert post(url, content='{"payee": "acct-2", "cents": NaN}', headers=key).status_code == 400
    declined = post(url, json=BODY | {"cents": 60_000}, headers=key)
    assert (declined.status_code, declined.json()["reason"]) == (402, "daily limit")
    unsigned = {"webhook-id": "a", "webhook-timestamp": str(int(time.time())), "webhook-signature": "v1,AAAA"}
    assert post(f"http://127.0.0.1:{receiver_port}/hooks", json={}, headers=unsigned).status_code == 401


def test_a_payment_reaches_a_webhook_both_databases_and_kafka(tmp_path, monkeypatch):
    for program in ("curl", "sqlite3"):
        need(program, package=program)
    postgres, project = PostgresServer(), tmp_path / "payments"
    port, receiver_port, provider_port = free_ports(3)
    paths = (Path(sys.executable).parent, postgres.programs, os.environ["PATH"])
    monkeypatch.setenv("PATH", os.pathsep.join(map(str, paths)))
    monkeypatch.setenv("no_proxy", "127.0.0.1")
    monkeypatch.setenv("PORT", str(port))
    monkeypatch.setenv("RECEIVER_PORT", str(receiver_port))
    monkeypatch.setenv("PROVIDER_PORT", str(provider_port))
    for name in ("DATABASE_URL", "KAFKA_BROKERS", "WEBHOOK_SECRET"):
        monkeypatch.delenv(name, raising=False)
    values = {"127.0.0.1:8000": f"127.0.0.1:{port}"}
    (tmp_path / "kafka").mkdir()

    with Guide("docs/guides/payments.md") as guide, contextlib.ExitStack() as stack:
        with first_terminal(tmp_path) as line_with:
            answers = guide.run("Pay", project, values=values).splitlines()
            assert answers[0] == answers[1]
            guide.compare("See the webhook", line_with("verified webhook"))
            look = ["bash", "-c", commands("See the row")]
            wait_for(lambda: b"settled" in subprocess.check_output(look, cwd=project) or None, "the row")
            guide.run("See the row", project)
            guide.run("Charge a card", project, values=values)

        stack.enter_context(postgres)
        broker = stack.enter_context(running_broker(tmp_path / "kafka"))
        servers = {"DATABASE_URL": postgres.new_database(), "KAFKA_BROKERS": broker.address}
        for name, value in servers.items():
            assert f" {name}=" in commands("Add PostgreSQL and Kafka")
            monkeypatch.setenv(name, value)
        with first_terminal(tmp_path):
            wait_for(lambda: settled(servers["DATABASE_URL"]) == (1, 2500) or None, "the row")
            wait_for(
                lambda: broker.records("payments") if broker.partitions("payments") else None, "the topic"
            )
            guide.run("See the row and the record", project)

            with ThreadPoolExecutor(8) as threads:
                outcomes = set(threads.map(pay, [port] * 24, sorted("abc" * 8)))
            assert [status for status, _ in outcomes] == [201] * 3
            check_refusals(port, receiver_port)
            wait_for(lambda: settled(servers["DATABASE_URL"]) == (4, 2800) or None, "three more rows")
            wait_for(lambda: len(broker.records("payments")) == 4 or None, "three more records")
            balance = httpx2.get(
                f"http://127.0.0.1:{port}/balance", headers=TOKEN, trust_env=False, timeout=WAIT_S
            )
            assert balance.json()["cents"] == 97_200
        guide.run("Change it", project)
