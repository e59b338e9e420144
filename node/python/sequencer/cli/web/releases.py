"""The page "Releases": what `service history`, `service canary status` and `service canary diff` print."""

from typing import NamedTuple

from sequencer.admin import CanaryStatus, ServiceHealth
from sequencer.admin._service_health import describe_void
from sequencer.cli.output import current_platform
from sequencer.cli.replay_report import answer_rows, describe_answer
from sequencer.cli.service.canary_text import describe_switch
from sequencer.cli.web.address import Address
from sequencer.cli.web.rendering import render
from sequencer.cli.web.source import Source
from sequencer.errors import SequencerError
from sequencer.node.service_view import BuildEntry, SwitchEntry


class _Service(NamedTuple):
    """The releases of one service.

    Attributes:
        canaries: By version; the error if there is no report.
    """

    health: ServiceHealth
    switches: list[SwitchEntry]
    builds: list[BuildEntry]
    canaries: dict[int, CanaryStatus | str]


def page(*_: object) -> str:
    """Return the place of the services."""
    return render("releases")


def services(source: Source, _: Address) -> str:
    """Return all services; those with a canary first."""
    if (leader := source.status().leader) is None:
        raise source.status().why_no_leader()
    found = [_read(source, one.name, one.id) for one in leader.services if one.is_in_use]
    return render(
        "services",
        services=sorted(found, key=lambda one: (not one.canaries, one.health.name)),
        source=source,
        is_on_kubernetes=current_platform() is not None,
        answer_rows=answer_rows,
        describe_answer=describe_answer,
        describe_switch=describe_switch,
        describe_void=describe_void,
    )


def _read(source: Source, name: str, number: int) -> _Service:
    service = source.admin.service(name, service_id=number)
    health, canaries = service.health(source.flags), dict[int, CanaryStatus | str]()
    for version in sorted(health.standbys, reverse=True):
        try:
            canaries[version] = service.canary(version).status()
        except SequencerError as error:
            canaries[version] = source.advice(str(error))
    return _Service(health, service.history(), service.builds(), canaries)
