"""Next steps for the errors with which a replica, gateway or reader ends, in terms of the resource.

These processes also run without Kubernetes, so their errors name flags and directories.
Tests make each error with its real source.
"""

from typing import Final

from sequencer_operator.plan.advice import Advice
from sequencer_operator.plan.steps import Step
from sequencer_operator.plan.wordings import code_of

VOLUME_LOST: Final = Advice(
    "VolumeLost",
    "With spec.placement.replaceLost of the cluster, the operator gives this replica a new volume. Otherwise "
    "delete that claim, and then the pod.",
)
_CONFIG: Final = Advice("WrongConfig", "The configuration of a gateway or reader is spec.config.")
_STORE: Final = Advice("ReplicasNotReady", "Here, --store is spec.backup of the cluster.")
_STEPS: Final[dict[str, Advice]] = {
    "unhandled_client_schema": Advice(
        "WrongClientSchemas",
        Step("Remove that id from spec.clientSchemas; {command} writes this field.", "manifests").render(),
    ),
    "schema_taken": Advice(
        "SchemaTaken",
        Step(
            "If this code replaces that service, put its image and a higher spec.version into the resource of that "
            "name. Then delete this resource, and its registration with {command}.",
            "service delete",
        ).render(),
    ),
    "no_entrypoint": Advice(
        "NoEntrypoint",
        "Check spec.entrypoints. The image must have the code in its working directory or in PYTHONPATH, and not in "
        "/var/lib/sequencer or below a path in spec.mounts, which volumes hide.",
    ),
    "package_missing": Advice(
        "PackageMissing", "Add the package to requirements.txt, and set spec.image to a new build."
    ),
    "wrong_kind": Advice(
        "WrongKind", "Correct spec.entrypoints, or create the resource again with the other spec.kind."
    ),
    "wrong_config": _CONFIG,
    "variable_not_set": _CONFIG,
    "invalid_variable": _CONFIG,
    "code_unchecked": Advice(
        "CodeUnchecked",
        "Return to the previous spec.image until the service has answered a message and taken a snapshot, or set "
        'spec.backup of the cluster. SEQUENCER_CHECK_CODE: "0" in spec.env turns the check off.',
    ),
    "store_needed": _STORE,
    "log_is_gone": _STORE,
}
"""Advice by the code of the problem."""


def replica_advice(trouble: str, code: str = "") -> Advice | None:
    """Return the advice for the trouble of a pod; None if its error is unknown."""
    return _STEPS.get(code_of(trouble, code))


def with_next_step(trouble: str, code: str) -> str:
    """Return the trouble of a pod, followed by its advice if there is any, without a final full stop."""
    advice = replica_advice(trouble, code)
    return trouble if advice is None else f"{trouble.rstrip('.')}. {advice.next_step.removesuffix('.')}"
