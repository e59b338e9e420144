"""Backups in object stores: names and formats of what is stored, and the rules for writing and reading it.

Administrators use `BackupStores`. `sequencer.service` stores snapshots here and starts replicas from them,
`sequencer.archiving` stores the log, and `sequencer.object_store` does the transfers.
"""

from sequencer._records._log_piece import LogPiece
from sequencer.backup._activation import StoredActivation
from sequencer.backup._archived_log import ArchivedLog
from sequencer.backup._branches import branch_off, newest_parts
from sequencer.backup._core_log import core_state_at, newest_state
from sequencer.backup._core_states import CoreStates
from sequencer.backup._encryption import Encrypted
from sequencer.backup._exports import export_name, hash_of
from sequencer.backup._family import without_skipped
from sequencer.backup._fetching import (
    FetchedLog,
    fetch_log,
    fetch_older_snapshot,
    fetch_snapshot_within,
    fetch_snapshots,
    snapshot_folder,
)
from sequencer.backup._keys import KeyUse
from sequencer.backup._log_archive import LogArchive, log_archives
from sequencer.backup._log_parts import LogPart, chain_from, unbroken_runs
from sequencer.backup._merging import Merger
from sequencer.backup._notes import Cut, read_cut
from sequencer.backup._origin import Origin, line_of, read_origin
from sequencer.backup._points import LogPoint, time_of, write_time
from sequencer.backup._repair import Repair, Span, repair_log
from sequencer.backup._replacement import forget_replacement, replacement_of
from sequencer.backup._restorable import StoredCluster
from sequencer.backup._restoring import Restored, describe_losses, only_cluster, restore_cluster
from sequencer.backup._retention import Retention
from sequencer.backup._snapshots import SnapshotFacts, SnapshotStore, StoredSnapshot, snapshot_stores
from sequencer.backup._store_names import store_name
from sequencer.backup._stores import BackupStores, DeletedSnapshot, FetchedBackup, Repaired, StoredRange
from sequencer.backup._summary import Summary, summarize
from sequencer.backup._thinning import Thinner
from sequencer.backup._verification import LogCheck, SnapshotCopy, Verification
from sequencer.backup._window import RestorableRange, ServiceWindow, Window

__all__ = [
    "ArchivedLog",
    "BackupStores",
    "CoreStates",
    "Cut",
    "DeletedSnapshot",
    "Encrypted",
    "FetchedBackup",
    "FetchedLog",
    "KeyUse",
    "LogArchive",
    "LogCheck",
    "LogPart",
    "LogPiece",
    "LogPoint",
    "Merger",
    "Origin",
    "Repair",
    "Repaired",
    "RestorableRange",
    "Restored",
    "Retention",
    "ServiceWindow",
    "SnapshotCopy",
    "SnapshotFacts",
    "SnapshotStore",
    "Span",
    "StoredActivation",
    "StoredCluster",
    "StoredRange",
    "StoredSnapshot",
    "Summary",
    "Thinner",
    "Verification",
    "Window",
    "branch_off",
    "chain_from",
    "core_state_at",
    "describe_losses",
    "export_name",
    "fetch_log",
    "fetch_older_snapshot",
    "fetch_snapshot_within",
    "fetch_snapshots",
    "forget_replacement",
    "hash_of",
    "line_of",
    "log_archives",
    "newest_parts",
    "newest_state",
    "only_cluster",
    "read_cut",
    "read_origin",
    "repair_log",
    "replacement_of",
    "restore_cluster",
    "snapshot_folder",
    "snapshot_stores",
    "store_name",
    "summarize",
    "time_of",
    "unbroken_runs",
    "without_skipped",
    "write_time",
]
