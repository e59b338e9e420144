"""Of three services, one has a handler that slows down step by step. Each place names that handler, and nothing else.

`sequencer dev`, its nodes, the replicas and Prometheus are real processes; alerts fire without delay. The client waits
for each answer, so no backlog can form: only the processing time reveals the handler.
"""

import contextlib
import json
import re
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace

import yaml
from sequencer._cluster_file import read_local_cluster
from sequencer.admin import Admin, Connection
from sequencer.client.blocking import Client
from support.alert_series import ALERTS
from support.machines import market
from support.processes.dev_cluster import WAIT_S, running, wait_for
from support.processes.prometheus_server import Prometheus, find_program, scrape
from support.processes.services import ReplicaProcess

SERVICES = {"auctions": (market.BID, market.SET_COST), "payments": (market.PAY,), "auditor": (market.AUDIT,)}
PLACE = {"namespace": "trading", "sequencer_cluster": "main"}
STEP_S = 2.0
STEPS_MAX = 90
RISE, RISE_MAX = 1.13, 40
"""Factor of each step, and of all together."""
PAUSE_S = 0.02
NAMED = ("slowing_handler", "auctions", "Auctions.bid")


def send(directory, done):
    """Keep two services at work, and make bids slower in each step."""
    with Client.from_directory(directory) as client, client.open_session("market") as session:

        def call(service, request, answer=market.Done):
            session.call(service, request, answer, timeout_s=WAIT_S)

        call("auditor", market.Audit(), market.Audited)
        for step in range(STEPS_MAX):
            call("auctions", market.SetCost(round(market.FIRST_COST * min(RISE**step, RISE_MAX))))
            until_s = time.monotonic() + STEP_S
            while time.monotonic() < until_s:
                if done.wait(PAUSE_S):
                    return
                call("auctions", market.Bid())
                call("payments", market.Pay(), market.Paid)


def rules_without_delay(directory):
    """Write the alerts on clusters and services; there is no operator."""
    rules = yaml.safe_load(re.sub(r"for: \w+", "for: 0s", ALERTS.read_text(encoding="utf-8")))
    rules["groups"] = [one for one in rules["groups"] if one["name"] != "sequencer-operator"]
    (path := directory / "alerts.yaml").write_text(yaml.safe_dump(rules), encoding="utf-8")
    return path


def summaries(prometheus, name):
    """Return the summaries of the alerts with this name. Without delays, those on members come and go."""
    prometheus.wait_for_values("sequencer_up")
    rules = [rule for rule in prometheus.rules() if rule["name"] == name]
    return [alert["annotations"]["summary"] for rule in rules for alert in rule["alerts"]]


def subject(verdict):
    return verdict["kind"], verdict["service"], verdict["handler"]


def check_commands(dev):
    """Require that `status`, `top` and `doctor` name the handler, and nothing else."""
    text, top = dev.run_here("status").stdout, dev.ask_here("top", "--once")
    for verdicts in (dev.ask_here("status")["verdicts"], top["verdicts"]):
        assert list(map(subject, verdicts)) == [NAMED]
    *_, sentence, advice, others = text.splitlines()
    assert "`Auctions.bid`" in sentence and advice.startswith("  -> "), text
    assert {name for name in SERVICES if name in others} == {"auditor", "payments"}
    (quiet,) = [one for one in top["services"] if one["name"] == "auditor"]
    assert (quiet["state"], quiet["lag_s"], quiet["lag_bytes"]) == ("ok", 0, 0)
    done = dev.run_here("doctor", "--check", "services", "-o", "json")
    assert done.stdout, done.stderr
    doctor = json.loads(done.stdout)
    assert [one["code"] for one in doctor["findings"] if one["verdict"] != "ok"] == ["slowing_handler"]


def test_a_handler_that_slows_down_is_named_and_nothing_else(tmp_path):
    find_program("prometheus")
    with contextlib.ExitStack() as stack:
        dev = stack.enter_context(running(tmp_path / "cluster"))
        dev.event("leader")
        local, admin = read_local_cluster(dev.directory), Admin(Connection.from_directory(dev.directory))
        addresses = {one.id: one.address for one in local.nodes}
        cluster = SimpleNamespace(directory=tmp_path, addresses=addresses, name=str(local.cluster))
        for name, schemas in SERVICES.items():
            machine = f"support.machines.market:{name.title()}"
            stack.enter_context(ReplicaProcess(cluster, name, 1, machine=machine, schemas=schemas))
        wait_for(
            lambda: [one.state for one in admin.status().figures] == ["ok"] * 3 or None,
            "three judged services",
        )
        scrapes = [scrape(one.admin, PLACE) for one in local.nodes]
        prometheus = stack.enter_context(Prometheus(tmp_path, scrapes, [rules_without_delay(tmp_path)]))

        done = threading.Event()
        sending = stack.enter_context(ThreadPoolExecutor(1)).submit(send, dev.directory, done)
        stack.callback(done.set)
        while not any(one.kind == NAMED[0] for one in admin.status().verdicts()):
            assert not sending.done(), sending.exception() or "no verdict after all steps"
            done.wait(0.5)

        (summary,) = wait_for(lambda: summaries(prometheus, "SequencerServiceSlow") or None, "the alert")
        # This also finds the alerts that have ended. Prometheus lists an alert before it has stored its series.
        prometheus.wait_for_values('last_over_time(ALERTS{alertname="SequencerServiceSlow"}[10m])')
        ever = [
            one["metric"] for one in prometheus.wait_for_values('last_over_time(ALERTS{service!=""}[10m])')
        ]
        printed = dev.event("verdict")["verdict"]
        # Without inputs, no pause of the host causes a lag. The verdict on a handler outlasts them by two minutes.
        done.set()
        sending.result(WAIT_S)
        wait_for(
            lambda: sorted(one.state for one in admin.status().figures) == ["ok", "ok", NAMED[0]],
            "the end of all lags",
        )
        check_commands(dev)

    assert subject(printed) == NAMED, printed
    assert "Auctions.bid" in summary
    assert [(one["alertname"], one["service"]) for one in ever] == [("SequencerServiceSlow", "auctions")]
