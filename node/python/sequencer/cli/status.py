"""`sequencer status`: prints the status of all nodes of a cluster."""

import msgspec

from sequencer.cli.output import Output, OutputOption, make_table, print_json, print_table, print_text
from sequencer.cli.service.status import health_of, print_health
from sequencer.cli.target import (
    AdminAccess,
    Asked,
    ask_all,
    leader_of,
    nobody_leads,
)
from sequencer.node.clock_offset import describe_clock
from sequencer.node.status import Holder, NodeStatus

MIB = 1 << 20
COLUMNS = (
    "node",
    "role",
    "term",
    "leader",
    "commit",
    "durable",
    "end",
    "lag",
    "caught up",
    "durability",
    "address",
)
NUMBERS = ("term", "commit", "durable", "end", "lag")


def status(
    admin: AdminAccess,
    output: OutputOption = Output.TEXT,
) -> None:
    """Print each node's role, log positions and whether it has caught up, and the state of each service."""
    asked = ask_all(admin.clients())
    leader = leader_of(asked)
    services = health_of(leader.status if leader else None, admin)
    if output is Output.JSON:
        print_json(to_json(asked) | {"services": services})
    else:
        for line in headlines(asked):
            print_text(line)
        print_table(make_table(COLUMNS, rows(asked), right=NUMBERS))
        if services:
            print_text("")
            print_health(services)
    if all(one.status is None for one in asked):
        raise nobody_leads(asked)


def to_json(asked: list[Asked]) -> dict[str, object]:
    """Convert the responses for JSON output."""
    leader = leader_of(asked)
    statuses = [one.status for one in asked if one.status is not None]
    return {
        "cluster": str(statuses[0].cluster) if statuses else None,
        "leader": leader.status.node if leader and leader.status else None,
        "nodes": [
            {
                "admin": one.client.url,
                "status": None if one.status is None else msgspec.to_builtins(one.status),
                "error": one.error,
            }
            for one in asked
        ],
    }


def headlines(asked: list[Asked]) -> list[str]:
    """Return the most important facts as sentences."""
    leader = leader_of(asked)
    statuses = [one.status for one in asked if one.status is not None]
    lines = []
    if leader is not None and leader.status is not None:
        found = leader.status
        lines.append(f"Node {found.node} is the leader of cluster {found.cluster} in term {found.term}.")
        lines += [
            f"Node {member.id} gets no log: its release is too old for cluster version {found.cluster_version}. "
            "Upgrade it."
            for member in found.members
            if member.supported_version is not None and member.supported_version < found.cluster_version
        ]
    elif statuses:
        lines.append(f"Cluster {statuses[0].cluster} has no leader.")
    if any(found.insecure for found in statuses):
        lines.append("The cluster is insecure: clients need no credentials.")
    lines += [
        f"Node {found.node} has connections without TLS: {tls.plain_members} of members"
        + "".join(f", {count} of {name}" for name, count in tls.plain_programs.items())
        + "."
        for found in statuses
        if (tls := found.tls) is not None and (tls.plain_members or tls.plain_programs)
    ]
    if leader is not None and leader.status is not None and leader.status.retention.holder is not None:
        lines.append(describe_holder(leader.status.retention.holder))
    lines += [
        f"The disk of node {found.node} has reached its reserve." for found in statuses if found.disk.is_low
    ]
    lines += [
        f"The log will fill the disk of node {found.node}. Trim it, release the oldest hold, or enlarge the disk."
        for found in statuses
        if found.disk.is_filling and not found.disk.is_low
    ]
    lines += [
        f"Node {found.node} may have lost acknowledged bytes (term {found.claim.term}, position "
        f"{found.claim.position}). It cannot lead until it has checked this with its peers."
        for found in statuses
        if found.claim is not None
    ]
    lines += filter(None, map(describe_clock, statuses))
    lines += [one.error for one in asked if one.error and one.is_certificate_refused and statuses]
    return lines


def describe_holder(holder: Holder) -> str:
    """Return a sentence that names the holder of the log, its position, and the size of the held log."""
    who = (
        "The archive"
        if holder.kind == "archive"
        else f"{holder.kind.capitalize()} {holder.name or holder.id}"
    )
    return f"{who} holds the log from position {holder.position} on: {holder.held_bytes / MIB:,.1f} MiB."


def rows(asked: list[Asked]) -> list[tuple[object, ...]]:
    """Return one table row for each node."""
    commit = max((one.status.positions.commit for one in asked if one.status is not None), default=0)
    return [
        _row(one.status, commit)
        if one.status is not None
        else ("?", "no response", *[""] * (len(COLUMNS) - 3), one.client.url)
        for one in asked
    ]


def _row(found: NodeStatus, commit: int) -> tuple[object, ...]:
    own = next((member.address for member in found.members if member.id == found.node), None)
    positions = found.positions
    return (
        found.node,
        found.role if found.is_voter else f"{found.role} (learner)",
        found.term,
        found.leader or "none",
        positions.commit,
        positions.durable,
        positions.end,
        max(0, commit - positions.durable),
        "yes" if found.is_caught_up else "no",
        found.durability,
        own or "",
    )
