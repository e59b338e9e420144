"""Cases of the alerts for services and their replicas."""

from support.alert_cases import OF_RISK, RISK, SERVICE, WEB, Case, Changes
from support.alert_series import (
    REPLICAS,
    STEPS,
    always,
    changed,
    fix,
    gateway,
    healthy,
    member,
    replica,
    verdict,
)

CHECK = {"service": "risk", "handler": "Risk.check"}
NOT_READY: Changes = {
    **{replica("is_ready", one): always(0) for one in REPLICAS},
    **changed("Ready", "ReplicasNotReady", 0, *RISK),
    **changed("Available", "NothingAnswers", 0, *RISK),
}
FAR_BEHIND: Changes = {replica("lag_bytes", one): always(2_097_152) for one in REPLICAS}

CASES: list[Case] = [
    (
        "SequencerServiceStopped",
        {
            **{replica("is_stopped", one): always(1) for one in REPLICAS},
            **NOT_READY,
            **verdict("stuck", 2, **CHECK),
        },
        SERVICE,
        "Service trading/risk has stopped at a message that its code cannot process.",
    ),
    (
        "SequencerInvariantViolated",
        {replica("violated_invariants"): f"0+0x44 1+0x{STEPS}"},
        SERVICE,
        "The state of service trading/risk violates an invariant.",
    ),
    (
        "SequencerServiceSkipsInputs",
        {replica("bad_inputs_total", reason="undecodable"): f"0+0x44 1+0x{STEPS}"},
        SERVICE,
        "Service trading/risk has skipped inputs without handling them.",
    ),
    *(
        (
            "SequencerHandlerFails",
            {replica("failed_messages_total", method="Risk.check"): samples},
            SERVICE,
            "Service trading/risk has refused messages because of exceptions.",
        )
        for samples in (f"_x44 1+0x{STEPS}", f"1+0x44 2+0x{STEPS}")
    ),
    (
        # Replicas that differ end, so only the operator knows.
        "SequencerServiceDiverged",
        {
            **{name: None for name in healthy() if name.startswith("sequencer_service_")},
            **changed("Ready", "Diverged", 0, *RISK),
            **changed("Available", "NothingAnswers", 0, *RISK),
        },
        SERVICE,
        "Replicas of service trading/risk compute different outputs or states.",
    ),
    (
        "SequencerServiceDiverged",
        # A replica that differs ends within seconds.
        {replica("has_diverged"): "0+0x44 1 stale"},
        SERVICE,
        "Replicas of service trading/risk compute different outputs or states.",
    ),
    (
        "SequencerServiceDown",
        {
            **{name: None for name in healthy() if name.startswith("sequencer_service_")},
            **changed("Ready", "ReplicasNotReady", 0, *RISK),
            **changed("Available", "NothingAnswers", 0, *RISK),
            **verdict("stuck", 2, service="risk"),
        },
        SERVICE,
        "No replica of service trading/risk answers.",
    ),
    (
        "SequencerServiceStuck",
        {**verdict("stuck", 2, **CHECK), **NOT_READY, **FAR_BEHIND},
        {**OF_RISK, **CHECK},
        "Service trading/risk is stuck in the handler Risk.check, and its inputs wait.",
    ),
    (
        "SequencerServiceStuck",
        verdict("stuck", 2, service="risk"),
        OF_RISK,
        "Service trading/risk is stuck, and its inputs wait.",
    ),
    (
        "SequencerServiceLagging",
        {
            **verdict("lagging", 2, **CHECK),
            # Two handlers cost the same.
            member("verdict", kind="lagging", **CHECK): "2 stale " * (STEPS // 2),
            member("verdict", kind="lagging", service="risk", handler="Risk.fill"): "stale 2 " * (STEPS // 2),
            **NOT_READY,
            **FAR_BEHIND,
        },
        OF_RISK,
        "Service trading/risk is seconds behind its inputs, because of the handler Risk.check.",
    ),
    (
        # Two verdicts alternate.
        "SequencerServiceSlow",
        {
            **verdict("slowing_handler", **CHECK),
            member("verdict", kind="slowing_handler", **CHECK): "1 stale " * (STEPS // 2),
            member("verdict", kind="growing_backlog", **CHECK): "stale 1 " * (STEPS // 2),
            **verdict("slowing_handler", service="risk", handler="Risk.fill"),
        },
        OF_RISK,
        "Service trading/risk is slowing down or near its limit, because of the handler Risk.check and the handler "
        "Risk.fill.",
    ),
    (
        "SequencerStateGrowing",
        verdict("growing_state", service="risk"),
        OF_RISK,
        "The memory of service trading/risk grows steadily.",
    ),
    (
        "SequencerReplicaSlow",
        {
            **verdict("slow_replica", service="risk", replica="1"),
            replica("lag_bytes", "1"): always(2_097_152),
            replica("is_ready", "1"): always(0),
            **changed("Ready", "ReplicasNotReady", 0, *RISK),
        },
        {**OF_RISK, "replica": "1"},
        "Replica 1 of trading/risk is behind the others, or much slower.",
    ),
    (
        "SequencerGatewayInactive",
        {
            gateway("state", state="active"): always(0),
            **changed("Ready", "ReplicasNotReady", 0, *WEB),
            **changed("Available", "NothingAnswers", 0, *WEB),
        },
        {"namespace": "trading", "group": "web"},
        "The gateways trading/web run, but none is active, so clients are not served.",
    ),
    (
        # A replica of an earlier release sends no samples.
        "SequencerReplicaLags",
        {
            member("replica_behind_seconds", service="risk", replica="1"): None,
            replica("lag_bytes", "1"): always(2_097_152),
            replica("is_ready", "1"): always(0),
            **changed("Ready", "ReplicasNotReady", 0, *RISK),
        },
        {**SERVICE, "replica": "1"},
        "Replica 1 of trading/risk is 2MiB behind the log.",
    ),
    (
        "SequencerReplicaLags",
        {gateway("lag_bytes", "1"): always(2_097_152)},
        {"namespace": "trading", "service": "web", "replica": "1"},
        "Replica 1 of trading/web is 2MiB behind the log.",
    ),
    (
        "SequencerSaveFails",
        {replica("save_is_failing", "1"): always(1)},
        {"namespace": "trading", "service": "risk", "replica": "1"},
        "Replica 1 of trading/risk cannot save its state.",
    ),
    (
        "SequencerSaveFails",
        {gateway("save_is_failing", "1"): always(1)},
        {"namespace": "trading", "service": "web", "replica": "1"},
        "Replica 1 of trading/web cannot save its state.",
    ),
    (
        "SequencerSaveFails",
        {fix("save_is_failing", "1", ""): always(1)},
        {"namespace": "trading", "service": "fix", "replica": "1"},
        "Replica 1 of trading/fix cannot save its state.",
    ),
    (
        "SequencerReplicaDown",
        changed("Ready", "ImagePullFailed", 0, *RISK),
        SERVICE,
        "A replica of trading/risk is down, and the others answer.",
    ),
    (
        "SequencerCanaryFailed",
        changed("Canary", "Failed", 0, *RISK),
        {"namespace": "trading", "name": "risk"},
        "The new version of service trading/risk has failed, and will not be promoted.",
    ),
]
