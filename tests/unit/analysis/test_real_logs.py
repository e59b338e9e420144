"""Analyses of logs that real nodes and replicas have written: on the stepped cluster, and in the releases."""

from collections import Counter

import pytest
from released.old_data import unpack
from sequencer.analysis import analyze_log, render_report
from sequencer.replay import ClusterLog, RecordedLog, StoredLog
from sequencer.types import FrameKind
from support.machines.bank import Bank, Till


def test_a_replica_that_was_away_is_named_with_the_input_that_waited(tmp_path):
    bank = Bank(tmp_path, is_registered=False)
    cluster = bank.cluster

    def analyze():
        return analyze_log(ClusterLog(cluster.connection, cluster.environment))

    with bank.replica(Till, 1, tick_s=0.1) as host:
        for seconds in (6, 6, *[0.1] * 8):
            bank.run(host, seconds=seconds)
            bank.deposit(1)
        bank.run(host)
        cluster.run(10)
        waiting = bank.deposit(3)
        cluster.run(20)
        during = analyze()
        assert (during.verdicts, [one.position for one in during.unanswered]) == ([], [waiting])
        bank.run(host)
    found = analyze()
    (verdict,) = found.verdicts
    assert found.unanswered == []
    assert (verdict.kind, verdict.service, verdict.periods[0].position) == ("stuck", "till", waiting)
    answer = cluster.log.frames(kind=FrameKind.OUTPUT)[-1]
    assert [hop.position for hop in found.chains[0].hops] == [waiting, answer.at]
    assert verdict.periods[0].peak_ns == found.chains[0].total_ns == pytest.approx(20e9, abs=5e8)


def check_against_frames(log, found):
    """Compare an analysis with a plain computation on all frames."""
    frames = {one.at: one for part in log.parts(log.survey(0, begin=found.start)) for one in part.decode()}
    outputs = [one for one in frames.values() if one.kind == FrameKind.OUTPUT]
    assert (found.frames, found.verdicts) == (len(frames), [])
    assert +Counter({one.id: one.total.outputs for one in found.services}) == Counter(
        one.source_id for one in outputs
    )
    assert max(one.total.max_ns for one in found.services) == max(
        one.timestamp_ns - frames[one.cause].timestamp_ns for one in outputs if one.cause in frames
    )
    assert found.event_counts["election"] == sum(one.kind == FrameKind.NEW_TERM for one in frames.values())
    assert render_report(found).count("<summary>") >= len(found.chains) > 0


@pytest.mark.parametrize("release", ["0.1.0", "0.2.0"])
@pytest.mark.parametrize("name", ["whole", "trimmed"])
def test_the_disk_of_a_release(tmp_path, release, name):
    unpack(release, "cluster", name, tmp_path)
    log = RecordedLog(tmp_path / "node-1")
    found = analyze_log(log)
    check_against_frames(log, found)
    if name == "whole":
        counts = [found.event_counts.get(kind, 0) for kind in ("promotion", "rollback", "upgrade")]
        assert (counts, found.notes) == ([1, 1, int(release != "0.1.0")], [])
    else:
        assert found.start == log.start > 0
        assert str(log.start) in found.notes[0]


def test_the_store_of_a_release_across_its_restore(tmp_path):
    facts = unpack("0.2.0", "stores", "plain", tmp_path)
    log = StoredLog([str(tmp_path / "store")], cluster=facts["clusters"][-1])
    found = analyze_log(log)
    check_against_frames(log, found)
    kinds = [one.kind for one in found.events if one.kind not in ("election", "upgrade")]
    assert (found.start, kinds) == (0, ["promotion", "rollback", "restore"])
