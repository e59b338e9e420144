"""Judges the releases of this program and of the nodes, the cluster version, and an upgrade to this release."""

import re
from collections.abc import Iterator

import msgspec

from sequencer._problems import Step
from sequencer.monitoring.doctor._findings import Finding, Verdict, advised, listed, nodes_text
from sequencer.monitoring.doctor._observations import Observations
from sequencer.node.upgrade_check import OLDEST_VERSION, UNKNOWN, find_obstacles
from sequencer.node.upgrading import steps_of


def judge_versions(seen: Observations) -> Iterator[Finding]:
    """Return the findings of the check `versions`."""
    yield from seen.unchecked()
    if (newest := seen.newest) is None:
        return
    releases: dict[str, list[int]] = {}
    for one in seen.nodes:
        releases.setdefault(one.process.release if one.process else "a release before 0.3.0", []).append(
            one.node
        )
    running = listed(f"{release} on {nodes_text(nodes)}" for release, nodes in releases.items())
    if len(releases) > 1:
        yield Finding(
            Verdict.WARNING,
            "mixed_releases",
            f"The members run different releases: {running}.",
            "Finish the upgrade: restart the other nodes with the new release, one at a time, the leader last.",
        )
    supported = {one.id: one.supported_version for one in newest.members if one.supported_version is not None}
    supported |= {one.node: one.supported_version for one in seen.nodes}
    version = max(one.cluster_version for one in seen.nodes)
    is_distant = any(not _are_successive(seen.release, one.release) for one in seen.processes.values())
    if is_distant or seen.supported_version < version:
        yield Finding(
            Verdict.WARNING,
            "command_release",
            f"This command is release {seen.release}, and the cluster runs {running}, at cluster version "
            f"{version}. Only "
            "successive releases are known to work together.",
            "Install the release of the nodes on this host.",
        )
    elif len(releases) == 1 and seen.processes:
        text = f"This command is release {seen.release}, and the cluster runs {running}, at cluster version {version}."
        yield Finding(Verdict.OK, "releases", text)
    yield from _judge_upgrade(seen)
    if outdated := [node for node, highest in supported.items() if highest < version]:
        yield Finding(
            Verdict.FAILED,
            "member_too_old",
            f"The release of {nodes_text(outdated)} is too old for cluster version {version}, and gets no log.",
            "Restart it with the release of the other members.",
        )
    elif (
        len(releases) == 1
        and all(one.id in supported and one.is_connected for one in seen.members)
        and version < (possible := min(supported.values()))
    ):
        yield advised(
            Verdict.NOTE,
            "not_finalized",
            f"All members support cluster version {possible}, but the cluster is still at version {version}.",
            [Step("When you no longer need a way back to an older release", "finalize")],
            options=seen.options,
        )


def _judge_upgrade(seen: Observations) -> Iterator[Finding]:
    """Say whether the members of earlier releases may get this one."""
    if not any(one.supported_version <= OLDEST_VERSION < seen.supported_version for one in seen.nodes):
        return
    views = {key: msgspec.to_builtins(one) for key, one in seen.views.items() if not isinstance(one, str)}
    obstacles = find_obstacles(msgspec.to_builtins(seen.leader), views)
    for one in obstacles:
        verdict = Verdict.UNKNOWN if one.code == UNKNOWN else Verdict.FAILED
        text = f"Do not upgrade to {seen.release} yet. {one.text}"
        yield advised(verdict, one.code, text, steps_of(one), options=seen.options)
    if not obstacles:
        text = (
            f"The members and the services can be upgraded to {seen.release}. Gateways, readers and clients do not "
            "report their release: they need 0.4.0 too."
        )
        yield Finding(Verdict.OK, "upgrade_possible", text)


def _are_successive(one: str, other: str) -> bool:
    """Return whether two releases have the same major number, and minor numbers that differ by at most one."""
    found = [re.match(r"(\d+)\.(\d+)", text) for text in (one, other)]
    if found[0] is None or found[1] is None:
        return one == other
    return found[0][1] == found[1][1] and abs(int(found[0][2]) - int(found[1][2])) <= 1
