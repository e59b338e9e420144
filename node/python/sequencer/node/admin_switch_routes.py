"""The routes with which the command line and the operator change the version of a service.

Invariant: a switch enters the log only if the verdict allows it at that moment, for the epoch and the code that the
caller has approved. The leader checks the epoch and the catalogue again when it appends the record.
"""

from typing import Final

import msgspec

from sequencer._records._switch_records import (
    BEFORE_SWITCH,
    PREPARATION_S_MAX,
    ActiveImage,
    ExportPurpose,
    ExportWanted,
    Record,
    SwitchMethod,
    Void,
    VoidReason,
    Withdrawal,
)
from sequencer.canary._report import Gates
from sequencer.node.admin_bodies import (
    Lease,
    ServiceImage,
    ServiceRehearse,
    ServiceSkip,
    ServiceSwitch,
    ServiceVoid,
    ServiceWithdraw,
)
from sequencer.node.admin_surface import (
    REFUSALS,
    RefusedError,
    Route,
    ServiceId,
    Surface,
    change_route,
    run_command,
    send_command,
)
from sequencer.node.native import Done, Refusal, read_status
from sequencer.node.service_view import (
    OfferReport,
    ServiceView,
    SwitchOutcome,
    decode_view,
    record_command,
    skip_command,
    view_command,
)
from sequencer.verdict import ReplicaReport, Terms, Verdict, judge
from sequencer.verdict.repairs import plan_repair
from sequencer.verdict.service_facts import read_replicas, read_report
from sequencer.verdict.switch_record import plan_switch
from sequencer.verdict.unhandled import check_skip

_LOOK_EVERY_S: Final = 0.02


def get_service(surface: Surface, service_id: ServiceId) -> ServiceView:
    """Return the node's view of a service. The reports lack their comparisons, because these contain user data."""
    view = _view(surface, service_id)
    reports = None if view.reports is None else tuple(map(_without_canary, view.reports))
    return msgspec.structs.replace(view, reports=reports)


def get_verdict(surface: Surface, service_id: ServiceId, terms: Terms, gates: Gates) -> Verdict:
    """Judge a switch by the reports of all replicas."""
    return judge(_leaders_view(surface, service_id), terms, gates)


def rehearse_switch(surface: Surface, service_id: ServiceId, data: ServiceRehearse) -> Done:
    """Request a rehearsal; it is done once the verdict has a `rehearsed_at` of at least the returned position."""
    view = _leaders_view(surface, service_id)
    if data.repair:
        if (wanted := plan_repair(view, data.version, data.repair)) is None:
            raise _refusal(
                "not_ready_to_switch", f"Epoch {data.repair} of {view.name} has no base. See the verdict."
            )
        return _append(surface, service_id, wanted, data.lease)
    verdict = judge(view, Terms(version=data.version, is_planned=data.is_planned), Gates())
    # Replicas with the old code have the state themselves, and need only the answers to queries.
    has_state = verdict.method in (SwitchMethod.IN_PROCESS, SwitchMethod.FRAME_CONTINUED)
    purpose = ExportPurpose.SAMPLES if has_state else ExportPurpose.REHEARSAL
    return _request_export(
        surface, service_id, ExportWanted(purpose=purpose, version=data.version), data.lease
    )


def _request_export(
    surface: Surface, service_id: ServiceId, request: ExportWanted, lease: Lease | None
) -> Done:
    done = _append(surface, service_id, request, lease)
    # An equal request that is still unanswered takes the place of this one.
    return Done(outcome=done.outcome, facts={"position": done.facts.get("last")} | done.facts)


def _approve(surface: Surface, service_id: ServiceId, data: ServiceSwitch) -> tuple[ServiceView, Verdict]:
    """Judge a switch now, and refuse it unless the verdict allows what the caller has approved."""
    view = _leaders_view(surface, service_id)
    if view.newest_epoch != data.epoch:
        text = (
            f"Another switch of {view.name} was requested after epoch {data.epoch}. Judge the switch again."
        )
        raise _refusal("epoch_changed", text, seen=data.epoch, newest=view.newest_epoch)
    verdict = judge(view, data, data.gates)
    if data.code and verdict.code and verdict.code != data.code:
        text = f"The replicas of version {data.version} have other code than was approved. Judge the switch again."
        raise _refusal("code_changed", text, code=verdict.code)
    if not verdict.is_ready:
        text = f"Version {data.version} is not ready: {'; '.join(verdict.unmet)}."
        raise _refusal(
            "not_ready_to_switch", text, unmet=verdict.unmet, lost=verdict.lost, is_stale=verdict.is_stale
        )
    return view, verdict


def _prepared_for(verdict: Verdict) -> list[int]:
    """Return `prepared_for` of each standby that holds tables."""
    found = (one.canary.prepared_for for one in verdict.reports if one.canary is not None)
    return [one for one in found if one is not None]


def _prepare_standbys(surface: Surface, service_id: ServiceId, data: ServiceSwitch) -> bool:
    """Announce a switch, wait for a limited time until its pause would be short, and return whether it would."""
    request = ExportWanted(purpose=ExportPurpose.REHEARSAL, version=BEFORE_SWITCH)
    # The number in the caller's lease belongs to the switch, which would otherwise count as a repeat.
    at = _request_export(surface, service_id, request, None).facts["position"]
    for _ in range(round(PREPARATION_S_MAX / _LOOK_EVERY_S)):
        if all(one >= at for one in _prepared_for(get_verdict(surface, service_id, data, data.gates))):
            return True
        surface.sleep(_LOOK_EVERY_S)
    return False


def _has_form(report: ReplicaReport, version: int) -> bool:
    """Return whether the links of an active replica have the form of rows that a switch to a version needs."""
    if not report.row_versions or version in (report.rehearsed_for, report.version):
        return True
    return report.rehearsed_for is not None and {version, report.rehearsed_for}.isdisjoint(
        report.row_versions
    )


def _check_chain(
    surface: Surface, service_id: ServiceId, view: ServiceView, verdict: Verdict, *, is_prepared: bool
) -> None:
    """Refuse a switch while a replica that it needs works on all rows, because clients would wait for that."""
    active = [it.report for it in read_replicas(view) if it.is_active and it.report and not it.is_stale]
    # The first link is large too, because it has all changes from the time of the first load.
    needed = max((one.chain_at for one in active), default=0) + (not is_prepared)
    late = [one for one in verdict.reports if one.tables_at is not None and one.tables_at < needed]
    unmet = [f"replica {one.replica} is still loading all rows" for one in late]
    unready = [one for one in active if one.is_converting or not _has_form(one, verdict.version)]
    if len(active) - len(unready) < view.agree:
        unmet += [f"replica {one.replica} is still converting all rows" for one in unready]
        if not all(one.is_converting for one in unready):
            # That replica has restarted behind the rehearsal, or another version has had a round since.
            request = ExportWanted(purpose=ExportPurpose.REHEARSAL, version=verdict.version)
            _request_export(surface, service_id, request, None)
    if unmet:
        text = f"Version {verdict.version} is not ready: {'; '.join(unmet)}. Try again in a moment."
        raise _refusal("not_ready_to_switch", text, unmet=unmet, lost=verdict.lost, is_loading=True)


def switch_service(surface: Surface, service_id: ServiceId, data: ServiceSwitch) -> Done:
    """Judge the switch again, and begin it; returns when its record is committed, and before it is decided."""
    view, verdict = _approve(surface, service_id, data)
    # A version that has halted exports all rows, and its clients wait already.
    if _prepared_for(verdict) and not (verdict.is_halted or data.repair):
        is_prepared = _prepare_standbys(surface, service_id, data)
        view, verdict = _approve(surface, service_id, data)
        _check_chain(surface, service_id, view, verdict, is_prepared=is_prepared)
    record = plan_switch(
        verdict,
        data,
        agree=view.agree,
        image=data.image or _known_image(view, verdict),
        previous_image=data.previous_image,
        timeout_s=data.timeout_s,
    )
    done = _append(surface, service_id, record, data.lease, catalogue_at=verdict.catalogue_at)
    facts = {name: getattr(verdict, name) for name in ("version", "run_by", "kind", "method")}
    return Done(outcome=done.outcome, facts=done.facts | facts | {"epoch": record.epoch})


def _known_image(view: ServiceView, verdict: Verdict) -> str:
    """Return the image for a switch that leaves the version as it is."""
    return view.image if verdict.version == view.version else ""


def void_switch(surface: Surface, service_id: ServiceId, data: ServiceVoid) -> Done:
    """Cancel the pending switch; returns when that is committed. A switch that is void already stays so."""
    view = _leaders_view(surface, service_id)
    if view.switch is not None and view.switch.epoch == data.epoch:
        void = Void(request=view.switch.at, reason=VoidReason.CANCELLED, text=data.text)
        return _append(surface, service_id, void, data.lease)
    entry = next((one for one in view.history if one.epoch == data.epoch), None)
    if entry is not None and entry.outcome is SwitchOutcome.VOID:
        return Done(outcome="already_admitted")
    if entry is not None and entry.outcome is SwitchOutcome.CONVERTED:
        text = f"The switch to version {entry.version} has happened already, at position {entry.start}."
        raise _refusal("switch_decided", text, outcome=entry.outcome)
    raise _refusal("no_switch", f"No switch of {view.name} to epoch {data.epoch} waits for a conversion.")


def withdraw_version(surface: Surface, service_id: ServiceId, data: ServiceWithdraw) -> Done:
    """Mark a version as withdrawn, or remove the mark; returns when that is committed."""
    record = Withdrawal(version=data.version, image=data.image, is_withdrawn=data.is_withdrawn)
    return _append(surface, service_id, record, data.lease)


def record_image(surface: Surface, service_id: ServiceId, data: ServiceImage) -> Done:
    """Record the image of the active version; returns when that is committed."""
    return _append(surface, service_id, ActiveImage(epoch=data.epoch, image=data.image), data.lease)


def skip_message(surface: Surface, service_id: ServiceId, data: ServiceSkip) -> Done:
    """Skip a message at which a replica has halted; returns when that is committed."""
    view = _leaders_view(surface, service_id)
    halts = sorted({one.halted_at for one in view.connected or () if one.halted_at is not None})
    if data.position not in halts:
        where = f"They have halted at {', '.join(map(str, halts))}." if halts else "None has halted."
        text = f"No replica of {view.name} has halted at position {data.position}. {where}"
        raise _refusal("not_halted", text, positions=halts)
    if (problem := check_skip(view, data.position, data.timer)) is not None:
        raise _refusal(problem.code, problem.render(), **problem.facts)
    return run_command(surface, skip_command(service_id, data.position, data.timer) | {"lease": data.lease})


SWITCH_ROUTES: Final = (
    Route(
        "GET",
        "/v1/services/{service_id}",
        "One service, with its switches and its replicas.",
        get_service,
        ServiceView,
        REFUSALS,
        is_for_monitors=True,
    ),
    Route(
        "GET",
        "/v1/services/{service_id}/verdict",
        "Whether the service may switch to a version. Only the leader answers.",
        get_verdict,
        Verdict,
        REFUSALS,
    ),
    change_route("POST", "/v1/services/{service_id}/rehearse", "Rehearse a switch now.", rehearse_switch),
    change_route(
        "POST", "/v1/services/{service_id}/switch", "Switch to a version if it is ready.", switch_service
    ),
    change_route("POST", "/v1/services/{service_id}/void", "Cancel the pending switch.", void_switch),
    change_route("POST", "/v1/services/{service_id}/image", "Record the active image.", record_image),
    change_route("POST", "/v1/services/{service_id}/withdraw", "Abort a version.", withdraw_version),
    change_route(
        "POST", "/v1/services/{service_id}/skip", "Skip the message that halts a service.", skip_message
    ),
)


def _view(surface: Surface, service_id: int) -> ServiceView:
    return decode_view(send_command(surface, view_command(service_id)))


def _leaders_view(surface: Surface, service_id: int) -> ServiceView:
    """Return the view with the reports of the replicas, which only the leader has."""
    view = _view(surface, service_id)
    if view.reports is not None:
        return view
    status = read_status(surface.node)
    leader = None if status.leader == status.node else status.leader
    admin = None if leader is None else surface.admin_endpoint_of(leader, status.leader_address)
    at = "" if admin is None else f", at {admin}"
    where = "Repeat the request once there is one." if leader is None else f"Ask node {leader}{at}."
    text = f"Only the leader has the reports of the replicas. {where}"
    facts = {"leader": leader, "admin": admin}
    raise RefusedError(Refusal(kind="not_leader", message=text, is_retryable=True, facts=facts))


def _without_canary(offer: OfferReport) -> OfferReport:
    report = read_report(offer)
    data = (
        None
        if report is None
        else msgspec.json.encode(msgspec.structs.replace(report, canary=None, repair=None))
    )
    return msgspec.structs.replace(offer, data=data)


def _append(
    surface: Surface, service_id: int, record: Record, lease: Lease | None, *, catalogue_at: int | None = None
) -> Done:
    try:
        command = record_command(service_id, record)
    except ValueError as error:
        raise _refusal("malformed", f"The request does not fit into a record: {error}.") from error
    return run_command(surface, command | {"lease": lease, "catalogue_at": catalogue_at})


def _refusal(kind: str, message: str, **facts: object) -> RefusedError:
    return RefusedError(Refusal(kind=kind, message=message, is_retryable=False, facts=facts))
