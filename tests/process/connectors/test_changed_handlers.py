"""Projections and readers whose handlers change, in their host on a real node, with SQLite and the real commands."""

import contextlib
import sqlite3

from sequencer.connectors.sql import Projection, Table
from sequencer.monitoring import Check, Verdict, diagnose
from sequencer.reader import Reader, handles
from support.expected import expect
from support.kafka.connectors import Received, Sent
from support.kafka.scene import running_scene
from support.processes.dev_cluster import wait_for


class Old(Projection):
    tables = (Table("numbers", {"n": int}),)

    @handles(Sent)
    def sent(self, message, delivery):
        self.execute("INSERT INTO numbers VALUES ($1)", message.number)


class New(Old):
    @handles(Received)
    def received(self, message, delivery):
        self.sent(message, delivery)


def wait_for_rows(path, *numbers):
    def look():
        with contextlib.suppress(sqlite3.OperationalError), contextlib.closing(sqlite3.connect(path)) as db:
            return db.execute("SELECT n FROM numbers").fetchall() == [(one,) for one in numbers] or None

    wait_for(look, f"the rows {numbers}")


def change(scene, name, *, numbers=True):
    """Wait until a reader has stopped at a change of its handlers, which the text must name."""
    problem = scene.problem(name, "handlers_changed")
    expect(problem.text, numbers=numbers)
    return problem


def test_a_projection_that_gains_or_loses_a_handler_stops_until_a_person_decides(tmp_path):
    path = tmp_path / "report.db"

    with running_scene(tmp_path / "cluster") as scene:
        scene.allow(3701, 3702)
        scene.publish([Received(1), Sent(2)])
        with scene.reader(Old, "report", database=f"sqlite:///{path}"):
            wait_for_rows(path, 2)
        with scene.reader(New, "report", database=f"sqlite:///{path}"):
            scene.follow(change(scene, "report"), "rebuild", "--yes")
            wait_for_rows(path, 1, 2)
        with scene.reader(Old, "report", database=f"sqlite:///{path}"):
            scene.follow(change(scene, "report"), "skip")
        # An order covers one change.
        scene.publish([Received(3), Sent(4)])
        with scene.reader(New, "report", database=f"sqlite:///{path}"):
            problem = change(scene, "report")
            wait_for_rows(path, 1, 2)
            scene.follow(problem, "skip")
            wait_for_rows(path, 1, 2, 3, 4)


def test_a_plain_reader_may_gain_a_handler_but_stops_if_it_loses_one(tmp_path):
    numbers = []

    class Narrow(Reader):
        @handles(Sent)
        def sent(self, message, delivery):
            numbers.append(message.number)

    class Wide(Narrow):
        @handles(Received)
        def received(self, message, delivery):
            numbers.append(message.number)

    def deliver(cls, *messages):
        with scene.reader(cls, "mail"):
            scene.publish(messages)
            wait_for(lambda: messages[-1].number in numbers or None, "the last message")

    with running_scene(tmp_path / "cluster") as scene:
        scene.allow(3701, 3702)
        deliver(Narrow, Sent(1))
        deliver(Wide, Received(2))
        scene.publish([Received(3), Sent(4)])
        with scene.reader(Narrow, "mail"):
            change(scene, "mail")
        deliver(Wide, Sent(5))
        scene.publish([Received(6), Sent(7)])
        with scene.reader(Narrow, "mail"):
            scene.follow(change(scene, "mail"), "skip")
            wait_for(lambda: 7 in numbers or None, "the last message")
    assert numbers == [1, 2, 3, 4, 5, 7]


class Doubled(Old):
    @handles(Sent)
    def sent(self, message, delivery):
        self.execute("INSERT INTO numbers VALUES ($1)", 2 * message.number)


class Reworded(Old):
    @handles(Sent)
    def sent(self, message, delivery):
        number = message.number
        self.execute("insert into numbers  -- one for each\n values ($1);", number)


def test_a_projection_stops_if_it_writes_other_rows_but_not_at_a_harmless_change(tmp_path):
    path = tmp_path / "report.db"
    with running_scene(tmp_path / "cluster") as scene:
        scene.allow(3701, 3702)
        for number, code in enumerate((Old, Reworded), 1):
            scene.publish([Sent(number)])
            with scene.reader(code, "report", database=f"sqlite:///{path}"):
                wait_for_rows(path, *range(1, number + 1))
        scene.publish([Sent(3)])
        with scene.reader(Doubled, "report", database=f"sqlite:///{path}"):
            problem = change(scene, "report", numbers=False)
            wait_for_rows(path, 1, 2)
            scene.follow(problem, "rebuild", "--yes")
            wait_for_rows(path, 2, 4, 6)
        with scene.reader(Old, "report", database=f"sqlite:///{path}"):
            scene.follow(change(scene, "report", numbers=False), "skip")
        # The skip has accepted that code alone, although no message has come since.
        with scene.reader(Doubled, "report", database=f"sqlite:///{path}"):
            change(scene, "report", numbers=False)
        scene.publish([Sent(7)])
        with scene.reader(Old, "report", database=f"sqlite:///{path}"):
            wait_for_rows(path, 2, 4, 6, 7)


def test_doctor_names_a_file_with_the_rules_of_sqlite_until_its_rebuild(tmp_path):
    class Released(Old):
        portable = False

    def notes():
        found = diagnose(scene.cluster.connection, checks=[Check.READERS]).findings
        return [one for one in found if one.code == "tables_not_portable"]

    path = tmp_path / "report.db"
    with running_scene(tmp_path / "cluster") as scene:
        scene.allow(3701, 3702)
        scene.publish([Sent(1)])
        with scene.reader(Released, "report", database=f"sqlite:///{path}"):
            wait_for_rows(path, 1)
        assert not notes()
        with scene.reader(Old, "report", database=f"sqlite:///{path}"):
            problem = scene.problem("report", "tables_not_portable", "running")
            (note,) = notes()
            assert note.verdict is Verdict.NOTE and "reader rebuild report" in note.advice
            scene.follow(problem, "rebuild", "--yes")
            scene.publish([Sent(2)])
            wait_for_rows(path, 1, 2)
        assert not notes()
