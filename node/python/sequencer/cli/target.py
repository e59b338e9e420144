"""Selects a cluster by the options of a command, and sends changes to its leader."""

import time
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated, Any
from urllib.parse import urlencode

import typer

from sequencer._cluster_file import DEFAULT_DIRECTORY
from sequencer.admin import Connection
from sequencer.admin.endpoint import AdminClient, read_token
from sequencer.cli.connection import DirOption, split_addresses
from sequencer.cli.output import Output, print_json
from sequencer.errors import CertificateRefusedError, FailedError, RefusedError, UnavailableError
from sequencer.node.status import NodeStatus

LEADER_WAIT_S = 5.0
STATUS_TIMEOUT_S = 2.0
LOOK_EVERY_S = 0.1

NodeOption = Annotated[
    list[str] | None,
    typer.Option(
        "--node",
        help="Admin address of a node, as host:port or URL. Repeat it or separate several with commas. Replaces --dir.",
    ),
]
TokenOption = Annotated[
    Path | None,
    typer.Option("--token-file", help="File with the admin token.", envvar="SEQUENCER_ADMIN_TOKEN_FILE"),
]
LeaseOption = Annotated[
    bool,
    typer.Option(
        "--take-lease",
        help="Take over the `operator` lease first, which stops its previous holder from making changes.",
    ),
]


@dataclass(frozen=True)
class AdminAccess:
    """Options that select the admin endpoints of a cluster."""

    directory: DirOption = DEFAULT_DIRECTORY
    node: NodeOption = None
    token_file: TokenOption = None

    def clients(self) -> list[AdminClient]:
        """Return clients for the admin endpoints.

        Raises:
            FailedError: The directory contains no cluster.
        """
        token = read_token(self.token_file)
        places = split_addresses(self.node or []) or Connection.from_directory(self.directory).admin_endpoints
        return [AdminClient(place, token=token) for place in places]


@dataclass(frozen=True)
class Asked:
    """Response of one node to a status request."""

    client: AdminClient
    status: NodeStatus | None
    error: str | None
    is_certificate_refused: bool = False


def ask_all(clients: list[AdminClient]) -> list[Asked]:
    """Request the status of each node. Errors are part of the result."""
    asked = []
    for client in clients:
        try:
            asked.append(Asked(client, client.status(timeout_s=STATUS_TIMEOUT_S), None))
        except (UnavailableError, FailedError) as error:
            asked.append(Asked(client, None, str(error), isinstance(error, CertificateRefusedError)))
    return asked


def leader_of(asked: list[Asked]) -> Asked | None:
    """Return the active leader. If two nodes claim to lead, the one with the newer term is the leader."""
    leading = [
        one
        for one in asked
        if one.status is not None and one.status.role == "leader" and one.status.is_caught_up
    ]
    return max(leading, key=lambda one: one.status.term if one.status else 0, default=None)


def find_leader(clients: list[AdminClient], *, wait_s: float = LEADER_WAIT_S) -> Asked:
    """Return the leader, and wait while an election is in progress.

    Raises:
        UnavailableError: No node became leader within `wait_s` seconds.
        FailedError: The leader is not among the given nodes, or a certificate is the reason why no node responds.
    """
    deadline = time.monotonic() + wait_s
    while True:
        asked = ask_all(clients)
        leader = leader_of(asked)
        if leader is not None:
            return leader
        elsewhere = _leader_elsewhere(asked)
        if elsewhere is not None:
            raise FailedError(f"Node {elsewhere} is the leader. Add its admin endpoint with --node.")
        if time.monotonic() >= deadline or all(one.is_certificate_refused for one in asked):
            raise nobody_leads(asked)
        time.sleep(LOOK_EVERY_S)


def change(
    clients: list[AdminClient],
    method: str,
    path: str,
    body: dict[str, Any],
    *,
    take_lease: bool,
    output: Output,
) -> dict[str, Any]:
    """Send a change to the leader, and return its reply.

    Raises:
        RefusedError: The cluster refused. With JSON output, the refusal is printed.
        UnavailableError: There is no leader, or it did not answer in time. In the latter case the change may still be
            executed.
    """
    leader = find_leader(clients).client
    try:
        lease = _take_lease(leader) if take_lease else None
        if method != "DELETE":
            return leader.send(method, path, {**body, "lease": lease})
        query = "" if lease is None else "?" + urlencode(lease)
        return leader.send(method, path + query, None)
    except RefusedError as error:
        if output is Output.JSON:
            print_json(error.body)
        raise


def _take_lease(leader: AdminClient) -> dict[str, int]:
    taken = leader.send("POST", "/v1/lease", {})
    return {"session": taken["session"], "epoch": taken["epoch"], "operation": taken["next_operation"]}


def nobody_leads(asked: list[Asked]) -> UnavailableError | CertificateRefusedError:
    """Return the error for responses without a leader, with the reasons why nodes did not respond."""
    errors = [one.error for one in asked if one.error is not None]
    refusals = [one.error for one in asked if one.error is not None and one.is_certificate_refused]
    if len(errors) == len(asked):
        if refusals:
            return CertificateRefusedError(refusals[0])
        return UnavailableError(f"No node responds: {' '.join(errors)}", retry_after_s=1.0)
    text = f"{len(asked) - len(errors)} of {len(asked)} nodes respond, but none is the leader. A majority must run."
    return UnavailableError(" ".join([text, *refusals]), retry_after_s=1.0)


def _leader_elsewhere(asked: list[Asked]) -> int | None:
    """Return the id of the leader if the nodes follow one that is not among them."""
    followed = {one.status.leader for one in asked if one.status is not None} - {None}
    present = {one.status.node for one in asked if one.status is not None}
    elsewhere = followed - present
    return elsewhere.pop() if len(followed) == 1 and elsewhere and all(one.status for one in asked) else None
