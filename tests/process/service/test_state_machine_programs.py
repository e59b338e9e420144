"""Test programs that users write for their state machines, each run by a Python process of its own."""

import subprocess
import sys
from pathlib import Path

TESTS = """
import msgspec
from sequencer.state_machine import Context, StateMachine, handles, message

@message(schema=1)
class Order(msgspec.Struct, frozen=True):
    quantity: int

SEEN = []

class Sound(StateMachine):
    @handles(Order)
    def order(self, order: Order, ctx: Context) -> None:
        ctx.emit(order)

class Unsound(StateMachine):
    count: int
    @handles(Order)
    def order(self, order: Order, ctx: Context) -> None:
        SEEN.append(1)
        self.count = len(SEEN)

@message(schema=2)
class Other(msgspec.Struct, frozen=True):
    quantity: int

class Quiet(Unsound):
    pass

def test_sound(memory_log) -> None:
    memory_log.start(Quiet)

def test_unsound(memory_log) -> None:
    memory_log.start(Unsound)
    memory_log.publish(Order(1))
"""


def test_the_fixture_checks_the_log_when_a_test_ends(tmp_path: Path) -> None:
    (tmp_path / "conftest.py").write_text('pytest_plugins = ["sequencer.testing.plugin"]\n')
    (tmp_path / "test_it.py").write_text(TESTS)
    command = [sys.executable, "-m", "pytest", "-q", "-p", "no:cacheprovider", str(tmp_path)]
    result = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False, timeout=60)
    assert "2 passed, 1 error" in result.stdout, result.stdout
    assert "ReplayMismatchError" in result.stdout


DEBUGGED = """
import msgspec
from sequencer.state_machine import Context, StateMachine, handles, message
from sequencer.testing import MemoryLog


@message(schema=1)
class Touch(msgspec.Struct, frozen=True):
    what: str


@message(schema=2)
class Seen(msgspec.Struct, frozen=True):
    what: str


class Stopping(StateMachine):
    @handles(Touch)
    def touch(self, touch: Touch, ctx: Context) -> None:
        breakpoint()
        ctx.emit(Seen(touch.what))


log = MemoryLog()
service = log.start(Stopping, replicas=1)
log.publish(Touch("seen"))
print(service.outputs[0])
"""


def test_a_breakpoint_works_in_a_test(tmp_path: Path) -> None:
    (tmp_path / "debugged.py").write_text(DEBUGGED)
    command = [sys.executable, str(tmp_path / "debugged.py")]
    commands = "p touch.what * 2\ncontinue\n"
    result = subprocess.run(command, input=commands, capture_output=True, text=True, check=False, timeout=60)
    assert "'seenseen'" in result.stdout and "Seen(what='seen')" in result.stdout, result.stderr
