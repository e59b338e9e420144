"""Judges the releases of this program and of the nodes, and the cluster version."""

import re
from collections.abc import Iterator

from sequencer._problems import Step
from sequencer.monitoring.doctor._findings import Finding, Verdict, advised, listed, nodes_text
from sequencer.monitoring.doctor._observations import Observations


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


def _are_successive(one: str, other: str) -> bool:
    """Return whether two releases have the same major number, and minor numbers that differ by at most one."""
    found = [re.match(r"(\d+)\.(\d+)", text) for text in (one, other)]
    if found[0] is None or found[1] is None:
        return one == other
    return found[0][1] == found[1][1] and abs(int(found[0][2]) - int(found[1][2])) <= 1
