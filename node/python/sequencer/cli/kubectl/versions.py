"""New versions of services: `kubectl sequencer canary`, `approve`, `abort` and `rollback`.

The commands change the resource, and the operator acts on it later. So each one waits for the status, and reports what
that says.
"""

import json
import secrets
import time
from dataclasses import dataclass
from typing import Annotated, Any

import typer

from sequencer.cli.kubectl.options import ContextOption, NamespaceOption, WaitOption
from sequencer.cli.output import make_table, print_table, print_text
from sequencer.errors import FailedError
from sequencer.kubernetes._calls import NO_REACTION, Kubectl, watch_until
from sequencer.kubernetes._resources import PREFIX, SERVICES

NameArgument = Annotated[str, typer.Argument(metavar="NAME", help="Name of the StateMachineService.")]
_WAIT_S = 90.0
"""Covers the restart of the operator or of a replica."""
_APPROVE, _RETURN, _RETURN_OPTIONS = (
    f"{PREFIX}/{name}" for name in ("approve", "return-from", "return-options")
)


@dataclass(frozen=True)
class _Service:
    """State of a service at one moment. Parts that are absent are empty."""

    found: dict[str, Any]

    def part(self, name: str) -> dict[str, Any]:
        """Return a part of the status."""
        return self.found.get("status", {}).get(name) or {}

    def condition(self, name: str) -> dict[str, str]:
        """Return a condition."""
        conditions = self.found.get("status", {}).get("conditions", ())
        return next((one for one in conditions if one["type"] == name), {"reason": "", "message": ""})

    @property
    def is_observed(self) -> bool:
        """Whether the status describes the present spec, and the operator knows which version answers."""
        seen: int = self.found.get("status", {}).get("observedGeneration", 0)
        is_current: bool = seen >= self.found["metadata"].get("generation", 0)
        return is_current and self.condition("Canary")["reason"] != "NoLeader"

    @property
    def is_switching(self) -> bool:
        """Whether the operator writes a switch, or the log has one that has not ended."""
        return self.condition("Canary")["reason"] in {"Promoting", "Switching"}

    @property
    def runner(self) -> int | None:
        """Version whose replicas answer."""
        active = self.part("active")
        return active.get("runBy") or active.get("version")

    def answering(self, name: str) -> str:
        """Return which version answers, as a sentence."""
        active = self.part("active")
        runner = f", run by the replicas of version {active['runBy']}" if active.get("runBy") else ""
        return f"{name}: version {active['version']} answers{runner}, in epoch {active['epoch']}."


def canary(
    name: NameArgument,
    namespace: NamespaceOption = None,
    context: ContextOption = None,
    watch: Annotated[bool, typer.Option("--watch", "-w", help="Show it again every 2 s.")] = False,
) -> None:
    """Show the new version of a service: what it has compared, and what prevents its promotion."""
    kubectl = Kubectl(namespace, context)
    while True:
        _show(kubectl, name, _read(kubectl, name))
        if not watch:
            return
        time.sleep(2)
        print_text("")


def approve(
    name: NameArgument,
    namespace: NamespaceOption = None,
    context: ContextOption = None,
    wait: WaitOption = _WAIT_S,
) -> None:
    """Promote the new version of a service as soon as it meets all conditions."""
    kubectl = Kubectl(namespace, context)
    found = _with_canary(kubectl, name, wait)
    trial = found.part("canary")
    _check_promotable(name, found)
    _patch(kubectl, name, annotations={_APPROVE: trial["id"]})

    def is_due(one: _Service) -> bool:
        is_ready = one.part("canary").get("phase") == "AwaitingApproval"
        return one.runner != trial["version"] and (is_ready or one.is_switching or not one.is_observed)

    found = watch_until(lambda: _read(kubectl, name), lambda one: not is_due(one), wait)
    approved = f"Version {trial['version']} of {name} ({trial['id']}) is approved"
    if found.runner == trial["version"]:
        _check_promotable(name, found)
        print_text(f"{approved}. {found.answering(name)}")
    elif wait and is_due(found):
        why = found.condition("Canary")["message"] if found.is_switching else NO_REACTION
        raise FailedError(f"{approved}, but does not answer after {wait:g} s. The approval stays. {why}")
    elif found.part("canary").get("id") != trial["id"]:
        raise FailedError(f"The new version of {name} has changed meanwhile, so the approval does not apply.")
    else:
        _check_promotable(name, found)
        print_text(
            f"{approved}, and not promoted yet. Watch it with `kubectl sequencer canary {name} --watch"
            f"{kubectl.suffix}`."
        )
        _show_unmet(found)


def abort(
    name: NameArgument,
    namespace: NamespaceOption = None,
    context: ContextOption = None,
    wait: WaitOption = _WAIT_S,
) -> None:
    """Remove the new version of a service, which then has the code of the active version again."""
    kubectl = Kubectl(namespace, context)
    found = _with_canary(kubectl, name, wait)
    version, active = found.part("canary")["version"], found.runner
    too_late = (
        f"Version {version} of {name} is promoted, or being promoted, so its replicas stay. Once it answers, "
        f"`kubectl sequencer rollback {name}{kubectl.suffix}` returns from it."
    )
    if found.is_switching:
        raise FailedError(too_late)
    _patch(kubectl, name, annotations={_APPROVE: None}, spec=_code_of(kubectl, name, active))
    if not wait:
        print_text(f"The removal of version {version} of {name} is requested.")
        return
    found = watch_until(lambda: _read(kubectl, name), lambda one: one.is_observed, wait)
    if not found.is_observed:
        raise FailedError(
            f"The resource names version {active} again, but the operator has not confirmed that within {wait:g} s. "
            f"{NO_REACTION}"
        )
    if found.is_switching or found.runner != active:
        raise FailedError(f"{too_late} The resource names version {active} again.")
    print_text(
        f"Version {version} of {name} is withdrawn, and the operator deletes its replicas. {found.answering(name)}"
    )


def rollback(
    name: NameArgument,
    namespace: NamespaceOption = None,
    context: ContextOption = None,
    may_lose: Annotated[
        bool,
        typer.Option("--may-lose", help="Accept that the previous version drops data that it does not know."),
    ] = False,
    unchecked_to: Annotated[
        int | None,
        typer.Option(
            "--unchecked-to",
            metavar="VERSION",
            help="For replicas of release 0.2.0, which cannot check a rollback: return to this version all the same.",
            min=1,
        ),
    ] = None,
    wait: WaitOption = _WAIT_S,
) -> None:
    """Return to the version that answered before, which continues the state. The new replicas run its code."""
    kubectl = Kubectl(namespace, context)
    active = _read(kubectl, name).part("active")
    if not active:
        raise FailedError(
            f"The status of {name} names no active version. See `kubectl describe sms {name}{kubectl.suffix}`."
        )
    if active.get("runBy"):
        raise FailedError(
            f"{name} has returned from version {active['runBy']} to version {active['version']} already. Deploy "
            "corrected code as a higher spec.version."
        )
    leaves, request = active["version"], secrets.token_hex(8)
    options = {"leaves": str(leaves), "id": request, "mayLose": may_lose, "uncheckedTo": unchecked_to}
    _patch(kubectl, name, annotations={_RETURN: str(leaves), _RETURN_OPTIONS: json.dumps(options)})
    if not wait:
        print_text(
            f"The rollback is requested. `kubectl sequencer canary {name}{kubectl.suffix}` shows its result."
        )
        return

    def result(one: _Service) -> dict[str, Any]:
        told = one.part("rollback")
        return told if told.get("request") == request else {"phase": "", "message": NO_REACTION}

    def has_returned(one: _Service) -> bool:
        return bool(one.part("active").get("runBy") == leaves)

    try:
        watch_until(
            lambda: _read(kubectl, name),
            lambda one: has_returned(one) or result(one)["phase"] == "Refused",
            wait,
        )
    finally:
        # The operator writes the phase `Returning` before the switch, and only if the resource is unchanged. So the
        # answer to this patch tells whether a switch may still follow.
        found = _patch(kubectl, name, annotations={_RETURN: None, _RETURN_OPTIONS: None})
    told = result(found)
    if has_returned(found):
        print_text(found.answering(name))
    elif told["phase"] == "Refused":
        raise FailedError(f"{name} was not rolled back. {told['message']}")
    elif told["phase"] == "Returning":
        raise FailedError(
            f"The rollback has begun, but has not ended within {wait:g} s. {told['message']} See `kubectl sequencer "
            f"canary {name}{kubectl.suffix}`."
        )
    else:
        raise FailedError(
            f"{name} was not rolled back within {wait:g} s, so the request is withdrawn. {told['message']}"
        )


def _show(kubectl: Kubectl, name: str, found: _Service) -> None:
    trial, ready, told = found.part("canary"), found.condition("Ready"), found.condition("Canary")
    if ready["reason"] in {"Stopped", "NoReplicas"}:
        print_text(f"{name}: {ready['message']}")
    elif found.part("active"):
        print_text(found.answering(name))
    if (request := found.part("rollback")) and request["phase"] != "Returned":
        print_text(f"Rollback: {request['phase']}. {request.get('message', '')}")
    is_shown = told["reason"] in {"", "Promoted", "Returned", trial.get("phase")}
    if not is_shown:
        print_text(told["message"])
    if not trial:
        if is_shown:
            print_text("There is no new version.")
        return
    columns = ("new version", "phase", "compared", "different", "expected", "id")
    row = (
        trial["version"],
        trial["phase"],
        trial.get("compared", 0),
        trial.get("different", 0),
        trial.get("expected", 0),
        trial["id"],
    )
    print_table(make_table(columns, [row], right=columns[2:5]))
    _show_unmet(found)
    if trial.get("difference"):
        print_text(f"First difference: {trial['difference']}")
    if trial["phase"] == "AwaitingApproval":
        print_text(
            f"It meets all conditions. Promote it with `kubectl sequencer approve {name}{kubectl.suffix}`."
        )


def _show_unmet(found: _Service) -> None:
    for reason in found.part("canary").get("unmet") or ():
        print_text(f"Not ready: {reason}.")


def _with_canary(kubectl: Kubectl, name: str, wait_s: float) -> _Service:
    """Read a service whose new version the operator can act on.

    Raises:
        FailedError: The status is outdated, there is no new version, or the service is paused.
    """
    found = watch_until(lambda: _read(kubectl, name), lambda one: one.is_observed, wait_s)
    told = found.condition("Canary")
    if not found.is_observed:
        why = told["message"] if told["reason"] == "NoLeader" else NO_REACTION
        raise FailedError(f"The status of {name} is not up to date, so nothing was changed. {why}")
    if not found.part("canary"):
        why = (
            told["message"]
            if told.get("status") == "False"
            else "Change spec.version, and usually spec.image."
        )
        raise FailedError(f"{name} has no new version on trial. {why}")
    if found.found["spec"].get("paused"):
        raise FailedError(
            f"{name} is paused. Use `kubectl sequencer resume {found.found['spec']['clusterRef']} --services"
            f"{kubectl.suffix}` first."
        )
    return found


def _check_promotable(name: str, found: _Service) -> None:
    """Refuse a new version that cannot answer.

    Raises:
        FailedError: The reason, and the next step.
    """
    ready, told = found.condition("Ready"), found.condition("Canary")
    # `Ready` becomes true only some seconds after a recovery, so a new version that is on trial decides alone.
    has_stopped = ready["reason"] == "Stopped" and (told["reason"] == "Failed" or not found.part("canary"))
    if has_stopped or told["reason"] in {"Failed", "PromotionFailed"}:
        why = ready if has_stopped and told["reason"] != "PromotionFailed" else told
        raise FailedError(f"The new version of {name} cannot answer. {why['message']}")


def _code_of(kubectl: Kubectl, name: str, version: int | None) -> dict[str, Any]:
    """Return the fields of the resource that select the code of a version with replicas."""
    for held in kubectl.read(dict[str, Any], "statefulsets", "-l", f"{PREFIX}/service={name}")["items"]:
        container = held["spec"]["template"]["spec"]["containers"][0]
        command = container["command"]
        if command[command.index("--version") + 1] == str(version):
            entrypoints = command[command.index("run") + 1 : command.index("--name")]
            return {"version": version, "image": container["image"], "entrypoints": entrypoints}
    raise FailedError(f"The replicas of version {version} of {name} have no StatefulSet.")


def _patch(
    kubectl: Kubectl, name: str, *, annotations: dict[str, str | None], spec: dict[str, Any] | None = None
) -> _Service:
    """Change a service, and return it as the API server has stored it. None removes an annotation."""
    patch = {"metadata": {"annotations": annotations}} | ({"spec": spec} if spec else {})
    words = ("patch", SERVICES, name, "--type=merge", "--patch", json.dumps(patch), "--output=json")
    return _Service(json.loads(kubectl.run(*words)))


def _read(kubectl: Kubectl, name: str) -> _Service:
    return _Service(kubectl.read(dict[str, Any], SERVICES, name))
