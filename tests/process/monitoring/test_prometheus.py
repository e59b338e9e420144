"""A real Prometheus reads real processes: alerts and panels find their series, and an alert fires after a failure.

Nodes, a service, a gateway, the copy of the log and the operator are real processes. The operator's API server is a
fake, in which a drill has failed. Prometheus reads every second, and alerts fire without delay.
"""

import asyncio
import contextlib
import json
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from sequencer.local.setup import free_ports
from support.alert_series import ALERTS, rules
from support.machines.gateways import WORD
from support.operator.stage import Stage, run, until
from support.processes.cluster import Cluster
from support.processes.dev_cluster import WAIT_S, wait_for
from support.processes.gateways import GatewayProcess
from support.processes.prometheus_server import Prometheus, Scrape, find_program, scrape
from support.processes.services import ReplicaProcess

DASHBOARDS = sorted((ALERTS.parent / "dashboards").glob("*.json"))
PLACE = {"namespace": "trading", "sequencer_cluster": "main"}
VARIABLES = {"$namespace": "trading", "$cluster": "main", "$__rate_interval": "10s"}
ANY_REASON = re.compile(r',\s*reason(?:=|!=|=~|!~)"[^"]*"')
SELECTOR = re.compile(r"\bsequencer_\w+(?:\{[^}]*\})?")


@pytest.fixture(scope="module", autouse=True)
def programs() -> None:
    """Download Prometheus before any process starts."""
    find_program("prometheus")


@contextlib.contextmanager
def copied_log(cluster: Cluster, metrics: str) -> Iterator[None]:
    """Copy the log to a directory."""
    command = [
        *(sys.executable, "-m", "sequencer.cli", "backup", "archiver", "--cluster", cluster.name),
        *("--connect", ",".join(cluster.addresses.values()), "--store", f"file://{cluster.directory}/store"),
        *("--metrics", metrics, "--stop-with-stdin"),
        *(word for config in cluster.configs.values() for word in ("--node", str(config.admin))),
    ]
    with (cluster.directory / "backup.log").open("wb") as log:
        process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=log, stderr=log)
    try:
        yield
    finally:
        process.kill()
        process.communicate(timeout=WAIT_S)


@contextlib.contextmanager
def running(directory: Path) -> Iterator[tuple[Cluster, list[Scrape]]]:
    """Run a cluster, a service, a gateway that sends messages to it, and a backup."""
    service, gateway, backup = (f"127.0.0.1:{port}" for port in free_ports(3))
    config = directory / "gateway.toml"
    config.write_text(f"said = {json.dumps(str(directory / 'said'))}\n", encoding="utf-8")
    options = ("--config", str(config), "--public", "door://a", "--metrics", gateway)
    listener = "support.machines.gateways:Listener"
    with (
        Cluster(directory / "cluster") as cluster,
        ReplicaProcess(cluster, "till", 0, "--metrics", service, machine=listener, schemas=(WORD,)),
        GatewayProcess(cluster, "support.machines.gateways:Talker", "doors", "a", *options),
        copied_log(cluster, backup),
    ):
        # From cluster version 3 on, the log names each store.
        cluster.finalize()
        nodes = [
            scrape(str(config.admin), {"pod": f"main-{node}-0", **PLACE})
            for node, config in cluster.configs.items()
        ]
        yield cluster, [*nodes, *(scrape(address, PLACE) for address in (service, gateway, backup))]


async def start_operator(stage: Stage) -> str:
    """Start an operator with a cluster and a service that have every condition; return the address of its metrics."""
    kind = "statemachineservices"
    stage.nodes.unmet = ["it has compared 5 of 1000 messages"]
    stage.add_cluster(backup={"stores": ["s3://bucket"], "verifySchedule": "0 3 * * *"})
    spec = {"clusterRef": "main", "image": "bank:1", "entrypoints": ["bank:Till"]}
    stage.kube.put(kind, {"metadata": {"name": "till", "namespace": "trading"}, "spec": spec})
    operator = stage.fork()
    await until(lambda: ("cronjobs", "trading", "till-drill") in stage.kube.objects, "a drill is planned")
    drill = stage.kube.get("cronjobs", "till-drill")
    stage.kube.put("cronjobs", {**drill, "status": {"lastScheduleTime": "2026-01-01T03:00:00Z"}})
    await until(lambda: stage.phase("till", kind) == "Ready", "version 1 is ready")
    stage.kube.put(kind, {**stage.kube.get(kind, "till"), "spec": {**spec, "version": 2}})
    for condition in ("BackupVerified", "Canary"):
        await until(lambda: stage.condition(condition, "till", kind)["status"] == "False", condition)  # noqa: B023
    return operator.address


def test_alerts_and_dashboards_find_their_series_and_an_alert_fires(tmp_path: Path) -> None:
    async def story(stage: Stage) -> None:
        operator = await start_operator(stage)
        await asyncio.to_thread(check, tmp_path, scrape(operator, {}, honor_labels=True))

    run(tmp_path, story)


def check(directory: Path, operator: Scrape) -> None:
    """Check all expressions, then stop a majority of the nodes."""
    at_once = directory / "alerts.yaml"
    at_once.write_text(re.sub(r"for: \w+", "for: 0s", ALERTS.read_text(encoding="utf-8")), encoding="utf-8")
    with (
        running(directory) as (cluster, scrapes),
        Prometheus(directory, [*scrapes, operator], [at_once]) as prometheus,
    ):
        for dashboard in DASHBOARDS:
            for panel in json.loads(dashboard.read_text(encoding="utf-8"))["panels"]:
                for target in panel["targets"]:
                    expression = target["expr"]
                    for variable, value in VARIABLES.items():
                        expression = expression.replace(variable, value)
                    prometheus.wait_for_values(expression)
        for rule in rules().values():
            for selector in SELECTOR.findall(
                re.sub(r"\b(?:on|by) \([^)]*\)|\"sequencer_\w+\"", "", rule["expr"])
            ):
                # A healthy system has other reasons; a test of the operator compares them with its code.
                # It also has no verdicts, which test_slow_handler.py causes; no reader, for which see
                # readers/test_orders.py; and no FIX gateway, for which see fix/test_operation.py. The series of
                # a secondary site are in docs/test_secondary_site.py, and those of HTTP in http/test_gateway.py.
                # No handler raises here; unit/service/test_large_replica.py checks that series.
                elsewhere = (
                    "sequencer_service_failed_messages_total",
                    "sequencer_verdict{",
                    "sequencer_reader_",
                    "sequencer_fix_",
                    "sequencer_http_",
                    "sequencer_secondary_",
                )
                if not selector.startswith(elsewhere):
                    prometheus.wait_for_values(ANY_REASON.sub("", selector))

        def firing() -> set[str] | None:
            found = prometheus.rules()
            if any(rule["health"] == "unknown" for rule in found):
                return None
            assert {rule["health"] for rule in found} == {"ok"}, [rule["lastError"] for rule in found]
            return {rule["name"] for rule in found if rule["state"] == "firing"}

        # The first evaluations may precede the first scrapes.
        wait_for(
            lambda: (
                (firing() or set()) & {"SequencerDrillFailed", "SequencerNoLeader"}
                == {"SequencerDrillFailed"}
                or None
            ),
            "an alert about the drill, and none about the leader",
        )
        leader = cluster.leader()
        cluster.kill(*(node for node in cluster.configs if node != leader))
        wait_for(lambda: "SequencerNoLeader" in (firing() or ()) or None, "an alert about the missing leader")
