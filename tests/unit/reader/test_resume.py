"""Where a sink continues whose target has followed another restore of the same backup."""

import msgspec
import pytest
from life.readers.world import Table, Topic
from sequencer._problems import problem_of
from sequencer.client._facts import Descent, ReaderFacts
from sequencer.reader import Checkpoint, StopReading
from sequencer.reading._resume import resume

FIRST, SECOND = 1 << 20, 2 << 20
"""Starts of the two restored clusters. The first one has the original log up to 500."""
UNKNOWN = ReaderFacts(
    **dict.fromkeys(
        ("cursor", "rewind", "rewind_to", "ordered", "problem_at", "waiting_ns", "reported_ns"), 0
    ),
    **dict.fromkeys(("holder", "holder_epoch", "role_epoch", "floor", "end", "now_ns"), 0),
    **{"name": "report", "is_known": False, "data": b"", "skips": (), "state": "running", "problem": ""},
    **{"holder_name": "", "is_off": False, "cluster_version": 4, "restores": ()},
)


def continued(sink, restored_to, **stored):
    restores = (Descent("original", restored_to, SECOND, "copy"),)
    facts = msgspec.structs.replace(UNKNOWN, data=b"{}", end=SECOND + 100, restores=restores)
    checkpoint = Checkpoint(
        cluster="first", position=FIRST + 96, token=FIRST + 48, restores=((500, FIRST),), **stored
    )
    return resume(
        sink(None), checkpoint, facts, cluster="second", token=SECOND + 48, cursor=0
    ).checkpoint.position


@pytest.mark.parametrize("sink", [Table, Topic])
@pytest.mark.parametrize(("restored_to", "position"), [(300, SECOND), (500, SECOND), (900, 500)])
def test_a_target_with_only_shared_effects_continues_where_the_logs_part(sink, restored_to, position):
    assert continued(sink, restored_to, last=(100, 200, 1)) == position


@pytest.mark.parametrize(("restored_to", "position"), [(300, SECOND), (900, 500)])
@pytest.mark.parametrize(
    "stored", [{"last": (FIRST, FIRST + 48, 1)}, {"since": FIRST}], ids=["effect", "rebuild"]
)
def test_a_topic_that_may_have_other_effects_stops_with_advice_that_misses_nothing(
    stored, restored_to, position
):
    with pytest.raises(StopReading) as raised:
        continued(Topic, restored_to, **stored)
    problem = problem_of(raised.value)
    assert problem.code == "other_restore"
    assert problem.steps[-1].arguments[-2:] == ("--from", str(position))
