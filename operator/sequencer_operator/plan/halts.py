"""Describes a service that has stopped at a message, and the commands that get it going again.

Replicas may not change their own service, so these commands run in the pod of a member, which has the permission.
"""

from typing import Final

from sequencer_operator.plan.facts import Halt, ServiceFacts
from sequencer_operator.plan.names import member_name
from sequencer_operator.plan.node_config import SECRETS_PATH

_ERROR_MAX: Final = 500
_NO_SKIP: Final = "a skip does not help"
"""Beginning of the error of a replica that a skip would not get going."""


def service_command(facts: ServiceFacts, command: str, *words: str) -> str:
    """Return a command line that runs `sequencer service COMMAND` for this service in the pod of a member.

    The command takes memory of that pod, so a follower is preferred.
    """
    assert facts.identity is not None and facts.leader is not None  # noqa: S101  # the log was read
    pod = f"{member_name(facts.spec.cluster_ref, min(facts.followers, default=facts.leader))}-0"
    return " ".join(
        (
            f"kubectl --namespace {facts.owner.namespace} exec {pod} --container=node --",
            *("sequencer service", command, facts.owner.name, *words),
            f"--connect '{facts.addresses}' --cluster {facts.identity.cluster}",
            f"--identity services --secret-file {SECRETS_PATH}/services",
        )
    )


def describe_halt(facts: ServiceFacts, halt: Halt) -> str:
    """Return position and error of a halt, and the ways out, as sentences."""
    assert facts.log is not None  # noqa: S101  # it has the halt
    runner = facts.log.runner
    version = "keep spec.version" if runner == facts.spec.version else f"set spec.version back to {runner}"
    skip = f", or skip the message with `{service_command(facts, 'skip', str(halt.position))}`"
    return (
        f"Version {facts.log.version} has stopped at the message at position {halt.position}: "
        f"{halt.error[:_ERROR_MAX].rstrip('.')}. Set spec.image to corrected code and {version}"
        f"{'' if halt.error.startswith(_NO_SKIP) else skip}."
    )
