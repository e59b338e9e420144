"""Where verdicts appear: in the status of a cluster, in `status`, `top`, `doctor` and `dev`, and in a node's metrics.

Input: statuses of nodes, and a log in memory. No cluster is involved.
"""

from datetime import UTC, datetime

import msgspec
import pytest
from prometheus_client.parser import text_string_to_metric_families
from sequencer.admin import Admin, ClusterStatus, NodeReport
from sequencer.cli.app import run
from sequencer.cli.dev_events import EventPrinter
from sequencer.cli.output import Output, print_table
from sequencer.cli.top_view import to_view
from sequencer.local import ProjectNotice, ReplicasStarted
from sequencer.local._verdict_watch import VerdictWatch
from sequencer.monitoring import Check
from sequencer.monitoring.doctor import judge
from sequencer.monitoring.doctor._observations import AdminProbe, Observations
from sequencer.monitoring.log_metrics import LogFigures
from sequencer.monitoring.report import Reporter
from sequencer.node.metrics import NodeCollector, make_registry, render
from sequencer.node.status import NodeStatus
from support.expected import expect
from support.logs.builder import LogBuilder
from support.verdicts import CLOCK, SLOWING, disk, figures, judged, slowing, well

RELEASED = judged(performance=None)
FRESH = judged()


def cluster(*trees):
    return ClusterStatus(tuple(NodeReport("here", msgspec.convert(one, NodeStatus)) for one in trees))


def follower(node, *verdicts, term=3):
    return judged(verdicts, node=node, role="follower", term=term)


def test_the_verdicts_of_all_nodes_count_once_and_critical_ones_first():
    full = disk(3) | {"is_critical": True}
    found = cluster(follower(2, disk(2)), slowing(), follower(2, disk(2)), follower(3, full)).verdicts()
    assert [one.text for one in found] == [full["text"], SLOWING["text"], disk(2)["text"]]


@pytest.mark.parametrize("newer", [well() | {"node": 2, "term": 4}, follower(2, term=4)])
def test_of_a_replaced_leader_only_the_verdict_on_its_disk_counts(newer):
    stale = judged([SLOWING, CLOCK, disk(1)], [figures(7, "auctions", "slowing_handler")])
    found = cluster(stale, newer)
    assert [one.text for one in found.verdicts()] == [disk(1)["text"]]
    assert "slowing_handler" not in {one.state for one in found.figures}


def test_the_disk_and_the_clock_of_a_released_node_have_verdicts_too():
    old = RELEASED | {"disk": {"is_filling": True}, "clock": {"held_back_ns": 10**10}}
    assert [one.kind for one in cluster(old).verdicts()] == ["disk_filling", "clock_off"]


def status(monkeypatch, capsys, tree, *options):
    monkeypatch.setattr(Admin, "status", lambda _: cluster(tree))
    run(["status", "--node", "127.0.0.1:1", *options])
    return capsys.readouterr().out


def top(capsys, tree):
    """Return the report and the view, for a log in which `quiet` has last answered 16 s ago."""
    log, seen = LogBuilder(), LogFigures()
    log.output(9, 1, log.message())
    log.output(7, 1, log.message(after_us=16_000_000))
    seen.take(0, 0, log.end, log.data, 1.0)
    report = Reporter(window_s=10).report(seen.look(2.0), cluster(tree), [], [], 2.0)
    print_table(to_view(report))
    return report, capsys.readouterr().out


def doctor(tree):
    admins = (AdminProbe(address="here", status=msgspec.convert(tree, NodeStatus)),)
    seen = Observations(now=datetime.now(UTC), release="0.3.0", supported_version=4, admins=admins)
    return [
        (one.verdict, one.code) for one in judge(seen, [Check.SERVICES]).findings if not one.verdict.holds
    ]


def metrics(tree):
    collector = NodeCollector(status=lambda: msgspec.convert(tree, NodeStatus), counters=dict)
    families = text_string_to_metric_families(render(make_registry(collector)).decode())
    return {one.name: [(it.labels, it.value) for it in one.samples] for one in families}


def test_status_prints_each_verdict_with_advice_for_this_cluster(monkeypatch, capsys):
    text, *rest = status(monkeypatch, capsys, slowing()).splitlines()[-3:]
    assert text == SLOWING["text"]
    expect("\n".join(rest), numbers=True)
    found = msgspec.json.decode(status(monkeypatch, capsys, slowing(), "-o", "json"))
    assert [one["handler"] for one in found["verdicts"]] == ["Auctions.bid"]
    assert [one["state"] for one in found["figures"]] == ["slowing_handler", "ok"]
    problem = found["verdicts"][0]["problem"]
    assert problem["code"] == "slowing_handler"
    assert problem["facts"] == {"service": "auctions", "handler": "Auctions.bid"}
    assert [step["command"] for step in problem["steps"]] == ["top", "bench"]


def test_the_steps_of_a_node_count_and_not_its_sentences():
    step = {"purpose": "To see the input", "command": "trace", "arguments": ["8"]}
    problem = {"code": "slowing_handler", "text": SLOWING["text"], "steps": [step]}
    (verdict,) = cluster(slowing(problem=problem)).verdicts(" --profile prod")
    assert (
        verdict.advice.startswith(step["purpose"]) and "`sequencer trace 8 --profile prod`" in verdict.advice
    )


def test_top_names_handlers_and_does_not_call_a_quiet_service_behind(capsys):
    report, text = top(capsys, slowing())
    quiet = report.services[1]
    assert (quiet.name, quiet.state, quiet.lag_s, quiet.lag_bytes, quiet.lag_bytes_per_s) == (
        "quiet",
        "ok",
        0,
        0,
        0,
    )
    assert SLOWING["text"] in text
    assert ["auctions", "1", "Auctions.bid", "10", "49.00", "ms", "49.0%"] in map(
        str.split, text.splitlines()
    )


def test_top_takes_the_lag_from_the_leader(capsys):
    report, _ = top(capsys, judged([], [figures(9, "quiet", "lagging", behind_s=9.0, backlog=40)]))
    quiet = report.services[1]
    assert (quiet.lag_s, quiet.backlog) == (9.0, 40) and quiet.lag_bytes > 0


def sentences_of(text):
    """Return the sentences of a view, which come before its tables."""
    return text.partition("\n\n")[0]


def test_top_does_not_ask_whether_a_deleted_service_keeps_up(capsys):
    tree = judged([], [figures(7, "auctions")])
    tree["services"][1] |= {"is_deleted": True, "connected": []}
    expect(sentences_of(top(capsys, tree)[1]))


def test_top_calls_a_deleted_service_deleted(capsys):
    tree = well()
    tree["services"][0] |= {"is_deleted": True, "connected": []}
    assert [one.state for one in top(capsys, tree)[0].services] == ["deleted", "ok"]


def test_doctor_keeps_the_advice_for_a_disk_that_other_files_fill():
    tree = well()
    tree["performance"]["verdicts"] = [
        {"kind": "disk_filling", "text": "Other files.", "advice": "Find them."}
    ]
    admins = (AdminProbe(address="here", status=msgspec.convert(tree, NodeStatus)),)
    seen = Observations(now=datetime.now(UTC), release="0.3.0", supported_version=4, admins=admins)
    assert [one.advice for one in judge(seen, [Check.DISKS]).findings if one.code == "disk_filling"] == [
        "Find them."
    ]


def test_doctor_reports_each_verdict_once():
    assert doctor(well()) == []
    assert doctor(slowing()) == [("warning", "slowing_handler")]
    assert doctor(slowing(kind="lagging", is_critical=True)) == [("failed", "lagging")]
    down = slowing(kind="stuck", is_critical=True)
    down["services"][0]["connected"] = []
    assert doctor(down) == [("failed", "service_down")]
    admins = (AdminProbe(address="here", status=msgspec.convert(down, NodeStatus)),)
    seen = Observations(now=datetime.now(UTC), release="0.3.0", supported_version=4, admins=admins)
    (finding,) = (one for one in judge(seen, [Check.SERVICES]).findings if not one.verdict.holds)
    (verdict,) = seen.status.verdicts()
    assert finding.text.endswith(verdict.text)
    assert finding.advice == verdict.advice


@pytest.mark.parametrize("tree", [RELEASED, FRESH], ids=["released leader", "new leader"])
def test_without_evidence_everything_says_unknown(tree, monkeypatch, capsys):
    expect(status(monkeypatch, capsys, tree).splitlines()[-1])
    report, text = top(capsys, tree)
    expect(sentences_of(text))
    # The log proves that `auctions` has caught up, and nothing about `quiet`.
    assert [(one.state, one.lag_s) for one in report.services] == [("unknown", 0), ("unknown", None)]
    assert doctor(tree) == [("unknown", "not_judged")] * 2
    found = metrics(tree)
    assert [value for _, value in found["sequencer_verdict_is_unknown"]] == [1, 1]
    assert found["sequencer_service_behind_seconds"] == []


def test_each_verdict_is_one_series():
    tree = slowing()
    tree["performance"]["verdicts"] += [disk(1) | {"is_critical": True}, SLOWING]
    found = metrics(tree)
    assert found["sequencer_verdict"] == [
        ({"kind": "slowing_handler", "service": "auctions", "replica": "", "handler": "Auctions.bid"}, 1),
        ({"kind": "disk_filling", "service": "", "replica": "", "handler": ""}, 2),
    ]
    assert [value for _, value in found["sequencer_verdict_is_unknown"]] == [0, 0]
    assert [value for _, value in found["sequencer_handler_busy_ratio"]] == [0.49, 0.49]


def test_dev_reports_the_beginning_and_the_end_of_a_verdict():
    watch = VerdictWatch()
    steps = [
        (well(), []),
        (slowing(), [("slowing_handler", True)]),
        (slowing(text="Now 50 ms."), []),
        (follower(1), []),
        (FRESH, []),
        (slowing(kind="lagging"), [("lagging", True)]),
        (well(), [("lagging", False)]),
    ]
    for tree, expected in steps:
        assert [(one.verdict.kind, one.holds) for one in watch.changes(cluster(tree))] == expected


def test_dev_does_not_miss_a_service_that_it_has_stopped():
    watch = VerdictWatch()
    (event,) = watch.changes(cluster(slowing()))
    name = event.verdict.service
    assert watch.is_news(ProjectNotice(kind="removed", name=name, text="")) and not watch.is_news(event)
    watch.is_news(ReplicasStarted(service=name, version=1, machines=(), position=0))
    assert watch.is_news(event)


def test_texts_of_other_processes_stay_text(monkeypatch, capsys, tmp_path):
    odd = "\x1b[2J[bold]\nKeeping up: all."
    tree = slowing(text=odd, advice=odd, kind=odd)
    tree["performance"]["services"][0]["replicas"][0]["handlers"][0]["name"] = odd
    tree["performance"]["services"][1] = figures(9, "quiet", "unknown", why_unknown=odd)
    (event,) = VerdictWatch().changes(cluster(tree))
    EventPrinter(tmp_path, Output.TEXT, is_listed=False).print(event)
    for text in (capsys.readouterr().out, status(monkeypatch, capsys, tree), top(capsys, tree)[1]):
        assert "[bold]" in text and "\x1b" not in text and "\nKeeping up: all." not in text
