"""The rebuild that gives a file with SQLite's own rules the shared ones, on a real node with the real commands."""

import contextlib
import sqlite3
from decimal import Decimal

import pytest
from sequencer.connectors.sql import Projection, Table
from sequencer.reader import handles
from support.kafka.connectors import Received, Sent
from support.kafka.scene import running_scene
from support.processes.dev_cluster import wait_for

DIALECT = "INSERT INTO numbers VALUES (max($1, 0))"
SHARED = "INSERT INTO numbers VALUES (greatest($1, 0))"


def projection(statement, is_portable=None):
    class Numbers(Projection):
        tables = (Table("numbers", {"n": int}),)
        portable = is_portable

        @handles(Received)
        def received(self, message, delivery):
            if statement is None:
                self.execute("INSERT INTO numbers VALUES ($1)", Decimal(message.number) / 3)
            else:
                self.execute(statement, message.number)

        @handles(Sent)
        def sent(self, message, delivery):
            self.execute("INSERT INTO numbers VALUES ($1)", message.number)

    return Numbers


def rows(path):
    with contextlib.closing(sqlite3.connect(path)) as db, contextlib.suppress(sqlite3.OperationalError):
        return [n for (n,) in db.execute("SELECT n FROM numbers")]


def wait_for_rows(path, *numbers):
    wait_for(lambda: rows(path) == list(numbers) or None, f"the rows {numbers}")


@pytest.fixture
def filled(tmp_path):
    """A scene, its file, and a function that runs code on it. Only an old message needs the dialect."""
    path = tmp_path / "report.db"

    def run(*code):
        return scene.reader(projection(*code), "report", database=f"sqlite:///{path}")

    with running_scene(tmp_path / "cluster") as scene:
        scene.allow(3701, 3702)
        scene.publish([Received(1), Sent(2)])
        with run(DIALECT, False):
            wait_for_rows(path, 1, 2)
        yield scene, path, run


def test_a_rebuild_that_would_be_refused_changes_nothing_and_names_the_statement(filled):
    scene, path, run = filled
    with run(DIALECT):
        done = scene.run("reader", "rebuild", "report", "--yes")
        assert done.returncode == 1 and DIALECT in done.stdout, done.stdout + done.stderr
        problem = scene.problem("report", "rebuild_refused", "running")
        assert rows(path) == [1, 2]
        scene.publish([Received(3)])
        wait_for_rows(path, 1, 2, 3)
    with run(SHARED):
        scene.problem("report", "handlers_changed")
        scene.follow(problem, "rebuild", "--yes")
        wait_for_rows(path, 1, 2, 3)
        assert not scene.facts("report").problem


@pytest.mark.parametrize("statement", [DIALECT, None], ids=["dialect", "quotient"])
def test_code_that_can_neither_go_on_nor_rebuild_keeps_the_rows_until_it_is_corrected(filled, statement):
    scene, path, run = filled
    with run(statement, True):
        assert scene.run("reader", "rebuild", "report", "--yes").returncode == 1
        assert "INSERT INTO numbers" in scene.problem("report", "rebuild_refused").text
        assert rows(path) == [1, 2]
    scene.publish([Received(3)])
    with run(SHARED, True):
        wait_for_rows(path, 1, 2, 3)


def test_a_projection_does_not_fall_back_to_the_default_file_unless_it_is_rebuilt(filled):
    scene, path, run = filled
    with scene.reader(projection(DIALECT, False), "report"):
        scene.problem("report", "target_unset")
        scene.publish([Received(3)])
    with run(DIALECT, False):
        wait_for_rows(path, 1, 2, 3)
    with scene.reader(projection(DIALECT, False), "report"):
        scene.follow(scene.problem("report", "target_unset"), "rebuild", "--yes")
        assert not scene.facts("report").problem
