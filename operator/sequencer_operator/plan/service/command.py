"""Command line of one replica, and the paths in its container."""

from typing import Final

from sequencer_operator.api.service import ServiceKind, Start, StateMachineServiceSpec
from sequencer_operator.plan.node_config import wildcard
from sequencer_operator.plan.service.lanes import version_arguments
from sequencer_operator.plan.service_facts import ServiceFacts

METRICS_PORT: Final = 9464
STATE_PATH: Final = "/var/lib/sequencer"
SECRET_PATH: Final = "/etc/sequencer-secret"  # noqa: S105  # a directory
ELECTIONS_PER_TIMEOUT: Final = 4
"""Minimum timeout of a gateway, in election timeouts. With less, an election could end the role of the gateway."""
DRAIN_S: Final = 5
"""Time for which a stopping HTTP gateway still answers, while load balancers take it out."""
_READER_TIMEOUT_S: Final = 3.0
"""No client waits for a reader, and each takeover repeats effects or connects to a database again."""


def config_file(spec: StateMachineServiceSpec) -> tuple[str, str]:
    """Return the directory and the name of the file with `spec.config`."""
    word = "reader" if spec.kind is ServiceKind.READER else "gateway"
    return f"/etc/sequencer-{word}", f"{word}.toml"


def port_name(spec: StateMachineServiceSpec) -> str:
    """Return the name of the port for clients, in the pods and in the Kubernetes service."""
    return "http" if spec.kind is ServiceKind.HTTP else "gateway"


def role_of(spec: StateMachineServiceSpec) -> str:
    """Return the credentials of the replicas: those for registering services, or those of clients."""
    return "services" if spec.kind is ServiceKind.MACHINE else "clients"


def takeover_timeout_s(facts: ServiceFacts) -> float:
    """Return the time without heartbeats after which another instance takes over; for gateways, the lowest one."""
    least_s = ELECTIONS_PER_TIMEOUT * facts.election_timeout_ms / 1000
    return max(least_s, _READER_TIMEOUT_S) if facts.spec.kind is ServiceKind.READER else least_s


def arguments(facts: ServiceFacts) -> list[str]:
    """Build the command line of one replica; Kubernetes substitutes `$(...)`."""
    spec, is_ipv6 = facts.spec, _is_ipv6(facts)
    has_state = spec.kind is not ServiceKind.HTTP
    # Kubernetes substitutes addresses without brackets. Addresses in the record of members have brackets.
    host = "[$(SEQUENCER_HOST)]" if is_ipv6 else "$(SEQUENCER_HOST)"
    of_kind = {
        ServiceKind.MACHINE: _machine,
        ServiceKind.GATEWAY: _gateway,
        ServiceKind.READER: _reader,
        ServiceKind.HTTP: _http,
    }
    return [
        *("sequencer", *of_kind[spec.kind](facts)),
        *(() if spec.config is None else ("--config", "/".join(config_file(spec)))),
        *(("--state", f"{STATE_PATH}/state") if has_state else ()),
        *("--connect", "$(SEQUENCER_ADDRESSES)"),
        *("--cluster", "$(SEQUENCER_CLUSTER)"),
        *("--identity", role_of(spec)),
        *("--secret-file", f"{SECRET_PATH}/secret"),
        *(("--read-at", f"near:{host}") if has_state else ()),
        *("--metrics", f"{wildcard(is_ipv6=is_ipv6)}:{METRICS_PORT}"),
        *spec.args,
    ]


def _is_ipv6(facts: ServiceFacts) -> bool:
    return facts.identity is not None and facts.identity.is_ipv6


def _machine(facts: ServiceFacts) -> list[str]:
    spec = facts.spec
    line = [
        *("service", "run", *spec.entrypoints),
        *("--name", facts.owner.name),
        *("--version", str(spec.version)),
        *("--replica", "$(SEQUENCER_REPLICA)"),
        *("--replicas", str(spec.replicas)),
        *("--agree", str(spec.agree)),
        *("--bad-input", spec.bad_input.value.lower()),
    ]
    if spec.start is Start.HISTORY:
        line += ["--start", "history"]
    for schema in spec.client_schemas:
        line += ["--client-schema", str(schema)]
    return line + version_arguments(facts)


def _gateway(facts: ServiceFacts) -> list[str]:
    return [
        *("gateway", *facts.spec.entrypoints),
        *("--group", facts.owner.name),
        *("--name", "$(SEQUENCER_REPLICA)"),
        *("--takeover-after", f"{takeover_timeout_s(facts):g}"),
    ]


def _http(facts: ServiceFacts) -> list[str]:
    assert facts.spec.network is not None  # noqa: S101  # this kind has a default
    return [
        *("http", facts.owner.name),
        *("--host", wildcard(is_ipv6=_is_ipv6(facts)).strip("[]")),
        *("--port", str(facts.spec.network.port)),
        *("--drain", str(DRAIN_S)),
    ]


def _reader(facts: ServiceFacts) -> list[str]:
    return [
        *("reader", "run", *facts.spec.entrypoints),
        *("--name", facts.owner.name),
        *("--instance", "$(SEQUENCER_REPLICA)"),
        *("--takeover-after", f"{takeover_timeout_s(facts):g}"),
    ]
