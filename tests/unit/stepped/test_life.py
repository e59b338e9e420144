"""The machinery of `make life`: a seed repeats its history, a failure shrinks, and all mutations fit the product."""

import ast
from pathlib import Path

import pytest
from life import mutations, oracle, search
from life.steps import plan


@pytest.mark.parametrize("is_kubernetes", [False, True])
def test_the_same_seed_gives_the_same_log(is_kubernetes):
    seed = next(one for one in range(1, 200) if plan(one)[0].is_kubernetes == is_kubernetes)
    first, again = search.play(seed), search.play(seed)
    assert (first.broken, first.log) == ("", again.log)
    assert first.counts["outputs"] > 0


def test_a_failing_history_shrinks_to_a_story_that_fails_in_the_same_way():
    name = "expectation-hides-long-text"
    with mutations.planted(name):
        found = search.play(mutations.MUTATIONS[name].hint)
        short = search.shrink(found, tries=12)
        assert short.broken == found.broken == search.play(short.seed, short.kept).broken != ""
    assert len(short.kept) < len(found.kept)
    assert "deploy wrong long text" in short.story and "$ " in short.story
    assert search.play(short.seed, short.kept).broken == ""


def test_each_mutation_fits_the_product():
    for name in mutations.MUTATIONS:
        with mutations.planted(name):
            pass


def test_the_oracle_imports_nothing_of_the_product():
    for path in (Path(oracle.__file__), Path(oracle.__file__).with_name("releases.py")):
        imports = [
            one for one in ast.parse(path.read_text()).body if isinstance(one, ast.Import | ast.ImportFrom)
        ]
        assert not any("sequencer" in ast.unparse(one) for one in imports)
