"""The size of batches, and problems on their way through a cursor record."""

import pytest
from hypothesis import given
from hypothesis import strategies as st
from sequencer._problems import Problem, Step
from sequencer._records._reader_problems import change_text, decode_problem, encode_problem
from sequencer._text._quotes import quoted, without_values
from sequencer.errors import ConfigError, UndecodableError
from sequencer.object_store._bucket_errors import ColdObjectError
from sequencer.reader import CheckpointMoved, Retry
from sequencer.reading._batch_limit import BatchLimit
from sequencer.reading._remedies import Work, asked_wait_s, poisoned, repeated

STEPS = Step("Check it."), Step("Then", "reader skip", ("a b", "96"))


@given(st.text() | st.just('x [other 1 {"a":1}]'), st.integers(1, 500), st.text(' []{}"\\\në', max_size=20))
def test_a_problem_of_any_length_keeps_its_code_its_facts_and_its_steps(text, times, fact):
    problem = Problem("table_differs", text * times, {"table": fact}, STEPS)
    recorded = encode_problem(problem)
    found = decode_problem(recorded, "reader_stopped")
    assert len(recorded.encode()) <= 1024
    assert (found.code, found.facts, found.advice()) == (problem.code, problem.facts, problem.advice())
    assert found.steps[-1].arguments == ("a b", "96")
    assert problem.text.startswith(found.text) and found.text[:150] == problem.text[:150]


@given(st.text(), st.integers(1, 500))
def test_a_problem_without_its_values_keeps_its_steps(value, times):
    problem = Problem("delivery_failed", f"It has failed: {quoted('marked' + value * times)}.", {}, STEPS)
    found = decode_problem(
        without_values(change_text(encode_problem(problem), without_values)), "reader_stopped"
    )
    assert (found.text.rstrip("."), found.advice()) == ("It has failed: «…»", problem.advice())


@pytest.mark.parametrize(
    "error",
    [
        ConfigError("secret", path="a"),
        UndecodableError("secret", position=1, end=2),
        CheckpointMoved("secret"),
    ],
)
def test_an_error_of_ours_that_the_users_code_raises_may_have_values(error):
    with pytest.raises(type(error)):
        raise error
    for problem in (repeated("r", error, Work()), poisoned("r", error, Work(1, 96, "Paid"))):
        assert "secret" not in without_values(problem.text)


@pytest.mark.parametrize("text", ["", "No table [x]", "Odd [x 1 {no}]"])
def test_mere_sentences_get_the_code_of_their_state(text):
    assert decode_problem(text, "reader_stopped") == Problem("reader_stopped", text)


@pytest.mark.parametrize(
    ("error", "suspects", "code", "commands"),
    [
        (OSError("secret"), Work(), "target_unavailable", []),
        (KeyError("secret"), Work(), "attempt_failed", []),
        (Problem("cold_object", "Cold.").error(ColdObjectError), Work(), "cold_object", []),
        (Retry(retry_after_s=5), Work(), "target_busy", ["reader retry r"]),
        (TimeoutError("secret"), Work(8, 96, "Paid"), "batch_halved", []),
        (TimeoutError("secret"), Work(1, 96, "Paid"), "delivery_stuck", ["reader skip r 96"]),
        (Problem("own", "Slow.").error(Retry), Work(1, 96, "Paid"), "own", ["reader skip r 96"]),
    ],
)
def test_each_kind_of_failure_has_its_code_and_no_foreign_text(error, suspects, code, commands):
    problem = repeated("r", error, suspects)
    assert (problem.code, [one.words for one in problem.steps if one.command]) == (code, commands)
    assert "secret" not in encode_problem(problem)


@pytest.mark.parametrize(("asked", "wait_s"), [("-1", 0), ("nan", 0), ("inf", 86_400), ("7", 7)])
def test_a_pause_has_bounds(asked, wait_s):
    assert asked_wait_s(Retry(retry_after_s=float(asked))) == wait_s


@pytest.mark.parametrize(("each_s", "most", "failures_max"), [(0.08, 750, 1), (0.0, 300, 20)])
def test_a_lasting_limit_of_the_target_costs_few_failures(each_s, most, failures_max):
    limit, failures = BatchLimit(), 0
    for _ in range(10_000):
        size = limit.size or 1000
        assert size > most / 2
        if size > most:
            failures += 1
            limit.shrink(size // 2)
        else:
            limit.note_success(size, size * each_s, 60)
    assert failures <= failures_max
