"""The faults of the histories of readers and FIX take effect in the real node and client."""

import gc

import pytest
from life.edges.ground import Ground
from life.fix import search as fix
from life.fix.steps import Setting, Step
from life.readers import search as readers


@pytest.mark.parametrize(
    ("step", "effect"),
    [("refusal", "refusals: log_full"), ("ban", "refusals: not_owner"), ("trim", "trims that removed log")],
)
def test_a_step_has_its_effect(step, effect):
    outcome = fix.play_steps(Setting(1, gateways=1, peers=1), [Step(step, dice) for dice in range(4)])
    assert not outcome.broken, f"{outcome.story}\n{outcome.text}"
    assert outcome.counts[effect]


def test_a_history_leaves_nothing_in_memory():
    setting = Setting(1)
    assert not fix.play_steps(setting, [Step("crash"), Step("restore")]).broken
    gc.collect()
    assert not [one for one in gc.get_objects() if type(one) is Ground and one.setting is setting]


def test_a_seed_repeats_the_history_of_a_reader():
    first, second = (readers.play(4, tells=True) for _ in range(2))
    assert first.counts["step: restore"]
    assert (first.story, first.log) == (second.story, second.log)
