"""`sequencer status`: prints the status of all nodes of a cluster."""

from collections.abc import Iterator

from sequencer._problems import Step
from sequencer.admin import ClusterStatus, ServiceHealth
from sequencer.admin._gateway_holds import gateway_hold_steps
from sequencer.admin._service_views import read_health
from sequencer.cli.connection import ConnectionOptions
from sequencer.cli.output import (
    Output,
    OutputOption,
    as_advice,
    make_table,
    print_json,
    print_table,
    print_text,
)
from sequencer.cli.reader.status import reader_table, unknown_reader_lines
from sequencer.cli.service.status import advice_flags, print_health
from sequencer.cli.verdict_text import gateway_lines, unknown_lines, verdict_lines
from sequencer.node.status import Holder, NodeStatus, Retention
from sequencer.performance.values import OK, UNKNOWN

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


def status(options: ConnectionOptions, output: OutputOption = Output.TEXT) -> None:
    """Print each node's role, positions and whether it has caught up, each service and reader, and what is slow.

    Example: sequencer status --node 10.0.0.1:7401 --token-file admin-token
    """
    admin = options.admin()
    cluster = admin.status()
    flags = advice_flags(options, leader) if (leader := cluster.leader) else ""
    services = read_health(admin, cluster, flags)
    if output is Output.JSON:
        print_json(
            to_json(cluster)
            | {
                "services": services,
                "readers": cluster.readers(options.flags()),
                "verdicts": cluster.verdicts(options.flags()),
                "figures": cluster.figures,
            }
        )
    else:
        for line in headlines(cluster, options.flags()):
            print_text(line)
        print_table(make_table(COLUMNS, rows(cluster), right=NUMBERS))
        if services:
            print_text("")
            print_health(services, flags)
        if readers := cluster.readers():
            print_text("")
            print_table(reader_table(readers))
        if lines := list(performance_lines(cluster, services, options.flags())):
            print_text("")
            for line, color in lines:
                print_text(line, color=color or None)
    if not cluster.statuses:
        raise cluster.why_no_leader()


def to_json(cluster: ClusterStatus) -> dict[str, object]:
    """Convert the responses for JSON output."""
    return {
        "cluster": cluster.cluster,
        "leader": cluster.leader.node if cluster.leader else None,
        "nodes": [{"admin": one.endpoint, "status": one.status, "error": one.error} for one in cluster.nodes],
    }


def headlines(cluster: ClusterStatus, options: str = "") -> list[str]:
    """Return the most important facts as sentences. `options` select the cluster in commands."""
    leader, statuses = cluster.leader, cluster.statuses
    lines = []
    if leader is not None:
        lines.append(f"Node {leader.node} is the leader of cluster {leader.cluster} in term {leader.term}.")
        lines += [
            f"Node {member.id} gets no log: its release is too old for cluster version {leader.cluster_version}. "
            "Upgrade it."
            for member in leader.members
            if member.supported_version is not None and member.supported_version < leader.cluster_version
        ]
        lines += [
            f"Member {member.id} is not shown: add its admin endpoint with --node."
            for member in leader.members
            if len(statuses) == len(cluster.nodes) and cluster.endpoint_of(member.id) is None
        ]
        answered = {one.node for one in statuses}
        silent = [str(member.id) for member in leader.members if member.id not in answered]
        # Each row without a response may be one member, and has no id.
        if 0 < len(cluster.nodes) - len(statuses) < len(silent):
            lines.append(f"These members have given no status: {', '.join(silent)}.")
    elif cluster.unreached_leader is not None:
        lines.append(str(cluster.why_no_leader()))
    elif statuses:
        lines.append(f"Cluster {statuses[0].cluster} has no leader.")
    if any(found.retention.is_replaced for found in statuses):
        lines.append(
            "This cluster refuses all messages: a restored one has replaced it, or it is being deleted."
        )
    elif (fenced := next((one.retention for one in statuses if one.retention.fence), None)) is not None:
        problem = fenced.fenced()
        lines.append(" ".join([problem.text, *(as_advice(step, options) for step in problem.steps)]))
    elif (
        copy := next((one.retention for one in statuses if one.retention.are_gateways_off), None)
    ) is not None:
        lines.append(_describe_copy(copy, options))
    if any(found.insecure for found in statuses):
        lines.append("The cluster is insecure: clients need no credentials.")
    lines += [
        f"Node {found.node} has connections without TLS: {tls.plain_members} of members"
        + "".join(f", {count} of {name}" for name, count in tls.plain_programs.items())
        + "."
        for found in statuses
        if (tls := found.tls) is not None and (tls.plain_members or tls.plain_programs)
    ]
    if leader is not None and (holder := leader.retention.holder) is not None:
        steps = gateway_hold_steps(holder.name or "") if holder.kind == "gateway" else ()
        lines.append(" ".join((describe_holder(holder), *(as_advice(one, options) for one in steps))))
    for absent in (one.problem for one in (leader.expected if leader else ())):
        lines.append(" ".join((absent.text, *(as_advice(one, options) for one in absent.steps))))
    lines += [
        f"Node {found.node} may have lost acknowledged bytes (term {found.claim.term}, position "
        f"{found.claim.position}). It cannot lead until it has checked this with its peers."
        for found in statuses
        if found.claim is not None
    ]
    lines += [one.error for one in cluster.nodes if one.error and one.is_certificate_refused and statuses]
    return lines


def performance_lines(
    cluster: ClusterStatus, services: list[ServiceHealth], options: str
) -> Iterator[tuple[str, str]]:
    """Return the verdicts, and say of the other services that answer whether they keep up."""
    yield from gateway_lines(cluster.leader.troubled_gateways if cluster.leader else (), options)
    yield from verdict_lines(cluster.verdicts(options))
    up = {one.name for one in services if one.state == "up"}
    if up and cluster.judge is None:
        yield from unknown_lines((name, "A newer term has begun.") for name in sorted(up))
    figures = [one for one in cluster.figures if one.name in up]
    yield from unknown_lines((one.name, one.why_unknown) for one in figures if one.state == UNKNOWN)
    yield from unknown_reader_lines(cluster.readers())
    if well := [one.name for one in figures if one.state == OK]:
        yield f"Keeping up: {', '.join(well)}.", ""


def _describe_copy(retention: Retention, options: str) -> str:
    origin = f" of cluster {retention.restores[-1].ancestor}" if retention.restores else ""
    if any(one.mode == "drill" for one in retention.restores):
        return f"This cluster is a drill of the backup{origin}. Its gateways and readers never become active."
    activate = as_advice(Step("{command}", "backup activate"), options)
    return f"This cluster is a restored copy{origin}. Its gateways and readers wait for {activate}."


def describe_holder(holder: Holder) -> str:
    """Return a sentence that names the holder of the log, its position, and the size of the held log."""
    return f"{holder.title} holds the log from position {holder.position} on: {holder.held_bytes / MIB:,.1f} MiB."


def rows(cluster: ClusterStatus) -> list[tuple[object, ...]]:
    """Return one table row for each node."""
    commit = max((one.positions.commit for one in cluster.statuses), default=0)
    return [
        _row(one.status, commit)
        if one.status is not None
        else ("?", "no response", *[""] * (len(COLUMNS) - 3), one.endpoint)
        for one in cluster.nodes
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
