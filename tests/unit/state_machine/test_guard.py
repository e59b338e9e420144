"""The guard rejects calls that differ between replicas while a handler runs, and nothing else.

Input: handlers with one such call each, and the same calls outside of handlers; the guard is real.
"""

import contextlib
import importlib
import logging
import os
import random
import secrets
import socket
import subprocess
import threading
import time
import uuid
from collections.abc import Callable
from datetime import datetime
from pathlib import Path
from time import time as taken_time
from zoneinfo import ZoneInfo

import msgspec
import pytest
from sequencer.state_machine import (
    Context,
    DeterminismError,
    Input,
    Kernel,
    StateMachine,
    StoppedError,
    handles,
    message,
)
from sequencer.testing import LoggedFrame, MemoryLog
from sequencer.types import FrameKind, Position


@message(schema=1)
class Touch(msgspec.Struct, frozen=True):
    what: str


# Each function is looked up at the time of the call, as in normal code.
TOUCHES: dict[str, Callable[[], object]] = {
    "time.time": lambda: time.time(),
    "time.monotonic_ns": lambda: time.monotonic_ns(),
    "time.sleep": lambda: time.sleep(0),
    "random.random": lambda: random.random(),  # noqa: S311  # the call under test
    "random.shuffle": lambda: random.shuffle([1, 2]),
    "uuid.uuid4": lambda: uuid.uuid4(),
    "os.urandom": lambda: os.urandom(1),
    "os.environ": lambda: os.environ["PATH"],
    "os.getpid": lambda: os.getpid(),
    "secrets.token_hex": lambda: secrets.token_hex(),
    "os.listdir": lambda: os.listdir(),  # noqa: PTH208  # the call under test
    "os.scandir": lambda: next(os.scandir()),
    "open": lambda: Path(__file__).read_bytes(),
    "threading.Thread.start": lambda: threading.Thread(target=print).start(),
    "socket.__new__": lambda: socket.socket(),
    "subprocess.Popen": lambda: subprocess.Popen(["true"]),
}


class Late:
    """Its text is computed only when it is formatted, and that calls a rejected function."""

    def __str__(self) -> str:
        return str(uuid.uuid4())


class Touching(StateMachine):
    def __init__(self) -> None:
        self.count = 0

    @handles(Touch)
    def touch(self, touch: Touch, ctx: Context) -> None:
        self.count += 1
        if touch.what == "taken":
            taken_time()
        elif touch.what == "hidden":
            with contextlib.suppress(Exception):
                time.time()
        elif touch.what == "logging":
            logging.getLogger("guarded").warning("a line")
        elif touch.what == "logging of a message that is made late":
            logging.getLogger("guarded").warning("%s", Late())
        elif touch.what == "import":
            import colorsys

            colorsys.rgb_to_hls(1, 1, 1)
        elif touch.what != "nothing":
            TOUCHES[touch.what]()


@pytest.mark.parametrize("name", TOUCHES)
def test_it_is_refused_in_a_handler(name: str) -> None:
    log = MemoryLog()
    log.start(Touching)
    with pytest.raises(DeterminismError) as caught:
        log.publish(Touch(name))
    assert caught.value.name == name
    assert caught.value.position == log.frames[-1].position
    assert "Touching.touch" in str(caught.value)


@pytest.mark.parametrize("what", ["taken", "hidden"])
def test_it_is_refused_where_it_is_less_plain(what: str) -> None:
    log = MemoryLog()
    log.start(Touching)
    with pytest.raises(DeterminismError) as raised:
        log.publish(Touch(what))
    assert raised.value.name == "time.time"


@pytest.mark.parametrize("what", ["nothing", "logging", "logging of a message that is made late", "import"])
def test_what_does_no_harm_is_let_through(what: str) -> None:
    log = MemoryLog()
    service = log.start(Touching)
    log.publish(Touch(what))
    assert service.machine(Touching).count == 1


# Calls that earlier releases rejected, although they depend only on their arguments.
HARMLESS: dict[str, Callable[[], str]] = {
    "gmtime": lambda: time.strftime("%Y", time.gmtime(0)),
    "zone": lambda: str(datetime.fromtimestamp(0, ZoneInfo.no_cache("Asia/Tokyo"))),
}


@message(schema=2)
class Said(msgspec.Struct, frozen=True):
    what: str


class Idle(StateMachine):
    """Ignores all messages, so that its log has no outputs."""


class Harmless(StateMachine):
    @handles(Touch)
    def touch(self, touch: Touch, ctx: Context) -> None:
        ctx.emit(Said(HARMLESS[touch.what]()))


@pytest.mark.parametrize("what", HARMLESS)
def test_what_depends_on_its_arguments_alone_works(what: str) -> None:
    log = MemoryLog()
    service = log.start(Harmless)
    log.publish(Touch(what))
    assert service.outputs == [Said(HARMLESS[what]())]
    log.check()


@pytest.mark.parametrize("what", HARMLESS)
def test_a_message_that_was_refused_for_it_and_skipped_stays_skipped(what: str) -> None:
    log = MemoryLog()
    log.start(Idle, service=1)
    at = log.publish(Touch(what))
    log.publish(Touch("zone"))
    inputs = [raw_input(frame) for frame in log.frames]
    end = int(log.end)
    # Logs of the release have no strict epoch. They contain the message and its skip, and no output.
    inputs = [(*it[:8], 0, *it[9:]) if it[3] == FrameKind.SERVICE_REGISTRATION else it for it in inputs]
    inputs.insert(-1, (end, end + 48, 0, int(FrameKind.SKIP), 1, 0, 0, 0, 0, at, b""))
    inputs[-1] = (end + 48, end + 112, *inputs[-1][2:])
    kernel = Kernel([Harmless], service=1, version=1)
    with pytest.raises(StoppedError) as stopped:
        kernel.apply(inputs, Position(end + 112))
    assert stopped.value.position == at
    assert kernel.look_ahead(inputs)
    kernel = Kernel([Harmless], service=1, version=1, skips=kernel.skips)
    kernel.apply(inputs, Position(end + 112))
    outputs = kernel.outputs(1 << 20)
    assert outputs is not None and [record[2] for record in outputs.records] == [end + 48]


def test_the_error_says_what_to_write() -> None:
    log = MemoryLog()
    log.start(Touching)
    with pytest.raises(DeterminismError, match=r"time\.time .*`ctx\.time_ns`"):
        log.publish(Touch("time.time"))


IMPORTED = """
import time

import msgspec
from sequencer.state_machine import Context, DeterminismError, StateMachine, handles, message
from sequencer.testing import MemoryLog


@message(schema=1)
class Touch(msgspec.Struct, frozen=True):
    pass


class Late(StateMachine):
    @handles(Touch)
    def touch(self, touch: Touch, ctx: Context) -> None:
        time.time()


log = MemoryLog()
log.start(Late)
try:
    log.publish(Touch())
    found = None
except DeterminismError as error:
    found = error.name
"""


def test_a_log_that_runs_while_its_module_is_imported_is_watched_as_any_other(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "runs_on_import.py").write_text(IMPORTED)
    monkeypatch.syspath_prepend(tmp_path)
    module = importlib.import_module("runs_on_import")
    assert module.found == "time.time"


def test_outside_of_handlers_everything_works_and_on_other_threads() -> None:
    Kernel([Touching], service=1, version=1)
    log = MemoryLog()
    log.start(Touching)
    log.publish(Touch("nothing"))
    seen: list[float] = []
    thread = threading.Thread(target=lambda: seen.append(time.time()))
    thread.start()
    thread.join()
    assert seen and time.time() > 0 and uuid.uuid4().version == 4
    assert os.environ["PATH"] and random.random() < 1  # noqa: S311  # as above


def test_it_can_be_left_out() -> None:
    kernel = Kernel([Touching], service=1, version=1, guard=False)
    log = MemoryLog()
    log.start(Touching, service=1)
    at = log.end
    kernel.apply([raw_input(frame) for frame in log.frames], at)
    payload = msgspec.msgpack.encode(Touch("time.time"))
    kernel.apply([(at, at + 64, 0, 2, 5, 1, 1, 1, 1, 0, payload)], Position(at + 64))
    assert kernel.machine(Touching).count == 1


def raw_input(frame: LoggedFrame) -> Input:
    head = (frame.position, frame.position + 48, frame.time_ns, int(frame.kind), frame.source, frame.epoch)
    return (*head, frame.sequence, frame.schema_id, frame.schema_version, frame.cause, frame.payload)
