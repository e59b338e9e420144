"""Stores the newest snapshot of a replica or gateway from outside its process, whose own store is lost.

Invariant: a snapshot of a service is stored only if its replica is trying to store it too, and so has found its digest
in the log. The state directory is not changed.
"""

from collections.abc import Sequence
from pathlib import Path
from tempfile import TemporaryDirectory

from sequencer._problems import Problem, Step
from sequencer.backup import SnapshotStore
from sequencer.errors import ConfigError, FailedError
from sequencer.hosting.snapshots import SnapshotDirectory, SnapshotHead, list_snapshots, read_head
from sequencer.hosting.uploads import Uploads
from sequencer.object_store import ObjectStore
from sequencer.types import Position


def rescue_snapshot(directory: Path, urls: Sequence[str], *, is_gateway: bool) -> SnapshotHead:
    """Store the snapshot in each of some stores, and return its head. Idempotent.

    Raises:
        ConfigError: No store is given, or the directory of a replica is given as that of a gateway.
        FailedError: The directory has no such snapshot, or a store does not take it.
    """
    if not urls:
        raise ConfigError("No object store is given: use --store.", path="store")
    if is_gateway and SnapshotDirectory(directory).marker_time_ns() is not None:
        raise ConfigError(f"{directory} belongs to a replica. Leave out --of-gateway.", path="gateway")
    path, head = _newest(directory, is_gateway=is_gateway)
    stores = [
        SnapshotStore(ObjectStore(url), cluster=head.cluster, service=head.service, is_gateway=is_gateway)
        for url in urls
    ]
    with TemporaryDirectory() as links:
        uploads = Uploads(
            Path(links), stores, name=head.name, replica=0, spacing_bytes=0 if is_gateway else None
        )
        digest = 0 if is_gateway else head.digest or 0
        if not uploads.add(
            path, Position(head.position), version=head.version, digest=digest, is_required=True
        ):
            raise FailedError(f"{path} was deleted meanwhile. Repeat the command.")
        uploads.finish()
    if uploads.failures:
        raise FailedError(f"The snapshot was not stored. {' '.join(uploads.failures.values())}")
    return head


def _newest(directory: Path, *, is_gateway: bool) -> tuple[Path, SnapshotHead]:
    for path in list_snapshots(directory):
        head = read_head(path)
        if head is not None and (is_gateway or _is_pending(directory, head)):
            return path, head
    if is_gateway:
        text, step = f"{directory} has no snapshot of a gateway.", Step("Try another gateway of the group.")
    else:
        text = f"{directory} has no snapshot that a replica is trying to store."
        how = "Request one with {command}, and repeat this command. For a gateway, add --of-gateway."
        step = Step(how, "service snapshot", ("NAME", "--wait", "0"))
    raise Problem("no_snapshot", text, {"path": str(directory)}, (step,)).error(FailedError)


def _is_pending(directory: Path, head: SnapshotHead) -> bool:
    return bool(head.digest) and any(directory.glob(f"upload-{head.position:020d}-*-{head.digest:016x}"))
