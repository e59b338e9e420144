"""Replays a service whose code is named as on the command line, and chooses what the caller leaves open."""

from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Literal

from sequencer._problems import Problem, Step
from sequencer.errors import ConfigError, FailedError
from sequencer.hosting.snapshots import Snapshot
from sequencer.replay._log_history import LogHistory
from sequencer.replay._native_replay import AnyKernel
from sequencer.replay._replayer import Replayer
from sequencer.replay._report import ReplayReport
from sequencer.replay._scope import Watcher
from sequencer.replay._start_point import choose_snapshot, read_snapshots, stored_snapshot
from sequencer.service import load_machines
from sequencer.service.machine_loader import default_name
from sequencer.service.previous_code import load_previous
from sequencer.state_machine import BadInputPolicy
from sequencer.types import Position, parse_service, service_id


@dataclass(frozen=True)
class ServiceReplay:
    """Result of `replay_service`.

    Attributes:
        name: Name of the service, or its id as text.
        report: What was compared, and the first difference.
        kernel: The state machines, with their state at the end of the replay. If the code could not convert the first
            state, they are new.
    """

    name: str
    report: ReplayReport
    kernel: AnyKernel

    @property
    def is_active(self) -> bool:
        """Whether the last epoch of the log was compared."""
        return not self.report.epochs or self.report.epochs[-1].is_own

    def check_compared(self) -> None:
        """Raise a `FailedError` if the absence of differences proves nothing, because too little was compared."""
        report = self.report
        if report.is_equal and not report.is_end_compared:
            text = (
                f"The outputs for the last inputs before {report.end} were not compared: the log that can be read "
                f"soon behind that position does not show that {self.name} has got past it."
            )
            step = Step("Omit --to, or choose a position before an input that the service has answered.")
            raise Problem("not_compared", text, {"service": self.name}, (step,)).error(FailedError)
        has_shadow = report.shadow is not None and report.shadow.causes > 0
        if report.is_equal and report.outputs == 0 and report.digests == 0 and not has_shadow:
            text = (
                f"Nothing was compared: from {report.compared_from} to {report.end}, the log contains no outputs of "
                f"version {report.version} of {self.name}."
            )
            step = Step("Select another version with --version, or compare with other versions by --shadow.")
            facts = {"service": self.name, "messages": report.messages}
            raise Problem("not_compared", text, facts, (step,)).error(FailedError)


def replay_service(
    log: LogHistory,
    machines: Sequence[str],
    *,
    service: str | None = None,
    version: int | None = None,
    default_version: int = 1,
    begin: int | None = None,
    until: int | None = None,
    since: int | None = None,
    state: Path | None = None,
    snapshot_at_most: int | None = None,
    stored_snapshots: bool | Literal["nearest"] = False,
    bad_input: BadInputPolicy = BadInputPolicy.SKIP,
    previous: Sequence[str] = (),
    shadow: bool = False,
    digests: bool = True,
    on_progress: Watcher = lambda _step, _position: None,
) -> ServiceReplay:
    """Load state machines, run a log through them, and compare their outputs with it, as `sequencer replay` does.

    Args:
        machines: Classes as MODULE:CLASS, in the order of the service.
        service: Name or id. The default is the only service in the log, or the one named after the first class.
        version: Version whose outputs are compared. The default is that of the snapshot, or else `default_version`.
        begin: First position to compare.
        until: Position at which the replay ends; None for the end of the log.
        since: As for `Replayer.run`.
        state: State directory of a replica, whose snapshots may shorten the replay; see `choose_snapshot`.
        snapshot_at_most: Latest position of such a snapshot; the default is `begin`.
        stored_snapshots: Without `state`, use a snapshot in the stores if the start of the log is missing. With
            `nearest`, prefer the newest one of this version at or before `snapshot_at_most` in any case.
        previous: Code of other versions, as VERSION=DIRECTORY.
        on_progress: Called with the step (`services`, `survey` or `replay`), and the position reached.
        bad_input, shadow, digests: As for `Replayer`.

    Raises:
        ConfigError: A class cannot be loaded, or the service is not clear. Otherwise as `Replayer.run`.
    """
    classes = load_machines(list(machines))
    end = None if until is None else Position(until)
    if service is None:
        number, name = _choose_service(log, end, default_name(classes), state, on_progress)
    else:
        number, name = parse_service(service), service
    latest = begin if snapshot_at_most is None else snapshot_at_most
    at_most = None if latest is None else Position(latest)

    def run(snapshot: Snapshot | None) -> ServiceReplay:
        replayer = Replayer(
            classes,
            service=number,
            version=version or (default_version if snapshot is None else snapshot.head.version),
            name=name,
            bad_input=bad_input,
            digests=digests,
            shadow=shadow,
            previous=load_previous(previous, machines),
        )
        kernels: list[AnyKernel] = []
        report = replayer.run(
            log,
            snapshot=None if snapshot is None else snapshot.kernel,
            since=None if since is None else Position(since),
            until=end,
            compare_from=None if begin is None else Position(begin),
            on_progress=on_progress,
            on_end=kernels.append,
        )
        return ServiceReplay(name, report, kernels[0] if kernels else replayer.blank_kernel())

    if state is not None:
        return run(choose_snapshot(state, log, service=number, at_most=at_most))
    if stored_snapshots == "nearest" and at_most is not None:
        own = version or default_version
        if nearest := stored_snapshot(log, service=number, version=own, at_most=at_most, is_oldest=False):
            return run(nearest)
    if not stored_snapshots or log.earlier.first() == 0:
        return run(None)
    stored = partial(stored_snapshot, log, service=number, version=version)
    if at_most is not None:
        return run(stored(at_most=at_most, is_oldest=False))
    try:
        # An export may be older than all snapshots.
        return run(None)
    except ConfigError as error:
        last = log.committed if end is None else end
        if error.path != "from" or (oldest := stored(at_most=last, is_oldest=True)) is None:
            raise
    return run(oldest)


def _choose_service(
    log: LogHistory, until: Position | None, expected: str, state: Path | None, watch: Watcher
) -> tuple[int, str]:
    """Return id and name of the service to replay if the caller names none."""
    if log.start > 0 and state is not None and (snapshots := read_snapshots(state)):
        # The registration may have gone with the start of the log.
        return snapshots[0].head.service, snapshots[0].head.name
    if log.earlier.first() > 0:
        # The replay starts from an export of that service, or says that the start of the log is missing.
        return service_id(expected), expected
    names = log.services(until=until, on_progress=lambda position: watch("services", position))
    if (
        until is not None
        and expected not in names.values()
        and expected in (later := log.services()).values()
    ):
        # A service that was announced has inputs before its registration.
        names = later
    found = [item for item in names.items() if len(names) == 1 or item[1] == expected]
    if len(found) == 1:
        return found[0]
    if names:
        known = ", ".join(sorted(names.values()))
        text = f"The log contains several services, but none is named {expected}. Select one with --service: {known}."
    else:
        text = f"The log {log.place} contains no service registration. Select the service with --service."
    raise ConfigError(text, path="service")
