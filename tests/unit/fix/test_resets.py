"""Rules around a reset that need a counterparty with another clock, or more reports than a history has."""

from datetime import UTC, datetime

import pytest
from life.fix.desk import gateway_class
from sequencer.fix import Counterparty, FixMessage
from sequencer.fix._dictionary import pack
from sequencer.fix._facts import Facts, SessionState
from sequencer.fix._records import Agreed, Check, NewDay, Remainder, Step, encode_record
from sequencer.fix._reset_guard import ResetGuard, logon_obstacle
from sequencer.fix._state import FixState
from sequencer.fix._terms import Terms
from sequencer.fix._unsent import KEPT_BYTES
from sequencer.gateway import LogMessage
from sequencer.types import FrameKind

RESET = datetime(2027, 1, 15, 17, tzinfo=UTC)


def after_reset():
    return SessionState(
        name="acme", day=64, changes=[], reset_ns=int(RESET.timestamp()) * 10**9, old_next_in=88
    )


@pytest.mark.parametrize(
    ("number", "time", "is_admitted"),
    [
        (88, "16:59:59.985", False),
        (1, "16:59:59.985", True),
        (87, "16:59:57", True),
        (88, "17:00:00.000", True),
    ],
)
def test_a_logon_of_the_day_before_stays_out_of_the_new_day(number, time, is_admitted):
    logon = f"8=FIX.4.4|9=0|35=A|34={number}|52=20270115-{time}|".replace("|", "\x01").encode()
    assert (not logon_obstacle(after_reset(), logon)) == is_admitted


def test_only_a_possible_duplicate_may_have_run_before():
    guard = ResetGuard(after_reset(), 120 * 10**9)
    assert guard.is_old(FixMessage("D", PossDupFlag=True, OrigSendingTime=RESET))
    assert not guard.is_old(FixMessage("D", SendingTime=RESET))


def test_only_the_log_of_an_earlier_release_discards_reports():
    class Deaf:
        on_day = on_entry = on_record = staticmethod(lambda *_: None)

    state, positions = (
        FixState(Facts(), gateway_class("current", {})._translators, Deaf()),
        iter(range(64, 9999, 64)),
    )

    def apply(*records):
        for record in records:
            state.apply(
                LogMessage(next(positions), 1, FrameKind.MESSAGE, 1, 1, 1, 0, 0, encode_record(record))
            )
        return state.sessions["acme"].discarded

    packed, new_day = pack(()), NewDay("acme", 0, Remainder(exists=True))
    large = Step("acme", 1, "plain", 0, 0, b"", ((b"j", b"58=%0*d\x01" % (KEPT_BYTES, 0)),))
    apply(Agreed("acme", Terms(Counterparty(name="acme"), packed.digest, 1, None), 0, 0, packed.data))
    assert apply(large, large, new_day) == 1
    assert apply(new_day) == 1
    assert apply(large, new_day) == 2
    assert apply(Step("acme", 1, "logon", 1, 2, b"", ()), new_day) == 0

    assert apply(Check(0, {}, keeps_all_unsent=True), large, large, large, new_day) == 0
    assert state.sessions["acme"].next_out == 5
    # A gateway of the earlier release has taken over.
    assert apply(Check(0, {}), large, new_day) == 4
