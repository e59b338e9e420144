"""Sets the image of a cluster, and follows the operation until it ends.

1. The operator has seen the change once `observedGeneration` is that of the resource.
2. The operation has ended once the status contains none. The newest entry of the history that concerns the image has
   the result.
3. An older operator writes no history. There, the phase `Ready` means success.
4. In any case, it has failed if the resource no longer names the image, or the operator has rejected that.
5. The wait also ends if the image fails its test before the first restart, or if a member's state differs with it. A
   member that is slow or crashes may recover, so the wait continues.
"""

import time
from collections.abc import Callable

from sequencer._problems import Problem, Step
from sequencer.errors import FailedError
from sequencer.kubernetes._calls import NO_REACTION, Kubectl, NotFoundError, kubectl_step
from sequencer.kubernetes._freshness import read_operator_absence
from sequencer.kubernetes._operations import describe_operation, describe_past, newest, went_back
from sequencer.kubernetes._resources import CLUSTERS, Cluster, PastOperation, read_cluster

_LOOK_EVERY_S = 0.5
_CHECK_EVERY = 20
"""Looks between two checks that an operator runs."""
_FAILURES_MAX = 60
"""Consecutive failures of `kubectl` after which following ends. An API server may restart in the meantime."""


def upgrade(
    kubectl: Kubectl,
    cluster: Cluster,
    image: str | None,
    *,
    wait: bool = True,
    on_progress: Callable[[str], None] = lambda _: None,
) -> PastOperation | None:
    """Upgrade the members of a cluster to another image, one by one.

    Args:
        cluster: The cluster, as it was just read.
        image: New image; None only follows the operation in progress.
        wait: Whether to follow the operation until it ends.
        on_progress: Takes a sentence for each step.

    Returns:
        The operation, or the last one if nothing had to change. None without `wait`, or if there was none yet.

    Raises:
        FailedError: The cluster is paused, went back to the previous image, or the operation was stopped; or no
            operator runs.
    """
    before = cluster
    _check_running(kubectl, before)
    if image not in (None, before.image):
        kubectl.patch(CLUSTERS, before.name, changes={"spec": {"image": image}})
        on_progress(f"The requested image of {before.name} is now {image}.")
        cluster, _ = read_cluster(kubectl, before.name)
    if not wait:
        return None
    is_open = image is not None and before.status.image not in ("", image) and before.status.rejected is None
    if cluster is before and _has_settled(before) and not is_open:
        _check_operator(kubectl, cluster)
        on_progress("No operation is in progress.")
        past = newest(before.status.history, image)
    else:
        cluster, past = _follow(
            kubectl, cluster, image, {_key(one) for one in before.status.history}, on_progress
        )
    how = "Fix the cause, and set a working image with {command}."
    steps: tuple[Step, ...] = (
        kubectl_step(kubectl, how, f"kubectl sequencer upgrade {cluster.name} --image IMAGE"),
    )
    if cluster.status.rejected is not None:
        steps += (Step("To try the same image again, change spec.restart."),)
    if image not in (None, cluster.image):
        raise FailedError(
            f"Somebody has changed spec.image of {cluster.name} meanwhile, so it is not {image}. If a tool applies the "
            "manifest, change the image there."
        )
    if past is not None and went_back(past, image):
        raise Problem("operation_undone", describe_past(past), {"image": cluster.image}, steps).error(
            FailedError
        )
    if (rejected := cluster.status.rejected) is not None:
        text = f"A member has failed with {cluster.image}, so all run {rejected.running}."
        raise Problem("operation_undone", text, {"image": cluster.image}, steps).error(FailedError)
    if cluster.status.phase != "Ready" and (sick := _unhealthy_members(cluster)):
        on_progress(f"Not all members are healthy now; {sick}.")
    return past


def _follow(
    kubectl: Kubectl,
    cluster: Cluster,
    image: str | None,
    known: set[tuple[str, str]],
    on_progress: Callable[[str], None],
) -> tuple[Cluster, PastOperation]:
    shown, failures, looks = "", 0, 0
    while (past := _result_of(cluster, image, known)) is None:
        _check_running(kubectl, cluster)
        _check_image(kubectl, cluster)
        looks += 1
        if looks % _CHECK_EVERY == 0 and (absence := read_operator_absence(kubectl)):
            on_progress(f"{absence} The operation waits for one. {NO_REACTION}")
        if (text := _progress(cluster)) != shown:
            on_progress(shown := text)
        time.sleep(_LOOK_EVERY_S)
        try:
            cluster, _ = read_cluster(kubectl, cluster.name)
            failures = 0
        except NotFoundError:
            raise
        except FailedError:
            failures += 1
            if failures == _FAILURES_MAX:
                raise
    return cluster, past


def _has_settled(cluster: Cluster) -> bool:
    """Return whether the operator has seen the resource, and no operation is in progress."""
    status = cluster.status
    return (
        status.observed_generation >= cluster.metadata.generation
        and status.operation is None
        and status.phase != "Restarting"
    )


def _result_of(cluster: Cluster, image: str | None, known: set[tuple[str, str]]) -> PastOperation | None:
    """Return the operation that is followed; None while it has not ended.

    Args:
        cluster: Current state.
        image: Requested image; None for any operation.
        known: Operations that had ended before.
    """
    if not _has_settled(cluster):
        return None
    past = newest([one for one in cluster.status.history if _key(one) not in known], image)
    if past is not None:
        return past
    if cluster.status.phase == "Ready":
        return PastOperation(type="Upgrade", result="Succeeded", image=cluster.image)
    return None


def _check_running(kubectl: Kubectl, cluster: Cluster) -> None:
    """Refuse a paused cluster, whose status does not say which image the members run."""
    if cluster.spec.paused:
        text = f"{cluster.name} is paused, so no member restarts."
        step = kubectl_step(kubectl, "Use {command} first.", f"kubectl sequencer resume {cluster.name}")
        raise Problem("paused", text, {"paused": [cluster.name]}, (step,)).error(FailedError)


def _image_failure(cluster: Cluster, reason: str = "ImageFailed") -> str:
    """Return why the requested image has stopped the upgrade; empty if it has not, or for another reason."""
    is_current = cluster.status.observed_generation >= cluster.metadata.generation
    for one in cluster.status.conditions:
        if is_current and (one.type, one.reason) == ("UpgradeBlocked", reason):
            return one.message
    return ""


def _check_image(kubectl: Kubectl, cluster: Cluster) -> None:
    if text := _image_failure(cluster, "NeedsOldRelease"):
        raise Problem("upgrade_refused", text, {"image": cluster.image}).error(FailedError)
    operation, diverged = cluster.status.operation, cluster.status.diverged
    is_pulling = operation is not None and operation.state == "Pulling"
    has_diverged = diverged is not None and diverged.image == cluster.image
    if (text := _image_failure(cluster)) and (is_pulling or has_diverged):
        if not has_diverged:
            text += " The upgrade goes on as soon as that image runs."
        step = kubectl_step(
            kubectl,
            "Or set another one with {command}.",
            f"kubectl sequencer upgrade {cluster.name} --image IMAGE",
        )
        raise Problem("image_failed", text, {"image": cluster.image}, (step,)).error(FailedError)


def _check_operator(kubectl: Kubectl, cluster: Cluster) -> None:
    if absence := read_operator_absence(kubectl):
        raise FailedError(f"The status of {cluster.name} is old. {absence} {NO_REACTION}")


def _progress(cluster: Cluster) -> str:
    operation = cluster.status.operation
    if operation is not None:
        step = describe_operation(operation, cluster.spec.replicas, cluster.status.members)
        return f"{step} {_image_failure(cluster)}".rstrip()
    if cluster.status.observed_generation < cluster.metadata.generation:
        return "Waiting for the operator."
    sick = _unhealthy_members(cluster)
    return f"Waiting until all members are healthy; {sick}." if sick else "Waiting for the next step."


def _unhealthy_members(cluster: Cluster) -> str:
    members = cluster.status.members
    return "; ".join(f"member {one.id}: {one.reason}" for one in members if not one.healthy and one.reason)


def _key(past: PastOperation) -> tuple[str, str]:
    return past.type, past.began_at
