"""Takes one export from its file into the log or the object stores, and then sends its `exported` record.

1. Parts follow each other without waiting for answers, up to a window, and `exported` follows the last one.
2. All replicas of the version try it, and the leader takes the parts of the first. The others begin again if that one
   falls silent. Everybody begins again with a new leader.
3. The first store that has the export counts. If all fail, or none has it after a short wait, it crosses in the log if
   it fits. So stores that are down or hang prevent no rollback.
"""

import contextlib
import logging
import math
from collections.abc import Iterable
from functools import partial
from pathlib import Path
from typing import Final

from msgspec.structs import replace

from sequencer._records._switch_records import (
    LOG_EXPORT_BYTES_MAX,
    PART_BYTES_MAX,
    Exported,
    ExportPart,
    ExportPlace,
)
from sequencer._system._background import SLOWDOWN_MAX
from sequencer.environment import Environment
from sequencer.hosting.exports import ExportStores, ExportUpload
from sequencer.service._file_chores import FileChores
from sequencer.service._leader._leader import Leader, Reply, Request, busy_backoff
from sequencer.service._leader._record_sender import VOTE_AGAIN_S, send_record
from sequencer.service._settings import ServiceSettings
from sequencer.state_machine._codec._pieces import Piece

_LOG = logging.getLogger(__name__)
_WINDOW_PARTS: Final = 20
"""Parts that wait for their answers; a little more than the largest export that always crosses in the log."""
_OTHER_SENDER_S: Final = 2.0
"""Time for which the leader waits for a sender of parts that is silent."""
_STORES_S: Final = 2.0
_STORED_BYTES_PER_S: Final = 10 << 20
"""The stores get that time, plus what the export takes at this rate; the sum is below a switch's least timeout."""


def failed(exported: Exported, problem: str) -> Exported:
    """Return the record that says why an export has failed."""
    return replace(exported, place=ExportPlace.NONE, size=0, hash=0, problem=problem)


class ExportDelivery:
    """One export on its way. Times are in seconds of a monotonic clock.

    Args:
        path: File with the export. It need not exist if the export has no place.
        is_lasting: Whether a switch or the base needs the export.
        is_chained: Whether it is that of a rehearsal with tables, which such an export may continue.
        unfiled: Pieces that the upload reads in place of `path`, if the exporter has written no file.

    Attributes:
        path: As above.
        exported: The record that ends the delivery.
        is_uploading: Whether the record waits for a store.
        votes: Number of times that the leader has counted the record, and has waited for other replicas.
        is_refused: Whether the leader has refused the export for good.
        due_s: Time from which on `turn` sends; infinite while it waits for an answer, or has finished.
    """

    def __init__(
        self,
        leader: Leader,
        settings: ServiceSettings,
        exported: Exported,
        path: Path,
        *,
        stores: ExportStores,
        is_lasting: bool,
        is_chained: bool = False,
        unfiled: Iterable[Piece] | None = None,
        environment: Environment,
    ) -> None:
        self._leader = leader
        self._settings = settings
        self.path = path
        self._clock = environment.clock
        self._began_s = self._clock.monotonic()
        self._is_lasting, self.is_chained = is_lasting or is_chained, is_chained
        slowdown = SLOWDOWN_MAX if is_chained or not is_lasting else 1
        self._stores_s = _STORES_S + slowdown * exported.size / _STORED_BYTES_PER_S
        self._upload: ExportUpload | None = None
        self._asked: dict[int | None, Request] = {}
        """Open requests, by the end of their part; None for the `exported` record."""
        self._sent = self._admitted = 0
        self._is_second = False
        """Whether another replica sends the parts."""
        self._pause = busy_backoff()
        self.votes = 0
        self.is_refused = False
        self.exported = exported
        self.due_s = 0.0
        if exported.place is ExportPlace.STORE:
            self._upload = stores.save(
                unfiled or path, exported, is_lasting=self._is_lasting, is_chained=is_chained
            )
            self.due_s = math.inf
        self.is_uploading = self._upload is not None

    def turn(self, now_s: float, *, wait_s: float = 0.0) -> None:
        """Send what is due, after waiting up to `wait_s` for the upload."""
        if self._upload is not None:
            self._follow(self._upload, wait_s)
        if now_s < self.due_s:
            return
        self.due_s = math.inf
        if self.exported.place is ExportPlace.LOG and not self._is_second:
            try:
                if not self._send_parts():
                    return
            except OSError as error:
                self.exported = failed(self.exported, f"{self.path} cannot be read: {error.strerror}")
        if None not in self._asked:
            self._send(self.exported, None)

    def _follow(self, upload: ExportUpload, wait_s: float) -> None:
        """Choose the place of an export that is meant for the stores."""
        exported = self.exported
        if not self.is_uploading:
            # If the service needs several equal records, the other replicas may have named the store.
            if exported.place is ExportPlace.LOG and upload.is_stored:
                self.exported = replace(exported, place=ExportPlace.STORE)
                self._begin_again(0, 0.0)
            return
        if not upload.is_stored:
            upload.wait(wait_s)
        waited_s, error = self._clock.monotonic() - self._began_s, upload.error
        is_late = waited_s >= self._stores_s
        exported = replace(exported, seconds_ns=exported.seconds_ns + round(waited_s * 1e9))
        if upload.is_stored:
            self.exported = exported
        elif exported.size <= LOG_EXPORT_BYTES_MAX and (error is not None or is_late):
            facts = {"request": exported.request, "waited_s": round(waited_s, 1)}
            _LOG.warning("no store has taken an export, so it crosses in the log", extra={"facts": facts})
            self.exported = replace(exported, place=ExportPlace.LOG)
        elif error is not None:
            self.exported = failed(exported, f"no object store takes the state: {error}")
        else:
            return
        self.is_uploading, self.due_s = False, 0.0

    def _send_parts(self) -> bool:
        """Fill the window; return whether all parts are sent."""
        exported = self.exported
        with self.path.open("rb") as file:
            file.seek(self._sent)
            while len(self._asked) < _WINDOW_PARTS and (data := file.read(PART_BYTES_MAX)):
                part = ExportPart(
                    request=exported.request,
                    replica=exported.replica,
                    hash=exported.hash,
                    offset=self._sent,
                    data=data,
                )
                self._sent += len(data)
                self._send(part, self._sent)
        return self._sent >= exported.size

    def on_part(self, part: ExportPart) -> None:
        """Note a part in the log. Once another replica has sent the last one, the own record may be a missing vote."""
        own = self.exported
        is_last = (part.hash, part.offset + len(part.data)) == (own.hash, own.size)
        if is_last and part.replica != own.replica and not self.is_uploading:
            self._begin_again(0, 0.0)
            self._is_second = True

    def on_leader(self) -> None:
        """End a pause: a new leader knows neither votes nor a sender of parts."""
        if self.due_s < math.inf:
            self.due_s = 0.0

    def _send(self, record: ExportPart | Exported, end: int | None) -> None:
        request = self._asked[end] = Request(self._leader, partial(self._on_reply, end))
        send_record(request, self._settings, record)

    def _on_reply(self, end: int | None, reply: Reply, now_s: float) -> None:
        del self._asked[end]
        refusal = reply.get("refusal")
        if refusal == "export_taken" and end is not None:
            # The record still counts as a vote, if the service needs several.
            self._begin_again(0, now_s)
            self._is_second = True
        elif self._is_second and (
            refusal in {"export_taken", "export_gap"} or reply.get("outcome") == "voted"
        ):
            self._begin_again(0, now_s + _OTHER_SENDER_S)
            self.votes += refusal is None
        elif refusal in {"export_taken", "export_gap"}:
            self._begin_again(0, now_s + self._pause.take())
        elif reply.get("is_retryable"):
            self._begin_again(self._admitted, now_s + self._pause.take())
        elif refusal is not None:
            self.is_refused = True
            facts = {"request": self.exported.request, "why": reply.get("message")}
            _LOG.info("an export is not needed", extra={"facts": facts})
        elif end is not None:
            self._admitted = end
            self._pause.reset()
            if self._sent < self.exported.size:
                self.due_s = now_s
        elif reply.get("outcome") == "voted":
            self.votes, self.due_s = self.votes + 1, now_s + VOTE_AGAIN_S

    def _begin_again(self, offset: int, due_s: float) -> None:
        """Continue at an offset, and ignore the answers to everything that was sent."""
        while self._asked:
            self._asked.popitem()[1].cancel()
        self._sent = self._admitted = offset
        self._is_second, self.due_s = False, due_s

    def discard(self) -> None:
        """Delete the export from the stores, in the background, once its upload has ended."""
        if self._upload is not None:
            self._upload.discard()

    def delete_file(self, chores: FileChores) -> None:
        """Stop, and delete the file. Slower stores still get an export that a switch or the base needs."""
        self._begin_again(0, math.inf)
        if self._upload is not None and self._is_lasting and not self._upload.is_over:
            self._upload.when_over(self._unlink)
        else:
            chores.delete(self.path)

    def _unlink(self) -> None:
        with contextlib.suppress(OSError):
            self.path.unlink()
