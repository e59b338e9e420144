"""The machinery of `make life`: a seed repeats its history, a failure shrinks, and all mutations fit the product."""

import ast
from pathlib import Path

import pytest
from life import mutations, oracle, search
from life.steps import Setting, parse, plan

ONCE_FAILED = {
    "a canary with --previous directly behind a switch in process": (
        "deploy:fee, promote:insist, deploy:equal, promote:insist"
    ),
    "all replicas are lost before they have exported a base": "traffic, deploy:fee, promote:insist, crash:all",
    "the same behind a forced promotion": "traffic, deploy:fee, force_promote, traffic, crash:all",
    "a changed dependency with --previous": "traffic, deploy:dependency, promote:insist",
    "a rollback to a version that was taken over": (
        "deploy:halting, promote:insist, traffic:poison, deploy:corrected, force_promote, take_over, rollback:insist"
    ),
    "a skip behind a take-over": (
        "deploy:halting, promote:insist, traffic:poison, deploy:corrected, force_promote, take_over:now, skip:again"
    ),
    "the log is trimmed beyond a halt": (
        "traffic, deploy:halting, promote:insist, traffic:poison, trim, deploy:corrected, promote:insist"
    ),
    "an attribute is dropped": "deploy:points, promote:insist, traffic, deploy:points, promote:insist",
}
"""Histories that have found faults. They are kept as steps, because a seed changes with `steps.py`."""


@pytest.mark.parametrize("words", ONCE_FAILED.values(), ids=ONCE_FAILED)
def test_a_history_that_once_failed(words):
    steps = [parse(word, dice) for dice, word in enumerate(words.split(", "))]
    previous = 0.0 if "halting" in words else 1.0
    outcome = search.play_steps(
        Setting(seed=1, replicas=1, has_store="trim" in words, previous=previous), steps
    )
    assert not outcome.broken, f"{outcome.story}\n{outcome.text}"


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
        short = search.shrink(found, tries=6)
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
