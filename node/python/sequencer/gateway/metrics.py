"""Metrics of a gateway for Prometheus, and its health probes.

Names begin with `sequencer_gateway_` and end with their unit. The labels identify the gateway. `Gateway.metrics` adds
the metrics of the protocol. Each request reads the metrics in a separate thread.

| path | answers 200 |
| --- | --- |
| `/healthz` | while the event loop runs; restart a gateway that fails this probe |
| `/startedz` | while the gateway waits for the role or holds it, and has no `start_trouble`; not for a canary |
| `/readyz` | while clients may be routed here: the gateway holds the role, or relays clients to the one that does |
| `/role` | always: whether this gateway is the active one, its version, and what a canary waits for, as JSON |

`sessions` in `/role` counts how often this process has got in line for the role; it is `warm` a moment before that.

A gateway that has halted fails `/startedz` and `/readyz`, whose text says why. It passes `/healthz`, because the same
code would halt again. With `--check-port`, a gateway whose server is open fails `/startedz` and `/readyz`
until it listens on that port.
"""

from collections.abc import Iterable
from typing import Final
from wsgiref.simple_server import WSGIServer

import msgspec
from prometheus_client import CollectorRegistry, ProcessCollector
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric
from prometheus_client.registry import Collector

from sequencer._problems import Problem
from sequencer.gateway._host import GatewayHost
from sequencer.gateway._port_check import PortCheck
from sequencer.gateway._states import DemoteReason, GatewayState
from sequencer.hosting._probes import ProbeAnswer, serve_probes
from sequencer.hosting.uploads import uploads_page

STILL_S_MAX: Final = 10.0
"""An event loop that has not run for this long is considered hung."""
_LABELS = ["group", "name"]
_COUNTERS = {
    "signs_sent": "Heartbeats published under the role.",
    "signs_returned": "Own heartbeats read back from the log.",
    "published": "Published messages, without heartbeats.",
    "promotions": "Number of times that the gateway became active.",
    "given_up": "Number of times that the gateway gave up a role that it could not use.",
}

_IN_ROLE = frozenset({GatewayState.GRANTED, GatewayState.ACTIVE, GatewayState.SILENT})
_WARM = frozenset({GatewayState.WARM, GatewayState.LEAVING})
_NOT_IN_LINE = frozenset({GatewayState.STARTING, GatewayState.CANARY, GatewayState.LEAVING})


class GatewayCollector(Collector):
    """Collector that reads the metrics of a gateway host."""

    def __init__(self, host: GatewayHost) -> None:
        self._host = host
        self._labels = [host.settings.group, host.settings.name]

    def collect(self) -> Iterable[Metric]:
        """Return all metrics, with current values."""
        host = self._host
        yield self._gauge(
            "position_bytes", "Position up to which the gateway has read the log.", host.position
        )
        yield self._gauge(
            "lag_bytes",
            "Committed log that the gateway has not read yet.",
            max(0, host.commit - host.position),
        )
        yield self._gauge(
            "relayed_connections", "Clients that are relayed to the active gateway now.", host.relay.relayed
        )
        yield self._gauge(
            "role_epoch", "Epoch of the role while the gateway holds it, otherwise 0.", host.role_epoch
        )
        yield self._gauge(
            "lease_seconds",
            "Remaining time of the lease; negative after it has expired.",
            max(-1.0, host.member.lease_s),
        )
        yield self._gauge(
            "save_is_failing",
            "Whether the last attempt to save a snapshot, or another file of the state directory, has failed.",
            bool(host.save_failure),
        )
        state = GaugeMetricFamily(
            "sequencer_gateway_state",
            "1 for the current state of the gateway, 0 for the others.",
            labels=[*_LABELS, "state"],
        )
        for one in GatewayState:
            state.add_metric([*self._labels, one.value], float(one is host.state))
        yield state
        counts = dict(host.member.counts)
        for word, text in _COUNTERS.items():
            family = CounterMetricFamily(f"sequencer_gateway_{word}", text, labels=_LABELS)
            family.add_metric(self._labels, counts.get(word, 0))
            yield family
        demotions = CounterMetricFamily(
            "sequencer_gateway_demotions",
            "Number of times that the gateway stopped being active, by reason.",
            labels=[*_LABELS, "reason"],
        )
        for reason in DemoteReason:
            demotions.add_metric([*self._labels, reason.value], counts.get(f"demotions_{reason.value}", 0))
        yield demotions
        yield from host.gateway.metrics()

    def _gauge(self, name: str, text: str, value: float) -> Metric:
        family = GaugeMetricFamily(f"sequencer_gateway_{name}", text, labels=_LABELS)
        family.add_metric(self._labels, float(value))
        return family


def serve_metrics(host: GatewayHost, address: str, *, check_port: int = 0) -> WSGIServer:
    """Serve metrics and probes of a host at host:port, in a separate thread, until the process ends.

    Args:
        check_port: Port to which a load balancer routes clients; 0 if it is unknown.

    Raises:
        StartError: The port is in use, or the address is invalid.
    """
    registry = CollectorRegistry(auto_describe=False)
    registry.register(GatewayCollector(host))
    ProcessCollector(registry=registry)

    port = PortCheck(check_port)

    def unreachable() -> Problem | None:
        if (problem := host.member.problem) is not None:
            return Problem(problem.code, problem.render().removesuffix("."))
        # Without a relay, a class may open its port only when it becomes active.
        text = port.trouble() if host.relay.is_open or host.state is GatewayState.ACTIVE else ""
        return Problem("wrong_port", text) if text else None

    def start_trouble() -> Problem | None:
        # Older parts of the log may need code that its end does not.
        text = "" if host.state is GatewayState.STARTING else host.gateway.start_trouble()
        return Problem("gateway_cannot_start", text) if text else None

    def routed(is_good: bool, trouble: Problem | None = None) -> ProbeAnswer:  # the answer, and no mode
        trouble = unreachable() if host.state is GatewayState.HALTED else trouble or unreachable()
        return ProbeAnswer(is_good and not trouble, trouble.text if trouble else str(host.state))

    probes = {
        "/healthz": lambda: ProbeAnswer(host.still_s < STILL_S_MAX, str(host.state)),
        "/startedz": lambda: routed(host.state not in _NOT_IN_LINE, start_trouble()),
        "/readyz": lambda: routed(host.state in _IN_ROLE or (host.state in _WARM and host.relay.serves)),
    }

    def role(_: str) -> bytes:
        facts = {"is_active": host.state in _IN_ROLE, "state": host.state, "code": host.member.code}
        facts["sessions"] = host.member.counts["sessions"]
        facts |= {"lifelines": host._lifeline.connections, "is_stopping": host._is_stopping}
        reason, text = host._wait
        trouble = unreachable() or start_trouble()
        facts |= {
            "port_trouble": trouble.text if trouble else "",
            "port_code": trouble.code if trouble else "",
        }
        return msgspec.json.encode({**facts, "wait_reason": reason, "waits_for": text})

    pages = {"/role": role, "/uploads": lambda _: uploads_page(host.uploads, host.save_failure)}
    return serve_probes(
        registry, probes, address, pages, tls=host.settings.tls, has_secret=bool(host.settings.secret)
    )
