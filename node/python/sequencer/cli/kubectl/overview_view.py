"""Formats overviews as text: one screen for a cluster, or one line for each of several."""

from collections.abc import Iterator, Sequence

from rich.console import Group, RenderableType
from rich.table import Table

from sequencer._wordings import Wording
from sequencer.cli.output import make_line, make_table
from sequencer.kubernetes._operations import age, describe_operation, describe_past
from sequencer.kubernetes._overview import Overview, ServicePart

_REASON_MAX = 160
_STYLES = {
    "Ready": "bold green",
    "Restarting": "bold yellow",
    "Paused": "bold yellow",
    "Forming": "bold yellow",
}


def to_view(found: Overview) -> Group:
    """Return the view of one cluster."""
    return Group(*_parts(found))


def to_table(found: Sequence[Overview]) -> Table:
    """Return a table with one line for each cluster."""
    columns = ("namespace", "cluster", "phase", "ready", "leader", "image", "operation", "to do")
    rows = [
        (
            one.namespace,
            one.name,
            _phase(one.phase, paused=one.paused) + (" (old)" if one.outdated else ""),
            one.ready,
            one.leader or "none",
            one.image,
            "" if one.operation is None else one.operation.type,
            len(one.attention) or "",
        )
        for one in found
    ]
    return make_table(columns, rows, right=("leader", "to do"))


def _parts(found: Overview) -> Iterator[RenderableType]:
    leader = (
        "there is no leader" if found.leader is None else f"member {found.leader} leads in term {found.term}"
    )
    phase = _phase(found.phase, paused=found.paused)
    text = (
        f"{found.name} in namespace {found.namespace}: {phase}; {leader}, {found.ready} members are healthy."
    )
    if found.outdated:
        yield make_line(f"{text} This status is old.", style="bold red")
    else:
        yield make_line(text, style=_STYLES.get(found.phase, "bold red"))
    if found.operator_runs is None:
        yield make_line("Not checked whether the operator runs: that needs the permission to list its Lease.")
    yield make_line(f"Image: {found.image}")
    if found.versions.supported > found.versions.finalized:
        until = found.versions.finalize_at or "the finalization"
        yield make_line(f"The members can return to an older release until {until}.")
    if found.operation is not None:
        since = age(found.operation.began_at or found.operation.started_at)
        text = describe_operation(found.operation, found.replicas, found.members)
        yield make_line(f"In progress{f' for {since}' if since else ''}: {text}", style="yellow")
    elif found.last_operation is not None:
        ended = age(found.last_operation.ended_at)
        yield make_line(
            f"Last operation{f', {ended} ago' if ended else ''}: {describe_past(found.last_operation)}"
        )
    if found.backup is not None:
        newest = age(found.backup.snapshot_at or "")
        text = f"newest snapshot {newest} ago" if newest else "no snapshot yet"
        yield make_line(f"Backup: {text}, in {', '.join(found.backup.stores)}")
    yield make_line("")
    yield make_table(
        ("member", "Kubernetes node", "role", "health"),
        [
            (
                one.id,
                one.kube_node,
                one.role,
                "healthy" if one.healthy else _short(one.reason, _REASON_MAX),
            )
            for one in (*found.members, *found.learners)
        ],
    )
    if found.services:
        yield make_line("")
        yield make_table(
            ("service", "phase", "version", "replicas", "verdict", "canary"),
            [
                (
                    one.name,
                    _phase(one.phase, paused=one.paused),
                    str(one.version),
                    one.ready,
                    one.verdict,
                    _canary(one),
                )
                for one in found.services
            ],
        )
        yield from map(make_line, _not_strict(found))
    if found.gateways:
        yield make_line("")
        yield make_table(
            ("gateway", "phase", "replicas", "active"),
            [
                (one.name, _phase(one.phase, paused=one.paused), one.ready, one.active_pod or "none")
                for one in found.gateways
            ],
        )
    if found.readers:
        yield make_line("")
        yield make_table(
            ("reader", "phase", "replicas", "active", "verdict"),
            [
                (
                    one.name,
                    _phase(one.phase, paused=one.paused),
                    one.ready,
                    one.active_pod or "none",
                    one.verdict,
                )
                for one in found.readers
            ],
        )
    yield make_line("")
    yield from _attention(found)


def _not_strict(found: Overview) -> Iterator[str]:
    names = [one.name for one in found.services if one.strict is False]
    for name in names:
        yield f"Service {name} is not strict: it drops a message that it cannot decode, and tells no sender."
    if names:
        yield (
            "A service becomes strict with its next `spec.version`, if its image has release 0.4.0 or later, and the "
            "members have finalized such a release."
        )


def _attention(found: Overview) -> Iterator[RenderableType]:
    if not found.attention:
        yield make_line("Nothing needs attention.")
        return
    yield make_line("Needs attention:", style="bold")
    for one in found.attention:
        # The next line has the command with all its arguments.
        message = Wording.KUBECTL_ADVICE.cut(one.message) or one.reason
        # The next steps are at the end of a message, so it is not shortened.
        yield make_line(f"- {one.name}: {' '.join(message.split())}")
        # The terminal wraps a long command, so that it can be copied.
        command = make_line(f"  {one.command}", style="bold")
        command.no_wrap, command.overflow = True, "ignore"
        yield command


def _phase(phase: str, *, paused: bool) -> str:
    return f"{phase}, paused" if paused and phase != "Paused" else phase


def _canary(service: ServicePart) -> str:
    trial = service.canary
    if trial is None:
        return ""
    return f"version {trial.version}: {trial.phase}, {trial.different:,} of {trial.compared:,} different"


def _short(text: str, length: int) -> str:
    line = " ".join(text.split())
    return line if len(line) <= length else f"{line[: length - 3].rstrip()}..."
