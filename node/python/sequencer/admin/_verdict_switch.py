"""Makes the switch on which the leader has given a verdict.

1. Unless the verdict rules the switch out, the replicas rehearse it once more, on the current state.
2. The leader judges again, and appends the switch for the epoch and the code of the first verdict.
3. The caller waits until the log has decided the switch, and the service answers.
"""

import contextlib
import dataclasses
from functools import partial
from typing import Any, Final

import msgspec

from sequencer._problems import Step, as_sentences, in_shell, problem_of
from sequencer._records._bodies import RECOMPUTED, UNANSWERED
from sequencer._records._switch_records import SwitchKind, SwitchMethod
from sequencer.admin._frame_switch._canary_switch import follow_frame, send_frame
from sequencer.admin._log import Appended
from sequencer.admin._service_log import ServiceLog
from sequencer.admin._service_routes import ServiceRoutes, as_fields
from sequencer.admin._switch import Switch, read_switch
from sequencer.admin._switch_decision import follow_switch
from sequencer.admin._switch_request import REHEARSAL_S, SwitchRequest, UnmetConditionsError
from sequencer.admin._waiting import wait_for
from sequencer.canary import CanaryReport, Gates
from sequencer.errors import RefusedError, SequencerError, UnavailableError
from sequencer.state_machine.versions import LogVersion
from sequencer.types import FrameKind, Position
from sequencer.verdict import Terms, Verdict
from sequencer.verdict.consents import OTHER_CODE, WITHDRAWN, accept_words, accepting
from sequencer.verdict.service_facts import RECORD_METHODS, advised_steps, had_other_code, read_replicas

_AGAIN_S_MIN: Final = 2.0
"""Time after which a rehearsal is requested again. A replica that has restarted meanwhile never reads the first one."""
_LOADING_AGAIN_S: Final = 0.5
_STILL_LOADING: Final = "The replicas go on with that. Repeat this command, or raise --wait."
_ROWS_BYTES_PER_S: Final = 512 << 10
"""Least rate at which all rows reach a standby, converted, on a crowded host. Waits grow by that time."""
_DEFAULT_GATES: Final = Gates()


class VerdictSwitch:
    """Switches one service. The methods raise the errors of `Canary.promote`.

    Args:
        version: Version that the caller has selected: the next one for a promotion, the active one for a rollback.
    """

    def __init__(self, log: ServiceLog, routes: ServiceRoutes, version: int | None) -> None:
        self._log, self._routes, self._version = log, routes, version

    def resume(self, request: SwitchRequest) -> Switch | None:
        """Wait for the requested switch if it is pending already; otherwise return None."""
        pending = self._pending(request.terms)
        return None if pending is None else self._follow(pending, request)

    def make(self, verdict: Verdict, request: SwitchRequest) -> Switch:
        """Rehearse the switch, append it, and wait for it."""
        self._check_request(verdict, request)
        terms = msgspec.structs.replace(request.terms, version=verdict.version)
        approved = verdict
        if verdict.may_rehearse:
            verdict, terms = self._rehearse(verdict, terms, request)
        is_rehearsed = verdict.may_rehearse and verdict.rehearsed_at is not None
        if is_rehearsed and verdict.awaits_round:
            # That was the canary's first round, and only the next one compares a state.
            verdict, terms = self._rehearse(verdict, terms, request)
        if not verdict.is_ready:
            raise self._unmet(verdict, request.terms)
        if request.at:
            if (verdict.epoch, verdict.code) != (approved.epoch, approved.code):
                unmet = ("its code or the epoch has changed during the rehearsal",)
                raise self._unmet(msgspec.structs.replace(verdict, unmet=unmet), request.terms)
            return self._switch_later(verdict, request)
        body = as_fields(terms) | {"gates": as_fields(request.gates), "timeout_s": request.timeout_s}
        try:
            appended, facts = self._append(
                body | {"epoch": approved.epoch, "code": approved.code}, request.wait_s
            )
        except RefusedError as error:
            if error.kind == "catalogue_changed" or error.body.get("facts", {}).get("is_stale"):
                # Another program has come first, so the replicas must check its new messages.
                judged = self._routes.verdict(terms, request.gates)
                if (judged.epoch, judged.code) == (approved.epoch, approved.code):
                    return self.make(msgspec.structs.replace(judged, may_rehearse=False), request)
            if error.kind != "not_ready_to_switch":
                raise
            found = error.body["facts"]
            refused, steps = msgspec.structs.replace(verdict, unmet=tuple(found["unmet"])), []
            if found.get("is_loading"):
                steps.append(Step(_STILL_LOADING))
            raise self._unmet(refused, request.terms, *steps) from error
        except UnavailableError as error:
            raise UnavailableError(
                f"{error} Repeat this command: it waits for the switch if that is in the log.",
                retry_after_s=1.0,
            ) from error
        start = appended.position or Position(0)
        switch = Switch(
            request=appended,
            version=verdict.version,
            epoch=facts["epoch"],
            start=start,
            lost=verdict.lost,
            differing=max((one.canary.differing for one in verdict.reports if one.canary), default=0)
            if verdict.run_by is None
            else 0,
            run_by=verdict.run_by,
        )
        if facts["method"] in RECORD_METHODS:
            return self._follow(switch, request)
        frame = self._log.find(start, lambda one: one.kind == FrameKind.PROMOTE, "The frame of the switch")
        return self._follow_frame(dataclasses.replace(switch, start=frame.at), verdict, request)

    def _pending(self, terms: Terms) -> Switch | None:
        """Return the pending switch if it is the one that the caller asks for."""
        pending = self._routes.view().switch
        if pending is None or terms.version not in (0, pending.version):
            return None
        if pending.kind is not (SwitchKind.ROLLBACK if terms.rollback else SwitchKind.PROMOTION):
            return None
        request = Appended(outcome="already_admitted", last=pending.epoch)
        return Switch(
            request=request,
            version=pending.version,
            epoch=pending.epoch,
            start=Position(pending.at),
            run_by=pending.run_by,
        )

    def _check_request(self, verdict: Verdict, request: SwitchRequest) -> None:
        """Refuse a request that is about another switch than the verdict."""
        name, unmet, advice = self._log.name, "", Step("")
        if request.terms.rollback and self._version not in (None, verdict.continues, verdict.run_by):
            unmet = f"version {self._version} is not active, but version {verdict.continues}"
        elif not request.terms.rollback and verdict.kind is SwitchKind.ROLLBACK:
            unmet = f"it is not above the active version {verdict.continues}"
            advice = Step(
                "Return to it with {command}.",
                "service rollback",
                (name, "--to-version", str(verdict.version)),
            )
        elif request.code and verdict.code and request.code != verdict.code:
            unmet = f"its replicas have the code {verdict.code}, and not {request.code}"
            advice = Step("See what they have found with {command}.", "service canary status", (name,))
        elif request.at and verdict.method is SwitchMethod.TRANSFER:
            unmet, advice = "a transfer of the state cannot be planned for a position", Step("Omit --at.")
        elif (request.terms.rollback and verdict.run_by is None and not request.other_code) and (
            before := had_other_code(self._routes.view(), verdict)
        ):
            unmet = (
                f"version {verdict.version} had the code {before[:8]}, but its replicas now have other code or "
                f"packages ({verdict.code[:8]})"
            )
            advice = Step(
                f"Start them with the right release. If you have rebuilt it on purpose, pass {accepting(OTHER_CODE)}."
            )
        if unmet:
            raise self._unmet(msgspec.structs.replace(verdict, unmet=(unmet,)), request.terms, advice)

    def _rows_s(self) -> float:
        """Return the longest time that a standby needs to get all rows of the active version."""
        reports = [one.report for one in read_replicas(self._routes.view()) if one.is_active]
        return max((one.table_bytes for one in reports if one is not None), default=0) / _ROWS_BYTES_PER_S

    def _append(self, body: dict[str, object], wait_s: float) -> tuple[Appended, dict[str, Any]]:
        """Request the switch, and repeat that while a replica loads or converts all rows."""
        clock = self._log.admin.environment.clock
        began_s = clock.monotonic()
        while True:
            try:
                return self._routes.post("switch", **body)
            except RefusedError as error:
                is_loading = error.body.get("facts", {}).get("is_loading")
                if not is_loading or clock.monotonic() - began_s > max(wait_s, REHEARSAL_S) + self._rows_s():
                    raise
            clock.sleep(_LOADING_AGAIN_S)

    def _rehearse(self, verdict: Verdict, terms: Terms, request: SwitchRequest) -> tuple[Verdict, Terms]:
        """Have the replicas rehearse the switch now. Return the verdict on that, and the terms that demand it."""
        ask = partial(self._routes.post, "rehearse", version=verdict.version, is_planned=terms.is_planned)
        terms = msgspec.structs.replace(terms, rehearsed_since=ask()[1]["position"])
        clock, epoch, work_s = self._log.admin.environment.clock, verdict.epoch, 2 * (verdict.pause_s or 0.0)
        wait_s, again_s = (request.wait_s or REHEARSAL_S) + work_s + self._rows_s(), _AGAIN_S_MIN + work_s
        began_s = clock.monotonic()

        def is_over() -> bool:
            nonlocal verdict, again_s
            if clock.monotonic() - began_s >= again_s:
                again_s *= 3
                with contextlib.suppress(SequencerError):
                    ask()
            verdict = self._routes.verdict(terms, request.gates)
            # The reports of a replica are stale while it converts a large state, which is no reason to give up.
            is_futile = not verdict.may_rehearse and (verdict.is_blocked or not verdict.reports)
            return verdict.rehearsed_at is not None or verdict.epoch != epoch or is_futile

        if not wait_for(is_over, clock=clock, timeout_s=wait_s):
            advice = f"The rehearsal has not ended in {wait_s:.0f} s. See the logs of the replicas, or raise --wait."
            if not verdict.is_ready:
                raise self._unmet(verdict, request.terms, *advised_steps(verdict), Step(advice))
        return verdict, terms

    def _switch_later(self, verdict: Verdict, request: SwitchRequest) -> Switch:
        """Plan a switch for a position. Only a frame can do that."""
        to = LogVersion(verdict.version, verdict.run_by or verdict.version)
        seen = None if verdict.method is SwitchMethod.FRAME_RECOMPUTED else verdict.epoch
        appended = send_frame(self._log, to, at=request.at, seen=seen, mark=UNANSWERED | RECOMPUTED)
        return self._follow_frame(
            read_switch(self._log, appended, version=to.version, at=request.at), verdict, request
        )

    def _follow(self, switch: Switch, request: SwitchRequest) -> Switch:
        return follow_switch(
            self._log, self._routes, switch, wait_s=request.wait_s, on_progress=request.on_progress
        )

    def _follow_frame(self, switch: Switch, verdict: Verdict, request: SwitchRequest) -> Switch:
        to = LogVersion(verdict.version, verdict.run_by or verdict.version)
        known = {one.replica: one.canary for one in verdict.reports if one.canary is not None}

        def refresh() -> list[CanaryReport]:
            """Return the newest report of each replica. One that has gone keeps its last report."""
            with contextlib.suppress(SequencerError):
                found = self._routes.verdict(Terms(version=to.runner), _DEFAULT_GATES).reports
                known.update(
                    (one.replica, one.canary) for one in found if one.canary and one.replica in known
                )
            return list(known.values())

        return follow_frame(self._log, switch, to, refresh, request.wait_s, request.on_progress)

    def _unmet(self, verdict: Verdict, terms: Terms, *instead: Step) -> UnmetConditionsError:
        name = self._log.name
        if not terms.rollback:
            what = (
                f"Version {verdict.version} is not ready" if verdict.version else f"{name} has no new version"
            )
        elif 0 < verdict.version < verdict.continues:
            what = f"{name} is not rolled back from version {verdict.continues} to version {verdict.version}"
        else:
            what = f"{name} is not rolled back"
        advice = []
        if terms.rollback and verdict.is_blocked and verdict.method is not None:
            advice.append("You can also deploy corrected code as a higher version.")
        if terms.force:
            advice.append(
                "With --discard-state, the replicas compute a state of their own from the log instead."
            )
        steps = (*(instead or advised_steps(verdict)), *map(Step, advice))
        if not (steps or verdict.is_blocked):
            steps = (_advice_to_wait(name, terms),)
        error = UnmetConditionsError(what, list(verdict.unmet), as_sentences(steps, in_shell()))
        return msgspec.structs.replace(problem_of(error), steps=steps).attach(error)


def _advice_to_wait(name: str, terms: Terms) -> Step:
    if terms.rollback:
        return Step(
            "Repeat this command once the replicas have caught up; see {command}.", "service status", (name,)
        )
    flags = ("--version", str(terms.version)) * bool(terms.version) + accept_words(
        [WITHDRAWN] * terms.reinstate
    )
    return Step(
        "Repeat this command once its replicas have caught up and compared enough messages; {command} shows their "
        "progress. A service with little traffic may need a lower --min-messages.",
        "service canary status",
        (name, *flags),
    )
