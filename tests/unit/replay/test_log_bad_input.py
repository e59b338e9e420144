"""The commands that read a node's disk answer bad input with a sentence. An exception would fail the test."""

from pathlib import Path

import msgspec
import pytest
from sequencer.cli.app import run
from sequencer.state_machine import StateMachine, handles, message, upcast
from sequencer.testing import MemoryLog
from support.expected import expect
from support.logs.files import LogWriter

HUGE = "9" * 400


@message(schema=1)
class Ping(msgspec.Struct, frozen=True):
    number: int


@message(schema=1, version=2)
class Newer(msgspec.Struct, frozen=True):
    number: int


@upcast(Newer, from_version=1)
def failing(old: Ping) -> Newer:
    return Newer(old.number // 0)


@message(schema=2)
class Unresolved(msgspec.Struct, frozen=True):
    it: "Missing"  # noqa: F821


class Sink(StateMachine):
    @handles(Ping)
    def ping(self, ping: Ping, ctx) -> None:
        pass


@pytest.fixture(autouse=True)
def end(tmp_path, monkeypatch):
    log, writer = MemoryLog(), LogWriter(tmp_path / "log")
    log.start(Sink)
    log.publish(Ping(1))
    for frame in log.frames:
        writer.frame(frame)
    writer.write()
    monkeypatch.chdir(tmp_path)
    Path("junk").write_bytes(b"\xff\xfe")
    return log.end


@pytest.mark.parametrize(
    "line",
    [
        *(f"log {command} . --from={{huge}}" for command in ("dump", "tail", "verify")),
        *(f"log {command} junk" for command in ("dump", "tail", "verify")),
        "log tail --log . -n {huge}",
        "log verify . --from=9223372036854775807",
        "log dump --log . --from=9223372036854775807",
        "log dump --log . --types=",
        "log export --log=. --types={here}:Ping --from=9223372036854775807 out",
        "log export --log=. --types={here}:Ping --from=8 out",
        "log export --log=. --types={here}:Ping junk/out",
        "log export --log=. --types={here}:Ping {huge}",
        "log export --log=. --types={here}:Unresolved out",
        "log export --log=. --types={here}:Sink out",
        *(
            f"replay {{here}}:Sink --log=. --{one}={{huge}}"
            for one in ("from", "to", "test-at", "version", "service")
        ),
        "replay {here}:Sink --log=. --service=4294967296",
        "replay {here}:Sink --log=. --to=9223372036854775807",
        "replay {here}:Sink --log=. --test-at={end}",
        "replay {here}:Sink --log=. --break-at={end}",
        "replay {here}:Sink --log=. --test-at=8",
        "replay {here}:Sink --log=. --from={end} --test-at=72",
        "replay {here}:Sink --log=. --state=missing --test-at=72",
        "replay {here}:Sink --log=. --diverged=junk",
        "replay {here}:Sink --log=. --ask {here}:Ping {{}}",
        "trace {huge} --log=.",
        "trace 72 --log=. --within={huge}",
        "trace 72 --log=. --types=json",
        "subscribe --from={huge}",
        "subscribe --class=Nothing",
        "dev --client-schema=1",
        "dev --dir=junk",
    ],
)
def test_bad_input_is_refused(line, end, capsys):
    assert run(line.format(huge=HUGE, here=__name__, end=end).split()) != 0
    assert capsys.readouterr().err


def test_a_failing_upcaster_leaves_the_log_readable(capsys):
    assert run(["log", "dump", "--log=.", f"--types={__name__}:Newer"]) == 0
    expect(capsys.readouterr().out.splitlines()[-1], numbers=True)
    assert run(["log", "export", "--log=.", f"--types={__name__}:Newer", "out"]) == 1
    expect(capsys.readouterr().err, numbers=True)
