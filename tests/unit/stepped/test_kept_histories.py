"""The histories in `tests/data/histories`, each of which once failed; and how a run finds and saves such a history."""

import os
import re
import shlex
import sys
from concurrent.futures import BrokenExecutor
from importlib import import_module
from types import SimpleNamespace

import pytest
from life import kept_histories
from life.__main__ import main
from life.planting import mutation, planted
from life.search import HISTORIES_PER_PROCESS, play_for, workers
from sequencer.service._unread_parts import UnreadParts

KEPT = sorted(kept_histories.FOLDER.glob("*/*.txt"))


@pytest.mark.parametrize("file", KEPT, ids=lambda file: f"{file.parent.name}/{file.stem}")
def test_a_history_that_once_failed(file):
    outcome = kept_histories.play(file)
    assert not outcome.broken, f"{outcome.story}\n{outcome.text}"


@pytest.mark.parametrize("package", ["", ".application", ".backups", ".fix", ".operator", ".readers"])
def test_a_saved_history_is_that_of_its_seed(package, tmp_path):
    search = import_module(f"life{package}.search")
    saved = kept_histories.play(kept_histories.save(tmp_path / f"life{package}" / "it.txt", 3, [0, 2]))
    played = search.play(3, [0, 2])
    assert (saved.broken, saved.counts, saved.log) == ("", played.counts, played.log)


def test_a_host_that_stalls_in_native_code_plays_the_same_history(monkeypatch):
    search, note = import_module("life.backups.search"), UnreadParts.note
    usual = search.play(3, [0, 1, 2])
    monkeypatch.setattr(UnreadParts, "note", lambda parts, size, took_s: note(parts, size, took_s + 1))
    assert search.play(3, [0, 1, 2]).log == usual.log


def test_the_printed_command_makes_a_test_that_fails_until_the_fault_is_fixed(tmp_path, monkeypatch, capsys):
    monkeypatch.setattr(kept_histories, "FOLDER", tmp_path)
    monkeypatch.setattr("life.search._prepare", lambda: None)
    name = "outputs-of-one-cause-share-a-key"
    with planted(name):
        monkeypatch.setattr(sys, "argv", ["life", "--first", str(mutation(name).hint)])
        assert main("life.readers") == 1
        printed = capsys.readouterr().out
        seed, options = re.search(
            r"named test with: make life-readers FIRST=(\d+) LIFE='(.*)'", printed
        ).groups()
        monkeypatch.setattr(sys, "argv", ["life", "--first", seed, *shlex.split(options)])
        assert main("life.readers") == 0
        (file,) = tmp_path.glob("*/*.txt")
        assert kept_histories.play(file).broken == "different messages have different keys"
    assert not kept_histories.play(file).broken


@pytest.mark.parametrize(("jobs", "count"), [(1, 50), (2, 100)])
def test_a_budget_plays_consecutive_seeds_until_each_process_has_used_it(jobs, count):
    outcomes = play_for(25, 700, lambda seed: SimpleNamespace(seed=seed, cpu_s=0.5), map, jobs)
    assert [one.seed for one in outcomes] == list(range(700, 700 + count))


def with_process(item):
    return item, os.getpid()


@pytest.mark.filterwarnings("ignore:.*use of fork:DeprecationWarning")
def test_a_long_search_renews_its_processes_and_notices_the_death_of_one():
    items = range(2 * HISTORIES_PER_PROCESS + 1)
    with workers(2) as each:
        processes = dict(each(with_process, items))
        assert list(processes) == list(items)
        assert processes.pop(items[-1]) not in processes.values()
        with pytest.raises(BrokenExecutor):
            list(each(os._exit, [1]))
