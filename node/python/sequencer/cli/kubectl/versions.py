"""New versions of services: `kubectl sequencer canary`, `approve`, `abort` and `rollback`."""

import time
from typing import Annotated

import typer

from sequencer import kubernetes
from sequencer.cli.kubectl.options import KubectlOptions, WaitOption
from sequencer.cli.output import as_advice, make_table, print_table, print_text
from sequencer.cli.service.options import AcceptOption
from sequencer.kubernetes import Kubectl, Service
from sequencer.kubernetes._calls import kubectl_step
from sequencer.kubernetes._freshness import read_operator_absence, why_old
from sequencer.kubernetes._versions import ROLLBACK_WAIT_S, WAIT_S

NameArgument = Annotated[str, typer.Argument(metavar="NAME", help="Name of the StateMachineService.")]


def canary(
    name: NameArgument,
    *,
    place: KubectlOptions,
    watch: Annotated[bool, typer.Option("--watch", "-w", help="Show it again every 2 s.")] = False,
) -> None:
    """Show the new version of a service: what it has compared, and what prevents its promotion.

    Example: kubectl sequencer canary risk --watch
    """
    kubectl = place.kubectl()
    while True:
        _show(kubectl, kubernetes.read_service(kubectl, name))
        if not watch:
            return
        time.sleep(2)
        print_text("")


def approve(
    name: NameArgument,
    *,
    place: KubectlOptions,
    wait: WaitOption = WAIT_S,
) -> None:
    """Promote the new version of a service as soon as it meets all conditions.

    The command also approves an older manifest that does not roll back by itself, and a withdrawn version.

    Example: kubectl sequencer approve risk
    """
    kubectl = place.kubectl()
    done = kubernetes.approve(kubectl, name, wait_s=wait)
    approved = f"Version {done.canary.version} of {name} ({done.canary.id}) is approved"
    if done.is_promoted:
        print_text(f"{approved}. {_answering(done.service)}")
    else:
        step = kubectl_step(kubectl, "Watch it with {command}.", f"kubectl sequencer canary {name} --watch")
        print_text(f"{approved}, and not promoted yet. {as_advice(step)}")
        _show_unmet(done.service)
    if done.canary.warning:
        print_text(done.canary.warning)


def abort(
    name: NameArgument,
    *,
    place: KubectlOptions,
    wait: WaitOption = WAIT_S,
) -> None:
    """Remove the new version of a service, which then has the code of the active version again.

    The version stays withdrawn if its manifest is applied again.

    Example: kubectl sequencer abort risk
    """
    done = kubernetes.abort(place.kubectl(), name, wait_s=wait)
    if not wait:
        print_text(f"The removal of version {done.canary.version} of {name} is requested.")
        return
    print_text(
        f"Version {done.canary.version} of {name} is withdrawn, and the operator deletes its replicas. "
        f"{_answering(done.service)}"
    )


def rollback(
    name: NameArgument,
    *,
    place: KubectlOptions,
    accept: AcceptOption = None,
    wait: WaitOption = ROLLBACK_WAIT_S,
) -> None:
    """Return to the version that answered before, which continues the state, also after a halt.

    The operator starts the image that the log names for that version, rehearses the switch, and makes it.

    Example: kubectl sequencer rollback risk
    """
    kubectl = place.kubectl()
    found = kubernetes.roll_back(kubectl, name, accept=accept or (), wait_s=wait)
    step = kubectl_step(kubectl, "{command} shows its result.", f"kubectl sequencer canary {name}")
    print_text(_answering(found) if wait else f"The rollback is requested. {as_advice(step)}")
    active = found.status.active
    if wait and active is not None and found.spec.version != active.version:
        print_text(
            f"The resource still names version {found.spec.version}, which stays withdrawn. Revert its manifest, or "
            "deploy corrected code as a higher version."
        )


def _answering(service: Service) -> str:
    """Return which version answers, as a sentence."""
    if (active := service.status.active) is None:
        return f"{service.name}: no version answers."
    return f"{service.name}: version {active.version} answers, in epoch {active.epoch}."


def _show(kubectl: Kubectl, service: Service) -> None:
    if outdated := why_old([service], (), read_operator_absence(kubectl)):
        print_text(f"This status is old. {outdated}")
    trial, request = service.status.canary, service.status.rollback
    ready, verdict = service.condition("Ready"), service.condition("Canary")
    if ready.reason in {"Stopped", "Diverged", "NoReplicas"}:
        print_text(f"{service.name}: {ready.message}")
    elif service.status.active is not None:
        print_text(_answering(service))
    if request is not None and request.phase != "Returned":
        print_text(f"Rollback: {request.phase}. {request.message}")
    is_shown = verdict.reason in {"", "Promoted", "Returned", trial and trial.phase}
    if not is_shown:
        print_text(verdict.message)
    if trial is None:
        if is_shown:
            print_text("There is no new version.")
        return
    if trial.phase == "Withdrawn":
        print_text(verdict.message)
        return
    columns = (
        "older version" if trial.is_rollback else "new version",
        "phase",
        "compared",
        "different",
        "expected",
        "id",
    )
    row = (trial.version, trial.phase, trial.compared, trial.different, trial.expected, trial.id)
    print_table(make_table(columns, [row], right=columns[2:5]))
    _show_unmet(service)
    if trial.difference:
        step = kubectl_step(
            kubectl, "{command} shows the values.", f"kubectl sequencer service canary diff {service.name}"
        )
        print_text(f"First difference: {trial.difference} {as_advice(step)}")
    if trial.image_digest:
        print_text(f"Image: {service.spec.image} ({trial.image_digest})")
    if trial.warning:
        print_text(trial.warning)
    if trial.pause_ms is not None:
        print_text(f"The switch pauses the service for about {trial.pause_ms:,} ms.")
    if trial.lost:
        print_text(f"The switch drops {', '.join(trial.lost)}. spec.canary.mayLose must list these names.")
    if trial.phase == "AwaitingApproval":
        why = f" It needs an approval, because {trial.needs_approval}." if trial.needs_approval else ""
        approve = as_advice(kubectl_step(kubectl, "{command}", f"kubectl sequencer approve {service.name}"))
        print_text(
            f"It meets all conditions.{why} {'Roll back to' if trial.is_rollback else 'Promote'} it with {approve}."
        )


def _show_unmet(service: Service) -> None:
    trial = service.status.canary
    for reason in () if trial is None else trial.unmet:
        print_text(f"Not ready: {reason}.")
