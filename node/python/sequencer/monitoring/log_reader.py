"""Reads the log in a separate thread, so that metrics can be read while no frames arrive."""

import threading
import time

from sequencer.client.blocking import Client
from sequencer.monitoring.log_metrics import LogFigures, LogLook


class LogReader:
    """Follows the committed log from its end, and updates metrics. Use it as `with LogReader(...) as reader`.

    Args:
        client: Client of the cluster, whose context the caller has entered.
        window_s: See `LogFigures`.
    """

    def __init__(self, client: Client, *, window_s: float) -> None:
        self._figures = LogFigures(window_s=window_s, start_s=time.monotonic())
        self._guard = threading.Lock()
        self._error: Exception | None = None
        # Invariant: the metrics come from the whole log. A hidden frame would count as no traffic.
        self._batches = client._follow_end()
        self._thread = threading.Thread(target=self._run, name="sequencer-top")

    def __enter__(self) -> LogReader:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._batches.close()
        self._thread.join()

    def look(self) -> LogLook:
        """Return the current metrics.

        Raises:
            SequencerError: The log can no longer be read.
        """
        with self._guard:
            if self._error is not None:
                raise self._error
            return self._figures.look(time.monotonic())

    def _run(self) -> None:
        try:
            for batch in self._batches:
                with self._guard:
                    self._figures.take(
                        batch.position, batch.previous_term, batch.commit, batch.bytes, time.monotonic()
                    )
        except Exception as error:  # noqa: BLE001  # `look` raises any error
            with self._guard:
                self._error = error
