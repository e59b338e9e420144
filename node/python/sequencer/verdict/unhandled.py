"""Problems of a running service: skips, dropped messages, keys that run out, violated invariants, and old rules."""

import shlex
from collections.abc import Collection, Iterable

from sequencer._problems import Problem, Step
from sequencer._records._rules import Rules
from sequencer._text._units import span_text
from sequencer.node.service_view import HaltingViolation, ServiceView
from sequencer.node.status import NEAR_LIMIT, ServiceStatus
from sequencer.verdict._values import ReplicaReport, UnhandledInputs
from sequencer.verdict.service_facts import (
    id_option,
    next_version,
    read_replicas,
    runner_of,
    start_words,
    step,
)


def halted_timer(service: ServiceStatus, position: int) -> int:
    """Return the id of the timer at which replicas have halted at a position; 0 if none reports one."""
    return max((one.halted_timer for one in _reports(service) if one.halted_at == position), default=0)


def _skip_step(purpose: str, service: ServiceStatus, position: int) -> Step:
    """Return the step that skips what has failed at a position."""
    timer = halted_timer(service, position)
    return step(service, purpose, f"skip NAME {position}" + (f" --timer {timer}" if timer else ""))


def check_skip(service: ServiceStatus, position: int, timer: int) -> Problem | None:
    """Return why a skip would drop something else than what has failed at its position; None if it would not.

    Invariant: a firing of a timer is dropped only by a request that names the timer. A timer that sets its successor
    ends with such a skip, and the frame at its position may be anybody's message.
    """
    halted = [one for one in _reports(service) if one.halted_at == position]
    failed = halted_timer(service, position)
    if not halted or timer in {one.halted_timer for one in halted}:
        return None
    facts = {"service": service.name, "position": position, "timer": failed}
    if not failed:
        text = f"Service {service.name} has halted at the message at {position}, and not at a timer."
        return Problem("skip_not_timer", text, facts, (_skip_step("To drop the message", service, position),))
    why = next(one.halt.cause if one.halt else one.problem for one in halted if one.halted_timer == failed)
    text = (
        f"Nothing was skipped: timer {failed} has failed at position {position}, and no message ({why}). A skip drops "
        "this firing for good, so a timer that sets itself again would end."
    )
    steps = (
        Step("To keep the timer, deploy corrected code."),
        _skip_step("To drop the firing", service, position),
    )
    return Problem("skip_needs_timer", text, facts, steps)


def check_trimmed_skip(service: ServiceStatus, position: int) -> Problem | None:
    """Return why a final skip of trimmed log might miss its message; None if a replica has halted there."""
    if not service.is_strict or any(one.halted_at == position for one in service.connected or ()):
        return None
    text = (
        f"Nothing was skipped: the nodes have trimmed position {position}, and no replica of {service.name} has halted "
        "there, so it is unknown whether a message begins there."
    )
    steps = (Step("To see where the running replicas have halted", "service status", (service.name,)),)
    return Problem("skip_unchecked", text, {"service": service.name, "position": position}, steps)


def find_warnings(service: ServiceStatus) -> list[Problem]:
    """Return the inputs that the replicas have recently left out, and whether the service may drop one silently."""
    replicas = read_replicas(service) if isinstance(service, ServiceView) else []
    active = [one.report for one in replicas if one.is_active and one.report is not None]
    # What an earlier version has dropped is still missing after the switch.
    earlier = [one for one in _reports(service) if one.version < runner_of(service)]
    found = [
        _describe(service, (one.dropped for one in (*active, *earlier)), code="inputs_dropped"),
        _describe(service, (one.unhandled for one in active), code="inputs_unhandled"),
        _describe_failures(service, active),
        _describe_keys(service, active),
        _describe_violated(service, active),
        _describe_unchecked(service, active),
        _describe_rules(service),
        find_waiting_code(service),
    ]
    return [one for one in found if one is not None]


def find_waiting_code(service: ServiceStatus) -> Problem | None:
    """Return why replicas with changed code of the active version may not answer; None if none waits."""
    waiting = {
        one.replica: check.conflicts[0]
        for one in _reports(service)
        if one.version == runner_of(service) and one.mode in ("checking", "check_stopped", "rejected")
        for check in one.contracts or ()
        if check.version == service.version and check.conflicts
    }
    if not waiting:
        return _find_waiting_check(service)
    first, numbers = waiting[min(waiting)], sorted(waiting)
    text = (
        f"Service {service.name} has replicas with changed code that may not answer yet "
        f"({', '.join(map(str, numbers))}), because {first.text}."
    )
    facts = {"service": service.name, "replicas": numbers, "other": first.other}
    facts |= {"dropped": first.field} if first.is_dropped else {}
    return Problem("code_waits", text, facts, first.steps_for_build)


def _find_waiting_check(service: ServiceStatus) -> Problem | None:
    waiting = {one.replica: one.waits_for for one in _reports(service) if one.waits_for}
    if not (numbers := sorted(waiting)):
        return None
    text = f"Service {service.name} has replicas whose changed code waits ({', '.join(map(str, numbers))})."
    return Problem(
        "check_waits", text, {"service": service.name, "replicas": numbers}, (Step(waiting[numbers[0]]),)
    )


def _reports(service: ServiceStatus) -> list[ReplicaReport]:
    replicas = read_replicas(service) if isinstance(service, ServiceView) else ()
    return [one.report for one in replicas if one.report is not None]


def _describe(
    service: ServiceStatus, reported: Iterable[UnhandledInputs | None], *, code: str
) -> Problem | None:
    found = max(filter(None, reported), key=lambda one: (one.position, one.count), default=None)
    if found is None:
        return None
    has_notice = service.is_strict and code == "inputs_unhandled"
    inputs = "1 input" if found.count == 1 else f"{found.count:,} inputs"
    what = f"schema {found.schema_id}" if found.schema_id else "a timer"
    text = (
        f"Service {service.name} has skipped {inputs}, {'each with' if has_notice else 'without'} a notice. "
        f"The newest is at position {found.position} ({what}, {found.reason})."
    )
    facts = {
        "service": service.name,
        "count": found.count,
        "position": found.position,
        "reason": found.reason,
    }
    # A person skips an input minutes or hours after it.
    within = ("--within", "86400") if found.reason == "skipped" else ()
    return Problem(code, text, facts, (Step("To see it", "trace", (str(found.position), *within)),))


def _describe_failures(service: ServiceStatus, active: Iterable[ReplicaReport]) -> Problem | None:
    found = max(active, key=lambda one: (one.failed_at, one.failures), default=None)
    if found is None or not found.failures:
        return None
    text = (
        f"Service {service.name} has refused messages because their handler has raised: at least {found.failures:,}. "
        f"The newest is at position {found.failed_at}."
    )
    steps = (
        Step("To see it", "trace", (str(found.failed_at),)),
        Step("If the code is wrong, promote a corrected version, and let the senders repeat these messages."),
    )
    facts = {"service": service.name, "count": found.failures, "position": found.failed_at}
    return Problem("handler_fails", text, facts, steps)


def _describe_keys(service: ServiceStatus, active: Iterable[ReplicaReport]) -> Problem | None:
    uses = (one.key_use for one in active if one.key_use is not None)
    use = max(uses, key=lambda one: one.keys / one.keys_max, default=None)
    if use is None or use.keys < NEAR_LIMIT * use.keys_max:
        return None
    text = (
        f"Caller {use.caller} has used {use.keys:,} of its {use.keys_max:,} keys at service {service.name}. At the "
        f"limit, its new requests are refused until the count begins again, in {span_text(use.left_s)}."
    )
    advice = "If this caller needs more keys, raise `keys_max` of the handlers, and promote that as a higher version."
    facts = {"service": service.name, "keys": use.keys, "keys_max": use.keys_max}
    return Problem("keys_run_out", text, facts, (Step(advice),))


def check_consent(service: ServiceView, accepted: Collection[str]) -> Problem | None:
    """Return why a service cannot go on behind a violation with this consent; None if it can."""
    if (violation := service.violation) is None:
        text = (
            f"Service {service.name} has not halted at a violated invariant, so there is nothing to accept."
        )
        steps = (Step("To see its state", "service status", (service.name,)),)
        return Problem("nothing_to_accept", text, {"service": service.name}, steps)
    if set(accepted) == set(violation.invariants):
        return None
    text = f"Service {service.name} has halted because it violates {' and '.join(violation.invariants)}."
    facts = {"service": service.name, "invariants": list(violation.invariants)}
    return Problem("violation_needs_consent", text, facts, (resume_step(service, violation),))


def resume_step(service: ServiceStatus, violation: HaltingViolation) -> Step:
    """Return the step that accepts a violation."""
    consent = "".join(f" --accept {shlex.quote(name)}" for name in violation.invariants)
    purpose = "To let messages correct the state, once the code is right"
    return step(service, purpose, f"resume NAME{consent}")


def _describe_violated(service: ServiceStatus, active: Iterable[ReplicaReport]) -> Problem | None:
    """A service that has halted at the violation names it as the reason of its halt."""
    names = sorted({name for one in active if one.halted_at is None for name in one.violated})
    if not names:
        return None
    text = f"The state of service {service.name} violates {' and '.join(names)}, and the service goes on."
    steps = (
        Step("To find the first state that violates it", "replay", (service.name,)),
        Step("Correct the code first, and then the state, with messages or in a migration."),
    )
    return Problem("invariant_violated", text, {"service": service.name, "invariants": names}, steps)


def _describe_unchecked(service: ServiceStatus, active: Iterable[ReplicaReport]) -> Problem | None:
    replicas = [one.replica for one in active if one.halted_at is None and one.has_unchecked_invariants]
    if not replicas:
        return None
    text = (
        f"It is unknown whether the invariants of service {service.name} hold: the last check has given no result in "
        f"replica {', '.join(map(str, replicas))}."
    )
    steps = (
        Step(
            "Look at the log of the replica: it has the cause, or the name of an invariant that does not end."
        ),
        Step(
            "If the replica lacks the memory for a copy of its process, check elsewhere",
            "replay",
            (service.name,),
        ),
    )
    return Problem("invariants_unchecked", text, {"service": service.name, "replicas": replicas}, steps)


def _describe_rules(service: ServiceStatus) -> Problem | None:
    """Return how a service gets newer rules, if it is lenient or the cluster has newer ones."""
    cluster_version = service.cluster_version if isinstance(service, ServiceView) else 0
    if not service.is_strict:
        code = "not_strict"
        text = f"Service {service.name} is not strict: it drops a message that it cannot decode, and tells no sender."
    elif service.rules == Rules.STRICT and cluster_version >= Rules.EXACT.cluster_version:
        code = "old_rules"
        text = (
            f"Service {service.name} keeps the rules of release 0.4.0 until its next version: it rounds decimals to "
            "28 digits, and a violated invariant does not halt it."
        )
    else:
        return None
    steps = []
    if cluster_version < Rules.STRICT.cluster_version:
        steps.append(Step("Once all members have release 0.4.0 or later", "finalize"))
    version = next_version(service) if isinstance(service, ServiceView) else runner_of(service) + 1
    options = id_option(service).split()
    start = shlex.split(start_words(service, version, verb=""))
    steps += [
        Step(
            "To start its code as a new version with this release", "service canary start", (*start, *options)
        ),
        step(
            service,
            "To make that version active with the new rules",
            f"promote NAME --version {version}",
        ),
    ]
    return Problem(code, text, {"service": service.name}, tuple(steps))
