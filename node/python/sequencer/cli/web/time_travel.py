"""The page "Time travel": the state that `replay --show` prints, and the answers of `replay --ask`."""

from dataclasses import replace

from sequencer._problems import Step
from sequencer._project import ServiceEntry
from sequencer.cli.web.address import Address
from sequencer.cli.web.messages import row_of
from sequencer.cli.web.past_state import Moment
from sequencer.cli.web.rendering import render
from sequencer.cli.web.source import Source
from sequencer.errors import FailedError, RefusedError
from sequencer.types import Position

_FIELD = "field."


def page(source: Source, address: Address) -> str:
    """Return the form, the message at the position, and the places of the parts."""
    types, at, row = source.types(), address.number("at"), None
    source.check_cluster(address.text("cluster"), at or 0)
    if address.text("again"):
        # The user may have changed the code, or skipped the message.
        source.past.close()
        address = address.having(again=None)
    if at is None:
        # The user has chosen no message, although one may follow by now.
        address = address.having(end=1)
    if address.text("service"):
        log = source.log(reaching=2**63 if at is None else at)
        at = log.committed if at is None else at
        if at != log.committed and not address.text("end"):
            row = row_of(log.part_at(Position(at)).decode()[0], types)
    return render(
        "time_travel",
        address=address.having(at=at, cluster=source.cluster),
        services=sorted(set(types.services.values())),
        has_code=source.services.keys(),
        row=row,
        cluster=source.cluster,
    )


def state(source: Source, address: Address) -> str:
    """Return the part of the state that the address selects, and the forms of the queries."""
    moment = _moment(source, address)
    found = source.past.ask(
        moment, "look", address.all("path"), address.text("key"), address.number("skip") or 0
    )
    return render(
        "state",
        look=found,
        address=address.at("/state"),
        moment=moment,
        cluster=source.cluster,
    )


def changes(source: Source, address: Address) -> str:
    """Return what the message at the position changes."""
    found = source.past.ask(_moment(source, address), "changes")
    return render("changes", found=found, address=address.at("/state"), cluster=source.cluster)


def answer(source: Source, address: Address) -> str:
    """Return the answer to the query in a form."""
    moment = _moment(source, address)
    fields = {
        name.removeprefix(_FIELD): address.text(name) for name in address.query if name.startswith(_FIELD)
    }
    found = source.past.ask(moment, "answer", address.text("query"), fields)
    return render(
        "answer",
        found=found,
        command=_command(source, moment.entry, moment.position, "--ask", found.query, found.fields),
    )


def _moment(source: Source, address: Address) -> Moment:
    name = address.text("service")
    if (entry := source.services.get(name)) is None:
        step = Step(
            "Start the console in the project that lists it, or name its state machines, as in {command}.",
            "console",
            (f"{name}=MODULE:CLASS",),
        )
        raise FailedError(f"The console does not have the code of service {name}. {step.render()}")
    position = address.number("at") or 0
    entry = replace(entry, version=_version_at(source, name, position) or entry.version)
    return Moment(source.connection, entry, position, _command(source, entry, position, "--show"))


def _version_at(source: Source, name: str, position: int) -> int:
    """Return the version that has answered at a position, as far as the leader knows it; otherwise 0.

    The code runs as that version, whatever its own number. So the log proves or refutes it.
    """
    leader = source.status().leader
    if (
        leader is None
        or (service := next((one for one in leader.services if one.name == name), None)) is None
    ):
        return 0
    try:
        switches = source.admin.service(name, service_id=service.id).history()
    except FailedError, RefusedError:
        # An older cluster keeps no history, and some credentials may not read it.
        return service.version
    later = [one for one in switches if one.start is not None and one.start > position]
    return min(later, key=lambda one: one.epoch).continues if later else service.version


def _command(source: Source, entry: ServiceEntry, position: int, *arguments: str) -> str:
    code = (entry.name,) if entry.path else (*entry.entrypoints, "--service", entry.name)
    return source.command("replay", *code, "--version", entry.version, "--to", position, *arguments)
