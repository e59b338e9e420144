"""Turns the verdicts of the nodes on performance into a condition and a summary.

Invariant: no plan reads them. They describe a resource, and never delay an upgrade, a promotion or readiness.

The figures in a verdict change every second. So a message stays for `REFRESH_S`, unless its reason or summary changes.
"""

import re
from collections.abc import Sequence
from datetime import datetime, timedelta
from typing import Final, NamedTuple

from sequencer_operator.api.cluster_status import SequencerClusterStatus
from sequencer_operator.api.common import SUMMARY_MAX, PerformanceStatus
from sequencer_operator.api.service import ServiceKind, StateMachineServiceStatus
from sequencer_operator.plan.conditions import DISKS_AND_CLOCK, KEEPING_UP, MESSAGE_MAX, Claim, write_time
from sequencer_operator.plan.facts import ClusterFacts, Identity
from sequencer_operator.plan.log_facts import Slowness
from sequencer_operator.plan.permissions import reader_name
from sequencer_operator.plan.service_facts import ServiceFacts
from sequencer_operator.plan.steps import Place, Step, respell

REFRESH_S: Final = 60.0
_OF_DISK = "disk_filling"


class Judgement(NamedTuple):
    """The condition, and the field `performance` of the status."""

    claim: Claim
    status: PerformanceStatus


def judge_pace(facts: ServiceFacts) -> Judgement | None:
    """Say whether a service or reader keeps up with its inputs; None for a gateway, which the nodes do not judge."""
    if facts.spec.kind in (ServiceKind.GATEWAY, ServiceKind.HTTP):
        return None
    log, found = facts.log, facts.performance
    if facts.leader is None:
        claim = Claim(KEEPING_UP, None, "NoLeader", "No leader answers the operator.")
    elif facts.spec.kind is ServiceKind.READER:
        return _judge_reader(facts)
    elif log is None:
        claim = Claim(KEEPING_UP, None, "NoSamples", "The log has no registration of the service yet.")
    elif found is None:
        claim = Claim(
            KEEPING_UP, None, "NoVerdicts", "The leader gives no verdicts; it needs release 0.3.0 or later."
        )
    elif verdicts := [(one, one.replica) for one in found.verdicts if one.service == log.name]:
        claim, summary = _slow(KEEPING_UP, verdicts, facts.place)
        return _steady(claim, summary, facts.status, facts.now)
    elif log.id in found.keeping_up:
        claim = Claim(KEEPING_UP, True, "Ok", "The service keeps up with its inputs.")
    else:
        why = found.why_unknown.get(log.id) or "The leader has no samples of the service yet."
        claim = Claim(KEEPING_UP, None, "NoSamples", why)
    return _steady(claim, "ok" if claim.holds else "unknown", facts.status, facts.now)


def reader_verdicts(facts: ServiceFacts) -> list[Slowness]:
    """Return the leader's verdicts on a reader."""
    name, found = reader_name(facts.owner.name, facts.spec), facts.performance
    verdicts = [one for one in (found.of_readers if found else ()) if one.service == name]
    if facts.reader is None and (facts.are_gateways_off or facts.is_log_closed):
        # The log learns of a reader only from its active instance.
        text = f"Reader {name} does not run in a restored copy, or in a cluster that was replaced."
        step = Step("If no other cluster acts on the same targets, run {command}.", "backup activate")
        return [Slowness(kind="reader_off", service=name, text=text, steps=(step,))]
    return verdicts


def slow_claim(name: str, verdicts: Sequence[Slowness], facts: ServiceFacts) -> Claim:
    """Return a false condition of a reader, with the texts of its verdicts."""
    return _slow(name, [(one, None) for one in verdicts], facts.place._replace(reader=facts.owner.name))[0]


def _judge_reader(facts: ServiceFacts) -> Judgement:
    reader = facts.reader
    if verdicts := reader_verdicts(facts):
        claim, summary = slow_claim(KEEPING_UP, verdicts, facts), verdicts[0].kind[:SUMMARY_MAX]
    elif reader is not None and reader.holder and reader.is_reporting and facts.performance is not None:
        claim, summary = Claim(KEEPING_UP, True, "Ok", "The reader keeps up with the log."), "ok"
    else:
        text = "The log has no recent report of an active instance."
        claim, summary = Claim(KEEPING_UP, None, "NoSamples", text), "unknown"
    return _steady(claim, summary, facts.status, facts.now)


def judge_disks_and_clock(facts: ClusterFacts, identity: Identity, leader: int | None) -> Judgement:
    """Say whether the disks will last, and the log's clock is right. Only the leader's verdict on the clock counts."""
    known = {one.id: node.performance for one in identity.members if (node := facts.nodes.get(one.id))}
    verdicts = [
        (one, member if one.kind == _OF_DISK else None)
        for member, found in sorted(known.items())
        for one in (found.verdicts if found else ())
        if not one.service and (member == leader or one.kind == _OF_DISK)
    ]
    if verdicts:
        claim, summary = _slow(DISKS_AND_CLOCK, verdicts, facts.place)
        return _steady(claim, summary, facts.status, facts.now)
    if leader is None or len(known) < len(identity.members):
        claim = Claim(
            DISKS_AND_CLOCK, None, "NoStatus", "A member does not answer, or none leads: see condition Ready."
        )
    elif None in known.values():
        claim = Claim(
            DISKS_AND_CLOCK,
            None,
            "NoVerdicts",
            "A member gives no verdicts; it needs release 0.3.0 or later.",
        )
    else:
        claim = Claim(DISKS_AND_CLOCK, True, "Ok", "No disk is filling up, and the log's clock is right.")
    return _steady(claim, "ok" if claim.holds else "unknown", facts.status, facts.now)


def _slow(name: str, verdicts: Sequence[tuple[Slowness, int | None]], place: Place) -> tuple[Claim, str]:
    """Return the condition and the summary for verdicts, each with the number of its replica or member."""
    words = []
    for one, number in verdicts:
        subject = ":".join(str(part) for part in (number, one.handler) if part not in (None, ""))
        words.append(f"{one.kind}({subject})" if subject else one.kind)
    # Several disks have the same advice.
    sentences = dict.fromkeys(
        [
            *(one.text for one, _ in verdicts),
            *(_advice(one, place) for one, _ in verdicts),
        ]
    )
    reason = "".join(re.findall("[A-Za-z]+", verdicts[0][0].kind.title()))[:64] or "Slow"
    return Claim(name, False, reason, " ".join(sentences)), ",".join(words)[:SUMMARY_MAX]


def _advice(verdict: Slowness, place: Place) -> str:
    """Return the advice of a verdict with commands for Kubernetes."""
    return " ".join(step.render(place) for step in verdict.steps) or respell(verdict.advice, place)


def _steady(
    claim: Claim, summary: str, status: SequencerClusterStatus | StateMachineServiceStatus, now: datetime
) -> Judgement:
    """Keep the reported message if it says the same, or if only its figures differ and it is recent."""
    old, before = next((one for one in status.conditions if one.type == claim.type), None), status.performance
    if old is not None and before is not None and (old.reason, before.summary) == (claim.reason, summary):
        age = now - datetime.fromisoformat(before.observed_at)
        if old.message == claim.message[:MESSAGE_MAX] or timedelta(0) <= age < timedelta(seconds=REFRESH_S):
            return Judgement(claim._replace(message=old.message), before)
    return Judgement(claim, PerformanceStatus(summary=summary, observed_at=write_time(now)))
