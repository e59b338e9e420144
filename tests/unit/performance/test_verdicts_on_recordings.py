"""The verdicts on samples of real processes, from a host with other load and cores whose speed varies by half.

`python -m bench verdicts NAME --record FILE` has written the files. They keep two of the ten slowing services, and a
part of the healthy hour.
"""

import gzip
from pathlib import Path

import msgspec
from sequencer.performance import Look, judge
from sequencer.performance.history import with_look

RECORDINGS = Path(__file__).parents[2] / "data/samples"


def replay(name, every=1):
    """Yield the seconds since the start, a look, and the verdicts at it."""
    looks = msgspec.json.Decoder(Look).decode_lines(
        gzip.decompress((RECORDINGS / f"{name}.jsonl.gz").read_bytes())
    )
    history = ()
    for index, look in enumerate(looks):
        history = with_look(history, look)
        if (len(looks) - 1 - index) % every == 0:
            yield look.at_s - looks[0].at_s, look, judge(history)


def test_handlers_that_slow_to_half_their_speed_in_ten_minutes_are_named_and_nothing_else():
    named = {}
    for at_s, _, found in replay("slowing", every=5):
        assert {(one.kind, one.handler) for one in found.verdicts} <= {("slowing_handler", "Auctions.bid")}
        assert {one.service for one in found.verdicts} >= named.keys(), "a verdict has ended"
        named = {one.service: at_s for one in found.verdicts} | named
    # The handlers begin to slow after 70 s, and reach 1.2 and 1.8 times their time after 190 and 550 s.
    assert named.keys() == {"auctions-2", "auctions-8"}
    assert all(190 < at_s < 550 for at_s in named.values())


def test_a_growing_state_is_named_with_its_attribute():
    *_, (_, _, found) = replay("growing", every=50)
    (verdict,) = found.verdicts
    assert verdict.kind == "growing_state"
    assert "`Auctions.bids`" in verdict.text


def test_each_endless_handler_is_named():
    named = {
        (one.kind, one.service, one.handler) for _, _, found in replay("stuck") for one in found.verdicts
    }
    assert named == {("stuck", f"auctions-{number}", "Auctions.bid") for number in range(10)}


def test_healthy_traffic_with_elections_bursts_and_restarts_has_no_verdict():
    judged = list(replay("healthy", every=2))
    assert len({look.term for _, look, _ in judged}) > 1
    assert [one.text for _, _, found in judged for one in found.verdicts] == []
    states = [one.state for _, _, found in judged for one in found.services]
    assert states.count("ok") > 0.95 * len(states)
