"""Writes a table of the log to a Parquet file, without destroying a file that is no such table.

pyarrow gets open files, because it takes a name with a colon for a URL.
"""

import os
import secrets
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq

from sequencer._system import _paths
from sequencer._system._platform import sync
from sequencer.errors import StorageError
from sequencer.replay._tables import HEAD

_GROUP_BYTES = 32 << 20


def write_parquet(path: Path, batches: pa.RecordBatchReader) -> int:
    """Write all batches, and return the number of rows. An earlier export stays until the new one is complete.

    Raises:
        StorageError: The file exists, and is neither empty nor an earlier export.
        OSError: The file cannot be written.
    """
    if _paths.exists(path) and not _may_replace(path):
        raise StorageError(
            f"{path} exists, and is not an export of the log. Choose another name, or remove it."
        )
    target = Path(os.path.realpath(path))
    incomplete = target.with_name(f".export-{secrets.token_hex(8)}.incomplete")
    group, rows, size = [], 0, 0
    with incomplete.open("xb") as file:
        try:
            with pq.ParquetWriter(file, batches.schema) as writer:
                for batch in batches:
                    group.append(batch)
                    rows, size = rows + len(batch), size + batch.nbytes
                    if size >= _GROUP_BYTES:
                        writer.write_table(pa.Table.from_batches(group))
                        group, size = [], 0
                writer.write_table(pa.Table.from_batches(group, batches.schema))
            file.flush()
            sync(file.fileno())
            incomplete.replace(target)
        finally:
            incomplete.unlink(missing_ok=True)
    return rows


def _may_replace(path: Path) -> bool:
    """Return whether a file is empty, or has the first columns of an export and no metadata of another program."""
    if not _paths.is_file(path):
        return False
    if path.stat().st_size == 0:
        return True
    with path.open("rb") as file:
        try:
            schema = pq.read_schema(file)
        except pa.ArrowException, OSError:
            return False
    return schema.names[: len(HEAD)] == list(HEAD) and not schema.metadata
