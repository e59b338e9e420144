"""Thinning keeps a snapshot that no earlier one can replace. The archive is in memory."""

import pytest
from sequencer.backup import Thinner
from sequencer.backup._notes import note_cut
from sequencer.types import Position
from support.logs.aged import DAY_S, AgedArchive
from support.logs.stored import OLD


@pytest.mark.parametrize("keep", [None, 3])
@pytest.mark.parametrize("obstacle", ["damage", "gap", "cut"])
def test_a_snapshot_stays_if_the_one_before_it_cannot_replace_it(tmp_path, obstacle, keep):
    aged = AgedArchive(tmp_path)
    aged.live(8, "bank")
    first, second, *_ = (position for position, _ in aged.snapshots("bank").places())
    if obstacle == "damage":
        aged.damage(next(name for name in aged.names("services") if name.endswith(".data")))
    elif obstacle == "gap":
        aged.archive.delete([next(aged.archive.parts_from(first))])
    else:
        note_cut(aged.store, OLD, Position(first + 1), Position(first + 1))
    aged.clock.sleep(9 * DAY_S)
    thinner = Thinner(aged.archive, keep=keep)
    thinner.thin_by_time()
    thinner.thin_by_count()
    left = [position for position, _ in aged.snapshots("bank").places()]
    assert left[:2] == [first, second] and len(left) == 4
