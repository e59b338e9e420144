"""The situations in which each alert must fire: its name, the changed series, its labels, and its summary."""

from support.alert_series import (
    REPLICAS,
    STEPS,
    UNKNOWN_RESULTS,
    always,
    changed,
    condition,
    fix,
    gateway,
    healthy,
    http,
    member,
    replica,
    resource,
    series,
    verdict,
)

CLUSTER = {"namespace": "trading", "sequencer_cluster": "main"}
SERVICE = {"namespace": "trading", "service": "risk"}
OF_CLUSTER = {"kind": "SequencerCluster", "namespace": "trading", "name": "main"}
RISK = ("StateMachineService", "risk")
WEB = ("StateMachineService", "web")
Changes = dict[str, str | None]
"""Samples of changed series by name; None removes a series."""
OF_RISK = {**CLUSTER, "service": "risk"}
CHECK = {"service": "risk", "handler": "Risk.check"}
OF_REPORT = {**CLUSTER, "reader": "report"}
OF_FIX = {"namespace": "trading", "group": "fix"}
OF_ACME = {**OF_FIX, "session": "acme"}
NOT_READY: Changes = {
    **{replica("is_ready", one): always(0) for one in REPLICAS},
    **changed("Ready", "ReplicasNotReady", 0, *RISK),
    **changed("Available", "NothingAnswers", 0, *RISK),
}
FAR_BEHIND: Changes = {replica("lag_bytes", one): always(2_097_152) for one in REPLICAS}

CASES: list[tuple[str, Changes, dict[str, str], str]] = [
    (
        "SequencerNoLeader",
        {member("admits"): always(0), member("is_caught_up"): always(0)},
        CLUSTER,
        "Cluster trading/main has no leader and accepts no messages.",
    ),
    (
        # No member runs, so only the operator knows.
        "SequencerNoLeader",
        {
            **{name: None for name in healthy() if 'pod="main-' in name},
            **changed("Ready", "MembersUnwell", 0),
            **changed("Available", "NotServing", 0),
            **changed("QuorumLost", "TooFewMembers", 1),
        },
        CLUSTER,
        "Cluster trading/main has no leader and accepts no messages.",
    ),
    (
        "SequencerMemberDown",
        {
            **{name: None for name in healthy() if 'pod="main-3-0"' in name},
            **{member("member_is_connected", one, member="3", role="voter"): always(0) for one in ("1", "2")},
            **changed("Ready", "MembersUnwell", 0),
        },
        {**CLUSTER, "member": "3"},
        "Member 3 of cluster trading/main is down.",
    ),
    (
        "SequencerMemberUnhealthy",
        {member("is_caught_up", "2"): always(0), **changed("Ready", "MembersUnwell", 0)},
        CLUSTER,
        "A member of cluster trading/main runs, but does not catch up or is not healthy.",
    ),
    (
        "SequencerLogHeld",
        {
            member("disk_is_filling"): always(1),
            **verdict("disk_filling"),
            member("log_held_bytes", kind="service", holder="risk"): always(9_437_184),
        },
        {**CLUSTER, "kind": "service", "holder": "risk"},
        "The log of cluster trading/main fills the disks, because the service risk needs 9MiB of it.",
    ),
    (
        "SequencerDiskFilling",
        {member("disk_is_filling"): always(1), **verdict("disk_filling")},
        {**CLUSTER, "pod": "main-1-0"},
        "The log of cluster trading/main will fill the disk of member main-1-0.",
    ),
    (
        # Only the trend shows it.
        "SequencerDiskFilling",
        verdict("disk_filling", number="2"),
        {**CLUSTER, "pod": "main-2-0"},
        "The log of cluster trading/main will fill the disk of member main-2-0.",
    ),
    (
        "SequencerDiskFull",
        {member("disk_is_low", "2"): always(1), **verdict("disk_filling", 2, "2")},
        {**CLUSTER, "pod": "main-2-0"},
        "The disk of member main-2-0 of cluster trading/main is full up to its reserve.",
    ),
    (
        "SequencerClockOff",
        {member("clock_held_back_seconds", "1"): always(60), **verdict("clock_off")},
        CLUSTER,
        "The timestamps in the log of cluster trading/main differ from the leader's clock by more than 5 s.",
    ),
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
    (
        "SequencerReaderStopped",
        {member("reader_verdict", kind="reader_stopped", reader="report"): always(2)},
        OF_REPORT,
        "Reader trading/report has stopped, and waits for a person.",
    ),
    (
        # Its process starts and fails again and again.
        "SequencerReaderAbsent",
        {
            member("reader_verdict", kind="reader_absent", reader="report"): "2 stale " * (STEPS // 2),
            member("reader_verdict_is_unknown", reader="report"): "0 1 " * (STEPS // 2),
        },
        OF_REPORT,
        "Reader trading/report has no active instance that reports.",
    ),
    (
        "SequencerReaderBehind",
        {
            member("reader_verdict", kind="reader_retrying", reader="report"): "1 stale " * (STEPS // 2),
            member("reader_verdict", kind="reader_lagging", reader="report"): "stale 2 " * (STEPS // 2),
        },
        OF_REPORT,
        "Reader trading/report is behind the log, or cannot reach its target.",
    ),
    (
        "SequencerRequestUnanswered",
        {replica("unanswered_request_seconds"): always(901)},
        OF_RISK,
        "A request to service trading/risk has had no answer for 15 minutes.",
    ),
    (
        "SequencerResultsUnknown",
        {UNKNOWN_RESULTS: f"0+1x{STEPS}"},
        {**CLUSTER, "reader": "cards"},
        "Calls of reader trading/cards have had no result in time.",
    ),
    (
        "SequencerHttpFails",
        {http("requests_total", status="503"): f"0+100x{STEPS}"},
        {"namespace": "trading", "gateway": "api"},
        "More than 5 % of the requests to gateway trading/api fail.",
    ),
    (
        "SequencerHttpKeysStale",
        {http("keys_are_stale"): always(1)},
        {"namespace": "trading", "gateway": "api"},
        "Gateway trading/api cannot fetch the keys for tokens.",
    ),
    (
        "SequencerFixSessionInDoubt",
        {**{fix("is_in_doubt", one): always(1) for one in REPLICAS}, fix("is_logged_on"): always(0)},
        OF_ACME,
        "A gateway of trading/fix cannot compute the messages of the FIX session acme, and does not serve it.",
    ),
    (
        "SequencerFixSessionHeld",
        {fix("is_held"): always(1), fix("is_logged_on"): always(0)},
        OF_ACME,
        "The FIX session acme of trading/fix cannot log on until it is released.",
    ),
    (
        "SequencerFixSessionAbsent",
        {fix("is_logged_on"): always(0)},
        OF_ACME,
        "The FIX session acme of trading/fix is not logged on during its hours.",
    ),
    (
        "SequencerFixSessionBehind",
        {fix("unsent_messages"): always(5000)},
        OF_ACME,
        "5000 messages wait for the FIX session acme of trading/fix.",
    ),
    (
        # The first failure of this process.
        "SequencerFixMappingFails",
        {fix("mapping_errors_total"): "_x40 1+0x100"},
        OF_ACME,
        "The mapping of trading/fix has failed for the FIX session acme.",
    ),
    (
        "SequencerFixMappingFails",
        {fix("mapping_errors_total"): "1+0x40 2+0x100"},
        OF_ACME,
        "The mapping of trading/fix has failed for the FIX session acme.",
    ),
    (
        "SequencerFixCannotResend",
        {fix("lacks_messages", "1", one): always(1) for one in ("acme", "closed")},
        {**OF_FIX, "name": "1"},
        "Gateway 1 of trading/fix lacks FIX messages of the day, and cannot resend them.",
    ),
    (
        "SequencerFixReportsDiscarded",
        {fix("discarded_messages"): always(508)},
        OF_ACME,
        "A reset has discarded unsent reports of the FIX session acme of trading/fix.",
    ),
    (
        "SequencerFixConfigIgnored",
        {fix("config_is_ignored", "1", ""): always(1)},
        OF_FIX,
        "A FIX gateway of trading/fix does not use all of its configuration.",
    ),
    (
        "SequencerFixCertificateExpiring",
        {fix("certificate_end_seconds", "1", ""): always(3 * 86_400)},
        OF_FIX,
        "The certificate of the FIX port of trading/fix expires within a week.",
    ),
    (
        "SequencerBackupLate",
        changed("Archiving", "StoreFails", 0),
        CLUSTER,
        "The log of cluster trading/main is not copied to its object stores.",
    ),
    (
        "SequencerBackupIncomplete",
        changed("BackupReady", "SnapshotOverdue", 0),
        {"namespace": "trading", "name": "main"},
        "The backup of cluster trading/main lacks a recent snapshot, so a restore would fail or take long.",
    ),
    (
        "SequencerBackupHasGap",
        {series("sequencer_backup_window_gaps", sequencer_cluster="main", store="s3://a"): f"1 2+0x{STEPS}"},
        CLUSTER,
        "The backup of cluster trading/main has a new gap: it cannot be restored to some points in time.",
    ),
    (
        "SequencerStoreCannotCatchUp",
        {
            series(
                "sequencer_backup_upkeep_is_failing",
                sequencer_cluster="main",
                store="s3://a",
                task="catching up",
            ): always(1)
        },
        CLUSTER,
        "A store of cluster trading/main cannot get what it has missed of a restore.",
    ),
    (
        "SequencerBackupUpkeepFailing",
        {
            series(
                "sequencer_backup_upkeep_is_failing", sequencer_cluster="main", store="s3://a", task=task
            ): always(1)
            for task in ("retention", "thinning")
        },
        {**CLUSTER, "task": "retention"},
        "The archiver of cluster trading/main fails at retention, so a store keeps growing.",
    ),
    (
        "SequencerDrillFailed",
        changed("BackupVerified", "DrillFailed", 0, *RISK),
        {"namespace": "trading", "name": "risk"},
        "The last test of the backup of service trading/risk has failed.",
    ),
    (
        "SequencerOperatorDown",
        {series("sequencer_operator_is_holder", pod="operator-a"): always(0)},
        {},
        "No operator is active, so nobody replaces failed pods or applies changes.",
    ),
    (
        "SequencerNotReconciled",
        {resource("unreconciled_seconds"): always(720)},
        OF_CLUSTER,
        "The operator has failed to reconcile SequencerCluster trading/main for 12m 0s.",
    ),
    (
        "SequencerChangesRefused",
        {**changed("ChangesApplied", "QuotaExceeded", 0), resource("unreconciled_seconds"): always(720)},
        OF_CLUSTER,
        "The API server refuses the operator's changes for SequencerCluster trading/main.",
    ),
    (
        "SequencerRestartStuck",
        {
            **changed("Progressing", "Restarting", 1),
            **changed("Ready", "MembersUnwell", 0),
            member("is_caught_up", "2"): always(0),
            resource("unchanged_seconds"): always(1200),
        },
        OF_CLUSTER,
        "The rolling restart of SequencerCluster trading/main has not advanced for 20m 0s.",
    ),
    (
        "SequencerCertificatesExpiring",
        {**condition("CertificatesValid", "Expiring", 0)},
        OF_CLUSTER,
        "Certificates of cluster trading/main are not being renewed.",
    ),
    (
        "SequencerStoreFillsDisks",
        {
            member("disk_free_bytes"): always(7_200_000),
            member("store_held_bytes", store="s3://west"): f"0+30000x{STEPS}",
        },
        {**CLUSTER, "store": "s3://west"},
        "Cluster trading/main keeps its log for s3://west, which fills its disks within 2h 0m 0s.",
    ),
    (
        "SequencerSecondaryBehind",
        {
            member("secondary_loss_seconds", store="s3://west"): always(600),
            member("secondary_is_restorable", store="s3://west"): always(0),
        },
        {**CLUSTER, "store": "s3://west"},
        "A failover to trading/main from s3://west could lose the last 10m 0s.",
    ),
    (
        # No replica has proved this service.
        "SequencerSecondaryNotReady",
        {member("secondary_service_version", service="risk"): always(2)},
        CLUSTER,
        "The secondary site trading/main could not take over.",
    ),
    (
        # A condition that no other rule knows.
        "SequencerConditionReported",
        {**condition("Encrypted", "PlainPrograms", 0)},
        {**OF_CLUSTER, "type": "Encrypted"},
        "The condition Encrypted of SequencerCluster trading/main reports a problem.",
    ),
    (
        "SequencerMembersNotScraped",
        {name: None for name in healthy() if 'pod="main-' in name},
        {"namespace": "trading", "name": "main"},
        "Prometheus reads no metrics of the members of cluster trading/main, so most alerts cannot fire for them.",
    ),
]
