"""Derives facts from the leader's view of a service: its replicas, its halt, and the target of a rollback."""

import shlex
from collections.abc import Sequence
from typing import Final, NamedTuple

import msgspec

from sequencer._native import decode_version
from sequencer._problems import Step, step_of
from sequencer._records._switch_records import SwitchMethod
from sequencer.node.service_view import OfferReport, ServiceView, SwitchEntry, SwitchOutcome
from sequencer.node.status import ConnectedReplica, ServiceStatus
from sequencer.types import service_id
from sequencer.verdict._values import ReplicaReport, Verdict

REPORT_AGE_S_MAX: Final = 5.0
"""Age above which a report is stale; a running replica sends one each second."""
RECORD_METHODS: Final = (SwitchMethod.TRANSFER, SwitchMethod.IN_PROCESS)
"""Methods whose switch the log decides with `converted` or `void`. The others use a `promote` frame."""
DISPUTED_ANSWERS: Final = "consistency with the log"
"""Loss that a switch reports if the state recomputed after a divergence contradicts an output in the log."""


class Replica(NamedTuple):
    """A replica that is connected to the leader.

    Attributes:
        version: Version with which it was started.
        is_active: Whether it has the state of the current epoch.
        report: Its newest report; None if it has sent none that this release can read.
        age_s: Time since that report has arrived.
    """

    number: int
    version: int
    is_active: bool
    report: ReplicaReport | None
    age_s: float

    @property
    def is_stale(self) -> bool:
        """Whether it has stopped reporting."""
        return self.report is not None and self.age_s > REPORT_AGE_S_MAX


def read_report(offer: OfferReport) -> ReplicaReport | None:
    """Decode the report of a replica; None if it has sent none that this release can read."""
    try:
        return msgspec.json.decode(offer.data or b"", type=ReplicaReport)
    except msgspec.DecodeError, UnicodeDecodeError, RecursionError:
        return None


def read_replicas(view: ServiceView) -> list[Replica]:
    """Return the connected replicas of all versions, by number."""
    active = {(one.replica, one.version) for one in view.connected or () if one.is_active}
    replicas = []
    for offer in sorted(view.reports or (), key=lambda one: one.replica):
        is_active = (offer.replica, offer.version) in active
        version = decode_version(offer.version)[1]
        replicas.append(Replica(offer.replica, version, is_active, read_report(offer), offer.age_s or 0.0))
    return replicas


def runner_of(service: ServiceStatus) -> int:
    """Return the version whose replicas answer."""
    return service.run_by or service.version


def trusted_replicas(service: ServiceStatus) -> list[ConnectedReplica]:
    """Return the active replicas. A replica that has diverged counts only once it recomputes the state."""
    active = (one for one in service.connected or () if one.is_active)
    return [one for one in active if one.replica not in service.diverged or one.is_disputed]


def halt_of(service: ServiceStatus) -> int | None:
    """Return the position at which the active version has halted; None if enough of its replicas continue."""
    active = trusted_replicas(service)
    halts = [one.halted_at for one in active if one.halted_at is not None]
    return max(halts) if halts and len(active) - len(halts) < service.agree else None


def begun_switches(service: ServiceStatus) -> list[SwitchEntry]:
    """Return the switches that have happened, or that a frame has announced; none without a `ServiceView`."""
    history = service.history if isinstance(service, ServiceView) else ()
    return [
        one
        for one in history
        if one.outcome is SwitchOutcome.CONVERTED
        or (one.outcome is SwitchOutcome.PENDING and one.method not in RECORD_METHODS)
    ]


def runner_before(begun: Sequence[SwitchEntry]) -> int:
    """Return the version whose replicas answered before the last of these switches."""
    return begun[-1].continues if len(begun) == 1 else begun[-2].run_by or begun[-2].version


def last_change(view: ServiceView) -> SwitchEntry | None:
    """Return the switch that has made the present code active; None if the history does not contain it."""
    for entry in reversed(view.history):
        # A promotion of the active version only begins a new epoch, for example after a divergence.
        if entry.outcome is SwitchOutcome.CONVERTED and entry.version != entry.continues:
            return entry if entry.version == view.version else None
    return None


def continued_version(view: ServiceView) -> int:
    """Return the version that answered before the active one; 0 if there is none, or if it is unknown.

    Invariant: the log names this version. Replicas are asked only about a promotion from before cluster version 3,
    which the history lacks, and they have read it in the log as well.
    """
    if (entry := last_change(view)) is not None:
        # fault: rollback-to-the-first-version
        return entry.continues
    if view.run_by is not None:
        return view.run_by
    reports = [one.report for one in read_replicas(view) if one.is_active and one.report is not None]
    named = {one.canary.continues for one in reports if one.canary is not None and one.previous}
    return named.pop() if len(named) == 1 else 0


def had_other_code(view: ServiceView, verdict: Verdict) -> str:
    """Return the code digest of the last activation of a verdict's version, if its replicas now run other code.

    The result is empty if the log names no code, as for the first version, or if their build has answered since that
    activation. Declared differences, which only the first half of a digest covers, do not count.
    """
    for entry in reversed(view.history):
        if (
            entry.outcome is SwitchOutcome.CONVERTED
            and entry.version == verdict.version
            and entry.run_by is None
        ):
            builds = {one.build for one in view.builds if one.epoch == entry.epoch}
            is_known = (
                all(one.build in builds for one in verdict.reports) or entry.code[16:] == verdict.code[16:]
            )
            return "" if is_known or not verdict.code else entry.code
    return ""


def advised_steps(verdict: Verdict) -> tuple[Step, ...]:
    """Return the steps of a verdict."""
    ways = dict.fromkeys(one.steps for one in verdict.problems)
    return tuple(one for steps in ways for one in steps)


def free_number(service: ServiceStatus) -> int:
    """Return a replica number above those of all replicas that the leader knows."""
    numbers = [one.replica for one in service.connected or ()] + [one.replica for one in service.replicas]
    return max((number + 1 for number in (*numbers, *service.diverged) if number < 2**31), default=0)


def next_version(view: ServiceView) -> int:
    """Return a version number that the service has not used."""
    used = [one.version for one in view.history] + [one.version for one in view.withdrawn]
    return max([runner_of(view), *used, *(one.version for one in read_replicas(view))]) + 1


def id_option(service: ServiceStatus) -> str:
    """Return ` --service-id ID` if the service's name does not determine its id; otherwise an empty string."""
    return "" if service.id == service_id(service.name) else f" --service-id {service.id}"


def start_words(service: ServiceStatus, version: int, *, verb: str = "canary start", after: int = 0) -> str:
    """Return the arguments of `sequencer service` that start a replica of a version, `after` some other new ones."""
    name = shlex.quote(service.name)
    return f"{verb} MODULE:CLASS --name {name} --version {version} --replica {free_number(service) + after}"


def step(service: ServiceStatus, purpose: str, words: str) -> Step:
    """Build a `Step` from the arguments of `sequencer service`. NAME stands for the service."""
    given = [service.name if one == "NAME" else one for one in shlex.split(words + id_option(service))]
    return step_of(["service", *given], purpose)
