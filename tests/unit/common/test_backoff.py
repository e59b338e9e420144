"""Pauses between attempts."""

from sequencer._backoff import Backoff


def test_pauses_double_up_to_their_limit_and_restart():
    backoff = Backoff(1, 5)
    assert [backoff.take() for _ in range(5)] == [1, 2, 4, 5, 5]
    for attempts, pause_s in [(0, 1), (2, 4), (10**6, 5)]:
        backoff.reset(attempts)
        assert backoff.take() == pause_s
