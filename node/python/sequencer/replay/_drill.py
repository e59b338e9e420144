"""Tests the backup of a service: fetches a snapshot and the log after it, and replays that log."""

import tempfile
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from sequencer.errors import ConfigError, FailedError
from sequencer.replay._recorded_log import RecordedLog
from sequencer.replay._service_replay import ServiceReplay, replay_service
from sequencer.state_machine import BadInputPolicy
from sequencer.types import service_id

if TYPE_CHECKING:
    from sequencer.backup import BackupStores


def run_drill(
    stores: "BackupStores",
    machines: Sequence[str],
    *,
    service: str,
    version: int | None = None,
    cluster: str | None = None,
    scratch: Path | None = None,
    bad_input: BadInputPolicy = BadInputPolicy.SKIP,
    previous: Sequence[str] = (),
    on_progress: Callable[[str, int, int], None] = lambda _step, _done, _whole: None,
) -> ServiceReplay:
    """Check that the core and one service can be restored, and compare the service's code with the stored log.

    The replay begins with the second newest stored snapshot, or at the start of the log. The drill has passed if
    `report.is_equal` of the result is true.

    Args:
        machines: Classes as MODULE:CLASS, in the order of the service.
        service: Name of the service.
        version: Version of this code. None for 1, which must then still be the active version.
        cluster: UUID of the stored cluster; may be None if the stores contain only one.
        scratch: Parent directory for the fetched files, which are deleted afterwards; None for the temporary one.
        on_progress: Called with the step (`core`, `log`, `survey` or `replay`), the bytes done, and all bytes.
        bad_input, previous: As for `replay_service`.

    Raises:
        FailedError: The replay found no difference, but proves nothing: it had nothing to compare, or the version is
            outdated.
        SequencerError: The core or the service cannot be restored to the end of the stored log.
    """
    # The libraries of the stores load slowly, and other replays do not need them.
    from sequencer.backup import LogPoint, StoredCluster, fetch_log, fetch_older_snapshot, only_cluster

    if scratch is not None and not scratch.is_dir():
        raise ConfigError(f"{scratch} is not a directory.", path="--scratch")
    tested, places = version or 1, stores.stores
    cluster = cluster or only_cluster(places)
    stored = StoredCluster(places, cluster, is_ignored=lambda other: other != service)
    stored.state_at(LogPoint(), partial(on_progress, "core"), reads_all=False)
    with tempfile.TemporaryDirectory(prefix="sequencer-drill-", dir=scratch) as folder:
        state, log = Path(folder) / "state", Path(folder) / "fetched"
        begin = fetch_older_snapshot(places, cluster, state, service=service_id(service), version=tested)
        start, end = fetch_log(places, cluster, log, partial(on_progress, "log"), since=begin)
        if begin is None and start > 0:
            raise ConfigError(
                f"The stored log begins at {start}, and there is no snapshot of version {tested} of {service} after "
                "that. Take one with `sequencer service snapshot`.",
                path="service",
            )
        found = replay_service(
            RecordedLog(log),
            machines,
            service=service,
            version=tested,
            begin=begin,
            state=None if begin is None else state,
            bad_input=bad_input,
            previous=previous,
            on_progress=lambda step, position: on_progress(step, position - start, end - start),
        )
    found.check_compared()
    if found.report.is_equal and version is None and not found.is_active:
        raise FailedError(
            f"Version 1 of {service} is no longer active, so this says nothing about a restore. Run the drill with the "
            "code of the active version, and name it with --version."
        )
    return found
