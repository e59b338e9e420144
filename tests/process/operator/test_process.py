"""The operator as a process, with an in-memory API server and fake nodes.

`operator_stage` describes which parts are real. Checked: the operator creates the planned objects and then stops
writing; another operator finishes the work of one that died; two operators at once; commands with a lease that each new
active operator takes; many clusters with little memory.
"""

import asyncio
import re
import signal
from pathlib import Path

import pytest
from sequencer_operator.kube.lease import DURATION_S
from support.expected import expect
from support.operator.bank_code import REPORT
from support.operator.stage import LEASE_S, WAIT_S, Stage, free_port, run, until


def has_ipv6() -> bool:
    """Return whether this host has IPv6 addresses."""
    known = Path("/proc/net/if_inet6")
    return known.exists() and bool(known.read_text(encoding="ascii"))


def record_of(stage: Stage) -> dict[str, str]:
    """Return the record of the members."""
    data: dict[str, str] = stage.kube.get("configmaps", "main-members")["data"]
    return data


def configs(stage: Stage) -> int:
    """Return the number of configurations."""
    return len([one for one in stage.kube.all("configmaps") if "-config-" in one["metadata"]["name"]])


def test_a_cluster_and_its_service_are_made_and_then_nothing_is_written(tmp_path: Path) -> None:
    async def story(stage: Stage) -> None:
        service = {"clusterRef": "main", "image": "m:1", "entrypoints": ["a:A"], "replicas": 2}
        stage.kube.put(
            "statemachineservices", {"metadata": {"name": "risk", "namespace": "trading"}, "spec": service}
        )
        operator = await stage.start()
        await until(lambda: stage.phase("risk", "statemachineservices") == "Pending", "the service waits")
        stage.add_cluster()
        await until(lambda: stage.phase() == "Ready", "the cluster is ready")
        await until(lambda: stage.phase("risk", "statemachineservices") == "Ready", "the service is ready")
        status = stage.kube.get("sequencerclusters", "main")["status"]
        assert (status["ready"], status["leader"]) == ("3/3", 1)
        await until(lambda: record_of(stage)["init-2"] == "false", "that data was made is recorded")
        # Each transition has exactly one event.
        transitions = stage.transitions()
        assert len(set(transitions)) == len(stage.kube.all("events"))
        assert ("main", "Ready", "True") in transitions

        await until(lambda: stage.kube.quiet_s() > 2.0, "it writes no more")
        writes = stage.kube.writes.total()
        for look in range(3):
            before = await operator.metric("sequencer_operator_reconciles_total")
            # An irrelevant change wakes the loops.
            pod = stage.kube.get("pods", "main-2-0")
            stage.kube.put(
                "pods", {**pod, "metadata": {**pod["metadata"], "annotations": {"look": str(look)}}}
            )
            async with asyncio.timeout(WAIT_S):
                while await operator.metric("sequencer_operator_reconciles_total") == before:  # noqa: ASYNC110
                    await asyncio.sleep(0.02)
        assert stage.kube.writes.total() == writes
        assert "acting" in await operator.get("/healthz")
        assert await operator.stop() == 0

    run(tmp_path, story)


def test_a_pod_that_ended_is_deleted_and_a_service_that_was_removed_is_made_anew(tmp_path: Path) -> None:
    async def story(stage: Stage) -> None:
        stage.add_cluster()
        stage.fork()
        await until(lambda: stage.phase() == "Ready", "the cluster is ready")
        pod = stage.kube.get("pods", "main-2-0")
        stage.kube.put("pods", {**pod, "status": {"phase": "Failed", "reason": "NodePorts"}})
        stage.kube.remove("services", "main")
        await until(
            lambda: (
                (stage.kube.objects.get(("pods", "trading", "main-2-0")) or pod)["metadata"]["uid"]
                != pod["metadata"]["uid"]
                and ("services", "trading", "main") in stage.kube.objects
                and stage.phase() == "Ready"
            ),
            "all is as before",
        )

    run(tmp_path, story)


@pytest.mark.parametrize("write", [1, 5, 11])
def test_one_that_dies_after_any_write_is_followed_by_one_that_finishes(tmp_path: Path, write: int) -> None:
    async def story(stage: Stage) -> None:
        stage.add_cluster()
        stage.kube.fails_from = write
        first = stage.fork()
        await until(lambda: stage.kube.writes.total() == write, "that many writes")
        await first.stop(signal.SIGKILL)
        stage.kube.fails_from = None
        stage.fork()
        await until(lambda: stage.phase() == "Ready", "the cluster is ready")

    run(tmp_path, story)


def test_an_api_server_that_hangs_up_is_asked_again(tmp_path: Path) -> None:
    async def story(stage: Stage) -> None:
        stage.add_cluster()
        operator = stage.fork()
        await until(lambda: stage.phase() == "Ready", "the cluster is ready")
        stage.kube.hangs_up = 4
        stage.kube.remove("services", "main")
        await until(lambda: stage.kube.hangs_up == 0, "it was hung up on often enough")
        await until(
            lambda: ("services", "trading", "main") in stage.kube.objects, "the service is there again"
        )
        assert operator.faults() == []

    run(tmp_path, story)


def test_probes_are_answered_on_every_address_by_default(tmp_path: Path) -> None:
    async def story(stage: Stage) -> None:
        port = free_port()
        operator = stage.fork(listen=f":{port}")
        # On an IPv6-only Kubernetes cluster, the kubelet's probes use IPv6.
        hosts = ["127.0.0.1", *(["[::1]"] if has_ipv6() else [])]
        for host in hosts:
            operator.address = f"{host}:{port}"
            answers: list[str] = []
            while not answers:
                answers = (await operator.get("/healthz")).split()
                await asyncio.sleep(0.05)

    run(tmp_path, story)


def test_two_at_once(tmp_path: Path) -> None:
    async def story(stage: Stage) -> None:
        stage.add_cluster()
        first = stage.fork()
        await until(lambda: stage.phase() == "Ready", "the cluster is ready")
        second = stage.fork()
        await asyncio.sleep(LEASE_S * 1.5)
        assert [await one.metric("sequencer_operator_is_holder") for one in (first, second)] == [1, 0]
        assert stage.nodes.epoch == 1
        assert await first.stop() == 0
        stage.kube.remove("services", "main")
        await until(lambda: ("services", "trading", "main") in stage.kube.objects, "the second acts")
        # The second operator has taken the lease for commands, so later commands of the first one are refused.
        await until(lambda: stage.nodes.epoch == 2, "the second has taken the lease at the nodes")
        assert await second.stop() == 0

    run(tmp_path, story)


def test_an_operator_whose_lease_has_only_lapsed_goes_on_without_a_new_start(tmp_path: Path) -> None:
    async def story(stage: Stage) -> None:
        stage.add_cluster()
        operator = stage.fork()
        await until(lambda: stage.phase() == "Ready" and stage.nodes.epoch == 1, "the cluster is ready")
        operator.process.send_signal(signal.SIGSTOP)
        await asyncio.sleep(LEASE_S)
        stage.kube.remove("services", "main")
        operator.process.send_signal(signal.SIGCONT)
        await until(lambda: ("services", "trading", "main") in stage.kube.objects, "it acts again")
        assert stage.nodes.epoch == 1, "a new reconciler has taken the lease at the nodes"

    run(tmp_path, story)


def test_what_is_let_go_of_is_not_taken_again_by_an_operator_that_still_runs(tmp_path: Path) -> None:
    async def story(stage: Stage) -> None:
        def finalizers() -> list[str]:
            found = (*stage.kube.all("sequencerclusters"), *stage.kube.all("statemachineservices"))
            return [name for one in found for name in one["metadata"].get("finalizers") or ()]

        stage.add_cluster(deletionPolicy="Delete")
        reader = {
            "metadata": {"name": "report", "namespace": "trading"},
            "spec": REPORT | {"image": "bank:1"},
        }
        stage.kube.put("statemachineservices", reader)
        operator = stage.fork()
        await until(
            lambda: stage.phase() == "Ready" and len(finalizers()) == 2, "both wait for their operator"
        )
        expect(said := await stage.release())
        assert re.findall(r"\d+", said) == ["2"]
        # A running operator would add the finalizer again when it next handles the cluster, after a second at most.
        cluster = stage.kube.get("sequencerclusters", "main")
        stage.kube.put("sequencerclusters", {**cluster, "spec": {**cluster["spec"], "image": "node:2"}})
        await asyncio.sleep(LEASE_S)
        assert await operator.metric("sequencer_operator_is_holder") == 0
        assert finalizers() == []

    run(tmp_path, story)


def test_a_new_image_restarts_one_after_another_and_the_leader_hands_over(tmp_path: Path) -> None:
    async def story(stage: Stage) -> None:
        stage.add_cluster()
        stage.fork()
        await until(lambda: stage.phase() == "Ready", "the cluster is ready")
        cluster = stage.kube.get("sequencerclusters", "main")
        stage.nodes.run_version(6)
        stage.kube.put("sequencerclusters", {**cluster, "spec": {**cluster["spec"], "image": "node:2"}})
        await until(
            lambda: (
                stage.phase() == "Ready"
                and {one["spec"]["containers"][0]["image"] for one in stage.kube.all("pods")} == {"node:2"}
            ),
            "all run the new image",
        )
        assert [(one["to"], one["lease"]["operation"]) for one in stage.nodes.orders] == [(2, 1)]
        await until(lambda: configs(stage) == 1, "the old configuration is deleted")

    run(tmp_path, story)


def test_a_service_that_the_first_release_made_takes_a_new_image(tmp_path: Path) -> None:
    async def story(stage: Stage) -> None:
        service = {"clusterRef": "main", "image": "m:1", "entrypoints": ["a:A"], "replicas": 2}
        stage.kube.put(
            "statemachineservices", {"metadata": {"name": "risk", "namespace": "trading"}, "spec": service}
        )
        stage.add_cluster()
        first = stage.fork()
        await until(lambda: stage.phase("risk", "statemachineservices") == "Ready", "the service is ready")
        await first.stop()
        held = stage.kube.get("statefulsets", "risk")
        held["spec"]["updateStrategy"] = {"type": "RollingUpdate", "rollingUpdate": {"partition": 0}}
        stage.kube.put("statefulsets", held)
        found = stage.kube.get("statemachineservices", "risk")
        stage.kube.put("statemachineservices", {**found, "spec": {**service, "image": "m:2"}})
        stage.fork()

        def images() -> set[str]:
            pods = [one for one in stage.kube.all("pods") if one["metadata"]["name"].startswith("risk-")]
            return {one["spec"]["containers"][0]["image"] for one in pods}

        await until(lambda: images() == {"m:2"}, "both replicas run the new image")

    run(tmp_path, story)


def test_fifty_clusters_in_little_memory(tmp_path: Path) -> None:
    async def story(stage: Stage) -> None:
        for number in range(50):
            # All but the first are paused, because their ports are already in use; the operator handles them all the
            # same.
            stage.add_cluster(f"c{number}", paused=number > 0)
        # On a busy host, the first rounds take longer than the short Lease of the other tests.
        operator = await stage.start(lease_s=DURATION_S)
        await until(
            lambda: all(stage.phase(f"c{number}") in {"Paused", "Forming"} for number in range(50)),
            "all were looked at",
        )
        assert await operator.metric("process_resident_memory_bytes") < 150e6

    run(tmp_path, story)
