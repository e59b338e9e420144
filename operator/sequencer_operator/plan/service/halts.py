"""Describes a service that has stopped at a message or has diverged, and the commands that get it going again."""

from typing import Final

from sequencer_operator.api.service import ServiceKind
from sequencer_operator.plan.advice import CODE_MISSING
from sequencer_operator.plan.facts import PodFacts
from sequencer_operator.plan.log_facts import Halt
from sequencer_operator.plan.service_facts import ServiceFacts
from sequencer_operator.plan.steps import Step

_ERROR_MAX: Final = 500


def service_step(facts: ServiceFacts, purpose: str, command: str, arguments: tuple[str, ...] = ()) -> str:
    """Return the text of a step whose command takes the name of this service first."""
    return Step(purpose, command, (facts.owner.name, *arguments)).render(facts.place)


def is_disputed(halt: Halt) -> bool:
    """Return whether replicas have stopped because they differ from the log."""
    return halt.code == "state_disputed"


def describe_divergence(facts: ServiceFacts, detail: str = "") -> str:
    """Return which replicas differ from the log, or else `detail`, and the ways out, as sentences."""
    log = facts.log
    assert log is not None  # noqa: S101  # it has the divergence
    numbers = ", ".join(map(str, log.diverged))
    detail = detail or f": these replicas differ from the log: {numbers}"
    ways = _ways_with_transfer(facts, "behind the last answer")
    mend = service_step(facts, "Otherwise the wrong state continues, until {command}.", "repair")
    same = Step(
        "If {command} confirms the log, the present image will do as that higher version.", "replay"
    ).render()
    return f"Version {log.version} has diverged{detail}. Keep its pods as they are. {ways}. {same} {mend}"


def describe_halt(facts: ServiceFacts, halt: Halt) -> str:
    """Return position and error of a halt, and the ways out, as sentences."""
    log = facts.log
    assert log is not None  # noqa: S101  # it has the halt
    if is_disputed(halt):
        return describe_divergence(facts, f" {halt.cause[:_ERROR_MAX]}".rstrip())
    if halt.code == "invariant_violated":
        way = service_step(
            facts, "Correct the code first; {command} then names the way on.", "service status"
        )
        return f"Version {log.version} has stopped: {halt.error[:_ERROR_MAX].rstrip('.')}. {way}"
    needs_code = halt.code != "input_failed"
    if halt.code == "code_missing":
        way = CODE_MISSING.next_step.removesuffix(".")
    elif log.is_switching and not log.is_transferring:
        way = service_step(facts, "Let the promoted version continue with {command}", "service take-over")
    else:
        way = _ways_with_transfer(facts)
    skip = service_step(facts, ", or skip the message with {command}", "service skip", (str(halt.position),))
    show = (
        service_step(facts, " {command} shows the values.", "service status") if "«…»" in halt.error else ""
    )
    return (
        f"Version {log.version} has stopped at the message at position {halt.position}: "
        f"{halt.error[:_ERROR_MAX].rstrip('.')}.{show} {way}{'' if needs_code else skip}."
    )


def _ways_with_transfer(facts: ServiceFacts, where: str = "in front of that message") -> str:
    """Return how another version can continue in front of the message."""
    assert facts.log is not None  # noqa: S101  # it has the halt
    log = facts.log
    way = f"Deploy corrected code as a spec.version above {log.version}, and "
    way += service_step(facts, f"let it continue {where} with {{command}}", "approve")
    last = log.last_switch
    if last is not None and last.is_transfer and not last.is_rollback and last.previous_image:
        way += service_step(facts, f", or return to version {last.continues} with {{command}}", "rollback")
    return way


def find_trouble(facts: ServiceFacts, pod: PodFacts) -> tuple[str, str]:
    """Return text and code of the trouble of a pod, or of its replica's stop before the active epoch; else empty."""
    if trouble := pod.trouble or pod.port_trouble or pod.killed:
        return trouble, pod.trouble_code
    if facts.spec.kind is ServiceKind.HTTP:
        return pod.waits_for, ""
    stopped = {} if facts.log is None else facts.log.stopped_earlier
    # The name of a pod ends with the number of its replica.
    halts = (halt for number, halt in stopped.items() if pod.name.endswith(f"-{number}"))
    return next(((halt.error[:_ERROR_MAX], halt.code) for halt in halts), ("", ""))
