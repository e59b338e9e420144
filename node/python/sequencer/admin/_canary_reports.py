"""Finds the reports of a version's replicas in their state directories, and notices missing ones."""

import time
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from sequencer.cli.service.target import ServiceAccess
from sequencer.errors import FailedError

if TYPE_CHECKING:
    from collections.abc import Sequence

    from sequencer.canary import CanaryReport, Gates
    from sequencer.node.status import ConnectedReplica

LOOK_EVERY_S = 0.1


class Found(NamedTuple):
    """Report of one replica, with its state directory."""

    report: "CanaryReport"
    directory: Path
    age_s: float

    @property
    def is_stale(self) -> bool:
        """Whether the replica has stopped reporting."""
        from sequencer.canary.report_file import AGE_S_MAX

        return self.age_s > AGE_S_MAX


class Replicas(NamedTuple):
    """Replicas of one version of a service, as the options of a command select them.

    Attributes:
        version: None for the newest one that runs.
        state: State directories; None for all in the cluster's directory.
    """

    name: str
    version: int | None
    state: list[Path] | None
    access: ServiceAccess

    def find(self) -> list[Found]:
        """Return their reports, by replica.

        Raises:
            FailedError: There is none, or a directory that the user has named contains none.
        """
        known = [one for place in self.state or self._directories() if (one := self._read(place)) is not None]
        newest = max(known, key=lambda one: (not one.is_stale, one.report.version), default=None)
        chosen = self.version or (0 if newest is None else newest.report.version)
        found = [one for one in known if one.report.version == chosen]
        if not found:
            what = "a new version" if self.version is None else f"version {self.version}"
            raise FailedError(
                f"No replica of {what} of {self.name} runs here. Start one with `sequencer service canary start`, or "
                "name its directory with --state."
            )
        return sorted(found, key=lambda one: one.report.replica)

    def missing(self, found: list[Found], *, is_active: bool, allows_unseen: bool) -> list[str]:
        """Return a sentence for each sign of replicas without a current report.

        Args:
            is_active: Whether the version is the active one.
            allows_unseen: Whether the user accepts replicas whose directories were not read.

        Raises:
            UnavailableError: The nodes in the cluster's directory have no leader.
        """
        reasons = [
            f"replica {one.report.replica} has written its last report {one.age_s:.0f} s ago, so it does not run or "
            "hangs: start it, or name only the other replicas with --state"
            for one in found
            if one.is_stale
        ]
        connected = None if allows_unseen else self._connected()
        if connected is not None and not is_active:
            # A report stays current for some seconds after its replica has ended.
            reasons += [
                f"replica {number} is not connected to the leader: start it, or try again"
                for number in sorted(
                    {one.report.replica for one in found} - {one.replica for one in connected}
                )
            ]
        if allows_unseen:
            return reasons
        advice = (
            "name all state directories with --state, or check the others yourself and pass --allow-unseen"
        )
        declared = max(one.report.replicas for one in found)
        if unseen := sorted(self._unseen(found, connected or (), is_active=is_active)):
            numbers = ", ".join(map(str, unseen))
            reasons.append(f"there is no report of these replicas, which are connected: {numbers}; {advice}")
        elif (count := len({one.report.replica for one in found})) < declared:
            reasons.append(f"there are reports of only {count} of {declared} replicas (--replicas); {advice}")
        return reasons

    def unready(self, found: list[Found], gates: "Gates", *, allows_unseen: bool = False) -> list[str]:
        """Return what prevents a promotion."""
        from sequencer.canary import CanaryState, unmet

        reasons = [
            f"replica {one.report.replica}: {why}" for one in found for why in unmet(one.report, gates)
        ]
        is_active = found[0].report.state in {CanaryState.ACTIVE, CanaryState.RETURNED}
        return reasons + self.missing(found, is_active=is_active, allows_unseen=allows_unseen)

    def _directories(self) -> list[Path]:
        places = (self.access.directory / "services").glob("*")
        return sorted(place for place in places if place.name.startswith(f"{self.name}-"))

    def _read(self, place: Path) -> Found | None:
        from sequencer.canary.report_file import REPORT, read_report

        report = read_report(place / REPORT)
        if report is not None and report.service == self.name:
            return Found(report, place, time.time() - (place / REPORT).stat().st_mtime)
        if self.state:
            raise FailedError(
                f"{place} contains no report of a canary of {self.name}. Check the path, and that the replica runs "
                "with --previous or --recompute."
            )
        return None

    def _connected(self) -> "Sequence[ConnectedReplica] | None":
        """Return the replicas of all versions that are connected to the leader; None if that is unknown."""
        status = self.access.status(self.name)
        return None if status is None else status.connected

    def _unseen(
        self, found: list[Found], connected: "Sequence[ConnectedReplica]", *, is_active: bool
    ) -> set[int]:
        """Return the connected replicas without a report that may belong to this version."""
        numbers = {one.replica for one in connected if one.is_active == is_active}
        numbers -= {one.report.replica for one in found}
        if is_active:
            return numbers
        # The leader says only that they are not active. Default directories are called NAME-VERSION-REPLICA.
        own = f"{self.name}-{found[0].report.version}"
        places = [place.name.rpartition("-") for place in self._directories()]
        others = {number for stem, _, number in places if stem != own}
        others -= {number for stem, _, number in places if stem == own}
        return {number for number in numbers if str(number) not in others}
