"""Reports the gateways of the catalogue from which the leader hears nothing."""

from collections.abc import Iterator
from typing import Final, Literal

from sequencer._problems import Step
from sequencer.monitoring.doctor._findings import Finding, Verdict, advised, listed
from sequencer.monitoring.doctor._observations import Observations
from sequencer.node.gateway_status import GatewayGroup
from sequencer.node.status import NodeStatus

_SILENT_S_MAX: Final = 5


def gateway_state(leader: NodeStatus, group: GatewayGroup) -> Literal["up", "down", "off", "unknown"]:
    """Return whether any process of a gateway runs. None has to in a cluster whose gateways are `off`."""
    if group.silent_ns is not None and group.silent_ns <= _SILENT_S_MAX * 1e9:
        return "up"
    if leader.retention.are_gateways_off:
        return "off"
    return "unknown" if group.silent_ns is None else "down"


def judge_gateways(seen: Observations) -> Iterator[Finding]:
    """Return the findings on gateways, which belong to the check `services`."""
    if (leader := seen.leader) is None:
        return
    states = {one: gateway_state(leader, one) for one in leader.gateways or ()}
    if running := [one.name for one, state in states.items() if state == "up"]:
        yield Finding(Verdict.OK, "gateways_run", f"These gateways run: {listed(running)}.")
    for one, state in states.items():
        start = Step(
            "Look at the log of its process: it may still catch up. Start it again if it has ended or hangs."
        )
        forget = Step(
            "If you have removed the gateway for good, run {command}.", "schema forget", (one.name,)
        )
        if state == "down":
            text = f"Gateway {one.name} is down: none of its processes has reported in the last {_SILENT_S_MAX} s."
            yield advised(Verdict.FAILED, "gateway_down", text, [start], [forget], options=seen.options)
        elif state == "unknown":
            text = f"It is unknown whether gateway {one.name} runs: it has not reported to this leader."
            wait = Step(
                "Repeat this check in a few seconds. A gateway of release 0.4.0 reports after its upgrade."
            )
            yield advised(
                Verdict.UNKNOWN, "gateway_unheard", text, [wait], [start], [forget], options=seen.options
            )
