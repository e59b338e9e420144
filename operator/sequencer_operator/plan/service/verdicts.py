"""Requests for the leader's verdict on a switch and for the switch itself, and what only the operator can add.

The leader judges the reports of the replicas, for the operator as for the command line. The operator adds what it sees
in Kubernetes: that all pods exist, and that they run one image.
"""

from typing import Final
from urllib.parse import urlencode

from sequencer_operator.api.common import JsonObject
from sequencer_operator.plan.actions import Reason, ServiceOrder
from sequencer_operator.plan.log_facts import VerdictFacts
from sequencer_operator.plan.service.approvals import image_of
from sequencer_operator.plan.service.images import LoggedImage, image_ids, read_image
from sequencer_operator.plan.service.replica_advice import with_next_step
from sequencer_operator.plan.service.stateful_set import service_template_hash
from sequencer_operator.plan.service_facts import ServiceFacts
from sequencer_operator.plan.steps import respell
from sequencer_operator.plan.wordings import Wording

_WAY_BACK_ADVICE: Final = "; add `@migrates(to_version=...)`, or set spec.canary.requireWayBack to false"


def canary_gates(trial: ServiceFacts) -> JsonObject:
    """Return the conditions for a switch to a version. Those of `spec.canary` never delay a rollback."""
    # The contract covers declared programs, and the operator asks the other services which versions they read.
    always = {"readers_know": True}
    if trial.log is not None and trial.spec.version < trial.log.version:
        return always | {"min_messages": 0, "needs_way_back": False}
    canary = trial.spec.canary
    return always | {
        "min_messages": canary.min_messages,
        "min_per_type": canary.min_messages_per_type,
        "min_seconds": canary.min_seconds,
        "max_p99_ratio": canary.max_latency_percent / 100,
        "max_starts": canary.max_starts,
        "needs_way_back": canary.require_way_back,
    }


def as_query(values: JsonObject) -> str:
    """Encode values for a URL; a list repeats its key."""
    texts = {key: str(value).lower() if isinstance(value, bool) else value for key, value in values.items()}
    return urlencode(texts, doseq=True)


def switch_terms(trial: ServiceFacts, may_lose: tuple[str, ...]) -> JsonObject:
    """Return the parameters that the request for a verdict and that for the switch share, without the gates."""
    return {
        "version": trial.spec.version,
        "replicas": max(trial.spec.replicas, 1),
        "may_lose": list(may_lose),
        # `approvals` decides about withdrawn versions, because it knows their images.
        "reinstate": True,
    }


def verdict_on(trial: ServiceFacts) -> VerdictFacts | None:
    """Return the leader's verdict if it is about this version, and of the epoch that the other facts are of."""
    found, log = trial.verdict, trial.log
    if found is None or log is None or (found.version, found.epoch) != (trial.spec.version, log.newest_epoch):
        return None
    return found


def unmet_by_pods(trial: ServiceFacts) -> list[str]:
    """Return why the pods of a version are not those that the resource asks for, as sentences without a full stop."""
    template = service_template_hash(trial)
    unmet = [
        f"{pod.name}: {with_next_step(pod.trouble, pod.trouble_code)}" for pod in trial.pods if pod.trouble
    ]
    if (missing := trial.spec.replicas - len(trial.pods)) > 0:
        refused = (trial.set and trial.set.refused) or trial.refused_neighbour
        unmet.append(f"{missing} replicas have no pod yet{refused and f': {refused}'}")
    if replaced := [pod.name for pod in trial.pods if pod.template != template or pod.is_deleting]:
        unmet.append(f"{', '.join(replaced)} must be replaced first")
    elif len(image_ids(trial.pods)) > 1:
        unmet.append(
            f"the pods run different images under the name {trial.spec.image}: put a digest into spec.image"
        )
    return unmet


def unmet_by_verdict(trial: ServiceFacts) -> list[str]:
    """Return what the leader objects to. Without a verdict, nothing is allowed."""
    verdict = verdict_on(trial)
    if verdict is None:
        return ["the leader has given no verdict yet"]
    entry = r'`{message: "\1", field: "\2", reason: REASON}` in spec.canary.expected'
    # A reason may quote the report of a replica, or its objection in the log.
    return [
        Wording.EXPECT_FLAG.pattern.sub(entry, respell(reason, trial.place))
        + _WAY_BACK_ADVICE * (code == "no_way_back")
        for reason, code in zip(verdict.unmet, verdict.codes, strict=True)
    ]


def answering_image(active: ServiceFacts) -> LoggedImage | None:
    """Return the image of the code that answers; None if it is unknown."""
    log = active.log
    assert log is not None  # noqa: S101  # it names the active version
    running, logged = image_of(active), read_image(log.image)
    if running.digest or logged is None:
        return running
    return logged.model_copy(update={"request": ""})


def switch_order(
    trial: ServiceFacts, active: ServiceFacts, *, may_lose: tuple[str, ...], request: str = ""
) -> ServiceOrder:
    """Build the request for a switch. It names the epoch and the code of the verdict, so it has at most one effect.

    Args:
        request: Identity of the user's request for a rollback, by which the history shows its result.
    """
    log, verdict = trial.log, verdict_on(trial)
    assert log and verdict and trial.leader is not None  # noqa: S101  # it is allowed
    image = image_of(trial).model_copy(update={"request": request})
    before = answering_image(active)
    body = switch_terms(trial, may_lose) | {
        "gates": canary_gates(trial),
        "epoch": verdict.epoch,
        "code": verdict.code,
        "image": image.write(),
        "previous_image": "" if before is None else before.write(),
    }
    reason = Reason.RETURNED if trial.spec.version < log.version else Reason.PROMOTED
    return ServiceOrder(leader=trial.leader, service=log.id, route="switch", body=body, reason=reason)
