"""What an administrator does with the gateways of a `Venue`, and what a counterparty sees of it."""

import contextlib
import io
import time
from typing import NamedTuple

from prometheus_client.parser import text_string_to_metric_families
from sequencer._system._tls import own_directory
from sequencer.admin import Connection
from sequencer.cli.app import run
from sequencer.fix import FixAdmin, SessionStatus
from support.fix.venue import GROUP, Venue
from support.fix.wire import Message, Peer, order
from support.processes.dev_cluster import WAIT_S, wait_for


class Result(NamedTuple):
    """Exit code and output of a command."""

    code: int
    out: str
    error: str


def fix(venue: Venue, *arguments: object) -> Result:
    """Run `sequencer fix ...` in this process. It names the group, unless the arguments have `--group`."""
    cluster = venue.cluster
    access = ["--connect", ",".join(cluster.addresses.values()), "--cluster", cluster.name]
    defaults = ["--group", GROUP, "--timeout", str(WAIT_S)]
    out, error = (io.TextIOWrapper(io.BytesIO(), write_through=True) for _ in range(2))
    with contextlib.redirect_stdout(out), contextlib.redirect_stderr(error):
        code = run(["fix", str(arguments[0]), *defaults, *access, *map(str, arguments[1:])])
    return Result(code, out.buffer.getvalue().decode(), error.buffer.getvalue().decode())


def administration(venue: Venue) -> FixAdmin:
    """Return the Python API for the gateways."""
    connection = Connection(
        addresses=list(venue.cluster.addresses.values()), cluster=venue.cluster.name, tls=own_directory()
    )
    return FixAdmin(connection, GROUP, timeout_s=WAIT_S)


def session(venue: Venue, name: str) -> SessionStatus:
    """Return what the active gateway says about a session."""
    return administration(venue).sessions(name).sessions[0]


def wait_for_session(venue: Venue, name: str, is_met, what: str) -> SessionStatus:
    """Wait until a session exists and meets a condition."""

    def look() -> SessionStatus | None:
        sessions = administration(venue).sessions().sessions
        return next((one for one in sessions if one.name == name and is_met(one)), None)

    return wait_for(look, f"{name} {what}")


def log_on(venue: Venue, name: str, fields: str = "", **options) -> Peer:
    """Connect the counterparty whose CompID is its name in upper case, and check that it is logged on."""
    peer = Peer(venue.port, name.upper(), **options)
    reply = peer.log_on(fields)
    assert reply is not None, session(venue, name).last_event
    assert reply.type == "A", reply
    return peer


def is_refused(venue: Venue, name: str, fields: str = "", **options) -> bool:
    """Return whether a Logon is answered by closing the connection."""
    with Peer(venue.port, name.upper(), **options) as peer:
        return peer.log_on(fields) is None


def receive(peer: Peer, kind: str) -> Message:
    """Return the next message of a type. Only the session layer may come first, and gets its answers."""
    until_s = time.monotonic() + WAIT_S
    while (message := peer.receive()) is not None and message.type != kind:
        assert message.type in "0124" and time.monotonic() < until_s, message
        _answer(peer, message)
    assert message is not None, f"the connection was closed in front of a message of type {kind}"
    return message


def trade(peer: Peer, client_id: str, **fields) -> Message:
    """Send an order, and return its acknowledgement."""
    peer.send(order(client_id, **fields))
    report = receive(peer, "8")
    assert report[11] == client_id
    return report


def log_out(peer: Peer) -> None:
    """Send a Logout, and wait until the gateway has closed the connection."""
    with peer:
        peer.send("35=5")
        while (message := peer.receive()) is not None:
            _answer(peer, message)


def _answer(peer: Peer, message: Message) -> None:
    if message.type == "1":
        peer.send(f"35=0|112={message[112]}")


def metric(venue, name, *, of=None, **labels):
    """Return the sum of the matching series, by default of the active gateway; None if there is none."""
    families = text_string_to_metric_families(venue.probe((of or venue.active()).name, "/metrics"))
    values = [
        one.value
        for family in families
        for one in family.samples
        if one.name == f"sequencer_fix_{name}" and labels.items() <= one.labels.items()
    ]
    return sum(values) if values else None


def wait_for_metric(venue, name, value, **labels):
    """Wait until `metric` returns a value."""
    wait_for(lambda: metric(venue, name, **labels) == value or None, f"{name} {labels} is {value}")
