"""Judges whether this program reaches every member, and whether the members form a working cluster."""

from collections.abc import Iterator, Sequence

from sequencer._problems import Step
from sequencer._text._units import size_text
from sequencer.monitoring.doctor._certificates import certificate_failures
from sequencer.monitoring.doctor._findings import Finding, Verdict, advised, listed, nodes_text
from sequencer.monitoring.doctor._observations import AdminProbe, Observations, PortProbe, Problem
from sequencer.node.status import NEAR_LIMIT, MemberRole, NodeStatus, Role

_REPLACE = "If its disk is lost, replace the member; see docs/guides/disasters.md."
_ROLES_MAX, _SERVICES_MAX = 256, 1024
"""`READERS_MAX` and `SERVICES_MAX` of `sequencer-core`."""


def judge_connection(seen: Observations) -> Iterator[Finding]:
    """Return the findings of the check `connection`."""
    yield from certificate_failures(seen)
    if seen.own is not None and seen.own.error:
        return
    yield from _refusals(seen)
    down = _down_members(seen)
    silent_admins, silent_logs = _with(seen.admins, Problem.SILENT), _with(seen.logs, Problem.SILENT)
    asked = [*seen.admins, *(one for one in seen.logs if one.problem or one.node)]
    if all(one.problem is Problem.SILENT for one in asked):
        yield Finding(
            Verdict.FAILED,
            "unreachable",
            f"No node responds at {_addresses(asked)}. {_reason(asked[0])}",
            "Start the nodes. If they run, check the addresses, the name servers, and the firewalls on the way.",
        )
        return
    # The ports of a member that is down are silent too. That is one finding, not three.
    explained = [ports for ports in (silent_admins, silent_logs) if len(ports) <= len(down)]
    yield from _membership(seen, down, [one for ports in explained for one in ports])
    if len(silent_admins) > len(down):
        yield _silent(silent_admins, "admin endpoint", "admin", code="admin_unreachable")
    if len(silent_logs) > len(down):
        yield _silent(silent_logs, "log port", "listen", code="log_unreachable")
    yield from _coverage(seen, down)


def judge_secondary(seen: Observations) -> Iterator[Finding]:
    """Return the finding of every check at a site whose members wait."""
    yield advised(
        Verdict.UNKNOWN,
        "secondary",
        "Not checked: the members wait at a secondary site, and run no cluster yet.",
        [Step("To see whether it could take over", "secondary status")],
        options=seen.options,
    )


def _silent(ports: Sequence[PortProbe], what: str, setting: str, *, code: str) -> Finding:
    return Finding(
        Verdict.FAILED,
        code,
        f"This host gets no answer from the {what} at {_addresses(ports)}. {_reason(ports[0])}",
        f"Compare the address with `{setting}` in the node's configuration, and check the firewalls on "
        "the way. If the node has just stopped, the others have not noticed it yet: repeat this check.",
    )


def _refusals(seen: Observations) -> Iterator[Finding]:
    """Report ports that answer, but do not serve this program."""
    if refusing := _with(seen.admins, Problem.CREDENTIALS):
        yield Finding(
            Verdict.FAILED,
            "admin_refuses",
            f"This program is refused at {_addresses(refusing)}: {refusing[0].error}",
            "Give this identity the permission `monitor` in access.toml, or use another one with --tls-dir."
            if seen.own is not None
            else "Pass the cluster's token with --token-file, or certificates with --tls-dir if it uses TLS.",
        )
    if refusing := _with(seen.logs, Problem.CREDENTIALS):
        if seen.has_log_credentials:
            yield Finding(
                Verdict.FAILED,
                "log_refuses",
                f"The credentials for the log are refused at {_addresses(refusing)}. {_reason(refusing[0])}",
                "Add this identity to access.toml of the nodes, or use another one with --tls-dir."
                if seen.own is not None
                else "Compare --identity and --secret-file with `credentials` in the configuration of the nodes.",
            )
        else:
            yield Finding(
                Verdict.UNKNOWN,
                "no_log_credentials",
                f"The log ports at {_addresses(refusing)} answer, but this program has no credentials to try.",
                "Pass --identity and --secret-file, or --tls-dir if the cluster uses TLS.",
            )
    if older := _with(seen.admins, Problem.UNIDENTIFIED):
        yield Finding(
            Verdict.UNKNOWN,
            "not_listed",
            f"The admin endpoint at {_addresses(older)} was not checked. {_reason(older[0])}",
            "List the admin endpoints of all members, with --node or in the profile.",
        )
    probes = [*seen.admins, *seen.logs]
    if foreign := _with(probes, Problem.OTHER_CLUSTER):
        yield Finding(
            Verdict.FAILED,
            "other_cluster",
            f"Another cluster answers at {_addresses(foreign)}. {_reason(foreign[0])}",
            "Correct the addresses, or --cluster. A restored cluster has a new UUID, so save its profile again, with "
            "--overwrite.",
        )
    if invalid := _with(probes, Problem.INVALID):
        yield Finding(
            Verdict.FAILED,
            "wrong_address",
            f"There is no usable answer from {_addresses(invalid)}. {_reason(invalid[0])}",
            "--node takes the address `admin` of a node's configuration, and --connect the address `listen`.",
        )


def _down_members(seen: Observations) -> list[int]:
    """Return the members that answer neither this program nor the other nodes."""
    answering = {one.node for one in seen.nodes} | {one.node for one in seen.logs}
    if (leader := seen.leader) is not None:
        heard = {one.id for one in leader.members if one.is_alive}
    else:
        heard = {member.id for one in seen.nodes for member in one.members if member.is_connected}
    return [one.id for one in seen.members if one.id not in answering | heard]


def _membership(seen: Observations, down: list[int], silent: Sequence[PortProbe]) -> Iterator[Finding]:
    """Judge leader, majority and the state of each member."""
    if (newest := seen.newest) is None:
        return
    leader = seen.leader
    voters = [one.id for one in seen.members if one.role is MemberRole.VOTER]
    running = len([one for one in voters if one not in down])
    followed = {one.leader for one in seen.nodes if one.is_caught_up} - {None, *down}
    claims = [one for one in seen.nodes if one.claim is not None]
    ports = f" There is no answer at {_addresses(silent)}." if silent else ""
    if running <= len(voters) // 2:
        yield Finding(
            Verdict.FAILED,
            "no_majority",
            f"Only {running} of {len(voters)} voters run, so the cluster accepts no messages. Down: "
            f"{nodes_text(down)}.{ports}",
            "Start them. If the disks of a majority are lost, leave the other members running, and start the archiver: "
            'it saves their log. Then follow "Two disks" in docs/guides/disasters.md.',
        )
        return
    if learners := [one for one in down if one not in voters]:
        yield _learners_away(seen, learners, f"Down: {nodes_text(learners)}.{ports}")
    if lost := [one for one in down if one in voters]:
        yield Finding(
            Verdict.FAILED,
            "member_down",
            f"Down: {nodes_text(lost)}.{ports} {running} of {len(voters)} voters run.",
            f"Start the node, and read its log if it stops again. {_REPLACE}",
        )
    if leader is not None or followed:
        leading = nodes_text([leader.node] if leader else filter(None, followed))
        text = f"The leader is {leading}, and {running} of {len(voters)} voters run."
        yield Finding(Verdict.OK, "leader", text)
    else:
        yield Finding(
            Verdict.FAILED,
            "no_leader",
            "A majority runs, but the cluster has no leader, and accepts no messages.",
            "Repeat this check, because an election takes a moment. Then check the network between the nodes.",
        )
    for one in claims:
        yield Finding(
            Verdict.WARNING,
            "claim",
            f"Node {one.node} may have lost acknowledged bytes, and cannot lead until it has checked this with "
            "its peers.",
            "Start all members; the claim then ends by itself. Otherwise see docs/guides/give-up-claim.md.",
        )
    if newest.retention.is_replaced:
        yield advised(
            Verdict.FAILED,
            "replaced",
            "This cluster refuses all messages: a restored one has replaced it, or it is being deleted.",
            [
                Step("Use the restored cluster."),
                Step("If that restore has not finished, {command} withdraws it.", "backup activate"),
            ],
            options=seen.options,
        )
    elif newest.retention.fence is not None:
        problem = newest.retention.fenced()
        yield advised(Verdict.FAILED, "site_fenced", problem.text, problem.steps, options=seen.options)
    if newest.insecure:
        yield Finding(
            Verdict.NOTE,
            "insecure",
            "The cluster asks for no credentials: whoever reaches a node may read and publish.",
            "For production, set up certificates; see docs/guides/certificates.md.",
        )
    yield from _followers(seen, down)
    yield from _limits(seen, newest)


def _limits(seen: Observations, newest: NodeStatus) -> Iterator[Finding]:
    """Report what the cluster will soon refuse, because it has too many."""
    uses = [
        (
            f"connections of clients at node {one.node}",
            one.connections,
            one.process.connections_max,
            "Close unused sessions and subscriptions. On your own hosts, you can also raise `limits.connections`.",
        )
        for one in seen.nodes
        if one.process is not None and one.process.connections_max
    ]
    roles = len(newest.readers) + len(newest.gateways or ())
    unused = "Remove unused ones with `sequencer reader delete NAME` or `sequencer gateway delete GROUP`."
    uses += [
        ("readers and gateway groups", roles, _ROLES_MAX, unused),
        ("services", len(newest.services) + len(newest.expected), _SERVICES_MAX, "Plan a second cluster."),
    ]
    for what, count, limit, advice in uses:
        if count >= NEAR_LIMIT * limit:
            text = f"There are {count:,} {what}, and more than {limit:,} are refused."
            yield Finding(Verdict.WARNING, "limit_near", text, advice)


def _followers(seen: Observations, down: list[int]) -> Iterator[Finding]:
    """Report members that run, but do not add to the cluster's tolerance of failures."""
    if (leader := seen.leader) is None:
        return
    halted = {one.node for one in seen.nodes if one.role is Role.HALTED}
    behind = {one.node for one in seen.nodes if one.is_behind}
    for member in leader.members:
        lag_bytes = max(0, leader.positions.commit - (member.matched or 0))
        if member.id in down or member.id in halted:
            continue
        if not member.is_alive and member.role is MemberRole.LEARNER:
            yield _learners_away(seen, [member.id], f"Node {member.id} runs, but does not answer the leader.")
        elif not member.is_alive:
            yield Finding(
                Verdict.FAILED,
                "member_cut_off",
                f"Node {member.id} runs, but the leader gets no answer from it at {member.address}.",
                f"Check the network between nodes {leader.node} and {member.id}, and `peers` in their configurations.",
            )
        elif lag_bytes > seen.thresholds.member_lag_bytes or member.id in behind:
            yield Finding(
                Verdict.WARNING,
                "member_lags",
                f"Node {member.id} lacks {size_text(lag_bytes)} of the committed log.",
                "Wait if it has just started. Otherwise look at its log, its disk and its network.",
            )
        elif member.role is MemberRole.LEARNER:
            yield advised(
                Verdict.NOTE,
                "learner",
                f"Node {member.id} is a learner: it serves subscribers, and counts for no majority.",
                [Step("Only if it is meant to vote", "member promote", (str(member.id),))],
                options=seen.options,
            )


def _learners_away(seen: Observations, learners: list[int], what: str) -> Finding:
    return advised(
        Verdict.WARNING,
        "learner_away",
        f"{what} A learner counts for no majority, but its subscribers now read at other nodes.",
        [
            Step("Check that the node runs, and the network and `peers` between it and the leader."),
            Step("If it is lost", "member remove", (str(learners[0]),)),
        ],
        options=seen.options,
    )


def _coverage(seen: Observations, down: list[int]) -> Iterator[Finding]:
    """Say which ports work, and name the running members whose ports were not tried."""
    admins = {one.node for one in seen.nodes}
    logs = {one.node for one in seen.logs if one.node is not None}
    running = {one.id for one in seen.members} - set(down)
    if not seen.admins:
        yield Finding(
            Verdict.UNKNOWN,
            "no_admin_endpoint",
            "Leader and majority were not checked, because no admin endpoint is known.",
            "Add the admin endpoint of a node with --node.",
        )
    for reached, probes, what, flag in (
        (admins, seen.admins, "admin endpoint", "--node"),
        (logs, seen.logs, "log port", "--connect"),
    ):
        if reached:
            text = f"This program is accepted at the {what} of {nodes_text(reached)}."
            yield Finding(Verdict.OK, "reachable", text)
        # A probe with a problem has a finding of its own.
        if len(running - reached) > max(0, sum(one.problem is not None for one in probes) - len(down)):
            yield Finding(
                Verdict.UNKNOWN,
                "no_address",
                f"The {what} of {nodes_text(running - reached)} was not checked, because its address is unknown.",
                f"Name those of all members with {flag}.",
            )
    if strangers := admins - {one.id for one in seen.members}:
        yield advised(
            Verdict.WARNING,
            "no_member",
            f"The cluster does not list {nodes_text(strangers)} as a member.",
            [
                Step("Stop a node that was removed, and drop its address."),
                Step("Add a new one with {command}.", "member add", (str(min(strangers)), "--data", "UUID")),
            ],
            options=seen.options,
        )


def _with(probes: Sequence[PortProbe], problem: Problem) -> list[PortProbe]:
    return [one for one in probes if one.problem is problem]


def _addresses(probes: Sequence[PortProbe]) -> str:
    return listed(one.address for one in probes)


def _reason(probe: PortProbe) -> str:
    return probe.error if isinstance(probe, AdminProbe) else f"{probe.address}: {probe.error.rstrip('.')}."
