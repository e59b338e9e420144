"""Tests canaries of the exchange under 1,000 commands per second, for many minutes: `make soak` runs them.

The inputs are versions with every typical fault, and good versions whose promotion is disturbed in every state. The
tests check that no faulty version ever answers, that its fault is named, that each good one takes over, and that each
command has one outcome, the one that its client has received.
"""

import re
from collections.abc import Callable
from functools import partial

import pytest

from e2e.canaries import SERVICE, active_in, canary_of, plugin, wait
from e2e.cluster import until
from e2e.exchange import SERVICES, Exchange, Trading
from e2e.installation import Installation
from e2e.namespaces import POD_WAIT_S
from e2e.operated_cluster import Resource
from e2e.soak import trade_and_audit

pytestmark = pytest.mark.soak

FAULTS = {
    "RarelyFaulty": r"NewOrder gets OrderAccepted with other values",
    "Crashing": r"the new version fails: its process ended with signal 11",
    "Slow": r"needs \d+ µs for a message \(p99\)",
    "Leaking": r"CrashLoopBackOff|OOMKilled|lack of memory|has started \d+ times",
    "Forgetful": r"Risk\.keys",
    "Unreadable": r"accounts",
}
"""Classes in `exchange.trial`, and how the status names their faults."""
STRICT = {
    "approval": "Automatic",
    "minMessages": 20_000,
    "minSeconds": 60,
    "maxLatencyPercent": 250,
    "maxStarts": 1,
}
LENIENT = {"approval": "Manual", "minMessages": 1000, "minSeconds": 15, "maxStarts": 0}
PHASES = ("Starting", "Comparing", "AwaitingApproval")


def test_no_faulty_version_ever_answers(exchange: Exchange, say: Callable[[str], None]) -> None:
    service = next(one for one in exchange.services if one.name == SERVICE)

    def told() -> str:
        canary = canary_of(service)
        return " ".join([*canary.get("unmet", []), canary.get("difference", "")])

    def is_named(fault: str) -> bool:
        return re.search(fault, told()) is not None

    def disturb(trading: Trading) -> None:
        for version, (build, fault) in enumerate(FAULTS.items(), 2):
            service.patch({"version": version, "entrypoints": [f"exchange.trial:{build}"], "canary": STRICT})
            wait(service, f"the fault of {build} is named", partial(is_named, fault))
            say(f"{build}: {told()}")
            assert active_in(service) == 1
            say(plugin(exchange, "abort", SERVICE))
            wait(service, "the canary is removed", lambda: not canary_of(service))
            trading.wait_for_more()

    trade_and_audit(exchange, disturb)


def test_a_good_version_takes_over_whatever_dies_meanwhile(
    exchange: Exchange, operator: Installation, say: Callable[[str], None]
) -> None:
    service = next(one for one in exchange.services if one.name == SERVICE)

    def kill_leader() -> None:
        members = exchange.members()
        exchange.kill(members.pod(members.leader()))

    def kill_replica(version: int) -> None:
        pods = exchange.namespace.ready_pods(f"sequencer.dev/service={SERVICE}")
        names = f"{SERVICE}-" if version == 1 else f"{SERVICE}-v{version}-"
        pod = next((pod for pod in sorted(pods) if re.fullmatch(names + r"\d+", pod)), None)
        if pod is not None:
            exchange.kill(pod)

    victims: dict[str, Callable[[int], object]] = {
        "the operator": lambda _: operator.kill(),
        "the leader": lambda _: kill_leader(),
        "a replica of the active version": lambda version: kill_replica(version - 1),
        "a replica of the new version": kill_replica,
    }

    def reached(version: int, phase: str) -> bool:
        canary = canary_of(service)
        return canary.get("version") == version and canary.get("phase") in PHASES[PHASES.index(phase) :]

    def answers(version: int) -> bool:
        return active_in(service) == version

    def disturb(trading: Trading) -> None:
        for version, (victim, kill) in enumerate(victims.items(), 2):
            service.patch({"version": version, "canary": LENIENT})
            for phase in PHASES:
                wait(service, phase, partial(reached, version, phase))
                kill(version)
                say(f"version {version}, {phase}: killed {victim}")
            wait(service, "approval", partial(reached, version, "AwaitingApproval"))
            plugin(exchange, "approve", SERVICE, "--wait", "0")
            kill(version)
            wait(service, "the promotion", partial(answers, version))
            kill(version)
            trading.wait_for_more()
            say(f"version {version} answers")
        plugin(exchange, "rollback", SERVICE, "--wait", "0")
        operator.kill()
        wait(service, "the return", partial(answers, version - 1))
        trading.wait_for_more()
        # Deleted midway, the service takes the new version with it.
        matching = next(one for one in exchange.services if one.name == SERVICES[1])
        matching.patch({"version": 2, "canary": LENIENT})
        wait(matching, "a canary of matching", lambda: canary_of(matching).get("phase") == "Comparing")

    trade_and_audit(exchange, disturb)
    delete_midway(exchange, next(one for one in exchange.services if one.name == SERVICES[1]))


def delete_midway(exchange: Exchange, service: Resource) -> None:
    """Delete a service that has a canary, and wait until nothing of either version is left."""
    service.delete()
    namespace = exchange.namespace
    label = f"--selector=sequencer.dev/service={service.name}"
    until(
        f"nothing of {service.name} is left",
        lambda: not namespace.run("get", "pods,statefulsets", label, "--output=name"),
        limit_s=POD_WAIT_S,
        look=f"See `kubectl --namespace {namespace.name} get all`.",
    )
