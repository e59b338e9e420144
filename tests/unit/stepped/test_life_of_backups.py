"""The machinery of `make life-backups`: a seed repeats its history, and a failure shrinks."""

import ast
from pathlib import Path

import pytest
from life.backups import family, search
from life.planting import mutation, planted


@pytest.mark.parametrize("seed", [-25, -26], ids=["encrypt", "repair"])
def test_the_oldest_point_can_be_restored_behind_a_command_that_rewrites_the_store(seed):
    outcome = search.play(seed)
    assert not outcome.broken, f"{outcome.story}\n{outcome.text}"
    assert not outcome.counts["refused restores"]


def test_the_same_seed_gives_the_same_logs():
    seed = mutation("two-restores-get-the-same-positions").hint
    first, again = search.play(seed), search.play(seed)
    assert (first.broken, first.log) == ("", again.log)
    assert first.counts["restores: copy"] > 1


def test_a_failing_history_shrinks_to_a_story_that_fails_in_the_same_way():
    name = "two-restores-get-the-same-positions"
    with planted(name):
        found = search.play(mutation(name).hint)
        short = search.shrink(found, tries=8)
    assert short.broken == found.broken == "one meaning"
    assert len(short.kept) < len(found.kept)
    assert "$ sequencer backup archiver" in short.story


def test_the_oracle_imports_nothing_of_the_product():
    body = ast.parse(Path(family.__file__).read_text()).body
    imports = [ast.unparse(one) for one in body if isinstance(one, ast.Import | ast.ImportFrom)]
    assert not any("sequencer" in one or "life" in one for one in imports)
