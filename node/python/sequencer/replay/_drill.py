"""Tests the backup of a service: fetches a snapshot, and replays the log after it directly from the stores."""

import math
import tempfile
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from sequencer._problems import Problem, Step
from sequencer._system import _paths
from sequencer.errors import ConfigError, FailedError
from sequencer.replay._service_replay import ServiceReplay, replay_service
from sequencer.replay._stored_log import StoredLog
from sequencer.state_machine import BadInputPolicy
from sequencer.state_machine.versions import LogVersion
from sequencer.types import Position, service_id

if TYPE_CHECKING:
    from sequencer.backup import BackupStores
    from sequencer.object_store import ObjectStore


def run_drill(
    stores: BackupStores,
    machines: Sequence[str],
    *,
    service: str,
    version: int | None = None,
    cluster: str | None = None,
    scratch: Path | None = None,
    bad_input: BadInputPolicy = BadInputPolicy.SKIP,
    previous: Sequence[str] = (),
    all_epochs: bool = False,
    on_progress: Callable[[str, int, int], None] = lambda _step, _done, _whole: None,
) -> ServiceReplay:
    """Check that the core and one service can be restored, and compare the service's code with the stored log.

    The replay begins where a restored replica would, but one state earlier: at the second newest stored snapshot, or at
    the base of the service, or at the start of the log. The drill has passed if `report.is_equal` of the result is
    true.

    Args:
        machines: Classes as MODULE:CLASS, in the order of the service.
        service: Name of the service.
        version: Version of this code. None for 1, which must then still be the active version.
        cluster: UUID of the stored cluster; may be None if the stores contain only one.
        scratch: Parent directory for the fetched snapshot, which is deleted afterwards; None for the temporary one.
        all_epochs: Begin at the start of the stored log, and replay each epoch for which code is given.
        on_progress: Called with the step (`core`, `survey` or `replay`), the bytes done, and all bytes.
        bad_input, previous: As for `replay_service`.

    Raises:
        FailedError: The replay found no difference, but proves nothing: it had nothing to compare, or not the epoch
            that a restore needs.
        SequencerError: The core or the service cannot be restored to the end of the stored log.
    """
    # The libraries of the stores load slowly, and other replays do not need them.
    from sequencer.backup import LogPoint, StoredCluster, fetch_older_snapshot, only_cluster

    if scratch is not None and not _paths.is_dir(scratch):
        raise ConfigError(f"{scratch} is not a directory.", path="--scratch")
    tested, places = version or 1, stores.stores
    cluster = cluster or only_cluster(places)
    stored = StoredCluster(places, cluster, is_ignored=lambda other: other != service)
    core = stored.state_at(LogPoint(), partial(on_progress, "core"), reads_all=False)
    number, since = service_id(service), None
    if not all_epochs and (base := core.bases().get(number)) is not None:
        # The epochs of a version that was replaced lie before the base.
        since = Position(base[0]) if LogVersion.read(base[2]).runner == tested else None
    with tempfile.TemporaryDirectory(prefix="sequencer-drill-", dir=scratch) as folder:
        state, begin = Path(folder), None
        if not all_epochs:
            begin = fetch_older_snapshot(places, cluster, state, service=number, version=tested, base=since)
        log = StoredLog(stores.urls, cluster=cluster, environment=places[0].environment)
        first = log.earlier.first()
        if begin is None and number not in core.bases() and first > 0:
            if all_epochs:
                why = "but --all-epochs needs it from 0 on"
                advice = Step(f"Omit that option, to begin at a snapshot of {service}.")
            else:
                why = f"and the drill has no snapshot of version {tested} of {service} after that"
                advice = Step("Take one with {command}.", "service snapshot")
            text = f"The stored log begins at {first}, {why}."
            raise Problem("log_not_stored", text, {"first": first}, (advice,)).error(
                ConfigError, path="service"
            )
        start = begin or since or first
        jumps = [(end, restart) for end, restart in _jumps(places, cluster) if start <= end]

        def bytes_before(position: int) -> int:
            return max(
                0, position - start - sum(restart - end for end, restart in jumps if restart <= position)
            )

        found = replay_service(
            log,
            machines,
            service=service,
            version=tested,
            begin=begin,
            since=since,
            state=None if begin is None else state,
            bad_input=bad_input,
            previous=previous,
            on_progress=lambda step, position: on_progress(
                step, bytes_before(position), bytes_before(log.committed)
            ),
        )
    found.check_compared()
    if found.report.is_equal and version is None and not found.is_active:
        text = f"Version 1 of {service} is no longer active, so this says nothing about a restore."
        step = Step("Run the drill with the code of the active version, and name it with --version.")
        raise Problem("not_compared", text, {"service": service}, (step,)).error(FailedError)
    last = found.report.epochs[-1] if found.report.epochs else None
    if found.report.is_equal and last is not None and last.runner == tested and not last.is_own:
        text = f"Epoch {last.epoch} of {service} is the one that a restore needs, but it was not compared."
        step = Step(f"Name the code that the replicas of version {tested} have with --previous.")
        raise Problem("not_compared", text, {"service": service}, (step,)).error(FailedError)
    return found


def _jumps(stores: Sequence[ObjectStore], cluster: str) -> Iterator[tuple[int, int]]:
    """Yield the ranges of positions that restores have left without frames, newest first."""
    from sequencer.backup import read_origin

    limit = math.inf
    while origin := next(filter(None, (read_origin(store, cluster) for store in stores)), None):
        if origin.start <= limit:
            yield origin.position, origin.start
        cluster, limit = origin.cluster, min(limit, origin.position)
