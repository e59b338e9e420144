"""The watch of `sequencer dev --reload` notices each kind of edit. Files and the kernel's notifications are real."""

import math
import os
import resource
import shutil
import sys
from contextlib import closing
from pathlib import Path

import pytest
from sequencer.local import _project_watch
from sequencer.local._project_watch import ProjectWatch
from support.processes.dev_cluster import wait_for


@pytest.fixture
def watch(tmp_path, monkeypatch):
    """Return a watch of a project, which reports nothing but notifications."""
    for folder in ("project/rules", "project/.sequencer", "elsewhere"):
        (tmp_path / folder).mkdir(parents=True)
    monkeypatch.chdir(tmp_path / "project")
    Path("../elsewhere/limits.py").touch()
    Path("limits.py").symlink_to("../elsewhere/limits.py")
    with closing(ProjectWatch(0.02, recheck_s=math.inf)) as found, monkeypatch.context() as patch:
        # The search would include the tests, which may be edited meanwhile.
        patch.setattr(sys, "path", [one for one in sys.path if one.startswith((sys.prefix, sys.base_prefix))])
        yield found


def settle(watch):
    """Wait until the watch is quiet, which it never is without notifications."""
    wait_for(lambda: not any(watch.wait(()) for _ in range(3)) or None, "a quiet watch")


def notices(watch, edit):
    settle(watch)
    edit()
    return wait_for(lambda: watch.wait(()) or None, "a notification")


def save(name):
    Path(f"{name}~").write_text("LIMIT = 1\n")
    Path(f"{name}~").replace(name)


def replace_folder():
    shutil.rmtree("rules")
    Path("rules").mkdir()


def test_each_kind_of_edit_is_noticed(watch):
    for edit in (
        lambda: Path("new.py").touch(),
        lambda: Path("new.py").write_text("A = 1\n"),
        # The second save shows that the first has not ended the watch.
        lambda: save("new.py"),
        lambda: save("new.py"),
        lambda: save("../elsewhere/limits.py"),
        lambda: Path("fees/tiers").mkdir(parents=True),
        lambda: save("fees/tiers/gold.py"),
        replace_folder,
        lambda: save("rules/daily.py"),
        lambda: Path("new.py").unlink(),
    ):
        assert notices(watch, edit)


def test_logs_and_the_files_of_the_cluster_are_no_edits(watch):
    settle(watch)
    for _ in range(5):
        Path("dev.log").write_text("line")
        Path(".sequencer/any.py").write_text("line")
        assert not watch.wait(())


def test_without_inotify_every_wait_asks_for_a_look(watch, monkeypatch):
    search, limits = _project_watch.project_folders, resource.getrlimit(resource.RLIMIT_NOFILE)

    def search_and_exhaust(imported):
        # The kernel then refuses an inotify instance as it does when the user has too many, but only to this process.
        folders = search(imported)
        os.close(lowest_free := os.open(".", os.O_RDONLY))
        resource.setrlimit(resource.RLIMIT_NOFILE, (lowest_free, limits[1]))
        return folders

    monkeypatch.setattr(_project_watch, "project_folders", search_and_exhaust)
    try:
        looks = [watch.wait(()) for _ in range(4)]
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, limits)
    assert looks == [True] * 4


def test_a_file_system_without_notifications_is_looked_at_regularly(watch):
    with closing(ProjectWatch(0.02, recheck_s=0.3)) as slow:
        assert notices(slow, lambda: None)
