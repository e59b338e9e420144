"""Replays and drills of a state machine in Rust. Real replicas on a stepped cluster write the logs."""

import msgspec
import pytest
from sequencer.backup import BackupStores
from sequencer.cli.app import run
from sequencer.cli.exits import ExitCode
from sequencer.errors import ConfigError, FailedError
from sequencer.replay import Omission, Replayer, What, replay_service, run_drill
from sequencer.service import echo, native
from sequencer.state_machine import Context, handles
from support.expected import expect, expect_error
from support.logs.switched import SERVICE, Switched

ECHO = "sequencer.service.native:Echo"


def say(till, *words):
    for word in words:
        at = till.cluster.requester.publish(msgspec.msgpack.encode([word]), (echo.ECHO_MESSAGE, 1))
    till.cluster.run(0.2)
    return at


def compared(report):
    assert report.is_equal and report.stopped_at is None, report
    return {one.epoch: one.omission or one.outputs for one in report.epochs}


@pytest.fixture(scope="module")
def switched(tmp_path_factory):
    """Versions 1, 2 and 1, with a snapshot in the last epoch."""
    directory = tmp_path_factory.mktemp("native")
    with Switched(
        directory, stores=[str(directory / "store")], first=native.Echo, schema=echo.ECHO_MESSAGE
    ) as till:
        say(till, b"a")
        till.start(2, native.Echo, standby=True)
        assert till.switch(2) == "Converted"
        say(till, b"b", b"c")
        assert till.switch(1) == "Converted"
        say(till, b"d", b"e")
        till.snapshot()
        return till, say(till, b"f")


def test_each_version_audits_its_epochs_across_a_promotion_and_a_rollback(switched, capsys):
    log, lacking = switched[0].recorded(), Omission.NO_CODE
    one, two = (Replayer([native.Echo], service=SERVICE, version=number).run(log) for number in (1, 2))
    assert compared(one) == {1: 1, 2: lacking, 3: 3}
    assert compared(two) == {1: lacking, 2: 2, 3: lacking}
    assert (one.messages, two.messages) == (4, 2)
    assert all(share.digests for share in (*one.epochs, *two.epochs) if share.is_own)
    assert run(["replay", ECHO, "--log", str(log.path), "--service=till", "--shadow"]) == ExitCode.OK
    # The first line has the speed.
    expect(capsys.readouterr().out.partition("\n")[2], numbers=True)
    with pytest.raises(ConfigError) as raised:
        Replayer([native.Echo], service=SERVICE, previous={2: [echo.Echo]})
    assert raised.value.path == "previous"


def test_a_replay_begins_at_a_snapshot(switched):
    till, last = switched
    found = replay_service(
        till.recorded(), [ECHO], service="till", state=till.directory / "replica-1", begin=last
    )
    assert compared(found.report) == {3: 1} and not found.report.is_from_export


def test_a_drill_audits_the_active_epoch_or_all_of_its_version(switched):
    till, _ = switched
    till.archive()
    stores = BackupStores(till.stores)
    assert compared(run_drill(stores, [ECHO], service="till", version=1).report)[3] > 0
    assert compared(run_drill(stores, [ECHO], service="till", version=2, all_epochs=True).report)[2] == 2


class Shouting(echo.Echo, name="Echo"):
    @handles(echo.EchoMessage)
    def echo(self, message: echo.EchoMessage, ctx: Context) -> None:
        ctx.emit(echo.EchoAnswer(message.data.upper()))


def test_other_outputs_are_a_difference_that_a_later_begin_does_not_hide(tmp_path):
    with Switched(tmp_path, first=Shouting, schema=echo.ECHO_MESSAGE) as till:
        wrong, last = say(till, b"1", b"a"), say(till, b"b")
        log, replayer = till.recorded(), Replayer([native.Echo], service=SERVICE, digests=False)
    found = replayer.run(log).difference
    assert (found.what, found.cause) == (What.OUTPUT, wrong)
    assert (found.computed.payload[-1:], found.logged.payload[-1:]) == (b"a", b"A")
    with expect_error(FailedError):
        replayer.run(log, compare_from=last)
