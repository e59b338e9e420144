"""Next steps for the errors with which a replica or gateway ends, in terms of the resource.

These processes also run without Kubernetes, so their errors name flags and directories. Images of earlier releases
keep their texts, so each text that was released stays in the table. Tests make each error with its real source.
"""

from typing import Final

from sequencer_operator.plan.advice import Advice

_STEPS: Final[dict[tuple[str, ...], Advice]] = {
    ("No state machine handles client schema",): Advice(
        "WrongClientSchemas",
        "Remove that id from spec.clientSchemas; `sequencer manifests` writes this field.",
    ),
    ("which belongs to service ", "belongs to the outputs of service ", "belongs to Service("): Advice(
        "SchemaTaken",
        "If this code replaces that service, put its image and a higher spec.version into the resource of that name. "
        "Then delete this resource, and its registration with `kubectl sequencer service delete`.",
    ),
    ("There is no module ", " has no class ", "' has no '"): Advice(
        "NoEntrypoint",
        "Check spec.entrypoints. The image must have the code in its working directory or in PYTHONPATH, and not in "
        "/var/lib/sequencer or below a path in spec.mounts, which volumes hide.",
    ),
    ("cannot be imported: ModuleNotFoundError", ", the extra `"): Advice(
        "PackageMissing", "Add the package to requirements.txt, and set spec.image to a new build."
    ),
    (
        " is not a state machine",
        " is not a gateway",
        " is not a reader",
        " is no StateMachine",
        " is no Gateway",
    ): Advice(
        "WrongKind", "Correct spec.entrypoints, or create the resource again with the other spec.kind."
    ),
    (", so claim ",): Advice(
        "VolumeLost",
        "With spec.placement.replaceLost of the cluster, the operator gives this replica a new volume. Otherwise "
        "delete that claim, and then the pod.",
    ),
    ("--config", "/gateway.toml", "/reader.toml"): Advice(
        "WrongConfig", "The configuration of a gateway or reader is spec.config."
    ),
    ("--recompute",): Advice(
        "ReplicasNotReady",
        "Here, --recompute is spec.canary.recompute, and --store is spec.backup of the cluster.",
    ),
    ("has changed, and cannot be checked",): Advice(
        "CodeUnchecked",
        "Return to the previous spec.image until the service has answered a message and taken a snapshot, or set "
        'spec.backup of the cluster. SEQUENCER_CHECK_CODE: "0" in spec.env turns the check off.',
    ),
    ("--store",): Advice("ReplicasNotReady", "Here, --store is spec.backup of the cluster."),
}
"""Parts of errors with their advice, the most specific first."""


def replica_advice(trouble: str) -> Advice | None:
    """Return the advice for the trouble of a pod; None if its error is unknown."""
    return next((advice for parts, advice in _STEPS.items() if any(part in trouble for part in parts)), None)


def with_next_step(trouble: str) -> str:
    """Return the trouble of a pod, followed by its advice if there is any, without a final full stop."""
    advice = replica_advice(trouble)
    return trouble if advice is None else f"{trouble.rstrip('.')}. {advice.next_step.removesuffix('.')}"
