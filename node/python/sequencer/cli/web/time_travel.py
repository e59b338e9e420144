"""The page "Time travel": the state that `replay --show` prints, and the answers of `replay --ask`."""

from dataclasses import replace

from sequencer._problems import Step
from sequencer.cli.web.address import Address
from sequencer.cli.web.messages import row_of
from sequencer.cli.web.past_state import Moment
from sequencer.cli.web.rendering import render
from sequencer.cli.web.source import Source
from sequencer.errors import FailedError
from sequencer.local.code import read_code_record
from sequencer.types import Position

_FIELD = "field."


def page(source: Source, address: Address) -> str:
    """Return the form, the message at the position, and the places of the parts."""
    source.check_cluster(address.text("cluster"))
    types, at, row = source.types(), address.number("at"), None
    if address.text("service"):
        log = source.log(reaching=2**63 if at is None else at)
        at = log.committed if at is None else at
        if at != log.committed:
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
        command=_command(source, moment, "--show"),
    )


def changes(source: Source, address: Address) -> str:
    """Return what the message at the position changes."""
    found = source.past.ask(_moment(source, address), "changes")
    return render("changes", found=found, address=address.at("/state"))


def answer(source: Source, address: Address) -> str:
    """Return the answer to the query in a form."""
    moment = _moment(source, address)
    fields = {
        name.removeprefix(_FIELD): address.text(name) for name in address.query if name.startswith(_FIELD)
    }
    found = source.past.ask(moment, "answer", address.text("query"), fields)
    return render("answer", found=found, command=_command(source, moment, "--ask", found.query, found.fields))


def _moment(source: Source, address: Address) -> Moment:
    name = address.text("service")
    if (entry := source.services.get(name)) is None:
        step = Step(
            "Start the console in the project that lists it, or name its state machines, as in {command}.",
            "console",
            (f"{name}=MODULE:CLASS",),
        )
        raise FailedError(f"The console does not have the code of service {name}. {step.render()}")
    connection, status = source.connection, source.status()
    version = 0
    if connection.directory is not None:
        version = read_code_record(connection.directory, entry.entrypoints, name).version
    if not version and "version" not in entry.table:
        # Code without a number stands for the active version.
        active = (
            service.version for one in status.statuses for service in one.services if service.name == name
        )
        version = max(active, default=0)
    entry = replace(entry, version=version or entry.version)
    return Moment(connection, entry, address.number("at") or 0)


def _command(source: Source, moment: Moment, *arguments: str) -> str:
    entry = moment.entry
    code = (entry.name,) if entry.path else (*entry.entrypoints, "--service", entry.name)
    return source.command("replay", *code, "--version", entry.version, "--to", moment.position, *arguments)
