"""Cases of the alerts for members, backups and the operator."""

from support.alert_cases import CLUSTER, OF_CLUSTER, RISK, Case
from support.alert_series import (
    STEPS,
    always,
    changed,
    condition,
    healthy,
    member,
    resource,
    series,
    verdict,
)

CASES: list[Case] = [
    (
        "SequencerNoLeader",
        {member("admits"): always(0), member("is_caught_up"): always(0)},
        CLUSTER,
        "Cluster trading/main accepts no messages: it has no leader, or is fenced.",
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
        "Cluster trading/main accepts no messages: it has no leader, or is fenced.",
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
        "SequencerBackupDamaged",
        {series("sequencer_backup_damaged_objects", sequencer_cluster="main", store="s3://a"): always(1)},
        CLUSTER,
        "The backup of cluster trading/main has damaged objects.",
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
        "The archiver of cluster trading/main fails at retention, so a store keeps growing, or is not checked.",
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
