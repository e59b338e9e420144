"""Advice for refused writes and failing pods, selected by their code, or else by the wording of their messages.

Unknown messages are shown unchanged. No message is hidden or replaced.
"""

from collections.abc import Iterable
from typing import NamedTuple

from sequencer_operator.plan.steps import Step
from sequencer_operator.plan.wordings import Wording, code_of


class Advice(NamedTuple):
    """Cause of a problem in one word, as the reason of a condition, and the next step as a sentence."""

    reason: str
    next_step: str


CODE_MISSING = Advice(
    "CodeMissing",
    "The stored state needs the code of an earlier version. Follow `Migrate an old backup` in "
    "docs/guides/backup-and-restore.md, and restore it again.",
)
DATA_LOST = Advice(
    "DataLost",
    Step(
        "This member has lost its data, and must not start again with an empty log. Unless the operator replaces "
        "it by itself (spec.placement.replaceLost), use {command}.",
        "replace",
    ).render(),
)
_KNOWN: tuple[tuple[Wording, Advice], ...] = (
    (Wording.NAMESPACE_TERMINATING, Advice("NamespaceTerminating", "The namespace is being deleted.")),
    (
        Wording.POD_SECURITY,
        Advice(
            "PodSecurity",
            "Allow privileged pods in the namespace: `kubectl label --overwrite namespace {namespace} "
            "pod-security.kubernetes.io/enforce=privileged`. Or create a cluster with network.mode Pod and "
            "storage.type Claim, which needs no access to Kubernetes nodes.",
        ),
    ),
    (
        Wording.SECURITY_CONTEXT_CONSTRAINT,
        Advice(
            "SecurityContextConstraint",
            "On OpenShift, create the cluster with pod.userId Auto, network.mode Pod and storage.type Claim.",
        ),
    ),
    (
        Wording.NO_SERVICE_ACCOUNT,
        Advice("NoServiceAccount", "Create the service account, or correct spec.pod.serviceAccountName."),
    ),
    (
        Wording.NO_PRIORITY_CLASS,
        Advice("NoPriorityClass", "Create the priority class, or correct spec.pod.priorityClassName."),
    ),
    (
        Wording.QUOTA_EXCEEDED,
        Advice("QuotaExceeded", "Raise the ResourceQuota of the namespace, or lower spec.resources."),
    ),
    (
        Wording.WEBHOOK_FAILED,
        Advice(
            "WebhookFailed",
            "This webhook belongs to another application: check whether its pods are running.",
        ),
    ),
    (
        Wording.DENIED_BY_WEBHOOK,
        Advice(
            "DeniedByWebhook",
            "A policy of this Kubernetes cluster forbids it: change the fields that the message names, or the policy.",
        ),
    ),
    (
        Wording.MISSING_RIGHT,
        Advice(
            "MissingRight",
            "The operator's role lacks this permission: upgrade its chart, or apply manifests/install.yaml.",
        ),
    ),
    (
        Wording.NOT_EXPANDABLE,
        Advice(
            "NotExpandable", "Set allowVolumeExpansion in the storage class, or set spec.storage.size back."
        ),
    ),
    (
        Wording.OOM_KILLED,
        Advice("OOMKilled", "The container exceeded its memory limit: raise spec.resources.memory."),
    ),
    (
        Wording.IMAGE_PULL_FAILED,
        Advice(
            "ImagePullFailed",
            "Check spec.image. A private registry also needs a Secret in spec.imagePullSecrets.",
        ),
    ),
)
"""Advice for the messages of Kubernetes, the most specific first."""
_DIVERGED = Advice(
    "Diverged",
    Step(
        "Replicas differ: replay the log with {command} to find the correct code. "
        "SequencerServiceDiverged in docs/guides/alerts.md has the commands that promote it.",
        "replay",
    ).render(),
)
_BY_CODE = {
    "wrong_port": Advice(
        "WrongPort",
        "The gateway must listen on all addresses, at spec.network.port: correct that field, or spec.config.",
    ),
    "code_differs": Advice(
        "CodeDiffers", "Return to the previous spec.image, or raise spec.version with the new one."
    ),
    "service_diverged": _DIVERGED,
    "state_disputed": _DIVERGED,
    "code_missing": CODE_MISSING,
    "not_formatted": DATA_LOST,
}


def find_advice(said: str, namespace: str, code: str = "") -> Advice | None:
    """Find the advice for a message, and for the code of its problem if it has one; None if both are unknown."""
    if code:
        return _BY_CODE.get(code)
    for wording, advice in _KNOWN:
        if wording.is_in(said):
            return Advice(advice.reason, advice.next_step.format(namespace=namespace))
    return _BY_CODE.get(code_of(said, code))


def advise_all(advice: Iterable[Advice | None], otherwise: Advice) -> Advice:
    """Combine the advice for several pods: each next step once, and their reason if all pods have the same."""
    found = [one or otherwise for one in advice] or [otherwise]
    reasons = {one.reason for one in found}
    steps = dict.fromkeys(one.next_step for one in found)
    return Advice(found[0].reason if len(reasons) == 1 else otherwise.reason, " ".join(steps))
