"""Observed state of the search for stored clusters; `cluster/search.py` evaluates it."""

from dataclasses import dataclass
from datetime import datetime


@dataclass(frozen=True, kw_only=True)
class SearchPod:
    """The pod that lists the clusters in the object stores."""

    uid: str
    template: str
    """Hash of its question."""
    is_deleting: bool = False
    is_finished: bool = False
    """None of its containers will run again."""
    answer: str | None = None
    """Termination message of its container; None unless that has succeeded."""
    answered_at: datetime | None = None
    trouble: str = ""
    """Why it does not start, or why its last attempt has failed; otherwise empty."""


@dataclass(frozen=True, kw_only=True)
class SearchFacts:
    """What is known about the owners of the backups in the stores."""

    pod: SearchPod | None = None
    others: frozenset[str] = frozenset()
    """UUIDs of the clusters that Kubernetes has a record of under another name. They may share a store."""
