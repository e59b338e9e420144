"""Compares the status of a cluster with the ground truth. Nothing here uses the facts of the operator."""

import re
from typing import NamedTuple

from life.operator.ground import pinned_to, whose
from life.operator.members import BAD_IMAGES, DIVERGING, majority
from life.story import require
from sequencer_operator.plan.names import REPLACE_ANNOTATION

HELD_ROUNDS = 1
"""Rounds for which `Ready`, `Available` and `QuorumLost` may be out of date: a tick is longer than their delay."""
UNPROVED_ROUNDS = 2
"""Rounds for which a member that works may count as unhealthy, because its state is not compared yet."""
QUORUM = re.compile(r"a quorum needs (\d+)")
UNHEALTHY = "member {} counts as unhealthy, and is not"


class Truth(NamedTuple):
    """A cluster at the beginning of a round.

    Attributes:
        witnessed: Members that vote according to the disk of a running member.
        well: Members that have caught up with a leader that has a majority.
        images: Image of each running member.
        survives: Whether a majority of the voters has its data, or may still create it.
        without_data: Members whose pod has ended for lack of data.
        misplaced: Members whose pod cannot run, because its ports are taken or its Node object is deleted.
        suspects: Images with which a member cannot work, or has crashed again and again.
    """

    roster: frozenset
    voters: frozenset
    witnessed: frozenset
    well: frozenset
    leader: int | None
    images: dict
    survives: bool
    without_data: frozenset
    misplaced: frozenset
    suspects: frozenset


def read_truth(ground, name):
    """Return the truth about a cluster."""
    members, pods = ground.clusters[name], {whose(one)[1]: one for one in ground.pods(name)}
    pods = {member: pod for member, pod in pods.items() if member not in members.learners}
    said = {member: str(pod.get("status")) for member, pod in pods.items() if member not in members.running}
    lost = members.sealed - members.disks.keys()
    return Truth(
        roster=frozenset(members.ids),
        voters=frozenset(members.voters),
        witnessed=frozenset(
            member
            for one in members.running.values()
            for member, votes in one.disk.roster.items()
            if votes and one.id not in members.learners
        ),
        well=frozenset(members.well - members.learners if members.works else ()),
        leader=members.leader if members.works else None,
        images={
            member: one.image for member, one in members.running.items() if member not in members.learners
        },
        suspects=frozenset({*BAD_IMAGES, *(image for owner, image in ground.crash_loops if owner == name)}),
        survives=len(members.voters - lost) >= majority(members.voters) or not members.roster,
        without_data=frozenset(member for member, text in said.items() if "contains no log" in text),
        misplaced=frozenset(
            member
            for member, text in said.items()
            if "free ports" in text or pinned_to(pods[member]) not in (None, *ground.machines)
        ),
    )


def conditions_of(resource):
    """Return the conditions of a resource by their type."""
    return {one["type"]: one for one in resource.get("status", {}).get("conditions", ())}


def falsehoods(resource, before, truth):
    """Yield each false statement of a status, with the number of rounds for which it may be false.

    Args:
        before: The status before this round.
    """
    spec, status, conditions = resource["spec"], resource["status"], conditions_of(resource)
    holds = {name for name, one in conditions.items() if one["status"] == "True"}
    works, listed = truth.leader is not None, {one["id"] for one in status["members"]}
    healthy = {one["id"] for one in status["members"] if one["healthy"]}
    # The operator rightly distrusts a member whose state differs, and cannot always tell which one does.
    trusted = truth.well & listed if DIVERGING not in truth.images.values() else set()
    is_whole = works and truth.well >= truth.roster and len(truth.voters) == spec["replicas"]
    if healthy - truth.well or int(status["ready"].partition("/")[0]) != len(healthy):
        yield "a member counts as healthy, and is not", 0
    for member in sorted(trusted - healthy):
        yield UNHEALTHY.format(member), UNPROVED_ROUNDS
    if status.get("leader") not in (None, truth.leader):
        yield "another member leads", 0
    if not is_whole and ("Ready" in holds or status["phase"] == "Ready"):
        yield "Ready, but a member is missing, unhealthy or too many", 0
    if "Ready" in holds and {truth.images[one] for one in truth.well} - {spec["image"]}:
        yield "Ready, but a member runs another image", 0
    if len(holds & {"Ready", "Reconciling", "Stalled"}) != 1:
        yield "not exactly one of Ready, Reconciling and Stalled", 0
    if "Available" in holds and not works:
        yield "Available, but no leader has a majority", HELD_ROUNDS
    if trusted and ("Available" not in holds or "QuorumLost" in holds or status["phase"] == "QuorumLost"):
        # Each member that returns needs its own rounds, also right behind another one.
        yield f"not Available, but a leader has the majority {sorted(trusted)}", HELD_ROUNDS + UNPROVED_ROUNDS
    is_formed = status["members"] and all(one["initialised"] for one in status["members"])
    if is_formed and not works and "QuorumLost" not in holds:
        yield "not QuorumLost, but no leader has a majority", HELD_ROUNDS
    if is_formed and status["image"] in BAD_IMAGES and status["image"] != before.get("image"):
        yield "a bad image is recorded", 0
    if "QuorumLost" in holds:
        yield from _of_quorum(conditions["QuorumLost"], truth, listed, status.get("operation", {}))
    if "PlacementSatisfied" in holds and truth.misplaced & listed and "Progressing" not in holds:
        yield "PlacementSatisfied, but a member has no place", 0
    blocked = conditions.get("UpgradeBlocked", {}).get("reason")
    if blocked in ("Rejected", "ImageFailed") and spec["image"] not in truth.suspects and trusted:
        yield "a good image is blamed", 0
    if (
        status["history"][:1] != before.get("history", [])[:1]
        and status["history"][0]["result"] == "Succeeded"
    ):
        yield from _of_success(status["history"][0], truth)


def _of_quorum(condition, truth, listed, operation):
    needed = QUORUM.search(condition["message"])
    # Without a leader, the operator cannot know whether a change of the members has taken effect.
    is_known = listed == truth.roster == truth.voters <= truth.images.keys() | truth.without_data
    # Nor does anything show the last promotion, if all disks that have it are lost.
    unseen = {operation["member"]} - truth.witnessed if operation.get("state") == "Joining" else set()
    if needed and is_known and int(needed[1]) not in map(majority, (truth.voters, truth.voters - unseen)):
        yield "a quorum needs another number of members", HELD_ROUNDS
    if condition["reason"] == "DataLost" and truth.survives:
        yield "DataLost, but a majority has its data", HELD_ROUNDS
    # For the same reason, a member that has just been removed may still count.
    rosters = truth.voters, truth.voters | (listed - truth.roster)
    # And a silent member that was joining may or may not vote, unless a running member lists the voters.
    silent = set() if truth.witnessed else unseen - truth.images.keys()
    possible = [one for voters in rosters for one in (voters, voters | silent, voters - silent)]
    is_lost = all(len(one - truth.without_data) < majority(one) for one in possible)
    if condition["reason"] != "DataLost" and is_lost:
        yield "not DataLost, but no majority has data", HELD_ROUNDS


def _of_success(operation, truth):
    is_of_members = operation["type"] in ("Replace", "Scale")
    images = {truth.images[one] for one in truth.roster & truth.images.keys()}
    if not is_of_members and images - {operation["image"]}:
        yield "Succeeded, but a member runs another image", 0
    if operation["type"] == "Upgrade" and operation["image"] in BAD_IMAGES:
        yield "Succeeded, but the image is bad", 0
    # Only the message has the number of members.
    if is_of_members and str(len(truth.voters)) not in re.findall(r"\d+", operation["message"]):
        yield "Succeeded, but the cluster has another number of members", 0


def open_requests(ground, resource):
    """Return what the resource asks for and the cluster lacks, each with the conditions that may explain it."""
    spec, name = resource["spec"], resource["metadata"]["name"]
    members, found = ground.clusters[name], {}
    of_members = {"Progressing", "PlacementSatisfied", "QuorumLost"}
    asked = int(resource["metadata"].get("annotations", {}).get(REPLACE_ANNOTATION, 0))
    if not members.works or members.well - members.learners != members.ids:
        found["healthy members"] = {"Ready"}
    if not members.works:
        return found
    if len(members.voters) != spec["replicas"] or members.voters != members.ids:
        # A cluster grows or shrinks only after all its initial members have started.
        found[f"{spec['replicas']} members"] = of_members | (
            {"Ready"} if members.voters - members.sealed else set()
        )
    if asked in members.ids:
        found[f"a successor of member {asked}"] = of_members
    lost = (members.ids & members.sealed) - members.disks.keys()
    truth = read_truth(ground, name)
    if spec["placement"]["replaceLost"] and lost & (truth.without_data | truth.misplaced):
        found["a successor of each lost member"] = of_members
    if any(members.running[one].image != spec["image"] for one in members.well - members.learners):
        found[spec["image"]] = {"Progressing", "UpgradeBlocked"}
    if ground.zones.is_uneven(resource):
        found["no zone with a majority"] = {"ZoneRedundant"}
    if not _has_its_learners(ground, spec, members):
        found["its learners"] = {"LearnersReady"}
    return found


def _has_its_learners(ground, spec, members):
    """Return whether exactly the selected Kubernetes nodes without a member have a learner that works."""
    learners = members.learners & members.roster.keys()
    wanted = {one.name for one in ground.machines.values() if one.has_subscribers and "learners" in spec}
    others = [one for one in ground.pods() if whose(one)[0] != members.name or whose(one)[1] not in learners]
    taken = {pinned_to(one) for one in others}
    places = {ground.places.get((members.name, one)) for one in learners}
    images = {members.running[one].image for one in members.well & members.voters}
    is_current = learners <= members.well and all(members.running[one].image in images for one in learners)
    return is_current and places <= wanted and (wanted - taken <= places or len(learners) == 7)


def require_reasons(ground, resource):
    """Require that a condition explains each request that an operator at rest has not fulfilled."""
    good_when_true = ("Ready", "PlacementSatisfied", "LearnersReady", "ZoneRedundant")
    raised = {
        name
        for name, one in conditions_of(resource).items()
        if (one["status"] == "True") != (name in good_when_true)
    }
    for request, reasons in open_requests(ground, resource).items():
        require(
            raised & reasons,
            "a condition says why not",
            f"{resource['metadata']['name']} waits for {request}, and none of {sorted(reasons)} says so",
        )
