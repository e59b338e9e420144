"""Converts the JSON of nodes, replicas and the pod of the backup into facts.

Fields that a release lacks have defaults. Each function raises `ValueError`, `KeyError` or `TypeError` for other JSON.
"""

import math
from dataclasses import replace
from datetime import UTC, datetime

from sequencer_operator.api.common import JsonObject
from sequencer_operator.plan.backup_facts import (
    BackupFacts,
    RestoreStep,
    StoredService,
    StoredSnapshot,
    Window,
)
from sequencer_operator.plan.facts import Checkpoint, NodeFacts
from sequencer_operator.plan.log_facts import (
    CanaryFacts,
    Halt,
    LoggedReader,
    LoggedService,
    LoggedSwitch,
    NewerSchema,
    PerformanceFacts,
    Slowness,
    VerdictFacts,
)
from sequencer_operator.plan.secondary_facts import ActiveService, MemberReport, ProgramReport, StoreCheck
from sequencer_operator.plan.steps import Step
from sequencer_operator.plan.wordings import Wording

_RESTORE_STEP_BYTES = 1 << 41
"""A restored log starts at a multiple of this."""
_BUSY_SILENCE_NS, _IDLE_SILENCE_NS = 10 * 10**9, 180 * 10**9
"""Ages from which the leader no longer judges a reader by its report: while it works, and otherwise."""


def node_facts(status: JsonObject) -> NodeFacts:
    """Convert the answer to `GET /v1/status`."""
    leader, retention = status["leader"], status.get("retention") or {}
    point, takeover_ns = status.get("checkpoint"), status.get("takeover_ns")
    tls = status.get("tls") or {}
    return NodeFacts(
        id=int(status["node"]),
        data=str(status["data"]),
        role=str(status["role"]),
        term=int(status["term"]),
        leader=None if leader is None else int(leader),
        is_voter=bool(status["is_voter"]),
        is_caught_up=bool(status["is_caught_up"]),
        commit=int((status.get("positions") or {}).get("commit", 0)),
        members={int(one["id"]): one["role"] == "voter" for one in status.get("members", ())},
        services=tuple(logged_service(one) for one in status.get("services", ())),
        readers=tuple(_logged_reader(one) for one in status.get("readers", ())),
        cluster_version=int(status.get("cluster_version", 1)),
        supported_version=int(status.get("supported_version", 1)),
        checkpoint=None
        if point is None
        else Checkpoint(end=(int(point["term"]), int(point["position"])), digest=str(point["digest"])),
        takeover_ms=None if takeover_ns is None else math.ceil(takeover_ns / 1e6),
        tls_digest=str(tls.get("digest", "")),
        plain_members=int(tls.get("plain_members", 0)),
        plain_programs=tuple(tls.get("plain_programs", ())),
        is_disk_low=any(map((status.get("disk") or {}).get, ("is_low", "is_full"))),
        free_bytes=(status.get("disk") or {}).get("free_bytes"),
        is_replaced=bool(retention.get("is_replaced")),
        is_fenced=retention.get("fence") is not None,
        closed_at=retention.get("closed_at"),
        are_gateways_off=bool(retention.get("are_gateways_off")),
        is_archived=retention.get("archived") is not None,
        stores=tuple(str(one["store"]) for one in retention.get("stores") or ()),
        performance=_performance(status.get("performance")),
    )


def _performance(found: JsonObject | None) -> PerformanceFacts | None:
    if found is None:
        return None
    services = found.get("services") or ()
    return PerformanceFacts(
        verdicts=tuple(map(_slowness, found.get("verdicts", ()))),
        of_readers=tuple(map(_slowness, found.get("reader_verdicts", ()))),
        keeping_up=frozenset(int(one["id"]) for one in services if one["state"] == "ok"),
        why_unknown={int(one["id"]): str(one.get("why_unknown", "")) for one in services},
    )


def _slowness(found: JsonObject) -> Slowness:
    return Slowness(
        kind=str(found["kind"]),
        service=str(found.get("service") or found.get("reader") or ""),
        replica=None if found.get("replica") is None else int(found["replica"]),
        handler=str(found.get("handler", "")),
        text=str(found["text"]),
        advice=str(found["advice"]),
        steps=tuple(map(_step, (found.get("problem") or {}).get("steps", ()))),
    )


def _step(found: JsonObject) -> Step:
    arguments = tuple(map(str, found.get("arguments", ())))
    return Step(str(found["purpose"]), str(found.get("command", "")), arguments)


def _logged_reader(found: JsonObject) -> LoggedReader:
    reported_ns = int(found["reported_ns"])
    limit_ns = _BUSY_SILENCE_NS if found["waiting_ns"] and found["state"] == "running" else _IDLE_SILENCE_NS
    return LoggedReader(
        name=str(found["name"]),
        holder=str(found["holder_name"]),
        has_run=reported_ns > 0,
        is_reporting=reported_ns > 0 and int(found["now_ns"]) - reported_ns <= limit_ns,
    )


def halt_of(replica: JsonObject) -> Halt:
    """Convert a connected replica that has halted. With a released replica or leader, it has only a sentence."""
    halt = Halt(position=int(replica["halted_at"]), error=str(replica["reason"]))
    if told := replica.get("halt"):
        return replace(halt, code=str(told["code"]), cause=str(told["cause"]))
    if Wording.HALT_IS_DISPUTED.is_in(halt.error):
        return replace(halt, code="state_disputed", cause=Wording.HALT_IS_DISPUTED.read(halt.error))
    if Wording.HALT_NEEDS_CODE.is_in(halt.error):
        return replace(
            halt, code="code_missing" if Wording.CODE_MISSING.is_in(halt.error) else "handover_failed"
        )
    return halt


def member_report(found: JsonObject) -> MemberReport:
    """Convert the answer of a member to `GET /v1/secondary`."""

    def time(text: str | None) -> datetime | None:
        return None if text is None else datetime.fromisoformat(text)

    stores = (
        StoreCheck(
            store=str(one["store"]),
            obstacle=str(one["obstacle"]),
            position=int(one["position"]),
            checked_at=time(one["checked_at"]),
            stored_until=time(one["stored_until"]),
            restore_s=float(one["restore_s"]),
        )
        for one in found["stores"]
    )
    services = (
        ActiveService(
            name=str(one["name"]),
            epoch=int(one["epoch"]),
            version=int(one["version"]),
            image=str(one["image"]),
        )
        for one in found["services"]
    )
    return MemberReport(stores=tuple(stores), services=tuple(services))


def program_report(found: JsonObject) -> ProgramReport:
    """Convert the answer of a replica, gateway or reader to `GET /secondary`."""
    return ProgramReport(
        obstacle=str(found["obstacle"]), epoch=int(found["epoch"]), start_s=float(found["start_s"])
    )


def restore_step(readiness: JsonObject) -> RestoreStep | None:
    """Convert the answer to `GET /readyz`; None without a restore. A released node sends only a sentence."""
    match readiness:
        case {"restore": {"step": str(step), "is_waiting": bool(is_waiting)}}:
            return RestoreStep(step, is_waiting)
        case {"restore": _}:
            return None
    step = Wording.RESTORE_STEP.read(str(readiness.get("reason", ""))).rstrip(".")
    return RestoreStep(step, Wording.RESTORE_WAITS.is_in(step)) if step else None


def logged_service(found: JsonObject) -> LoggedService:
    """Convert a service in the status of a node, or the fuller answer to `GET /v1/services/ID`."""
    active = [one for one in found.get("connected") or () if one["is_active"]]
    halts = [halt_of(one) for one in active if one.get("halted_at") is not None]
    withdrawn: dict[int, tuple[str, ...]] = {}
    for one in found.get("withdrawn") or ():
        withdrawn[int(one["version"])] = (*withdrawn.get(int(one["version"]), ()), str(one["image"]))
    base, restored_at = found.get("base"), found.get("restored_at")
    return LoggedService(
        id=int(found["id"]),
        name=str(found["name"]),
        version=int(found["version"]),
        epoch=int(found["epoch"]),
        newest_epoch=int(found.get("newest_epoch", 0)),
        is_open="until" in found and found["until"] is None,
        halt=min(halts, key=lambda one: (one.position, one.error), default=None),
        is_halted=bool(halts) and len(halts) == len(active),
        stopped_earlier={
            int(one["replica"]): halt_of(one)
            for one in found.get("connected") or ()
            if not one["is_active"] and one.get("halted_at") is not None
        },
        is_down=found.get("down_s") is not None,
        diverged=tuple(map(int, found.get("diverged") or ())),
        is_deleted=bool(found.get("is_deleted")),
        is_strict=bool(found.get("is_strict")),
        active_replicas=len(active) - len(halts),
        history=tuple(_logged_switch(one) for one in found.get("history") or ()),
        base_epoch=0 if base is None else int(base["epoch"]),
        is_trimmed=int(found.get("log_start", 0)) > int(found.get("registered_at", 0)),
        restored_at=None if restored_at is None else int(restored_at),
        image=str(found.get("image") or ""),
        withdrawn=withdrawn,
    )


def _logged_switch(found: JsonObject) -> LoggedSwitch:
    kind = found["kind"]
    return LoggedSwitch(
        position=int(found["at"]),
        epoch=int(found["epoch"]),
        version=int(found["version"]),
        continues=int(found["continues"]),
        outcome=found["outcome"],
        is_rollback=found["version"] < found["continues"] if kind == "repair" else kind != "promotion",
        method=str(found["method"]),
        at=datetime.fromtimestamp(found["time_ns"] / 1e9, UTC),
        reason=str(found.get("text") or found.get("reason") or ""),
        image=str(found["image"]),
        previous_image=str(found["previous_image"]),
    )


def verdict_facts(found: JsonObject) -> VerdictFacts:
    """Convert the answer to `GET /v1/services/ID/verdict`."""
    unmet = tuple(map(str, found["unmet"]))
    if not unmet and found["is_ready"] is not True:
        raise ValueError("the verdict is not ready, and gives no reason")
    return VerdictFacts(
        version=int(found["version"]),
        epoch=int(found["epoch"]),
        code=str(found["code"]),
        unmet=unmet,
        codes=tuple(str(one["code"]) for one in found["problems"]),
        is_blocked=bool(found["is_blocked"]),
        may_rehearse=bool(found["may_rehearse"]),
        is_rehearsed=found.get("rehearsed_at") is not None,
        lost=tuple(map(str, found["lost"])),
        pause_s=None if found["pause_s"] is None else float(found["pause_s"]),
        reports=tuple(_canary_facts(one) for one in found["reports"] if one.get("canary") is not None),
    )


def _canary_facts(report: JsonObject) -> CanaryFacts:
    """Convert the report of a replica. A raised output counts as newer even if it has not occurred."""
    canary = report["canary"]
    counts, differences = list(canary["messages"].values()), canary["differences"]
    seen = (
        NewerSchema(id=int(one["schema_id"]), name=str(one["name"]), version=int(one["version"]))
        for one in canary.get("newer", ())
    )
    declared = (
        NewerSchema(id=int(one["schema"]), name=str(one["message"]), version=int(one["version"]))
        for check in report.get("contracts") or ()
        for one in check.get("conflicts", ())
        if one.get("is_newer") and one.get("is_assumed") and one["other"] == one["reader"]
    )
    return CanaryFacts(
        compared=sum(int(one["compared"]) for one in counts),
        different=sum(int(one["differing"]) for one in counts),
        expected=sum(int(one["expected"]) for one in counts),
        difference=_difference(differences[0]) if differences else "",
        newer=tuple(dict.fromkeys((*seen, *declared))),
    )


def _difference(found: JsonObject) -> str:
    """Describe a difference in one sentence, without the values of its messages."""

    def show(answer: JsonObject | None) -> str:
        if answer is None:
            return "nothing"
        return str(answer["name"] or f"a message of schema {answer['schema_id']}")

    if found["what"] == "stop":
        failing = "the new version" if found["input"] is None else show(found["input"])
        return f"At position {found['position']}, {failing} fails: {found['detail']}"
    computed, logged = show(found["computed"]), show(found["logged"])
    how = "with other values" if computed == logged else f"instead of {logged}"
    return f"At position {found['position']}, {show(found['input'])} gets {computed} {how}."


def backup_facts(status: JsonObject) -> BackupFacts:
    """Convert the answer to `GET /v1/backup`."""
    commit = int(status["commit"])
    stores = status["stores"]
    surveyed = [one for one in stores if one.get("window") is not None]
    return BackupFacts(
        commit=commit,
        position=min(int(one["position"]) for one in stores),
        waiting_s=max(float(one["waiting_s"]) for one in stores),
        is_restorable=any(one["is_restorable"] for one in stores),
        trouble="; ".join(one["trouble"] for one in stores if one["trouble"]),
        obstacle=next((f"{one['store']}: {one['obstacle']}" for one in stores if one.get("obstacle")), ""),
        stores=tuple(str(one["store"]) for one in stores),
        window=sum((_window(one, one) for one in surveyed), ()) if surveyed else None,
        services=tuple(
            _stored_service(service, one, commit) for one in stores for service in one.get("services") or ()
        ),
        snapshots=tuple(
            StoredSnapshot(
                service=str(one["name"]),
                version=one.get("version"),
                lag_bytes=max(0, commit - int(one["position"])),
                stored_at=datetime.fromisoformat(one["stored_at"]),
            )
            for one in status["services"]
        ),
    )


def _window(found: JsonObject, store: JsonObject) -> Window:
    """Convert the ranges of a store, or of a service in it. A range that grows with the log gets no end."""
    ranges = found.get("window") or ()
    end = store["window"][-1]["end"] if store["is_restorable"] and store.get("window") else None
    return tuple(
        (
            datetime.fromisoformat(one["first"]),
            None if end is not None and one["end"] >= end else datetime.fromisoformat(one["last"]),
        )
        for one in ranges
    )


def _stored_service(found: JsonObject, store: JsonObject, commit: int) -> StoredService:
    begin, since = found.get("replay_from"), found.get("replay_since")
    if found.get("is_gateway") and not found.get("has_snapshot"):
        # Its class may have no snapshots. A restore then takes no longer than any other start.
        begin = since = None
    return StoredService(
        name=str(found["name"]),
        window=_window(found, store),
        # The positions between a restored log and its ancestor have no frames.
        replay_bytes=0 if begin is None else max(0, min(commit - int(begin), commit % _RESTORE_STEP_BYTES)),
        replay_since=None if since is None or found.get("has_snapshot") else datetime.fromisoformat(since),
    )
