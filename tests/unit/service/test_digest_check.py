"""When an observer requests markers. Each one makes all replicas fork, so they must not pile up at a large state."""

from sequencer.service._trial._digest_check import DigestCheck


def requests_until(end_s, *, marking_s):
    """Return the times of the requests if the log never gets a digest, and each marker takes this long."""
    times_s, now_s = [], 0
    check = DigestCheck(1, lambda: times_s.append(now_s))
    for now_s in range(end_s):
        check.turn(None, 1, now_s, is_marking=bool(times_s) and now_s <= times_s[-1] + marking_s)
    return times_s


def test_it_repeats_its_request_with_growing_pauses():
    assert requests_until(80, marking_s=0) == [0, 5, 15, 35, 75]


def test_it_waits_for_its_own_copy_and_as_long_again_for_the_other_replicas():
    assert requests_until(200, marking_s=60) == [0, 119]
