"""Next steps for the errors with which a replica or gateway ends, in terms of the resource.

These processes also run without Kubernetes, so their errors name flags and directories.
Tests make each error with its real source.
"""

from typing import Final

from sequencer_operator.plan.advice import Advice
from sequencer_operator.plan.steps import Step
from sequencer_operator.plan.wordings import Wording

VOLUME_LOST: Final = Advice(
    "VolumeLost",
    "With spec.placement.replaceLost of the cluster, the operator gives this replica a new volume. Otherwise "
    "delete that claim, and then the pod.",
)
_STEPS: Final[dict[Wording, Advice]] = {
    Wording.UNHANDLED_CLIENT_SCHEMA: Advice(
        "WrongClientSchemas",
        Step("Remove that id from spec.clientSchemas; {command} writes this field.", "manifests").render(),
    ),
    Wording.SCHEMA_TAKEN: Advice(
        "SchemaTaken",
        Step(
            "If this code replaces that service, put its image and a higher spec.version into the resource of that "
            "name. Then delete this resource, and its registration with {command}.",
            "service delete",
        ).render(),
    ),
    Wording.NO_ENTRYPOINT: Advice(
        "NoEntrypoint",
        "Check spec.entrypoints. The image must have the code in its working directory or in PYTHONPATH, and not in "
        "/var/lib/sequencer or below a path in spec.mounts, which volumes hide.",
    ),
    Wording.PACKAGE_MISSING: Advice(
        "PackageMissing", "Add the package to requirements.txt, and set spec.image to a new build."
    ),
    Wording.WRONG_KIND: Advice(
        "WrongKind", "Correct spec.entrypoints, or create the resource again with the other spec.kind."
    ),
    Wording.CONFIG_FILE: Advice("WrongConfig", "The configuration of a gateway or reader is spec.config."),
    Wording.RECOMPUTE_FLAG: Advice(
        "ReplicasNotReady",
        "Here, --recompute is spec.canary.recompute, and --store is spec.backup of the cluster.",
    ),
    Wording.CODE_UNCHECKED: Advice(
        "CodeUnchecked",
        "Return to the previous spec.image until the service has answered a message and taken a snapshot, or set "
        'spec.backup of the cluster. SEQUENCER_CHECK_CODE: "0" in spec.env turns the check off.',
    ),
    Wording.STORE_FLAG: Advice("ReplicasNotReady", "Here, --store is spec.backup of the cluster."),
}
"""Wordings of errors with their advice, the most specific first."""


def replica_advice(trouble: str) -> Advice | None:
    """Return the advice for the trouble of a pod; None if its error is unknown."""
    return next((advice for wording, advice in _STEPS.items() if wording.is_in(trouble)), None)


def with_next_step(trouble: str) -> str:
    """Return the trouble of a pod, followed by its advice if there is any, without a final full stop."""
    advice = replica_advice(trouble)
    return trouble if advice is None else f"{trouble.rstrip('.')}. {advice.next_step.removesuffix('.')}"
