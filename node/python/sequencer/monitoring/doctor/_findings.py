"""The result of a diagnosis, and the phrases that its findings share."""

from collections.abc import Iterable, Sequence
from enum import StrEnum

from msgspec import Struct

from sequencer._problems import Step, as_sentences, in_shell


class Check(StrEnum):
    """One subject of a diagnosis."""

    CONNECTION = "connection"
    """Admin endpoints and log ports of all members, credentials, leader and majority."""
    CERTIFICATES = "certificates"
    """Validity, CA and identity of the certificates of this program and of the nodes."""
    VERSIONS = "versions"
    """Releases of this program and of the nodes, the cluster version, and what prevents an upgrade."""
    CLOCKS = "clocks"
    """Wall clocks of this host and of the nodes, and the time of the log."""
    DISKS = "disks"
    """Free space, growth of the log, and syncs."""
    STORES = "stores"
    """Whether the object stores have the log of this cluster, and how far they lag."""
    SERVICES = "services"
    """Whether each service answers, and keeps up with its inputs; and whether a gateway reports trouble."""
    READERS = "readers"
    """Whether each reader runs, and keeps up with the log."""


class Verdict(StrEnum):
    """Result of a check, from the best to the worst."""

    OK = "ok"
    """It was checked, and holds."""
    NOTE = "note"
    """Nothing is broken, but a choice is worth knowing, such as that the cluster has no backup."""
    UNKNOWN = "unknown"
    """It could not be checked."""
    WARNING = "warning"
    """The cluster works, but needs attention before it stops doing so."""
    FAILED = "failed"
    """Something does not work."""

    @property
    def holds(self) -> bool:
        """Whether a cluster with this verdict counts as healthy."""
        return self in (Verdict.OK, Verdict.NOTE)


class Finding(Struct, frozen=True):
    """One statement of a diagnosis.

    Attributes:
        verdict: How serious it is.
        code: Name of this kind of finding, for programs, such as `member_down`.
        text: What was found, and where.
        advice: What to do; empty if nothing is needed. It may have several lines.
        checks: The checks that it concerns.
        steps: The advice for programs: each step has a `purpose`, and may have a `command` with `arguments`.
    """

    verdict: Verdict
    code: str
    text: str
    advice: str = ""
    checks: tuple[Check, ...] = ()
    steps: tuple[Step, ...] = ()


def advised(verdict: Verdict, code: str, text: str, *lines: Sequence[Step], options: str) -> Finding:
    """Return a finding whose advice has these lines of steps; `options` select the cluster in its commands."""
    advice = "\n".join(as_sentences(line, in_shell(options)) for line in lines)
    return Finding(verdict, code, text, advice, steps=tuple(step for line in lines for step in line))


class Diagnosis(Struct, frozen=True, kw_only=True):
    """Result of `diagnose`, as `sequencer doctor -o json` prints it.

    Attributes:
        cluster: UUID of the cluster; None if it is unknown.
        is_healthy: Whether every check has run and holds.
        checks: The worst verdict of each check.
        findings: All findings, in the order of the checks.
    """

    cluster: str | None
    is_healthy: bool
    checks: dict[Check, Verdict]
    findings: tuple[Finding, ...]


def listed(words: Iterable[object]) -> str:
    """Return `a`, `a and b`, or `a, b and c`."""
    *first, last = map(str, words)
    return f"{', '.join(first)} and {last}" if first else last


def nodes_text(ids: Iterable[int]) -> str:
    """Return `node 1`, or `nodes 1 and 2`."""
    found = sorted(set(ids))
    return f"{'node' if len(found) == 1 else 'nodes'} {listed(found)}"
