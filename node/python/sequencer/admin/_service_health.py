"""Judges the health of each service. For an outage, it gives the duration, the cause and the repair commands.

The leader's status is enough for that. A `ServiceView` adds the history and the replicas' reports, with which this
module also detects replicas that hang, and can advise a rollback or a corrected version.
"""

import shlex
from collections import Counter
from datetime import timedelta
from typing import Final, Literal, NamedTuple

import msgspec

from sequencer._native import decode_version, successor_number
from sequencer._problems import Problem, Step
from sequencer._records._switch_records import SwitchKind, SwitchMethod, VoidReason
from sequencer.admin._saves import find_save_problem
from sequencer.catalogue.contract import CLIENTS
from sequencer.node.service_status import HaltCode
from sequencer.node.service_view import ServiceView, SwitchEntry, SwitchOutcome
from sequencer.node.status import ConnectedReplica, NodeStatus, ServiceStatus
from sequencer.verdict.service_facts import (
    DISPUTED_ANSWERS,
    begun_switches,
    continued_version,
    free_number,
    halt_of,
    next_version,
    read_replicas,
    runner_before,
    runner_of,
    start_words,
    step,
    trusted_replicas,
)
from sequencer.verdict.unhandled import find_waiting_code, find_warnings, halted_timer, resume_step

State = Literal["up", "switching", "halted", "diverged", "down", "unknown"]
CODES: Final = {
    "switching": "service_switching",
    "halted": "service_halted",
    "diverged": "service_diverged",
    "down": "service_down",
}
"""Code of the problem of a service in each state that has remedies."""
_HANGS_S: Final = 10.0
"""A replica reports once per second from the loop that also answers. After this long, that loop counts as hanging."""
_LAST_CODE: Final = "Start one with the code that was released last"
_AGREEING: Final = "Start one whose code computes the answers in the log"


class ServiceHealth(msgspec.Struct, frozen=True, kw_only=True):
    """Health of one service, as the leader sees it.

    Attributes:
        name: Name of the service.
        version: Version of the code that is active.
        state: `up` if enough replicas answer. `switching` while the state passes to another version, and nobody
            answers. `halted` if the replicas cannot process a message, `diverged` if they differ from the log, and
            `down` if they are missing or hang. `unknown` if the leader's release does not report replicas.
        replicas: Numbers of the replicas that answer.
        down_s: Seconds since the service stopped answering; None for a running service, or an unknown time. An election
            restarts the count.
        why: The problem, as a sentence; empty if there is none.
        remedies: Commands that repair the service. Each key says when its command helps.
        problem: The same for programs: a code such as `service_diverged`, facts, and steps. None without remedies.
        standbys: Numbers of the connected replicas that are not active, by their version.
        pending: The switch that is in the log and has not taken effect, as a sentence; empty for none.
        last_void: Why the newest switch did not happen, as a sentence; empty after a successful switch, or none.
        runs_ahead: Number of the replica that gets frames before they are committed; None if none does.
        is_strict: Whether its current epoch is strict, so that it drops no input without a notice.
        warnings: Problems that do not stop it, each with `code`, `text`, `facts` and `steps`.
    """

    name: str
    version: int
    state: State
    replicas: list[int]
    down_s: float | None
    why: str
    remedies: dict[str, str]
    problem: Problem | None = None
    standbys: dict[int, list[int]] = {}
    pending: str = ""
    last_void: str = ""
    runs_ahead: int | None = None
    is_strict: bool = False
    warnings: list[Problem] = []

    def lines(self) -> list[str]:
        """Return the problem and its remedies as lines of text; none if there is no problem."""
        since = "" if self.down_s is None else f" has been down for {timedelta(seconds=round(self.down_s))}"
        remedies = [f"  {case}: {command}" for case, command in self.remedies.items()]
        return [f"Service {self.name}{since}: {self.why}", *remedies] if remedies else []


class _Trouble(NamedTuple):
    """The problem of a service. `state` applies only if too few replicas work; otherwise the service is up."""

    state: State
    why: str
    remedies: list[Step]


def judge_services(leader: NodeStatus | None, options: str = "") -> list[ServiceHealth]:
    """Return the health of all services that are not deleted or still run, from the leader's status alone.

    Args:
        leader: Status of the leader; without one, the result is empty.
        options: Text to append to each advised command, such as ` --profile prod`.
    """
    services = () if leader is None else leader.services
    return [judge_service(service, options) for service in services if service.is_in_use]


def judge_service(service: ServiceStatus, options: str = "") -> ServiceHealth:
    """Return the health of one service, from its part of the leader's status or from its `ServiceView`."""
    hanging = _hanging(service)
    active = trusted_replicas(service)
    is_paused = service.is_taken_over or service.switch is not None or service.is_passed_over
    # fault: halted-service-is-up
    working = sorted(
        one.replica
        for one in active
        if one.halted_at is None and one.replica not in hanging and not is_paused
    )
    is_up = len(working) >= service.agree
    state, why, remedies = _find_trouble(service, active, len(working), hanging)
    # The leader refuses a take-over until the log has reached the switch.
    is_ahead = isinstance(service, ServiceView) and (service.until or 0) > service.commit
    if is_up and isinstance(service, ServiceView) and _is_followed(service) and not is_ahead:
        # The active replicas answer no new message, and nothing shows yet whether those of the next version do.
        why = f"nobody answers until version {service.version} has ended its epoch."
        is_up, state, working = False, "switching", []
        remedies = [_take_over(service, "If this lasts, let the next version end it")]
    elif remedies and not is_up and _is_followed(service) and not (service.is_taken_over or is_ahead):
        if _is_rewound(service):
            remedies = [_take_over(service, "Let the previous version answer")]
        elif all(one.command != "service take-over" for one in remedies):
            remedies.append(_take_over(service, "Or let the promoted version answer"))
    facts = {"service": service.name, "position": halt_of(service), "diverged": list(service.diverged)}
    text = f"Service {service.name}: {why}"
    return ServiceHealth(
        name=service.name,
        version=service.version,
        state="up" if is_up else state,
        replicas=working,
        down_s=None if is_up else service.down_s,
        why=why,
        remedies={one.purpose: f"{one.program} {one.words}{options}" for one in remedies},
        problem=Problem(CODES[state], text, facts, tuple(remedies)) if remedies else None,
        standbys=_standbys(service),
        pending=_describe_pending(service),
        last_void=_describe_last_void(service),
        runs_ahead=next((one.replica for one in active if one.runs_ahead), None),
        is_strict=service.is_strict,
        warnings=[*filter(None, [find_save_problem(service)]), *find_warnings(service)],
    )


def lacks_agreeing_replica(service: ServiceStatus) -> bool:
    """Return whether each active replica has computed other answers than the log, and never had the right ones.

    A replica that has not reported a divergence has saved a state that agrees with the log, whatever it computes later.
    """
    replicas = read_replicas(service) if isinstance(service, ServiceView) else ()
    active = [one for one in replicas if one.is_active]
    return bool(active) and all(
        one.report is not None and one.report.mode == "contradicting" and one.number in service.diverged
        for one in active
    )


def describe_void(entry: SwitchEntry) -> str:
    """Return why a switch did not happen, as a clause without a full stop."""
    why = {
        VoidReason.FAILED: "the state could not be handed over",
        VoidReason.DEADLINE: "it was not finished in time",
        VoidReason.CANCELLED: "it was cancelled",
        VoidReason.DIFFERS: "the replicas have converted the state differently",
    }[entry.reason or VoidReason.CANCELLED]
    return f"{why}: {entry.text.rstrip('.')}" if entry.text else why


def _find_trouble(
    service: ServiceStatus, active: list[ConnectedReplica], working: int, hanging: set[int]
) -> _Trouble:
    if service.connected is None:
        return _Trouble("unknown", "the leader's release does not report replicas.", [])
    if service.switch is not None:
        why = f"nobody answers until version {service.switch.version} has converted the state."
        return _Trouble(
            "switching", why, [step(service, "If you cannot wait, cancel the switch", "abort NAME")]
        )
    if service.is_passed_over and not service.is_taken_over:
        why = f"version {service.version} may not answer, because the previous version returns with its own state."
        return _Trouble("down", why, [step(service, "Cancel the return", "abort NAME")])
    deciding = _successors(service) if service.is_taken_over else active
    halts = (one for one in deciding if one.halted_at is not None and not one.is_disputed)
    if (halted := next(halts, None)) is not None:
        remedies = _remedies_for_halt(service, halted, is_up=working >= service.agree)
        return _Trouble("halted", f"replica {halted.replica} reports: {halted.reason}", remedies)
    runner, free = runner_of(service), free_number(service)
    if service.is_taken_over:
        version = service.next_run_by or runner
        why = f"replicas of version {version} must end epoch {service.epoch}, and have not done so yet."
        if _is_followed(service):
            return _Trouble("down", why, [_run(service, "If none runs, start one", version, free)])
        # An older leader may have let a version take over its own epoch. Its replicas then need successor numbers.
        return _Trouble(
            "down", why, [_run(service, "Start one with this number", version, successor_number(free))]
        )
    if service.diverged:
        return _describe_divergence(service, active, is_up=working >= service.agree)
    if working < service.agree:
        why = f"{working} replicas of version {runner} are connected and have caught up; it needs {service.agree}."
        if silent := ", ".join(str(one.replica) for one in active if one.replica in hanging):
            look = Step("The verdict in {command} says which.", "status")
            why = (
                f"these replicas are connected, but have not reported for {_HANGS_S:.0f} s, so they hang or are busy "
                f"with one batch of inputs: {silent}. {look.render()}"
            )
        case = "Unless it names a handler, start one" if silent else "Start one"
        waiting = None if silent else find_waiting_code(service)
        if waiting is not None and waiting.code == "check_waits":
            why += " Changed code waits for a running replica."
            case = "Start one with the code that has answered last"
        elif waiting is not None and "dropped" in waiting.facts:
            why += f" Changed code would drop {waiting.facts['dropped']}.{_describe_last_build(service)}"
            case = _LAST_CODE
        elif waiting is not None and waiting.facts["other"] == CLIENTS:
            why += f" Changed code cannot read all that clients may send.{_describe_last_build(service)}"
            lossy = "To accept that such messages are not handled, add --no-check-code to this"
            return _Trouble("down", why, [_run(service, case, runner, free) for case in (_LAST_CODE, lossy)])
        elif waiting is not None:
            why += f" Changed code waits for another program. {waiting.advice()}"
            case = "To accept that its reader halts at that message, add --no-check-code to this"
        elif not silent and (last := _describe_last_build(service)):
            why, case = why + last, _LAST_CODE
        if (
            (start := service.start)
            and start.has_history
            and not active
            and not (service.applied >= start.position or service.k)
        ):
            why = f"no replica has finished its history, which ends at position {start.position}."
            case = "If none runs, start one"
        if not active and waiting is None and (remedies := _remedies_without_source(service)):
            why += (
                " It has computed its own state from log that the nodes have trimmed, and has not exported that state."
                " A replica needs its snapshot, or a store with that log (--store)."
            )
            return _Trouble("down", why, remedies)
        return _Trouble("down", why, [_run(service, case, runner, free)])
    return _Trouble("up", "", [])


def _remedies_without_source(service: ServiceStatus) -> list[Step]:
    """Return the ways out if a promoted version has a state of its own that a new replica may fail to compute."""
    if not isinstance(service, ServiceView) or service.log_start <= service.registered_at:
        return []
    begun = begun_switches(service)
    past = [one for one in begun if one.epoch <= service.epoch]
    has_base = service.base is not None and service.base.epoch == service.epoch
    last = [(one.kind, one.method, one.epoch) for one in past[-1:]]
    if has_base or last != [(SwitchKind.PROMOTION, SwitchMethod.FRAME_RECOMPUTED, service.epoch)]:
        return []
    before = runner_before(past)

    def start(purpose: str) -> list[Step]:
        return [] if before in _standbys(service) else [_run(service, purpose, before, free_number(service))]

    restart = _run(
        service, "Start one that has answered, with its state directory", service.version, "NUMBER"
    )
    if service.until is None:
        give_up = f"If none starts, give up that state for the one of version {before}"
        rewind = step(service, give_up, "rewind NAME --wait 0")
        return [restart, rewind, *start(f"and start version {before}"), _take_over(service, "and then")]
    if service.next_run_by != before or service.until > service.commit:
        return [restart]
    steps = start(f"To finish the rewind, start version {before}")
    return [*steps, _take_over(service, "and then" if steps else "Finish the rewind")]


def _describe_last_build(service: ServiceStatus) -> str:
    """Return a sentence on the build that has begun last; empty unless another one has answered in this epoch too."""
    builds = service.builds if isinstance(service, ServiceView) else ()
    own = [one for one in builds if one.epoch == service.epoch]
    if len({one.build for one in own}) < 2:
        return ""
    return (
        f" Its code was released last at position {own[-1].at}, as build {own[-1].build}. The code before that may be "
        "unable to read the messages since then."
    )


def _describe_divergence(service: ServiceStatus, active: list[ConnectedReplica], *, is_up: bool) -> _Trouble:
    why = f"these replicas differ from the log: {', '.join(map(str, service.diverged))}. Their logs show how."
    runner, free = runner_of(service), free_number(service)
    remedies: list[Step] = []
    if service.until is not None and not (is_up or _is_followed(service)):
        return _describe_wait_for_agreement(service, why)
    waiting = [one for one in active if one.is_disputed]
    if waiting and not is_up:
        replicas = read_replicas(service) if isinstance(service, ServiceView) else ()
        # A replica that has stopped at an input exports no state, whether it agrees with the log or not.
        reports = (one.report for one in replicas if one.is_active and one.report is not None)
        modes = {one.mode for one in reports if one.halted_at is None}
        is_lossy = modes == {"contradicting"}
        why += " No replica computes the answers in the log again, so a switch needs consent." * is_lossy
        remedies = _other_versions(service, f" --accept {shlex.quote(DISPUTED_ANSWERS)}" * is_lossy)
        count = max((one.report.replicas for one in replicas if one.is_active and one.report), default=0)
        if 2 * len(service.diverged) < count:
            why += f" The service continues once more than half of its {count} replicas agree with the log."
            case = "Start the replicas that are down, or replace a lost one"
            remedies.insert(0, _run(service, case, runner, free, f" --replicas {count}"))
    elif not is_up:
        case = "To hand the state to other code, first start one with unchanged code"
        remedies = [_run(service, case, runner, free, f" --replicas {len(service.diverged)}")]
    else:
        remedies = _other_versions(service)
    if not isinstance(service, ServiceView):
        remedies.append(step(service, "For the next steps", "status NAME"))
    elif remedies and not lacks_agreeing_replica(service):
        why += (
            " The next version continues the state that the answers in the log show. If a replay confirms them, the "
            "present code will do as the next version. Otherwise repair that state afterwards."
        )
    # fault: divergence-needs-the-whole-past
    return _Trouble("diverged", why, remedies or [_run(service, _AGREEING, runner, free)])


def _describe_wait_for_agreement(service: ServiceStatus, why: str) -> _Trouble:
    """Describe a switch to the same replicas after a divergence. The leader refuses take-overs and other switches."""
    runner = runner_of(service)
    why += (
        f" The pending switch waits for a replica of version {runner} that computes the answers in the log. One with "
        "the state directory of a replica that has not differed does that too. No other version can take over."
    )
    remedies = [_run(service, _AGREEING, runner, free_number(service))]
    if isinstance(service, ServiceView) and (service.until or 0) > service.commit:
        remedies.append(step(service, "Or cancel the switch", "abort NAME"))
    return _Trouble("diverged", why, remedies)


def _successors(service: ServiceStatus) -> list[ConnectedReplica]:
    """Return the replicas that must end an epoch that was taken over; an older leader does not name their version."""
    return [
        one
        for one in service.connected or ()
        if not one.is_active
        and (one.version is None or service.next_run_by in (None, decode_version(one.version)[1]))
    ]


def _remedies_for_halt(service: ServiceStatus, halted: ConnectedReplica, *, is_up: bool) -> list[Step]:
    position = halted.halted_at or 0
    if isinstance(service, ServiceView) and (violation := service.violation) is not None:
        look = Step("To find the first state that violates it", "replay", (service.name,))
        return [look, *_other_versions(service), resume_step(service, violation)]
    if halted.halt is not None and halted.halt.code == HaltCode.INVARIANT_VIOLATED:
        return [step(service, "For the next steps", "status NAME")]
    if is_up and service.is_strict and max(service.applied - 1, service.last_cause) >= position:
        # The leader refuses to skip an input that a replica has handled.
        return [_run(service, "Restart it with the code of the others", runner_of(service), halted.replica)]
    if not halted.needs_other_code:
        timer = halted_timer(service, position)
        case = "To drop this firing of the timer for good" if timer else "To drop the message for good"
        remedies = [
            step(service, case, f"skip NAME {position} --timer {timer}" if timer else f"skip NAME {position}")
        ]
        # Other code loses nothing, so it comes first.
        return remedies if is_up else _other_versions(service) + remedies
    if halted.hangs_in_handler and not is_up and (switches := _other_versions(service)):
        return switches
    version = (service.next_run_by if service.is_taken_over else None) or runner_of(service)
    restart = _run(service, "Correct its code or options, and restart it", version, halted.replica)
    remedies = [msgspec.structs.replace(restart, needs_change=True)]
    has_not_run = service.epoch > 1 and (service.k, service.until, service.run_by) == (0, None, None)
    has_base = service.base is not None and service.base.epoch == service.epoch
    is_rewound = any(one.kind is SwitchKind.REWIND for one in begun_switches(service)[-1:])
    if has_not_run and not (is_up or has_base or is_rewound):
        remedies.append(step(service, "Or, if the promotion has failed, return", "rewind NAME --wait 0"))
        remedies.append(_take_over(service, "and then"))
    return remedies


def _other_versions(service: ServiceStatus, consent: str = "") -> list[Step]:
    """Return the commands with which corrected or older code continues in front of the halting message.

    Args:
        consent: Flags for each command that switches, each behind a space.
    """
    if not isinstance(service, ServiceView):
        return []
    replicas = read_replicas(service)
    if service.until is not None or any(one.report is None for one in replicas):
        return []
    withdrawn = {one.version for one in service.withdrawn}
    ready = Counter(
        one.version for one in replicas if one.report and SwitchMethod.TRANSFER in one.report.methods
    )
    higher = max((one for one in ready.keys() - withdrawn if one > runner_of(service)), default=0)

    def way(version: int, switch: Step, *, start: str, then: str) -> list[Step]:
        # A version answers only with as many replicas as must agree, and a switch waits for all that it declares.
        declared = [one.report.replicas for one in replicas if one.report and one.version == version]
        starts = [
            step(
                service, "and another replica" if index else start, start_words(service, version, after=index)
            )
            for index in range(max(service.agree, 1, *declared) - ready[version])
        ]
        return [*starts, msgspec.structs.replace(switch, purpose=then) if starts else switch]

    version = higher or next_version(service)
    case = f"If version {version} corrects the code"
    start = f"{case}, add a replica" if higher else "If the code is wrong, start a corrected version"
    promote = step(service, case, f"promote NAME --version {version}{consent}")
    remedies = way(version, promote, start=start, then="and promote it")
    if 0 < (before := continued_version(service)) < service.version and before not in withdrawn:
        back = step(
            service, f"Or return to version {before}", f"rollback NAME --to-version {before}{consent}"
        )
        remedies += way(before, back, start=f"Or start the code of version {before}", then="and return to it")
    return remedies


def _hanging(service: ServiceStatus) -> set[int]:
    """Return the active replicas that have stopped reporting, although they are connected."""
    replicas = read_replicas(service) if isinstance(service, ServiceView) else ()
    return {one.number for one in replicas if one.is_active and one.age_s > _HANGS_S}


def _standbys(service: ServiceStatus) -> dict[int, list[int]]:
    found: dict[int, list[int]] = {}
    for one in service.connected or ():
        if not one.is_active and one.version is not None:
            found.setdefault(decode_version(one.version)[1], []).append(one.replica)
    return {version: sorted(found[version]) for version in sorted(found)}


def _describe_pending(service: ServiceStatus) -> str:
    if (switch := service.switch) is not None:
        step = (
            f"version {service.version} exports the state"
            if switch.exported_at is None
            else "it converts the state"
        )
        return f"A {switch.kind} to version {switch.version} is pending, for epoch {switch.epoch}: {step}."
    if service.until is not None:
        return f"A switch is pending, for epoch {service.newest_epoch}: it takes effect at position {service.until}."
    return ""


def _describe_last_void(service: ServiceStatus) -> str:
    history = service.history if isinstance(service, ServiceView) else ()
    if not history or (last := history[-1]).outcome is not SwitchOutcome.VOID:
        return ""
    return f"The last switch, to version {last.version}, did not happen, because {describe_void(last)}."


def _is_followed(service: ServiceStatus) -> bool:
    """Return whether the replicas of another version wait for the end of this epoch."""
    return service.until is not None and service.next_run_by != runner_of(service)


def _is_rewound(service: ServiceStatus) -> bool:
    """Return whether a lower version's own state follows a continued one. Replicas with `--previous` stop there."""
    history = service.history if isinstance(service, ServiceView) else ()
    current = next((one.method for one in history if one.epoch == service.epoch), None)
    following = next((one.method for one in history if one.outcome is SwitchOutcome.PENDING), None)
    is_lower = _is_followed(service) and (service.next_run_by or 0) < runner_of(service)
    return is_lower and (current, following) == (SwitchMethod.FRAME_CONTINUED, SwitchMethod.FRAME_RECOMPUTED)


def _needed_code(service: ServiceStatus, runner: int) -> set[int]:
    """Return the versions whose code a replica without a state needs for the newest epoch in which it answers.

    The search follows that state back through the history, until an export has it. It skips the epochs of versions
    that had a state of their own, and so a base in such an epoch.
    """
    begun, base = begun_switches(service), service.base
    while begun and (begun[-1].run_by or begun[-1].version) != runner:
        begun.pop()
    wanted = begun[-1].version if begun else service.version if runner == runner_of(service) else runner
    needed = {wanted}
    for entry in reversed(begun):
        if entry.version != wanted:
            # The export of a transfer has the state of the version before.
            if base is not None and base.request == entry.at and entry.continues == wanted:
                break
        elif entry.method is SwitchMethod.TRANSFER or (base is not None and base.epoch == entry.epoch):
            break
        elif entry.method is not SwitchMethod.FRAME_RECOMPUTED:
            needed.add(wanted := entry.continues)
    return needed


def _take_over(service: ServiceStatus, purpose: str) -> Step:
    return step(service, purpose, "take-over NAME")


def _run(service: ServiceStatus, purpose: str, version: int, replica: int | str, flags: str = "") -> Step:
    """Return the step that starts a replica."""
    older = sorted(one for one in _needed_code(service, version) if one < version)
    previous = "".join(f" --previous {one}=DIRECTORY" for one in older)
    return step(
        service,
        purpose,
        f"run MODULE:CLASS --name NAME --version {version} --replica {replica}{previous}{flags}",
    )
