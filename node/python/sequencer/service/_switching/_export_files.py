"""Encodes one export, and writes it to a file. Any failure becomes the `problem` of its record.

A part of a chain that is too large for the log gets no file: its upload encodes the clones again. The system would
write such a file to the disk in one burst, and a node on that disk could sync nothing meanwhile.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import Executor
from itertools import chain
from pathlib import Path
from typing import Final

from msgspec.structs import replace

from sequencer._records._switch_records import LOG_EXPORT_BYTES_MAX, Exported, ExportPlace
from sequencer._system._background import give_way, in_background
from sequencer._text._quotes import describe_exception
from sequencer.backup import hash_of
from sequencer.environment import Clock
from sequencer.errors import FailedError, SequencerError
from sequencer.hosting.exports import place_for
from sequencer.service._native_kernel import NativeKernel
from sequencer.service._switching._export_delivery import failed
from sequencer.state_machine import Kernel
from sequencer.state_machine._codec._pieces import Piece
from sequencer.state_machine._links import EncodedExport
from sequencer.state_machine._row_migrations import Lowered
from sequencer.state_machine.exports import Query, read_export

type Amend = Callable[[bytes], bytes]
"""Completes the export of a state that was computed again after a divergence."""
type Encode = Callable[[Callable[[], object]], EncodedExport]
"""Encodes an export, given a function to call now and then."""
_PIECE_BYTES_MIN: Final = 512 << 10


def complete_export(
    kernel: Kernel | NativeKernel,
    version: int,
    queries: Sequence[Query],
    amend: Amend | None,
    known: Lowered,
) -> Iterable[Piece]:
    """Encode an export that is no link; `known` gets the tables that functions have converted for it."""
    if isinstance(kernel, Kernel) and amend is None:
        return kernel._draft_export(version, queries, known=known).pieces()
    return [(amend or bytes)(kernel.export(version, queries))]


def checked(data: bytes, restore: Callable[[memoryview], Kernel | NativeKernel]) -> bytes:
    """Return an export, if a replica gets the same state from it.

    Raises:
        FailedError: It does not.
    """
    export = read_export(data)
    kernel, version = restore(export.state), export.for_version
    again = (
        kernel._draft_export(version).export
        if isinstance(kernel, Kernel)
        else read_export(kernel.export(version))
    )
    if again.digest != export.digest:
        raise FailedError("the state that is restored from the export differs from the exported one")
    return data


def reason_of(error: Exception) -> str:
    """Return an error as the problem of an export."""
    return str(error) if isinstance(error, SequencerError) else describe_exception(error)


class _Paced:
    """The pieces of an export, for a thread that shares the interpreter with the replica."""

    def __init__(self, encoded: EncodedExport, check: Callable[[], object]) -> None:
        self._encoded, self._check = encoded, check
        self.needs_file = encoded.rows_bytes <= LOG_EXPORT_BYTES_MAX

    def __iter__(self) -> Iterator[Piece]:
        # Each write gives the interpreter away, and getting it back takes longer than the work for a small piece.
        small = bytearray()
        for piece in self._encoded:
            small += piece
            if len(small) >= _PIECE_BYTES_MIN:
                self._check()
                yield bytes(small)
                small.clear()
        yield bytes(small)


def _describe(pieces: Iterable[Piece], write: Callable[[Piece], int]) -> tuple[int, int]:
    """Pass pieces on, and return their size and hash."""
    sizes: list[int] = []

    def written(piece: Piece) -> Piece:
        sizes.append(write(piece))
        return piece

    found = hash_of(map(written, pieces))
    return sum(sizes), found


class ExportWriter:
    """Writes the exports of one replica. Any thread may use it."""

    def __init__(self, clock: Clock, *, has_stores: bool) -> None:
        self._clock, self._has_stores = clock, has_stores

    def write(
        self, place: Exported, path: Path, make: Callable[[], Iterable[Piece]], *, is_chained: bool = False
    ) -> Exported:
        """Make an export, write it to a file, and return its record. The first piece must have the header."""
        began_s = self._clock.monotonic()
        try:
            pieces = iter(made := make())
            export = read_export(first := next(pieces))
            try:
                if isinstance(made, _Paced) and not made.needs_file:
                    size, found = _describe(chain([first], pieces), len)
                else:
                    with path.open("wb") as file:
                        size, found = _describe(chain([first], pieces), file.write)
            except OSError as error:
                return failed(
                    place, f"{path} cannot be written: {error.strerror}. Make room there, and try again"
                )
            where = ExportPlace.STORE if is_chained else place_for(size, has_stores=self._has_stores)
        except Exception as error:  # noqa: BLE001  # the code of a conversion must not end the active version
            return failed(place, reason_of(error))
        seconds_ns = round((self._clock.monotonic() - began_s) * 1e9)
        return replace(
            place, k=export.k, digest=export.digest, size=size, hash=found, place=where, seconds_ns=seconds_ns
        )


class ExportInThread:
    """A part of a chain that an executor writes.

    Attributes:
        future: Its record.
        unfiled: Pieces for the upload, if the thread writes no file. The thread sets this before `future` is done.
    """

    def __init__(
        self,
        writer: ExportWriter,
        executor: Executor,
        place: Exported,
        path: Path,
        encode: Encode,
    ) -> None:
        self.path, self._encode, self._is_cancelled = path, encode, False
        self.unfiled: Iterable[Piece] | None = None
        self.future = executor.submit(in_background(writer.write), place, path, self._pieces, is_chained=True)

    def cancel(self) -> None:
        """End the work soon, and then delete the file."""
        self._is_cancelled = True
        self.future.add_done_callback(lambda _: self.path.unlink(missing_ok=True))

    def _pieces(self) -> _Paced:
        encoded = self._encode(self._pause)
        paced = _Paced(encoded, self._end_if_cancelled)
        # That one does not refer to this object, so the clones go as soon as the upload has ended.
        self.unfiled = None if paced.needs_file else _Paced(encoded, tuple)
        return paced

    def _pause(self) -> None:
        give_way()
        self._end_if_cancelled()

    def _end_if_cancelled(self) -> None:
        if self._is_cancelled:
            raise FailedError("the export is not needed any more")
