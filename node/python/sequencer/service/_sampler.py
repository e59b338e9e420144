"""Sends a sample of the replica to the leader once per second, for the verdicts on performance.

It has a thread and a connection of its own, so that samples also leave while a handler runs for long, or for ever.

Invariant: it changes nothing in the replica and runs no code of the application. An error here ends only the samples.
"""

import contextlib
import logging
import secrets
import sys
import sysconfig
import threading
import time
import traceback
from collections.abc import Iterator
from pathlib import Path
from typing import Final, NamedTuple

import msgspec

import sequencer
from sequencer.environment import Clock, Environment
from sequencer.performance.samples import ATTRIBUTES_MAX, HANDLERS_MAX, TEXT_MAX, HandlerSample, ReplicaSample
from sequencer.service._process_figures import ProcessFigures
from sequencer.service._replica_view import ReplicaView
from sequencer.service._settings import ServiceSettings, connect_replica
from sequencer.service.machine_loader import handled_schemas
from sequencer.state_machine import Kernel
from sequencer.state_machine._keys import KEYS_COPIED_S
from sequencer.state_machine.onlooker import (
    collection_sizes,
    handler_key,
    handler_names,
    request_bytes,
    running_keys,
    table_bytes,
)

_LOG = logging.getLogger(__name__)
_EVERY_S: Final = 1.0
_FORMS_OF_ROWS: Final = 2
"""Further copies of its rows that a replica holds at a switch that changes their type."""
_STACK_AFTER: Final = 3
"""Number of samples without progress after which the stack is logged."""
_STANDARD_LIBRARY: Final = sysconfig.get_path("stdlib")
_NOT_APPLICATION: Final = (f"{Path(sequencer.__file__).parent}/", "<")


class _Known(NamedTuple):
    """The part of a sample that changes only with the engine, its code or its epoch, which are the `source`."""

    source: object
    run: int
    names: dict[tuple[bool, int], str]
    schemas: tuple[int, ...]


class Sampler:
    """Takes the samples of a replica. Create it in the thread that runs the handlers."""

    def __init__(self, replica: ReplicaView, settings: ServiceSettings) -> None:
        self._replica = replica
        self._settings = settings
        self._thread = threading.get_ident()
        self._process = ProcessFigures()
        self._known: _Known | None = None
        self._probes, self._probes_s = 0, 0.0
        self._progress: object = None
        self._still = 0

    def take(self) -> ReplicaSample | None:
        """Return the present sample; None if the replica has no state, or its engine is of an older release."""
        kernel, gauge = self._replica.gauged
        if gauge is None or self._replica.is_standby:
            return None
        machines = self._replica.answering_machines
        if self._known is None or self._known.source != (gauge, machines, kernel.epoch):
            names = handler_names(kernel) if isinstance(kernel, Kernel) else {}
            schemas = tuple(handled_schemas(machines))
            self._known = _Known((gauge, machines, kernel.epoch), secrets.randbits(48), names, schemas)
        known, (position, running, totals) = self._known, gauge.read()

        def name(key: tuple[bool, int]) -> str:
            found = (
                known.names.get(handler_key(key))
                or f"{getattr(machines[0], '__name__', '')}({'timer' if key[0] else 'schema'} {key[1]})"
            )
            return found[:TEXT_MAX]

        figures = dict.fromkeys(known.names, (0, 0))
        for key, count, total_ns in totals:
            own = handler_key(key) if handler_key(key) in known.names else key
            before_ns, before = figures.get(own, (0, 0))
            figures[own] = before_ns + total_ns, before + count
        costliest = sorted(figures.items(), key=lambda one: one[1], reverse=True)[:HANDLERS_MAX]
        self._probes, self._probes_s = self._probes + 1, self._probes_s + min(_probe(), _probe())
        memory_bytes = self._process.memory_bytes()
        switch_bytes = _switch_bytes(kernel, memory_bytes) if isinstance(kernel, Kernel) else 0
        copy_share = max(self._replica.snapshots.copy_share, switch_bytes / max(memory_bytes, 1))
        sample = ReplicaSample(
            version=self._settings.version,
            replica=self._settings.replica,
            run=known.run,
            position=position,
            schemas=known.schemas,
            handlers=tuple(
                HandlerSample(name(key), None if key[0] else key[1], count, total_ns / 1e9)
                for key, (total_ns, count) in costliest
            ),
            running="" if running is None else name(running[0]),
            running_time_ns=0 if running is None else running[1],
            is_halted=kernel.stopped is not None,
            waited_s=self._process.waited_s(),
            probes=self._probes,
            probes_s=self._probes_s,
            memory_bytes=memory_bytes,
            memory_limit_bytes=self._process.memory_limit_bytes,
            copy_share=round(min(copy_share, 1000), 2),
            history_end=end if position < (end := self._replica.history_end) else 0,
            entries=_largest(kernel) if isinstance(kernel, Kernel) else {},
        )
        self._still = self._still + 1 if sample.progress == self._progress else 0
        self._progress = sample.progress
        return self._with_stack(sample) if self._still else sample

    def _with_stack(self, sample: ReplicaSample) -> ReplicaSample:
        """Add where the handlers' thread is in the application; log its stack if it stays there."""
        frame = sys._current_frames().get(self._thread)
        stack = [(one.f_code, line) for one, line in traceback.walk_stack(frame)] if frame else []
        # Outside of a turn is the program that runs the replica.
        turn = next((index for index, (code, _) in enumerate(stack) if code.co_qualname == "Host.turn"), 0)
        own = [(code, line) for code, line in stack[:turn] if is_application(code.co_filename)]
        has_work = own or sample.running or self._replica.lag_bytes
        if self._still == _STACK_AFTER and has_work and not sample.is_halted:
            facts = {"position": sample.position, "stack": "".join(traceback.format_stack(frame, limit=12))}
            _LOG.warning("the replica makes no progress", extra={"facts": facts})
        if not own:
            return sample
        (innermost, line), (outermost, _) = own[0], own[-1]
        where = f"{Path(innermost.co_filename).name}:{line}"
        return msgspec.structs.replace(
            sample, inside=outermost.co_qualname[-TEXT_MAX:], where=where[-TEXT_MAX:]
        )


def is_application(path: str) -> bool:
    """Return whether a source file is neither of this package nor of the standard library."""
    is_standard = path.startswith(_STANDARD_LIBRARY) and "-packages" not in path
    return not is_standard and not path.startswith(_NOT_APPLICATION)


def _probe() -> float:
    """Return the CPU time of a fixed computation."""
    began_s, total = time.thread_time(), 0
    for number in range(500):
        total += number * number
    return time.thread_time() - began_s


def _switch_bytes(kernel: Kernel, memory_bytes: int) -> float:
    """Return the further memory for the tables at a switch."""
    keys_bytes = request_bytes(kernel)
    rows_bytes = max(0, table_bytes(kernel) - keys_bytes)
    # Keys never change their type, so only the pages that are written behind an export exist twice.
    keep_s = max([KEYS_COPIED_S, *(one.keep_ns / 1e9 for one in running_keys(kernel))])
    packed_bytes = min(keys_bytes, max(0, memory_bytes - rows_bytes))
    return _FORMS_OF_ROWS * rows_bytes + packed_bytes * KEYS_COPIED_S / keep_s


def _largest(kernel: Kernel) -> dict[str, int]:
    entries = sorted(collection_sizes(kernel).items(), key=lambda one: -one[1])
    return {name[:TEXT_MAX]: count for name, count in entries[:ATTRIBUTES_MAX]}


@contextlib.contextmanager
def sending_samples(
    replica: ReplicaView, settings: ServiceSettings, environment: Environment
) -> Iterator[None]:
    """Send samples while the body runs, and a last one after it; none if the caller controls the clock."""
    if type(environment.clock) is not Clock:
        yield
        return
    client = connect_replica(settings, environment)
    sampler, is_over = Sampler(replica, settings), threading.Event()

    def send() -> None:
        if (sample := sampler.take()) is not None:
            client.send_sample(settings.service, msgspec.json.encode(sample).decode())

    def run() -> None:
        due_s = time.monotonic()
        while not is_over.is_set():
            if (now_s := time.monotonic()) >= due_s:
                due_s = now_s + _EVERY_S
                send()
            events = client.poll(max(0.0, due_s - time.monotonic()))
            if any(event[0] == "connected" for event in events):
                # A sample without a leader was dropped.
                due_s = min(due_s, time.monotonic() + _EVERY_S / 20)
        send()
        client.poll(0.0)

    def guarded() -> None:
        try:
            run()
        except Exception:  # noqa: BLE001  # the replica must go on
            _LOG.exception("this replica sends no more samples, so the verdicts on it are unknown")

    thread = threading.Thread(target=guarded, name="samples", daemon=True)
    thread.start()
    try:
        yield
    finally:
        is_over.set()
        client.wake()
        thread.join()
