"""A resend when our numbers are above 999999, as after a restore. The session layer runs alone."""

import time

import pytest
from sequencer._native import FixSession
from sequencer.fix._connection import SessionSettings
from sequencer.fix._dictionary import session_dictionary
from support.fix.wire import frame, timestamp

FIRST = 1_000_007


@pytest.mark.parametrize(("version", "is_resent"), [("FIX.4.2", True), ("FIX.4.4", False)])
def test_end_seq_no_999999_means_all_only_in_fix_42(version, is_resent):
    clocks = time.time_ns(), 0
    settings = SessionSettings((version, "DESK", "ACME"), "", 4096, 0, 10**12, False, True, 0, 0)
    session = FixSession(settings, session_dictionary(), 1, FIRST + 1, clocks)
    header = f"49=ACME|56=DESK|52={timestamp()}|"
    session.feed(frame(version, f"35=A|34=1|{header}98=0|108=30|"))
    session.poll(clocks)
    session.open(FIRST + 1, None)
    session.feed(frame(version, f"35=2|34=2|{header}7={FIRST}|16=999999|"))
    session.poll(clocks)
    assert (session.wanted(FIRST + 2) == FIRST) == is_resent
