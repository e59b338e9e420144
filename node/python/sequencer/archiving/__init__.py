"""The archiver, which copies the log of a cluster to object stores. `run_archiver` runs it.

It reads the log like any other client, and tells the cluster how much is stored. `sequencer.backup` defines what is
stored, and under which names.
"""

from sequencer._records._bodies import activating_bodies, archived_body
from sequencer.archiving._archiver import Archiver
from sequencer.archiving._commit_watch import CommitWatch
from sequencer.archiving._node_log import NodeLog
from sequencer.archiving._process import ArchiverProcess, ArchiverSettings, run_archiver
from sequencer.archiving._reports import REPORT_BYTES, ArchiveReports

__all__ = [
    "REPORT_BYTES",
    "ArchiveReports",
    "Archiver",
    "ArchiverProcess",
    "ArchiverSettings",
    "CommitWatch",
    "NodeLog",
    "activating_bodies",
    "archived_body",
    "run_archiver",
]
