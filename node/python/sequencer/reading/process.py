"""Loads a reader, and runs it as the work of a whole process: with its own event loop, signal handlers and metrics."""

import asyncio

from sequencer._configuration import Source
from sequencer._problems import Problem
from sequencer._system._stop_requests import stop_requests
from sequencer.errors import ConfigError
from sequencer.hosting.loading import load_class
from sequencer.reader import Reader
from sequencer.reader.config import make_reader
from sequencer.reading._host import ReaderHost, run_reader
from sequencer.reading._settings import ReaderSettings


def load_reader(name: str, config: Source | None = None) -> Reader:
    """Import a reader class, `module:Class`, and create an instance.

    Raises:
        ConfigError: The class cannot be imported or is not a reader, or the configuration is missing or invalid.
    """
    _, found = load_class(name, path="reader")
    if not issubclass(found, Reader):
        text = f"{name} is not a reader. Derive the class from Reader."
        raise Problem("wrong_kind", text, {"entrypoint": name}).error(ConfigError, path="reader")
    return make_reader(found, config)


def run_reader_process(
    settings: ReaderSettings, reader: Reader, *, metrics: str | None = None, stdin: int | None = None
) -> None:
    """Run an instance until SIGTERM or SIGINT. Must be called in the main thread.

    Args:
        metrics: Address for metrics and probes, as host:port.
        stdin: File descriptor whose end has the same effect as SIGTERM.
    """

    def on_start(host: ReaderHost) -> None:
        if metrics is not None:
            # Import the library of Prometheus only here, because it loads slowly.
            from sequencer.reading._metrics import serve_metrics

            serve_metrics(host, metrics)

    async def run() -> None:
        stopping = asyncio.Event()
        with stop_requests(lambda _: stopping.set(), stdin=stdin):
            await run_reader(settings, reader, stopping, on_start=on_start)

    asyncio.run(run())
