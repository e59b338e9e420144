"""A new version proves itself on the live log, takes over the state, and gives it back, with real processes.

Input: continuous messages, commands of an operator, and kills of replicas of both versions. Checked: each message has
one reply, from the version at its position, which continues the count of the one before; differences are reported; a
replica without any data computes the same from the log. Every wait is for a condition, with a time limit.
"""

import contextlib
import http.server
import json
import re
import shutil
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest
from process.service.test_promotion import audit, under_load
from sequencer.backup import LogArchive
from sequencer.canary._report import find_unmet
from sequencer.canary.report_file import REPORT, read_report
from sequencer.cli.exits import ExitCode
from sequencer.object_store import ObjectStore
from sequencer.replay import RecordedLog, Replayer
from sequencer.types import FrameKind, Position, Term
from support.expected import expect
from support.machines.services import Echo, Next
from support.processes.cluster import Cluster
from support.processes.dev_cluster import WAIT_S, problem_in, sequencer, sequencer_here, wait_for
from support.processes.services import TESTS, Asker, ReplicaProcess, change_service_here
from support.promotions import BRIEF, brief

CONTINUED = ("--version", "2", "--previous", "1=support.machines.services:Echo")
EXPECTED = ("--expect", "Answer.count=the new version counts from a higher number")


@pytest.fixture
def lone(tmp_path: Path) -> Iterator[Cluster]:
    """Run one node, for tests in which only replicas matter."""
    with Cluster(tmp_path, nodes=1) as cluster:
        yield cluster


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    """Run three nodes."""
    with Cluster(tmp_path) as cluster:
        yield cluster


def compared(replica: ReplicaProcess, count: int, *, starts: int = 1) -> None:
    """Wait until a canary has been started so often, and has compared some messages."""

    def look() -> bool | None:
        report = read_report(replica.state / REPORT)
        is_comparing = report and report.state == "comparing" and report.starts >= starts
        return True if report and is_comparing and report.compared >= count else None

    wait_for(look, f"{count} compared messages")


def promote(cluster: Cluster, *arguments: str) -> int:
    """Promote a canary as soon as it meets all conditions, and return its first position."""
    said = ""

    def look() -> int | None:
        nonlocal said
        done = change_service_here(cluster, "promote", *BRIEF, *arguments)
        said = done.stderr
        return json.loads(done.stdout)["start"] if done.returncode == ExitCode.OK else None

    try:
        return wait_for(look, "a promotion")
    except AssertionError as error:
        raise AssertionError(said) from error


def refusal(cluster: Cluster, replica: ReplicaProcess, code: str) -> str:
    """Wait until the promotion of a canary is refused for the condition with this code, and return its text."""

    def look() -> str | None:
        done = change_service_here(cluster, "promote", *BRIEF, "one")
        assert done.returncode == ExitCode.FAILED
        said = problem_in(done)["facts"].get("unmet", ())
        report = read_report(replica.state / REPORT)
        texts = [one.text for one in find_unmet(report, brief()) if one.code == code] if report else []
        return next((text for text in texts if any(text in one for one in said)), None)

    return wait_for(look, f"a refusal with {code}")


def test_a_version_is_compared_continues_the_state_and_gives_it_back_while_replicas_are_killed(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(TESTS)
    asker = Asker(cluster, "both")
    with contextlib.ExitStack() as stack:
        old = [stack.enter_context(ReplicaProcess(cluster, "both", replica)) for replica in (1, 2)]
        asker.begin()
        asker.ask(500)
        new = [
            stack.enter_context(
                ReplicaProcess(cluster, "both", replica, *CONTINUED, *EXPECTED, machine="Next")
            )
            for replica in (3, 4)
        ]
        for replica in new:
            # Only messages behind the beginning of the first round are compared.
            compared(replica, 0)
        asker.ask(500)
        asker.until_answered()
        for replica in new:
            compared(replica, 10)
        new[0].kill()
        new[0].again()
        # The comparison begins again, at the end of the log.
        compared(new[0], 0, starts=2)
        asker.ask(500)
        asker.until_answered()
        start = promote(cluster, "both")
        asker.ask(500)
        asker.until(lambda: len(asker.answers) >= asker.asked, "all answers")
        # The replicas of the old version have no part in the way back.
        for replica in old:
            assert replica.stop() == ExitCode.OK
        new[1].kill()
        asker.ask(500)
        new[1].again()
        new[1].wait_until_ready()
        back = under_load(cluster, asker, "rollback", "both")
        new[0].kill()
        shutil.rmtree(new[0].state)
        new[0].again()
        asker.ask(500)
        asker.until(lambda: len(asker.answers) >= asker.asked, "all answers")
        audit(asker, [(1, 1, 0), (2, 2, start), (3, 1, back["start"])], has_ends=False)
        new[0].wait_until_ready()
        assert re.search("(?s)(following the log.*){3}run by replicas of version 2", new[0].text())
        assert {replica.stop() for replica in new} == {ExitCode.OK}
    cluster.wait_until_all_agree()
    report = Replayer([Next], service=asker.service, version=2, previous={1: [Echo]}).run(
        RecordedLog(cluster.log_directory(1))
    )
    assert report.is_equal, report
    assert report.outputs
    store = str(cluster.directory / "store")
    LogArchive(ObjectStore(store), cluster=cluster.name).save(
        cluster.read_from_disk(1, report.end), Position(0), Term(0)
    )
    drill = sequencer(
        "backup", "drill", "support.machines.services:Next", "--service", "both", "--store", store, *CONTINUED
    )
    assert drill.returncode == ExitCode.OK, drill.stderr
    expect(drill.stdout.splitlines()[-1])
    # Before the rollback, a drill without --version would test code that no longer answers.
    LogArchive(ObjectStore(f"{store}-early"), cluster=cluster.name).save(
        cluster.read_from_disk(1, back["start"]), Position(0), Term(0)
    )
    early = ("--service", "both", "--store", f"{store}-early", "-o", "json")
    drill = sequencer_here("backup", "drill", "support.machines.services:Echo", *early)
    assert (drill.returncode, problem_in(drill)["code"]) == (ExitCode.FAILED, "not_compared"), drill
    expect(problem_in(drill)["text"], numbers=True)


def test_a_version_that_answers_differently_is_shown_and_not_promoted(lone: Cluster) -> None:
    asker = Asker(lone, "one")
    with ReplicaProcess(lone, "one", 1):
        asker.begin()
        with ReplicaProcess(lone, "one", 2, *CONTINUED, machine="Next") as canary:
            canary.wait_until_ready()
            asker.ask(200)
            asker.until_answered()
            compared(canary, 1)
            assert re.search("level=warning.* what=output", canary.text())
            where = ("one",)
            refusal(lone, canary, "answers_differ")
            shown = change_service_here(lone, "canary", "diff", *where)
            first = json.loads(shown.stdout.splitlines()[0])
            assert first["computed"]["name"] == first["logged"]["name"] == "Answer"
            answer = next(frame for _, frame in asker.answers if frame.at == first["position"])
            assert answer.cause == first["cause"]
            told = json.loads(change_service_here(lone, "canary", "status", *where).stdout)
            assert told["replicas"][0]["state"] == "comparing"
            asker.ask(200)
            asker.until_answered()
        audit(asker, [(1, 1, 0)])


def test_a_fault_of_the_active_version_is_not_blamed_on_the_canary(lone: Cluster) -> None:
    asker = Asker(lone, "one")
    same = ("--version", "2", "--previous", "1=support.machines.services:Wavering")
    with (
        ReplicaProcess(lone, "one", 1, machine="Wavering"),
        ReplicaProcess(lone, "one", 2, *same, machine="Wavering") as canary,
    ):
        asker.begin()
        canary.wait_until_ready()
        asker.ask(200)
        asker.until(lambda: len(asker.answers) >= asker.asked, "all answers")
        assert "version 1" in refusal(lone, canary, "copy_differs")


def test_a_version_waits_until_another_system_allows_its_promotion(lone: Cluster) -> None:
    asker = Asker(lone, "one")
    is_open, told = threading.Event(), []

    class Calendar(http.server.BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            told.append(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
            self.send_response(200 if is_open.is_set() else 403)
            self.end_headers()
            self.wfile.write(b"" if is_open.is_set() else b"no changes today")

        def log_message(self, *_: object) -> None: ...

    with contextlib.ExitStack() as stack:
        server = stack.enter_context(http.server.HTTPServer(("127.0.0.1", 0), Calendar))
        threading.Thread(target=server.serve_forever, daemon=True).start()
        stack.callback(server.shutdown)
        stack.enter_context(ReplicaProcess(lone, "one", 1))
        gate = ("--gate", f"calendar=http://127.0.0.1:{server.server_port}/")
        canary = stack.enter_context(ReplicaProcess(lone, "one", 2, *CONTINUED, *gate, machine="Echo"))
        asker.begin()
        canary.wait_until_ready()
        asker.ask(200)
        asker.until_answered()
        compared(canary, 10)
        where = ("one",)
        wait_for(lambda: True if told else None, "a question")
        assert "calendar" in refusal(lone, canary, "outside_condition")
        is_open.set()
        promote(lone, *where)
        assert told[-1]["service"] == "one"
        assert told[-1]["version"] == 2


def test_changed_code_of_the_same_version_answers_nothing_if_it_differs(lone: Cluster) -> None:
    asker = Asker(lone, "both")
    options = ("--check-code", "--replicas", "2", "--snapshot-mib", "0.01")
    with ReplicaProcess(lone, "both", 1, *options), ReplicaProcess(lone, "both", 2, *options) as second:
        asker.begin()
        # The first replica alone may give all answers; the second one must have accepted its code, and read them.
        wait_for(lambda: (second.state / "code").exists() or None, "the record of the code")
        for _ in range(10):
            asker.ask(100)
            asker.until_answered()
        assert change_service_here(lone, "snapshot", "both").returncode == ExitCode.OK
        second.wait_for_report(lambda report: report.saved_at, "the snapshot")
        assert second.stop() == ExitCode.OK
        asker.ask(200)
        with ReplicaProcess(lone, "both", 2, *options, machine="Next") as changed:
            assert changed.process.wait(WAIT_S) == ExitCode.FAILED
            assert re.search(r" begin=\d+ end=\d+", changed.text())
            expect(changed.last_words())
        asker.ask(200)
        asker.until_answered()
        # The other replica has not halted, and the previous code continues.
        with ReplicaProcess(lone, "both", 2, *options) as again:
            again.wait_until_ready()
            asker.ask(200)
            asker.until_answered()
            assert again.stop() == ExitCode.OK


def test_a_version_that_computes_everything_again_says_before_what_would_change(lone: Cluster) -> None:
    asker = Asker(lone, "one")
    with ReplicaProcess(lone, "one", 1):
        asker.begin()
        asker.ask(299)
        asker.until_answered()
        with ReplicaProcess(lone, "one", 2, "--version", "2", "--recompute", machine="Next") as new:
            compared(new, 300)
            where = ("one",)
            assert "300" in refusal(lone, new, "answers_differ")
            promote(lone, *where, "--max-differences", "300")
            asker.ask(100)
            asker.until(lambda: len(asker.answers) >= asker.asked, "all answers")
            (start,) = (end.cause for end in asker.of(FrameKind.OUTPUT_END))
        audit(asker, [(1, 1, 0), (2, 2, start)])
