"""Verdicts on readers, and what commands make of them. Input: a leader's status with one reader."""

from uuid import UUID

import msgspec
import pytest
from sequencer._problems import problem_of
from sequencer.admin import Admin, ClusterStatus, Connection, NodeReport, Reaction
from sequencer.cli.output import Output
from sequencer.cli.reader import orders
from sequencer.cli.status import headlines
from sequencer.errors import FailedError
from sequencer.local._verdict_watch import VerdictWatch
from sequencer.node.performance_metrics import performance_metrics
from sequencer.node.status import NodeStatus
from support.expected import expect

NOW = 10**6 * 10**9
COPY = {
    "are_gateways_off": True,
    "restores": [{"ancestor": "old", "position": 8, "start": 80, "mode": "copy"}],
}
DRILL = COPY | {"restores": [COPY["restores"][0] | {"mode": "drill"}]}
GONE = {"holder_name": "", "instances": 0}


def ago(seconds):
    return NOW - int(seconds * 1e9)


def cluster(*, led_s=600, retention=None, **changes):
    reader = {"name": "report", "group": 1, "cursor": 80, "holder_name": "report/a", "instances": 1}
    reader |= {"now_ns": NOW, "reported_ns": ago(1), "held_from": 80, "held_bytes": 3 << 20}
    tree = {
        **{
            "cluster": UUID(int=7),
            "node": 1,
            "data": UUID(int=7),
            "term": 4,
            "idle": "wait",
            "role": "leader",
        },
        **{"admits": True, "is_voter": True, "is_caught_up": True, "durability": "fsync"},
        "positions": {"start": 0, "snapshot": 0, "commit": 800, "durable": 800, "end": 800},
        "performance": {"window_s": led_s},
        "retention": retention or {},
        "readers": [reader | {"is_off": retention is not None} | changes],
    }
    return ClusterStatus((NodeReport("n1", msgspec.convert(tree, NodeStatus)),))


@pytest.mark.parametrize(
    ("status", "state"),
    [
        pytest.param(cluster(reported_ns=ago(100)), "ok", id="idle"),
        pytest.param(cluster(waiting_ns=ago(5)), "ok", id="waits a little"),
        # The reader may have finished that message since its report.
        pytest.param(cluster(waiting_ns=ago(9), reported_ns=ago(8)), "ok", id="may have finished"),
        pytest.param(cluster(waiting_ns=ago(10)), "reader_lagging", id="lags"),
        pytest.param(cluster(reported_ns=ago(200)), "unknown", id="old idle report"),
        pytest.param(cluster(waiting_ns=ago(60), reported_ns=ago(20)), "unknown", id="old busy report"),
        pytest.param(cluster(reported_ns=0), "unknown", id="no report"),
        pytest.param(
            cluster(state="stopped", rewind=8, ordered=8, ordered_ns=ago(0.5)), "unknown", id="ordered"
        ),
        pytest.param(cluster(state="retrying", problem="OSError"), "reader_retrying", id="retries"),
        pytest.param(
            cluster(state="retrying", waiting_ns=ago(30), reported_ns=ago(25)),
            "reader_retrying",
            id="retries and lags",
        ),
        pytest.param(
            cluster(state="stopped", problem="No table", problem_at=96), "reader_stopped", id="stopped"
        ),
        pytest.param(cluster(**GONE, vacant_ns=ago(9)), "reader_absent", id="absent with a hold"),
        pytest.param(cluster(**GONE, held_from=None), "reader_absent", id="absent"),
        pytest.param(
            cluster(**GONE, state="stopped", problem="No table", problem_at=96),
            "reader_absent",
            id="absent after a stop",
        ),
        pytest.param(cluster(**GONE, vacant_ns=ago(1)), "unknown", id="just left"),
        pytest.param(cluster(**GONE, led_s=1), "unknown", id="new leader"),
        pytest.param(cluster(holder_name=""), "unknown", id="no holder"),
        pytest.param(cluster(**GONE, reported_ns=0, ordered_ns=ago(1)), "unknown", id="just announced"),
        pytest.param(cluster(**GONE, reported_ns=0, ordered_ns=ago(9)), "reader_absent", id="never ran"),
        pytest.param(cluster(retention=COPY, state="stopped"), "reader_off", id="copy"),
        pytest.param(cluster(retention=DRILL), "reader_off", id="drill"),
        pytest.param(cluster(retention=COPY | {"is_replaced": True}), "reader_off", id="replaced"),
    ],
)
def test_a_reader_is_judged_by_its_newest_report(status, state):
    (reader,) = status.readers()
    assert reader.state == state
    if state != "ok":
        expect(reader.verdict.text if reader.verdict else reader.why_unknown, numbers=True)
    assert status.verdicts() == ([reader.verdict] if reader.verdict else [])
    series = {one.name: one.samples for one in performance_metrics(status.leader)}
    assert [one.labels["kind"] for one in series["sequencer_reader_verdict"]] == [state] * bool(
        reader.verdict
    )
    assert series["sequencer_reader_verdict_is_unknown"][0].value == (state == "unknown")


def test_the_remedy_of_a_stopped_reader_becomes_advice_for_this_cluster():
    problem = "Paid in v1.2 has failed. Twice. Fix it, or run `sequencer reader skip report 96`. Take care."
    (verdict,) = cluster(state="stopped", problem=problem).verdicts(" --profile prod")
    assert verdict.text.endswith(" Paid in v1.2 has failed. Twice.")
    expect(verdict.text)
    assert verdict.advice == "Fix it, or run `sequencer reader skip report 96 --profile prod`. Take care."
    assert (verdict.problem.code, verdict.problem.facts) == ("reader_stopped", {"reader": "report"})
    assert [step.words for step in verdict.problem.steps] == ["reader skip report 96"]
    assert cluster(state="stopped", problem=problem).readers()[0].problem == verdict.problem


def test_dev_reports_a_recovery_only_with_evidence():
    watch = VerdictWatch()
    steps = [cluster(state="retrying"), cluster(state="stopped"), cluster(holder_name=""), cluster()]
    assert [[(one.verdict.kind, one.holds) for one in watch.changes(status)] for status in steps] == [
        [("reader_retrying", True)],
        [("reader_stopped", True)],
        [],
        [("reader_stopped", False)],
    ]


def test_dev_advises_for_its_own_directory_and_not_about_readers_that_it_starts():
    watch = VerdictWatch(" --dir copy")
    (stopped,) = watch.changes(cluster(state="stopped"))
    assert "`sequencer reader retry report --dir copy`" in stopped.verdict.advice
    assert not watch.changes(cluster(is_off=True, retention=COPY))


def test_the_status_says_that_a_cluster_is_a_copy_or_a_drill():
    expect(headlines(cluster(retention=COPY))[1])
    assert "`sequencer backup activate --profile a`" in headlines(cluster(retention=COPY), " --profile a")[1]
    expect(headlines(cluster(retention=DRILL))[1])
    assert len(headlines(cluster())) == 1


def test_an_order_in_a_drill_promises_no_instance(capsys):
    (reader,) = cluster(retention=DRILL).readers()
    orders._print(Reaction(order=88, outcome="inactive", reader=reader), "", None, 1, Output.TEXT)
    expect(capsys.readouterr().out)


def test_a_source_is_never_rebuilt():
    class Fixed(Admin):
        def leader(self, **_):
            return cluster(is_source=True).leader

    with pytest.raises(FailedError) as raised:
        Fixed(Connection(admin_endpoints=("127.0.0.1:1",))).reader("report").rebuild()
    assert problem_of(raised.value).code == "rebuild_of_source"
