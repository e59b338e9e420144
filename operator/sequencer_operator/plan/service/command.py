"""Command line of one replica, and the paths in its container."""

from typing import Final

from sequencer_operator.api.service import ServiceKind, StateMachineServiceSpec
from sequencer_operator.plan.facts import ServiceFacts
from sequencer_operator.plan.node_config import wildcard
from sequencer_operator.plan.service.lanes import version_arguments

METRICS_PORT: Final = 9464
STATE_PATH: Final = "/var/lib/sequencer"
SECRET_PATH: Final = "/etc/sequencer-secret"  # noqa: S105  # a directory
CONFIG_PATH: Final = "/etc/sequencer-gateway"
CONFIG_KEY: Final = "gateway.toml"
ELECTIONS_PER_TIMEOUT: Final = 4
"""Minimum timeout of a gateway, in election timeouts. With less, an election could end the role of the gateway."""


def role_of(spec: StateMachineServiceSpec) -> str:
    """Return the credentials of the replicas: those for registering services, or those of clients."""
    return "services" if spec.kind is ServiceKind.MACHINE else "clients"


def takeover_timeout_s(facts: ServiceFacts) -> float:
    """Return the time without heartbeats after which another gateway takes over: the minimum of the cluster."""
    return ELECTIONS_PER_TIMEOUT * facts.election_timeout_ms / 1000


def arguments(facts: ServiceFacts) -> list[str]:
    """Build the command line of one replica; Kubernetes substitutes `$(...)`."""
    spec = facts.spec
    is_ipv6 = facts.identity is not None and facts.identity.is_ipv6
    # Kubernetes substitutes addresses without brackets. Addresses in the record of members have brackets.
    host = "[$(SEQUENCER_HOST)]" if is_ipv6 else "$(SEQUENCER_HOST)"
    of_kind = _machine(facts) if spec.kind is ServiceKind.MACHINE else _gateway(facts)
    return [
        *("sequencer", *of_kind),
        *("--state", f"{STATE_PATH}/state"),
        *("--connect", "$(SEQUENCER_ADDRESSES)"),
        *("--cluster", "$(SEQUENCER_CLUSTER)"),
        *("--identity", role_of(spec)),
        *("--secret-file", f"{SECRET_PATH}/secret"),
        *("--read-at", f"near:{host}"),
        *("--metrics", f"{wildcard(is_ipv6=is_ipv6)}:{METRICS_PORT}"),
        *spec.args,
    ]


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
    for schema in spec.client_schemas:
        line += ["--client-schema", str(schema)]
    return line + version_arguments(facts)


def _gateway(facts: ServiceFacts) -> list[str]:
    line = [
        *("gateway", *facts.spec.entrypoints),
        *("--group", facts.owner.name),
        *("--name", "$(SEQUENCER_REPLICA)"),
        *("--timeout", f"{takeover_timeout_s(facts):g}"),
    ]
    if facts.spec.config is not None:
        line += ["--config", f"{CONFIG_PATH}/{CONFIG_KEY}"]
    return line
